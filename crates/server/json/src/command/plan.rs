//! What the writes have in common: finding the values to change, and checking the limits.
//!
//! A write makes all its checks before its first change, so that an error changes nothing.

use wire::reply::Reply;

use super::no_suitable_path;
use crate::limits::MAX_DEPTH;
use crate::path::{Location, Matches};
use crate::value::Value;
use crate::{Document, Error, Node, Path};

/// The matches of a path to which a write applies.
pub(super) struct Plan<T> {
    /// From the end of the document to its start, and descendants before their ancestors. In that
    /// order no change moves a later target. A value that matched twice is here twice.
    pub(super) targets: Matches<Target<T>>,
    /// The number of matches, including those that the write skips.
    pub(super) matches: usize,
    pub(super) is_legacy: bool,
}

pub(super) struct Target<T> {
    pub(super) location: Location,
    /// The position among the matches, and so in the reply.
    index: usize,
    /// What the write needs to know of the value.
    pub(super) found: T,
}

/// The result of a write for each match, or `None` if the write skipped the match.
pub(super) struct Results<R> {
    pub(super) entries: Matches<Option<R>>,
    pub(super) is_legacy: bool,
}

impl<T> Plan<T> {
    /// `inspect` returns `None` for a match that the write skips.
    pub(super) fn new(
        document: &Document,
        path: &Path,
        inspect: impl Fn(Node<'_>) -> Option<T>,
    ) -> Result<Self, Error> {
        let mut targets = Matches::new();
        let mut matches = 0;
        path.locate(document, &mut |node, location| {
            if let Some(found) = inspect(node) {
                targets.push(Target { location: location.into(), index: matches, found });
            }
            matches += 1;
        })?;
        targets.sort_by(|left, right| right.location[..].cmp(&left.location));
        Ok(Plan { targets, matches, is_legacy: path.is_legacy() })
    }

    /// Like [`Plan::new`], but a legacy path must have a target. `problem` ends the error.
    pub(super) fn with_target(
        document: &Document,
        path: &[u8],
        problem: &'static str,
        inspect: impl Fn(Node<'_>) -> Option<T>,
    ) -> Result<Self, Error> {
        let plan = Plan::new(document, &Path::parse(path)?, inspect)?;
        if plan.is_legacy && plan.targets.is_empty() {
            return Err(no_suitable_path(path, problem));
        }
        Ok(plan)
    }

    /// Drops repeated targets and those inside another, for a write that discards the old value.
    pub(super) fn keep_outermost(&mut self) {
        self.targets.reverse();
        self.targets.dedup_by(|inner, outer| inner.location.starts_with(&outer.location));
        self.targets.reverse();
    }

    /// Checks that a value of this depth may be put at each target.
    pub(super) fn check_depth(&self, depth: usize) -> Result<(), Error> {
        let too_deep = self.targets.iter().any(|target| target.location.len() + depth > MAX_DEPTH);
        if too_deep { Err(Error::TooDeep) } else { Ok(()) }
    }

    /// Checks that each target may grow by `added`, while the document loses `removed` in total.
    pub(super) fn check_size(
        &self,
        document: &Document,
        added: usize,
        removed: usize,
    ) -> Result<(), Error> {
        document.check_growth(self.targets.len() * added, removed)
    }

    /// Calls `edit` with each target, what was found there, and the count of copied bytes.
    pub(super) fn apply<R>(
        &self,
        document: &mut Document,
        mut edit: impl FnMut(&mut Value, &T, &mut usize) -> R,
    ) -> Results<R> {
        let mut entries: Matches<_> = (0..self.matches).map(|_| None).collect();
        for target in &self.targets {
            document.update(&target.location, |value, copied| {
                entries[target.index] = Some(edit(value, &target.found, copied));
            });
        }
        Results { entries, is_legacy: self.is_legacy }
    }
}

impl<R> Results<R> {
    /// Replies with all results, or with the last one for a legacy path.
    pub(super) fn reply(&self, reply: &mut Reply<'_>, write: impl Fn(&R, &mut Reply<'_>)) {
        let mut entries = &self.entries[..];
        if self.is_legacy {
            let last = entries.iter().rposition(Option::is_some).expect("the plan had a target");
            entries = &entries[last..=last];
        } else {
            reply.array(entries.len());
        }
        for entry in entries {
            match entry {
                Some(result) => write(result, reply),
                None => reply.null(),
            }
        }
    }
}

impl Results<usize> {
    pub(super) fn reply_with_lengths(&self, reply: &mut Reply<'_>) {
        self.reply(reply, |&len, reply| reply.integer(len as i64));
    }
}
