//! Directory entries, both as visible to processes and as persisted.
//!
//! Creating or removing an entry is durable only once its directory is synced. An earlier power
//! failure leaves each entry independently in its old or new state, as on file systems that do not
//! order directory writes.

use crate::rng::SimRng;
use std::collections::{BTreeMap, BTreeSet};

/// Maps paths to inode numbers.
#[derive(Clone, Default)]
pub(super) struct DirEntries {
    visible: BTreeMap<String, u64>,
    persisted: BTreeMap<String, u64>,
}

fn dir(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(dir, _)| dir)
}

impl DirEntries {
    /// Looks up a path.
    pub(super) fn get(&self, path: &str) -> Option<u64> {
        self.visible.get(path).copied()
    }

    /// The paths of the files in a directory.
    pub(super) fn within(&self, directory: &str) -> Vec<String> {
        self.visible.keys().filter(|path| dir(path) == directory).cloned().collect()
    }

    /// Creates or replaces an entry.
    pub(super) fn put(&mut self, path: &str, file: u64) {
        self.visible.insert(path.into(), file);
    }

    /// Removes an entry and returns its inode number.
    pub(super) fn take(&mut self, path: &str) -> Option<u64> {
        self.visible.remove(path)
    }

    /// Syncs the directory that contains `path`.
    pub(super) fn sync(&mut self, path: &str) {
        let here = |name: &String| dir(name) == dir(path);
        self.persisted.retain(|name, _| !here(name));
        let seen = self.visible.iter().filter(|(name, _)| here(name));
        self.persisted.extend(seen.map(|(name, file)| (name.clone(), *file)));
    }

    /// Whether the file has a visible entry.
    pub(super) fn is_linked(&self, file: u64) -> bool {
        self.visible.values().any(|named| *named == file)
    }

    /// Whether a file has a name, or may have it again after a power cut.
    pub(super) fn may_be_linked(&self, file: u64) -> bool {
        self.is_linked(file) || self.persisted.values().any(|named| *named == file)
    }

    /// The host lost power.
    pub(super) fn crash(&mut self, rng: &mut SimRng) {
        let all: BTreeSet<String> =
            self.visible.keys().chain(self.persisted.keys()).cloned().collect();
        for name in all {
            let (seen, kept) = (self.visible.get(&name), self.persisted.get(&name).copied());
            if seen.copied() != kept && rng.one_in(2) {
                match kept {
                    Some(file) => self.visible.insert(name, file),
                    None => self.visible.remove(&name),
                };
            }
        }
        self.persisted = self.visible.clone();
    }
}
