//! The data plane's part in a cluster: serving by the picture the control plane gives.
//!
//! `route` decides whether a request is for this node, `asking` keeps what clients have asked the
//! control plane, `notes` is what it tells the replicas' one, `commits` waits for the replicas,
//! `nodes` writes a picture out.

mod asking;
mod commits;
mod messages;
pub(crate) mod nodes;
mod notes;
mod proxy;
mod route;
mod words;

pub(crate) use notes::Carrier;
pub(crate) use route::{Here, Refusal, common_slot};
pub(crate) use words::{assigned_slot, is_change, is_next_of, slot_number};

use crate::config::Config;
use asking::Asked;
use cluster::Topology;
use cluster::mail::ToCluster;
use cluster::topology::{Lease, Moving};
use commits::Commits;
use machine::{Address, ConnId, Instant, Level, Out, Span};
use messages::Messages;
use proxy::ProxyFeed;
use std::sync::Arc;
use wire::bus::SlotSet;

/// A turn that took longer than this is looked at again before its replies leave.
const LONG_TURN: Span = Span::millis(100);

/// What a node in cluster mode knows.
pub(crate) struct Clustering {
    /// The control plane.
    address: Address,
    /// The picture being served; none until the first has come.
    topology: Option<Arc<Topology>>,
    lease: Lease,
    /// Slots whose requests need no second look; see [`Clustering::is_plain`].
    plain: SlotSet,
    /// Whether we serve slots of our own.
    serves: bool,
    /// CLUSTER commands that the control plane is working on, those of a client in its order.
    asked: Vec<Asked>,
    numbers: u64,
    /// For the replicas.
    notes: Vec<notes::Note>,
    commits: Commits,
    /// The control plane is to hear how replication stands.
    tell_soon: bool,
    /// Nothing more of the primary's stream may be applied.
    frozen: bool,
    /// The election for which the stream is being read to its end.
    draining: Option<u64>,
    /// Clients that have written in this turn.
    writers: Vec<ConnId>,
    messages: Messages,
    proxy: Option<ProxyFeed>,
}

impl Clustering {
    /// A node that has heard nothing yet from the control plane at this address.
    pub(crate) fn new(address: Address, proxy: Option<Address>) -> Self {
        Clustering {
            address,
            topology: None,
            lease: Lease::default(),
            plain: SlotSet::default(),
            serves: false,
            asked: Vec::new(),
            numbers: 0,
            notes: Vec::new(),
            commits: Commits::default(),
            tell_soon: false,
            frozen: false,
            draining: None,
            writers: Vec::new(),
            messages: Messages::default(),
            proxy: proxy.map(ProxyFeed::new),
        }
    }

    /// Sends changed settings to this node's proxy.
    pub(crate) fn send_proxy_settings(&self, config: &Config, out: &mut Out) {
        self.proxy.iter().for_each(|proxy| proxy.send_settings(config, out));
    }

    /// Sends a changed slot map to this node's proxy.
    pub(crate) fn send_proxy_slots(&mut self, config: &Config, out: &mut Out) {
        if let (Some(proxy), Some(topology)) = (&mut self.proxy, &self.topology) {
            proxy.send_slots(topology, config, out);
        }
    }

    /// Tells the control plane something.
    pub(crate) fn tell(&self, message: ToCluster, out: &mut Out) {
        out.mail(self.address, Box::new(message));
    }

    /// The control plane is to hear at this turn's end how replication stands.
    pub(crate) fn tell_soon(&mut self) {
        self.tell_soon = true;
    }

    /// Whether it is to hear that now.
    pub(crate) fn take_tell_soon(&mut self) -> bool {
        std::mem::take(&mut self.tell_soon)
    }
}

/// The picture, and what it lets us do.
impl Clustering {
    /// The picture being served; none until the first has come.
    pub(crate) fn topology(&self) -> Option<&Arc<Topology>> {
        self.topology.as_ref()
    }

