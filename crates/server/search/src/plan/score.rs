//! Scores the matches of a query, one clause at a time.

use roaring::RoaringBitmap;

use super::matching::{Matcher, PROBE_COST};
use super::{Matches, Node, Operation, Term, sets};
use crate::args;
use crate::error::quoted;
use crate::request::Request;
use crate::value::Value;
use crate::{Budget, Error, Index};

/// Redis has these in single precision, which shows in the last digits of a score.
const K1: f32 = 1.2;
const B: f32 = 0.75;

/// A scoring function of Redis.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scorer {
    Bm25Std,
    Bm25StdNorm,
    Bm25StdTanh,
    Bm25,
    TfIdf,
    TfIdfDocNorm,
    DisMax,
    DocScore,
    Hamming,
}

impl Scorer {
    pub(crate) fn parse(name: &[u8]) -> Result<Scorer, Error> {
        let scorers = [
            ("BM25STD", Scorer::Bm25Std),
            ("BM25STD.NORM", Scorer::Bm25StdNorm),
            ("BM25STD.TANH", Scorer::Bm25StdTanh),
            ("BM25", Scorer::Bm25),
            ("TFIDF", Scorer::TfIdf),
            ("TFIDF.DOCNORM", Scorer::TfIdfDocNorm),
            ("DISMAX", Scorer::DisMax),
            ("DOCSCORE", Scorer::DocScore),
            ("HAMMING", Scorer::Hamming),
        ];
        args::lookup(&scorers, name)
            .ok_or_else(|| Error::invalid(format!("No such scorer {}", quoted(name))))
    }

    fn is_standard(self) -> bool {
        matches!(self, Scorer::Bm25Std | Scorer::Bm25StdNorm | Scorer::Bm25StdTanh)
    }
}

impl<'i> Matches<'i> {
    /// Returns the matches in ascending order of ID, and the score of each.
    pub(crate) fn scores(
        &self,
        index: &'i Index,
        request: &Request<'_>,
        budget: &Budget,
    ) -> Result<(Vec<u32>, Vec<f64>), Error> {
        let ids = sets::members(&self.ids, budget)?;
        let scores = Scoring::new(index, request, budget).finish(&self.root, &self.ids, &ids)?;
        Ok((ids, scores))
    }

    /// Returns the score of one match, as if it were the only one.
    pub(crate) fn score_of(
        &self,
        id: u32,
        index: &'i Index,
        request: &Request<'_>,
        budget: &Budget,
    ) -> Result<f64, Error> {
        let scoring = Scoring::new(index, request, budget);
        Ok(scoring.finish(&self.root, &RoaringBitmap::from([id]), &[id])?[0])
    }

    /// Returns true if all matches are sure to have the same score.
    pub(crate) fn have_equal_scores(&self, index: &Index, request: &Request<'_>) -> bool {
        request.scorer.is_standard()
            && index.definition().score_field.is_none()
            && self.root.is_uniform(index.total_length == 0)
    }
}

impl Node<'_> {
    fn is_uniform(&self, have_equal_lengths: bool) -> bool {
        match &self.operation {
            Operation::Range(..) | Operation::Found(_) | Operation::Not(_) => true,
            Operation::All => have_equal_lengths,
            Operation::Tags(tags) => have_equal_lengths && tags.len() == 1,
            Operation::And(nodes, _) => {
                nodes.iter().all(|node| node.is_uniform(have_equal_lengths))
            }
            Operation::Terms { .. } | Operation::Or(_) | Operation::Optional(_) => false,
        }
    }
}

struct Scoring<'i, 'r> {
    matcher: Matcher<'i, 'r>,
    request: &'r Request<'r>,
    scorer: Scorer,
    document_count: usize,
    average_length: f64,
}

impl<'i, 'r> Scoring<'i, 'r> {
    fn new(index: &'i Index, request: &'r Request<'r>, budget: &'r Budget) -> Self {
        let base = request.scope.base.filter(|base| !base.is_empty()).unwrap_or(index);
        let average_length = base.total_length as f64 / base.len().max(1) as f64;
        let matcher = Matcher { index, budget };
        Scoring {
            matcher,
            request,
            scorer: request.scorer,
            document_count: base.len(),
            average_length,
        }
    }

