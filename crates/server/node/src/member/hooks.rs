//! The events of the node that reach the components of its member.
//!
//! As in `flows/hooks.rs`, a new field of [`Member`] does not compile until it is listed for a
//! client's disconnection and for the next deadline.
#![deny(unused_variables)]

use super::{Member, OptionalMember};
use crate::node::Node;
use deployment::Manager;
use machine::{CloseReason, ConnId, Event, FileError, FileOutput, Instant, Now, Out, Ticket};

impl OptionalMember {
    /// A client has disconnected.
    pub(crate) fn client_closed(&mut self, conn: ConnId, why: CloseReason) {
        let Some(member) = self.member.as_deref_mut() else { return };
        #[rustfmt::skip]
        let Member {
            lossless, held, witness, changes, verification, libraries, replica_reads,
            // Handled by `on_resumable_closed`.
            reply_table: _, retirements: _,
            // These store no client's connection.
            profile: _, manager: _, reliance: _, trust_code: _, user_handover: _, proxy_route: _,
            comparison: _, indexes: _, other_lease_seen: _,
        } = member;
        changes.forget(conn);
        libraries.forget(conn);
        verification.forget(conn);
        lossless.forget_client(conn);
        held.forget(conn);
        replica_reads.forget(conn);
        witness.closed(conn, why);
    }

    /// The earliest time at which a component has work to do. While a script has yielded, only the
    /// lossless protocol advances.
    #[inline]
    pub(crate) fn deadline(&self, has_yielded_script: bool) -> Option<Instant> {
        #[rustfmt::skip]
        let Member {
            lossless, manager, proxy_route, changes, verification, replica_reads, held,
            // Their timeouts are checked in `cron`, or at the end of an event-loop iteration.
            reply_table: _, retirements: _, comparison: _,
            // Their timeouts are checked whenever the manager polls.
            libraries: _, user_handover: _,
            // These have no timeout.
            profile: _, reliance: _, witness: _, trust_code: _, indexes: _, other_lease_seen: _,
        } = self.member.as_deref()?;
        if has_yielded_script {
            return crate::flows::earliest(&[lossless.deadline(), held.deadline()]);
        }
        crate::flows::earliest(&[
            lossless.deadline(),
            held.deadline(),
            lossless.mode().is_declared().then(|| manager.deadline()),
            proxy_route.deadline(),
            changes.deadline(),
            verification.deadline(),
            if replica_reads.has_ready() { Some(Instant(0)) } else { replica_reads.deadline() },
        ])
    }

    /// Whether an event belongs to one of the member's own connections or jobs.
    #[inline]
    pub(crate) fn owns(&self, event: &Event<'_>) -> bool {
        let Some(member) = &self.member else { return false };
        member.lossless.owns(event)
            || member.is_manager_event(event)
            || member.replica_reads.owns(event)
            || matches!(event, Event::JobDone { ticket, .. } if member.comparison.awaits(*ticket))
    }
}

impl Member {
    fn is_manager_event(&self, event: &Event<'_>) -> bool {
        match *event {
            Event::Received { conn, .. } | Event::Closed { conn, .. } => self.manager.owns(conn),
            Event::Connected { token, .. }
            | Event::ConnectFailed { token, .. }
            | Event::Resolved { token, .. } => Manager::owns_token(token),
            _ => false,
        }
    }
}

impl Node {
    /// Handles an event that the member [owns](OptionalMember::owns).
    #[cold]
    pub(crate) fn on_member_event(&mut self, event: Event<'_>, now: Now, out: &mut Out) {
        let member = self.member.get_mut();
        if member.lossless.owns(&event) {
            member.lossless.on_link_event(event, now.mono, out);
            self.update_gates();
        } else if member.replica_reads.owns(&event) {
            member.replica_reads.on_link_event(event, now.mono, out);
        } else if let Event::JobDone { result, .. } = event {
            self.on_range_digested(result, now, out);
        } else {
            member.manager.handle(&event, now.mono, out);
        }
    }

    /// Runs the member's periodic tasks. Called from cron.
    pub(crate) fn tick_member(&mut self, now: Now, out: &mut Out) {
        if self.member.is_served_by_other(now.mono) {
            self.member.get_mut().other_lease_seen = Some(now.mono);
        }
        if !self.member.is_absent() {
            self.time_out_held_replies(now, out);
            self.tick_reply_logs(now);
            self.tick_comparison(now, out);
            self.member.get_mut().proxy_route.expire_pop_hold(now.mono);
        }
    }

    /// Handles the completion of an operation that the member has submitted for its trust code.
    pub(crate) fn trust_code_file_done(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        now: Now,
        out: &mut Out,
    ) {
        self.member.get_mut().trust_code.file_done(ticket, result, now.mono, out);
    }

    /// Stores the copy ID for the next process. Returns whether the state file is being written.
    pub(crate) fn save_copy_for_shutdown(&mut self, now: Now, out: &mut Out) -> bool {
        let ids = self.aof_ids();
        let Some(member) = &mut self.member.member else { return false };
        member.lossless.shut_down(ids, now.mono, out);
        member.lossless.is_writing()
    }

    /// Lets the next write of the state file begin at once, even if the last one has just failed.
    pub(crate) fn end_state_file_pause(&mut self) {
        if let Some(member) = &mut self.member.member {
            member.lossless.end_save_pause();
        }
    }

    /// The data is loaded. Returns whether the startup has to wait for the state file.
    pub(crate) fn awaits_state_file(&mut self) -> bool {
        self.member.member.as_mut().is_some_and(|member| member.lossless.delays_startup())
    }
}
