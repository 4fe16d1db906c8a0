//! The trimming options of XADD and XTRIM, and trimming itself.

use super::arguments;
use super::references::References;
use crate::command::Data;
use crate::command::args::is;
use crate::effects::Effects;
use crate::stream::{Id, Stream, TrimStrategy};

/// `MAXLEN | MINID [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]`.
#[derive(Default)]
pub(super) struct TrimOptions {
    keep: Option<TrimStrategy>,
    /// Index of the `~` argument: trim only whole nodes, at most `limit` entries.
    roughly: Option<usize>,
    limit: Option<usize>,
    references: Option<References>,
}

/// The entries that are to be trimmed.
pub(super) enum Excess {
    /// This many of the oldest.
    Oldest(usize),
    /// These, between which some are kept.
    Scattered(Vec<Id>),
}

impl Excess {
    pub(super) fn len(&self) -> usize {
        match self {
            Excess::Oldest(count) => *count,
            Excess::Scattered(ids) => ids.len(),
        }
    }
}

impl TrimOptions {
    /// Reads an option at index `at`, and returns the number of its arguments; 0 if there is none.
    pub(super) fn read(&mut self, args: &[&[u8]], at: usize) -> Result<usize, &'static str> {
        let (word, rest) = (args[at], &args[at + 1..]);
        if (is(word, "maxlen") || is(word, "minid")) && !rest.is_empty() {
            self.read_keep(is(word, "maxlen"), rest, at)
        } else if is(word, "limit") && !rest.is_empty() {
            let limit = usize::try_from(arguments::integer(rest[0])?);
            self.limit = Some(limit.map_err(|_| "ERR The LIMIT argument must be >= 0.")?);
            Ok(2)
        } else if self.references.is_none() {
            self.references = References::parse(word);
            Ok(self.references.is_some().into())
        } else {
            Ok(0)
        }
    }

    fn read_keep(
        &mut self,
        by_length: bool,
        rest: &[&[u8]],
        at: usize,
    ) -> Result<usize, &'static str> {
        if self.keep.is_some() {
            return Err(
                "ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
            );
        }
        let signs = usize::from(matches!(rest, [b"~" | b"=", _, ..]));
        self.roughly = (signs == 1 && rest[0] == b"~").then_some(at + 1);
        self.keep = Some(if by_length {
            let count = usize::try_from(arguments::integer(rest[signs])?);
            TrimStrategy::MaxLen(count.map_err(|_| "ERR The MAXLEN argument must be >= 0.")?)
        } else {
            TrimStrategy::MinId(arguments::id(rest[signs])?)
        });
        Ok(2 + signs)
    }

    /// Validates the options once all are read. Only XADD, which `adds`, needs no threshold.
    pub(super) fn finish(&mut self, adds: bool, data: &Data<'_>) -> Result<(), &'static str> {
        if self.keep.is_none() && self.limit.is_some_and(|limit| limit > 0) {
            return Err(
                "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy",
            );
        }
        if self.keep.is_none() && !adds {
            return Err("ERR syntax error, XTRIM must be called with a trimming strategy");
        }
        self.limit = match (self.limit, data.thresholds.stream_entries) {
            // The primary propagates an exact threshold but leaves LIMIT in the command.
            _ if data.is_replicated() => None,
            (Some(_), _) if self.roughly.is_none() => {
                return Err("ERR syntax error, LIMIT cannot be used without the special ~ option");
            }
            (Some(limit), _) => Some(arguments::or_all(limit)),
            (None, 0) => Some(10_000),
            (None, entries) => Some(100 * entries.min(10_000) as usize),
        };
        Ok(())
    }

    /// Whether the request has an option that only Redis 8 knows.
    pub(super) fn has_references(&self) -> bool {
        self.references.is_some()
    }

    pub(super) fn excess(&self, stream: &Stream) -> Excess {
        let (log, Some(keep)) = (&stream.log, self.keep) else { return Excess::Oldest(0) };
        let most = self.roughly.and(self.limit).unwrap_or(usize::MAX);
        let references = self.references.unwrap_or_default();
        if references == References::Keep {
            let nodes = self.roughly.map(|_| log.excess_in_nodes(keep, most));
            return Excess::Oldest(nodes.unwrap_or_else(|| log.excess(keep)));
        }
        let is_careful = references == References::Acked;
        let last_read = stream.groups().iter().map(|(_, group)| group.last_id).min();
        let last = last_read.filter(|_| is_careful).unwrap_or(Id::MAX);
        let ids = log.excess_where(keep, most, last, |id| !is_careful || !stream.is_referenced(id));
        if log.from(Id::MIN).zip(&ids).all(|(entry, id)| entry.id == *id) {
            Excess::Oldest(ids.len())
        } else {
            Excess::Scattered(ids)
        }
    }

    /// Trims. If the request has an option that only Redis 8 knows, this also propagates the
    /// trimming, where possible as commands that every version knows.
    pub(super) fn trim(&self, stream: &mut Stream, key: &[u8], effects: &mut Effects) -> usize {
        let excess = self.excess(stream);
        match (&excess, self.references) {
            (Excess::Oldest(0), _) => {}
            (Excess::Oldest(count), None) => stream.log.trim(*count),
            (Excess::Oldest(count), Some(references)) => {
                if references == References::Delete {
                    let ids = stream.log.from(Id::MIN).take(*count).map(|entry| entry.id);
                    for id in ids.collect::<Vec<_>>() {
                        references.release(stream, key, id, effects);
                    }
                }
                stream.log.trim(*count);
                let len = stream.log.len().to_string();
                effects.command(*count as u64, &[b"XTRIM", key, b"MAXLEN", len.as_bytes()]);
            }
            (Excess::Scattered(ids), _) => {
                for id in ids {
                    stream.log.trim_one(*id);
                }
                let words: &[&[u8]] = match ids.last().and_then(|id| id.next()) {
                    Some(end) => &[b"XTRIM", key, b"MINID", &end.text(), b"ACKED"],
                    None => &[b"XTRIM", key, b"MAXLEN", b"0", b"ACKED"],
                };
                effects.command(ids.len() as u64, words);
            }
        }
        excess.len()
    }

    /// For a request with `~`: the index of that sign, and the exact threshold that has the same
    /// result, whatever the node layout of a replica.
    pub(super) fn exact_threshold(&self, trimmed: &Stream) -> Option<(usize, Vec<u8>)> {
        let (at, log) = (self.roughly?, &trimmed.log);
        Some((
            at,
            match self.keep? {
                TrimStrategy::MaxLen(_) => log.len().to_string().into_bytes(),
                TrimStrategy::MinId(_) => {
                    log.first().map_or(Id::MAX, |entry| entry.id).text().to_vec()
                }
            },
        ))
    }
}
