//! Invariant: a primary that falls silent in a steady deployment is replaced within a few leases.

use super::Spec;
use super::servers::Servers;
use crate::deployment::Outcome;
use machine::{Instant, Span};

/// How long the deployment must have been undisturbed. Reports lag behind, and a witness that has
/// returned does not count for a second.
pub(crate) const CALM: Span = Span::millis(2500);
/// What the failover may take after the lease: ranking, the election and the successor's report.
const MARGIN: Span = Span::millis(1500);
/// The longest time for which a failover is awaited.
pub(crate) const LIMIT: Span = Span::secs(5);

/// A failover that has to take place.
struct Awaited {
    primary: usize,
    shard: String,
    since: u64,
    lease: Span,
}

#[derive(Default)]
pub(super) struct Liveness {
    awaited: Option<Awaited>,
    calm_since: u64,
    /// The failovers that have been timed, and the most that one took after the lease.
    pub(super) timed: u64,
    pub(super) longest: Span,
}

impl Liveness {
    /// Another fault or operation begins or ends, so no bound applies.
    pub(super) fn disturb(&mut self, now: u64) {
        (self.awaited, self.calm_since) = (None, self.calm_since.max(now));
    }

    pub(super) fn is_calm(&self, now: u64) -> bool {
        now >= self.calm_since + CALM.0
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.awaited.is_some()
    }

    /// A server, or its whole host, has fallen silent in a steady deployment.
    pub(super) fn on_silence(&mut self, spec: &Spec, servers: &Servers, primary: usize, now: u64) {
        let is_calm = self.is_calm(now);
        self.disturb(now);
        let Some(Some(report)) = servers.reports.get(primary) else { return };
        let copies =
            report.field("lossless_copies").and_then(|text| text.parse().ok()).unwrap_or(0);
        let is_replaceable = report.is_set("lossless_serving")
            && copies > 1 + spec.min_replicas
            && !spec.manual_failover_only;
        let Some(shard) = report.shard().filter(|_| is_calm && is_replaceable) else { return };
        let millis = spec.leases_ms[primary];
        let lease = Span::millis(if millis > 0 { millis } else { 1000 });
        self.awaited = Some(Awaited { primary, shard: shard.into(), since: now, lease });
    }

    pub(super) fn check(&mut self, servers: &Servers, now: u64) -> Outcome<()> {
        let Some(Awaited { primary, shard, since, lease }) = &self.awaited else { return Ok(()) };
        let has_write_lease = |server: usize| {
            let view = servers.processes[server].view.as_ref();
            view.is_none_or(|view| view.borrow().lease.allows(Instant(now)))
        };
        let successor = servers.reporting().find(|(server, report)| {
            let is_serving = report.is_set("lossless_serving") && has_write_lease(*server);
            server != primary && report.shard() == Some(shard) && is_serving
        });
        let elapsed = successor.map_or(now, |(_, report)| report.requested).saturating_sub(*since);
        let late = Span(elapsed.saturating_sub(lease.0));
        if successor.is_some() {
            (self.timed, self.longest) = (self.timed + 1, self.longest.max(late));
            self.awaited = None;
        } else if late > MARGIN {
            let late = late.as_millis();
            let copies = servers.reporting().filter(|(_, report)| report.shard() == Some(shard));
            let copies = Vec::from_iter(copies.map(|(server, report)| {
                let state = report.field("lossless_reason").unwrap_or("ok");
                format!("server {server}: {state}, write lease: {}", has_write_lease(server))
            }));
            return Err(format!(
                "server {primary} has no successor {late} ms after its lease {copies:?}"
            ));
        }
        Ok(())
    }
}
