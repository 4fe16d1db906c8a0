//! How a change of the function libraries on one primary reaches the other shards of a cluster
//! (docs/internals/deployments.md#function-libraries).

use crate::report::Report;
use crate::rule::Rule;
use crate::settings::{Version, escape, unescape};
use lossless::Address;
use machine::{Instant, Span};
use planner::Slots;
use std::collections::{BTreeMap, BTreeSet};

/// The shortest pause after a shard has refused an update. The pause is up to five times as long,
/// so that two primaries do not overtake each other forever.
const MIN_PAUSE_MS: u64 = 20;

/// The libraries that a change concerns.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LibraryScope {
    /// The libraries with these names.
    Named(BTreeSet<Vec<u8>>),
    /// All libraries, including those that only the recipient has.
    All,
}

/// The state that some libraries have on the sender: the argument of an
/// [order](crate::Order::Libraries).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LibraryUpdate {
    /// Orders the updates of all senders.
    pub version: Version,
    /// The slots for which the recipient confirms the update.
    pub slots: Slots,
    /// A library in this scope is deleted unless `texts` has it.
    pub scope: LibraryScope,
    /// The source code of the libraries.
    pub texts: Vec<Vec<u8>>,
}

/// The updates that one primary sends and accepts.
#[derive(Debug, Default)]
pub struct LibraryDistribution {
    /// The latest version that this server has sent or applied.
    version: Version,
    round: Option<Round>,
}

/// The delivery of one version to all shards.
#[derive(Debug)]
struct Round {
    version: Version,
    scope: LibraryScope,
    /// The slots whose owners have the update. A migration takes the libraries along.
    confirmed: Slots,
    /// The slots that the last update to each address has named.
    sent: BTreeMap<Address, Slots>,
    /// When the pause after a refusal ends.
    paused_until: Option<Instant>,
}

impl LibraryScope {
    /// Whether it includes the library with this name.
    pub fn contains(&self, name: &[u8]) -> bool {
        match self {
            LibraryScope::Named(names) => names.contains(name),
            LibraryScope::All => true,
        }
    }

    fn union(self, other: LibraryScope) -> LibraryScope {
        match (self, other) {
            (LibraryScope::Named(mut names), LibraryScope::Named(others)) => {
                names.extend(others);
                LibraryScope::Named(names)
            }
            _ => LibraryScope::All,
        }
    }
}

impl LibraryUpdate {
    /// `version slots scope text ...`. The scope is `*`, or `=` and a list of names.
    pub(crate) fn words(&self) -> Vec<String> {
        let runs = self.slots.runs().iter().map(|(first, last)| format!("{first}-{last}"));
        let scope = match &self.scope {
            LibraryScope::Named(names) => {
                format!("={}", Vec::from_iter(names.iter().map(|name| escape(name))).join(","))
            }
            LibraryScope::All => "*".into(),
        };
        let header = [self.version.to_string(), Vec::from_iter(runs).join(","), scope];
        header.into_iter().chain(self.texts.iter().map(|text| escape(text))).collect()
    }

    pub(crate) fn parse(words: &[&str]) -> Option<Self> {
        let [version, slots, scope, texts @ ..] = words else { return None };
        let run = |text: &str| {
            let (first, last) = text.split_once('-')?;
            first.parse().ok().zip(last.parse().ok())
        };
        let scope = if *scope == "*" {
            LibraryScope::All
        } else {
            let names = scope.strip_prefix('=')?.split_terminator(',');
            LibraryScope::Named(names.map(unescape).collect::<Option<_>>()?)
        };
        Some(LibraryUpdate {
            version: Version::parse(version)?,
            slots: Slots::from_runs(slots.split(',').map(run).collect::<Option<_>>()?)?,
            scope,
            texts: texts.iter().map(|text| unescape(text)).collect::<Option<_>>()?,
        })
    }
}

impl LibraryDistribution {
    /// See [`crate::report::Functions::library_version`].
    pub fn version(&self) -> Version {
        self.version
    }

