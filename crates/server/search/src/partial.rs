//! The result of a query on some of an index's documents: those of one [shard](crate::cluster), or
//! of one layer of an [overlay](crate::Overlay).

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use wire::bus::SlotSet;
use wire::command::CommandId;
use wire::reply::{Protocol, Reply};

use crate::aggregate::ShardRows;
use crate::search::Hits;
use crate::{Budget, Cursor, Error, Index, tag_values};

/// Which documents of an [`Index`] a query sees. By default it sees all, and there are no others.
#[derive(Clone, Copy, Default)]
pub(crate) struct Scope<'s> {
    /// In a cluster, only the documents in these slots.
    pub(crate) slots: Option<&'s SlotSet>,
    /// Not these, which an overlay has replaced.
    pub(crate) replaced: Option<&'s RoaringBitmap>,
    /// In an overlay, the index with whose statistics the documents are scored.
    pub(crate) base: Option<&'s Index>,
}

#[derive(Clone, Copy)]
pub(crate) struct Layer<'l> {
    pub(crate) index: &'l Index,
    pub(crate) scope: Scope<'l>,
}

impl Scope<'_> {
    /// Returns the members of `ids` that are in the scope, or `None` if all documents are.
    pub(crate) fn select(
        self,
        index: &Index,
        ids: &RoaringBitmap,
        budget: &Budget,
    ) -> Result<Option<RoaringBitmap>, Error> {
        let selected = self.slots.map(|slots| index.slots.select(ids, slots, budget));
        let selected = selected.transpose()?.flatten();
        let Some(replaced) = self.replaced else { return Ok(selected) };
        budget.spend_bytes(ids.serialized_size() + replaced.serialized_size())?;
        Ok(Some(selected.as_ref().unwrap_or(ids) - replaced))
    }

    /// Returns the number of documents in the scope.
    pub(crate) fn count(self, index: &Index) -> usize {
        let is_served = |&id: &u32| self.slots.is_none_or(|slots| index.slots.is_in(id, slots));
        let replaced =
            self.replaced.map_or(0, |replaced| replaced.iter().filter(is_served).count());
        index.len() - self.slots.map_or(0, |slots| index.slots.count_outside(slots)) - replaced
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Content {
    Hits(Hits),
    Rows(ShardRows),
    Tags(Vec<Vec<u8>>),
}

impl Content {
    /// Runs FT.SEARCH, FT.AGGREGATE or FT.TAGVALS with the arguments after the index name.
    pub(crate) fn find(
        layer: Layer<'_>,
        (id, args): (CommandId, &[&[u8]]),
        protocol: Protocol,
        budget: &mut Budget,
    ) -> Result<Content, Error> {
        Ok(match id {
            CommandId::FtAggregate => Content::Rows(ShardRows::find(layer, args, budget)?),
            CommandId::FtTagvals => {
                let tags = layer.index.tags(args[0], layer.scope, budget)?;
                Content::Tags(tags.into_iter().map(Vec::from).collect())
            }
            _ => Content::Hits(Hits::find(layer, args, protocol, budget)?),
        })
    }

    /// Writes the reply from the contents of all layers, unless it returns the rows for a cursor.
    pub(crate) fn merge(
        contents: Vec<Content>,
        (args, seed): (&[&[u8]], [u8; 16]),
        budget: &mut Budget,
        reply: &mut Reply<'_>,
    ) -> Result<Option<Cursor>, Error> {
        let (mut hits, mut rows, mut tags) = (Vec::new(), Vec::new(), Vec::new());
        for content in contents {
            match content {
                Content::Hits(part) => hits.push(part),
                Content::Rows(part) => rows.push(part),
                Content::Tags(part) => tags.push(part),
            }
        }
        // All contents are of one kind.
        if !rows.is_empty() {
            ShardRows::merge(rows, (args, seed), budget, reply)
        } else if !tags.is_empty() {
            tag_values::merge(tags, budget, reply).map(|()| None)
        } else {
            Hits::merge(hits, budget, reply).map(|()| None)
        }
    }
}
