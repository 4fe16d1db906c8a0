//! Rejects a request that has failed an admission check.

use super::admit::{self, AOF_WRITE_ERROR, CommandRejection, GateError};
use super::execute::{counted_command, end_asking};
use super::muting::arm_reply_skip;
use super::{Call, RequestContext};
use crate::node::Node;
use session::{Session, gate};
use wire::command::{Command, CommandId};
use wire::reply::Reply;

impl Node {
    /// Runs the admission checks in `demands`, and returns the first error.
    #[cold]
    pub(crate) fn check_gates(
        &self,
        spec: &Command,
        session: &Session,
        demands: u32,
    ) -> Result<(), CommandRejection> {
        // A command that is only being queued comes here too.
        let closed = session.closed_gates | self.active_gates | gate::PROTECTED;
        if closed & demands & !(gate::QUEUED | gate::ALL) == 0 {
            return Ok(());
        }
        let denied = self.config.admission.check(demands, session).err().map(GateError::Fixed);
        let refusal = || admit::refusal(session, self.active_gates, demands, self.reasons());
        match denied.or_else(refusal) {
            None => Ok(()),
            Some(GateError::Unavailable(admit::NOREPLICAS)) if self.expects_replica() => {
                Err(self.rejection(spec, GateError::Lossless))
            }
            Some(error) => Err(self.rejection(spec, error)),
        }
    }

    /// The rejection of a command by an admission check.
    pub(super) fn rejection(&self, spec: &Command, error: GateError) -> CommandRejection {
        use CommandRejection::{Error, Unavailable};
        match error {
            GateError::Fixed(text) => Error(text.into()),
            GateError::Subscribed => Error(gate::subscribed(spec)),
            GateError::Unavailable(text) => Unavailable(text.into()),
            GateError::AofWrite => {
                let why = self.files.aof().write_error().unwrap_or_default();
                Unavailable(format!("{AOF_WRITE_ERROR}{why}"))
            }
            GateError::Lossless => Unavailable(self.lossless_error(self.turn_began)),
        }
    }

    /// Sends the error for a rejected request, and aborts its transaction.
    #[cold]
    pub(crate) fn refuse(
        &mut self,
        session: &mut Session,
        call: &Call<'_>,
        refused: &CommandRejection,
        cx: &mut RequestContext<'_>,
    ) {
        arm_reply_skip(session);
        let spec = counted_command(call);
        let start = cx.buffer.len();
        let mut reply = Reply::new(cx.buffer, session.protocol);
        let error = refused.report_to(session);
        if spec.is_some_and(|spec| spec.id == CommandId::Exec) {
            self.end_transaction(session);
            match refused {
                CommandRejection::Error(_) | CommandRejection::Unavailable(_) => {
                    let why = error.strip_prefix("ERR ").unwrap_or(error);
                    let text = format!("EXECABORT Transaction discarded because of: {why}");
                    reply.error(&text);
                }
                CommandRejection::Redirect(_) | CommandRejection::Ask(_) => reply.error(error),
            }
        } else if self.clustering.is_some()
            && session.resumable.is_some()
            && session.transaction.queue.is_none()
            && spec.is_some_and(Command::is_script)
            && let Some(error) = refused.text_for_script()
        {
            reply.error(&error);
        } else {
            session.transaction.abort();
            reply.error(error);
        }
        // The tools that inspect such a server use no keys.
        let has_keys = spec.is_some_and(|spec| gate::demands(spec) & gate::KEYS != 0);
        if has_keys && matches!(refused, CommandRejection::Unavailable(_)) {
            self.disconnect_if_cut_off(session, cx.now.mono);
        }
        if let (CommandRejection::Ask(_), Some(clustering)) = (refused, &self.clustering) {
            session.written.commit = session.written.commit.max(clustering.commit_for_ask());
            // The redirect reveals that a key is missing.
            if self.confirms_reads() {
                self.await_confirmation(session);
            }
        }
        self.statistics.rejected(spec.map(|spec| spec.id), &cx.buffer[start..]);
        end_asking(None, session);
        self.mute(session, start, cx);
        if session.modes.replica {
            self.silence_replica(session, spec, start, cx);
        }
        cx.ticks = cx.out.ticks();
    }
}
