//! Where the `proxy-port` of a replica set's server leads, and the manual failover for which all
//! proxy ports hold their requests.

use connector::{DRAIN_TIME, HoldRoute, ReplicaSetRoute, Route, Target};
use lossless::Address;
use machine::{Instant, Out, Span};

/// How long a primary that is about to be replaced waits for the other members to learn of that.
const NOTICE_TIMEOUT: Span = Span::millis(20);
/// On average, restricted users can hold the pops for a quarter of the time.
const LIMITED_HOLD_FACTOR: u64 = 4;
/// The time over which that average is taken.
const LIMITED_HOLD_WINDOW: Span = Span::secs(30);
/// The time that the requests which their proxy ports have forwarded until then need to arrive.
const ARRIVAL_TIME: Span = Span::millis(2);

pub(crate) struct ProxyRoute {
    /// The proxy's machine.
    forwarder: Option<machine::Address>,
    /// The last primary that was known, which Sentinel clients have been sent.
    primary: Option<Address>,
    /// The route that the proxy was last sent.
    route: Option<Route>,
    /// The same for what it needs in addition.
    replica_set: Option<ReplicaSetRoute>,
    /// The successor while this primary's own clients may pop no job, and when that ends.
    drain: Option<(Address, Instant)>,
    handover: Option<Handover>,
    /// Until when no client may pop a job, because another server's proxy is stopping.
    pop_hold: Option<Instant>,
    /// When the holds that restricted users have requested stop counting against their limit.
    limited_holds_expiry: Instant,
}

/// Where clients are to go.
pub(crate) struct Destination {
    /// The primary, if it is known to be there.
    pub(crate) primary: Option<Address>,
    /// See [`Route::private_only`].
    pub(crate) private_only: bool,
}

/// A manual failover that has been announced to the proxy ports.
struct Handover {
    to: Address,
    /// When to begin it; `None` once it has begun.
    due: Option<Instant>,
}

impl ProxyRoute {
    pub(crate) fn new(forwarder: Option<machine::Address>) -> Self {
        ProxyRoute {
            forwarder,
            primary: None,
            route: None,
            replica_set: None,
            drain: None,
            handover: None,
            pop_hold: None,
            limited_holds_expiry: Instant(0),
        }
    }

    /// Sets a proxy that has started late, and so has been sent no route.
    pub(crate) fn set_forwarder(&mut self, forwarder: machine::Address) {
        self.forwarder = Some(forwarder);
        self.route = None;
    }

    pub(crate) fn primary(&self) -> Option<&Address> {
        self.primary.as_ref()
    }

    /// Sends the proxy what it needs in addition to the route, if that has changed.
    pub(crate) fn describe(&mut self, replica_set: ReplicaSetRoute, out: &mut Out) {
        if let Some(forwarder) = self.forwarder
            && self.replica_set.as_ref() != Some(&replica_set)
        {
            out.send_message(forwarder, Box::new(replica_set.clone()));
            self.replica_set = Some(replica_set);
        }
    }

    /// A route, and the same for `proxy-read-port`.
    fn with_read_route(&self, route: Route) -> impl Iterator<Item = Route> + use<> {
        let port = self.replica_set.as_ref().map_or(0, |replica_set| replica_set.read_port);
        let (name, target) = (format!("{} (reads)", route.name), route.target.clone());
        let private_only = route.private_only;
        [route].into_iter().chain((port != 0).then_some(Route { name, port, target, private_only }))
    }

    /// Routes the proxy port `port` of the deployment `name`. Returns the previous primary if the
    /// primary has changed.
    pub(crate) fn set(
        &mut self,
        destination: Destination,
        name: &str,
        port: u16,
        out: &mut Out,
    ) -> Option<Address> {
        let Destination { primary, private_only } = destination;
        let nowhere = Target { host: String::new(), port: 0 };
        let target = primary.as_ref().map_or(nowhere, Address::target);
        // The proxy knows a route by its name, so a renamed deployment keeps that of its open port.
        let name = self.route.as_ref().map_or(name, |open| &open.name).into();
        let route = Route { name, port, target, private_only };
        if let Some(forwarder) = self.forwarder
            && self.route.as_ref() != Some(&route)
        {
            for route in self.with_read_route(route.clone()) {
                out.send_message(forwarder, Box::new(route));
            }
        }
        self.route = Some(route);
        let new = primary.filter(|new| self.primary.as_ref() != Some(new))?;
        self.primary.replace(new)
    }

