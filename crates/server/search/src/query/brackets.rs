//! Parses the clauses on TAG, NUMERIC and GEO attributes.

use super::parse::{Parser, empty_not_indexed};
use super::{Clause, Condition, Pattern};
use crate::definition::{Field, FieldKind};
use crate::error::quoted;
use crate::index::{Circle, NumberRange};
use crate::value::parse_number;
use crate::{Error, words};

const UNBOUNDED_BELOW: (f64, bool) = (f64::NEG_INFINITY, false);
const UNBOUNDED_ABOVE: (f64, bool) = (f64::INFINITY, false);

/// A value within square brackets.
struct Operand<'a> {
    text: &'a [u8],
    is_excluded: bool,
    /// `-$parameter`.
    is_negated: bool,
}

impl<'a> Parser<'a, '_> {
    /// Parses what follows `@field:` in braces or brackets, or the comparison after `@field`.
    pub(super) fn value_clause(
        &mut self,
        field: Option<(usize, &Field)>,
        has_colon: bool,
    ) -> Result<Clause<'a>, Error> {
        let (expected, condition) = if !has_colon {
            ("NUMERIC", self.comparison(field.map_or(0, |(attribute, _)| attribute))?)
        } else if self.scanner.accept("{") {
            ("TAG", self.tags(field)?)
        } else {
            self.scanner.expect("[")?;
            self.brackets(field)?
        };
        match field {
            Some((_, field)) if field.kind.name() == expected => Ok(condition.into()),
            Some((_, field)) if !self.is_legacy() => Err(self.wrong_type(expected, field)),
            _ => Ok(Condition::Nothing.into()),
        }
    }

    fn comparison(&mut self, attribute: usize) -> Result<Condition<'a>, Error> {
        let operators = ["==", "!=", ">=", "<=", ">", "<"];
        let operator = operators.into_iter().find(|operator| self.scanner.accept(operator));
        let operator =
            operator.filter(|_| !self.is_legacy()).ok_or_else(|| self.scanner.error())?;
        let (number, _) = bound(&self.operand_in_brackets()?)?;
        let range = match operator {
            ">" | ">=" => NumberRange::new((number, operator == ">"), UNBOUNDED_ABOVE),
            "<" | "<=" => NumberRange::new(UNBOUNDED_BELOW, (number, operator == "<")),
            _ => NumberRange::new((number, false), (number, false)),
        };
        let condition = Condition::Range { attribute, range };
        Ok(if operator == "!=" { Condition::Not(Box::new(condition.into())) } else { condition })
    }

    /// Returns the type of attribute that the brackets are meant for, and their condition.
    fn brackets(
        &mut self,
        field: Option<(usize, &Field)>,
    ) -> Result<(&'static str, Condition<'a>), Error> {
        if let Some(field) = field.filter(|_| !self.is_legacy()) {
            if self.scanner.accept("VECTOR_RANGE") {
                return Ok(("VECTOR", self.vector_range(field)?));
            }
            let shapes = ["WITHIN", "CONTAINS", "INTERSECTS", "DISJOINT"];
            if shapes.into_iter().any(|relation| self.scanner.accept(relation)) {
                return Err(Error::unsupported("GEOSHAPE"));
            }
        }
        let attribute = field.map_or(0, |(attribute, _)| attribute);
        let mut operands = Vec::new();
        while operands.len() <= 4 && !self.scanner.accept("]") {
            operands.push(self.operand_in_brackets()?);
            self.scanner.accept(",");
        }
        let range = match &operands[..] {
            [only] if !self.is_legacy() && !only.is_excluded => {
                NumberRange::new(bound(only)?, bound(only)?)
            }
            [min, max] => NumberRange::new(bound(min)?, bound(max)?),
            [longitude, latitude, radius, unit] => {
                let parts = [longitude, latitude, radius, unit];
                if parts.iter().any(|part| part.is_excluded || part.is_negated) {
                    return Err(self.scanner.error());
                }
                let circle = Circle::parse(parts.map(|part| part.text))?;
                return Ok(("GEO", Condition::Near { attribute, circle }));
            }
            _ => return Err(self.scanner.error()),
        };
        Ok(("NUMERIC", Condition::Range { attribute, range }))
    }

    fn operand_in_brackets(&mut self) -> Result<Operand<'a>, Error> {
        let is_excluded = self.scanner.accept("(");
        let is_negated = self.scanner.accept("-$");
        let is_parameter = is_negated || self.scanner.accept("+$");
        let text = if is_parameter { self.parameter()? } else { self.argument()? };
        Ok(Operand { text, is_excluded, is_negated })
    }

    /// Parses `tag | tag ...}`.
    fn tags(&mut self, field: Option<(usize, &Field)>) -> Result<Condition<'a>, Error> {
        let is_case_sensitive = field.is_some_and(
            |(_, field)| matches!(field.kind, FieldKind::Tag(options) if options.is_case_sensitive),
        );
        let indexes_empty = field.is_some_and(|(_, field)| field.indexes_empty);
        let mut patterns = Vec::new();
        loop {
            self.count_clause()?;
            let pattern = self.tag(is_case_sensitive)?;
            if !indexes_empty && matches!(&pattern, Pattern::Exact(tag) if tag.is_empty()) {
                return Err(empty_not_indexed());
            }
            patterns.push(pattern);
            if !self.scanner.accept("|") {
                self.scanner.expect("}")?;
                let attribute = field.map_or(0, |(attribute, _)| attribute);
                return Ok(Condition::Tags { attribute, patterns });
            }
        }
    }

    fn tag(&mut self, is_case_sensitive: bool) -> Result<Pattern, Error> {
        let fold = |tag: &[u8]| {
            if is_case_sensitive { tag.to_vec() } else { words::lowercase(tag).into_owned() }
        };
        self.scanner.skip_spaces();
        if !self.is_legacy() && self.scanner.rest().starts_with(b"w'") {
            self.scanner.take(1);
            return Ok(Pattern::Wildcard(fold(self.wildcard_text()?)));
        }
        let is_suffix = self.scanner.accept_adjacent("*");
        let tag = match self.scanner.rest().first() {
            Some(b'"' | b'\'') => fold(&words::unescape(self.scanner.quoted()?)),
            Some(b'$') if !self.is_legacy() => {
                self.scanner.take(1);
                fold(self.parameter()?)
            }
            _ => match trim_unescaped_end(self.scanner.until(|byte| b"|{}*".contains(&byte))) {
                [] => return Err(self.scanner.error()),
                text => fold(&words::unescape(text)),
            },
        };
        Ok(match (is_suffix, self.scanner.accept_adjacent("*")) {
            (true, true) => Pattern::Infix(tag),
            (true, false) => Pattern::Suffix(tag),
            (false, true) => Pattern::Prefix(tag),
            // Documents' tags are trimmed, so a value that is copied from a document must be too.
            (false, false) => Pattern::Exact(tag.trim_ascii().to_vec()),
        })
    }
}

/// Removes the trailing spaces, except an escaped one.
fn trim_unescaped_end(text: &[u8]) -> &[u8] {
    let trimmed = text.trim_ascii_end();
    let backslashes = trimmed.iter().rev().take_while(|&&byte| byte == b'\\').count();
    &text[..text.len().min(trimmed.len() + backslashes % 2)]
}

/// Returns a number and whether it is excluded from the range.
fn bound(operand: &Operand<'_>) -> Result<(f64, bool), Error> {
    // A parameter can hold the parenthesis too.
    let bare = operand.text.strip_prefix(b"(");
    let number = parse_number(bare.unwrap_or(operand.text)).ok_or_else(|| {
        Error::invalid(format!("Syntax error: expected a number near {}", quoted(operand.text)))
    })?;
    Ok((if operand.is_negated { -number } else { number }, operand.is_excluded || bare.is_some()))
}
