//! The keys that a script has used, and that other clients must not use until it ends.
//!
//! A command on other keys can run while the script has yielded. It counts as having run before the
//! script, whose effects enter the replication stream only at its end.

use std::collections::BTreeSet;
use store::keyspace::Keyspace;
use store::table::Hash;
use wire::command::{self, Command, CommandId, Group};

/// The part of the dataset that a command may read or change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reach {
    Nothing,
    /// The keys among its arguments, in any database.
    NamedKeys,
    /// Any key, or state of the server that a script depends on.
    Everything,
}

impl Reach {
    pub(crate) fn of(spec: &Command) -> Self {
        use CommandId as Id;
        match spec.id {
            // BY and GET name further keys by a pattern.
            Id::Sort | Id::SortRo => Reach::Everything,
            id if store::command::handler(id).is_some() && !spec.keys.is_empty() => {
                Reach::NamedKeys
            }
            Id::Ping | Id::Echo | Id::Auth | Id::Hello | Id::Select | Id::Quit => Reach::Nothing,
            Id::Asking | Id::Readonly | Id::Readwrite | Id::Reset => Reach::Nothing,
            Id::Multi | Id::Discard | Id::Watch | Id::Unwatch => Reach::Nothing,
            Id::Time | Id::Info | Id::Role | Id::ConfigGet => Reach::Nothing,
            Id::DeploymentReport => Reach::Nothing,
            Id::ClientId | Id::ClientInfo | Id::ClientGetname | Id::ClientSetname => Reach::Nothing,
            Id::ClientSetinfo | Id::ClientCapa | Id::ClientReply => Reach::Nothing,
            Id::ClientList | Id::ClientKill | Id::SlowlogGet => Reach::Nothing,
            Id::ClientTracking | Id::ClientCaching => Reach::Nothing,
            Id::ClientNoEvict | Id::ClientNoTouch => Reach::Nothing,
            Id::ClusterSlots | Id::ClusterShards | Id::ClusterNodes => Reach::Nothing,
            Id::ClusterInfo | Id::ClusterMyid | Id::ClusterKeyslot => Reach::Nothing,
            _ if spec.parent.unwrap_or(spec.id) == Id::Command => Reach::Nothing,
            _ if spec.group == Group::Pubsub => Reach::Nothing,
            _ => Reach::Everything,
        }
    }
}

/// The hashes of those keys. A hash stands for its key in all databases.
#[derive(Default)]
pub(crate) struct HeldKeys {
    /// The keys of the current time slice. Most scripts end in their first, and need no index.
    recent: Vec<Hash>,
    indexed: BTreeSet<Hash>,
    has_all: bool,
}

impl HeldKeys {
    /// Adds what a command of the script may use. `first` is the hash of its first key.
    pub(crate) fn add(&mut self, spec: &Command, args: &[&[u8]], first: Hash, keyspace: &Keyspace) {
        match Reach::of(spec) {
            Reach::Nothing => {}
            Reach::NamedKeys if spec.one_key => self.recent.push(first),
            Reach::NamedKeys => self.recent.extend(hashes(spec, args, keyspace)),
            Reach::Everything => self.add_all(),
        }
    }

    pub(crate) fn add_all(&mut self) {
        self.has_all = true;
    }

    /// Prepares for lookups, when the script yields.
    pub(crate) fn index(&mut self) {
        self.indexed.extend(self.recent.drain(..));
    }

    pub(crate) fn has_all(&self) -> bool {
        self.has_all
    }

    pub(crate) fn has(&self, key: Hash) -> bool {
        self.has_all || self.indexed.contains(&key)
    }

    /// Whether another client's command may use something that the script holds.
    pub(crate) fn conflicts(&self, spec: &Command, args: &[&[u8]], keyspace: &Keyspace) -> bool {
        match Reach::of(spec) {
            Reach::Nothing => self.has_all,
            Reach::NamedKeys => hashes(spec, args, keyspace).any(|key| self.has(key)),
            Reach::Everything => true,
        }
    }

    /// Releases all keys. Returns the index, which can be slow to free.
    pub(crate) fn release(&mut self) -> BTreeSet<Hash> {
        self.recent.clear();
        self.has_all = false;
        std::mem::take(&mut self.indexed)
    }
}

fn hashes(spec: &Command, args: &[&[u8]], keyspace: &Keyspace) -> impl Iterator<Item = Hash> {
    command::key_positions(spec, args).into_iter().map(|key| keyspace.hash(args[key.index]))
}
