//! The replicas that a primary waits for after a crash, and those that refuse to resync from it.

use authority::restart::Loss;
use machine::{Instant, Level, Out, Span};
use replication::Target;
use std::fmt::Display;

/// No list grows beyond this, whatever peers announce.
const MAX_REPLICAS: usize = 128;
/// A refusing replica retries at least every 16 s; one that is silent for this long has stopped.
const REFUSAL_TTL: Span = Span::secs(40);

/// The two ways to resolve a refused resync, for the log and INFO on both nodes.
pub(crate) const REFUSAL_HINT: &str = "on the replica, run REPLICAOF with the primary's address to \
    discard its data, or REPLICAOF NO ONE to keep it and make it a primary (with Sentinels, \
    first run SENTINEL REMOVE on each of them)";

/// A primary's recently connected replicas, and those that refuse to resync.
#[derive(Default)]
pub(super) struct KnownReplicas {
    /// With the time at which each was last connected.
    known: Vec<(Target, Instant)>,
    /// With the time of the last refusal.
    refusing: Vec<(Target, Loss, Instant)>,
}

impl KnownReplicas {
    /// Notes the replicas that are connected. One that is not stays on the list for `ttl` seconds
    /// (0: for ever), because it may have newer data than the others.
    pub(super) fn update(&mut self, connected: Vec<Target>, ttl: u64, now: Instant) {
        for replica in connected {
            self.refusing.retain(|(other, ..)| *other != replica);
            match self.known.iter_mut().find(|(other, _)| *other == replica) {
                Some((_, seen)) => *seen = now,
                None => self.known.push((replica, now)),
            }
        }
        self.known.retain(|(_, seen)| ttl == 0 || now.since(*seen).as_millis() / 1000 <= ttl);
        if self.known.len() > MAX_REPLICAS {
            self.known.sort_by_key(|(_, seen)| std::cmp::Reverse(*seen));
            self.known.truncate(MAX_REPLICAS);
        }
        self.refusing.retain(|(.., at)| now.since(*at) <= REFUSAL_TTL);
    }

    /// The replicas to wait for after a crash.
    pub(super) fn replicas(&self) -> Vec<Target> {
        self.known.iter().map(|(replica, _)| replica.clone()).collect()
    }

    /// A replica keeps writes that this primary has lost.
    pub(super) fn refuse(&mut self, replica: Target, loss: Loss, now: Instant, out: &mut Out) {
        let known = self.refusing.iter().position(|(other, ..)| *other == replica);
        if known.map(|at| self.refusing.remove(at)).is_none() {
            let Target { host, port } = &replica;
            out.log(
                Level::Warning,
                format_args!(
                    "Replica {host}:{port} has writes that this primary lost in a restart, and \
                     refuses to resync. To resolve this: {REFUSAL_HINT}."
                ),
            );
        }
        if self.refusing.len() < MAX_REPLICAS {
            self.refusing.push((replica, loss, now));
        }
    }

    /// No replica has a reason to refuse any more.
    pub(super) fn clear_refusals(&mut self) {
        self.refusing.clear();
    }

    /// Emits the INFO fields, if any replica refuses to resync.
    pub(super) fn info(&self, line: &mut dyn FnMut(&str, &dyn Display)) {
        if self.refusing.is_empty() {
            return;
        }
        line("refusing_replicas", &self.refusing.len());
        for (number, (Target { host, port }, loss, _)) in self.refusing.iter().enumerate() {
            let (host, reason) = (host.escape_debug(), loss.name());
            let value = format_args!("ip={host},port={port},reason={reason}");
            line(&format!("refusing_replica{number}"), &value);
        }
        line("refusing_replicas_hint", &REFUSAL_HINT);
    }
}
