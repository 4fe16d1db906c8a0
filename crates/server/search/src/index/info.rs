//! FT.INFO.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vector::Algorithm;
use wire::reply::{Protocol, Reply};

use super::postings::Position;
use super::values::Failure;
use super::{Index, KEY_OVERHEAD_BYTES};
use crate::definition::{Field, FieldKind};
use crate::language::{Language, StopWords};
use crate::partial::Scope;
use crate::source::Location;

/// What FT.INFO reports about an index and the index itself does not know.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Progress {
    /// Whether the existing keys are still being added.
    pub is_indexing: bool,
    /// The part of the existing keys that has been added, from 0 to 1.
    pub fraction_indexed: f64,
    /// The number of open cursors.
    pub cursors: usize,
}

/// What FT.INFO reports in addition to the definition.
#[derive(Serialize, Deserialize)]
pub(crate) struct Statistics {
    progress: Progress,
    failures: Failures,
    documents: usize,
    used_ids: usize,
    terms: usize,
    postings: usize,
    positions: usize,
    text_bytes: usize,
    vector_bytes: usize,
    table_bytes: usize,
    total_bytes: usize,
}

/// The documents that could not be indexed.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Failures {
    all: FailureCount,
    by_field: BTreeMap<usize, FailureCount>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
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

impl FailureCount {
    fn add(&mut self, other: FailureCount) {
        self.count += other.count;
        self.last = other.last.or(self.last.take());
    }
}

impl Statistics {
    /// Adds those of another shard or layer. The index is as complete as on the slowest shard.
    pub(crate) fn plus(mut self, other: Statistics) -> Statistics {
        let progress = &mut self.progress;
        progress.is_indexing |= other.progress.is_indexing;
        progress.fraction_indexed = progress.fraction_indexed.min(other.progress.fraction_indexed);
        self.failures.all.add(other.failures.all);
        for (field, failures) in other.failures.by_field {
            self.failures.by_field.entry(field).or_default().add(failures);
        }
        self.documents += other.documents;
        self.used_ids += other.used_ids;
        self.terms += other.terms;
        self.postings += other.postings;
        self.positions += other.positions;
        self.text_bytes += other.text_bytes;
        self.vector_bytes += other.vector_bytes;
        self.table_bytes += other.table_bytes;
        self.total_bytes += other.total_bytes;
        self
    }

    fn sizes(&self) -> [(&'static str, Item); 14] {
        let megabytes = |bytes: usize| Item::Double(bytes as f64 / f64::from(1 << 20));
        let average = |sum: usize, count: usize| Item::Double(sum as f64 / count.max(1) as f64);
        let position_bytes = self.positions * size_of::<Position>();
        [
            ("num_docs", Item::Integer(self.documents)),
            ("max_doc_id", Item::Integer(self.used_ids)),
            ("num_terms", Item::Integer(self.terms)),
            ("num_records", Item::Integer(self.postings)),
            ("inverted_sz_mb", megabytes(self.text_bytes)),
            ("vector_index_sz_mb", megabytes(self.vector_bytes)),
            ("offset_vectors_sz_mb", megabytes(position_bytes)),
            ("doc_table_size_mb", megabytes(self.table_bytes)),
            ("key_table_size_mb", megabytes(self.documents * KEY_OVERHEAD_BYTES)),
            ("total_index_memory_sz_mb", megabytes(self.total_bytes)),
            ("records_per_doc_avg", average(self.postings, self.documents)),
            ("bytes_per_record_avg", average(self.text_bytes, self.postings)),
            ("offsets_per_term_avg", average(self.positions, self.postings)),
            ("offset_bits_per_record_avg", average(position_bytes * 8, self.positions)),
        ]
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
    /// Only the documents in `scope` are counted. The sizes include all.
    pub(crate) fn statistics(&self, progress: Progress, scope: Scope<'_>) -> Statistics {
        let (words, stems) = (&self.text.words, &self.text.stems);
        Statistics {
            progress,
            failures: self.failures.clone(),
            documents: scope.count(self),
            used_ids: self.len() + self.free.len() as usize,
            terms: words.terms.len() + stems.terms.len(),
            postings: words.posting_count + stems.posting_count,
            positions: words.position_count + stems.position_count,
            text_bytes: self.text.footprint(),
            vector_bytes: self.vector_indexes().map(vector::Index::footprint).sum(),
            table_bytes: self.table_bytes(),
            total_bytes: self.footprint(),
        }
    }

    pub(crate) fn write_info(&self, statistics: &Statistics, reply: &mut Reply<'_>) {
        let Statistics { progress, failures, .. } = statistics;
        let definition = &self.definition;
        let attributes = definition.fields.iter().map(|field| attribute(field, reply.protocol()));
        let mut pairs = vec![
            ("index_name", name(definition.name())),
            ("index_options", names(&definition.storage_hints)),
            ("index_definition", self.definition_info()),
            ("attributes", Item::List(attributes.collect())),
        ];
        pairs.extend(statistics.sizes());
        let cursors = vec![
            ("global_idle", Item::Integer(progress.cursors)),
            ("global_total", Item::Integer(progress.cursors)),
            ("index_total", Item::Integer(progress.cursors)),
        ];
        pairs.extend([
            ("hash_indexing_failures", Item::Integer(failures.all.count)),
            ("indexing", Item::Integer(progress.is_indexing.into())),
            ("percent_indexed", Item::Double(progress.fraction_indexed)),
            ("cursor_stats", Item::Map(cursors)),
        ]);
        if let StopWords::Listed(words) = &definition.stop_words {
            pairs.push(("stopwords_list", names(words)));
        }
        pairs.push(("Index Errors", failure_info(&failures.all)));
        pairs.push(("field statistics", self.field_statistics(failures)));
        Item::Map(pairs).write(reply);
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

    fn field_statistics(&self, failures: &Failures) -> Item {
        let none = FailureCount::default();
        let fields = self.definition.fields.iter().enumerate().map(|(position, field)| {
            let failures = failures.by_field.get(&position).unwrap_or(&none);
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
