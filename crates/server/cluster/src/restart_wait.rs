//! A replica that was disconnected before its primary exited gives the primary the node timeout to
//! restart with the missing writes, as a Redis replica does. Meanwhile the peers postpone FAIL,
//! which would stop the other shards.

use crate::cluster::Cluster;
use crate::members::{Member, MemberKey};
use crate::message::Lossless;
use machine::{Instant, Now, Out, Span};
use wire::bus::flag;

/// A replication link that was down for longer than this was not closed by the primary's exit.
const EXIT_SPREAD: Span = Span::millis(1000);

impl Cluster {
    /// Starts or ends this node's wait, and announces the change.
    pub(crate) fn update_restart_wait(&mut self, now: Now, out: &mut Out) {
        let waits = self.members.my_primary().is_some_and(|(_, it)| self.awaits_restart(now, it));
        if core::mem::replace(&mut self.members.me_mut().failover.awaits_restart, waits) != waits {
            self.broadcast_pong(now, out);
        }
    }

    fn awaits_restart(&self, now: Now, primary: &Member) -> bool {
        let (evidence, timeout) = (&primary.exit_evidence, self.config.timeout());
        let Some(heard) = primary.times.last_received else { return false };
        // Siblings see the links close at the same time, so their waits end together.
        let exit = evidence.last_close().map_or(heard, |at| at.max(heard));
        let is_recent = |at: Instant| now.mono.since(at) < timeout;
        (evidence.is_held() || evidence.last_confirmation().is_some_and(is_recent))
            && self.data.lossless == Lossless::Off
            && self.was_disconnected_before(exit)
            && exit.since(heard) < timeout
            && (is_recent(exit) || primary.times.restarted_ahead.is_some_and(is_recent))
    }

    fn was_disconnected_before(&self, exit: Instant) -> bool {
        let data = &self.data;
        // A link that was up only between two reports shows in the age of the data.
        let is_old = |age| data.age_reported_at + EXIT_SPREAD < exit + Span::millis(age);
        data.unlinked_since.is_some_and(|since| since + EXIT_SPREAD < exit)
            && data.age.is_none_or(is_old)
    }

    /// Whether a primary has working replicas, and all of them are waiting for its restart.
    pub(crate) fn is_awaited(&self, key: MemberKey) -> bool {
        let id = self.members.get(key).map(Member::id);
        let works = |it: &&Member| it.primary() == id && !it.is(flag::PFAIL | flag::FAIL);
        let mut replicas = self.members.iter().map(|(_, it)| it).filter(works).peekable();
        replicas.peek().is_some() && replicas.all(|it| it.failover.awaits_restart)
    }
}
