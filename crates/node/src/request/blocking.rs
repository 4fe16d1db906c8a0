//! Requests that wait for elements, and those that bring them.

use super::{Call, Visit};
use crate::node::Node;
use crate::waiting::{Name, Waiter};
use front::{Awaited, Requests, Session};
use machine::{Now, Out, Span};
use store::value::Kind;
use wire::command::Command;
use wire::reply::Reply;

impl Node {
    /// Keeps a request until there is something for it, and takes its reply back. Within a
    /// transaction nobody waits: there the reply holds. Whether it waits.
    pub(super) fn block(
        &mut self,
        row: &'static Command,
        session: &mut Session,
        call: &Call<'_>,
        start: usize,
        visit: &mut Visit<'_>,
    ) -> bool {
        let Some(block) = self.data.block.take() else { return false };
        if session.transaction.running.is_some() {
            return false;
        }
        let args = call.request.args;
        let mut requests = Requests::default();
        requests.push(row, args, call.request.bodies);
        let keys = args.get(block.keys).unwrap_or_default();
        let keys = keys.iter().map(|key| (Box::from(*key), session.db)).collect();
        let deadline = self.blocking.take_waited().unwrap_or_else(|| {
            (block.millis > 0).then(|| visit.now.mono + Span::millis(block.millis))
        });
        visit.buffer.truncate(start);
        let mut nothing = Vec::new();
        Reply::new(&mut nothing, session.protocol).null_array();
        session.waiting.begin_with(Awaited::Elements, args);
        let waiter = Waiter { requests, keys, kind: block.kind, nothing, deadline };
        self.blocking.add(session.conn, waiter);
        self.derive_listening();
        true
    }

    /// Runs anew what waits for keys that were written to, unless that is within a transaction or
    /// beside a script.
    #[inline]
    pub(super) fn serve_ready(&mut self, session: &Session, visit: &mut Visit<'_>) {
        if self.blocking.is_ready()
            && session.transaction.running.is_none()
            && self.scripting.paused().is_none()
        {
            self.serve_waiters(visit.now, visit.out);
            if self.stages.clock {
                visit.ticks = visit.out.ticks();
            }
        }
    }

    /// Runs anew what waits for keys that were written to.
    #[cold]
    pub(crate) fn serve_waiters(&mut self, now: Now, out: &mut Out) {
        // Large values in the reply at hand wait for their place meanwhile.
        let splices = std::mem::take(&mut self.data.splices);
        self.blocking.serve(true);
        while let Some((name, waiting)) = self.blocking.next_ready() {
            for conn in waiting {
                let Some(kind) = self.kind_of(&name, now) else { break };
                if let Some(held) = self.blocking.take(conn, kind) {
                    self.run_held(&held, Awaited::Elements, now, out);
                }
            }
        }
        self.blocking.serve(false);
        self.data.splices = splices;
    }

    /// What a key holds. If its time has come, it goes.
    fn kind_of(&mut self, (key, db): &Name, now: Now) -> Option<Kind> {
        let (place, hash) = (self.data.place(*db, key), self.data.keyspace.hash(key));
        let when = (now, self.config.stamp(now));
        let mut data = self.data.at(place, when, &self.config.memory.thresholds);
        let kind = data.peek(hash, key).map(|entry| entry.view().kind());
        if self.data.effects.changes() != 0 {
            self.commit(*db, &[], &[]);
        }
        kind
    }
}
