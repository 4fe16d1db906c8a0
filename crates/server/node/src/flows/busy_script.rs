//! Background work while a long script has yielded: anything that neither modifies the script's
//! keys nor needs the dataset to be consistent.
//!
//! The script's effects are buffered until it ends, so replication PINGs precede them and never
//! interleave. A running snapshot predates the script.

use crate::node::{CRON_PERIOD, Node};
use machine::{Now, Out};

impl Node {
    /// Ends an event-loop iteration in which a script has yielded again.
    pub(crate) fn busy_turn_end(&mut self, units: u32, now: Now, out: &mut Out) {
        if self.next_cron <= now.mono {
            // Shows replicas and the control plane that this node is busy, not stuck.
            self.next_cron = now.mono + CRON_PERIOD;
            self.replica_links.check(&self.config, &self.sessions, now.mono, out);
            self.count_good_replicas(now);
            self.heartbeat(now);
            self.report_replication_state(now, out);
        }
        self.advance_files(now, out);
        if self.snapshot.is_running() {
            self.advance_snapshot(units, now, out);
        }
        self.continue_key_listing(units.max(1), now, out);
        if !self.scripting.holds_everything() {
            self.serve_during_script(units, now, out);
        }
        if let Some(clustering) = &mut self.clustering {
            clustering.check_lease(self.turn_began, now.mono, out);
        }
        self.pass_on_writes(now, out);
        // A shutdown that saves was requested before the script began, so the script only reads.
        self.check_shutdown(now, out);
        self.memory.free(&mut self.data.keyspace, out);
    }

    /// Completes the work of the clients that do not wait for the script.
    fn serve_during_script(&mut self, units: u32, now: Now, out: &mut Out) {
        self.keep_users_verified(now, out);
        if self.blocking.is_ready() {
            self.serve_waiters(now, out);
        }
        self.advance_listing(units, now, out);
        self.send_push_messages(out);
        self.advance_message_history(now.mono, out);
    }
}
