//! The record that witnesses store for a shard, and its text form (docs/internals/formats.md).

use crate::address::Address;
use crate::data_term::DataTerm;
use crate::facts::Identity;
use crate::generation::Lineage;
use crate::id::{CopyId, ShardId, Term, WitnessId};
use crate::presence::Position;
use std::fmt;

/// The most copies in an in-sync set. Further replicas replicate asynchronously.
pub(crate) const MAX_MEMBERS: usize = 16;
/// How many former primaries a record remembers.
pub(crate) const MAX_FORMER: usize = 8;
/// Begins the entry of the reserve among the former primaries. It ends with the record's own term,
/// because a record that release 0.2 has stored may have a copy of an earlier record's entry.
const RESERVE: &str = "reserve=";
/// Begins the entry for [`Record::is_solo`] in the same place, which ends with the record's own
/// term and version.
const SOLO: &str = "solo=";
/// Begin the entries for [`Record::lineage`] and for an unverified election in the same place.
const LINEAGE: &str = "generation=";
const UNVERIFIED: &str = "unverified=";
/// An upper bound on the length of a record's text.
pub(crate) const MAX_LEN: usize = 12 << 10;

/// A shard's in-sync set and witnesses.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    /// The shard.
    pub shard: ShardId,
    /// The term of the primary that stored it.
    pub term: Term,
    /// Incremented by each change within a term. Only a shard's first record has version 0.
    pub version: u64,
    /// False in the last record of a shard.
    pub is_enabled: bool,
    /// The in-sync set, starting with the primary. Never empty.
    pub members: Vec<Member>,
    /// One set of witnesses, or the old and the new one during a change.
    pub witness_sets: Vec<Vec<WitnessRef>>,
    /// The names of earlier primaries. One that restarts without files must not found a new shard.
    pub former: Vec<String>,
    /// The previous term, while its primary has everything that this one has revealed. The process
    /// that was that primary may be elected like a member. Only a term's first record has this.
    pub reserve: Option<Term>,
    /// No replica has ever joined, although the version may be above 1.
    pub is_solo: bool,
    /// The recovery that has founded the shard, if one has.
    pub lineage: Option<Lineage>,
    /// The term and offset at which a copy from files was last elected although another server may
    /// have had more.
    pub(crate) unverified: Option<Position>,
}

/// A copy in the in-sync set.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    /// Its ID.
    pub copy: CopyId,
    /// The server that has it.
    pub identity: Identity,
}

/// A witness as a record names it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WitnessRef {
    /// The ID in its replies.
    pub id: WitnessId,
    /// Its client port.
    pub address: Address,
}

impl Record {
    /// A record with a higher position is newer.
    pub fn position(&self) -> (Term, u64) {
        (self.term, self.version)
    }

    /// The copy that stored the record.
    pub fn primary(&self) -> &Member {
        &self.members[0]
    }

    /// Whether this copy may be promoted.
    pub fn lists(&self, copy: CopyId) -> bool {
        self.is_enabled && self.members.iter().any(|member| member.copy == copy)
    }

    /// Whether this copy may be promoted, in a process that was the primary of term `led`.
    pub(crate) fn admits(&self, copy: CopyId, led: Option<Term>) -> bool {
        self.lists(copy) || self.reserve.is_some() && self.reserve == led
    }

    /// Whether a server with this [name](Identity::name) is a member or was a primary.
    pub fn names(&self, name: &str) -> bool {
        self.has_member(name) || self.former.iter().any(|former| former == name)
    }

    /// Whether the founder has been the only member so far. A replica that joins and leaves raises
    /// the version to at least 2, and a later election then records a former primary.
    pub fn has_only_had_founder(&self) -> bool {
        self.members.len() == 1 && (self.version <= 1 || self.is_solo) && self.former.is_empty()
    }

    /// Whether no other server has been the primary. A successor may not know all of its
    /// predecessor's slots.
    pub(crate) fn has_had_one_primary(&self) -> bool {
        let name = self.primary().identity.name();
        self.former.iter().all(|former| *former == name)
    }

    pub(crate) fn has_member(&self, name: &str) -> bool {
        self.members.iter().any(|member| member.identity.name() == name)
    }

    /// The witnesses, or the new ones during a change.
    pub fn witnesses(&self) -> &[WitnessRef] {
        self.witness_sets.last().map_or(&[], Vec::as_slice)
    }

    pub(crate) fn all_witnesses(&self) -> impl Iterator<Item = &WitnessRef> {
        self.witness_sets.iter().flatten()
    }

    /// Whether a majority of each witness set satisfies `counts`.
    pub(crate) fn has_quorum(&self, counts: impl Fn(&WitnessRef) -> bool) -> bool {
        let is_majority = |set: &Vec<WitnessRef>| {
            2 * set.iter().filter(|witness| counts(witness)).count() > set.len()
        };
        self.witness_sets.iter().all(is_majority)
    }

    /// Whether a server with data of this term, up to this offset, may have acknowledged writes
    /// that the shard lacks.
    pub fn may_lack_writes_of(&self, data_term: DataTerm, offset: u64) -> bool {
        let is_superseded = |shard: &ShardId| data_term.in_shard(*shard).is_some();
        let is_beyond = |(term, election): (Term, Position)| {
            term.number < election.term && offset > election.offset
        };
        self.superseded().iter().any(is_superseded)
            || data_term.in_shard(self.shard).zip(self.unverified).is_some_and(is_beyond)
    }

    /// Whether the primary of this term was elected although another server may have had more.
    pub fn is_unverified(&self) -> bool {
        self.unverified.is_some_and(|election| election.term == self.term.number)
    }

