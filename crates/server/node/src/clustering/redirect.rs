//! Decides whether a request runs on this node or gets MOVED, ASK, TRYAGAIN, CROSSSLOT or
//! CLUSTERDOWN.

use super::ClusterState;
use super::topology_replies::{endpoint, link_of};
use crate::data::is_live;
use crate::migrate::Migrations;
use crate::scripting::Scripting;
use cluster::NodeView;
use config::cluster::Cluster;
use machine::Now;
use session::Session;
use std::fmt;
use store::keyspace::Keyspace;
use wire::bus::SlotSet;
use wire::command::{self, Command, CommandId, flag};
use wire::slot::slot;

/// The redirect or error for a request that does not run on this node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum RouteError {
    CrossSlot,
    NotServed,
    Down,
    DownForWrites,
    Moved { slot: u16, host: String, port: u16 },
    Ask { slot: u16, host: String, port: u16 },
    TryAgain,
}

impl fmt::Display for RouteError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RouteError::CrossSlot => {
                f.write_str("CROSSSLOT Keys in request don't hash to the same slot")
            }
            RouteError::NotServed => f.write_str("CLUSTERDOWN Hash slot not served"),
            RouteError::Down => f.write_str("CLUSTERDOWN The cluster is down"),
            RouteError::DownForWrites => {
                f.write_str("CLUSTERDOWN The cluster is down and only accepts read commands")
            }
            RouteError::Moved { slot, host, port } => write!(f, "MOVED {slot} {host}:{port}"),
            RouteError::Ask { slot, host, port } => write!(f, "ASK {slot} {host}:{port}"),
            RouteError::TryAgain => {
                f.write_str("TRYAGAIN Multiple keys request during rehashing of slot")
            }
        }
    }
}

/// The node state that routing needs in addition to the topology.
pub(crate) struct RouteContext<'n> {
    pub(crate) keyspace: &'n Keyspace,
    pub(crate) config: &'n Cluster,
    /// A write to a slot of this node may run, now or after a pause.
    pub(crate) may_write: bool,
    /// This lossless primary lacks the witnesses' lease, so its data may lack acknowledged writes.
    pub(crate) may_be_stale: bool,
    pub(crate) scripting: &'n Scripting,
    pub(crate) migrations: &'n Migrations,
    pub(crate) now: Now,
}

impl RouteContext<'_> {
    /// Returns the command to route the request as. A script declared without `no-writes` is routed
    /// like a plain write.
    fn counts_as(&self, spec: &'static Command, args: &[&[u8]]) -> &'static Command {
        let flags = self.scripting.flags(spec.id, args);
        let writes = flags.is_some_and(|flags| flags.declared && !flags.no_writes);
        if writes { command::get(CommandId::Set) } else { spec }
    }
}

/// Which keys of a request exist on this node.
#[derive(Default)]
struct KeyPresence {
    first: Option<Vec<u8>>,
    db: Option<u32>,
    /// The request has more than one distinct key.
    several: bool,
    present: bool,
    missing: bool,
}

impl KeyPresence {
    /// Looks up the keys of a request.
    #[cold]
    fn look_for(
        &mut self,
        spec: &'static Command,
        args: &[&[u8]],
        db: u32,
        here: &RouteContext<'_>,
    ) {
        if spec.flags.has(flag::PUBSUB) || spec.id == CommandId::Clusterscan {
            // A shard channel or a cursor stays on this node as long as its slot does.
            return;
        }
        let names_database = spec.id == CommandId::Move
            || spec.id == CommandId::Copy
                && args[3..].iter().any(|word| word.eq_ignore_ascii_case(b"db"));
        if names_database && here.keyspace.databases() > 1 {
            // The key in the other database may be on either node.
            (self.several, self.present, self.missing) = (true, true, true);
        }
        for key in command::key_positions(spec, args) {
            let key = args.get(key.index).copied().unwrap_or_default();
            let first = self.first.get_or_insert_with(|| key.to_vec());
            self.several |= first != key || *self.db.get_or_insert(db) != db;
            let live = is_live(here.keyspace, db, key, here.now);
            self.present |= live;
            self.missing |= !live;
        }
    }
}

impl ClusterState {
    /// Routes a request. `first` is the slot of its first key.
    pub(crate) fn route(
        &self,
        spec: &'static Command,
        args: &[&[u8]],
        first: u16,
        session: &Session,
        here: &RouteContext<'_>,
    ) -> Result<(), RouteError> {
        if spec.id == CommandId::Clusterscan && args[1] == b"0" {
            // Any node can name the first slot.
            return Ok(());
        }
        let slot = if spec.one_key {
            first
        } else {
            match common_slot(spec, args) {
                Ok(Some(slot)) => slot,
                Ok(None) => return Ok(()),
                Err(refusal) => return Err(self.first_refusal(spec, args, refusal)),
            }
        };
        let like = here.counts_as(spec, args);
        if self.is_open(slot) {
            let mut presence = KeyPresence::default();
            presence.look_for(spec, args, session.db, here);
            return self.route_open(like, slot, &presence, session, here);
        }
        self.admit(like, slot, session, here.may_write, here.config)
    }

