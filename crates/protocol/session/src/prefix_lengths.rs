//! Tracks the lengths of a set of prefixes, so that a lookup tries only those lengths.

use std::collections::BTreeMap;

/// The number of prefixes of each length.
#[derive(Default)]
pub(crate) struct PrefixLengths(BTreeMap<usize, usize>);

impl PrefixLengths {
    pub(crate) fn add(&mut self, text: &[u8]) {
        *self.0.entry(text.len()).or_default() += 1;
    }

    pub(crate) fn remove(&mut self, text: &[u8]) {
        if let Some(count) = self.0.get_mut(&text.len()) {
            *count -= 1;
            if *count == 0 {
                self.0.remove(&text.len());
            }
        }
    }

    /// Returns the prefixes of `text` that have a tracked length, shortest first.
    pub(crate) fn prefixes<'a>(&'a self, text: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
        self.0.range(..=text.len()).map(|(len, _)| &text[..*len])
    }
}
