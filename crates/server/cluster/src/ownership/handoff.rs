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

use super::{SetSlot, SetSlotAction, Slots};
use crate::NodeId;
use crate::command::Command;
use crate::members::{MemberKey, Members};
use crate::message::DataPlaneState;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use machine::{Instant, Span};
use wire::bus::{Handoff, SlotSet, flag};

/// Between repetitions of a message that has had no effect.
const REPEAT: Span = Span::millis(250);
/// How long a command waits for the lease.
const LEASE_TIMEOUT: Span = Span::secs(3);
/// Commands that this node gives itself have numbers above those of clients.
const INTERNAL: u64 = 1 << 63;

/// The error for a SETSLOT on a primary that may have been replaced.
pub(crate) const MAY_BE_REPLACED: &str =
    "My replicas do not answer, and may have taken over. Try again in a moment.";

/// The SETSLOT commands that have not run yet.
#[derive(Debug, Default)]
pub(crate) struct Handoffs {
    /// Those that wait for the lease or for the source.
    waiting: Vec<Waiting>,
    /// Those that wait until the replicas have their notes.
    noted: Vec<Command>,
    /// How many internal commands there have been.
    internal: u64,
}

/// A command that may have to wait.
#[derive(Debug)]
pub(crate) struct Waiting {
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

/// Whether this node may change a slot's owner now.
pub(crate) struct Readiness<'a> {
    pub(crate) now: Instant,
    pub(crate) timeout: Span,
    pub(crate) may_have_successor: bool,
    /// The name of nodes.conf, if it cannot be saved.
    pub(crate) unsaved_file: Option<&'a str>,
}

/// What to do with a waiting command.
pub(crate) enum Verdict {
    Run,
    Wait,
    Refuse(String),
}

/// The source's answer to a request for a slot.
pub(crate) enum Release {
    /// The slot will be announced as released.
    Done,
    /// This node has to run SETSLOT NODE first.
    Assign,
    Declined,
}

impl Waiting {
    /// `request`: the command's arguments, if the source of an import has to be asked for it.
    pub(crate) fn new(
        command: Command,
        request: Option<SetSlot>,
        slots: &Slots,
        members: &Members,
        now: Instant,
    ) -> Self {
        let taken =
            request.filter(|request| request.action == SetSlotAction::Node(members.my_key()));
        let source = taken.and_then(|SetSlot { slot, .. }| {
            let key = members.key(*slots.open.importing.get(&slot)?)?;
            let member = members
                .get(key)
                .filter(|member| member.boot.is_some() && !member.is(flag::FAIL))?;
            let (boot, request_at) = (member.boot, Instant(0));
            Some(Source { slot, key, boot, request_at, moved_elsewhere: false })
        });
        Waiting { command, since: now, source }
    }

    pub(crate) fn command(&self) -> &Command {
        &self.command
    }

    pub(crate) fn into_command(self) -> Command {
        self.command
    }

    /// Decides on a SETSLOT that is valid now.
    pub(crate) fn verdict(
        &self,
        request: SetSlot,
        node: &Readiness<'_>,
        slots: &Slots,
        members: &Members,
    ) -> Verdict {
        let (SetSlot { slot, action }, gains) = (request, request.gains(slots, members));
        let opens = matches!(action, SetSlotAction::Migrating(_) | SetSlotAction::Importing(_));
        if let Some(file) = node.unsaved_file.filter(|_| gains || opens) {
            return Verdict::Refuse(format!(
                "Can't move hash slot {slot} while {file} can't be saved. Check the server log."
            ));
        }
        let waited = node.now.since(self.since);
        if request.needs_lease(slots, members) && node.may_have_successor {
            return if waited < LEASE_TIMEOUT {
                Verdict::Wait
            } else {
                Verdict::Refuse(MAY_BE_REPLACED.into())
            };
        }
        let may_wait = waited.0 < node.timeout.0 + LEASE_TIMEOUT.0;
        self.source
            .filter(|_| gains)
            .map_or(Verdict::Run, |source| source.verdict(may_wait, slots, members))
    }
}

impl Source {
    fn verdict(self, may_wait: bool, slots: &Slots, members: &Members) -> Verdict {
        let Some(member) = members.get(self.key) else { return Verdict::Run };
        // A source that has released its last slot replicates from the target.
        if members.announced_primary(self.key) == Some(members.me().id()) {
            return Verdict::Run;
        }
        let is_unchanged = slots.imports_from(self.slot, member.id())
            && member.boot == self.boot
            && !self.moved_elsewhere
            && !member.is(flag::FAIL);
        if is_unchanged && may_wait {
            return Verdict::Wait;
        }
        let (slot, id) = (self.slot, member.id());
        Verdict::Refuse(format!(
            "Node {id} has not released hash slot {slot}. Try again in a moment."
        ))
    }
}