    /// Routes a request without keys to the primary that has all keys of a slot.
    pub(crate) fn route_to_slot(
        &self,
        spec: &'static Command,
        slot: u16,
        session: &Session,
        here: &RouteContext<'_>,
    ) -> Result<(), RouteError> {
        self.admit(spec, slot, session, here.may_write, here.config)?;
        if self.fast_slots.contains(slot) {
            Ok(())
        } else {
            Err(self.closed_slot(slot, session, here.config))
        }
    }

    /// The slots of this primary, unless it has none, or one of them is migrating key by key.
    pub(crate) fn whole_slots(&self) -> Option<&SlotSet> {
        (self.fast_slots == self.shard_slots && !self.fast_slots.is_empty())
            .then_some(&self.fast_slots)
    }

    /// Routes a transaction at EXEC: all its keys must be in one slot that this node serves.
    pub(crate) fn route_transaction(
        &self,
        session: &Session,
        here: &RouteContext<'_>,
    ) -> Result<(), RouteError> {
        let Some(queue) = &session.transaction.queue else { return Ok(()) };
        let mut common = None;
        let mut presence = KeyPresence::default();
        let (mut open, mut db) = (None, session.db);
        for index in 0..queue.requests.len() {
            let (spec, args, _) = queue.requests.get(index);
            if spec.id == CommandId::Select {
                let selected = wire::number::parse_usize(args[1]);
                let selected = selected.filter(|index| *index < here.keyspace.databases() as usize);
                db = selected.map_or(db, |index| index as u32);
            }
            let Some(slot) = common_slot(spec, &args)? else { continue };
            if common.is_some_and(|common| common != slot) {
                return Err(RouteError::CrossSlot);
            }
            common = Some(slot);
            if self.is_open(slot) {
                presence.look_for(spec, &args, db, here);
                let spec = here.counts_as(spec, &args);
                // One write makes the whole transaction a write.
                if open.is_none() || spec.flags.has(flag::WRITE) {
                    open = Some((spec, slot));
                }
            } else {
                self.route(spec, &args, slot, session, here)?;
            }
        }
        open.map_or(Ok(()), |(spec, slot)| self.route_open(spec, slot, &presence, session, here))
    }

    /// Whether a slot is migrating or importing.
    #[inline]
    pub(crate) fn is_open(&self, slot: u16) -> bool {
        self.moving()
            .is_some_and(|moving| moving.to.contains_key(&slot) || moving.from.contains_key(&slot))
            || self.noted_targets.contains_key(&slot)
    }

    /// Routes a request for a migrating or importing slot.
    #[cold]
    fn route_open(
        &self,
        spec: &'static Command,
        slot: u16,
        presence: &KeyPresence,
        session: &Session,
        here: &RouteContext<'_>,
    ) -> Result<(), RouteError> {
        let usual = self.admit(spec, slot, session, here.may_write, here.config);
        let down = matches!(
            usual,
            Err(RouteError::NotServed | RouteError::Down | RouteError::DownForWrites)
        );
        let Some(topology) = self.topology.as_ref().filter(|_| !down) else { return usual };
        let target = self.moving().and_then(|moving| moving.to.get(&slot));
        let giving = if topology.is_mine(slot) {
            target
        } else {
            // A replica that would serve the read lacks the keys that have moved, too.
            self.noted_targets.get(&slot).or(target).filter(|_| usual.is_ok())
        };
        let taking =
            giving.is_none() && self.moving().is_some_and(|moving| moving.from.contains_key(&slot));
        let unleased = spec.flags.has(flag::WRITE) && !here.may_write;
        if spec.id == CommandId::Migrate && (giving.is_some() || taking) {
            // MIGRATE must be able to move keys in either direction.
            return if unleased { Err(RouteError::Down) } else { Ok(()) };
        }
        if let Some(to) = giving.filter(|_| presence.missing) {
            // ASK would have the target report or create a key that an in-sync copy may still have.
            if here.may_be_stale {
                return Err(RouteError::TryAgain);
            }
            let prefer = &here.config.announce.endpoint;
            let to = topology.node(*to).filter(|_| !presence.present);
            return Err(
                to.map_or(RouteError::TryAgain, |to| ask_redirect(slot, to, prefer, session))
            );
        }
        let asking = session.modes.asking || spec.flags.has(flag::ASKING);
        if taking && !asking && here.migrations.is_closed(slot) {
            // SETSLOT NODE is under way, and the source may already redirect to this node. All keys
            // are here; a write is held until the command ends, and then routed again.
            return Ok(());
        }
        if taking && asking {
            if presence.several && presence.missing {
                return Err(RouteError::TryAgain);
            }
            return if unleased { Err(RouteError::Down) } else { Ok(()) };
        }
        usual
    }

