//! Hooks into every component of the node: client disconnection and the next deadline.
//!
//! Both functions destructure [`Node`] without `..`, so a new field does not compile until it is
//! listed in each. `_` states that the field has nothing to do there; a named one must be used.
#![deny(unused_variables)]

use crate::node::Node;
use machine::{CloseReason, ConnId, Instant, Now, Out};

impl Node {
    /// A client has disconnected. The next one gets its ID, and must not get its replies.
    pub(crate) fn client_closed(
        &mut self,
        conn: ConnId,
        why: CloseReason,
        now: Now,
        out: &mut Out,
    ) {
        let mut session = self.sessions.close(conn);
        if let Some(session) = &mut session {
            self.replica_links.log_loss(session, out);
            self.end_transaction(session);
            self.on_resumable_closed(session, why, now.mono);
        }
        #[rustfmt::skip]
        let Node {
            subscriptions, tracking, scripting, pause, waits, blocking, migrations, limits,
            listings, monitors, files, shutdown, rewriting, listeners, oom, snapshot, clustering,
            acl, certificates, slot_import, slot_pause, replays, isolation, proxy_start, member,
            long_reads, long_writes, index_waiters, turns, usage, user_pacing,
            // Handled above, and by `replica_closed`.
            sessions: _, data: _, replica_links: _,
            // These store no client's connection.
            config: _, run_id: _, random: _, started: _, metrics: _, turn_began: _, next_cron: _,
            specs: _, active_gates: _, average_reply_len: _, statistics: _,
            current_client: _, switches: _, memory: _, file_ids: _, stream: _, primary_link: _,
            failover: _, recovery: _, rescue: _, command_logs: _,
            slot_stats: _, event_log: _, slot_jobs: _, slot_markers: _, slot_export: _,
            slot_claims: _, role: _, shared: _, provisional: _, set_aside_files: _,
            own_hash_seed: _,
        } = self;
        if let Some(session) = &mut session {
            subscriptions.leave(session);
            tracking.end(session);
            usage.remove(session, out);
            session.modes.has_left = true;
            isolation.on_closed(session, why, now.mono);
        }
        if scripting.is_of(conn)
            && let Some(run) = scripting.paused_mut()
        {
            // The script runs to its end all the same.
            run.orphan = session;
        }
        pause.forget(conn);
        waits.forget(conn);
        blocking.forget(conn);
        migrations.forget(conn);
        slot_pause.forget(conn);
        if let Some(import) = slot_import {
            import.forget(conn);
        }
        limits.forget(conn);
        listings.forget(conn);
        long_reads.forget(conn);
        long_writes.forget(conn);
        index_waiters.forget(conn);
        turns.forget(conn);
        user_pacing.forget(conn);
        monitors.forget(conn);
        replays.forget(conn);
        files.forget(conn);
        shutdown.forget(conn);
        rewriting.forget(conn);
        acl.files.forget(conn);
        listeners.forget(conn);
        for (client, _) in certificates.requests_mut().filter(|(client, _)| *client == conn) {
            *client = ConnId(u32::MAX);
        }
        oom.forget(conn);
        proxy_start.forget(conn);
        member.client_closed(conn, why);
        snapshot.forget_slowed(conn);
        if let Some(clustering) = clustering {
            clustering.forget(conn);
        }
        self.replica_closed(conn, now, out);
    }

    /// The earliest time at which a component has work to do.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        #[rustfmt::skip]
        let Node {
            config, primary_link, waits, snapshot, files, recovery, pause, scripting, migrations,
            blocking, failover, shutdown, switches, next_cron, member, user_pacing, long_writes,
            // Their timeouts are checked in `cron`, or at the end of an event-loop iteration.
            replica_links: _, stream: _, limits: _, memory: _, clustering: _, data: _,
            statistics: _, certificates: _, event_log: _, slot_export: _, slot_import: _,
            slot_claims: _, slot_pause: _, isolation: _, turns: _,
            // These have no timeout.
            run_id: _, random: _, started: _, metrics: _, turn_began: _, specs: _,
            sessions: _, active_gates: _, average_reply_len: _, command_logs: _, listeners: _,
            listings: _, monitors: _, subscriptions: _, tracking: _, current_client: _,
            rewriting: _, oom: _, file_ids: _, rescue: _, slot_stats: _,
            acl: _, slot_jobs: _, slot_markers: _, role: _, replays: _,
            shared: _, provisional: _, set_aside_files: _, proxy_start: _, own_hash_seed: _,
            long_reads: _, usage: _, index_waiters: _,
        } = self;
        let runs_cron = !switches.no_cron && scripting.paused().is_none();
        earliest(&[
            primary_link.deadline(config).filter(|_| !self.holds_link()),
            primary_link.snapshot_deadline(&config.rdb),
            waits.deadline(),
            long_writes.deadline().filter(|_| !pause.is_on()),
            snapshot.deadline(),
            files.deadline(config),
            recovery.deadline().filter(|_| !files.is_loading() && !recovery.is_closing()),
            pause.deadline(),
            scripting.deadline(config.clients.busy_after),
            migrations.deadline(),
            blocking.deadline(),
            failover.deadline(),
            shutdown.deadline(),
            user_pacing.deadline(),
            recovery.role_check().deadline().filter(|_| scripting.paused().is_none()),
            member.deadline(scripting.paused().is_some()),
            runs_cron.then_some(*next_cron),
        ])
    }
}

/// The earliest of these times.
#[inline]
pub(crate) fn earliest(deadlines: &[Option<Instant>]) -> Option<Instant> {
    // Each event-loop iteration runs this, and `flatten().min()` takes far more instructions.
    let never = Instant(u64::MAX);
    let earliest = deadlines.iter().fold(never, |min, due| min.min(due.unwrap_or(never)));
    (earliest != never).then_some(earliest)
}
