//! Applies a FUNCTION command on a client port to all shards of a self-managing cluster.

use super::Member;
use crate::clustering::ClusterState;
use crate::node::Node;
use crate::request::RequestContext;
use crate::shared_libraries;
use authority::access::Operation;
use deployment::{LibraryScope, LibraryUpdate, Report};
use machine::{Now, Out};
use session::{Awaited, Session};

/// The sender.
impl Node {
    /// Sends a client's change to the other shards. The client's reply, which begins at
    /// `reply_start`, waits for them.
    pub(crate) fn share_libraries(
        &mut self,
        scope: LibraryScope,
        reply_start: usize,
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        self.member.get_mut().libraries.on_command(&scope);
        // If the command has only repeated another shard's change, that may not be committed yet.
        self.member.await_all_writes(session);
        // A proxy sends the command to all primaries itself, over connections that its other
        // clients use too.
        if session.modes.is_relayed || session.resumable.is_some() {
            return;
        }
        let changed = self.data.keyspace.functions.iter().filter(|(name, _)| scope.contains(name));
        let len = changed.map(|(_, text)| text.len()).sum();
        self.member.get_mut().libraries.distribute(scope, self.random.number());
        self.member.wake_manager();
        if session.transaction.running.is_none() {
            session.waiting.begin(Awaited::Settings);
            self.member.get_mut().libraries.hold(
                session.conn,
                cx.buffer.split_off(reply_start),
                len,
                cx.now.mono,
            );
        }
    }

    /// Sends the updates that are due, and answers the clients.
    pub(super) fn advance_libraries(&mut self, own: &Report, now: Now, out: &mut Out) {
        if !self.member.get().libraries.is_pending() {
            return;
        }
        let is_owner = self.is_member() && self.role.is_primary() && !own.cluster.slots.is_empty();
        if is_owner && self.may(Operation::MoveSlots(now.mono)) {
            let closed = own.cluster.slots.iter().filter(|slot| self.slot_pause.is_closed(*slot));
            let mut own = own.clone();
            own.cluster.slots = own.cluster.slots.without(&closed.collect());
            let Member { libraries, manager, .. } = self.member.get_mut();
            let texts = &self.data.keyspace.functions;
            libraries.send_updates(manager, &own, texts, self.random.number(), now.mono, out);
        }
        let replies = if is_owner {
            self.member.get_mut().libraries.take_replies(now.mono)
        } else {
            self.member.get_mut().libraries.abandon()
        };
        for (conn, reply) in replies {
            self.sessions.reply_deferred(conn, Awaited::Settings, &reply, out);
        }
    }
}

/// The recipient.
impl Node {
    /// Applies the update of another shard.
    ///
    /// # Errors
    /// Why the sender has to repeat it.
    pub(super) fn update_libraries(
        &mut self,
        update: &LibraryUpdate,
        session: &mut Session,
        now: Now,
    ) -> Result<(), &'static str> {
        let topology = self.clustering.as_ref().and_then(ClusterState::topology);
        // The target of a migration has got the libraries before the slots were closed.
        let is_served = |slot| {
            topology.is_some_and(|topology| topology.is_mine(slot))
                && !self.slot_pause.is_closed(slot)
        };
        if !update.slots.iter().all(is_served)
            || !self.may(Operation::MoveSlots(now.mono))
            || self.write_error().is_some()
        {
            return Err("ERR This server does not accept writes for those slots");
        }
        let libraries = &mut self.data.keyspace.functions;
        let changes = self.member.get_mut().libraries.accept(update, libraries);
        let changes = changes.ok_or("ERR This server has a later update")?;
        shared_libraries::apply(changes, libraries, &mut self.data.effects);
        // An earlier attempt may have made the change, and may not be committed yet.
        self.member.await_all_writes(session);
        Ok(())
    }
}
