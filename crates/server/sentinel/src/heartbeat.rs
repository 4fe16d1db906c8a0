//! The heartbeats by which a Holdfast primary knows that its Sentinels still reach it.

use crate::group::{Group, Member};
use machine::{Instant, Out, Span};
use wire::sentinel::Heartbeat;

/// A quarter of the silence after which the primary stops accepting writes.
const PERIOD: Span = Span::millis(500);

impl Group {
    /// Sends the primary a heartbeat, if one is due. It goes on the Pub/Sub connection, where no
    /// paused command can delay it.
    pub(crate) fn send_heartbeat(&mut self, now: Instant, out: &mut Out) {
        // Once another server has been promoted, the old primary must not resume its writes.
        let is_replaced = !self.address().is_same(&self.primary.address);
        if is_replaced || now.since(self.primary.heartbeat_sent) < PERIOD {
            return;
        }
        let count = |number| u8::try_from(number).unwrap_or(u8::MAX);
        let heartbeat =
            Heartbeat { voters: count(self.voters()), votes_needed: count(self.votes_needed()) };
        let Some((settings, server)) = self.settings_and_server(&Member::Primary) else { return };
        server.heartbeat_sent = now;
        // In lossless mode, the primary has a lease instead.
        if server.text.contains("\nholdfast_version:") && server.info.lossless.is_none() {
            server.link.send_on_channel(&[settings.name("PING"), &heartbeat.to_string()], out);
        }
    }
}
