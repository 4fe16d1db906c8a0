//! Parses KNN and VECTOR_RANGE.

use super::parse::Parser;
use super::{Condition, VectorQuery};
use crate::args::{keyword, parse_count};
use crate::definition::{Field, FieldKind};
use crate::error::quoted;
use crate::value::parse_number;
use crate::{Error, words};

impl<'a> Parser<'a, '_> {
    /// Parses `[KNN k @field $vector options...]` and the attributes that may follow it.
    pub(super) fn nearest(&mut self) -> Result<(usize, VectorQuery<'a>), Error> {
        if self.is_legacy() {
            return Err(self.scanner.error());
        }
        self.scanner.expect("[")?;
        self.scanner.expect("KNN")?;
        let count = self.argument()?;
        let count = parse_count(count).ok_or_else(|| {
            Error::invalid(format!("Invalid numeric value ({}) for KNN", quoted(count)))
        })?;
        let field = self.known_field()?;
        let mut query = self.vector_query(field)?;
        while !self.scanner.accept("]") {
            let name = self.scanner.word()?;
            let value = self.argument()?;
            let name = if name.eq_ignore_ascii_case(b"AS") { b"YIELD_DISTANCE_AS" } else { name };
            self.set_vector_option(&mut query, name, value, true)?;
        }
        if self.scanner.accept("=>") {
            self.scanner.expect("{")?;
            for (name, value) in self.attributes()? {
                self.set_vector_option(&mut query, name, value, true)?;
            }
        }
        query.distance_name.get_or_insert_with(|| [b"__", &*field.1.name, b"_score"].concat());
        Ok((count, query))
    }

    /// Parses `radius $vector]`.
    pub(super) fn vector_range(&mut self, field: (usize, &Field)) -> Result<Condition<'a>, Error> {
        let text = self.argument()?;
        let radius = parse_number(text).filter(|&radius| radius >= 0.0).ok_or_else(|| {
            invalid(&format!("invalid radius ({}) given in a range query", quoted(text)))
        })?;
        let query = self.vector_query(field)?;
        self.scanner.expect("]")?;
        Ok(Condition::VectorRange { radius, query })
    }

    fn vector_query(&mut self, field: (usize, &Field)) -> Result<VectorQuery<'a>, Error> {
        let (attribute, field) = field;
        let FieldKind::Vector(options) = &field.kind else {
            return Err(self.wrong_type("VECTOR", field));
        };
        self.scanner.expect("$")?;
        let vector = self.parameter()?;
        if vector.len() != options.vector_bytes() {
            return Err(invalid(&format!(
                "query vector blob size ({}) does not match index's expected size ({}).",
                vector.len(),
                options.vector_bytes()
            )));
        }
        Ok(VectorQuery {
            attribute,
            vector,
            distance_name: None,
            ef_runtime: None,
            epsilon: None,
            is_exact: false,
        })
    }

    pub(super) fn set_vector_option(
        &self,
        query: &mut VectorQuery<'a>,
        name: &[u8],
        value: &[u8],
        is_knn: bool,
    ) -> Result<(), Error> {
        let option = keyword(name);
        let bad_value = || invalid(&format!("Invalid value was given for {option}"));
        let positive = || parse_count(value).filter(|&count| count > 0).ok_or_else(bad_value);
        let kind = &self.definition.fields[query.attribute].kind;
        let is_graph = matches!(kind, FieldKind::Vector(options) if options.is_graph());
        match option.as_str() {
            "YIELD_DISTANCE_AS" => {
                let name = words::unescape(value).into_owned();
                if self.definition.field(&name).is_some() {
                    let text = format!("Property `{}` already exists in schema", quoted(&name));
                    return Err(Error::Invalid(text));
                }
                if query.distance_name.replace(name).is_some() {
                    return Err(invalid("the distance field is specified twice"));
                }
            }
            "EF_RUNTIME" if is_knn && is_graph => query.ef_runtime = Some(positive()?),
            "BATCH_SIZE" if is_knn => _ = positive()?,
            "HYBRID_POLICY" if is_knn => match keyword(value).as_str() {
                "ADHOC_BF" => query.is_exact = true,
                "BATCHES" => query.is_exact = false,
                _ => return Err(invalid("invalid hybrid policy was given")),
            },
            // It lets a shard return fewer neighbours. Returning all of them is always right.
            "SHARD_K_RATIO" if is_knn => {
                let ratio = parse_number(value).filter(|&ratio| ratio > 0.0 && ratio <= 1.0);
                ratio.ok_or_else(bad_value)?;
            }
            "EPSILON" if !is_knn && is_graph => {
                let epsilon = parse_number(value).filter(|&epsilon| epsilon > 0.0);
                query.epsilon = Some(epsilon.ok_or_else(bad_value)?);
            }
            _ => return Err(invalid(&format!("Invalid option {option}"))),
        }
        Ok(())
    }
}

fn invalid(reason: &str) -> Error {
    Error::invalid(format!("Error parsing vector similarity query: {reason}"))
}
