//! The inverted index of all the TEXT attributes of an index.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use super::postings::{Position, Postings};
use super::values::Contents;
use super::{Index, TREE_STEPS};
use crate::definition::FieldKind;
use crate::{Budget, Definition, Error, words};

/// The distance between the strings of a JSON array, so that no phrase spans two of them.
pub(super) const VALUE_GAP: u32 = 100;
/// An occurrence of a stem counts for this part of its field's weight.
const STEM_WEIGHT: f64 = 0.2;
const STEMMING_STEPS: u64 = 20;
/// A term's entry in the tree and the allocations of a short list.
const TERM_OVERHEAD_BYTES: usize = 160;
const POSTING_BYTES: usize = 14;
const POSITION_BYTES: usize = 5;

/// The words of all documents, and the stems of the words that differ from their stems.
#[derive(Default)]
pub(crate) struct TextIndex {
    pub(crate) words: Dictionary,
    pub(crate) stems: Dictionary,
}

/// The result of indexing a document's text.
pub(super) struct TextChange {
    pub(super) length: u32,
    pub(super) max_frequency: u32,
    pub(super) steps: u64,
}

/// Terms and their postings.
#[derive(Default)]
pub(crate) struct Dictionary {
    pub(crate) terms: BTreeMap<Box<[u8]>, Postings>,
    pub(super) posting_count: usize,
    pub(super) position_count: usize,
    term_bytes: usize,
}

/// The terms of one document, in ascending order.
type Terms<'d> = Vec<(Cow<'d, [u8]>, Occurrences)>;

#[derive(PartialEq)]
struct Occurrences {
    frequency: u32,
    positions: Vec<Position>,
}

#[derive(Default)]
struct Analysis<'d> {
    words: Terms<'d>,
    stems: Terms<'d>,
    steps: u64,
}

impl TextIndex {
    /// Replaces the text of a document. Returns `None` if it has not changed.
    pub(super) fn update(
        &mut self,
        definition: &Definition,
        id: u32,
        old: Option<&Contents<'_>>,
        new: Option<&Contents<'_>>,
    ) -> Option<TextChange> {
        if let (Some(old), Some(new)) = (old, new)
            && old.language == new.language
            && texts(definition, old).eq(texts(definition, new))
        {
            return None;
        }
        let old = old.map(|old| analyze(definition, old)).unwrap_or_default();
        let new = new.map(|new| analyze(definition, new)).unwrap_or_default();
        let changes = self.words.update(id, &old.words, &new.words)
            + self.stems.update(id, &old.stems, &new.stems);
        let frequencies = new.words.iter().map(|(_, occurrences)| occurrences.frequency);
        Some(TextChange {
            length: frequencies.clone().fold(0, u32::saturating_add),
            max_frequency: frequencies.max().unwrap_or(0),
            steps: old.steps + new.steps + changes * TREE_STEPS,
        })
    }

    pub(super) fn footprint(&self) -> usize {
        self.words.footprint() + self.stems.footprint()
    }
}

impl Dictionary {
    fn footprint(&self) -> usize {
        self.term_bytes + self.posting_count * POSTING_BYTES + self.position_count * POSITION_BYTES
    }

    /// Returns the number of postings that changed.
    fn update(&mut self, id: u32, old: &Terms<'_>, new: &Terms<'_>) -> u64 {
        let mut changes = 0;
        for (term, occurrences) in difference(old, new) {
            let postings = self.terms.get_mut(&**term).expect("the term was indexed");
            postings.remove(id);
            if postings.len() == 0 {
                self.terms.remove(&**term);
                self.term_bytes -= TERM_OVERHEAD_BYTES + term.len();
            }
            self.position_count -= occurrences.positions.len();
            self.posting_count -= 1;
            changes += 1;
        }
        for (term, occurrences) in difference(new, old) {
            let postings = if let Some(postings) = self.terms.get_mut(&**term) {
                postings
            } else {
                self.term_bytes += TERM_OVERHEAD_BYTES + term.len();
                self.terms.entry(Box::from(&**term)).or_default()
            };
            postings.insert(id, occurrences.frequency, &occurrences.positions);
            self.position_count += occurrences.positions.len();
            self.posting_count += 1;
            changes += 1;
        }
        changes
    }
}

/// Returns the terms of `left` that `right` lacks or has with other occurrences.
fn difference<'t, 'd>(
    left: &'t Terms<'d>,
    right: &Terms<'_>,
) -> impl Iterator<Item = &'t (Cow<'d, [u8]>, Occurrences)> {
    left.iter().filter(|(term, occurrences)| {
        let found = right.binary_search_by(|(other, _)| (**other).cmp(term));
        !found.is_ok_and(|position| right[position].1 == *occurrences)
    })
}