    /// Returns the final score of each of `ids`, which are the members of `set`.
    fn finish(&self, root: &Node<'i>, set: &RoaringBitmap, ids: &[u32]) -> Result<Vec<f64>, Error> {
        let index = self.matcher.index;
        let mut scores = self.node(root, set, ids)?;
        self.matcher.budget.spend(ids.len() / 4)?;
        for (score, &id) in scores.iter_mut().zip(ids) {
            let rank = index.rank(id);
            let weighted = *score * f64::from(rank.score);
            let penalized = |divisor: u32| {
                let spread = self.matcher.spread(root, id)?;
                Ok::<_, Error>(if divisor == 0 {
                    0.0
                } else {
                    weighted / f64::from(divisor) / spread
                })
            };
            *score = match self.scorer {
                Scorer::Bm25Std | Scorer::Bm25StdNorm => weighted,
                Scorer::Bm25StdTanh => (weighted / self.request.tanh_factor).tanh(),
                Scorer::Bm25 => penalized(1)?,
                Scorer::TfIdf => penalized(index.entry(id).max_frequency.max(1))?,
                Scorer::TfIdfDocNorm => penalized(rank.length)?,
                Scorer::DisMax => *score,
                Scorer::DocScore => f64::from(rank.score),
                Scorer::Hamming => self.hamming(id)?,
            };
        }
        if self.scorer == Scorer::Bm25StdNorm {
            let max = scores.iter().copied().fold(f64::MIN_POSITIVE, f64::max);
            for score in &mut scores {
                *score /= max;
            }
        }
        Ok(scores)
    }

    /// Returns what `node` adds to the score of each of `ids`, which all match it.
    fn node(&self, node: &Node<'i>, set: &RoaringBitmap, ids: &[u32]) -> Result<Vec<f64>, Error> {
        // Each level of a nested query keeps its own IDs and scores.
        let bytes = ids.len() * (size_of::<u32>() + size_of::<f64>());
        self.matcher.budget.hold(bytes)?;
        self.matcher.budget.spend(5)?;
        let mut scores = vec![0.0; ids.len()];
        match &node.operation {
            Operation::All => self.add_to_all(1.0, ids, &mut scores)?,
            Operation::Terms { terms, fields } => {
                for term in terms {
                    self.add_term(term, *fields, ids, &mut scores)?;
                }
            }
            Operation::Tags(tags) if let [tag] = &tags[..] => {
                self.add_to_all(self.idf(tag.document_count), ids, &mut scores)?;
            }
            Operation::Tags(tags) => {
                for tag in tags {
                    self.matcher.budget.spend(2 * sets::steps(tag.ids).min(sets::steps(set)))?;
                    let tagged = sets::members(&(tag.ids & set), self.matcher.budget)?;
                    let mut part = vec![0.0; tagged.len()];
                    self.add_to_all(self.idf(tag.document_count), &tagged, &mut part)?;
                    self.merge(&tagged, &part, ids, &mut scores);
                }
            }
            Operation::Range(..) | Operation::Found(_) if !self.scorer.is_standard() => {
                self.add_to_all(1.0, ids, &mut scores)?;
            }
            Operation::Range(..) | Operation::Found(_) | Operation::Not(_) => {}
            Operation::And(nodes, _) => {
                for node in nodes {
                    for (score, part) in scores.iter_mut().zip(self.node(node, set, ids)?) {
                        *score += part;
                    }
                }
            }
            Operation::Or(nodes) => {
                for node in nodes {
                    self.add_if_matched(node, set, ids, &mut scores)?;
                }
            }
            Operation::Optional(inner) => self.add_if_matched(inner, set, ids, &mut scores)?,
        }
        if node.weight != 1.0 {
            for score in &mut scores {
                *score *= node.weight;
            }
        }
        self.matcher.budget.release(bytes);
        Ok(scores)
    }

    fn add_if_matched(
        &self,
        node: &Node<'i>,
        set: &RoaringBitmap,
        ids: &[u32],
        scores: &mut [f64],
    ) -> Result<(), Error> {
        let matched = self.matcher.matches(node, Some(set))?;
        let matched_ids = sets::members(&matched, self.matcher.budget)?;
        self.matcher.budget.spend(matched_ids.len() / 2)?;
        self.merge(&matched_ids, &self.node(node, &matched, &matched_ids)?, ids, scores);
        Ok(())
    }

