//! Finds the words or tags that match a pattern.

use std::collections::BTreeMap;
use std::ops::Bound;

use memchr::memmem::Finder;

use crate::query::Pattern;
use crate::{Budget, Error};

/// A dictionary of words or tags.
pub(super) type Terms<T> = BTreeMap<Box<[u8]>, T>;

/// Returns the terms that match and their values, in ascending order.
pub(super) fn select<'t, T>(
    terms: &'t Terms<T>,
    pattern: &Pattern,
    budget: &Budget,
) -> Result<Vec<(&'t [u8], &'t T)>, Error> {
    match pattern {
        Pattern::Exact(term) => {
            Ok(Vec::from_iter(terms.get_key_value(&**term).map(|(term, value)| (&**term, value))))
        }
        Pattern::Prefix(prefix) => scan(terms, prefix, budget, |_| Ok(true)),
        Pattern::Suffix(suffix) => scan(terms, b"", budget, |term| Ok(term.ends_with(suffix))),
        Pattern::Infix(infix) => {
            let finder = Finder::new(infix);
            scan(terms, b"", budget, |term| Ok(finder.find(term).is_some()))
        }
        Pattern::Wildcard(text) => {
            let symbols = parse_wildcard(text);
            let literal = symbols.iter().map_while(|symbol| match symbol {
                Symbol::Byte(byte) => Some(*byte),
                _ => None,
            });
            let prefix: Vec<u8> = literal.collect();
            scan(terms, &prefix, budget, |term| matches_wildcard(&symbols, term, budget))
        }
        Pattern::Fuzzy { word, distance } => {
            let mut fuzzy = Fuzzy::new(word, *distance);
            scan(terms, b"", budget, |term| fuzzy.matches(term, budget))
        }
    }
}

fn scan<'t, T>(
    terms: &'t Terms<T>,
    prefix: &[u8],
    budget: &Budget,
    mut accepts: impl FnMut(&[u8]) -> Result<bool, Error>,
) -> Result<Vec<(&'t [u8], &'t T)>, Error> {
    let mut found = Vec::new();
    let from_prefix = terms.range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded));
    for (term, value) in from_prefix.take_while(|(term, _)| term.starts_with(prefix)) {
        budget.spend(2 + term.len() / 64)?;
        if accepts(term)? {
            found.push((&**term, value));
        }
    }
    Ok(found)
}

#[derive(Clone, Copy, PartialEq)]
enum Symbol {
    Byte(u8),
    AnyCharacter,
    AnyText,
}

fn parse_wildcard(text: &[u8]) -> Vec<Symbol> {
    let mut symbols = Vec::new();
    let mut bytes = text.iter().copied();
    while let Some(byte) = bytes.next() {
        symbols.push(match byte {
            b'*' => Symbol::AnyText,
            b'?' => Symbol::AnyCharacter,
            b'\\' => Symbol::Byte(bytes.next().unwrap_or(byte)),
            _ => Symbol::Byte(byte),
        });
    }
    symbols
}

/// Backtracks only to the latest `*`, so the time is at most the product of the two lengths.
fn matches_wildcard(symbols: &[Symbol], term: &[u8], budget: &Budget) -> Result<bool, Error> {
    let after_character = |offset: usize| {
        offset + 1 + term[offset + 1..].iter().take_while(|&&byte| is_continuation(byte)).count()
    };
    let (mut position, mut offset) = (0, 0);
    let mut retry = None;
    for round in 1usize.. {
        if round % 8 == 0 {
            budget.spend(1)?;
        }
        match (symbols.get(position), term.get(offset)) {
            (None, None) => break,
            (Some(Symbol::AnyText), _) => retry = Some((position, offset)),
            (Some(Symbol::AnyCharacter), Some(_)) => offset = after_character(offset),
            (Some(Symbol::Byte(expected)), Some(byte)) if expected == byte => offset += 1,
            _ => match retry {
                Some((star, start)) if start < term.len() => {
                    (position, offset) = (star, after_character(start));
                    retry = Some((position, offset));
                }
                _ => return Ok(false),
            },
        }
        position += 1;
    }
    Ok(true)
}

fn is_continuation(byte: u8) -> bool {
    byte & 0xc0 == 0x80
}

/// Compares terms with a word by their Levenshtein distance in characters.
struct Fuzzy {
    word: Vec<char>,
    distance: usize,
    /// The distances of each prefix of the word from the part of the term that has been read.
    row: Vec<usize>,
}

impl Fuzzy {
    fn new(word: &[u8], distance: usize) -> Fuzzy {
        Fuzzy { word: String::from_utf8_lossy(word).chars().collect(), distance, row: Vec::new() }
    }

    fn matches(&mut self, term: &[u8], budget: &Budget) -> Result<bool, Error> {
        budget.spend(3)?;
        let term = String::from_utf8_lossy(term);
        if term.chars().count().abs_diff(self.word.len()) > self.distance {
            return Ok(false);
        }
        self.row.clear();
        self.row.extend(0..=self.word.len());
        for letter in term.chars() {
            budget.spend(2 + self.word.len() / 4)?;
            let mut diagonal = self.row[0];
            self.row[0] += 1;
            for (column, &expected) in self.word.iter().enumerate() {
                let replaced = diagonal + usize::from(letter != expected);
                diagonal = self.row[column + 1];
                self.row[column + 1] = replaced.min(diagonal + 1).min(self.row[column] + 1);
            }
            if self.row.iter().all(|&distance| distance > self.distance) {
                return Ok(false);
            }
        }
        Ok(self.row[self.word.len()] <= self.distance)
    }
}
