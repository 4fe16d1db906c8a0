//! An index: its documents, and the structures that find them by the values of their fields.

mod attribute;
mod due;
mod geo;
mod info;
mod numbers;
mod postings;
mod slots;
mod tags;
mod text;
mod values;

use std::collections::BTreeMap;
use std::sync::Arc;

use roaring::RoaringBitmap;

pub(crate) use self::attribute::{Attribute, Structure};
pub(crate) use self::due::DueKey;
use self::due::DueKeys;
pub(crate) use self::geo::{Circle, Point};
use self::info::Failures;
pub use self::info::Progress;
pub(crate) use self::info::Statistics;
pub(crate) use self::numbers::{NumberIndex, NumberRange};
pub(crate) use self::postings::{Postings, Reader};
use self::slots::DocumentSlots;
use self::text::TextIndex;
use self::values::Contents;
use crate::column::Column;
use crate::source::{Form, Source};
use crate::value::Value;
use crate::{Budget, Definition, Document, Error};

/// The steps of a lookup, an insertion or a removal in a large B-tree.
const TREE_STEPS: u64 = 20;
/// The bytes of a key's entry in `ids` and of its allocation, apart from the name.
const KEY_OVERHEAD_BYTES: usize = 64;

/// The documents that match a [`Definition`], indexed by its attributes.
///
/// All maps are B-trees or chunked, so that no change moves a large part of the index.
pub struct Index {
    definition: Definition,
    /// Shows whether the shards of a cluster have the same definition.
    digest: u64,
    pub(crate) ids: BTreeMap<Arc<[u8]>, u32>,
    entries: Column<Option<Entry>>,
    ranks: Column<Rank>,
    pub(crate) slots: DocumentSlots,
    pub(crate) live: RoaringBitmap,
    /// The IDs of removed documents. Reusing them keeps the columns dense.
    free: RoaringBitmap,
    /// One for each field of the definition.
    pub(crate) attributes: Vec<Attribute>,
    pub(crate) text: TextIndex,
    /// The sum of the documents' lengths.
    pub(crate) total_length: u64,
    /// The length of the prefix that all keys have in common.
    common_prefix_len: usize,
    due: DueKeys,
    failures: Failures,
    document_bytes: usize,
    pub(crate) seed: [u8; 16],
}

/// An indexed key.
pub(crate) struct Entry {
    pub(crate) key: Arc<[u8]>,
    pub(crate) document: Document,
    /// The frequency of the document's most frequent word.
    pub(crate) max_frequency: u32,
}

/// What ranking reads for every match. It is small, so that many fit into the CPU's cache.
#[derive(Clone, Copy, Default)]
pub(crate) struct Rank {
    /// The first bytes of the key after the common prefix, which decide most comparisons of keys.
    pub(crate) key_start: u64,
    /// The number of words, weighted by their fields.
    pub(crate) length: u32,
    pub(crate) score: f32,
}

impl Index {
    /// Creates an empty index. `seed` decides the shape of vector graphs and of random samples.
    pub fn new(definition: Definition, seed: [u8; 16]) -> Index {
        let graph_seed = siphasher::sip::SipHasher13::new_with_key(&seed).hash(b"graph");
        let attributes = definition.fields.iter().map(|field| Attribute::new(field, graph_seed));
        Index {
            attributes: attributes.collect(),
            common_prefix_len: common_prefix_len(definition.prefixes()),
            digest: definition.digest(),
            definition,
            ids: BTreeMap::new(),
            entries: Column::default(),
            ranks: Column::default(),
            slots: DocumentSlots::default(),
            live: RoaringBitmap::new(),
            free: RoaringBitmap::new(),
            text: TextIndex::default(),
            total_length: 0,
            due: DueKeys::default(),
            failures: Failures::default(),
            document_bytes: 0,
            seed,
        }
    }

    /// Returns the definition.
    pub fn definition(&self) -> &Definition {
        &self.definition
    }

