//! Finds the set of documents that match a node.
//!
//! An intersection begins with its smallest operand and passes the candidates to the next one.
//! Each leaf then either checks the candidates or reads its own list, whichever is shorter.

use std::borrow::Cow;

use roaring::{MultiOps, RoaringBitmap};

use super::proximity::Proximity;
use super::sets::{self, Set};
use super::{Node, Operation, Tag, Term};
use crate::index::{NumberIndex, NumberRange};
use crate::{Budget, Error, Index};

/// Looking up one document in postings costs as much as reading this many of them in order.
pub(super) const PROBE_COST: usize = 24;
/// An estimate counts at most this many numbers of a range.
const RANGE_SAMPLE_LEN: usize = 256;

/// Evaluates nodes.
#[derive(Clone, Copy)]
pub(super) struct Matcher<'i, 'b> {
    pub(super) index: &'i Index,
    pub(super) budget: &'b Budget,
}

impl<'i> Matcher<'i, '_> {
    /// Returns the documents that match `node` and, if there are candidates, are among them.
    pub(super) fn matches(
        self,
        node: &Node<'i>,
        candidates: Option<&RoaringBitmap>,
    ) -> Result<Set<'i>, Error> {
        self.budget.spend(2)?;
        match &node.operation {
            Operation::All | Operation::Optional(_) => {
                self.restrict(Cow::Borrowed(&self.index.live), candidates)
            }
            Operation::Terms { terms, fields } => self.terms(terms, *fields, candidates),
            Operation::Tags(tags) => {
                let restrict = |tag: &Tag<'i>| self.restrict(Cow::Borrowed(tag.ids), candidates);
                self.union(tags.iter().map(restrict))
            }
            Operation::Range(numbers, range) => self.range(numbers, *range, candidates),
            Operation::Found(set) => {
                self.budget.spend(sets::steps(set))?;
                self.restrict(set.clone(), candidates)
            }
            Operation::And(nodes, proximity) => self.intersection(nodes, *proximity, candidates),
            Operation::Or(nodes) => {
                self.union(nodes.iter().map(|node| self.matches(node, candidates)))
            }
            Operation::Not(inner) => {
                let excluded = self.matches(inner, candidates)?;
                let all = candidates.unwrap_or(&self.index.live);
                self.budget.spend(sets::steps(all) + sets::steps(&excluded))?;
                Ok(Cow::Owned(all - &*excluded))
            }
        }
    }

    fn restrict(self, set: Set<'i>, candidates: Option<&RoaringBitmap>) -> Result<Set<'i>, Error> {
        let Some(candidates) = candidates else { return Ok(set) };
        self.budget.spend(2 * sets::steps(&set).min(sets::steps(candidates)))?;
        Ok(Cow::Owned(&*set & candidates))
    }

    fn union(self, sets: impl Iterator<Item = Result<Set<'i>, Error>>) -> Result<Set<'i>, Error> {
        // Merging in batches bounds the memory, and still copies the result only now and then.
        const BATCH_LEN: usize = 256;
        let merge = |batch: &[Set<'i>]| {
            self.budget.spend(batch.iter().map(|set| sets::steps(set)).sum())?;
            Ok(Cow::Owned(batch.iter().map(|set| &**set).union()))
        };
        let mut batch = Vec::new();
        for set in sets {
            batch.push(set?);
            if batch.len() == BATCH_LEN {
                batch = vec![merge(&batch)?];
            }
        }
        if batch.len() == 1 { Ok(batch.remove(0)) } else { merge(&batch) }
    }

    fn intersection(
        self,
        nodes: &[Node<'i>],
        proximity: Option<Proximity>,
        candidates: Option<&RoaringBitmap>,
    ) -> Result<Set<'i>, Error> {
        let mut ordered = Vec::with_capacity(nodes.len());
        for node in nodes {
            ordered.push((self.estimate(node)?, node));
        }
        ordered.sort_by_key(|&(estimate, _)| estimate);
        let mut found: Option<Set<'i>> = None;
        for (_, node) in ordered {
            let set = self.matches(node, found.as_deref().or(candidates))?;
            if set.is_empty() {
                return Ok(set);
            }
            found = Some(set);
        }
        let found = found.unwrap_or_default();
        match proximity {
            Some(proximity) => sets::collect(self.close(nodes, proximity, &found)?, self.budget),
            None => Ok(found),
        }
    }

    /// Estimates the number of matches, to order the operands of an intersection.
    fn estimate(self, node: &Node<'i>) -> Result<usize, Error> {
        let all = self.index.len();
        let (steps, estimate) = match &node.operation {
            Operation::All | Operation::Optional(_) | Operation::Not(_) => (1, all + 1),
            Operation::Terms { terms, .. } => {
                (terms.len(), terms.iter().map(|term| term.postings.len()).sum())
            }
            // A set is at hand, whereas postings and ranges must be read.
            Operation::Tags(tags) => {
                (tags.len(), tags.iter().map(|tag| tag.ids.len() as usize).sum::<usize>() / 2)
            }
            Operation::Found(set) => (1, set.len() as usize / 2),
            Operation::Range(numbers, range) => {
                let count = numbers.scan(*range).take(RANGE_SAMPLE_LEN).count();
                (10 + count / 4, if count < RANGE_SAMPLE_LEN { count } else { all })
            }
            Operation::And(nodes, _) => {
                let smaller = |least: usize, node| Ok::<_, Error>(least.min(self.estimate(node)?));
                (1, nodes.iter().try_fold(all, smaller)?)
            }
            Operation::Or(nodes) => {
                (1, nodes.iter().map(|node| self.estimate(node)).sum::<Result<_, _>>()?)
            }
        };
        self.budget.spend(steps)?;
        Ok(estimate)
    }

    fn terms(
        self,
        terms: &[Term<'i>],
        fields: u128,
        candidates: Option<&RoaringBitmap>,
    ) -> Result<Set<'i>, Error> {
        let probe_cost = candidates.map_or(usize::MAX, |set| set.len() as usize * PROBE_COST);
        let mut ids = Vec::new();
        for Term { postings, .. } in terms {
            self.budget.spend(2 + postings.len().min(probe_cost) / 4)?;
            if let Some(candidates) = candidates.filter(|_| probe_cost < postings.len()) {
                let mut reader = postings.reader();
                let has_term = |&id: &u32| reader.seek(id).is_some_and(|found| found.is_in(fields));
                ids.extend(candidates.iter().filter(has_term));
            } else {
                postings.append_ids(fields, &mut ids);
            }
        }
        self.restrict(sets::collect(ids, self.budget)?, candidates)
    }

    fn range(
        self,
        numbers: &NumberIndex,
        range: NumberRange,
        candidates: Option<&RoaringBitmap>,
    ) -> Result<Set<'i>, Error> {
        const CHUNK_LEN: usize = 1024;
        let checkable = candidates.filter(|_| numbers.is_single_valued());
        let mut scan = numbers.scan(range);
        let mut ids = Vec::new();
        loop {
            if let Some(candidates) = checkable
                && candidates.len() as usize <= 4 * (ids.len() + CHUNK_LEN)
            {
                let mut ids = sets::members(candidates, self.budget)?;
                self.budget.spend(ids.len() / 2)?;
                ids.retain(|&id| numbers.first_is_in(id, range));
                return sets::collect(ids, self.budget);
            }
            let start = ids.len();
            ids.extend(scan.by_ref().take(CHUNK_LEN));
            self.budget.spend(10 + (ids.len() - start) / 2)?;
            if ids.len() - start < CHUNK_LEN {
                return self.restrict(sets::collect(ids, self.budget)?, candidates);
            }
        }
    }
}
