//! The end of a slot migration: the target takes a slot only after the source has released it.
//!
//! Redis lets the target claim the slot on SETSLOT NODE, with an epoch that it believes to be the
//! highest. Until the source receives that claim, both own the slot. Between Holdfast nodes:
//!
//! 1. The target holds the command back and sends [`Handoff::Request`].
//! 2. The source runs SETSLOT NODE itself, so that its replicas learn of it.
//! 3. The source sends [`Handoff::Released`] with its epoch, and repeats it until the target claims
//!    the slot. It does the same when a tool tells the source first, so a tool that dies between
//!    its two commands leaves no slot without an owner.
//! 4. The target runs SETSLOT NODE, with an epoch above the source's.
//!
//! The target acts alone, as in Redis, if the source is marked as failed, does not know these
//! messages, or still owns the slot and is not migrating it to the target.
//!
//! A primary that may have been replaced changes no ownership: a new epoch would make its stale
//! claim win over its successor's.

use crate::NodeId;
use crate::announce::Deferred;
use crate::cluster::Cluster;
use crate::members::{Member, MemberKey};
use crate::message::DataPlaneState;
use crate::setslot_replication::Command;
use crate::slot_migration::SetSlotAction;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::mem;
use machine::{Instant, Now, Out, Span};
use wire::bus::{Body, Handoff, SlotSet, flag};

/// Between repetitions of a message that has had no effect.
const REPEAT: Span = Span::millis(250);
/// How long a command waits for the lease.
const LEASE_TIMEOUT: Span = Span::secs(3);
/// Commands that this node gives itself have numbers above those of clients.
const INTERNAL: u64 = 1 << 63;

/// The error for a SETSLOT on a primary that may have been replaced.
pub(crate) const MAY_BE_REPLACED: &str =
    "My replicas do not answer, and may have taken over. Try again in a moment.";

/// The slot handoffs in progress on this node.
#[derive(Debug, Default)]
pub(crate) struct Handoffs {
    waiting: Vec<Waiting>,
    /// When the released slots are announced next.
    pub(crate) announce_at: Instant,
    /// The node that got this node's last slot.
    pub(crate) emptied_into: Option<MemberKey>,
    /// How many internal commands there have been.
    internal: u64,
}

/// A SETSLOT that cannot run yet.
#[derive(Debug)]
struct Waiting {
    command: Command,
    since: Instant,
    /// The source that has yet to answer.
    source: Option<Source>,
}

#[derive(Clone, Copy, Debug)]
struct Source {
    slot: u16,
    key: MemberKey,
    /// The source's boot ID when the command arrived. A restart may lose the migration.
    boot: Option<u64>,
    request_at: Instant,
    /// It has answered that a third node has the slot.
    moved_elsewhere: bool,
}

/// What to do with a waiting command.
enum Verdict {
    Run,
    Wait,
    Refuse(String),
}

/// The target, and the conditions for any SETSLOT.
impl Cluster {
    /// Handles a command from the data plane.
    pub(crate) fn handle_command(&mut self, now: Now, command: Command, out: &mut Out) {
        let source =
            self.setslot_action(&command).and_then(|(slot, action)| self.source_for(slot, action));
        self.advance(now, Waiting { command, since: now.mono, source }, out);
    }

    /// Runs or refuses the waiting commands that are decided, and asks the sources of the others.
    pub(crate) fn resume_waiting(&mut self, now: Now, out: &mut Out) {
        for waiting in mem::take(&mut self.slots.open.handoffs.waiting) {
            self.advance(now, waiting, out);
        }
        let mut requests: BTreeMap<MemberKey, SlotSet> = BTreeMap::new();
        let waiting = self.slots.open.handoffs.waiting.iter_mut();
        for source in waiting.filter_map(|waiting| waiting.source.as_mut()) {
            if source.request_at <= now.mono {
                source.request_at = now.mono + REPEAT;
                requests.entry(source.key).or_default().insert(source.slot);
            }
        }
        for (source, slots) in requests {
            self.send_handoff(source, Handoff::Request, slots, out);
        }
    }

