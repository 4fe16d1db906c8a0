//! Requests that wait for a check: the scripts of SENTINEL SET must exist, and the host name of
//! SENTINEL MONITOR must resolve. A typing error is reported now, not when the primary is down.

use crate::monitor::MonitorRequest;
use crate::sentinel::Sentinel;
use crate::set::Outcome;
use machine::{Action, ConnId, Out, Ticket};
use session::Awaited;

/// A SENTINEL SET and its scripts that remain to be checked.
struct Check {
    ticket: Ticket,
    conn: ConnId,
    words: Vec<Vec<u8>>,
    left: Vec<(&'static str, String)>,
}

/// The checks in progress.
#[derive(Default)]
pub(crate) struct Checks {
    all: Vec<Check>,
    pub(crate) monitors: Vec<MonitorRequest>,
}

impl Checks {
    /// Starts checking that a request's scripts exist. The client waits meanwhile.
    pub(crate) fn begin(
        &mut self,
        conn: ConnId,
        words: &[&[u8]],
        left: Vec<(&'static str, String)>,
        out: &mut Out,
    ) {
        let words = words.iter().map(|word| word.to_vec()).collect();
        self.ask(Check { ticket: out.ticket(), conn, words, left }, out);
    }

    fn ask(&mut self, check: Check, out: &mut Out) {
        let path = check.left.last().map(|(_, path)| path.clone()).unwrap_or_default();
        out.act(Action::Probe { ticket: check.ticket, path });
        self.all.push(check);
    }

    /// Cancels the requests of a closed connection.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.monitors.retain(|request| request.conn != conn);
        for check in self.all.iter_mut().filter(|check| check.conn == conn) {
            check.conn = ConnId(u32::MAX);
        }
    }
}

impl Sentinel {
    /// Handles the result of a script check. Returns false if `ticket` does not belong to one.
    pub(crate) fn script_checked(&mut self, ticket: Ticket, found: bool, out: &mut Out) -> bool {
        let all = &mut self.checks.all;
        let Some(index) = all.iter().position(|check| check.ticket == ticket) else { return false };
        let mut check = all.swap_remove(index);
        let kind = check.left.pop().map(|(kind, _)| kind).unwrap_or_default();
        if check.conn == ConnId(u32::MAX) {
            return true;
        }
        if found && !check.left.is_empty() {
            check.ticket = out.ticket();
            self.checks.ask(check, out);
            return true;
        }
        let words: Vec<&[u8]> = check.words.iter().map(Vec::as_slice).collect();
        let outcome = if found {
            self.change_group(&words, true, out)
        } else {
            Outcome::Refused(format!("ERR {kind} script seems non existing or non executable"))
        };
        match outcome {
            Outcome::Refused(text) => self.refuse_checked(check.conn, &text, out),
            _ => self.confirm_checked(check.conn, out),
        }
        true
    }

    /// Replies with an error to a request that waited for a check.
    pub(crate) fn refuse_checked(&mut self, conn: ConnId, error: &str, out: &mut Out) {
        let reply = format!("-{error}\r\n");
        self.sessions.reply_deferred(conn, Awaited::Directory, reply.as_bytes(), out);
    }

    /// Replies OK to such a request, once its change is saved.
    pub(crate) fn confirm_checked(&mut self, conn: ConnId, out: &mut Out) {
        if let Some(session) = self.sessions.get_mut(conn) {
            session.waiting.begin(Awaited::Rewrite);
        }
        self.state.hold(conn, b"+OK\r\n".to_vec(), true);
        self.sessions.end_wait(conn, Awaited::Directory, out);
    }
}
