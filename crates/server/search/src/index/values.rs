//! Extracts and validates the values that a document has for a schema.
//!
//! Extraction depends only on the definition and the document. Extracting from the stored document
//! again therefore yields exactly what must be removed from the index.

use std::sync::Arc;

use json::{Node, View};

use super::Attribute;
use super::geo::Point;
use super::text::VALUE_GAP;
use crate::definition::{Field, FieldKind, VectorOptions};
use crate::error::quoted;
use crate::language::Language;
use crate::source::Location;
use crate::value::parse_number;
use crate::{Definition, Document, Error, HashFields, limits, words};

/// What a document contributes to an index.
pub(super) struct Contents<'d> {
    /// One for each field of the definition.
    pub(super) fields: Vec<Values<'d>>,
    pub(super) language: Language,
    pub(super) score: f32,
}

/// The values of one field. Only a JSON document can have several.
#[derive(PartialEq)]
pub(super) enum Values<'d> {
    Missing,
    Strings(Vec<&'d [u8]>),
    Numbers(Vec<f64>),
    Points(Vec<Point>),
    Vectors(Vec<Arc<[u8]>>),
}

/// Why a document cannot be indexed.
#[derive(Debug)]
pub(super) struct Failure {
    /// The position of the field in the schema.
    pub(super) field: usize,
    pub(super) reason: String,
}

impl<'d> Contents<'d> {
    pub(super) fn extract(
        definition: &Definition,
        attributes: &[Attribute],
        document: &'d Document,
    ) -> Result<Contents<'d>, Failure> {
        let mut fields = Vec::with_capacity(attributes.len());
        let mut texts = Vec::new();
        for (position, (field, attribute)) in definition.fields.iter().zip(attributes).enumerate() {
            let fail = |reason| Failure { field: position, reason };
            let values = match document {
                Document::Hash(hash) => from_hash(field, hash),
                Document::Json(document) => from_json(field, document),
            };
            let values = values.map_err(fail)?;
            if let (Values::Vectors(vectors), Some(index)) = (&values, attribute.vectors()) {
                for vector in vectors {
                    index.check(vector).map_err(|error| fail(error.to_string()))?;
                }
            }
            if matches!(field.kind, FieldKind::Text { .. }) {
                texts.extend(values.strings());
                check_word_count(&texts).map_err(|error| fail(error.to_string()))?;
            }
            fields.push(values);
        }
        let special = |location: &Option<Location>| scalar(location.as_ref()?, document);
        let language = special(&definition.language_field);
        let language = language.and_then(|name| Language::parse(&name).ok());
        let score = special(&definition.score_field).and_then(|score| parse_number(&score));
        Ok(Contents {
            fields,
            language: language.unwrap_or(definition.language),
            score: score.unwrap_or(definition.score) as f32,
        })
    }

    /// Returns the steps that the extraction took.
    pub(super) fn steps(&self) -> u64 {
        let steps = self.fields.iter().map(|values| match values {
            Values::Missing => 0,
            Values::Strings(strings) => strings.iter().map(|text| 1 + text.len() / 16).sum(),
            Values::Numbers(numbers) => numbers.len(),
            Values::Points(points) => points.len() * 4,
            Values::Vectors(vectors) => vectors.iter().map(|vector| vector.len() / 16).sum(),
        });
        steps.map(|steps: usize| 5 + steps as u64).sum()
    }
}

impl<'d> Values<'d> {
    pub(super) fn strings(&self) -> &[&'d [u8]] {
        if let Values::Strings(strings) = self { strings } else { &[] }
    }

    pub(super) fn numbers(&self) -> &[f64] {
        if let Values::Numbers(numbers) = self { numbers } else { &[] }
    }

    pub(super) fn points(&self) -> &[Point] {
        if let Values::Points(points) = self { points } else { &[] }
    }

    pub(super) fn vectors(&self) -> &[Arc<[u8]>] {
        if let Values::Vectors(vectors) = self { vectors } else { &[] }
    }
}

/// Checks that the words of all TEXT values, and the gaps between the values, can be numbered.
fn check_word_count(texts: &[&[u8]]) -> Result<(), Error> {
    let check = |count: fn(&[u8]) -> usize| {
        limits::WORDS.check(texts.iter().map(|text| VALUE_GAP as usize + count(text)).sum())
    };
    // A text has no more words than bytes, so only a huge one must be split.
    check(<[u8]>::len).or_else(|_| check(|text| words::split(text).count()))
}