    fn advance(&mut self, now: Now, waiting: Waiting, out: &mut Out) {
        match self.verdict(now, &waiting) {
            Verdict::Run => self.replicate_and_run(now, waiting.command, out),
            Verdict::Wait => self.slots.open.handoffs.waiting.push(waiting),
            Verdict::Refuse(why) => self.refuse_command(waiting.command.number, &why),
        }
    }

    /// Answers a command with an error.
    pub(crate) fn refuse_command(&mut self, number: u64, why: &str) {
        self.after_apply_only(Deferred::Reply(number, format!("-ERR {why}\r\n").into_bytes()));
    }

    /// The source that has to release a slot before this node may take it.
    fn source_for(&self, slot: u16, action: SetSlotAction) -> Option<Source> {
        let key = *self.slots.open.importing.get(&slot)?;
        let member = self.members.get(key)?;
        let asked = action == SetSlotAction::Node(self.members.my_key())
            && member.failover.supports_handoff
            && !member.is(flag::FAIL);
        let (boot, request_at) = (member.boot, Instant(0));
        asked.then_some(Source { slot, key, boot, request_at, moved_elsewhere: false })
    }

    fn verdict(&self, now: Now, waiting: &Waiting) -> Verdict {
        let Some((slot, action)) = self.setslot_action(&waiting.command) else {
            return Verdict::Run;
        };
        let me = self.members.my_key();
        let mine = self.slots.owner(slot) == Some(me);
        let (gains, gives) = match action {
            SetSlotAction::Node(key) => (key == me && !mine, key != me && mine),
            _ => (false, false),
        };
        let opens = matches!(action, SetSlotAction::Migrating(_) | SetSlotAction::Importing(_));
        if (gains || opens) && self.config_store.failing {
            let file = &self.config.config_file;
            return Verdict::Refuse(format!(
                "Can't move hash slot {slot} while {file} can't be saved. Check the server log."
            ));
        }
        let waited = now.mono.since(waiting.since);
        if (gains || gives || opens) && self.may_have_successor(now) {
            return match waited < LEASE_TIMEOUT {
                true => Verdict::Wait,
                false => Verdict::Refuse(MAY_BE_REPLACED.into()),
            };
        }
        match waiting.source.filter(|_| gains) {
            Some(source) => self.verdict_on_source(source, waited),
            None => Verdict::Run,
        }
    }

    fn verdict_on_source(&self, source: Source, waited: Span) -> Verdict {
        let Some(member) = self.members.get(source.key) else { return Verdict::Run };
        // A source that has released its last slot replicates from the target.
        if member.announced_primary() == Some(self.members.me().id()) {
            return Verdict::Run;
        }
        let same = self.slots.open.importing.get(&source.slot) == Some(&source.key)
            && member.boot == source.boot
            && !source.moved_elsewhere
            && !member.is(flag::FAIL);
        if same && waited.0 < self.config.timeout().0 + LEASE_TIMEOUT.0 {
            return Verdict::Wait;
        }
        let (slot, id) = (source.slot, member.id());
        Verdict::Refuse(format!(
            "Node {id} has not released hash slot {slot}. Try again in a moment."
        ))
    }

