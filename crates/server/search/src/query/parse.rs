//! Parses the operators and the text clauses of a query.
//!
//! From dialect 2 on, `-`, `~` and `@field:` apply to one operand, and an intersection binds more
//! tightly than `|`. In dialect 1 a run of plain words is one operand, `|` binds more tightly than
//! an intersection, and `-` and `~` apply to all that follows them.

use super::scanner::Scanner;
use super::{ALL_FIELDS, Clause, Condition, Pattern, Query};
use crate::args::{self, keyword, parse_count};
use crate::definition::Field;
use crate::error::quoted;
use crate::request::Request;
use crate::value::parse_number;
use crate::{Budget, Definition, Error, limits, words};

const FUZZY_DISTANCE_MAX: usize = 3;

/// The name and the value of an attribute of a clause.
type NamedValue<'a> = (&'a [u8], &'a [u8]);

/// Parses the query of `request`.
pub(crate) fn parse<'a>(
    request: &Request<'a>,
    definition: &Definition,
    budget: &Budget,
) -> Result<Query<'a>, Error> {
    budget.spend(request.query.len() / 2)?;
    let scanner = Scanner::new(request.query, request.dialect > 1);
    let mut parser = Parser { scanner, request, definition, budget, depth: 0, clause_count: 0 };
    if parser.scanner.next_token().is_none() {
        return Ok(Query { filter: Condition::Nothing.into(), nearest: None });
    }
    let filter = parser.expression(request.fields)?;
    let nearest = if parser.scanner.accept("=>") { Some(parser.nearest()?) } else { None };
    if parser.scanner.next_token().is_some() {
        return Err(parser.scanner.error());
    }
    Ok(Query { filter, nearest })
}

/// The state of parsing. `fields` parameters are the TEXT fields that words must be in.
pub(super) struct Parser<'a, 'r> {
    pub(super) scanner: Scanner<'a>,
    pub(super) request: &'r Request<'a>,
    pub(super) definition: &'r Definition,
    budget: &'r Budget,
    depth: usize,
    clause_count: usize,
}