impl Handoffs {
    pub(crate) fn hold(&mut self, waiting: Waiting) {
        self.waiting.push(waiting);
    }

    /// Takes the waiting commands, to decide on them again.
    pub(crate) fn take_waiting(&mut self) -> Vec<Waiting> {
        core::mem::take(&mut self.waiting)
    }

    /// Holds a command until the replicas have its note.
    pub(crate) fn await_note(&mut self, command: Command) {
        self.noted.push(command);
    }

    pub(crate) fn take_noted(&mut self, number: u64) -> Option<Command> {
        let index = self.noted.iter().position(|noted| noted.number == number)?;
        Some(self.noted.remove(index))
    }

    /// The slots to ask each source for now.
    pub(crate) fn due_requests(&mut self, now: Instant) -> BTreeMap<MemberKey, SlotSet> {
        let mut requests: BTreeMap<MemberKey, SlotSet> = BTreeMap::new();
        let sources = self.waiting.iter_mut().filter_map(|waiting| waiting.source.as_mut());
        for source in sources.filter(|source| source.request_at <= now) {
            source.request_at = now + REPEAT;
            requests.entry(source.key).or_default().insert(source.slot);
        }
        requests
    }

    /// A source that claims `claimed` has answered for `slots`.
    pub(crate) fn on_answer(
        &mut self,
        from: MemberKey,
        answer: Handoff,
        slots: &SlotSet,
        claimed: &SlotSet,
        members: &Members,
    ) {
        let boot = members.known(from).boot;
        for waiting in &mut self.waiting {
            let is_answered = |source: &&mut Source| {
                source.key == from && source.boot == boot && slots.contains(source.slot)
            };
            let Some(source) = waiting.source.as_mut().filter(is_answered) else { continue };
            if answer == Handoff::Declined && !claimed.contains(source.slot) {
                source.moved_elsewhere = true;
            } else {
                waiting.source = None;
            }
        }
    }

    /// A SETSLOT NODE without a client, unless a SETSLOT for this slot is under way.
    pub(crate) fn assignment(
        &mut self,
        slot: u16,
        owner: NodeId,
        members: &Members,
        now: Instant,
    ) -> Option<Waiting> {
        let mut commands = self.waiting.iter().map(Waiting::command).chain(&self.noted);
        if commands.any(|command| command.slot() == Some(slot)) {
            return None;
        }
        self.internal += 1;
        let words = format!("SETSLOT {slot} NODE {owner}");
        let words = words.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        // Keys that are still here stay, as they do when a newer claim takes their slot.
        let no_replicas = members.my_replicas().next().is_none();
        let held = DataPlaneState { no_replicas, ..DataPlaneState::default() };
        let command = Command { number: INTERNAL + self.internal, words, held };
        Some(Waiting { command, since: now, source: None })
    }
}

impl Slots {
    /// Whether this node is importing a slot from `source`.
    pub(crate) fn imports_from(&self, slot: u16, source: NodeId) -> bool {
        self.open.importing.get(&slot) == Some(&source)
    }

    /// Answers a target's request for a slot.
    pub(crate) fn release(&mut self, slot: u16, target: NodeId, members: &Members) -> Release {
        let is_free = self.claimant(slot).is_none() && !self.open.released.contains_key(&slot);
        if self.owner_id(slot, members) == Some(target) || is_free {
            self.open.release(slot, target);
            Release::Done
        } else if self.is_mine(slot, members) && self.open.is_migrating_to(slot, target) {
            Release::Assign
        } else {
            Release::Declined
        }
    }

    /// The data plane has stopped serving some slots, which may be released ones.
    pub(crate) fn on_slots_dropped(&mut self, now: Instant) {
        self.open.announce_at = now;
    }

    /// The released slots to announce to each target now, other than those that are still `served`.
    pub(crate) fn due_releases(
        &mut self,
        served: impl FnOnce() -> SlotSet,
        now: Instant,
    ) -> BTreeMap<NodeId, SlotSet> {
        let mut by_target: BTreeMap<NodeId, SlotSet> = BTreeMap::new();
        if !self.open.released.is_empty() && self.open.announce_at <= now {
            let served = served();
            for (slot, target) in
                self.open.released.iter().filter(|entry| !served.contains(*entry.0))
            {
                by_target.entry(*target).or_default().insert(*slot);
            }
            self.open.announce_at = now + REPEAT;
        }
        by_target
    }
}
