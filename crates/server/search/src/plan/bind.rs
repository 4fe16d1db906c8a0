//! Looks up the terms, tags and attributes of a query in an index.

use std::borrow::Cow;

use roaring::RoaringBitmap;
use vector::Neighbour;

use super::proximity::Proximity;
use super::sets::{self, Set};
use super::{Distances, Node, Operation, Tag, Term, nearest, pattern};
use crate::definition::FieldKind;
use crate::error::quoted;
use crate::index::{Postings, Structure};
use crate::query::{Clause, Condition, Pattern, VectorQuery};
use crate::request::Request;
use crate::{Budget, Error, Index, limits};

const LOOKUP_STEPS: usize = 20;

/// Selects the words or the stems of an index.
type Dictionary = fn(&Index) -> &pattern::Terms<Postings>;

fn words(index: &Index) -> &pattern::Terms<Postings> {
    &index.text.words.terms
}

fn stems(index: &Index) -> &pattern::Terms<Postings> {
    &index.text.stems.terms
}

/// Turns clauses into nodes.
pub(super) struct Binder<'i, 'r> {
    index: &'i Index,
    request: &'r Request<'r>,
    budget: &'r Budget,
    expansion_count: usize,
    pub(super) distances: Vec<Distances>,
}

impl<'i, 'r> Binder<'i, 'r> {
    pub(super) fn new(index: &'i Index, request: &'r Request<'r>, budget: &'r Budget) -> Self {
        Binder { index, request, budget, expansion_count: 0, distances: Vec::new() }
    }