impl<'a, 'r> Parser<'a, 'r> {
    fn expression(&mut self, fields: u128) -> Result<Clause<'a>, Error> {
        if self.is_legacy() { self.intersection(fields) } else { self.union(fields) }
    }

    fn union(&mut self, fields: u128) -> Result<Clause<'a>, Error> {
        let mut clauses = Vec::new();
        loop {
            let clause =
                if self.is_legacy() { self.word_run(fields) } else { self.intersection(fields) };
            clauses.push(clause?);
            if self.scanner.next_token() != Some(b'|') {
                return Ok(combine(clauses, Condition::Or));
            }
            self.scanner.take(1);
        }
    }

    fn intersection(&mut self, fields: u128) -> Result<Clause<'a>, Error> {
        let mut clauses = Vec::new();
        loop {
            let clause = if self.is_legacy() { self.union(fields) } else { self.operand(fields) };
            clauses.push(clause?);
            if matches!(self.scanner.next_token(), None | Some(b')' | b'|' | b'=')) {
                return Ok(combine(clauses, Condition::And));
            }
        }
    }

    /// Parses an operand of dialect 1.
    fn word_run(&mut self, fields: u128) -> Result<Clause<'a>, Error> {
        let is_run = self.is_at_plain_word();
        let mut clauses = vec![self.operand(fields)?];
        while is_run && self.is_at_plain_word() {
            clauses.push(self.operand(fields)?);
        }
        Ok(combine(clauses, Condition::And))
    }

    fn is_at_plain_word(&mut self) -> bool {
        self.scanner.next_token();
        let rest = self.scanner.rest();
        let len = words::word_len(rest);
        len > 0 && rest.get(len) != Some(&b'*')
    }

    fn operand(&mut self, fields: u128) -> Result<Clause<'a>, Error> {
        self.depth += 1;
        limits::NESTING.check(self.depth)?;
        self.count_clause()?;
        let mut clause = self.bare_operand(fields)?;
        loop {
            self.scanner.skip_spaces();
            let start = self.scanner.offset;
            if !(self.scanner.accept("=>") && self.scanner.accept("{")) {
                self.scanner.offset = start;
                break;
            }
            for (name, value) in self.attributes()? {
                self.set_attribute(&mut clause, name, value)?;
            }
        }
        self.depth -= 1;
        Ok(clause)
    }

    fn bare_operand(&mut self, fields: u128) -> Result<Clause<'a>, Error> {
        match self.scanner.next_token() {
            Some(b'(') => {
                self.scanner.take(1);
                let clause = self.expression(fields)?;
                self.scanner.expect(")")?;
                Ok(clause)
            }
            Some(operator @ (b'-' | b'~')) if self.scanner.number_len().is_none() => {
                self.scanner.take(1);
                let inner =
                    if self.is_legacy() { self.intersection(fields) } else { self.operand(fields) };
                let inner = inner?;
                if inner.is_ignored() {
                    return Ok(inner);
                }
                let wrap = if operator == b'-' { Condition::Not } else { Condition::Optional };
                Ok(wrap(Box::new(inner)).into())
            }
            Some(b'@') => self.field_clause(fields),
            Some(b'"' | b'\'') => Ok(self.phrase(fields)?.into()),
            Some(b'%') => Ok(self.fuzzy(fields)?.into()),
            Some(_) if !self.is_legacy() && self.scanner.accept_adjacent("ismissing(") => {
                Ok(self.missing()?.into())
            }
            Some(_) => Ok(self.word(fields)?.into()),
            None => Err(self.scanner.error()),
        }
    }

    /// Parses a clause that begins with `@`.
    fn field_clause(&mut self, outer_fields: u128) -> Result<Clause<'a>, Error> {
        let start = self.scanner.offset;
        self.scanner.expect("@")?;
        let mut named = vec![self.field_name(start)?];
        while self.scanner.accept("|") {
            self.scanner.accept("@");
            named.push(self.field_name(start)?);
        }
        let has_colon = self.scanner.accept(":");
        self.scanner.skip_spaces();
        if !has_colon || matches!(self.scanner.rest().first(), Some(b'{' | b'[')) {
            let [field] = named[..] else { return Err(self.scanner.error()) };
            return self.value_clause(field, has_colon);
        }
        let mut fields = 0;
        for (_, field) in named.into_iter().flatten() {
            match self.definition.text_fields().position(|text| text.name == field.name) {
                Some(bit) => fields |= 1 << bit,
                None if self.is_legacy() => {}
                None => return Err(self.wrong_type("TEXT", field)),
            }
        }
        fields &= outer_fields;
        if !self.is_legacy() {
            return self.operand(fields);
        }
        let mut clauses = vec![self.word_run(fields)?];
        while self.scanner.next_token() == Some(b'|')
            && !self.scanner.rest()[1..].trim_ascii_start().starts_with(b"@")
        {
            self.scanner.take(1);
            clauses.push(self.word_run(fields)?);
        }
        Ok(combine(clauses, Condition::Or))
    }

    /// Reads the name of an attribute. In dialect 1 an unknown one matches nothing.
    pub(super) fn field_name(&mut self, start: usize) -> Result<Option<(usize, &'r Field)>, Error> {
        self.scanner.skip_spaces();
        let name = words::unescape(self.scanner.word()?);
        self.budget.spend(self.definition.fields.len() / 4)?;
        let field = self.definition.field(&name);
        if field.is_none() && !self.is_legacy() {
            let name = quoted(&name);
            return Err(Error::invalid(format!("Unknown field at offset {start} near {name}")));
        }
        Ok(field)
    }

    /// Reads `@name` where only dialect 2 and later allow it.
    pub(super) fn known_field(&mut self) -> Result<(usize, &'r Field), Error> {
        self.scanner.skip_spaces();
        let start = self.scanner.offset;
        self.scanner.expect("@")?;
        self.field_name(start)?.ok_or_else(|| self.scanner.error())
    }

    fn missing(&mut self) -> Result<Condition<'a>, Error> {
        let (attribute, field) = self.known_field()?;
        self.scanner.expect(")")?;
        if !field.indexes_missing {
            return Err(Error::invalid(format!(
                "'ismissing' requires defining the field with 'INDEXMISSING': {}",
                quoted(&field.name)
            )));
        }
        Ok(Condition::Missing { attribute })
    }

    fn word(&mut self, fields: u128) -> Result<Condition<'a>, Error> {
        if !self.is_legacy() && self.scanner.rest().starts_with(b"w'") {
            self.scanner.take(1);
            let pattern = words::lowercase(self.wildcard_text()?).into_owned();
            return Ok(Condition::Words { pattern: Pattern::Wildcard(pattern), fields });
        }
        let is_suffix = self.scanner.accept_adjacent("*");
        let rest = self.scanner.rest();
        if is_suffix && words::word_len(rest) == 0 && !rest.starts_with(b"$") {
            // Also after a field: LangGraph sends `@prefix:*` to search all namespaces.
            return Ok(Condition::All);
        }
        let word = self.word_text()?;
        let pattern = match (is_suffix, self.scanner.accept_adjacent("*")) {
            (true, true) => Pattern::Infix(word),
            (true, false) => Pattern::Suffix(word),
            (false, true) => Pattern::Prefix(word),
            (false, false) if word.is_empty() => return self.empty_text(fields),
            (false, false) if self.is_stop_word(&word) => return Ok(Condition::Ignored),
            (false, false) => {
                return Ok(Condition::Word { word, fields, is_verbatim: self.request.is_verbatim });
            }
        };
        Ok(Condition::Words { pattern, fields })
    }

    /// Reads a word, a number or a parameter, and normalises it.
    fn word_text(&mut self) -> Result<Vec<u8>, Error> {
        if self.scanner.accept_adjacent("$") {
            return Ok(words::lowercase(self.parameter()?).into_owned());
        }
        let word = match self.scanner.number_len() {
            Some(len) => self.scanner.take(len),
            None => self.scanner.word()?,
        };
        Ok(words::normalize(word).into_owned())
    }

    /// Reads the quoted part of `w'...'`, which can be a parameter.
    pub(super) fn wildcard_text(&mut self) -> Result<&'a [u8], Error> {
        let text = self.scanner.quoted()?;
        text.strip_prefix(b"$").map_or(Ok(text), |name| self.parameter_named(name))
    }

    fn fuzzy(&mut self, fields: u128) -> Result<Condition<'a>, Error> {
        let mut distance = 0;
        while distance < FUZZY_DISTANCE_MAX && self.scanner.accept("%") {
            distance += 1;
        }
        self.scanner.skip_spaces();
        let word = self.word_text()?;
        for _ in 0..distance {
            self.scanner.expect("%")?;
        }
        Ok(Condition::Words { pattern: Pattern::Fuzzy { word, distance }, fields })
    }

    fn phrase(&mut self, fields: u128) -> Result<Condition<'a>, Error> {
        let text = self.scanner.quoted()?;
        if text.is_empty() {
            return self.empty_text(fields);
        }
        let mut phrase = Vec::new();
        for range in words::split(text) {
            self.count_clause()?;
            let word = words::normalize(&text[range]);
            if !word.is_empty() && !self.is_stop_word(&word) {
                phrase.push(word.into_owned());
            }
        }
        Ok(match phrase.len() {
            0 => Condition::Ignored,
            1 => Condition::Word { word: phrase.remove(0), fields, is_verbatim: true },
            _ => Condition::Phrase { words: phrase, fields },
        })
    }

    fn empty_text(&self, fields: u128) -> Result<Condition<'a>, Error> {
        let mut text_fields = self.definition.text_fields().enumerate();
        let is_indexed =
            text_fields.any(|(bit, field)| fields >> bit & 1 == 1 && field.indexes_empty);
        if !is_indexed && fields != ALL_FIELDS {
            return Err(empty_not_indexed());
        }
        Ok(Condition::EmptyText { fields })
    }

    /// Parses `$name: value; ...}`.
    pub(super) fn attributes(&mut self) -> Result<Vec<NamedValue<'a>>, Error> {
        let mut attributes = Vec::new();
        while !self.scanner.accept("}") {
            self.scanner.expect("$")?;
            let name = self.scanner.word()?;
            self.scanner.expect(":")?;
            attributes.push((name, self.argument()?));
            if !self.scanner.accept(";") {
                self.scanner.expect("}")?;
                break;
            }
        }
        Ok(attributes)
    }

    fn set_attribute(
        &self,
        clause: &mut Clause<'a>,
        name: &[u8],
        value: &[u8],
    ) -> Result<(), Error> {
        let invalid =
            || Error::invalid(format!("Invalid value ({}) for `{}`", quoted(value), quoted(name)));
        match (keyword(name).as_str(), &mut clause.condition) {
            ("WEIGHT", _) => {
                let weight = parse_number(value).filter(|weight| (0.0..=f64::MAX).contains(weight));
                clause.weight = weight.ok_or_else(invalid)?;
            }
            ("SLOP", _) if value == b"-1" => clause.slop = Some(u32::MAX),
            ("SLOP", _) => {
                let slop = parse_count(value).ok_or_else(invalid)?;
                clause.slop = Some(slop.try_into().unwrap_or(u32::MAX));
            }
            ("INORDER", _) => {
                let booleans = [("true", true), ("false", false), ("1", true), ("0", false)];
                clause.is_in_order = Some(args::lookup(&booleans, value).ok_or_else(invalid)?);
            }
            ("PHONETIC", _) if value.eq_ignore_ascii_case(b"false") => {}
            ("PHONETIC", _) => return Err(Error::unsupported("$phonetic")),
            (_, Condition::VectorRange { query, .. }) => {
                self.set_vector_option(query, name, value, false)?;
            }
            _ => return Err(Error::invalid(format!("Invalid attribute {}", quoted(name)))),
        }
        Ok(())
    }

    /// Reads a literal or a parameter within brackets or braces.
    pub(super) fn argument(&mut self) -> Result<&'a [u8], Error> {
        if self.scanner.accept("$") {
            return self.parameter();
        }
        let is_end = |byte: u8| byte.is_ascii_whitespace() || b",;]})(|".contains(&byte);
        match self.scanner.until(is_end) {
            [] => Err(self.scanner.error()),
            literal => Ok(literal),
        }
    }

    /// Reads the name that follows `$`, and returns the parameter's value.
    pub(super) fn parameter(&mut self) -> Result<&'a [u8], Error> {
        if self.is_legacy() {
            return Err(self.scanner.error());
        }
        let name = self.scanner.word()?;
        self.parameter_named(name)
    }

    pub(super) fn parameter_named(&self, name: &[u8]) -> Result<&'a [u8], Error> {
        let value = self.request.parameters.get(name);
        let value =
            value.ok_or_else(|| Error::invalid(format!("No such parameter `{}`", quoted(name))))?;
        self.budget.hold(value.len())?;
        Ok(value)
    }

    pub(super) fn count_clause(&mut self) -> Result<(), Error> {
        self.clause_count += 1;
        limits::CLAUSES.check(self.clause_count)?;
        self.budget.spend(10)
    }

    pub(super) fn is_legacy(&self) -> bool {
        self.request.dialect == 1
    }

    pub(super) fn wrong_type(&self, expected: &str, field: &Field) -> Error {
        Error::invalid(format!(
            "Expected a {expected} field at offset {} near {}",
            self.scanner.offset,
            quoted(&field.name)
        ))
    }

    fn is_stop_word(&self, word: &[u8]) -> bool {
        !self.request.keeps_stop_words && self.definition.stop_words.contains(word)
    }
}

pub(super) fn empty_not_indexed() -> Error {
    Error::invalid(
        "Use `INDEXEMPTY` in field creation in order to index and query for empty strings",
    )
}

/// Joins clauses with an operator, leaving out stop words.
fn combine<'a>(
    mut clauses: Vec<Clause<'a>>,
    operator: fn(Vec<Clause<'a>>) -> Condition<'a>,
) -> Clause<'a> {
    clauses.retain(|clause| !clause.is_ignored());
    match clauses.len() {
        0 => Condition::Ignored.into(),
        1 => clauses.remove(0),
        _ => operator(clauses).into(),
    }
}