    /// The error for a slot that the topology gives to this shard, and this node cannot serve.
    pub(crate) fn closed_slot(&self, slot: u16, session: &Session, config: &Cluster) -> RouteError {
        match self.topology.as_ref().and_then(|topology| topology.owner(slot)) {
            Some(owner) if !owner.myself => {
                moved_redirect(slot, owner, &config.announce.endpoint, session)
            }
            _ => RouteError::NotServed,
        }
    }

    /// Checks whether a client blocked on keys in `slot` may stay blocked on this node.
    pub(crate) fn may_stay_blocked(
        &self,
        spec: &'static Command,
        slot: u16,
        session: &Session,
        config: &Cluster,
    ) -> Result<(), RouteError> {
        let taking = self.moving().is_some_and(|moving| moving.from.contains_key(&slot));
        match self.admit(spec, slot, session, true, config) {
            Err(RouteError::Moved { .. } | RouteError::NotServed) if taking => Ok(()),
            other => other,
        }
    }
}

/// The slot of all keys of a request; `None` when it has none.
pub(crate) fn common_slot(
    spec: &'static Command,
    args: &[&[u8]],
) -> Result<Option<u16>, RouteError> {
    let mut common = None;
    for key in command::key_positions(spec, args) {
        let slot = slot(args.get(key.index).copied().unwrap_or_default());
        if common.is_some_and(|common| common != slot) {
            return Err(RouteError::CrossSlot);
        }
        common = Some(slot);
    }
    Ok(common)
}

impl ClusterState {
    /// The fast path: whether a single-key request in `slot` runs here without further checks.
    /// Any other outcome is left to [`ClusterState::route`].
    #[inline]
    pub(crate) fn is_fast_path(&self, spec: &'static Command, slot: u16, now: Now) -> bool {
        let leased = |now: Now| self.lease.allows(now.mono);
        spec.one_key
            && self.fast_slots.contains(slot)
            && (!spec.flags.has(flag::WRITE) || leased(now))
    }

    /// Chooses the error for a cross-slot request. As in Redis, an unassigned first slot takes
    /// precedence.
    #[cold]
    fn first_refusal(
        &self,
        spec: &'static Command,
        args: &[&[u8]],
        refusal: RouteError,
    ) -> RouteError {
        let first = command::key_positions(spec, args).first().map(|key| slot(args[key.index]));
        let owner = |slot| self.topology.as_ref().and_then(|topology| topology.owner(slot));
        let served = first.is_none_or(|first| owner(first).is_some());
        if served { refusal } else { RouteError::NotServed }
    }

    fn admit(
        &self,
        spec: &'static Command,
        slot: u16,
        session: &Session,
        leased: bool,
        config: &Cluster,
    ) -> Result<(), RouteError> {
        let topology = self.topology.as_ref().ok_or(RouteError::Down)?;
        let owner = topology.owner(slot).ok_or(RouteError::NotServed)?;
        let write = spec.flags.has(flag::WRITE);
        let shard_channel = spec.flags.has(flag::PUBSUB);
        let served = topology.ok || shard_channel && config.allow_shards_when_down;
        if !served {
            if !config.allow_reads_when_down || shard_channel {
                return Err(RouteError::Down);
            }
            if write {
                return Err(RouteError::DownForWrites);
            }
        }
        if owner.myself {
            return if write && !leased { Err(RouteError::Down) } else { Ok(()) };
        }
        let reads_here = shard_channel || session.modes.readonly && !write;
        if reads_here && topology.me().primary == Some(owner.id) {
            return Ok(());
        }
        Err(moved_redirect(slot, owner, &config.announce.endpoint, session))
    }
}

fn ask_redirect(slot: u16, to: &NodeView, prefer: &str, session: &Session) -> RouteError {
    if to.no_address {
        return RouteError::TryAgain;
    }
    let host = endpoint(&to.at, prefer, link_of(session)).to_owned();
    RouteError::Ask { slot, host, port: to.at.client_port(session.modes.tls) }
}

fn moved_redirect(slot: u16, owner: &NodeView, prefer: &str, session: &Session) -> RouteError {
    // Another node has taken the owner's address, and clients cannot follow a redirect to `:0`.
    if owner.no_address {
        return RouteError::NotServed;
    }
    let host = endpoint(&owner.at, prefer, link_of(session)).to_owned();
    RouteError::Moved { slot, host, port: owner.at.client_port(session.modes.tls) }
}
