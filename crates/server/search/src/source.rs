//! Reads a property from a document: a field of a hash, or a path in a JSON document.

use std::fmt;
use std::sync::Arc;

use json::{Node, Path, View};

use crate::definition::{Field, FieldKind};
use crate::value::{Value, parse_number};
use crate::{Budget, Definition, Document, Error, KeyType, limits};

/// The place of a value in a document.
#[derive(Clone)]
pub(crate) struct Location {
    /// The name of a hash's field, or the text of a path.
    pub(crate) identifier: Vec<u8>,
    path: Option<Arc<Path>>,
}

impl Location {
    pub(crate) fn parse(identifier: &[u8], key_type: KeyType) -> Result<Location, Error> {
        let path = match key_type {
            KeyType::Hash => None,
            KeyType::Json => Some(Arc::new(Path::parse(identifier).map_err(json_error)?)),
        };
        Ok(Location { identifier: identifier.to_vec(), path })
    }

    pub(crate) fn select<'d>(&self, document: &'d json::Document) -> Result<Vec<Node<'d>>, Error> {
        let Some(path) = &self.path else { return Ok(Vec::new()) };
        path.select(document).map_err(json_error)
    }

    /// Returns the steps that finding the value can take.
    fn steps(&self, document: &Document) -> usize {
        match document {
            Document::Hash(fields) => fields.lookup_steps(),
            Document::Json(_) if self.path.as_ref().is_some_and(|path| path.is_single()) => 8,
            Document::Json(document) => 8 + document.footprint() / 16,
        }
    }
}

impl fmt::Debug for Location {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.identifier.escape_ascii())
    }
}

fn json_error(error: impl fmt::Display) -> Error {
    Error::invalid(error.to_string())
}

/// How a property is read.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    /// The name of the key.
    Key,
    Stored {
        location: Location,
        is_numeric: bool,
    },
    /// A name that cannot occur in a JSON document, because it is not a path.
    Absent,
}

/// The form in which a property is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    /// Numbers are numbers, for sorting and computing.
    Typed,
    /// Numbers keep all their digits, for a reply.
    Verbatim,
    /// A JSON array of all the values that a path selects, as DIALECT 3 returns them.
    AllMatches,
}

impl Source {
    /// Resolves the name of an attribute, of a hash's field, or a path.
    pub(crate) fn named(name: &[u8], definition: &Definition) -> Result<Source, Error> {
        if let Some((_, field)) = definition.field(name) {
            return Ok(Source::of(field));
        }
        if name == b"__key" {
            return Ok(Source::Key);
        }
        if definition.key_type() == KeyType::Json && !name.starts_with(b"$") {
            return Ok(Source::Absent);
        }
        let location = Location::parse(name, definition.key_type())?;
        Ok(Source::Stored { location, is_numeric: false })
    }

    pub(crate) fn of(field: &Field) -> Source {
        let is_numeric = matches!(field.kind, FieldKind::Numeric);
        Source::Stored { location: field.location.clone(), is_numeric }
    }

    pub(crate) fn read(
        &self,
        key: &Arc<[u8]>,
        document: &Document,
        form: Form,
        budget: &Budget,
    ) -> Result<Option<Value>, Error> {
        let (location, is_numeric) = match self {
            Source::Key => return Ok(Some(Value::Text(Arc::clone(key)))),
            Source::Absent => return Ok(None),
            Source::Stored { location, is_numeric } => (location, *is_numeric),
        };
        budget.spend(4 + location.steps(document))?;
        let value = match document {
            Document::Hash(fields) => fields.get(&location.identifier).map(|text| {
                let number = (is_numeric && form == Form::Typed).then(|| parse_number(text));
                number.flatten().map_or_else(|| Value::text(text), Value::Number)
            }),
            Document::Json(document) => json_value(&location.select(document)?, form, budget)?,
        };
        budget.spend_bytes(value.as_ref().map_or(0, Value::footprint))?;
        Ok(value)
    }
}

fn json_value(nodes: &[Node<'_>], form: Form, budget: &Budget) -> Result<Option<Value>, Error> {
    let Some(&first) = nodes.first() else { return Ok(None) };
    if form == Form::AllMatches {
        return json_text(nodes, form, budget).map(Some);
    }
    Ok(Some(match first.view() {
        View::Null => Value::Null,
        View::Bool(is_true) => Value::boolean(is_true),
        View::String(text) => Value::text(text.as_bytes()),
        View::Integer(number) if form == Form::Typed => Value::Number(number as f64),
        View::Float(number) if form == Form::Typed || number.fract() == 0.0 => {
            Value::Number(number)
        }
        _ => json_text(&[first], form, budget)?,
    }))
}

/// Serialises `nodes`, as an array if the form asks for one.
pub(crate) fn json_text(nodes: &[Node<'_>], form: Form, budget: &Budget) -> Result<Value, Error> {
    let mut text = Vec::new();
    if form == Form::AllMatches {
        text.push(b'[');
    }
    for (position, node) in nodes.iter().enumerate() {
        if position > 0 {
            text.push(b',');
        }
        let start = text.len();
        node.write_text(&mut text);
        budget.spend(1 + (text.len() - start) / 8)?;
        limits::RESULT_BYTES.check(text.len())?;
    }
    if form == Form::AllMatches {
        text.push(b']');
    }
    Ok(Value::Text(text.into()))
}
