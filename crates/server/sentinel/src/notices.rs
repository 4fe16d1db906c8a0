//! The [notices](wire::sentinel) that a Holdfast server publishes on its own hello channel.

use crate::failover::select_replica;
use crate::group::{Group, Member};
use crate::link::{MAX_PENDING, Owner, Request};
use crate::sentinel::Sentinel;
use machine::{Instant, Level, Out};
use wire::sentinel::{ELECTION_NOTICE, FAILOVER_NOTICE, SHUTDOWN_NOTICE, STANDING_NOTICE};

impl Sentinel {
    /// Handles a message on a server's hello channel, if it is a notice.
    pub(crate) fn handle_notice(
        &mut self,
        owner: &Owner,
        text: &[u8],
        now: Instant,
        out: &mut Out,
    ) {
        let (Owner::Server(name, member), Ok(text)) = (owner, str::from_utf8(text)) else { return };
        if let Some(id) = text.strip_prefix(FAILOVER_NOTICE) {
            if *member == Member::Primary {
                self.hold_route(name, out);
            }
            if *member == Member::Primary && self.settings.id.get(..8) == Some(id) {
                self.with_group(name, |sentinel, group| sentinel.replace_stopping(group, now, out));
            }
            return;
        }
        let Some(group) = self.groups.get_mut(name) else { return };
        let Some((settings, server)) = group.settings_and_server(member) else { return };
        if text == SHUTDOWN_NOTICE {
            server.link.shuts_down = true;
        } else if [ELECTION_NOTICE, STANDING_NOTICE].contains(&text)
            && server.link.pending() < MAX_PENDING
        {
            // Any client can publish a notice, so INFO has to confirm it.
            server.has_announced_election |= text == ELECTION_NOTICE;
            server.link.send(&[settings.name("INFO")], Request::Info, out);
        }
    }

    /// Starts a coordinated failover of a primary that is shutting down. If this Sentinel cannot,
    /// the primary asks another.
    fn replace_stopping(&mut self, group: &mut Group, now: Instant, out: &mut Out) {
        let is_able = group.failover.is_none() && self.exit_by.is_none() && !self.timer.is_tilted();
        if is_able && select_replica(group, &self.periods, now).is_some() {
            let name = &group.name;
            let text =
                format_args!("The primary of '{name}' is shutting down and requests a failover");
            out.log(Level::Warning, text);
            self.start_failover(group, true, now, out);
            if let Some(failover) = &mut group.failover {
                failover.coordinated = true;
            }
            self.timer.wake(now);
        }
    }
}
