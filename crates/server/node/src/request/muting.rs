//! Discards the replies that a connection must not get: after CLIENT REPLY, or on a replica's link.

use super::RequestContext;
use crate::node::Node;
use machine::Level;
use session::{Replies, Session};
use wire::command::Command;

impl Node {
    /// Discards the reply if CLIENT REPLY suppresses it.
    pub(super) fn mute(
        &mut self,
        session: &mut Session,
        start: usize,
        cx: &mut RequestContext<'_>,
    ) {
        match session.modes.replies {
            Replies::All | Replies::SkipNext => {}
            Replies::None => self.discard_reply(start, cx),
            // The reply to skip is still pending.
            Replies::Skip if session.waiting.is_on() && cx.buffer.len() == start => {}
            Replies::Skip => {
                self.discard_reply(start, cx);
                session.modes.replies = Replies::All;
                session.set_gates();
            }
        }
    }

    pub(crate) fn discard_reply(&mut self, start: usize, cx: &mut RequestContext<'_>) {
        cx.buffer.truncate(start);
        self.data.splices.retain(|splice| splice.at <= start);
    }

    /// Disconnects a replica whose command produced a reply, which would corrupt its replication
    /// stream.
    pub(super) fn silence_replica(
        &mut self,
        session: &mut Session,
        spec: Option<&Command>,
        start: usize,
        cx: &mut RequestContext<'_>,
    ) {
        let Some(reply) = cx.buffer.get(start..).filter(|reply| !reply.is_empty()) else {
            return;
        };
        let name = spec.map_or(String::from("NULL"), |spec| spec.full_name().to_string());
        if reply[0] == b'-' {
            self.statistics.unexpected += 1;
            let reply = String::from_utf8_lossy(reply).trim_end().to_string();
            cx.out.log(
                Level::Warning,
                format_args!(
                    "== CRITICAL == This master is sending an error to its replica: '{reply}' \
                     after processing the command '{name}'"
                ),
            );
        }
        let client_info = format!("id={} addr={}", session.id, session.remote());
        cx.out.log(
            Level::Warning,
            format_args!(
                "Replica generated a reply to command '{name}', disconnecting it: {client_info}"
            ),
        );
        self.discard_reply(start, cx);
        session.closing = true;
        cx.out.close(session.conn);
    }
}

/// After CLIENT REPLY SKIP, marks the current reply as the one to skip.
pub(super) fn arm_reply_skip(session: &mut Session) {
    if session.modes.replies == Replies::SkipNext {
        session.modes.replies = Replies::Skip;
    }
}
