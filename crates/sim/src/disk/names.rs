//! Directory entries, both as visible to processes and as persisted.
//!
//! Creating or removing an entry is durable only once its directory is synced. An earlier power
//! failure leaves each entry independently in its old or new state, as on file systems that do not
//! order directory writes.

use crate::chance::Chance;
use std::collections::{BTreeMap, BTreeSet};

/// Maps paths to inode numbers.
#[derive(Default)]
pub(super) struct Names {
    seen: BTreeMap<String, u64>,
    kept: BTreeMap<String, u64>,
}

fn folder(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(folder, _)| folder)
}

impl Names {
    /// Looks up a path.
    pub(super) fn get(&self, path: &str) -> Option<u64> {
        self.seen.get(path).copied()
    }

    /// Creates or replaces an entry.
    pub(super) fn put(&mut self, path: &str, file: u64) {
        self.seen.insert(path.into(), file);
    }

    /// Removes an entry and returns its inode number.
    pub(super) fn take(&mut self, path: &str) -> Option<u64> {
        self.seen.remove(path)
    }

    /// Syncs the directory that contains `path`.
    pub(super) fn sync(&mut self, path: &str) {
        let here = |name: &String| folder(name) == folder(path);
        self.kept.retain(|name, _| !here(name));
        let seen = self.seen.iter().filter(|(name, _)| here(name));
        self.kept.extend(seen.map(|(name, file)| (name.clone(), *file)));
    }

    /// Whether the file has a visible entry.
    pub(super) fn show(&self, file: u64) -> bool {
        self.seen.values().any(|named| *named == file)
    }

    /// Whether a file has a name, or may have it again after a power cut.
    pub(super) fn may_show(&self, file: u64) -> bool {
        self.show(file) || self.kept.values().any(|named| *named == file)
    }

    /// The host lost power.
    pub(super) fn crash(&mut self, chance: &mut Chance) {
        let all: BTreeSet<String> = self.seen.keys().chain(self.kept.keys()).cloned().collect();
        for name in all {
            let (seen, kept) = (self.seen.get(&name), self.kept.get(&name).copied());
            if seen.copied() != kept && chance.one_in(2) {
                match kept {
                    Some(file) => self.seen.insert(name, file),
                    None => self.seen.remove(&name),
                };
            }
        }
        self.kept = self.seen.clone();
    }
}
