//! A witness's state: per shard, the highest promised term, the newest record and the leases.

use crate::entries;
use crate::id::{ShardId, Term, WitnessId};
use crate::message::{LEASE, Reply, Request};
use crate::presence::{Attendance, Presence, Register};
use crate::record::{Member, Record};
use crate::rule::Rule;
use machine::{ConnId, Instant};
use std::collections::BTreeMap;
use std::fmt;

/// The most shards of one witness. At the limit, shards that have ended make room.
pub(crate) const MAX_SHARDS: usize = 4096;

/// The state of a witness. Its text form is the content of its file.
#[derive(Clone, Debug)]
pub struct Witness {
    id: WitnessId,
    shards: BTreeMap<ShardId, Shard>,
    /// Incremented by each change that has to be saved.
    revision: u64,
    /// The revision that must be saved before the ID may be revealed.
    created: u64,
}

#[derive(Clone, Debug, Default)]
struct Shard {
    promised: Term,
    record: Option<Record>,
    grants: Vec<Grant>,
    register: Register,
    /// Until when a lease of this witness's previous process may last.
    unknown_until: Instant,
    /// The revision of its last change.
    changed: u64,
    /// Orders the shards by their last change, as the lines of the file do.
    recency: (u64, usize),
}

/// A lease.
#[derive(Clone, Copy, Debug)]
struct Grant {
    /// The connection over which it can be released, while that is open.
    conn: Option<ConnId>,
    until: Instant,
}

impl Witness {
    /// Creates a witness that has no file yet.
    pub fn new(id: WitnessId) -> Self {
        Witness { id, shards: BTreeMap::new(), revision: 1, created: 1 }
    }

    /// Becomes a new witness, whose state replaces the file.
    pub(crate) fn reset(&mut self, id: WitnessId) {
        let revision = self.revision + 1;
        *self = Witness { id, shards: BTreeMap::new(), revision, created: revision };
    }

    /// Restores a witness from its file.
    ///
    /// # Errors
    /// What is wrong with the file.
    pub fn parse(content: impl AsRef<[u8]>, now: Instant) -> Result<Self, String> {
        let (mut id, mut shards) = (None, BTreeMap::new());
        for (number, entry) in (1..).zip(entries::read(content.as_ref())?) {
            let invalid = || entry.invalid();
            match entry.keyword.as_str() {
                "id" => id = Some(WitnessId::parse(&entry.rest).ok_or_else(invalid)?),
                "shard" => {
                    let (id, shard) = parse_shard(&entry.rest, now).ok_or_else(invalid)?;
                    shards.insert(id, Shard { recency: (0, number), ..shard });
                }
                _ => return Err(invalid()),
            }
        }
        let id = id.ok_or("it has no 'id' line")?;
        Ok(Witness { id, shards, revision: 0, created: 0 })
    }

    /// Its ID, once the file has this revision or a later one.
    pub fn id(&self, saved: u64) -> Option<WitnessId> {
        (saved >= self.created).then_some(self.id)
    }

    /// Whether it stores an enabled shard that has had a replica.
    pub fn has_replicated_shard(&self) -> bool {
        let mut records = self.shards.values().filter_map(|shard| shard.record.as_ref());
        records.any(|record| record.is_enabled && !record.has_only_had_founder())
    }

    /// The records of the shards that have not ended.
    pub(crate) fn live_records(&self) -> impl Iterator<Item = &Record> {
        let live = self.shards.values().filter(|shard| !shard.has_ended());
        live.filter_map(|shard| shard.record.as_ref())
    }

    /// Whether a request leaves the shard with the witnesses and servers that it has, as a failover
    /// does. Any other request could make the sender's own server a witness or a primary.
    pub(crate) fn is_routine(&self, request: &Request) -> bool {
        let held = request.shard().and_then(|id| self.shards.get(&id)?.record.as_ref());
        match (request, held) {
            (Request::Promise(_, term), _) => *term < Term::LAST,
            (Request::Store(new, _), None) => new.version == 0 && new.lineage.is_none(),
            (Request::Store(new, _), Some(held)) => {
                let is_known = |member: &Member| {
                    held.members.iter().any(|known| known.identity == member.identity)
                };
                new.term < Term::LAST
                    && (new.is_enabled, &new.lineage) == (held.is_enabled, &held.lineage)
                    && new.witness_sets == held.witness_sets
                    && new.members.iter().all(is_known)
            }
            _ => true,
        }
    }

