//! FT.INFO and FT.TAGVALS.

use std::collections::BTreeMap;
use std::sync::Arc;

use vector::Algorithm;
use wire::reply::{Protocol, Reply};

use super::postings::Position;
use super::values::Failure;
use super::{Index, KEY_OVERHEAD_BYTES, Structure};
use crate::definition::{Field, FieldKind};
use crate::language::{Language, StopWords};
use crate::source::Location;
use crate::{Budget, Error};

/// What FT.INFO reports about an index and the index itself does not know.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// Whether the existing keys are still being added.
    pub is_indexing: bool,
    /// The part of the existing keys that has been added, from 0 to 1.
    pub fraction_indexed: f64,
    /// The number of open cursors.
    pub cursors: usize,
}

/// The documents that could not be indexed.
#[derive(Default)]
pub(super) struct Failures {
    all: FailureCount,
    by_field: BTreeMap<usize, FailureCount>,
}

#[derive(Default)]
struct FailureCount {
    count: usize,
    /// The key and the reason.
    last: Option<(Arc<[u8]>, String)>,
}

impl Failures {
    pub(super) fn record(&mut self, key: &Arc<[u8]>, failure: Failure) {
        for failures in [&mut self.all, self.by_field.entry(failure.field).or_default()] {
            failures.count += 1;
            failures.last = Some((Arc::clone(key), failure.reason.clone()));
        }
    }
}

