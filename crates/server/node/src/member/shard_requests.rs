//! Answers the commands that wait for the witnesses or for the state file.

use crate::lossless_mode::{Answer, Goal, Request, supersession_reason};
use crate::node::Node;
use machine::{Level, Now, Out};
use session::Awaited;

impl Node {
    /// Answers the commands that can no longer succeed.
    pub(super) fn check_requests(&mut self, now: Now, out: &mut Out) {
        if self.member.get().lossless.protocol().electing().is_none() {
            let requests = self.member.get_mut().lossless.take_requests(Goal::is_election);
            let why = if let Some(cause) = self.member.mode().supersession() {
                supersession_reason(cause)
            } else if self.member.is_enrolled() && !self.role.is_replica() {
                "the witnesses already have a shard with this node. See INFO replication"
            } else {
                "the election was interrupted"
            };
            self.fail_requests(requests, why, out);
        }
        for request in self.member.get_mut().lossless.take_expired_requests(now.mono) {
            let why = if matches!(request.answer, Answer::Record) {
                "this server has not saved its files in time. It may still take effect"
            } else {
                "the witnesses did not confirm the change in time. It may still take effect"
            };
            self.fail_requests(vec![request], why, out);
        }
    }

    pub(super) fn complete_requests(&mut self, requests: Vec<Request>, now: Now, out: &mut Out) {
        self.member.get_mut().lossless.check_lease(now.mono);
        for Request { conn, answer, .. } in requests {
            let Some(conn) = conn else { continue };
            match answer {
                Answer::Status | Answer::Record => {
                    let record = self.member.record();
                    let record = record.filter(|_| matches!(answer, Answer::Record));
                    let reply = record.map_or("+OK\r\n".into(), |record| format!("+{record}\r\n"));
                    self.sessions.reply_deferred(conn, Awaited::Witnesses, reply.as_bytes(), out);
                }
                Answer::None => self.sessions.end_wait(conn, Awaited::Witnesses, out),
                Answer::Run(request) => self.run_held(&request, Awaited::Witnesses, now, out),
            }
        }
    }

    pub(super) fn fail_requests(&mut self, requests: Vec<Request>, why: &str, out: &mut Out) {
        for Request { conn, goal, answer, .. } in requests {
            let text =
                self.member.get().lossless.explain(&format!("{} {why}", error_prefix(&goal)));
            out.log(Level::Warning, format_args!("{text}"));
            let Some(conn) = conn else { continue };
            match answer {
                Answer::None => self.sessions.end_wait(conn, Awaited::Witnesses, out),
                Answer::Status | Answer::Record | Answer::Run(_) => {
                    let reply = format!("-ERR {text}\r\n");
                    self.sessions.reply_deferred(conn, Awaited::Witnesses, reply.as_bytes(), out);
                }
            }
        }
    }
}

fn error_prefix(goal: &Goal) -> &'static str {
    match goal {
        Goal::Promotion(_) => "Cannot promote this node:",
        Goal::Shard => "Cannot take a slot, as founding a lossless shard needs all witnesses:",
        Goal::Generation(_) | Goal::SavedGeneration => "Cannot enter the generation:",
    }
}