    /// The revision of the current state.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Handles a request. Returns the reply, and the revision that must be saved before it is
    /// sent; `None` if there is no room for another shard.
    pub fn handle(
        &mut self,
        conn: ConnId,
        request: &Request,
        now: Instant,
    ) -> Option<(Reply, u64)> {
        let id = match request {
            Request::Find { names, except } => self.find(names, except),
            _ => request.shard(),
        };
        if let (Request::Promise(..) | Request::Store(..), Some(id)) = (request, id) {
            self.make_room(id)?;
        }
        if let Request::Store(record, _) = request {
            self.retire_predecessors(record);
        }
        let mut unknown = Shard::default();
        let shard = id.and_then(|id| self.shards.get_mut(&id)).unwrap_or(&mut unknown);
        let before = shard.version();
        let is_accepted = shard.apply(conn, request, now);
        if shard.version() != before {
            self.revision += 1;
            (shard.changed, shard.recency) = (self.revision, (self.revision, 0));
        }
        let ends = shard.grants.iter().map(|grant| grant.until);
        // Only a candidate has to allow for leases that may not exist.
        let unknown = matches!(request, Request::Promise(..)).then_some(shard.unknown_until);
        let lease_left = ends.chain(unknown).max().unwrap_or(now).since(now);
        let (promised, record) = (shard.promised, shard.record.clone());
        let witness = self.id;
        let reply = Reply { witness, is_accepted, promised, lease_left, record, attendance: None };
        Some((reply, if Rule::Disk.applies() { shard.changed.max(self.created) } else { 0 }))
    }

    /// Takes the presence that a request about this shard has stated.
    pub(crate) fn attend(
        &mut self,
        conn: ConnId,
        shard: ShardId,
        presence: &Presence,
        now: Instant,
    ) -> Option<Attendance> {
        Some(self.shards.get_mut(&shard)?.register.attend(conn, presence, now))
    }

    /// Takes the record of a recovered shard from the witness's own server, which has saved it. The
    /// first such record names no other witness, so no request could have brought it.
    pub(crate) fn learn(&mut self, record: &Record) {
        self.retire_predecessors(record);
        let is_sole_witness = record.all_witnesses().all(|witness| witness.id == self.id);
        if is_sole_witness && !self.shards.contains_key(&record.shard) {
            self.change(record.shard, |shard| {
                shard.promised = record.term;
                shard.record = Some(record.clone());
            });
        }
    }

    fn retire_predecessors(&mut self, record: &Record) {
        for id in record.superseded().iter().filter(|_| Rule::Retire.applies()) {
            if !self.shards.get(id).is_some_and(Shard::is_retired) {
                self.change(*id, |shard| shard.promised = Term::LAST);
            }
        }
    }

    fn change(&mut self, id: ShardId, change: impl FnOnce(&mut Shard)) {
        if let Some(shard) = self.make_room(id).and_then(|()| self.shards.get_mut(&id)) {
            change(shard);
            self.revision += 1;
            shard.changed = self.revision;
            shard.recency = (self.revision, 0);
        }
    }

    /// Handles the end of a connection. A peer that closes it has given up its leases or exited. A
    /// reset may come from a firewall, so the leases then last until they expire.
    pub fn closed(&mut self, conn: ConnId, by_peer: bool) {
        for shard in self.shards.values_mut() {
            shard.register.on_closed(conn);
            shard.grants.retain_mut(|grant| {
                grant.conn.take_if(|holder| *holder == conn).is_none() || !by_peer
            });
        }
    }

    /// The enabled shard that names one of these servers, preferably as a member, and recently.
    fn find(&self, names: &[String], except: &[ShardId]) -> Option<ShardId> {
        let matches = self.shards.values().filter_map(|shard| {
            let record = shard.record.as_ref().filter(|_| !shard.is_retired())?;
            names.iter().any(|name| record.names(name)).then_some((shard.recency, record))
        });
        let latest = matches.clone().map(|(recency, _)| recency).max()?;
        // A server that has moved on from a first record has abandoned it.
        let current = matches.filter(|(at, record)| record.version > 0 || *at == latest);
        let usable =
            current.filter(|(_, record)| record.is_enabled && !except.contains(&record.shard));
        let is_member = |record: &Record| names.iter().any(|name| record.has_member(name));
        usable
            .max_by_key(|(recency, record)| (is_member(record), *recency))
            .map(|(_, record)| record.shard)
    }

    fn make_room(&mut self, id: ShardId) -> Option<()> {
        if self.shards.len() >= MAX_SHARDS && !self.shards.contains_key(&id) {
            let ended = self.shards.iter().filter(|(_, shard)| shard.has_ended());
            let (&oldest, _) = ended.min_by_key(|(_, shard)| shard.recency)?;
            self.shards.remove(&oldest);
        }
        self.shards.entry(id).or_default();
        Some(())
    }
}

