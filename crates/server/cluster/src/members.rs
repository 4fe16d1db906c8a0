//! The table of known nodes, including this one.

mod forgotten;
mod member;
mod succession;

pub(crate) use forgotten::Forgotten;
pub(crate) use member::{LinkState, Member, NodeAddress, NodeLabels, Status};

use crate::NodeId;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cell::Cell;
use machine::ConnId;
use succession::Successions;
use wire::bus::flag;

/// A process-local handle for a member. Unlike the node ID, it never changes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct MemberKey(pub(crate) u32);

/// All known nodes. This node is always one of them.
#[derive(Debug)]
pub(crate) struct Members {
    me: MemberKey,
    /// Sorted by key, so new members are appended. Scanned in every cron run.
    all: Vec<(MemberKey, Box<Member>)>,
    ids: BTreeMap<NodeId, MemberKey>,
    next: u32,
    /// Incremented when a member is added, removed or renamed.
    membership_changes: u64,
    /// The number of changes to members, excluding those still counted in the `last_borrowed`
    /// member.
    changes: u64,
    /// The index of the last member borrowed mutably. Only that one can have uncounted changes, so
    /// finding them needs no scan.
    last_borrowed: usize,
    /// The [doubtful](Member::is_doubtful) members, except perhaps for the `last_borrowed` one.
    doubtful: BTreeSet<MemberKey>,
    successions: Successions,
    /// The number of voters, and the [version](Members::version) that had it.
    voters: Cell<(usize, u64)>,
}

impl Members {
    pub(crate) fn new(me: Member) -> Self {
        let mut members = Members {
            me: MemberKey(1),
            all: Vec::new(),
            ids: BTreeMap::new(),
            next: 0,
            membership_changes: 0,
            changes: 0,
            last_borrowed: 0,
            doubtful: BTreeSet::new(),
            successions: Successions::default(),
            voters: Cell::default(),
        };
        members.me = members.add(me);
        members
    }

    /// A counter that rises with the membership, and with any saved or announced field of a member.
    pub(crate) fn version(&self) -> u64 {
        self.membership_changes + self.changes + self.all[self.last_borrowed].1.changes()
    }

    /// A counter that rises whenever the set of members, and so their order, changes.
    pub(crate) fn membership_version(&self) -> u64 {
        self.membership_changes
    }

    fn borrow_at(&mut self, index: usize) -> &mut Member {
        let (key, member) = &mut self.all[self.last_borrowed];
        self.changes += member.take_changes();
        if member.is_doubtful() {
            self.doubtful.insert(*key)
        } else {
            self.doubtful.remove(key)
        };
        self.last_borrowed = index;
        &mut self.all[index].1
    }

    pub(crate) fn add(&mut self, mut member: Member) -> MemberKey {
        self.next += 1;
        self.membership_changes += 1;
        self.changes += member.take_changes();
        let key = MemberKey(self.next);
        self.ids.insert(member.id(), key);
        self.doubtful.extend(member.is_doubtful().then_some(key));
        self.all.push((key, Box::new(member)));
        key
    }

    pub(crate) fn my_key(&self) -> MemberKey {
        self.me
    }

    /// Makes `key` this node, while nodes.conf is loaded.
    pub(crate) fn set_me(&mut self, key: MemberKey) {
        self.remove(self.me);
        self.me = key;
    }

    pub(crate) fn me(&self) -> &Member {
        &self.all[self.my_index()].1
    }

    pub(crate) fn me_mut(&mut self) -> &mut Member {
        self.borrow_at(self.my_index())
    }

    fn my_index(&self) -> usize {
        self.index_of(self.me).expect("there is no way to remove ourselves")
    }

    fn index_of(&self, key: MemberKey) -> Option<usize> {
        // Keys are consecutive after the last member that was removed.
        let guess = (self.all.len() + key.0 as usize).wrapping_sub(self.next as usize + 1);
        match self.all.get(guess) {
            Some((found, _)) if *found == key => Some(guess),
            _ => self.all.binary_search_by_key(&key, |(key, _)| *key).ok(),
        }
    }

    pub(crate) fn get(&self, key: MemberKey) -> Option<&Member> {
        self.index_of(key).map(|index| &*self.all[index].1)
    }

    pub(crate) fn get_mut(&mut self, key: MemberKey) -> Option<&mut Member> {
        self.index_of(key).map(|index| self.borrow_at(index))
    }

