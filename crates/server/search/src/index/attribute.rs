//! The structures that belong to one attribute of an index.

use std::sync::Arc;

use roaring::RoaringBitmap;

use super::TREE_STEPS;
use super::geo::GeoIndex;
use super::numbers::NumberIndex;
use super::tags::TagIndex;
use super::values::Values;
use crate::definition::{Field, FieldKind};

/// The index of one attribute.
pub(crate) struct Attribute {
    pub(crate) structure: Structure,
    /// With INDEXMISSING, the documents that lack the field.
    pub(crate) missing: RoaringBitmap,
}

/// Finds documents by the value of an attribute.
pub(crate) enum Structure {
    /// The words of all TEXT attributes are in one index. With INDEXEMPTY, `empty` has the
    /// documents in which this attribute is the empty string.
    Text {
        empty: RoaringBitmap,
    },
    Tags(TagIndex),
    Numbers(NumberIndex),
    Points(GeoIndex),
    Vectors(Box<vector::Index>),
}

impl Attribute {
    pub(super) fn new(field: &Field, seed: u64) -> Attribute {
        let structure = match field.kind {
            FieldKind::Text { .. } => Structure::Text { empty: RoaringBitmap::new() },
            FieldKind::Tag(options) => Structure::Tags(TagIndex::new(options, field.indexes_empty)),
            FieldKind::Numeric => Structure::Numbers(NumberIndex::default()),
            FieldKind::Geo => Structure::Points(GeoIndex::default()),
            FieldKind::Vector(options) => {
                let options = vector::Options {
                    element: options.element,
                    dimensions: options.dimensions,
                    metric: options.metric,
                    algorithm: options.algorithm,
                };
                Structure::Vectors(Box::new(vector::Index::new(options, seed)))
            }
        };
        Attribute { structure, missing: RoaringBitmap::new() }
    }

    /// Replaces the values of a document, and returns the steps spent. `None` stands for no
    /// document.
    pub(super) fn update(
        &mut self,
        field: &Field,
        id: u32,
        old: Option<&Values<'_>>,
        new: Option<&Values<'_>>,
    ) -> u64 {
        if !field.is_indexed {
            return 0;
        }
        if field.indexes_missing {
            set_member(&mut self.missing, id, new == Some(&Values::Missing));
        }
        let (old, new) = (old.unwrap_or(&Values::Missing), new.unwrap_or(&Values::Missing));
        let changes = match &mut self.structure {
            Structure::Text { empty } => {
                let is_empty = new.strings().iter().any(|text| text.is_empty());
                set_member(empty, id, field.indexes_empty && is_empty);
                0
            }
            Structure::Tags(tags) => tags.update(id, old.strings(), new.strings()),
            Structure::Numbers(numbers) => numbers.update(id, old.numbers(), new.numbers()),
            Structure::Points(points) => points.update(id, old.points(), new.points()),
            Structure::Vectors(vectors) => {
                if !old.vectors().is_empty() {
                    vectors.remove(id);
                }
                for vector in new.vectors() {
                    vectors.add(id, Arc::clone(vector)).expect("extraction checked the vector");
                }
                old.vectors().len() + new.vectors().len()
            }
        };
        changes as u64 * TREE_STEPS
    }

    pub(crate) fn vectors(&self) -> Option<&vector::Index> {
        if let Structure::Vectors(vectors) = &self.structure { Some(vectors) } else { None }
    }

    pub(super) fn footprint(&self) -> usize {
        size_of::<Attribute>()
            + match &self.structure {
                Structure::Text { .. } => 0,
                Structure::Tags(tags) => tags.footprint(),
                Structure::Numbers(numbers) => numbers.footprint(),
                Structure::Points(points) => points.footprint(),
                Structure::Vectors(vectors) => vectors.footprint(),
            }
    }
}

pub(super) fn set_member(set: &mut RoaringBitmap, id: u32, is_member: bool) {
    if is_member {
        set.insert(id);
    } else {
        set.remove(id);
    }
}
