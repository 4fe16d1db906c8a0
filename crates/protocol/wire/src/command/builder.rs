//! Const builders for command table entries, and their derived fields.

use super::flags::{Categories, Flags, Group, category, flag};
use super::keys::{Begin, Find, KeySpec, uses};
use super::{Command, CommandId};

/// Creates an entry with the required fields.
pub(super) const fn command(
    id: CommandId,
    name: &'static str,
    arity: i16,
    flags: u32,
    categories: u32,
) -> Command {
    Command {
        id,
        parent: None,
        name,
        arity,
        flags: Flags(flags),
        categories: Categories(categories),
        keys: &[],
        legacy_keys: (0, 0, 0),
        first_key: 0,
        one_key: false,
        since: "",
        deprecated: None,
        group: Group::Generic,
        complexity: "",
        summary: "",
        tips: &[],
        subcommands: &[],
        system: false,
        // Sentinel answers these by itself: a server does not know them.
        implemented: flags & flag::ONLY_SENTINEL == 0,
    }
}

/// One key, at this index.
pub(super) const fn key(index: i16, uses: u16) -> KeySpec {
    KeySpec { begin: Begin::Index(index), find: Find::Range(0, 1, 0), uses }
}

/// One key, after a keyword that is searched for from this index.
pub(super) const fn key_after(keyword: &'static str, from: i16, uses: u16) -> KeySpec {
    KeySpec { begin: Begin::Keyword(keyword, from), find: Find::Range(0, 1, 0), uses }
}

/// Every `step`th argument from `first` to `last`, which is negative and counts from the end.
pub(super) const fn key_range(first: i16, last: i16, step: i16, uses: u16) -> KeySpec {
    KeySpec { begin: Begin::Index(first), find: Find::Range(last, step, 0), uses }
}

/// The number of keys at this index, followed by the keys.
pub(super) const fn counted_keys(index: i16, uses: u16) -> KeySpec {
    KeySpec { begin: Begin::Index(index), find: Find::Count(0, 1, 1), uses }
}

impl Command {
    /// Sets the documentation fields.
    pub(super) const fn about(
        mut self,
        since: &'static str,
        complexity: &'static str,
        summary: &'static str,
    ) -> Self {
        self.since = since;
        self.complexity = complexity;
        self.summary = summary;
        self
    }

    pub(super) const fn keys(mut self, keys: &'static [KeySpec]) -> Self {
        self.keys = keys;
        self
    }

    /// Makes it a subcommand. Its row must follow that of the container, or of a sibling.
    pub(super) const fn within(mut self, parent: CommandId) -> Self {
        self.parent = Some(parent);
        self
    }

    pub(super) const fn tips(mut self, tips: &'static [&'static str]) -> Self {
        self.tips = tips;
        self
    }

    pub(super) const fn deprecated(mut self, since: &'static str) -> Self {
        self.deprecated = Some(since);
        self
    }

    pub(super) const fn system(mut self) -> Self {
        self.system = true;
        self
    }

    /// Marks a command that has no handler.
    pub(super) const fn unimplemented(mut self) -> Self {
        self.implemented = false;
        self
    }

    /// Computes the derived fields.
    pub(super) const fn complete(mut self, group: Group) -> Self {
        self.group = group;
        self.categories = Categories(self.categories.0 | implied(self.flags, self.categories));
        self.legacy_keys = legacy(self.keys);
        if movable(self.keys) {
            self.flags = Flags(self.flags.0 | flag::MOVABLEKEYS);
        }
        if let [KeySpec { begin: Begin::Index(first), find, uses, .. }, others @ ..] = self.keys {
            match find {
                Find::Range(0, ..) => {
                    self.first_key = *first as u8;
                    self.one_key = others.is_empty() && *uses & uses::INCOMPLETE == 0;
                }
                Find::Range(..) => self.first_key = *first as u8,
                _ => {}
            }
        }
        self
    }
}

const fn implied(flags: Flags, declared: Categories) -> u32 {
    let mut all = declared.0;
    if flags.has(flag::WRITE) {
        all |= category::IN_WRITE;
    }
    if flags.has(flag::READONLY) && !declared.has(category::IN_SCRIPTING) {
        all |= category::IN_READ;
    }
    if flags.has(flag::ADMIN) {
        all |= category::IN_ADMIN | category::IN_DANGEROUS;
    }
    if flags.has(flag::PUBSUB) {
        all |= category::IN_PUBSUB;
    }
    if flags.has(flag::BLOCKING) {
        all |= category::IN_BLOCKING;
    }
    all | if flags.has(flag::FAST) { category::IN_FAST } else { category::IN_SLOW }
}

/// Returns a spec's (first, last, step) if it is a plain range that directly follows earlier ones.
const fn joins(spec: &KeySpec, alone: bool, last: i16) -> Option<(i16, i16, i16)> {
    let (Begin::Index(first), Find::Range(length, step, _)) = (spec.begin, spec.find) else {
        return None;
    };
    if !alone && (step != 1 || (last != 0 && last != first - 1)) {
        return None;
    }
    Some((first, if length >= 0 { first + length } else { length }, step))
}

const fn legacy(keys: &[KeySpec]) -> (i16, i16, i16) {
    let (mut first, mut last, mut step) = (0, 0, 0);
    let mut i = 0;
    while i < keys.len() {
        if let Some((begin, end, by)) = joins(&keys[i], keys.len() == 1, last) {
            if first == 0 {
                first = begin;
            }
            // As unsigned numbers, so that an end counted from the end is later than any index.
            if end as u16 > last as u16 {
                last = end;
            }
            step = by;
        }
        i += 1;
    }
    (first, last, step)
}

const fn movable(keys: &[KeySpec]) -> bool {
    let mut last = 0;
    let mut i = 0;
    while i < keys.len() {
        match joins(&keys[i], keys.len() == 1, last) {
            None => return true,
            Some((_, end, _)) => last = end,
        }
        if keys[i].uses & uses::INCOMPLETE != 0 {
            return true;
        }
        i += 1;
    }
    false
}