fn parse_shard(text: &str, now: Instant) -> Option<(ShardId, Shard)> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let [id, promised, record @ ..] = &words[..] else { return None };
    let id = ShardId::parse(id)?;
    let record = match record {
        [] => None,
        _ => Some(Record::parse(&record.join(" ")).filter(|record| record.shard == id)?),
    };
    let (promised, unknown_until) = (Term::parse(promised)?, now + LEASE);
    Some((id, Shard { promised, record, unknown_until, ..Shard::default() }))
}

impl Shard {
    fn is_retired(&self) -> bool {
        self.promised == Term::LAST
    }

    fn has_ended(&self) -> bool {
        self.is_retired() || self.record.as_ref().is_some_and(|record| !record.is_enabled)
    }

    /// Changes whenever the saved part changes.
    fn version(&self) -> (Term, Option<(Term, u64)>) {
        (self.promised, self.record.as_ref().map(Record::position))
    }

    /// Returns whether the request is accepted.
    fn apply(&mut self, conn: ConnId, request: &Request, now: Instant) -> bool {
        self.grants.retain(|grant| grant.until > now);
        let (promised, held) = self.version();
        match request {
            Request::Find { .. } | Request::Get(_) => {}
            Request::Promise(_, term) if *term >= promised => self.promised = *term,
            Request::Store(record, duration)
                if record.term >= promised && Some(record.position()) >= held =>
            {
                (self.promised, self.record) = (record.term, Some(record.clone()));
                self.grant(conn, now + *duration);
            }
            Request::Lease(_, term, duration) if *term >= promised && held.is_some() => {
                self.grant(conn, now + *duration)
            }
            Request::Release(_) => self.grants.retain(|grant| grant.conn != Some(conn)),
            Request::Promise(..) | Request::Store(..) | Request::Lease(..) => return false,
        }
        true
    }

    fn grant(&mut self, conn: ConnId, until: Instant) {
        // Until the reply arrives, the primary relies on the earlier grant.
        let earlier = self.grants.extract_if(.., |grant| grant.conn == Some(conn));
        let earlier = earlier.filter(|_| Rule::Extend.applies()).map(|grant| grant.until);
        let until = earlier.fold(until, Instant::max);
        self.grants.push(Grant { conn: Some(conn), until });
    }
}

impl fmt::Display for Witness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "# Witness state for lossless mode. Never edit it or restore it from a backup."
        )?;
        writeln!(f, "id {}", self.id)?;
        let mut shards: Vec<_> = self.shards.iter().collect();
        shards.sort_by_key(|(_, shard)| shard.recency);
        for (id, shard) in shards {
            write!(f, "shard {id} {}", shard.promised)?;
            shard.record.iter().try_for_each(|record| write!(f, " {record}"))?;
            writeln!(f)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failover_is_routine_but_a_new_server_or_the_end_of_the_shard_is_not() {
        let mut witness = Witness::new(WitnessId(5));
        let store = |text| Request::Store(Record::parse(text).unwrap(), LEASE);
        witness.handle(ConnId(1), &store("a 1.1 3 on 1@h:1,2@h:2 5@w:1,6@w:2,7@w:3 -"), Instant(0));
        for (record, is_routine) in [
            ("a 2.1 1 on 2@h:2 5@w:1,6@w:2,7@w:3 h:1", true),
            ("a 2.1 1 on 2@x:9 5@w:1,6@w:2,7@w:3 h:1", false),
            ("a 2.1 1 on 2@h:2 5@w:1 h:1", false),
            ("a 2.1 1 off 2@h:2 5@w:1,6@w:2,7@w:3 h:1", false),
            ("b 1.1 0 on 1@h:1 5@w:1 -", true),
            ("b 1.1 1 on 1@h:1 5@w:1 -", false),
        ] {
            assert_eq!(witness.is_routine(&store(record)), is_routine, "{record}");
        }
        assert!(!witness.is_routine(&Request::Promise(ShardId(0xa), Term::LAST)));
    }

    #[test]
    fn an_abandoned_first_record_is_not_found() {
        let mut witness = Witness::new(WitnessId(5));
        let mut found = |request: Request| {
            let (reply, _) = witness.handle(ConnId(1), &request, Instant(0)).unwrap();
            reply.record.map(|record| record.shard.0)
        };
        let store = |text| Request::Store(Record::parse(text).unwrap(), LEASE);
        let find =
            |except: &[ShardId]| Request::Find { names: vec!["h:1".into()], except: except.into() };
        found(store("a 1.1 0 on 1@h:1 5@w:1 -"));
        assert_eq!(found(find(&[])), Some(0xa));
        found(store("b 2.1 1 on 2@h:2 5@w:1 h:1"));
        assert_eq!(found(find(&[])), Some(0xb));
        assert_eq!(found(find(&[ShardId(0xb)])), None);
        found(store("b 2.1 2 off 2@h:2 5@w:1 h:1"));
        assert_eq!(found(find(&[])), None);
    }
}