    pub(super) fn bind(&mut self, clause: &Clause<'_>) -> Result<Node<'i>, Error> {
        let mut weight = clause.weight;
        let operation = match &clause.condition {
            Condition::And(clauses) => {
                let slop = clause.slop.or(self.request.slop);
                let is_in_order = clause.is_in_order.unwrap_or(self.request.is_in_order);
                Operation::And(self.bind_all(clauses)?, Proximity::new(slop, is_in_order))
            }
            Condition::Or(clauses) => Operation::Or(self.bind_all(clauses)?),
            Condition::Not(inner) => Operation::Not(Box::new(self.bind(inner)?)),
            Condition::Optional(inner) => Operation::Optional(Box::new(self.bind(inner)?)),
            Condition::Word { word, fields, is_verbatim } => {
                // As in Redis, the weight of a word does not extend to its other forms.
                self.word(word, *fields, *is_verbatim, std::mem::replace(&mut weight, 1.0))?
            }
            leaf => self.leaf(leaf)?,
        };
        Ok(Node { operation, weight })
    }

    fn bind_all(&mut self, clauses: &[Clause<'_>]) -> Result<Vec<Node<'i>>, Error> {
        clauses.iter().map(|clause| self.bind(clause)).collect()
    }

    fn leaf(&mut self, condition: &Condition<'_>) -> Result<Operation<'i>, Error> {
        let index = self.index;
        let structure = |attribute: &usize| &index.attributes[*attribute].structure;
        let found = match condition {
            Condition::All => return Ok(Operation::All),
            Condition::Words { pattern, fields } => {
                let lists = self.expand(words(index), pattern)?;
                let terms = lists.into_iter().map(|found| self.term(words, found, 1.0));
                return Ok(Operation::Terms { terms: terms.collect(), fields: *fields });
            }
            Condition::Phrase { words: phrase, fields } => {
                let mut nodes = Vec::new();
                for word in phrase {
                    nodes.push(Node {
                        operation: self.word(word, *fields, true, 1.0)?,
                        weight: 1.0,
                    });
                }
                return Ok(Operation::And(nodes, Some(Proximity::Phrase)));
            }
            Condition::Tags { attribute, patterns }
                if let Structure::Tags(tags) = structure(attribute) =>
            {
                let mut sets = Vec::new();
                for pattern in patterns {
                    sets.extend(self.expand(&tags.documents, pattern)?);
                }
                let tags = sets.into_iter().map(|found| self.tag(*attribute, found));
                return Ok(Operation::Tags(tags.collect()));
            }
            Condition::Range { attribute, range }
                if let Structure::Numbers(numbers) = structure(attribute) =>
            {
                return Ok(Operation::Range(numbers, *range));
            }
            Condition::Near { attribute, circle }
                if let Structure::Points(points) = structure(attribute) =>
            {
                sets::collect(points.within(*circle, self.budget)?, self.budget)?
            }
            Condition::Missing { attribute } => {
                Cow::Borrowed(&index.attributes[*attribute].missing)
            }
            Condition::EmptyText { fields } => self.empty_text(*fields)?,
            Condition::VectorRange { radius, query } => {
                let neighbours = nearest::within(index, query, *radius, self.budget)?;
                self.record_distances(query, neighbours)?
            }
            Condition::Keys(keys) => {
                self.budget.spend(keys.len() * LOOKUP_STEPS)?;
                let ids = keys.iter().filter_map(|&key| index.ids.get(key).copied());
                sets::collect(ids.collect(), self.budget)?
            }
            _ => Set::default(),
        };
        if let Cow::Owned(set) = &found {
            self.budget.hold(set.serialized_size())?;
        }
        Ok(Operation::Found(found))
    }

    /// Finds a word and, unless it is verbatim, the words with the same stem.
    fn word(
        &self,
        word: &[u8],
        fields: u128,
        is_verbatim: bool,
        weight: f64,
    ) -> Result<Operation<'i>, Error> {
        self.budget.spend(4 * LOOKUP_STEPS)?;
        let term = |dictionary: Dictionary, word: &[u8], weight| {
            Some(self.term(dictionary, (word, dictionary(self.index).get(word)?), weight))
        };
        let mut terms = Vec::from_iter(term(words, word, weight));
        let is_stemmed = self.index.definition().text_fields().enumerate().any(|(bit, field)| {
            fields >> bit & 1 == 1 && matches!(field.kind, FieldKind::Text { is_stemmed: true, .. })
        });
        if is_stemmed && !is_verbatim {
            let stem = self.request.language.stem(word);
            terms.extend(term(stems, stem.as_deref().unwrap_or(word), 1.0));
            terms.extend(stem.and_then(|stem| term(words, &stem, 1.0)));
        }
        Ok(Operation::Terms { terms, fields })
    }

    fn term(
        &self,
        dictionary: Dictionary,
        (text, postings): (&[u8], &'i Postings),
        weight: f64,
    ) -> Term<'i> {
        let in_base = self.request.scope.base.and_then(|base| dictionary(base).get(text));
        Term { postings, weight, document_count: in_base.unwrap_or(postings).len() }
    }

    fn tag(&self, attribute: usize, (text, ids): (&[u8], &'i RoaringBitmap)) -> Tag<'i> {
        let in_base =
            match self.request.scope.base.map(|base| &base.attributes[attribute].structure) {
                Some(Structure::Tags(tags)) => tags.documents.get(text),
                _ => None,
            };
        Tag { ids, document_count: in_base.unwrap_or(ids).len() as usize }
    }

    fn expand<T>(
        &mut self,
        terms: &'i pattern::Terms<T>,
        pattern: &Pattern,
    ) -> Result<Vec<(&'i [u8], &'i T)>, Error> {
        self.budget.spend(LOOKUP_STEPS)?;
        let found = pattern::select(terms, pattern, self.budget)?;
        self.expansion_count += found.len();
        limits::EXPANSIONS.check(self.expansion_count)?;
        Ok(found)
    }

    fn empty_text(&self, fields: u128) -> Result<Set<'i>, Error> {
        let sets =
            self.index.attributes.iter().filter_map(|attribute| match &attribute.structure {
                Structure::Text { empty } => Some(empty),
                _ => None,
            });
        let mut found = RoaringBitmap::new();
        for (_, empty) in sets.enumerate().filter(|(bit, _)| fields >> bit & 1 == 1) {
            self.budget.spend(sets::steps(empty))?;
            found |= empty;
        }
        Ok(Cow::Owned(found))
    }

    /// Keeps the distances if the query names them, and returns the set of the neighbours.
    pub(super) fn record_distances(
        &mut self,
        query: &VectorQuery<'_>,
        neighbours: Vec<Neighbour>,
    ) -> Result<Set<'i>, Error> {
        self.budget.spend(neighbours.len() * 3)?;
        let mut by_id: Vec<_> =
            neighbours.iter().map(|neighbour| (neighbour.id, neighbour.distance)).collect();
        by_id.sort_unstable_by_key(|&(id, _)| id);
        let ids = sets::collect(by_id.iter().map(|&(id, _)| id).collect(), self.budget)?;
        if let Some(name) = &query.distance_name {
            if self.distances.iter().any(|distances| distances.name == *name) {
                let name = quoted(name);
                return Err(Error::invalid(format!("Property `{name}` specified more than once")));
            }
            limits::PROPERTIES.check(self.distances.len() + 1)?;
            self.budget.hold(size_of_val(&*by_id))?;
            self.distances.push(Distances { name: name.clone(), by_id });
        }
        Ok(ids)
    }
}
