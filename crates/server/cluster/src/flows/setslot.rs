//! The way of a CLUSTER SETSLOT: it waits for the lease and for the
//! [source](crate::ownership::Handoffs), then until the replicas have its note, and then runs.
//! Without replicas the note is appended afterwards.

use crate::NodeId;
use crate::announcer::Deferred;
use crate::cluster::Cluster;
use crate::command::{Command, CommandResult, ok, slot_number};
use crate::members::{Member, MemberKey};
use crate::message::{DataPlaneState, ToNode};
use crate::ownership::{
    Assignment, MAY_BE_REPLACED, Readiness, Release, SetSlot, SetSlotAction, Verdict, Waiting,
};
use crate::rule::Rule;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use machine::{Level, Now, Out};
use wire::bus::{Body, Handoff, Header, SlotSet, flag};

/// Waiting.
impl Cluster {
    /// Handles any command from the data plane.
    pub(crate) fn handle_command(&mut self, now: Now, command: Command, out: &mut Out) {
        let request = self.valid_setslot(&command).filter(|_| self.rules.applies(Rule::Release));
        self.advance(
            now,
            Waiting::new(command, request, &self.slots, &self.members, now.mono),
            out,
        );
    }

    /// Runs or refuses the waiting commands that are decided, and asks the sources of the others.
    pub(crate) fn resume_waiting(&mut self, now: Now, out: &mut Out) {
        for waiting in self.handoffs.take_waiting() {
            self.advance(now, waiting, out);
        }
        for (source, slots) in self.handoffs.due_requests(now.mono) {
            self.send_handoff(source, Handoff::Request, slots, out);
        }
    }

    fn advance(&mut self, now: Now, waiting: Waiting, out: &mut Out) {
        let Some(request) = self.valid_setslot(waiting.command()) else {
            return self.run_command(now, waiting.command(), false, out);
        };
        let readiness = Readiness {
            now: now.mono,
            timeout: self.config.timeout(),
            may_have_successor: self.may_have_successor(now),
            unsaved_file: self.storage.failing.then_some(&self.config.config_file),
        };
        match waiting.verdict(request, &readiness, &self.slots, &self.members) {
            Verdict::Run => self.replicate_and_run(now, waiting.into_command(), out),
            Verdict::Wait => self.handoffs.hold(waiting),
            Verdict::Refuse(why) => self.refuse_command(waiting.command().number, &why),
        }
    }

    fn refuse_command(&mut self, number: u64, why: &str) {
        self.after_apply_only(Deferred::Reply(number, format!("-ERR {why}\r\n").into_bytes()));
    }

    /// The arguments of a command, if it is a SETSLOT that is valid now.
    pub(crate) fn valid_setslot(&self, command: &Command) -> Option<SetSlot> {
        let arguments = command.setslot().filter(|_| self.has_begun())?;
        self.validate_setslot(arguments, command.held.keys_in_slot).ok()
    }

    /// Whether a command is a SETSLOT that would have to wait for the lease.
    pub(crate) fn lacks_lease_for(&self, now: Now, command: &Command) -> bool {
        self.valid_setslot(command)
            .is_some_and(|request| request.needs_lease(&self.slots, &self.members))
            && self.may_have_successor(now)
    }

    fn validate_setslot(&self, words: &[Vec<u8>], keys: u64) -> Result<SetSlot, String> {
        if self.members.me().is_replica() {
            return Err("Please use SETSLOT only with masters.".into());
        }
        if self.is_recovering() {
            // The local keys may be stale.
            return Err("I have just started and do not know yet whether a replica has newer \
                        data. Try again in a moment."
                .into());
        }
        match self.slots.parse_setslot(words, &self.members)? {
            SetSlot { slot, action: SetSlotAction::Node(key) }
                if keys > 0
                    && key != self.members.my_key()
                    && self.slots.is_mine(slot, &self.members) =>
            {
                Err(format!(
                    "Can't assign hashslot {slot} to a different node while I still hold keys for \
                     this hash slot."
                ))
            }
            request => Ok(request),
        }
    }
}

/// Replicating and running.
impl Cluster {
    fn replicate_and_run(&mut self, now: Now, command: Command, out: &mut Out) {
        if command.held.no_replicas {
            self.run_command(now, &command, false, out);
            // For a replica that connects before the topology shows it.
            return self.note_slot(&command.words[1], out);
        }
        let text = String::from_utf8_lossy(&command.words[1..].join(&b' ')).to_ascii_lowercase();
        self.send_to_data_plane(ToNode::Note { number: command.number, text }, out);
        self.handoffs.await_note(command);
    }

