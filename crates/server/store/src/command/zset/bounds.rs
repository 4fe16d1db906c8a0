//! Parsing of rank, score and lex ranges.

use super::super::args::{clip, text};
use super::ErrorText;
use crate::zset::{Bound, Lex, ZsetRef};
use std::ops::Range;
use wire::number::{parse_f64, parse_i64};

/// The type of a range.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum By {
    Rank,
    Score,
    Lex,
}

/// A range as a request gives it.
#[derive(Clone, Copy, Debug)]
pub(super) enum RangeSpec<'a> {
    /// From one rank to another, both inside; from the end if negative.
    Ranks(i64, i64),
    Scores(Bound<f64>, Bound<f64>),
    Lex(Lex<'a>, Lex<'a>),
}

impl<'a> RangeSpec<'a> {
    pub(super) fn parse(by: By, min: &'a [u8], max: &'a [u8]) -> Result<Self, ErrorText> {
        match by {
            By::Rank => {
                let rank = |word| parse_i64(word).ok_or(text::NOT_INTEGER);
                Ok(RangeSpec::Ranks(rank(min)?, rank(max)?))
            }
            By::Score => {
                let bound = |word, end| score(word, end).ok_or("ERR min or max is not a float");
                Ok(RangeSpec::Scores(bound(min, false)?, bound(max, true)?))
            }
            By::Lex => {
                let bound =
                    |word, end| lex(word, end).ok_or("ERR min or max not valid string range item");
                Ok(RangeSpec::Lex(bound(min, false)?, bound(max, true)?))
            }
        }
    }

    /// The ranks between the ends; with `reverse`, ranks are counted from the end.
    pub(super) fn ranks(self, sorted: ZsetRef<'_>, reverse: bool) -> Range<usize> {
        let (start, end) = match self {
            RangeSpec::Ranks(from, to) => {
                let ranks = clip(from, to, sorted.len());
                return if reverse {
                    sorted.len() - ranks.end..sorted.len() - ranks.start
                } else {
                    ranks
                };
            }
            RangeSpec::Scores(min, max) => (sorted.count_before(min), sorted.count_before(max)),
            RangeSpec::Lex(min, max) => {
                (sorted.count_before_lex(min), sorted.count_before_lex(max))
            }
        };
        start..end.max(start)
    }
}

/// Parses a score bound; `(` makes it exclusive. `end` marks the upper bound.
fn score(word: &[u8], end: bool) -> Option<Bound<f64>> {
    let (number, open) = match word {
        [b'(', rest @ ..] => (rest, true),
        _ => (word, false),
    };
    Some(Bound { at: number_as_c_reads_it(number)?, after: end != open })
}

/// Parses like unchecked strtod, as Redis does here: leading whitespace is skipped, empty is zero,
/// and overflow is infinite.
fn number_as_c_reads_it(text: &[u8]) -> Option<f64> {
    let text = text.split(|byte| *byte == 0).next().unwrap_or_default();
    if text.is_empty() {
        return Some(0.0);
    }
    let number = text.trim_ascii_start();
    parse_f64(number).or_else(|| {
        let number: f64 = std::str::from_utf8(number).ok()?.parse().ok()?;
        (!number.is_nan()).then_some(number)
    })
}

/// Parses a lex bound: `[` inclusive, `(` exclusive, `-` or `+`. `end` marks the upper bound.
fn lex(word: &[u8], end: bool) -> Option<Lex<'_>> {
    match word {
        b"-" => Some(Lex::First),
        b"+" => Some(Lex::Last),
        [b'[', at @ ..] => Some(Lex::At(Bound { at, after: end })),
        [b'(', at @ ..] => Some(Lex::At(Bound { at, after: !end })),
        _ => None,
    }
}
