//! Whom we follow: as a replica by command, to hand our role over, or to get back what we lost.

use crate::handover::{self, Request};
use crate::node::Node;
use crate::stream::new_id;
use crate::waiting::hold;
use front::Awaited;
use machine::{Action, Level, Now, Out};
use replication::Target;

impl Node {
    /// Becomes a replica of `target`; the data stays until a snapshot has come whole.
    pub(crate) fn follow(&mut self, target: Target, now: Now, out: &mut Out) {
        self.prepare_link(target, now, out);
        self.defer_to_primary(now, out);
        self.tick_link(now, out);
    }

    /// Takes the role of a replica of `target`. The link connects at its next tick.
    pub(super) fn prepare_link(&mut self, target: Target, now: Now, out: &mut Out) {
        // What a transaction did before belongs to the history that ends here.
        self.stream.end_transaction();
        self.following.end(now.mono, out);
        self.waits.end_all(&mut self.statistics, out);
        match self.pause.is_asked() {
            true => self.postpone_waiters(),
            false => self.blocking.end_all((&mut self.sessions, &mut self.statistics), out),
        }
        self.pause.demote();
        self.stream.take_up_restored(self.serving.replicas().is_empty());
        self.keep_stream();
        self.data.effects.record(false);
        out.act(Action::LogAs { role: 'S' });
        self.following.begin(target, self.random.number(), now.mono);
        self.adjust_oom(out);
    }

    /// Has those who wait for elements wait for the end of a pause, like those who come now.
    /// Whoever has asked for it may send them elsewhere before they are refused.
    fn postpone_waiters(&mut self) {
        for held in self.blocking.take_all() {
            let Some(session) = self.sessions.get_mut(held.conn) else { continue };
            let (_, args, _) = held.requests.get(0);
            session.waiting.begin_with(Awaited::Pause, &args);
            session.waiting.end(Awaited::Elements);
            self.pause.postpone(held);
        }
    }

    /// Becomes a primary, in a history of its own that goes on from here; `whose` is for the log.
    pub(crate) fn promote(&mut self, whose: &str, now: Now, out: &mut Out) {
        if !self.following.is_on() {
            return;
        }
        self.files.aof_mut().flush_local(&self.stream, out);
        self.following.end(now.mono, out);
        out.act(Action::LogAs { role: 'M' });
        self.adjust_oom(out);
        // Our own replicas learn the new name when they ask again.
        self.serving.drop_all(out);
        let id = new_id(&mut self.random);
        self.stream.branch(id);
        self.data.effects.record(self.stream.is_kept());
        out.log(
            Level::Notice,
            format_args!("MASTER MODE enabled ({whose}). New replication ID is {id}"),
        );
        self.update_record(now, out);
    }
}

/// FAILOVER.
impl Node {
    /// Begins to hand the role over, or gives that up.
    pub(crate) fn begin_handover(
        &mut self,
        words: &[&[u8]],
        now: Now,
        out: &mut Out,
    ) -> Result<(), &'static str> {
        if self.clustering.is_some() {
            return Err("ERR FAILOVER not allowed in cluster mode.");
        }
        if let [word] = words
            && word.eq_ignore_ascii_case(b"abort")
        {
            if !self.handover.is_on() {
                return Err("ERR No failover in progress.");
            }
            self.abort_handover("Failover manually aborted", now, out);
            return Ok(());
        }
        let request = Request::parse(words)?;
        if self.handover.is_on() {
            return Err("ERR FAILOVER already in progress.");
        }
        if self.following.is_on() {
            return Err("ERR FAILOVER is not valid when server is a replica.");
        }
        self.handover.begin(&request, (&self.serving, &self.sessions), now.mono, out)?;
        self.pause.hold(hold::FAILOVER, true);
        Ok(())
    }

    /// At a turn's end: whether the role can be handed over, or time is up.
    pub(crate) fn check_handover(&mut self, now: Now, out: &mut Out) {
        let replicas = (&self.serving, &self.sessions);
        let deed = self.handover.check(self.stream.end(), replicas, now.mono, out);
        self.hand_over_role(deed, now, out);
    }

    /// The link's other end does not let us have its stream; whether because it is a primary
    /// already.
    pub(super) fn rejected(&mut self, primary: bool, now: Now, out: &mut Out) {
        self.following.abandon_snapshot(out);
        let deed = self.handover.rejected(primary);
        self.hand_over_role(deed, now, out);
    }

    fn hand_over_role(&mut self, deed: handover::Deed, now: Now, out: &mut Out) {
        match deed {
            handover::Deed::Wait => {}
            handover::Deed::Hand(target) => self.follow(target, now, out),
            handover::Deed::Abort(why) => self.abort_handover(why, now, out),
        }
    }

    /// Gives a handover up. What had been handed over is taken back.
    fn abort_handover(&mut self, why: &str, now: Now, out: &mut Out) {
        let handed = self.handover.abort(why, out);
        self.pause.hold(hold::FAILOVER, false);
        if handed {
            self.promote("user request", now, out);
        }
    }

    /// Our primary lets us have its stream. If we made it one, that is done.
    pub(super) fn accepted_by_primary(&mut self) {
        if self.handover.done() {
            self.pause.hold(hold::FAILOVER, false);
        }
    }
}
