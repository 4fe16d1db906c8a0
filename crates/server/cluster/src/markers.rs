//! The ownership markers of atomic slot migration.
//!
//! A primary writes them into its replication stream, and snapshots store their sum, so every copy
//! of a shard's data says which of its slots are being imported, have been taken or given away.

use crate::NodeId;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::{self, Display};
use wire::bus::SlotSet;
use wire::slot::SLOTS;

/// One attempt to migrate slots.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Job {
    /// Random, and never reused.
    pub name: NodeId,
    /// The primary that created the job.
    pub source: NodeId,
    /// The primary that it was created for.
    pub target: NodeId,
    /// The shard of that primary, by which its successor is found.
    pub target_shard: NodeId,
    /// The source's config epoch. Claims to the slots up to this epoch are out of date.
    pub epoch: u64,
    /// The slots.
    pub slots: SlotSet,
}

impl Job {
    /// Parses the text that [`Display`] writes.
    pub fn parse(text: &str) -> Option<Job> {
        let mut fields = text.splitn(6, ',');
        let mut id = || NodeId::parse(fields.next()?.as_bytes());
        let (name, source, target, target_shard) = (id()?, id()?, id()?, id()?);
        let (epoch, slots) = (fields.next()?.parse().ok()?, parse_ranges(fields.next()?)?);
        Some(Job { name, source, target, target_shard, epoch, slots })
    }

    /// Whether both are about the same copy of the same slots.
    pub fn is_same(&self, other: &Job) -> bool {
        self.name == other.name && self.slots == other.slots
    }
}

impl Display for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Job { name, source, target, target_shard, epoch, slots } = self;
        write!(f, "{name},{source},{target},{target_shard},{epoch},{}", ranges(slots, ","))
    }
}

/// An atomic import that a Valkey or Redis primary of this shard has begun.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerImport {
    /// The name that the primary has given it.
    pub name: NodeId,
    /// Whether the primary runs Valkey.
    pub is_valkey: bool,
    /// The slots.
    pub slots: SlotSet,
}

impl PeerImport {
    fn parse(text: &str, is_valkey: bool) -> Option<PeerImport> {
        let (name, slots) = text.split_once(',')?;
        let (name, slots) = (NodeId::parse(name.as_bytes())?, parse_ranges(slots)?);
        Some(PeerImport { name, is_valkey, slots })
    }
}

/// Formats slots as `first-last` ranges.
pub fn ranges(slots: &SlotSet, separator: &str) -> String {
    let ranges: Vec<String> = slots.runs().map(|(first, last)| format!("{first}-{last}")).collect();
    ranges.join(separator)
}

fn parse_ranges(text: &str) -> Option<SlotSet> {
    let mut slots = SlotSet::default();
    for range in text.split(',') {
        let (first, last) = range.split_once('-')?;
        let (first, last): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
        (first <= last && usize::from(last) < SLOTS).then(|| slots.set_run(first, last, true))?;
    }
    Some(slots)
}

/// A change of the state of some slots. It replaces their earlier markers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Marker {
    /// On the target: the slots hold a copy that is not served.
    Import(Job),
    /// On the target: the shard owns the slots, whether or not it has claimed them yet.
    Take(Job),
    /// On the source: the shard no longer owns the slots, and keeps their data unchanged.
    Give(Job),
    /// The shard does not own the slots, and is deleting their keys.
    Drop(SlotSet),
    /// Gossip alone decides who owns the slots.
    End(SlotSet),
    /// Like [`Marker::Import`], from a Valkey or Redis primary, which may run several at once.
    PeerImport(PeerImport),
    /// [`Marker::End`] for the slots of the peer's import with this name.
    Finish(NodeId),
}

impl Marker {
    fn parse(text: &str) -> Option<Marker> {
        match text.split_once(' ')? {
            ("import", job) => Job::parse(job).map(Marker::Import),
            ("take", job) => Job::parse(job).map(Marker::Take),
            ("give", job) => Job::parse(job).map(Marker::Give),
            ("drop", slots) => parse_ranges(slots).map(Marker::Drop),
            ("end", slots) => parse_ranges(slots).map(Marker::End),
            ("valkey-import", import) => PeerImport::parse(import, true).map(Marker::PeerImport),
            ("redis-import", import) => PeerImport::parse(import, false).map(Marker::PeerImport),
            ("finish", name) => NodeId::parse(name.as_bytes()).map(Marker::Finish),
            _ => None,
        }
    }
}

impl Display for Marker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Marker::Import(job) => write!(f, "import {job}"),
            Marker::Take(job) => write!(f, "take {job}"),
            Marker::Give(job) => write!(f, "give {job}"),
            Marker::Drop(slots) => write!(f, "drop {}", ranges(slots, ",")),
            Marker::End(slots) => write!(f, "end {}", ranges(slots, ",")),
            Marker::PeerImport(PeerImport { name, is_valkey, slots }) => {
                let vendor = if *is_valkey { "valkey" } else { "redis" };
                write!(f, "{vendor}-import {name},{}", ranges(slots, ","))
            }
            Marker::Finish(name) => write!(f, "finish {name}"),
        }
    }
}