    /// Returns a hash of the definition, which is the same on all servers.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Adds or replaces a key, and returns the steps spent.
    ///
    /// The key is removed instead if it lacks the prefix, has the other type, fails FILTER or has
    /// an invalid field. `due` is when the key or one of its fields expires.
    pub fn put(&mut self, key: &[u8], document: Document, due: Option<u64>) -> u64 {
        if document.key_type() != self.definition.key_type() || !self.definition.covers(key) {
            return self.remove(key);
        }
        let known = self.ids.get_key_value(key).map(|(key, &id)| (Arc::clone(key), id));
        let (key, id) = known.map_or_else(|| (key.into(), None), |(key, id)| (key, Some(id)));
        self.due.set(&key, due);

        let budget = Budget::new(u64::MAX);
        let filter = self.definition.filter.as_ref();
        let is_accepted = filter.is_none_or(|filter| filter.accepts(&key, &document, &budget));
        let steps = 2 * TREE_STEPS + (u64::MAX - budget.remaining());
        if !is_accepted {
            return steps + self.unindex(&key);
        }
        let contents = match Contents::extract(&self.definition, &self.attributes, &document) {
            Ok(contents) => contents,
            Err(failure) => {
                self.failures.record(&key, failure);
                return steps + self.unindex(&key);
            }
        };
        let id = id.unwrap_or_else(|| self.allocate(&key));
        steps + self.replace(id, Some((key, &document, &contents)))
    }

    /// Removes a key and its `due`, and returns the steps spent.
    pub fn remove(&mut self, key: &[u8]) -> u64 {
        self.due.remove(key);
        TREE_STEPS + self.unindex(key)
    }

    /// Returns the earliest `due`, also of keys that FILTER or an invalid field excludes.
    pub fn next_due(&self) -> Option<u64> {
        self.due.earliest()
    }

    /// Returns the key with the earliest `due`, and forgets that `due`.
    pub fn pop_due(&mut self) -> Option<Vec<u8>> {
        self.due.pop()
    }

    pub(crate) fn due_after(&self, last: Option<&DueKey>) -> Option<&DueKey> {
        self.due.after(last)
    }

    /// Spends about `steps` steps on the vector graphs. Returns whether work remains.
    pub fn maintain(&mut self, steps: u64) -> bool {
        let busy = self.vector_indexes().filter(|vectors| vectors.has_work()).count() as u64;
        for attribute in &mut self.attributes {
            if let Structure::Vectors(vectors) = &mut attribute.structure
                && vectors.has_work()
            {
                vectors.maintain(steps.div_ceil(busy));
            }
        }
        self.has_work()
    }

    /// Returns whether [`maintain`](Self::maintain) has anything to do.
    pub fn has_work(&self) -> bool {
        self.vector_indexes().any(vector::Index::has_work)
    }

