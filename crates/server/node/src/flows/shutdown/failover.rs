//! SHUTDOWN FAILOVER: a primary has itself replaced by a manual failover first.

use crate::blocked::hold;
use crate::clustering::takeover_request;
use crate::node::Node;
use crate::shutdown::ShutdownOptions;
use lossless::Sickness;
use machine::{Instant, Level, Now, Out, Peer, Span};
use replication::ReplicaState;
use session::Session;
use wire::sentinel::FAILOVER_NOTICE;

/// How long the shutdown waits. A replica gives up on a manual failover after five seconds.
const FAILOVER_TIMEOUT: Span = Span::secs(6);
/// How long a replica or Sentinel has to start that failover before the next one is asked.
const RESPONSE_TIMEOUT: Span = Span::secs(1);
/// How long a replaced cluster node keeps redirecting. A write that a client or proxy sends it as
/// it exits would have an unknown outcome.
const REDIRECT_TIME: Span = Span::millis(250);

impl Node {
    /// Whether this is a primary whose clients would find a successor.
    pub(crate) fn may_be_replaced(&self) -> bool {
        match &self.clustering {
            Some(clustering) => clustering.owns_slots(),
            None if self.is_member() => self.member.is_elected(),
            None => self.role.is_primary() && self.sentinels().next().is_some(),
        }
    }

    /// Asks another replica or Sentinel for a manual failover. Returns whether there was one.
    pub(super) fn request_takeover(
        &mut self,
        exit: ShutdownOptions,
        now: Now,
        out: &mut Out,
    ) -> bool {
        // A script's transaction is open in the replication stream.
        if self.scripting.paused().is_some() || !self.role.is_primary() {
            return false;
        }
        let is_asked = |id: &str| self.shutdown.has_asked(id);
        let id = if self.has_requested_replacement() {
            String::new()
        } else if let Some(clustering) = &self.clustering {
            let (links, memory) = (&self.replica_links, self.memory_use());
            let Some(id) = clustering.successor(links, &self.sessions, memory, is_asked) else {
                return false;
            };
            out.log(
                Level::Notice,
                format_args!("Perform auto failover to replica {id} on shutdown."),
            );
            self.stream.append_raw(&takeover_request(id));
            id.to_string()
        } else if self.is_member() {
            let Some(successor) = self.successor(|replica| !is_asked(&replica.to_string())) else {
                return false;
            };
            self.hand_over(successor.clone(), now, out);
            successor.to_string()
        } else {
            let Some(id) = self.next_sentinel() else { return false };
            out.log(
                Level::Notice,
                format_args!("Asking Sentinel {id} for a failover on shutdown."),
            );
            self.notify_sentinels(&format!("{FAILOVER_NOTICE}{id}"));
            self.send_push_messages(out);
            id
        };
        self.shutdown.await_takeover(exit, id, now.mono + FAILOVER_TIMEOUT);
        true
    }

    /// Whether a replica is about to replace this primary, whose disk is down. A manual failover
    /// would wait for that disk.
    fn has_requested_replacement(&self) -> bool {
        self.member.sickness().is_some_and(Sickness::is_disk_down)
            && self.has_witness_failover()
            && self.member.is_enrolled()
    }

    /// The start of a Sentinel's ID. One on this host is asked last, as it may be stopping too.
    fn next_sentinel(&self) -> Option<String> {
        let is_on_this_host = |session: &&Session| match session.peer {
            Peer::Tcp { remote, local } => remote.ip() == local.ip(),
            Peer::Unix { .. } => true,
        };
        let id = |session: &Session| session.label.name.split('-').nth(1).map(String::from);
        let remaining = self.sentinels().filter(|session| {
            id(session).is_some_and(|sentinel| !self.shutdown.has_asked(&sentinel))
        });
        remaining.min_by_key(is_on_this_host).and_then(id).filter(|_| self.has_online_replica())
    }

    fn has_online_replica(&self) -> bool {
        self.replica_links
            .replicas()
            .iter()
            .any(|(_, replica)| replica.stage == ReplicaState::Online)
    }

    /// Continues a shutdown once this node has been replaced, or will not be.
    pub(super) fn check_takeover(&mut self, until: Instant, now: Now, out: &mut Out) {
        let is_replaced = self.role.is_replicating();
        let is_over = if is_replaced {
            self.has_handed_over(now)
        } else {
            self.has_no_successor(until, now, out)
        };
        if !is_over && now.mono < self.shutdown.deadline().unwrap_or(until) {
            return;
        }
        if !is_replaced {
            out.log(Level::Warning, format_args!("No replica took over before the shutdown."));
        }
        if let Some(exit) = self.shutdown.take_waiting() {
            self.shut_down(ShutdownOptions { failover: false, ..exit }, now, out);
        }
    }

    /// Whether this former primary is no longer needed.
    fn has_handed_over(&mut self, now: Now) -> bool {
        let since = self.shutdown.on_replaced(now.mono);
        if self.clustering.is_some() {
            let waited = now.mono.since(since);
            // The successor has stopped too.
            let is_alone = self.primary_link.conn().is_none() && waited >= RESPONSE_TIMEOUT;
            return is_alone || self.primary_link.is_up() && waited >= REDIRECT_TIME;
        }
        // Writers wait until they are disconnected, instead of getting READONLY.
        self.pause.hold(hold::SHUTDOWN, true);
        // The Sentinel ends its pause after it has had this node save its new role.
        self.primary_link.is_up() && !self.pause.pauses_replication()
    }

    /// Asks the next replica or Sentinel if the last one has not begun. Returns whether waiting is
    /// futile, as when the whole deployment is stopping.
    fn has_no_successor(&mut self, until: Instant, now: Now, out: &mut Out) -> bool {
        if self.has_requested_replacement() {
            return false;
        }
        let is_clustered = self.clustering.is_some();
        let is_overdue = now.mono + FAILOVER_TIMEOUT >= until + RESPONSE_TIMEOUT;
        // A cluster replica disconnects before it announces its promotion.
        if !self.has_online_replica() && (is_overdue || !is_clustered) {
            return true;
        }
        let has_begun = if is_clustered { self.pause.is_failover() } else { self.pause.is_on() };
        let is_ignored = is_overdue && !has_begun;
        let Some(exit) = self.shutdown.failing_over().filter(|_| is_ignored) else { return false };
        // A cluster replica waits for its disk before it begins.
        !self.request_takeover(exit, now, out) && !is_clustered
    }
}
