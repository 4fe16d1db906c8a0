//! Puts the matches of a search in order, up to the end of the requested page.

use super::Search;
use crate::index::{NumberIndex, Structure};
use crate::order::{self, Top, compare_values};
use crate::source::Form;
use crate::value::Value;
use crate::{Error, plan};

/// A document in the result.
#[derive(Clone, Copy)]
pub(super) struct Hit {
    pub(super) id: u32,
    /// Valid only with WITHSCORES.
    pub(super) score: f64,
}

impl Search<'_> {
    pub(super) fn rank(&self) -> Result<Vec<Hit>, Error> {
        let Search { index, matches, budget, .. } = self;
        let limit = (self.options.offset + self.options.count).min(matches.len());
        if limit <= self.options.offset {
            return Ok(Vec::new());
        }
        let ids = if let Some(numbers) = self.sorted_numbers() {
            self.by_value(limit, |id| Ok(numbers.first_key(id)), |_| 0)?
        } else if self.sort_key.is_some() {
            self.by_value(limit, |id| self.sort_value(id), Value::footprint)?
        } else if self.has_equal_ranks() {
            index.first_by_key(&matches.ids, limit, budget)?
        } else {
            return self.by_score(limit);
        };
        self.with_scores(ids)
    }

    /// Returns the index of the attribute that SORTBY names, if it has the numbers.
    pub(super) fn sorted_numbers(&self) -> Option<&NumberIndex> {
        let position = self.sort_key.as_ref()?.attribute?;
        let Structure::Numbers(numbers) = &self.index.attributes[position].structure else {
            return None;
        };
        self.index.definition().fields[position].is_indexed.then_some(numbers)
    }

    /// Returns whether only their keys order the matches, unless there is a SORTBY.
    pub(super) fn has_equal_ranks(&self) -> bool {
        self.matches.nearest().is_none()
            && self.matches.have_equal_scores(self.index, &self.request)
    }

    /// Returns the value that SORTBY orders a document by.
    pub(super) fn sort_value(&self, id: u32) -> Result<Option<Value>, Error> {
        let Some(key) = &self.sort_key else { return Ok(None) };
        let value = self.read(id, key, Form::Typed)?.filter(|value| *value != Value::Null);
        let field = key.attribute.map(|position| &self.index.definition().fields[position]);
        let is_folded = field.is_some_and(|field| field.sorts_in_lowercase());
        Ok(if is_folded { value.map(order::lowercase) } else { value })
    }

    fn by_value<T: Ord>(
        &self,
        limit: usize,
        value_of: impl Fn(u32) -> Result<Option<T>, Error>,
        footprint: impl Fn(&T) -> usize,
    ) -> Result<Vec<u32>, Error> {
        let (budget, is_ascending) = (self.budget, self.options.is_ascending);
        budget.spend(self.matches.len())?;
        let bytes = |(value, _): &(Option<T>, u32)| value.as_ref().map_or(0, &footprint);
        let mut top = Top::new(limit, |left: &(Option<T>, u32), right: &(Option<T>, u32)| {
            compare_values(&left.0, &right.0, is_ascending).then_with(|| {
                let by_key = self.index.compare_keys(left.1, right.1);
                if is_ascending { by_key } else { by_key.reverse() }
            })
        });
        for id in &*self.matches.ids {
            let item = (value_of(id)?, id);
            if bytes(&item) > 0 {
                budget.hold(bytes(&item))?;
            }
            top.offer(item, budget, |item| budget.release(bytes(item)))?;
        }
        Ok(top.into_sorted(budget)?.into_iter().map(|(_, id)| id).collect())
    }

    /// Orders by descending score. Among equal scores, the nearer neighbour is first.
    fn by_score(&self, limit: usize) -> Result<Vec<Hit>, Error> {
        let (ids, scores) = self.matches.scores(self.index, &self.request, self.budget)?;
        self.budget.spend(ids.len() / 4)?;
        let distance = |hit: &Hit| self.matches.nearest()?.get(hit.id).map(Value::Number);
        let mut top = Top::new(limit, |left: &Hit, right: &Hit| {
            let by_score = right.score.total_cmp(&left.score);
            let by_distance = by_score.then_with(|| distance(left).cmp(&distance(right)));
            by_distance.then_with(|| self.index.compare_keys(left.id, right.id))
        });
        for (id, score) in ids.into_iter().zip(scores) {
            if !top.threshold().is_some_and(|last| score < last.score) {
                top.offer(Hit { id, score }, self.budget, |_| {})?;
            }
        }
        top.into_sorted(self.budget)
    }

    fn with_scores(&self, ids: Vec<u32>) -> Result<Vec<Hit>, Error> {
        let Search { index, request, matches, budget, .. } = self;
        let mut hits: Vec<_> = ids.into_iter().map(|id| Hit { id, score: 0.0 }).collect();
        if !self.options.has_scores {
            return Ok(hits);
        }
        let page = &mut hits[self.options.offset..];
        // A normalised score depends on the scores of all matches.
        if request.scorer == plan::Scorer::Bm25StdNorm {
            let (ids, scores) = matches.scores(index, request, budget)?;
            for hit in page {
                hit.score = scores[ids.partition_point(|&id| id < hit.id)];
            }
        } else {
            for hit in page {
                hit.score = matches.score_of(hit.id, index, request, budget)?;
            }
        }
        Ok(hits)
    }
}