    /// A member that cannot have been removed since its key was looked up.
    #[track_caller]
    pub(crate) fn known(&self, key: MemberKey) -> &Member {
        self.get(key).expect("the key of a member")
    }

    #[track_caller]
    pub(crate) fn known_mut(&mut self, key: MemberKey) -> &mut Member {
        self.get_mut(key).expect("the key of a member")
    }

    pub(crate) fn key(&self, id: NodeId) -> Option<MemberKey> {
        self.ids.get(&id).copied()
    }

    pub(crate) fn by_id(&self, id: NodeId) -> Option<&Member> {
        self.get(self.key(id)?)
    }

    pub(crate) fn rename(&mut self, key: MemberKey, id: NodeId) {
        if let Some(index) = self.index_of(key) {
            self.membership_changes += 1;
            let old = self.borrow_at(index).rename(id);
            self.ids.remove(&old);
            self.ids.insert(id, key);
        }
    }

    /// Removes a member. The caller clears its slots and links.
    pub(crate) fn remove(&mut self, key: MemberKey) -> Option<Member> {
        self.borrow_at(0);
        let (_, mut gone) = self.all.remove(self.index_of(key)?);
        self.doubtful.remove(&key);
        self.membership_changes += 1;
        self.changes += gone.take_changes();
        self.ids.remove(&gone.id());
        self.forget_successions(key);
        for (_, member) in &mut self.all {
            if member.primary() == Some(gone.id()) {
                member.set_primary(None);
            }
            self.changes += member.take_changes();
        }
        Some(*gone)
    }

    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn keys(&self) -> Vec<MemberKey> {
        self.all.iter().map(|(key, _)| *key).collect()
    }

    /// The member at a position below [`Members::len`].
    pub(crate) fn key_at(&self, index: usize) -> MemberKey {
        self.all[index].0
    }

    /// Includes all doubtful members, in order, without a scan.
    pub(crate) fn doubtful(&self) -> Vec<MemberKey> {
        let mut keys: Vec<MemberKey> = self.doubtful.iter().copied().collect();
        let last = self.key_at(self.last_borrowed);
        if let Err(at) = keys.binary_search(&last) {
            keys.insert(at, last);
        }
        debug_assert!(
            self.iter().all(|(key, member)| !member.is_doubtful() || keys.contains(&key))
        );
        keys
    }