    /// Returns the indexed keys in ascending order.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.ids.keys().map(|key| &**key)
    }

    /// Returns the number of indexed keys.
    pub fn len(&self) -> usize {
        self.ids.len()
    }

    /// Returns whether no key is indexed.
    pub fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// Estimates the memory in bytes, without the JSON documents that the keyspace shares.
    pub fn footprint(&self) -> usize {
        let attributes: usize = self.attributes.iter().map(Attribute::footprint).sum();
        size_of::<Index>() + self.table_bytes() + self.text.footprint() + attributes
    }

    pub(crate) fn entry(&self, id: u32) -> &Entry {
        self.entries.get(id).and_then(Option::as_ref).expect("only live IDs are indexed")
    }

    #[inline]
    pub(crate) fn rank(&self, id: u32) -> &Rank {
        self.ranks.get(id).expect("only live IDs are indexed")
    }

    /// Reads a property of a document.
    pub(crate) fn read(
        &self,
        id: u32,
        source: &Source,
        form: Form,
        budget: &Budget,
    ) -> Result<Option<Value>, Error> {
        let entry = self.entry(id);
        source.read(&entry.key, &entry.document, form, budget)
    }

    /// Reads the PAYLOAD_FIELD of a document.
    pub(crate) fn payload(&self, id: u32, budget: &Budget) -> Result<Option<Value>, Error> {
        let Some(location) = self.definition.payload_field.clone() else { return Ok(None) };
        self.read(id, &Source::Stored { location, is_numeric: false }, Form::Verbatim, budget)
    }

    fn table_bytes(&self) -> usize {
        let columns = self.entries.footprint() + self.ranks.footprint() + self.slots.footprint();
        columns + self.document_bytes + self.due.footprint()
    }

    fn vector_indexes(&self) -> impl Iterator<Item = &vector::Index> {
        self.attributes.iter().filter_map(Attribute::vectors)
    }

    fn allocate(&mut self, key: &Arc<[u8]>) -> u32 {
        let id = self.free.min().unwrap_or(self.ids.len() as u32);
        self.free.remove(id);
        self.live.insert(id);
        self.slots.insert(id, key);
        self.ids.insert(Arc::clone(key), id);
        id
    }

    fn unindex(&mut self, key: &[u8]) -> u64 {
        let Some(id) = self.ids.remove(key) else { return 0 };
        self.live.remove(id);
        self.slots.remove(id);
        self.free.insert(id);
        self.replace(id, None)
    }

    /// Changes every structure from the stored document of `id`, if any, to `new`, if any.
    fn replace(&mut self, id: u32, new: Option<(Arc<[u8]>, &Document, &Contents<'_>)>) -> u64 {
        let old_entry = self.entries.slot(id).take();
        let old = old_entry.as_ref().map(|entry| {
            Contents::extract(&self.definition, &self.attributes, &entry.document)
                .expect("the document was valid when it was indexed")
        });
        let contents = new.as_ref().map(|&(_, _, contents)| contents);
        let mut steps = old.iter().chain(contents).map(Contents::steps).sum();

        for (position, field) in self.definition.fields.iter().enumerate() {
            let before = old.as_ref().map(|old| &old.fields[position]);
            let after = contents.map(|new| &new.fields[position]);
            if before != after {
                steps += self.attributes[position].update(field, id, before, after);
            }
        }
        let rank = self.ranks.slot(id);
        let mut max_frequency = old_entry.as_ref().map_or(0, |entry| entry.max_frequency);
        if let Some(change) = self.text.update(&self.definition, id, old.as_ref(), contents) {
            self.total_length -= u64::from(rank.length);
            self.total_length += u64::from(change.length);
            (rank.length, max_frequency) = (change.length, change.max_frequency);
            steps += change.steps;
        }

        self.document_bytes -= old_entry.as_ref().map_or(0, Entry::footprint);
        if let Some((key, document, contents)) = new {
            rank.key_start = key_start(&key[self.common_prefix_len..]);
            rank.score = contents.score;
            let entry = Entry { key, document: document.clone(), max_frequency };
            self.document_bytes += entry.footprint();
            *self.entries.slot(id) = Some(entry);
        }
        steps
    }
}

impl Entry {
    fn footprint(&self) -> usize {
        KEY_OVERHEAD_BYTES + self.key.len() + self.document.copied_bytes()
    }
}

fn common_prefix_len(prefixes: &[Vec<u8>]) -> usize {
    let shared_with_first = |prefix: &Vec<u8>| {
        prefix.iter().zip(&prefixes[0]).take_while(|(left, right)| left == right).count()
    };
    prefixes.iter().map(shared_with_first).min().unwrap_or(0)
}

fn key_start(key: &[u8]) -> u64 {
    let mut bytes = [0; 8];
    let len = key.len().min(8);
    bytes[..len].copy_from_slice(&key[..len]);
    u64::from_be_bytes(bytes)
}