    /// Parses the text form.
    pub fn parse(text: &str) -> Option<Self> {
        let words: Vec<&str> = text.split_whitespace().take(8).collect();
        let [shard, term, version, mode, members, sets, former] = words[..] else { return None };
        let entries = former.split(',').filter(|name| *name != "-");
        let reserve = |entry: &str| {
            let (previous, own) = entry.strip_prefix(RESERVE)?.split_once('/')?;
            Term::parse(previous).filter(|_| own == term && version == "1")
        };
        let is_name = |entry: &&str| !entry.contains('=');
        let value = |prefix| entries.clone().find_map(|entry| entry.strip_prefix(prefix));
        let record = Record {
            shard: ShardId::parse(shard)?,
            term: Term::parse(term)?,
            version: version.parse().ok().filter(|version| *version < 1 << 62)?,
            is_enabled: ["off", "on"].iter().position(|word| *word == mode)? == 1,
            members: members.split(',').map(Member::parse).collect::<Option<_>>()?,
            witness_sets: sets.split('/').map(parse_set).collect::<Option<_>>()?,
            reserve: entries.clone().find_map(reserve),
            is_solo: entries.clone().any(|entry| entry == format!("{SOLO}{term}/{version}")),
            lineage: value(LINEAGE).and_then(Lineage::parse),
            unverified: value(UNVERIFIED).and_then(parse_position),
            former: entries.filter(is_name).map(String::from).collect(),
        };
        (text.len() <= MAX_LEN && record.witness_sets.len() <= 2).then_some(record)
    }
}

fn parse_position(text: &str) -> Option<Position> {
    let (term, offset) = text.split_once('/')?;
    Some(Position { term: term.parse().ok()?, offset: offset.parse().ok()? })
}

fn parse_set(text: &str) -> Option<Vec<WitnessRef>> {
    text.split(',').map(WitnessRef::parse).collect()
}

impl WitnessRef {
    /// Parses `ID@HOST:PORT`.
    pub fn parse(text: &str) -> Option<Self> {
        let (id, address) = text.split_once('@')?;
        Some(WitnessRef { id: WitnessId::parse(id)?, address: Address::parse(address)? })
    }
}

impl Member {
    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.splitn(3, '@');
        let copy = CopyId::parse(parts.next()?)?;
        let identity = Identity::new(Address::parse(parts.next()?)?, parts.next())?;
        Some(Member { copy, identity })
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.copy, self.identity.address)?;
        self.identity.node_id.iter().try_for_each(|id| write!(f, "@{id}"))
    }
}

impl fmt::Display for WitnessRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.id, self.address)
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Record { shard, term, version, .. } = self;
        let mode = if self.is_enabled { "on" } else { "off" };
        let sets: Vec<String> = self.witness_sets.iter().map(|set| list(set)).collect();
        let reserve = self.reserve.map(|previous| format!("{RESERVE}{previous}/{term}"));
        let solo = self.is_solo.then(|| format!("{SOLO}{term}/{version}"));
        let lineage = self.lineage.as_ref().map(|lineage| format!("{LINEAGE}{lineage}"));
        let unverified =
            self.unverified.map(|Position { term, offset }| format!("{UNVERIFIED}{term}/{offset}"));
        let entries = [lineage, unverified, reserve, solo];
        let former: Vec<&String> = self.former.iter().chain(entries.iter().flatten()).collect();
        let (members, sets, former) = (list(&self.members), sets.join("/"), list(&former));
        write!(f, "{shard} {term} {version} {mode} {members} {sets} {former}")
    }
}

/// Joins items with commas. An empty list is `-`.
pub(crate) fn list(items: &[impl ToString]) -> String {
    match items {
        [] => "-".into(),
        _ => items.iter().map(ToString::to_string).collect::<Vec<_>>().join(","),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "00000000000000aa 3.f 7 on \
        0000000000000001@a:1,0000000000000002@[::1]:2@ab12 \
        0000000000000005@w:1/0000000000000006@w:2,0000000000000007@w:3 b:9";

    #[test]
    fn a_record_survives_its_text_form() {
        let record = Record::parse(TEXT).unwrap();
        assert_eq!(record.to_string(), TEXT);
        assert!(record.lists(CopyId(2)) && !record.lists(CopyId(3)));
        assert!(record.names("a:1") && record.names("ab12") && record.names("b:9"));
        assert!(!record.names("[::1]:2"), "a cluster node is known by its ID only");
    }

    /// Written since `8f7f4ed5`.
    #[test]
    fn a_reserve_counts_only_in_the_record_that_it_was_written_for() {
        let text = format!("{},reserve=2.e/3.f", TEXT.replace(" 7 ", " 1 "));
        let record = Record::parse(&text).unwrap();
        assert_eq!((record.reserve, record.to_string()), (Term::parse("2.e"), text.clone()));
        for later in [text.replace(" 1 ", " 2 "), text.replace(" 3.f ", " 4.a ")] {
            let record = Record::parse(&later).unwrap();
            assert_eq!((record.reserve, record.former), (None, vec!["b:9".into()]));
        }
    }

    #[test]
    fn a_shard_is_solo_only_in_the_record_that_says_so() {
        let text = "00000000000000aa 1.f 3 on 0000000000000001@a:1 0000000000000005@w:1 solo=1.f/3";
        let record = Record::parse(text).unwrap();
        assert!(record.has_only_had_founder() && record.to_string() == text);
        assert!(!Record::parse(&text.replace(" 3 ", " 5 ")).unwrap().has_only_had_founder());
    }

    #[test]
    fn a_damaged_record_is_rejected() {
        for (good, bad) in
            [(" on ", " yes "), ("3.f", "3"), ("@a:1", "@a"), (" b:9", ""), ("w:1", "w:1/1@w:4")]
        {
            assert_eq!(Record::parse(&TEXT.replace(good, bad)), None, "{bad}");
        }
    }
}