    /// Iterates over all members except this node.
    pub(crate) fn others(&self) -> impl Iterator<Item = (MemberKey, &Member)> {
        let me = self.me;
        self.iter().filter(move |(key, _)| *key != me)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (MemberKey, &Member)> {
        self.all.iter().map(|(key, member)| (*key, &**member))
    }

    /// This replica's primary, if it is known.
    pub(crate) fn my_primary(&self) -> Option<(MemberKey, &Member)> {
        let key = self.key(self.me().primary()?)?;
        Some((key, self.get(key)?))
    }

    pub(crate) fn is_my_primary(&self, key: MemberKey) -> bool {
        self.my_primary().is_some_and(|(primary, _)| primary == key)
    }

    /// This replica's primary, or else this node.
    pub(crate) fn shard_primary(&self) -> MemberKey {
        self.my_primary().map_or(self.me, |(key, _)| key)
    }

    /// Makes this replica adopt its primary's shard ID.
    pub(crate) fn adopt_shard_id(&mut self) {
        let shard = self.known(self.shard_primary()).label().shard;
        self.me_mut().set_shard(shard);
    }

    /// The nodes that replicate from a primary, whether they are connected or not.
    pub(crate) fn replicas_of(&self, id: NodeId) -> impl Iterator<Item = &Member> {
        self.iter().map(|(_, member)| member).filter(move |member| member.primary() == Some(id))
    }

    pub(crate) fn my_replicas(&self) -> impl Iterator<Item = &Member> {
        self.replicas_of(self.me().id())
    }

    /// The primaries that this node has replaced, and that have not learnt of that yet.
    pub(crate) fn my_former_primaries(&self) -> impl Iterator<Item = &Member> {
        let shard = self.me().label().shard;
        self.others().map(|(_, member)| member).filter(move |member| {
            member.is_primary()
                && member.slots() == 0
                && shard.is_some()
                && member.label().shard == shard
        })
    }

    /// The outbound links to the members that have completed their handshake.
    pub(crate) fn links(&self) -> impl Iterator<Item = ConnId> {
        self.others()
            .filter(|(_, member)| !member.is(flag::HANDSHAKE))
            .filter_map(|(_, member)| member.conn())
    }

    /// Whether two members are Holdfast nodes of one shard. A replica that is reset also turns into
    /// a primary, but leaves the shard.
    pub(crate) fn share_shard(&self, one: MemberKey, other: MemberKey) -> bool {
        let shard = |key| self.get(key).filter(|member| member.boot.is_some())?.label().shard;
        shard(one).is_some() && shard(one) == shard(other)
    }

    /// Whether a replica would stand for election if this member died.
    pub(crate) fn is_replaceable(&self, key: MemberKey) -> bool {
        let Some(member) = self.get(key).filter(|member| member.is_primary()) else { return false };
        member.slots() > 0 || self.replicas_of(member.id()).next().is_some()
    }

    /// The number of voters: primaries with slots.
    pub(crate) fn voters(&self) -> usize {
        if self.voters.get().1 != self.version() {
            self.voters
                .set((self.iter().filter(|entry| entry.1.is_voter()).count(), self.version()));
        }
        self.voters.get().0
    }

    /// How many voters make a majority.
    pub(crate) fn quorum(&self) -> usize {
        self.voters() / 2 + 1
    }

    /// Whether every member is known to be a Holdfast node.
    pub(crate) fn are_all_holdfast(&self) -> bool {
        self.iter().all(|(_, member)| member.boot.is_some())
    }

    /// The highest config epoch of any member.
    pub(crate) fn max_epoch(&self) -> u64 {
        self.iter().map(|(_, member)| member.config_epoch()).max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use machine::Instant;

    fn member(name: u8) -> Member {
        Member::new(NodeId([name; 40]), flag::PRIMARY, Instant(0))
    }

    /// Whether a change does it.
    fn raises(members: &mut Members, change: impl FnOnce(&mut Members)) -> bool {
        let before = members.version();
        change(members);
        assert!(members.version() >= before);
        members.version() > before
    }

    #[test]
    fn the_version_increases_on_a_persistent_change() {
        let mut members = Members::new(member(b'a'));
        let other = members.add(member(b'b'));
        let index = NodeAddress { port: 7000, ..NodeAddress::default() };
        let label = NodeLabels { hostname: "b.example".into(), ..NodeLabels::default() };
        let id = members.me().id();
        let setters: [&dyn Fn(&mut Member); 8] = [
            &|member| member.set_address(index.clone()),
            &|member| member.set_label(label.clone()),
            &|member| member.set_shard(Some(id)),
            &|member| member.set_config_epoch(7),
            &|member| member.set_slots(1),
            &|member| member.set(flag::FAIL, true),
            &|member| member.become_replica(Some(id)),
            &|member| assert!(member.become_primary() || member.is_primary()),
        ];
        for (number, set) in setters.iter().enumerate() {
            let again = |members: &mut Members| set(members.known_mut(other));
            assert!(raises(&mut members, again), "{number}");
            assert!(!raises(&mut members, again), "{number}");
            // Its change was counted while it was lent.
            assert!(!raises(&mut members, |members| members.borrow_at(0).suspect()), "{number}");
        }
        assert!(raises(&mut members, |members| members.rename(other, NodeId([b'c'; 40]))));
        let before = members.version();
        members.add(member(b'd'));
        assert!(members.version() > before);
    }

    #[test]
    fn transient_state_does_not_increase_the_version() {
        let mut members = Members::new(member(b'a'));
        let pass = |members: &mut Members| {
            let me = members.me_mut();
            me.set(flag::MEET | flag::MIGRATE_TO, true);
            me.times.last_received = Some(Instant(5));
            me.suspect();
        };
        assert!(!raises(&mut members, pass));
        // But the file may have come to hold the suspicion meanwhile.
        assert!(raises(&mut members, |members| members.me_mut().set(flag::PFAIL, false)));
    }

    /// The remaining member is borrowed, and was a replica of the removed one.
    #[test]
    fn a_member_that_leaves_counts_once() {
        let mut members = Members::new(member(b'a'));
        let (gone, left) = (members.add(member(b'b')), members.add(member(b'c')));
        let id = members.get(gone).map(Member::id);
        assert!(raises(&mut members, |members| members.borrow_at(2).become_replica(id)));
        assert!(raises(&mut members, |members| drop(members.remove(gone))));
        assert_eq!(members.get(left).and_then(Member::primary), None);
        assert!(!raises(&mut members, |members| members.borrow_at(1).suspect()));
        assert!(!raises(&mut members, |members| members.borrow_at(0).suspect()));
    }
}