    /// Slots on their way to us and from us.
    #[inline]
    fn moving(&self) -> Option<&Moving> {
        self.topology.as_ref()?.moving.as_deref()
    }

    /// Nobody may copy our data: we do not know whether it is still the shard's.
    pub(crate) fn is_recovering(&self) -> bool {
        self.topology.as_ref().is_none_or(|topology| topology.recovering)
    }

    /// Serves by this picture from now on. Whether we served slots of our own before, and do now.
    pub(crate) fn show(&mut self, topology: Arc<Topology>) -> (bool, bool) {
        let before = self.serves;
        let same = |old: &Arc<Topology>| {
            Arc::ptr_eq(&old.owners, &topology.owners)
                && (old.ok, &old.moving) == (topology.ok, &topology.moving)
        };
        if !self.topology.as_ref().is_some_and(same) {
            self.plain = topology.plain();
            self.serves = topology.serves();
        }
        self.topology = Some(topology);
        (before, self.serves)
    }

    /// Whether we may execute writes.
    #[inline]
    pub(crate) fn is_leased(&self, now: Instant) -> bool {
        self.lease.allows(now)
    }

    /// Whether this node serves slots and has no lease to write to them.
    pub(crate) fn lacks_lease(&self, now: Instant) -> bool {
        self.serves && !self.is_leased(now)
    }

    /// Has this lease from now on. Whether we served under one before.
    pub(crate) fn take_lease(&mut self, lease: Lease, now: Instant) -> bool {
        let served = self.lease.allows(now) && self.serves;
        self.lease = lease;
        served
    }

    /// A client has written in this turn.
    #[inline]
    pub(crate) fn note_writer(&mut self, conn: ConnId) {
        if self.writers.last() != Some(&conn) {
            self.writers.push(conn);
        }
    }

    /// Before replies leave: if the turn took so long that the lease ran out in it, another node
    /// may have taken over before the writes of this turn. Those who sent them learn nothing.
    pub(crate) fn check_lease(&mut self, began: Instant, now: Instant, out: &mut Out) {
        let late = now.since(began) > LONG_TURN;
        if self.writers.is_empty() || !late || self.lease.allows(now) {
            return self.writers.clear();
        }
        let writers = std::mem::take(&mut self.writers);
        out.log(
            Level::Warning,
            format_args!(
                "The lease ran out within a turn; {} clients are not told of their writes",
                writers.len()
            ),
        );
        writers.into_iter().for_each(|conn| out.close(conn));
    }
}

/// The commits that replies wait for during a slot migration.
impl Clustering {
    /// The commit for what has been written so far.
    pub(crate) fn request_commit(&mut self) -> u64 {
        self.commits.request()
    }

    /// MIGRATE has deleted keys; returns the commit for that.
    pub(crate) fn keys_migrated(&mut self) -> u64 {
        self.commits.last_migrated = self.commits.request();
        self.commits.last_migrated
    }

    /// The commit before which no client may be sent to the target: a successor that still had the
    /// key would overwrite what the client writes there.
    pub(crate) fn commit_for_ask(&self) -> u64 {
        self.commits.last_migrated
    }
}

/// An election: how far the stream is applied.
impl Clustering {
    /// Whether nothing more of the primary's stream may be applied.
    pub(crate) fn is_frozen(&self) -> bool {
        self.frozen
    }

    /// The stream is to be read to its end first, for this election.
    pub(crate) fn drain(&mut self, epoch: u64) {
        self.draining = Some(epoch);
    }

    /// The election for which the stream is being read to its end.
    pub(crate) fn draining(&self) -> Option<u64> {
        self.draining
    }

    /// Nothing more of the stream may be applied.
    pub(crate) fn freeze(&mut self) {
        self.frozen = true;
        self.draining = None;
    }

    /// It may again; whether it could not.
    pub(crate) fn thaw(&mut self) -> bool {
        self.draining = None;
        std::mem::take(&mut self.frozen)
    }
}