/// Returns the strings of each TEXT field. A field with NOINDEX has none.
fn texts<'c, 'd>(
    definition: &'c Definition,
    contents: &'c Contents<'d>,
) -> impl Iterator<Item = &'c [&'d [u8]]> {
    let fields = definition.fields.iter().zip(&contents.fields);
    fields
        .filter(|(field, _)| matches!(field.kind, FieldKind::Text { .. }))
        .map(|(field, values)| if field.is_indexed { values.strings() } else { &[] })
}

/// Calls `visit` for each word of a document, in order. A stop word has no term and no position.
fn visit_words<'d>(
    definition: &Definition,
    contents: &Contents<'d>,
    mut visit: impl FnMut(Place, Option<(Cow<'d, [u8]>, Position)>),
) {
    let mut word_number = 0;
    for (field, strings) in texts(definition, contents).enumerate() {
        for (string, text) in strings.iter().enumerate() {
            if string > 0 {
                word_number += VALUE_GAP - 1;
            }
            for range in words::split(text) {
                let word = words::normalize(&text[range.clone()]);
                let is_indexed = !word.is_empty() && !definition.stop_words.contains(&word);
                let term = is_indexed.then(|| {
                    word_number += 1;
                    (word, Position::new(word_number, field as u8))
                });
                visit(Place { field, string, range }, term);
            }
        }
    }
}

/// Where a word is: the TEXT field, the string among its values, and the bytes in that string.
struct Place {
    field: usize,
    string: usize,
    range: Range<usize>,
}

fn analyze<'d>(definition: &Definition, contents: &Contents<'d>) -> Analysis<'d> {
    let mut found = Vec::new();
    visit_words(definition, contents, |_, term| found.extend(term));
    if found.is_empty() {
        return Analysis::default();
    }
    let options: Vec<(f64, bool)> = definition
        .text_fields()
        .filter_map(|field| match field.kind {
            FieldKind::Text { weight, is_stemmed } => Some((weight, is_stemmed)),
            _ => None,
        })
        .collect();
    let weight = |position: Position| options[usize::from(position.field())].0;
    let is_stemmed = |position: &&Position| options[usize::from(position.field())].1;

    let mut steps = found.len() as u64 * 8;
    let words = group(found, weight);
    let mut found_stems = Vec::new();
    for (word, occurrences) in &words {
        let mut positions = occurrences.positions.iter().filter(is_stemmed).peekable();
        if positions.peek().is_some() {
            steps += STEMMING_STEPS;
            if let Some(stem) = contents.language.indexed_stem(word) {
                found_stems.extend(positions.map(|&position| (Cow::Owned(stem.clone()), position)));
            }
        }
    }
    let stems = group(found_stems, |position| weight(position) * STEM_WEIGHT);
    Analysis { words, stems, steps }
}

fn group<'d>(
    mut found: Vec<(Cow<'d, [u8]>, Position)>,
    weight: impl Fn(Position) -> f64,
) -> Terms<'d> {
    found.sort_unstable();
    let runs = found.chunk_by_mut(|(left, _), (right, _)| left == right);
    runs.map(|run| {
        let positions: Vec<_> = run.iter().map(|&(_, position)| position).collect();
        // As in Redis, an occurrence counts a whole number of times, and at least once.
        let counts = positions.iter().map(|&position| (weight(position) as u32).max(1));
        let frequency = counts.fold(0, u32::saturating_add);
        (std::mem::take(&mut run[0].0), Occurrences { frequency, positions })
    })
    .collect()
}

/// The first string of a TEXT attribute, split into words.
pub(crate) struct NumberedText<'d> {
    /// The position in the schema.
    pub(crate) attribute: usize,
    pub(crate) text: &'d [u8],
    /// The bytes of each word, and its number in the document unless it is a stop word.
    pub(crate) words: Vec<(Range<usize>, Option<u32>)>,
}

impl Index {
    /// Splits the texts of a document as they were split for indexing.
    pub(crate) fn numbered_texts(
        &self,
        id: u32,
        budget: &Budget,
    ) -> Result<Vec<NumberedText<'_>>, Error> {
        let (definition, document) = (&self.definition, &self.entry(id).document);
        budget.spend(document.footprint() / 2)?;
        let contents = Contents::extract(definition, &self.attributes, document)
            .expect("the document was valid when it was indexed");
        let fields = definition.fields.iter().zip(&contents.fields).enumerate();
        let mut texts: Vec<_> = fields
            .filter(|(_, (field, _))| matches!(field.kind, FieldKind::Text { .. }))
            .map(|(attribute, (_, values))| {
                Some(NumberedText { attribute, text: values.strings().first()?, words: Vec::new() })
            })
            .collect();
        visit_words(definition, &contents, |place, term| {
            if let (0, Some(text)) = (place.string, &mut texts[place.field]) {
                text.words.push((place.range, term.map(|(_, position)| position.word_number())));
            }
        });
        Ok(texts.into_iter().flatten().collect())
    }
}
