//! Runs a query: binds its clauses to the structures of an index, and finds and scores the matches.

mod bind;
mod matching;
mod nearest;
mod pattern;
mod proximity;
mod score;
mod sets;

use roaring::RoaringBitmap;

use self::bind::Binder;
use self::matching::Matcher;
use self::proximity::Proximity;
pub(crate) use self::score::Scorer;
use self::sets::Set;
use crate::index::{NumberIndex, NumberRange, Postings};
use crate::query::{self, Clause, Condition};
use crate::request::Request;
use crate::{Budget, Error, Index};

/// The documents that match a query.
pub(crate) struct Matches<'i> {
    pub(crate) ids: Set<'i>,
    /// The distances that the query gives a name. Those of KNN are last.
    pub(crate) distances: Vec<Distances>,
    /// The K of KNN.
    pub(crate) nearest_count: Option<usize>,
    root: Node<'i>,
}

/// The distances of documents from a vector.
pub(crate) struct Distances {
    pub(crate) name: Vec<u8>,
    /// In ascending order of ID.
    by_id: Vec<(u32, f64)>,
}

/// A clause that is bound to an index.
struct Node<'i> {
    operation: Operation<'i>,
    weight: f64,
}

enum Operation<'i> {
    All,
    /// Documents with one of the terms in one of `fields`.
    Terms {
        terms: Vec<Term<'i>>,
        fields: u128,
    },
    /// Documents with one of the tags.
    Tags(Vec<Tag<'i>>),
    Range(&'i NumberIndex, NumberRange),
    /// Documents that were found during binding.
    Found(Set<'i>),
    And(Vec<Node<'i>>, Option<Proximity>),
    Or(Vec<Node<'i>>),
    Not(Box<Node<'i>>),
    Optional(Box<Node<'i>>),
}

struct Term<'i> {
    postings: &'i Postings,
    weight: f64,
    /// The number of documents with the term, for its score.
    document_count: usize,
}

struct Tag<'i> {
    ids: &'i RoaringBitmap,
    /// As in [`Term`].
    document_count: usize,
}

impl<'i> Matches<'i> {
    /// Runs the query of `request`. Matches must also meet the conditions in `filters`.
    pub(crate) fn find<'a>(
        index: &'i Index,
        request: &Request<'a>,
        mut filters: Vec<Condition<'a>>,
        budget: &Budget,
    ) -> Result<Matches<'i>, Error> {
        let query = query::parse(request, index.definition(), budget)?;
        let mut binder = Binder::new(index, request, budget);
        let mut root = binder.bind(&query.filter)?;
        filters.extend(request.keys.map(Condition::Keys));
        if !filters.is_empty() {
            let mut nodes = vec![root];
            for filter in filters {
                nodes.push(binder.bind(&Clause::from(filter))?);
            }
            root = Node { operation: Operation::And(nodes, None), weight: 1.0 };
        }
        let mut ids = Matcher { index, budget }.matches(&root, None)?;
        if let Some(selected) = request.scope.select(index, &ids, budget)? {
            ids = Set::Owned(selected);
        }
        if let Some((count, query)) = &query.nearest {
            let neighbours = nearest::nearest(index, query, *count, &ids, budget)?;
            ids = binder.record_distances(query, neighbours)?;
            // `*` before KNN is no filter, and must not rank short documents first.
            if matches!(root.operation, Operation::All) {
                root.operation = Operation::Found(ids.clone());
            }
        }
        let nearest_count = query.nearest.as_ref().map(|&(count, _)| count);
        Ok(Matches { ids, distances: binder.distances, nearest_count, root })
    }

    pub(crate) fn len(&self) -> usize {
        self.ids.len() as usize
    }

    /// Returns the ascending numbers of the words by which a document matches.
    pub(crate) fn word_numbers(
        &self,
        id: u32,
        index: &'i Index,
        budget: &Budget,
    ) -> Result<Vec<u32>, Error> {
        let mut numbers = Vec::new();
        Matcher { index, budget }.positions(&self.root, id, &mut numbers)?;
        numbers.sort_unstable();
        Ok(numbers)
    }

    /// Returns the distances of a KNN query.
    pub(crate) fn nearest(&self) -> Option<&Distances> {
        self.distances.last().filter(|_| self.nearest_count.is_some())
    }
}

impl Distances {
    pub(crate) fn get(&self, id: u32) -> Option<f64> {
        let position = self.by_id.binary_search_by_key(&id, |&(id, _)| id).ok()?;
        Some(self.by_id[position].1)
    }
}
