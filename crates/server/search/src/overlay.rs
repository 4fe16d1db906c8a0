//! The changes to an index that cannot take them, because a long query is reading it.
//!
//! Other queries meanwhile read two layers, and merge their results as those of two shards: the
//! index without the documents that have changed, and a small index with their new versions.

use roaring::RoaringBitmap;
use wire::bus::SlotSet;
use wire::command::CommandId;
use wire::reply::Reply;

use crate::index::{DueKey, Statistics};
use crate::partial::{Content, Layer, Scope};
use crate::{Budget, Cursor, Document, Error, Index, Progress};

/// Each method's `base` must be the index for which the overlay was made. That index may change
/// only in keys that the overlay does not have.
pub struct Overlay {
    recent: Index,
    /// The documents of the base that have been changed or removed.
    replaced: RoaringBitmap,
    /// The last key of the base that [`Overlay::pop_due`] has returned.
    last_due: Option<DueKey>,
}

impl Overlay {
    /// Creates an overlay without changes.
    pub fn new(base: &Index) -> Overlay {
        let recent = Index::new(base.definition().clone(), base.seed);
        Overlay { recent, replaced: RoaringBitmap::new(), last_due: None }
    }

    /// Like [`Index::put`], or without a document like [`Index::remove`].
    pub fn set(&mut self, base: &Index, key: &[u8], new: Option<(Document, Option<u64>)>) -> u64 {
        self.replaced.extend(base.ids.get(key));
        match new {
            Some((document, due)) => self.recent.put(key, document, due),
            None => self.recent.remove(key),
        }
    }

    /// Forgets a key that the base is about to take, and returns the steps spent.
    pub fn release(&mut self, base: &Index, key: &[u8]) -> u64 {
        if let Some(&id) = base.ids.get(key) {
            self.replaced.remove(id);
        }
        self.recent.remove(key)
    }

    /// Like [`Index::next_due`], for both layers.
    pub fn next_due(&self, base: &Index) -> Option<u64> {
        let in_base = base.due_after(self.last_due.as_ref()).map(|&(due, _)| due);
        in_base.into_iter().chain(self.recent.next_due()).min()
    }

    /// Like [`Index::pop_due`], for both layers. The base keeps its `due`.
    pub fn pop_due(&mut self, base: &Index) -> Option<Vec<u8>> {
        if self.recent.next_due() == self.next_due(base) {
            return self.recent.pop_due();
        }
        let next = base.due_after(self.last_due.as_ref())?.clone();
        Some(self.last_due.insert(next).1.to_vec())
    }

    /// Like [`Index::footprint`].
    pub fn footprint(&self) -> usize {
        self.recent.footprint() + self.replaced.serialized_size()
    }
}

/// What a query reads.
#[derive(Clone, Copy)]
pub struct View<'v> {
    /// The index.
    pub index: &'v Index,
    /// Its changes, if it cannot take them.
    pub overlay: Option<&'v Overlay>,
}

impl<'v> View<'v> {
    /// Runs FT.SEARCH, FT.AGGREGATE or FT.TAGVALS with the arguments after the index name. It
    /// writes the reply, unless it returns the rows for a cursor. After an error, `reply` can hold
    /// the beginning of a reply.
    pub fn query(
        self,
        (id, args): (CommandId, &[&[u8]]),
        budget: &mut Budget,
        reply: &mut Reply<'_>,
    ) -> Result<Option<Cursor>, Error> {
        match id {
            _ if self.overlay.is_some() => {
                let contents = self.contents((id, args), None, reply.protocol(), budget)?;
                Content::merge(contents, (args, self.index.seed), budget, reply)
            }
            CommandId::FtAggregate => self.index.aggregate(args, budget, reply),
            CommandId::FtTagvals => self.index.tag_values(args[0], budget, reply).map(|()| None),
            _ => self.index.search(args, budget, reply).map(|()| None),
        }
    }

    /// Writes the reply of FT.INFO.
    pub fn info(self, progress: Progress, reply: &mut Reply<'_>) {
        self.index.write_info(&self.statistics(progress, None), reply);
    }

    /// Runs a query on each layer.
    pub(crate) fn contents(
        self,
        request: (CommandId, &[&[u8]]),
        slots: Option<&SlotSet>,
        protocol: wire::reply::Protocol,
        budget: &mut Budget,
    ) -> Result<Vec<Content>, Error> {
        self.layers(slots).map(|layer| Content::find(layer, request, protocol, budget)).collect()
    }

    pub(crate) fn statistics(self, progress: Progress, slots: Option<&SlotSet>) -> Statistics {
        let of_layer = |Layer { index, scope }| index.statistics(progress, scope);
        self.layers(slots).map(of_layer).reduce(Statistics::plus).expect("there is an index")
    }

    fn layers<'s>(self, slots: Option<&'s SlotSet>) -> impl Iterator<Item = Layer<'s>>
    where
        'v: 's,
    {
        let View { index, overlay } = self;
        let replaced = overlay.map(|overlay| &overlay.replaced);
        let base = Layer { index, scope: Scope { slots, replaced, base: None } };
        let recent = overlay.map(|overlay| Layer {
            index: &overlay.recent,
            scope: Scope { slots, replaced: None, base: Some(index) },
        });
        [base].into_iter().chain(recent)
    }
}