/// A part of the reply of FT.INFO.
enum Item {
    Name(Vec<u8>),
    Integer(usize),
    Double(f64),
    List(Vec<Item>),
    Map(Vec<(&'static str, Item)>),
}

impl Index {
    /// Writes the reply of FT.INFO.
    pub fn info(&self, progress: Progress, reply: &mut Reply<'_>) {
        let definition = &self.definition;
        let attributes = definition.fields.iter().map(|field| attribute(field, reply.protocol()));
        let mut pairs = vec![
            ("index_name", name(definition.name())),
            ("index_options", names(&definition.storage_hints)),
            ("index_definition", self.definition_info()),
            ("attributes", Item::List(attributes.collect())),
        ];
        pairs.extend(self.size_info());
        let cursors = vec![
            ("global_idle", Item::Integer(progress.cursors)),
            ("global_total", Item::Integer(progress.cursors)),
            ("index_total", Item::Integer(progress.cursors)),
        ];
        pairs.extend([
            ("hash_indexing_failures", Item::Integer(self.failures.all.count)),
            ("indexing", Item::Integer(progress.is_indexing.into())),
            ("percent_indexed", Item::Double(progress.fraction_indexed)),
            ("cursor_stats", Item::Map(cursors)),
        ]);
        if let StopWords::Listed(words) = &definition.stop_words {
            pairs.push(("stopwords_list", names(words)));
        }
        pairs.push(("Index Errors", failure_info(&self.failures.all)));
        pairs.push(("field statistics", self.field_statistics()));
        Item::Map(pairs).write(reply);
    }

    /// Writes the reply of FT.TAGVALS: the distinct tags of an attribute.
    pub fn tag_values(
        &self,
        field: &[u8],
        budget: &mut Budget,
        reply: &mut Reply<'_>,
    ) -> Result<(), Error> {
        budget.begin_command();
        let (position, _) =
            self.definition.field(field).ok_or_else(|| Error::invalid("No such field"))?;
        let Structure::Tags(tags) = &self.attributes[position].structure else {
            return Err(Error::invalid("Not a tag field"));
        };
        budget.spend(tags.documents.len())?;
        reply.set(tags.documents.len());
        for tag in tags.documents.keys() {
            budget.hold(tag.len() + 8)?;
            reply.bulk(tag);
        }
        Ok(())
    }

    fn definition_info(&self) -> Item {
        let definition = &self.definition;
        let mut pairs = vec![
            ("key_type", name(definition.key_type_name())),
            ("prefixes", names(definition.prefixes())),
        ];
        pairs.extend(definition.filter.iter().map(|filter| ("filter", name(&filter.text))));
        if definition.language != Language::ENGLISH {
            pairs.push(("default_language", name(definition.language.name)));
        }
        let special = |label, location: &Option<Location>| {
            location.as_ref().map(|location| (label, name(&location.identifier)))
        };
        pairs.extend(special("language_field", &definition.language_field));
        pairs.push(("default_score", Item::Double(definition.score)));
        pairs.extend(special("score_field", &definition.score_field));
        pairs.extend(special("payload_field", &definition.payload_field));
        pairs.push(("indexes_all", name("false")));
        Item::Map(pairs)
    }

    fn size_info(&self) -> [(&'static str, Item); 14] {
        let megabytes = |bytes: usize| Item::Double(bytes as f64 / f64::from(1 << 20));
        let (words, stems) = (&self.text.words, &self.text.stems);
        let posting_count = words.posting_count + stems.posting_count;
        let position_count = words.position_count + stems.position_count;
        let position_bytes = position_count * size_of::<Position>();
        let average = |sum: usize, count: usize| Item::Double(sum as f64 / count.max(1) as f64);
        let vector_bytes = self.vector_indexes().map(vector::Index::footprint).sum();
        [
            ("num_docs", Item::Integer(self.len())),
            ("max_doc_id", Item::Integer(self.len() + self.free.len() as usize)),
            ("num_terms", Item::Integer(words.terms.len() + stems.terms.len())),
            ("num_records", Item::Integer(posting_count)),
            ("inverted_sz_mb", megabytes(self.text.footprint())),
            ("vector_index_sz_mb", megabytes(vector_bytes)),
            ("offset_vectors_sz_mb", megabytes(position_bytes)),
            ("doc_table_size_mb", megabytes(self.table_bytes())),
            ("key_table_size_mb", megabytes(self.len() * KEY_OVERHEAD_BYTES)),
            ("total_index_memory_sz_mb", megabytes(self.footprint())),
            ("records_per_doc_avg", average(posting_count, self.len())),
            ("bytes_per_record_avg", average(self.text.footprint(), posting_count)),
            ("offsets_per_term_avg", average(position_count, posting_count)),
            ("offset_bits_per_record_avg", average(position_bytes * 8, position_count)),
        ]
    }

    fn field_statistics(&self) -> Item {
        let none = FailureCount::default();
        let fields = self.definition.fields.iter().enumerate().map(|(position, field)| {
            let failures = self.failures.by_field.get(&position).unwrap_or(&none);
            Item::Map(vec![
                ("identifier", name(&field.location.identifier)),
                ("attribute", name(&field.name)),
                ("Index Errors", failure_info(failures)),
            ])
        });
        Item::List(fields.collect())
    }
}

fn attribute(field: &Field, protocol: Protocol) -> Item {
    let mut pairs = vec![
        ("identifier", name(&field.location.identifier)),
        ("attribute", name(&field.name)),
        ("type", name(field.kind.name())),
    ];
    match &field.kind {
        FieldKind::Text { weight, .. } => pairs.push(("WEIGHT", Item::Double(*weight))),
        FieldKind::Tag(options) => pairs.push(("SEPARATOR", name(options.separator.as_slice()))),
        FieldKind::Vector(options) => {
            pairs.extend([
                ("algorithm", name(options.algorithm_name())),
                ("data_type", name(options.element_name())),
                ("dim", Item::Integer(options.dimensions)),
                ("distance_metric", name(options.metric_name())),
            ]);
            if let Algorithm::Hnsw { m, ef_construction } = options.algorithm {
                pairs.push(("M", Item::Integer(m)));
                pairs.push(("ef_construction", Item::Integer(ef_construction)));
            }
        }
        FieldKind::Numeric | FieldKind::Geo => {}
    }
    if protocol == Protocol::Resp3 {
        pairs.push(("flags", names(field.flags())));
        return Item::Map(pairs);
    }
    let flat = pairs.into_iter().flat_map(|(label, value)| [name(label), value]);
    Item::List(flat.chain(field.flags().into_iter().map(name)).collect())
}

fn failure_info(failures: &FailureCount) -> Item {
    let (key, reason) = match &failures.last {
        Some((key, reason)) => (name(key), name(reason)),
        None => (name("N/A"), name("N/A")),
    };
    Item::Map(vec![
        ("indexing failures", Item::Integer(failures.count)),
        ("last indexing error", reason),
        ("last indexing error key", key),
    ])
}

fn name(text: impl AsRef<[u8]>) -> Item {
    Item::Name(text.as_ref().to_vec())
}

fn names(texts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Item {
    Item::List(texts.into_iter().map(name).collect())
}

impl Item {
    fn write(&self, reply: &mut Reply<'_>) {
        match self {
            Item::Name(text) => match str::from_utf8(text) {
                Ok(line) if !line.contains(['\r', '\n']) => reply.simple(line),
                _ => reply.bulk(text),
            },
            Item::Integer(number) => reply.integer(*number as i64),
            Item::Double(number) => reply.double(*number),
            Item::List(items) => {
                reply.array(items.len());
                for item in items {
                    item.write(reply);
                }
            }
            Item::Map(pairs) => {
                reply.map(pairs.len());
                for (label, value) in pairs {
                    reply.simple(label);
                    value.write(reply);
                }
            }
        }
    }
}
