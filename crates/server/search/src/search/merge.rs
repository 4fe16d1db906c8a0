//! FT.SEARCH in [parts](crate::partial): each shard sends its hits up to the end of the page, with
//! what they are ordered by.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};
use wire::reply::{Protocol, Reply};

use super::Search;
use super::ranking::Hit;
use crate::order::compare_values;
use crate::partial::Layer;
use crate::value::Value;
use crate::{Budget, Error, results};

/// One shard's part of a search.
#[derive(Serialize, Deserialize)]
pub(crate) struct Hits {
    page: Page,
    total: usize,
    /// All matches of this shard have the same score, and the reply does not show it.
    has_equal_ranks: bool,
    hits: Vec<ShardHit>,
}

/// What the request asks for. It is the same in all parts.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Page {
    offset: usize,
    count: usize,
    part_count: usize,
    nearest_count: Option<usize>,
    /// Present with SORTBY.
    is_ascending: Option<bool>,
}

#[derive(Serialize, Deserialize)]
struct ShardHit {
    #[serde(with = "serde_bytes")]
    key: Vec<u8>,
    score: f64,
    distance: Option<Value>,
    sort_key: Option<SortKey>,
    /// The document as the client gets it.
    #[serde(with = "serde_bytes")]
    reply: Vec<u8>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum SortKey {
    /// From the index of a NUMERIC attribute.
    Indexed(u64),
    Read(Value),
}

impl Hits {
    /// Runs FT.SEARCH on the documents of a layer.
    pub(crate) fn find(
        layer: Layer<'_>,
        args: &[&[u8]],
        protocol: Protocol,
        budget: &mut Budget,
    ) -> Result<Hits, Error> {
        let mut search = Search::new(layer, args, budget)?;
        let options = &mut search.options;
        let page = Page {
            offset: options.offset,
            count: options.count,
            part_count: options.part_count(),
            nearest_count: search.matches.nearest_count,
            is_ascending: search.sort_key.as_ref().map(|_| options.is_ascending),
        };
        // Any of a shard's neighbours can be on the page, if its others are not among the nearest.
        let wanted = page.nearest_count.unwrap_or(page.offset + page.count);
        (options.offset, options.count) = (0, if page.count == 0 { 0 } else { wanted });

        let mut ranked = search.rank()?;
        let has_equal_ranks = search.has_equal_ranks() && !search.options.has_scores;
        if let Some(first) = ranked.first().filter(|_| has_equal_ranks) {
            let score =
                search.matches.score_of(first.id, layer.index, &search.request, search.budget)?;
            for hit in &mut ranked {
                hit.score = score;
            }
        }
        let hits = ranked.iter().map(|hit| search.shard_hit(hit, protocol));
        let hits = hits.collect::<Result<_, _>>()?;
        Ok(Hits { page, total: search.matches.len(), has_equal_ranks, hits })
    }

    /// Writes the reply from the parts of all shards.
    pub(crate) fn merge(
        parts: Vec<Hits>,
        budget: &Budget,
        reply: &mut Reply<'_>,
    ) -> Result<(), Error> {
        let page = parts.first().ok_or(Error::InvalidPart)?.page;
        let mut total = parts.iter().map(|part| part.total).sum();
        // Such scores differ only by the statistics of the shards, which change with each write.
        let ignores_scores = parts.iter().all(|part| part.has_equal_ranks);
        let mut hits = Vec::from_iter(parts.into_iter().flat_map(|part| part.hits));
        budget.spend(2 * hits.len() * (hits.len() + 1).ilog2() as usize)?;
        if let Some(count) = page.nearest_count {
            hits.sort_by(ShardHit::by_distance);
            hits.truncate(count);
            total = count.min(total);
        }
        match page.is_ascending {
            Some(is_ascending) => hits.sort_by(|left, right| {
                let by_key = compare_values(&Some(&left.key), &Some(&right.key), is_ascending);
                compare_values(&left.sort_key, &right.sort_key, is_ascending).then(by_key)
            }),
            None if ignores_scores => hits.sort_by(|left, right| left.key.cmp(&right.key)),
            None => hits.sort_by(|left, right| {
                right.score.total_cmp(&left.score).then_with(|| left.by_distance(right))
            }),
        }
        let hits = hits.iter().skip(page.offset).take(page.count);
        results::begin(total, hits.len(), page.part_count, reply);
        for hit in hits {
            budget.hold(hit.reply.len())?;
            reply.raw(&hit.reply);
        }
        results::end(total, reply);
        Ok(())
    }
}

impl ShardHit {
    fn by_distance(&self, other: &ShardHit) -> Ordering {
        self.distance.cmp(&other.distance).then_with(|| self.key.cmp(&other.key))
    }
}

impl Search<'_> {
    fn shard_hit(&self, hit: &Hit, protocol: Protocol) -> Result<ShardHit, Error> {
        let sort_key = match self.sorted_numbers() {
            Some(numbers) => numbers.first_key(hit.id).map(SortKey::Indexed),
            None => self.sort_value(hit.id)?.map(SortKey::Read),
        };
        let sort_bytes = match &sort_key {
            Some(SortKey::Read(value)) => value.footprint(),
            _ => 0,
        };
        let (key, mut reply) = (self.index.entry(hit.id).key.to_vec(), Vec::new());
        self.write_hit(hit, &mut Reply::new(&mut reply, protocol))?;
        self.budget.hold(size_of::<ShardHit>() + key.len() + sort_bytes + reply.len())?;
        let distance = self.matches.nearest().and_then(|distances| distances.get(hit.id));
        Ok(ShardHit {
            key,
            score: hit.score,
            distance: distance.map(Value::Number),
            sort_key,
            reply,
        })
    }
}
