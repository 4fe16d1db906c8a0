//! Blocking commands (BLPOP, XREAD BLOCK and others): blocks clients and serves them when keys are
//! ready.

use super::{Call, RequestContext};
use crate::blocked::{BlockedClient, DbKey};
use crate::delayed_request::DelayedRequest;
use crate::node::Node;
use machine::{ConnId, Now, Out, Span};
use session::{Awaited, Requests, Session};
use std::collections::BTreeMap;
use wire::command::Command;
use wire::reply::Reply;

impl Node {
    /// Blocks the client and discards the provisional reply. Inside a transaction nothing blocks,
    /// and that reply stands. Returns whether the client blocked.
    pub(super) fn block(
        &mut self,
        spec: &'static Command,
        session: &mut Session,
        call: &Call<'_>,
        start: usize,
        cx: &mut RequestContext<'_>,
    ) -> bool {
        let Some(block) = self.data.block.take() else { return false };
        if session.transaction.running.is_some() {
            return false;
        }
        let args = call.request.args;
        let mut requests = Requests::default();
        block.with_request(args, |later| {
            requests.push(spec, later, if later == args { call.request.bodies } else { &[] });
        });
        let mut keys = BTreeMap::<DbKey, Vec<_>>::new();
        for (key, want) in args.get(block.keys).unwrap_or_default().iter().zip(block.wants) {
            keys.entry((Box::from(*key), session.db)).or_default().push(want);
        }
        let deadline = self.blocking.take_waited().unwrap_or_else(|| {
            (block.millis > 0).then(|| cx.now.mono + Span::millis(block.millis))
        });
        cx.buffer.truncate(start);
        let mut nothing = Vec::new();
        Reply::new(&mut nothing, session.protocol).null_array();
        session.waiting.begin_with(Awaited::Elements, args);
        let waiter = BlockedClient { requests, keys, timeout_reply: nothing, deadline };
        self.blocking.add(session.conn, waiter);
        self.update_key_event_filter();
        true
    }

    /// Serves clients blocked on keys that were written, unless a transaction or script is running.
    #[inline]
    pub(super) fn serve_ready(&mut self, session: &Session, cx: &mut RequestContext<'_>) {
        if self.blocking.is_ready()
            && session.transaction.running.is_none()
            && !self.scripting.holds_everything()
        {
            self.advance_clock(cx.out.ticks(), session, cx);
            self.serve_waiters(cx.now, cx.out);
            cx.ticks = cx.out.ticks();
        }
    }

    /// Re-runs the requests of clients blocked on keys that were written.
    #[cold]
    pub(crate) fn serve_waiters(&mut self, now: Now, out: &mut Out) {
        // Set aside the large values that belong to the current reply.
        let splices = std::mem::take(&mut self.data.splices);
        self.blocking.serve(true);
        while let Some((name, waiting)) = self.blocking.next_ready() {
            if self.scripting.paused().is_some()
                && self.scripting.holds(self.data.keyspace.hash(&name.0))
            {
                self.blocking.hold_key(name);
                continue;
            }
            let mut waiting = waiting.into_iter();
            while let Some(held) = self.next_served(&name, &mut waiting, now, out) {
                self.run_held(&held, Awaited::Elements, now, out);
            }
        }
        self.blocking.serve(false);
        self.data.splices = splices;
    }

    /// Returns the first of these clients that the key can serve. Removes the key if it has
    /// expired.
    fn next_served(
        &mut self,
        name @ (key, db): &DbKey,
        waiting: &mut impl Iterator<Item = ConnId>,
        now: Now,
        out: &Out,
    ) -> Option<DelayedRequest> {
        let (db_slot, hash) = (self.data.db_slot(*db, key), self.data.keyspace.hash(key));
        let mut data =
            self.data.at(db_slot, now, self.config.stamp(now), &self.config.memory.thresholds);
        let value = data.peek(hash, key).map(|entry| entry.view());
        let held = if value.is_some() || self.blocking.on_removal().contains_key(name) {
            waiting.find_map(|conn| {
                // An element that is popped for a disconnected client would be lost.
                let is_closing = self.sessions.get(conn).is_some_and(|session| session.closing);
                let is_gone = || is_closing || out.is_disconnected(conn);
                self.blocking.take_if_met(conn, name, value, now.wall.millis(), is_gone)
            })
        } else {
            None
        };
        if self.data.effects.changes() != 0 {
            self.commit(*db, &[], &[]);
        }
        held
    }
}
