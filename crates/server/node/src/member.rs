//! This server as a member of a [deployment]: its node ID, what it may do before it has
//! a shard, and the route of its `proxy-port`.

use cluster::NodeId;
use connector::{HoldRoute, Route, Target};
use lossless::Address;
use machine::{Instant, Out, Rng, Span, Token};

/// How long a primary that is about to be replaced waits for the other members to hear of that.
const NOTICE_TIMEOUT: Span = Span::millis(20);
/// The time that the requests which their proxy ports have forwarded until then need to arrive.
const DRAIN_TIME: Span = Span::millis(2);

pub(crate) struct Member {
    /// Its ID in a replica set. It is random until the server joins, and saved from then on.
    id: NodeId,
    hostname: String,
    /// The server has the directives.
    is_active: bool,
    standing: Standing,
    /// The proxy of a replica set.
    forwarder: Option<machine::Address>,
    /// The primary that clients were last told of, and the route that the proxy was last sent.
    primary: Option<Address>,
    route: Option<Route>,
    handover: Option<Handover>,
    /// The role and term that the manager last saw.
    reported: (bool, bool, u64),
}

/// What a server without a lossless shard may do.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standing {
    /// It has just started or has no data, and has not seen a serving deployment among its peers.
    Unknown,
    /// It was in use before it had the directives, and serves as before until it is adopted.
    InUse,
    /// It waits for the manager.
    Waiting,
    /// The manager has told it to found a replica set.
    Founder,
}

/// A manual failover that has been announced to the proxy ports.
struct Handover {
    to: Address,
    /// When to begin it; `None` once it has begun.
    due: Option<Instant>,
}

impl Member {
    pub(crate) fn new(seed: u64, forwarder: Option<machine::Address>) -> Self {
        let mut rng = Rng::new(seed);
        Member {
            id: NodeId::random(|| rng.next_u64()),
            hostname: String::new(),
            is_active: false,
            standing: Standing::Unknown,
            forwarder,
            primary: None,
            route: None,
            handover: None,
            reported: (false, false, 0),
        }
    }

    pub(crate) fn id(&self) -> NodeId {
        self.id
    }

    pub(crate) fn set_id(&mut self, id: NodeId) {
        self.id = id;
    }

    pub(crate) fn hostname(&self) -> &str {
        &self.hostname
    }

    pub(crate) fn set_hostname(&mut self, name: &str) {
        self.hostname = name.into();
    }

    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        self.is_active
    }

    /// Returns whether it was active before.
    pub(crate) fn set_active(&mut self, is_active: bool) -> bool {
        std::mem::replace(&mut self.is_active, is_active)
    }

    #[inline]
    pub(crate) fn standing(&self) -> Standing {
        self.standing
    }

    pub(crate) fn set_standing(&mut self, standing: Standing) {
        self.standing = standing;
    }

    /// Whether the server may found a shard. In a cluster, its slots are the permission.
    pub(crate) fn may_found(&self, is_clustered: bool) -> bool {
        is_clustered || self.standing == Standing::Founder
    }

    /// Takes whether the server is serving and is a replica, and its term. Returns whether any of
    /// that has changed.
    pub(crate) fn note_role(&mut self, role: (bool, bool, u64)) -> bool {
        std::mem::replace(&mut self.reported, role) != role
    }
}

/// The primary's address, for clients.
impl Member {
    pub(crate) fn primary(&self) -> Option<&Address> {
        self.primary.as_ref()
    }

    /// Routes `proxy-port` to the primary. Returns the previous primary if that was another.
    pub(crate) fn set_primary(
        &mut self,
        (primary, listener): (Option<Address>, Option<Token>),
        (name, port): (&str, u16),
        out: &mut Out,
    ) -> Option<Address> {
        let target =
            primary.as_ref().map_or(Target { host: String::new(), port: 0 }, Address::target);
        let route = Route { name: name.into(), port, target, listener };
        if let Some(forwarder) = self.forwarder.filter(|_| self.route.as_ref() != Some(&route)) {
            out.send_message(forwarder, Box::new(route.clone()));
        }
        self.route = Some(route);
        let primary = primary.filter(|new| self.primary.as_ref() != Some(new))?;
        self.primary.replace(primary)
    }

    /// Whether the primary that [`Member::primary`] names is known to be there.
    pub(crate) fn has_route(&self) -> bool {
        self.route.as_ref().is_some_and(|route| route.target.port != 0)
    }

    /// Whether the proxy passes its clients to this server.
    pub(crate) fn is_own_route(&self) -> bool {
        self.route.as_ref().is_some_and(|route| route.listener.is_some())
    }

    /// Closes `proxy-port`.
    pub(crate) fn close_route(&mut self, out: &mut Out) {
        if let Some((forwarder, route)) = self.forwarder.zip(self.route.take()) {
            out.send_message(forwarder, Box::new(Route { port: 0, ..route }));
        }
    }

    /// Has the proxy hold its requests until the primary has changed.
    pub(crate) fn hold_route(&self, out: &mut Out) {
        if let Some((forwarder, route)) = self.forwarder.zip(self.route.as_ref()) {
            out.send_message(forwarder, Box::new(HoldRoute(route.name.clone())));
        }
    }
}

/// Manual failovers.
impl Member {
    pub(crate) fn begin_handover(&mut self, to: Address, now: Instant) {
        self.handover = Some(Handover { to, due: Some(now + NOTICE_TIMEOUT) });
    }

    pub(crate) fn is_handing_over(&self) -> bool {
        self.handover.is_some()
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.handover.as_ref()?.due
    }

    /// Returns the successor once the failover should begin. `is_heard`: all members know of it.
    pub(crate) fn take_due_handover(&mut self, is_heard: bool, now: Instant) -> Option<Address> {
        let Handover { to, due } = self.handover.as_mut()?;
        *due = due.map(|due| if is_heard { due.min(now + DRAIN_TIME) } else { due });
        due.take_if(|due| *due <= now).map(|_| to.clone())
    }

    /// Ends a handover that has begun. Returns whether there was one.
    pub(crate) fn end_handover(&mut self) -> bool {
        self.handover.take_if(|handover| handover.due.is_none()).is_some()
    }
}