fn from_hash<'d>(field: &Field, hash: &'d HashFields) -> Result<Values<'d>, String> {
    let Some(text) = hash.get(&field.location.identifier) else { return Ok(Values::Missing) };
    Ok(match field.kind {
        FieldKind::Text { .. } | FieldKind::Tag(_) => Values::Strings(vec![text]),
        FieldKind::Numeric => {
            let invalid = || format!("Invalid numeric value: '{}'", quoted(text));
            Values::Numbers(vec![parse_number(text).ok_or_else(invalid)?])
        }
        FieldKind::Geo => Values::Points(vec![parse_point(text)?]),
        FieldKind::Vector(_) => Values::Vectors(vec![hash.share(text)]),
    })
}

fn from_json<'d>(field: &Field, document: &'d json::Document) -> Result<Values<'d>, String> {
    let nodes = field.location.select(document).map_err(|error| error.to_string())?;
    if nodes.is_empty() {
        return Ok(Values::Missing);
    }
    let wrong_type = || format!("Invalid JSON type for a {} field", field.kind.name());
    let string = |node: Node<'d>| match node.view() {
        View::String(text) => Ok(text.as_bytes()),
        View::Bool(is_true) if matches!(field.kind, FieldKind::Tag(_)) => {
            Ok(if is_true { &b"true"[..] } else { b"false" })
        }
        _ => Err(wrong_type()),
    };
    Ok(match &field.kind {
        FieldKind::Text { .. } | FieldKind::Tag(_) => {
            Values::Strings(scalars(&nodes).map(string).collect::<Result<_, _>>()?)
        }
        FieldKind::Numeric => {
            let numbers: Option<_> = scalars(&nodes).map(number).collect();
            Values::Numbers(numbers.ok_or_else(wrong_type)?)
        }
        FieldKind::Geo => {
            let points = scalars(&nodes).map(|node| parse_point(string(node)?));
            Values::Points(points.collect::<Result<_, _>>()?)
        }
        FieldKind::Vector(options) => {
            let vectors = nodes.into_iter().filter(is_not_null).map(|node| vector(node, options));
            Values::Vectors(vectors.collect::<Result<_, _>>()?)
        }
    })
}

/// Returns the nodes, with the elements of an array in its place, and without nulls.
fn scalars<'d>(nodes: &[Node<'d>]) -> impl Iterator<Item = Node<'d>> {
    let flattened = nodes.iter().flat_map(|&node| {
        let (single, elements) = match node.view() {
            View::Array(elements) => (None, Some(elements)),
            _ => (Some(node), None),
        };
        single.into_iter().chain(elements.into_iter().flatten())
    });
    flattened.filter(is_not_null)
}

fn is_not_null(node: &Node<'_>) -> bool {
    !matches!(node.view(), View::Null)
}

fn number(node: Node<'_>) -> Option<f64> {
    match node.view() {
        View::Integer(number) => Some(number as f64),
        View::Float(number) => Some(number),
        _ => None,
    }
}

fn vector(node: Node<'_>, options: &VectorOptions) -> Result<Arc<[u8]>, String> {
    let invalid = || "Invalid JSON type for a VECTOR field: expected an array of numbers";
    let View::Array(elements) = node.view() else { return Err(invalid().into()) };
    let mut bytes = Vec::with_capacity(options.vector_bytes());
    for element in elements {
        options.element.encode(number(element).ok_or_else(invalid)?, &mut bytes);
    }
    Ok(bytes.into())
}

fn parse_point(text: &[u8]) -> Result<Point, String> {
    Point::parse(text).ok_or_else(|| format!("Invalid geo string: '{}'", quoted(text)))
}

/// Returns the text of a string or a number.
fn scalar(location: &Location, document: &Document) -> Option<Vec<u8>> {
    match document {
        Document::Hash(hash) => hash.get(&location.identifier).map(<[u8]>::to_vec),
        Document::Json(document) => {
            let node = *location.select(document).ok()?.first()?;
            match node.view() {
                View::String(text) => Some(text.into()),
                _ => number(node).map(|number| number.to_string().into()),
            }
        }
    }
}
