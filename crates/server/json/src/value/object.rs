//! An object that is too large to be packed. It keeps its members in insertion order.

use siphasher::sip::SipHasher13;

use super::sequence::{Item, Iter, Sequence};
use super::{Release, Totals, Value};

/// An object with more members than this has an index.
const MAX_UNINDEXED: usize = 32;

#[derive(Clone, Debug)]
pub(crate) struct Object {
    /// Sorted by serial number.
    members: Sequence<Member>,
    /// Sorted by hash.
    index: Option<Sequence<IndexEntry>>,
    totals: Totals,
}

#[derive(Clone, Debug)]
pub(crate) struct Member {
    /// Unlike the member's position, this does not change when an earlier member is removed.
    serial: u64,
    pub(crate) name: Value,
    pub(crate) value: Value,
}

#[derive(Clone, Copy, Debug)]
struct IndexEntry {
    hash: u64,
    serial: u64,
}

impl Item for Member {
    fn rank(&self) -> u64 {
        self.serial
    }

    fn free(self, release: &mut Release<'_>) {
        self.name.free(release);
        self.value.free(release);
    }
}

impl Item for IndexEntry {
    fn rank(&self) -> u64 {
        self.hash
    }
}

impl Member {
    fn name(&self) -> &[u8] {
        self.name.node().string().expect("a name is a string")
    }

    fn index_entry(&self) -> IndexEntry {
        IndexEntry { hash: hash(self.name()), serial: self.serial }
    }
}

/// The key need not be secret. The index is a search tree, so only names that agree in all 64 bits
/// slow it down, and finding more than a few of those takes about 2^64 attempts.
fn hash(name: &[u8]) -> u64 {
    SipHasher13::new().hash(name)
}

impl Object {
    /// Takes alternating names and values. A repeated name keeps its first position and its last
    /// value.
    pub(crate) fn new(items: Vec<Value>) -> Object {
        let totals = Totals::of(&items);
        let mut members = Vec::with_capacity(items.len() / 2);
        let mut items = items.into_iter();
        while let (Some(name), Some(value)) = (items.next(), items.next()) {
            members.push(Member { serial: members.len() as u64, name, value });
        }
        let index = sorted_index(members.iter());
        if index.array_windows().all(|[left, right]| left.hash != right.hash) {
            let index = (members.len() > MAX_UNINDEXED).then(|| Sequence::new(index));
            return Object { members: Sequence::new(members), index, totals };
        }
        let mut object = Object::new(Vec::new());
        for member in members {
            match object.find(member.name()) {
                Some((position, _)) => {
                    object.update(position, &mut 0, |value, _| *value = member.value);
                }
                None => object.push(member.name, member.value, &mut 0),
            }
        }
        object
    }

    pub(crate) fn len(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn size(&self) -> usize {
        self.totals.container_size()
    }

    pub(crate) fn footprint(&self) -> usize {
        let index = self.index.as_ref().map_or(0, Sequence::footprint);
        self.totals.footprint + self.members.footprint() + index
    }

    pub(crate) fn get(&self, position: usize) -> &Value {
        &self.members.get(position).value
    }

    pub(crate) fn iter(&self) -> Iter<'_, Member> {
        self.members.iter_from(0)
    }

    /// Returns the position and the value of a member.
    pub(crate) fn find(&self, name: &[u8]) -> Option<(usize, &Value)> {
        let is_named = |(_, member): &(usize, &Member)| member.name() == name;
        let (position, member) = match &self.index {
            None => self.iter().enumerate().find(is_named)?,
            Some(index) => {
                let hash = hash(name);
                index
                    .iter_from(index.seek(hash))
                    .take_while(|entry| entry.hash == hash)
                    .map(|entry| self.members.seek(entry.serial))
                    .map(|position| (position, self.members.get(position)))
                    .find(is_named)?
            }
        };
        Some((position, &member.value))
    }

    pub(crate) fn update(
        &mut self,
        position: usize,
        copied: &mut usize,
        edit: impl FnOnce(&mut Value, &mut usize),
    ) {
        let value = &mut self.members.get_mut(position, copied).value;
        self.totals.subtract(value);
        edit(value, copied);
        self.totals.add(value);
    }

    /// Adds a member whose name the object does not have.
    pub(crate) fn push(&mut self, name: Value, value: Value, copied: &mut usize) {
        self.totals.add(&name);
        self.totals.add(&value);
        let member = Member { serial: self.members.last_rank() + 1, name, value };
        if let Some(index) = &mut self.index {
            let entry = member.index_entry();
            index.insert(index.seek(entry.hash), entry, copied);
        }
        self.members.insert(self.len(), member, copied);
        if self.index.is_none() && self.len() > MAX_UNINDEXED {
            self.index = Some(Sequence::new(sorted_index(self.iter())));
        }
    }

    pub(crate) fn remove(&mut self, position: usize, copied: &mut usize) {
        let member = self.members.remove(position, copied);
        self.totals.subtract(&member.name);
        self.totals.subtract(&member.value);
        if self.len() <= MAX_UNINDEXED {
            self.index = None;
        }
        if let Some(index) = &mut self.index {
            let first = index.seek(hash(member.name()));
            let collisions = index.iter_from(first).position(|entry| entry.serial == member.serial);
            index.remove(first + collisions.expect("every member is indexed"), copied);
        }
    }

    pub(crate) fn free(self, release: &mut Release<'_>) {
        self.members.free(release);
        if let Some(index) = self.index {
            index.free(release);
        }
    }
}

fn sorted_index<'m>(members: impl Iterator<Item = &'m Member>) -> Vec<IndexEntry> {
    let mut index: Vec<_> = members.map(Member::index_entry).collect();
    index.sort_unstable_by_key(|entry| entry.hash);
    index
}