    /// A handoff message about `slots` came from a node that claims `claimed`.
    pub(crate) fn handle_handoff(
        &mut self,
        now: Now,
        from: MemberKey,
        (step, config_epoch): (Handoff, u64),
        (slots, claimed): (&SlotSet, &SlotSet),
        out: &mut Out,
    ) {
        if !self.members.me().is_primary() || self.is_recovering() {
            return;
        }
        if step == Handoff::Request {
            return self.release(now, from, slots, out);
        }
        self.config_store.epochs.current = self.config_store.epochs.current.max(config_epoch);
        let boot = self.members.get(from).and_then(|member| member.boot);
        for waiting in &mut self.slots.open.handoffs.waiting {
            let answered =
                |it: &&mut Source| it.key == from && it.boot == boot && slots.contains(it.slot);
            let Some(source) = waiting.source.as_mut().filter(answered) else { continue };
            if step == Handoff::Declined && !claimed.contains(source.slot) {
                source.moved_elsewhere = true;
            } else {
                waiting.source = None;
            }
        }
        self.resume_waiting(now, out);
        if step == Handoff::Released {
            let me = self.members.me().id();
            for slot in slots.iter() {
                if self.slots.open.importing.get(&slot) == Some(&from) {
                    self.assign_internally(now, slot, me, out);
                }
            }
        }
    }

    /// Runs SETSLOT NODE without a client, unless a SETSLOT for this slot is under way.
    fn assign_internally(&mut self, now: Now, slot: u16, owner: NodeId, out: &mut Out) {
        let waiting = self.slots.open.handoffs.waiting.iter().map(|waiting| &waiting.command);
        if waiting.chain(&self.announcer.noted).any(|command| command.slot() == Some(slot)) {
            return;
        }
        self.slots.open.handoffs.internal += 1;
        let number = INTERNAL + self.slots.open.handoffs.internal;
        let words = format!("SETSLOT {slot} NODE {owner}");
        let words = words.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        // Keys that are still here stay, as they do when a newer claim takes their slot.
        let held = DataPlaneState {
            no_replicas: self.my_replicas().next().is_none(),
            ..DataPlaneState::default()
        };
        let command = Command { number, words, held };
        self.advance(now, Waiting { command, since: now.mono, source: None }, out);
    }

    fn send_handoff(&mut self, to: MemberKey, step: Handoff, slots: SlotSet, out: &mut Out) {
        let receiver = self.members.get(to).filter(|member| member.failover.supports_handoff);
        if let Some(conn) = receiver.and_then(Member::conn) {
            let config_epoch = self.members.me().config_epoch();
            let packet = self.packet(Body::Handoff { step, config_epoch, slots });
            self.send(conn, &packet, out);
        }
    }
}

/// The source.
impl Cluster {
    fn release(&mut self, now: Now, target: MemberKey, slots: &SlotSet, out: &mut Out) {
        let Some(id) = self.members.get(target).map(Member::id) else { return };
        let mut declined = SlotSet::default();
        for slot in slots.iter() {
            let owner = self.slots.owner(slot);
            let is_free = self.slots.claimant(slot).is_none()
                && !self.slots.open.released.contains_key(&slot);
            if owner == Some(target) || is_free {
                self.mark_released(slot, target);
            } else if owner == Some(self.members.my_key())
                && self.slots.open.is_migrating_to(slot, target)
            {
                self.assign_internally(now, slot, id, out);
            } else {
                declined.insert(slot);
            }
        }
        if !declined.is_empty() {
            self.send_handoff(target, Handoff::Declined, declined, out);
        }
    }

    /// Records that this node has released a slot, to be announced to `target`.
    pub(crate) fn mark_released(&mut self, slot: u16, target: MemberKey) {
        self.slots.open.released.insert(slot, target);
        self.slots.open.handoffs.announce_at = Instant(0);
    }

    /// Tells targets of the released slots that the data plane no longer serves.
    pub(crate) fn announce_released(&mut self, now: Now, out: &mut Out) {
        let open = &self.slots.open;
        if open.released.is_empty() || now.mono < open.handoffs.announce_at {
            return;
        }
        let served = self.announcer.slots();
        let mut by_target: BTreeMap<MemberKey, SlotSet> = BTreeMap::new();
        for (slot, target) in open.released.iter().filter(|(slot, _)| !served.contains(**slot)) {
            by_target.entry(*target).or_default().insert(*slot);
        }
        self.slots.open.handoffs.announce_at = now.mono + REPEAT;
        for (target, slots) in by_target {
            self.send_handoff(target, Handoff::Released, slots, out);
        }
    }
}
