//! Computes the longest command of a transaction in the background, before the transaction runs.
//!
//! EXEC then runs as usual, and that command installs its result as a long write does. See
//! docs/internals/long-requests.md.

use super::prefetch::Lookahead;
use super::{Call, RequestContext};
use crate::node::Node;
use session::{Awaited, Requests, Session};
use std::collections::BTreeSet;
use store::command::{Cost, Handler, Method, Request};
use wire::command::{self, Command, CommandId, Group, flag, key_positions};

/// A queued command that can be computed before the commands in front of it.
struct LongCommand {
    index: usize,
    handler: Handler,
    cost: Cost,
}

impl Node {
    /// Returns true if the session's EXEC has to wait, and will run again.
    #[inline(never)]
    pub(super) fn divert_long_transaction(
        &mut self,
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) -> bool {
        if self.long_writes.is_resuming() || !self.may_defer_reply(session) {
            return false;
        } else if self.await_queued_indexes(session, cx) {
            return true;
        }
        let Some(LongCommand { index, handler, cost }) = self.longest_command(session, cx) else {
            return false;
        };
        let exec = command::get(CommandId::Exec);
        let call = self.queued_call(exec, session.db, &[b"EXEC"]);
        let request = self.keep_before_end(exec, session, &call, Awaited::LongWrite, cx.out);
        let queue = session.transaction.queue.as_ref().expect("the queue has a long command");
        let (spec, args, _) = queue.requests.get(index);
        let call = self.queued_call(spec, session.db, &args);
        self.begin_long_write(request, (spec, handler, cost), session, &call, cx);
        true
    }

    fn longest_command(
        &mut self,
        session: &Session,
        cx: &RequestContext<'_>,
    ) -> Option<LongCommand> {
        let requests = &session.transaction.queue.as_ref()?.requests;
        let mut longest: Option<LongCommand> = None;
        for index in 0..requests.len() {
            let (spec, args, _) = requests.get(index);
            let dispatch = self.specs[spec.id as usize];
            // Another kind of command may change the database or the protocol, or yield. And the
            // second run would not wait for the index of a query.
            let handler = dispatch.handler.filter(|_| spec.group != Group::Search)?;
            let Some(estimate) = dispatch.estimator_for(&args) else { continue };
            let Lookahead { hash, db_slot, .. } = self.look_ahead_as(spec, session.db, &args);
            let data = self.data.at(db_slot, cx.now, cx.stamp, &self.config.memory.thresholds);
            if let Some(cost) = estimate(&data, &Request { args: &args, hash, bodies: &[] })
                && matches!(cost.method, Method::FrozenRead | Method::FrozenWrite)
                && self.is_long_write(cost, &args)
                && longest.as_ref().is_none_or(|longest| cost.elements > longest.cost.elements)
                && self.refusal_of_cost(cost, session, cx.out).is_none()
            {
                longest = Some(LongCommand { index, handler, cost });
            }
        }
        longest.filter(|longest| !follows_write(requests, longest.index))
    }

    pub(super) fn queued_call<'a>(
        &self,
        spec: &'static Command,
        db: u32,
        args: &'a [&'a [u8]],
    ) -> Call<'a> {
        let Lookahead { hash, db_slot, .. } = self.look_ahead_as(spec, db, args);
        let request = Request { args, hash, bodies: &[] };
        Call { spec: Some(spec), request, slot: db_slot.slot(), raw: &[] }
    }
}

/// Whether an earlier write names a key of this command, and would make its result invalid.
fn follows_write(requests: &Requests, index: usize) -> bool {
    let keys_of = |(spec, args, _): (&Command, Vec<_>, _)| {
        key_positions(spec, &args).into_iter().map(move |key| args[key.index])
    };
    let own = BTreeSet::from_iter(keys_of(requests.get(index)));
    let earlier = (0..index).map(|index| requests.get(index));
    let mut written = earlier.filter(|(spec, ..)| spec.flags.has(flag::WRITE)).flat_map(keys_of);
    written.any(|key| own.contains(key))
}
