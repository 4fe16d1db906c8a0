//! What goes on while a script has paused: whatever neither touches the data nor takes it for
//! whole.
//!
//! The script's changes are gathered beside the stream until it ends, so heartbeats stand before
//! them, never among them. A snapshot that runs is of a moment before the script.

use crate::node::Node;
use machine::{Now, Out, Span};

impl Node {
    /// The end of a turn in which a script has paused again.
    pub(crate) fn busy_turn_end(&mut self, units: u32, now: Now, out: &mut Out) {
        if self.next_cron <= now.mono {
            // Replicas and the control plane hear that we are busy, and not stuck.
            self.next_cron = now.mono + Span::millis(100);
            self.serving.check(&self.config, &self.sessions, now.mono, out);
            self.heartbeat(now);
            self.tell_state(now, out);
        }
        self.advance_files(now, out);
        if self.snapshot.is_on() {
            self.advance_snapshot(units, now, out);
        }
        self.write_aof(now, out);
        self.emit_stream(now, out);
        // An end that saves was asked for before the script began, which then only reads.
        self.check_ending(now, out);
    }
}