    /// Adds the scores of a subset of `ids`.
    fn merge(&self, subset: &[u32], parts: &[f64], ids: &[u32], scores: &mut [f64]) {
        let mut position = 0;
        for (&id, &part) in subset.iter().zip(parts) {
            position = advance(ids, position, id);
            self.add_alternative(&mut scores[position], part);
        }
    }

    fn add_term(
        &self,
        term: &Term<'i>,
        fields: u128,
        ids: &[u32],
        scores: &mut [f64],
    ) -> Result<(), Error> {
        let postings = term.postings;
        self.matcher.budget.spend(5 + postings.len().min(ids.len() * PROBE_COST) / 2)?;
        let idf = self.idf(term.document_count);
        let mut add = |position: usize, frequency| {
            let part = term.weight * self.occurrence(idf, frequency, ids[position]);
            self.add_alternative(&mut scores[position], part);
        };
        if ids.len() * PROBE_COST < postings.len() {
            let mut reader = postings.reader();
            for (position, &id) in ids.iter().enumerate() {
                if let Some(posting) = reader.seek(id).filter(|posting| posting.is_in(fields)) {
                    add(position, posting.frequency());
                }
            }
            return Ok(());
        }
        let mut position = 0;
        for posting in postings.iter() {
            position = advance(ids, position, posting.id());
            if ids.get(position) == Some(&posting.id()) && posting.is_in(fields) {
                add(position, posting.frequency());
                position += 1;
            }
        }
        Ok(())
    }

    fn add_to_all(&self, idf: f64, ids: &[u32], scores: &mut [f64]) -> Result<(), Error> {
        self.matcher.budget.spend(ids.len() / 2)?;
        for (score, &id) in scores.iter_mut().zip(ids) {
            *score += self.occurrence(idf, 1, id);
        }
        Ok(())
    }

    #[inline]
    fn add_alternative(&self, score: &mut f64, part: f64) {
        *score = if self.scorer == Scorer::DisMax { score.max(part) } else { *score + part };
    }

    /// Returns the inverse document frequency of a term that `count` documents have.
    fn idf(&self, count: usize) -> f64 {
        let (all, count) = (self.document_count.max(count) as f64, count as f64);
        if self.scorer.is_standard() {
            (1.0 + (all - count + 0.5) / (count + 0.5)).ln()
        } else {
            (1.0 + (all + 1.0) / count.max(1.0)).log2().floor()
        }
    }

    /// Scores a term that occurs `frequency` times in a document.
    #[inline]
    fn occurrence(&self, idf: f64, frequency: u32, id: u32) -> f64 {
        let frequency = f64::from(frequency);
        if self.scorer.is_standard() {
            let length = self.matcher.index.rank(id).length;
            // Without any text, every document has the average length.
            let relative = if self.average_length == 0.0 {
                f64::from(B)
            } else {
                f64::from(B * length as f32) / self.average_length
            };
            let saturation = f64::from(K1) * (f64::from(1.0 - B) + relative);
            return idf * frequency * f64::from(K1 + 1.0) / (frequency + saturation);
        }
        match self.scorer {
            Scorer::Bm25 => {
                idf * frequency / (frequency + f64::from(K1) * (0.5 + 0.5 * self.average_length))
            }
            Scorer::DisMax => frequency,
            _ => idf * frequency,
        }
    }

    /// Returns 1 / (1 + the bits in which the payloads of the query and the document differ).
    fn hamming(&self, id: u32) -> Result<f64, Error> {
        let Matcher { index, budget } = self.matcher;
        let payload = index.payload(id, budget)?;
        let (Some(Value::Text(stored)), Some(wanted)) = (payload, self.request.payload) else {
            return Ok(0.0);
        };
        if stored.len() != wanted.len() || wanted.is_empty() {
            return Ok(0.0);
        }
        let bits = stored.iter().zip(wanted).map(|(left, right)| (left ^ right).count_ones());
        Ok(1.0 / (1.0 + bits.map(f64::from).sum::<f64>()))
    }
}

/// Returns the first position from `start` on whose ID is at least `id`, by galloping.
#[inline]
fn advance(ids: &[u32], mut start: usize, id: u32) -> usize {
    if ids.get(start).is_none_or(|&next| next >= id) {
        return start;
    }
    let mut stride = 1;
    while ids.get(start + stride).is_some_and(|&next| next < id) {
        start += stride;
        stride *= 2;
    }
    let end = ids.len().min(start + stride);
    start + ids[start..end].partition_point(|&next| next < id)
}
