//! The directives and users that a deployment sets over the files of its servers.
//!
//! The whole map has one version, and a later version replaces an earlier one. A
//! [`Proposal`] first reserves its version at a majority, and thereby learns every confirmed
//! change. So no later version lacks such a change.

mod proposal;
pub(crate) mod quorum;
mod text;

pub use proposal::{Progress, Proposal};
pub use text::escape;
pub(crate) use text::unescape;

use std::collections::BTreeMap;

/// The most deleted users that are remembered although the files did not have them.
const MAX_DELETED: usize = 1000;

/// Orders the changes. The first version has the number 0, and nothing but a hash seed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Version {
    /// Counts the changes, and the attempts that have failed.
    pub number: u64,
    /// A random number that distinguishes concurrent attempts.
    pub nonce: u64,
}

/// What two servers compare to find out whether they have the same settings.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Stamp {
    /// The latest version that any server has begun to write.
    pub reserved: Version,
    /// The version of the entries.
    pub version: Version,
}

/// The name of a setting.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Key {
    /// A directive.
    Directive(String),
    /// An ACL user.
    User(Vec<u8>),
}

/// A setting.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// The directive's value, or the user's rules. `None`: the user is deleted.
    pub value: Option<Vec<u8>>,
    /// The version that has set it.
    pub version: Version,
    /// A fingerprint of the value in the files of the server that has set it; 0 if they had none.
    pub replaced: u64,
    /// The same for this server's files. It is not taken from other servers.
    pub replaced_here: Option<u64>,
    /// The server that holds or sends this entry ignores it, because its files have changed since.
    pub is_overruled: bool,
}

/// The settings, as one server knows them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Settings {
    stamp: Stamp,
    hash_seed: String,
    entries: BTreeMap<Key, Entry>,
}

/// How one server authenticates to the others.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Login {
    /// The user's name.
    pub user: Vec<u8>,
    /// The SHA-256 hash of the password, in hexadecimal digits.
    pub password_hash: String,
}

impl Stamp {
    /// Whether a server with this stamp has every change that `other` has.
    pub fn covers(self, other: Stamp) -> bool {
        other.version.number == 0 || other.version <= self.version
    }
}

impl Settings {
    /// The most bytes that their text may have.
    pub const MAX_LEN: usize = 512 << 10;

    /// Their versions.
    pub fn stamp(&self) -> Stamp {
        self.stamp
    }

    /// The seed of the hash function that all servers use, once they share settings.
    pub fn hash_seed(&self) -> Option<&str> {
        (self.stamp.version != Version::default()).then_some(self.hash_seed.as_str())
    }

    /// The settings, directives first.
    pub fn entries(&self) -> &BTreeMap<Key, Entry> {
        &self.entries
    }

    /// The same, to fill in the fields that each server has for itself.
    pub fn entries_mut(&mut self) -> impl Iterator<Item = (&Key, &mut Entry)> {
        self.entries.iter_mut()
    }

    /// Whether any of them is a user.
    pub fn has_users(&self) -> bool {
        matches!(self.entries.last_key_value(), Some((Key::User(_), _)))
    }

    /// Creates the first version. That needs no majority, because every change is later.
    pub fn begin(&mut self, hash_seed: String, nonce: u64) {
        if self.hash_seed().is_none() {
            self.stamp.version = Version { number: 0, nonce: nonce.max(1) };
            self.hash_seed = hash_seed;
        }
    }

    /// Makes these settings earlier than those of any deployment that the server joins.
    pub fn forget_versions(&mut self) {
        self.stamp = Stamp::default();
    }

    /// Takes what is later in another server's settings.
    pub fn merge(&mut self, mut other: Settings) {
        self.stamp.reserved = self.stamp.reserved.max(other.stamp.reserved);
        if other.stamp.version > self.stamp.version {
            for (key, entry) in &mut other.entries {
                let known = self.entries.get(key).filter(|own| own.version == entry.version);
                entry.replaced_here = known.and_then(|own| own.replaced_here);
            }
            (self.stamp.version, self.entries) = (other.stamp.version, other.entries);
            self.hash_seed = other.hash_seed;
        }
    }

    /// Reserves a version that is later than all known ones.
    fn reserve(&mut self, nonce: u64) -> Version {
        let number = self.stamp.reserved.number.max(self.stamp.version.number).saturating_add(1);
        self.stamp.reserved = Version { number, nonce };
        self.stamp.reserved
    }

    /// Sets entries or, for `None`, drops them. The result has the reserved version.
    pub fn write(&mut self, updates: impl IntoIterator<Item = (Key, Option<Entry>)>) {
        self.stamp.version = self.stamp.reserved;
        for (key, entry) in updates {
            match entry {
                Some(entry) => self.entries.insert(key, entry),
                None => self.entries.remove(&key),
            };
        }
        let is_spent = |entry: &Entry| entry.value.is_none() && entry.replaced == 0;
        let spent = self.entries.values().filter(|entry| is_spent(entry));
        let mut versions: Vec<Version> = spent.map(|entry| entry.version).collect();
        versions.sort_unstable_by(|a, b| b.cmp(a));
        if let Some(&oldest) = versions.get(MAX_DELETED - 1) {
            self.entries.retain(|_, entry| !is_spent(entry) || entry.version >= oldest);
        }
    }
}

#[cfg(test)]
mod tests;
