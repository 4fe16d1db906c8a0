//! Replicates the replies of the proxies' clients together with their writes, and ends their
//! connections. See docs/internals/exactly-once.md.

use super::resumable::retire;
use crate::node::Node;
use crate::reply_table::Record;
use machine::{CloseReason, Instant, Now, Out};
use session::Session;

impl Node {
    /// Ends the open group of writes with their replies. That has to precede whatever takes the end
    /// of the replication stream for a final one.
    #[inline]
    pub(crate) fn end_write_group(&mut self) {
        if self.stream.has_open_group() {
            // A successor that has the reply to PUBLISH must have its message too.
            self.stream.emit_messages();
            self.member.get_mut().reply_table.write_note(|part| self.stream.append_raw(part));
            self.stream.end_group();
        }
    }

    /// At the end of an event-loop iteration. A replica that has come online gets all logs.
    #[inline]
    pub(crate) fn replicate_replies(&mut self) {
        if self.member.is_absent() {
            return;
        }
        if self.role.is_primary()
            && !self.member.awaits_first_term()
            && (!self.pause.stops_stream() || self.pause.is_for_lease())
            && self
                .member
                .get_mut()
                .reply_table
                .share_after_join(self.replica_links.replicas().joins())
        {
            self.stream.begin_group();
        }
        self.end_write_group();
    }

    /// This server has become the primary. The logs of its earlier term count as closed, so their
    /// connections must not write again. Only those of a cluster's proxy outlast a demotion.
    pub(crate) fn end_earlier_logs(&mut self, now: Instant, out: &mut Out) {
        if self.member.is_absent() {
            return;
        }
        self.member.get_mut().reply_table.close_all(now);
        for session in self.sessions.iter_mut() {
            if session.recorder().is_some() {
                retire(session);
                out.close_after_flush(session.conn);
            }
        }
    }

    pub(crate) fn on_resumable_closed(
        &mut self,
        session: &Session,
        why: CloseReason,
        now: Instant,
    ) {
        let Some(resumable) = &session.resumable else { return };
        if why == CloseReason::Local && !resumable.is_retired {
            self.member.get_mut().retirements.on_disconnected(session.id, now);
        }
        if let Some(recorder) = resumable.recorder.as_ref().filter(|_| self.role.is_primary()) {
            self.member.get_mut().reply_table.record(Record::Close { id: recorder.id }, now);
        }
    }

    /// Called from cron.
    pub(super) fn tick_reply_logs(&mut self, now: Now) {
        self.member.get_mut().reply_table.expire(now.mono);
        let has_outage = self.role.is_primary() && self.rejects_data_commands(now);
        self.member.get_mut().retirements.tick(has_outage, now.mono);
    }
}