    /// Runs or refuses a command once its note is committed or has failed.
    pub(crate) fn noted(
        &mut self,
        now: Now,
        number: u64,
        committed: bool,
        kept: bool,
        out: &mut Out,
    ) {
        let Some(command) = self.handoffs.take_noted(number) else { return };
        let request = self.validate_setslot(&command.words[1..], command.held.keys_in_slot);
        // The lease may have ended while the command waited for the replicas.
        let is_late = |request: &SetSlot| {
            request.gains(&self.slots, &self.members) && self.may_have_successor(now)
        };
        let is_safe = committed && !request.as_ref().is_ok_and(is_late);
        match request.map(|request| request.action) {
            Ok(SetSlotAction::Migrating(_) | SetSlotAction::Node(_)) if !is_safe => {
                self.note_slot(&command.words[1], out);
                return self.refuse_command(number, MAY_BE_REPLACED);
            }
            Err(why) if self.members.me().is_primary() => {
                // The state has changed meanwhile, so the command will be refused.
                out.log(Level::Notice, format_args!("Reverting a replicated SETSLOT: {why}"));
                self.note_slot(&command.words[1], out);
            }
            _ => {}
        }
        // A replica's copy of the note counts only if that replica would take over.
        let kept = kept && self.members.my_replicas().all(|replica| !replica.is(flag::NO_FAILOVER));
        self.run_command(now, &command, kept, out);
    }

    /// CLUSTER SETSLOT. `keys` is the number of keys in the slot; the data plane blocks the slot
    /// until the reply.
    pub(crate) fn set_slot(
        &mut self,
        now: Now,
        words: &[Vec<u8>],
        keys: u64,
        out: &mut Out,
    ) -> CommandResult {
        if self.slots.repeats_last_release(words, &self.members) {
            return ok();
        }
        let request = self.validate_setslot(words, keys)?;
        self.rules.assert(Rule::NoEpochWhenReplaced, || {
            !(request.gains(&self.slots, &self.members) && self.may_have_successor(now))
        });
        let may_change_shard = self.config.migration_barrier.is_some();
        match self.slots.set_slot(request, keys > 0, may_change_shard, &mut self.members) {
            Assignment::Moved { is_last } => {
                self.slot_moved(now);
                if is_last {
                    self.follow_next_primary(now, out);
                }
            }
            Assignment::Taken if self.epochs.bump(&mut self.members, out) => {
                let text = "configEpoch updated after importing slot";
                out.log(Level::Warning, format_args!("{text} {}", request.slot));
            }
            Assignment::Taken | Assignment::Unchanged => {}
        }
        ok()
    }

    /// Replicates the SETSLOTs of a transaction after it has run.
    pub(crate) fn note_done(&mut self, commands: &[(Vec<Vec<u8>>, DataPlaneState)], out: &mut Out) {
        for (words, _) in commands {
            if let [name, slot, ..] = &words[..]
                && name.eq_ignore_ascii_case(b"setslot")
            {
                self.note_slot(slot, out);
            }
        }
    }

    fn note_slot(&mut self, word: &[u8], out: &mut Out) {
        if let Ok(slot) = slot_number(word) {
            self.note_state(slot, out);
        }
    }

    /// Replicates the current migration state of a slot.
    pub(crate) fn note_state(&mut self, slot: u16, out: &mut Out) {
        let text = self.slots.note(slot, &self.members);
        self.send_to_data_plane(ToNode::Note { number: 0, text }, out);
    }
}

/// The packets between target and source.
impl Cluster {
    /// Handles a packet about `slots`.
    pub(crate) fn handle_handoff(
        &mut self,
        now: Now,
        from: MemberKey,
        header: &Header,
        step: Handoff,
        slots: &SlotSet,
        out: &mut Out,
    ) {
        if step == Handoff::Request {
            return self.release(now, from, slots, out);
        }
        self.handoffs.on_answer(from, step, slots, &header.slots, &self.members);
        self.resume_waiting(now, out);
        for slot in slots.iter().filter(|_| step == Handoff::Released) {
            if self.slots.imports_from(slot, self.members.known(from).id()) {
                self.assign_internally(now, slot, self.members.me().id(), out);
            }
        }
    }

    fn release(&mut self, now: Now, target: MemberKey, slots: &SlotSet, out: &mut Out) {
        let (id, mut declined) = (self.members.known(target).id(), SlotSet::default());
        for slot in slots.iter() {
            match self.slots.release(slot, id, &self.members) {
                Release::Done => {}
                Release::Assign => self.assign_internally(now, slot, id, out),
                Release::Declined => _ = declined.insert(slot),
            }
        }
        if !declined.is_empty() {
            self.send_handoff(target, Handoff::Declined, declined, out);
        }
    }

    fn assign_internally(&mut self, now: Now, slot: u16, owner: NodeId, out: &mut Out) {
        if let Some(waiting) = self.handoffs.assignment(slot, owner, &self.members, now.mono) {
            self.advance(now, waiting, out);
        }
    }

    /// Tells targets of the released slots that the data plane no longer serves.
    pub(crate) fn announce_released(&mut self, now: Now, out: &mut Out) {
        for (target, slots) in self.slots.due_releases(|| self.announcer.slots(), now.mono) {
            self.rules
                .assert(Rule::Release, || slots.intersection(&self.announcer.slots()).is_empty());
            if let Some(target) = self.members.key(target) {
                self.send_handoff(target, Handoff::Released, slots, out);
            }
        }
    }

    fn send_handoff(&mut self, to: MemberKey, step: Handoff, slots: SlotSet, out: &mut Out) {
        let receiver = self.members.get(to).filter(|member| member.boot.is_some());
        if let Some(conn) = receiver.and_then(Member::conn) {
            let config_epoch = self.members.me().config_epoch();
            self.send(conn, &self.packet(Body::Handoff { step, config_epoch, slots }), out);
        }
    }
}