/// The last marker of each slot that has one.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Markers {
    /// See [`Marker::Import`].
    pub importing: Option<Job>,
    /// See [`Marker::Take`]; oldest first.
    pub taken: Vec<Job>,
    /// See [`Marker::Give`].
    pub given: Option<Job>,
    /// See [`Marker::Drop`].
    pub dropped: SlotSet,
    /// See [`Marker::PeerImport`].
    pub peer_imports: Vec<PeerImport>,
}

impl Markers {
    /// Applies markers that are separated by semicolons. Unknown ones are skipped.
    pub fn apply(&mut self, text: &str) {
        text.split(';').filter_map(Marker::parse).for_each(|marker| self.set(marker));
    }

    fn set(&mut self, marker: Marker) {
        let slots = match &marker {
            Marker::Import(job) | Marker::Take(job) | Marker::Give(job) => &job.slots,
            Marker::Drop(slots) | Marker::End(slots) => slots,
            Marker::PeerImport(import) => &import.slots,
            Marker::Finish(name) => return self.peer_imports.retain(|import| import.name != *name),
        };
        let keeps_any = |job: &mut Job| {
            job.slots = job.slots.without(slots);
            !job.slots.is_empty()
        };
        self.importing.take_if(|job| !keeps_any(job));
        self.given.take_if(|job| !keeps_any(job));
        self.taken.retain_mut(keeps_any);
        self.dropped = self.dropped.without(slots);
        self.peer_imports.iter_mut().for_each(|import| import.slots = import.slots.without(slots));
        self.peer_imports.retain(|import| !import.slots.is_empty());
        match marker {
            Marker::Import(job) => self.importing = Some(job),
            Marker::Take(job) => self.taken.push(job),
            Marker::Give(job) => self.given = Some(job),
            Marker::Drop(slots) => self.dropped = self.dropped.union(&slots),
            Marker::PeerImport(import) => self.peer_imports.push(import),
            Marker::End(_) | Marker::Finish(_) => {}
        }
    }

    /// All slots whose marker is [`Marker::Take`].
    pub fn taken_slots(&self) -> SlotSet {
        self.taken.iter().fold(SlotSet::default(), |all, job| all.union(&job.slots))
    }

    /// The slots whose data may be incomplete.
    pub fn incomplete_slots(&self) -> SlotSet {
        let peers = self.peer_imports.iter().map(|import| &import.slots);
        let imports = self.importing.iter().map(|job| &job.slots).chain(peers);
        imports.fold(self.dropped.clone(), |all, slots| all.union(slots))
    }

    /// The slots whose keys do not belong to the shard.
    pub fn foreign_slots(&self) -> SlotSet {
        self.given.iter().fold(self.incomplete_slots(), |all, job| all.union(&job.slots))
    }
}

impl Display for Markers {
    /// Writes the markers that lead to this state.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let taken = self.taken.iter().cloned().map(Marker::Take);
        let dropped = (!self.dropped.is_empty()).then(|| Marker::Drop(self.dropped.clone()));
        let others =
            [self.importing.clone().map(Marker::Import), self.given.clone().map(Marker::Give)];
        let peers = self.peer_imports.iter().cloned().map(Marker::PeerImport);
        let all = taken.chain(others.into_iter().flatten()).chain(dropped).chain(peers);
        for (index, marker) in all.enumerate() {
            write!(f, "{}{marker}", if index == 0 { "" } else { ";" })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    fn job(ranges: &str) -> String {
        format!("{},7,{ranges}", ["a", "b", "c", "d"].map(|digit| digit.repeat(40)).join(","))
    }

    fn state(text: &str) -> Markers {
        let mut markers = Markers::default();
        markers.apply(text);
        markers
    }

    #[test]
    fn a_marker_replaces_the_earlier_ones_of_its_slots() {
        let (all, some) = (job("0-9"), job("2-3,9-9"));
        let markers = state(&format!("import {all};take {all};give {some};drop 3-3;end 0-0"));
        let expected = format!("take {};give {};drop 3-3", job("1-1,4-8"), job("2-2,9-9"));
        assert_eq!(markers.to_string(), expected);
        assert_eq!(state(&expected), markers);
        assert_eq!(ranges(&markers.foreign_slots(), " "), "2-3 9-9");
        assert_eq!(state(&format!("{expected};end 0-16383")), Markers::default());
    }

    #[test]
    fn the_imports_of_a_peer_end_separately() {
        let [a, b] = ["a", "b"].map(|digit| digit.repeat(40));
        let text = format!("valkey-import {a},0-3;redis-import {b},7-7,9-9");
        assert_eq!(state(&text).to_string(), text);
        let rest = state(&format!("{text};finish {a};end 9-9"));
        assert_eq!(ranges(&rest.incomplete_slots(), " "), "7-7");
    }

    #[test]
    fn invalid_markers_are_skipped() {
        for text in ["", "drop", "drop 5-4", "drop 0-16384", "drop 1", "give a,b", "keep 1-2"] {
            assert_eq!(state(text), Markers::default(), "{text}");
        }
    }
}