    /// Whether the server that [`ProxyRoute::primary`] names is known to be there.
    pub(crate) fn has_target(&self) -> bool {
        self.route.as_ref().is_some_and(|route| route.target.port != 0)
    }

    /// Closes `proxy-port`.
    pub(crate) fn close(&mut self, out: &mut Out) {
        if let Some((forwarder, route)) = self.forwarder.zip(self.route.take()) {
            for route in self.with_read_route(route) {
                out.send_message(forwarder, Box::new(Route { port: 0, ..route }));
            }
        }
    }

    /// Has the proxy hold its requests until the primary has changed.
    pub(crate) fn hold(&self, out: &mut Out) {
        if let Some((forwarder, route)) = self.forwarder.zip(self.route.clone()) {
            for route in self.with_read_route(route) {
                out.send_message(forwarder, Box::new(HoldRoute(route.name)));
            }
        }
    }
}

/// The stop of another server's proxy.
impl ProxyRoute {
    pub(crate) fn hold_pops(&mut self, until: Instant) {
        self.pop_hold = Some(until);
    }

    /// Counts a hold for a user that may not write all keys. Returns whether it is within the
    /// limit, which keeps such users from starving the workers of others.
    pub(crate) fn count_limited_hold(&mut self, now: Instant, until: Instant) -> bool {
        let added = until.since(self.pop_hold.unwrap_or(now).max(now));
        let expiry = self.limited_holds_expiry.max(now) + Span(added.0 * LIMITED_HOLD_FACTOR);
        let is_allowed = expiry <= now + LIMITED_HOLD_WINDOW;
        if is_allowed {
            self.limited_holds_expiry = expiry;
        }
        is_allowed
    }

    #[inline]
    pub(crate) fn holds_pops(&self) -> bool {
        self.pop_hold.is_some()
    }

    /// Called from cron.
    pub(crate) fn expire_pop_hold(&mut self, now: Instant) {
        self.pop_hold.take_if(|until| *until <= now);
    }
}

/// Manual failovers.
impl ProxyRoute {
    pub(crate) fn begin_handover(&mut self, to: Address, now: Instant) {
        self.handover = Some(Handover { to, due: Some(now + NOTICE_TIMEOUT) });
    }

    pub(crate) fn begin_drain(&mut self, to: Address, now: Instant) {
        self.drain = Some((to, now + DRAIN_TIME));
    }

    /// Returns the successor once the handover should be announced.
    pub(crate) fn take_drained(&mut self, now: Instant) -> Option<Address> {
        Some(self.drain.take_if(|(_, end)| *end <= now)?.0)
    }

    #[inline]
    pub(crate) fn is_handing_over(&self) -> bool {
        self.drain.is_some() || self.handover.is_some()
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.drain.as_ref().map(|(_, end)| *end).or_else(|| self.handover.as_ref()?.due)
    }

    /// All members have learnt of the handover.
    pub(crate) fn on_handover_announced(&mut self, now: Instant) {
        if let Some(Handover { due: Some(due), .. }) = &mut self.handover {
            *due = (*due).min(now + ARRIVAL_TIME);
        }
    }

    /// Returns the successor once the failover should begin.
    pub(crate) fn take_due_handover(&mut self, now: Instant) -> Option<Address> {
        let handover = self.handover.as_mut()?;
        handover.due.take_if(|due| *due <= now)?;
        Some(handover.to.clone())
    }

    /// Ends a handover that has begun. Returns whether there was one.
    pub(crate) fn end_handover(&mut self) -> bool {
        self.handover.take_if(|handover| handover.due.is_none()).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restricted_users_hold_the_pops_for_at_most_a_quarter_of_the_time() {
        let (mut route, mut held_seconds) = (ProxyRoute::new(None), Vec::new());
        for second in 0..1000 {
            let now = Instant(0) + Span::secs(second);
            // A repeated request does not lengthen the hold, and so does not count.
            for _ in 0..3 {
                if route.count_limited_hold(now, now + Span::secs(1)) {
                    route.hold_pops(now + Span::secs(1));
                    held_seconds.push(second);
                }
            }
        }
        held_seconds.dedup();
        assert_eq!(held_seconds[..11], [0, 1, 2, 3, 4, 5, 6, 7, 8, 10, 14]);
        assert_eq!(held_seconds.iter().filter(|second| **second >= 200).count(), 800 / 4);
    }
}