    /// Whether a change has yet to reach some shard.
    pub fn is_pending(&self) -> bool {
        self.round.is_some()
    }

    /// A client has changed libraries on this server. `nonce` must be random.
    pub fn begin(&mut self, scope: LibraryScope, nonce: u64) {
        let scope = match self.round.take() {
            Some(earlier) => earlier.scope.union(scope),
            None => scope,
        };
        self.version = Version { number: self.version.number.saturating_add(1), nonce };
        self.round = Some(Round {
            version: self.version,
            scope,
            confirmed: Slots::default(),
            sent: BTreeMap::new(),
            paused_until: None,
        });
    }

    /// Ends the delivery, because this server's libraries are no longer those of a shard.
    pub fn abandon(&mut self) {
        self.round = None;
    }

    /// Whether this server may apply another primary's update, which then counts as applied.
    /// `is_change`: the update differs from this server's libraries.
    ///
    /// Each shard applies updates in the order of their versions, so all end with the same
    /// libraries. An update that changes nothing cannot disturb that order.
    pub fn accept(&mut self, version: Version, is_change: bool) -> bool {
        let is_late = is_change && version < self.version && Rule::OrderedLibraries.applies();
        self.version = self.version.max(version);
        !is_late
    }

    /// The server at this address has answered the last update.
    pub fn on_answer(&mut self, from: &Address, is_accepted: bool, now: Instant) {
        let Some(round) = &mut self.round else { return };
        let Some(slots) = round.sent.remove(from) else { return };
        if is_accepted {
            round.confirmed = round.confirmed.union(&slots);
        } else {
            let pause = MIN_PAUSE_MS + round.version.nonce % (4 * MIN_PAUSE_MS);
            round.paused_until.get_or_insert(now + Span::millis(pause));
        }
    }

    /// Returns the updates that are due, with empty `texts`. `own_slots` are the slots that this
    /// server serves, and `peers` the other members. `nonce` must be random.
    pub fn due_updates(
        &mut self,
        own_slots: &Slots,
        peers: &[(&Address, &Report)],
        nonce: u64,
        now: Instant,
    ) -> Vec<(Address, LibraryUpdate)> {
        let Some(round) = &mut self.round else { return Vec::new() };
        if round.paused_until.take_if(|until| *until <= now).is_some() {
            let latest = peers.iter().filter_map(|(_, peer)| peer.functions.library_version).max();
            if let Some(latest) = latest.filter(|latest| *latest > round.version) {
                self.version = self.version.max(latest);
                self.begin(LibraryScope::Named(BTreeSet::new()), nonce);
            }
        }
        let Some(round) = &mut self.round else { return Vec::new() };
        round.confirmed = round.confirmed.union(own_slots);
        let mut updates = Vec::new();
        for (address, peer) in peers.iter().filter(|(_, peer)| peer.lossless.is_serving) {
            let slots = peer.cluster.slots.without(&round.confirmed);
            if peer.functions.library_version.is_none() {
                // UPGRADE(0.4): it takes no update. Its clients send their changes to each shard.
                round.confirmed = round.confirmed.union(&slots);
            } else if !slots.is_empty() && round.paused_until.is_none() {
                let (version, scope) = (round.version, round.scope.clone());
                let update = LibraryUpdate { version, slots, scope, texts: Vec::new() };
                updates.push(((*address).clone(), update));
            }
        }
        updates
    }

    /// One of those updates has been sent.
    pub fn on_sent(&mut self, to: Address, slots: Slots) {
        if let Some(round) = &mut self.round {
            round.sent.insert(to, slots);
        }
    }

    /// Returns the slots whose owners may lack the change. The delivery ends when there are none.
    ///
    /// The rule *every slot*: a slot that seems to have no owner counts too. In a new cluster, this
    /// server may not have heard of its owner yet.
    pub fn check_progress(&mut self) -> Slots {
        let missing = self.round.as_ref().map(|round| Slots::all().without(&round.confirmed));
        let missing = missing.unwrap_or_default();
        self.round.take_if(|_| missing.is_empty());
        missing
    }
}

#[cfg(test)]
mod tests;
