//! An index of PSUBSCRIBE patterns by literal prefix.
//!
//! A channel is matched only against patterns whose text before the first special character is a
//! prefix of it, so a million patterns like `user:1000:*` cost as much as one.

use crate::prefix_lengths::PrefixLengths;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use wire::glob;

/// The subscribed patterns, indexed by literal prefix.
#[derive(Default)]
pub(crate) struct Patterns {
    /// The patterns for each literal prefix.
    by_prefix: BTreeMap<Box<[u8]>, PrefixGroup>,
    lengths: PrefixLengths,
}

/// Patterns with the same prefix. Usually there is one, which needs no set.
struct PrefixGroup {
    one: Arc<[u8]>,
    others: BTreeSet<Arc<[u8]>>,
}

impl PrefixGroup {
    /// Removes a pattern. Returns whether it was the last.
    fn remove(&mut self, pattern: &[u8]) -> bool {
        if *self.one != *pattern {
            self.others.remove(pattern);
            return false;
        }
        self.others.pop_first().map(|next| self.one = next).is_none()
    }
}

impl Patterns {
    pub(crate) fn insert(&mut self, pattern: &Arc<[u8]>) {
        let beginning = literal_prefix(pattern);
        if let Some(alike) = self.by_prefix.get_mut(beginning) {
            if alike.one != *pattern {
                alike.others.insert(Arc::clone(pattern));
            }
            return;
        }
        self.lengths.add(beginning);
        let alike = PrefixGroup { one: Arc::clone(pattern), others: BTreeSet::new() };
        self.by_prefix.insert(beginning.into(), alike);
    }

    pub(crate) fn remove(&mut self, pattern: &[u8]) {
        let beginning = literal_prefix(pattern);
        let Some(alike) = self.by_prefix.get_mut(beginning) else { return };
        if alike.remove(pattern) {
            self.by_prefix.remove(beginning);
            self.lengths.remove(beginning);
        }
    }

    /// Returns the patterns that match a channel.
    pub(crate) fn matching<'a>(&'a self, channel: &'a [u8]) -> impl Iterator<Item = &'a Arc<[u8]>> {
        self.lengths
            .prefixes(channel)
            .filter_map(|beginning| self.by_prefix.get(beginning))
            .flat_map(|alike| [&alike.one].into_iter().chain(&alike.others))
            .filter(|pattern| glob::matches(pattern, channel))
    }
}

/// Returns a pattern's literal prefix.
pub fn literal_prefix(pattern: &[u8]) -> &[u8] {
    let special = pattern.iter().position(|byte| b"*?[\\".contains(byte));
    &pattern[..special.unwrap_or(pattern.len())]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_equal_those_of_a_brute_force_search() {
        let texts = ["", "*", "a", "a*", "ab?", "a[bc]*", "a\\*", "abc", "b*", "*c", "[a]bc", "ab"];
        let channels = ["", "a", "ab", "abc", "a*", "acd", "b", "c", "xc"];
        let mut patterns = Patterns::default();
        for text in &texts {
            patterns.insert(&Arc::from(text.as_bytes()));
        }
        for gone in 0..=texts.len() {
            for channel in channels {
                let mut found: Vec<&[u8]> =
                    patterns.matching(channel.as_bytes()).map(|pattern| &pattern[..]).collect();
                found.sort_unstable();
                let matches = |text: &&&str| glob::matches(text.as_bytes(), channel.as_bytes());
                let mut all: Vec<&[u8]> =
                    texts[gone..].iter().filter(matches).map(|text| text.as_bytes()).collect();
                all.sort_unstable();
                assert_eq!(found, all, "{channel}");
            }
            if let Some(text) = texts.get(gone) {
                patterns.remove(text.as_bytes());
            }
        }
        assert!(patterns.lengths.prefixes(b"abc").next().is_none());
        assert!(patterns.by_prefix.is_empty());
    }
}
