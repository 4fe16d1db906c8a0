//! The lossless mode of a server and of a shard, from the `lossless` fields of INFO.

use crate::deployment::{Deployment, Node, Shard};
use crate::reading::Reading;
use client::Address;
use client::info::{Info, address, attribute};

/// The value of the field `lossless`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum State {
    /// Replication is asynchronous.
    #[default]
    Off,
    /// At least two copies are in sync.
    Ok,
    /// Only one copy is in sync.
    Degraded,
    /// Too few copies or witnesses are reachable.
    Blocked,
    /// No in-sync copy is reachable.
    Lost,
    /// A replica without lossless mode could be promoted.
    Unguarded,
}

/// One server's view of its shard.
#[derive(Clone, Debug, Default)]
pub struct Status {
    /// The summary.
    pub state: State,
    /// Why the state is not `ok`.
    pub reason: Option<String>,
    /// Why this replica cannot join the in-sync set.
    pub exclusion: Option<String>,
    /// The ID of its shard.
    pub shard: Option<String>,
    /// The term to which its data belongs, or zero if that is unknown.
    pub data_term: u64,
    /// Outside a cluster, the primary before the last one.
    pub former: Option<Address>,
    /// The term of the newest record; `None` before the first.
    pub term: Option<u64>,
    /// Whether this server's copy is in the in-sync set.
    pub is_in_sync: bool,
    /// Whether this server is the primary and holds the lease.
    pub is_serving: bool,
    /// Whether it would restart as an asynchronous primary if it lost its directory.
    pub is_unsaved: bool,
    /// Whether its cluster or Sentinels let a replica take over when the lease lapses.
    pub has_witness_failover: bool,
    /// The in-sync set, with the primary first.
    pub copies: Vec<Address>,
    /// The processes that store the in-sync set.
    pub witnesses: Vec<Witness>,
    /// Whether a change of the witnesses is in progress.
    pub is_changing: bool,
    /// The part of the replication stream that some in-sync copy has not acknowledged.
    pub uncommitted_bytes: u64,
    /// The age of the oldest held reply.
    pub wait_ms: u64,
}

/// A witness as a server sees it.
#[derive(Clone, Debug)]
pub struct Witness {
    /// Where the server connects to it.
    pub address: Address,
    /// `ok`, `down` or `replaced`.
    pub state: String,
}

/// The last difference that a comparison of a shard's copies has found.
#[derive(Clone, Debug)]
pub struct Difference {
    /// The outvoted servers, or else all copies.
    pub servers: String,
    /// The first keys that differed.
    pub keys: String,
    /// A majority has outvoted those servers, which resync.
    pub is_repaired: bool,
    /// No majority has agreed, and no later comparison has found the copies equal.
    pub is_unresolved: bool,
    /// The seconds since it was found.
    pub age_secs: u64,
}

impl Difference {
    /// `None` if the server has learned of none since its start.
    pub fn read(info: &Info) -> Option<Difference> {
        Some(Difference {
            servers: info.field("lossless_difference_servers")?.into(),
            keys: info.field("lossless_difference_keys")?.into(),
            is_repaired: info.field("lossless_difference_repaired") == Some("1"),
            is_unresolved: info.field("lossless_copies_differ") == Some("1"),
            age_secs: info.number("lossless_difference_age_sec")?,
        })
    }
}

impl State {
    const ALL: [State; 6] =
        [State::Off, State::Ok, State::Degraded, State::Blocked, State::Lost, State::Unguarded];

    /// The name in INFO.
    pub fn name(self) -> &'static str {
        match self {
            State::Off => "off",
            State::Ok => "ok",
            State::Degraded => "degraded",
            State::Blocked => "blocked",
            State::Lost => "lost",
            State::Unguarded => "unguarded",
        }
    }
}

impl Status {
    /// `None` for a server that has no lossless mode: Redis or Valkey.
    pub fn read(info: &Info) -> Option<Status> {
        let name = info.field("lossless")?;
        let flag = |field| info.field(field) == Some("1");
        let witness = |(address, line): (Address, &str)| Witness {
            address,
            state: attribute(line, "state").unwrap_or_default().into(),
        };
        Some(Status {
            state: State::ALL.into_iter().find(|state| state.name() == name)?,
            reason: info.field("lossless_reason").map(String::from),
            exclusion: info.field("lossless_excluded").map(String::from),
            shard: info.field("lossless_shard").map(String::from),
            data_term: info.number("lossless_data_term").unwrap_or(0),
            former: addresses(info, "lossless_former").map(|(address, _)| address).next(),
            term: info.number("lossless_term"),
            is_in_sync: flag("lossless_in_sync"),
            is_serving: flag("lossless_serving"),
            has_witness_failover: flag("lossless_witness_failover"),
            is_unsaved: info.field("lossless_saved") == Some("0"),
            copies: addresses(info, "lossless_copy").map(|(address, _)| address).collect(),
            witnesses: addresses(info, "lossless_witness").map(witness).collect(),
            is_changing: flag("lossless_witness_change"),
            uncommitted_bytes: info.number("lossless_uncommitted_bytes").unwrap_or(0),
            wait_ms: info.number("lossless_wait_ms").unwrap_or(0),
        })
    }

    /// Whether the server is in lossless mode.
    pub fn is_on(&self) -> bool {
        self.state != State::Off
    }

    /// Whether the server reaches a majority of the witnesses.
    pub fn has_witness_majority(&self) -> bool {
        2 * self.working_witnesses() > self.witnesses.len()
    }

    /// Whether the server would lose that majority with one more witness.
    pub fn has_bare_witness_majority(&self) -> bool {
        self.working_witnesses() == self.witnesses.len() / 2 + 1
    }

    fn working_witnesses(&self) -> usize {
        self.witnesses.iter().filter(|witness| witness.is_ok()).count()
    }

    /// The addresses of the witnesses.
    pub fn witness_addresses(&self) -> Vec<Address> {
        self.witnesses.iter().map(|witness| witness.address.clone()).collect()
    }
}

impl Witness {
    /// Whether it counts towards the majority.
    pub fn is_ok(&self) -> bool {
        self.state == "ok"
    }
}

/// The lines with this prefix that have an address.
fn addresses<'i>(info: &'i Info, prefix: &str) -> impl Iterator<Item = (Address, &'i str)> {
    info.with_prefix(prefix).filter_map(|(_, line)| Some((address(line)?, line)))
}

impl Reading {
    /// The directive `lossless-witnesses`, if `lossless` is set. For a primary without slots, this
    /// is all that shows its future mode.
    pub fn lossless_directive(&self) -> Option<&str> {
        self.config
            .text("lossless-witnesses")
            .filter(|_| self.config.text("lossless") == Some("yes"))
    }

    /// The replicas that a primary's record lists while it does not serve, and so rejects them.
    pub(crate) fn waiting_replicas(&self) -> Vec<Address> {
        let status = Status::read(&self.info)
            .filter(|status| !status.is_serving && self.primary().is_none());
        status.map_or(Vec::new(), |status| status.copies.into_iter().skip(1).collect())
    }
}

impl Node {
    /// `None` if it cannot be read, or has no lossless mode.
    pub fn lossless(&self) -> Option<Status> {
        Status::read(&self.reading()?.info)
    }
}

impl Deployment {
    /// The lossless mode of a shard according to its primary, or else to the replica with the
    /// newest record. `None` if it is off or unknown, or the shard has no slots.
    pub fn lossless(&self, shard: &Shard) -> Option<Status> {
        let replicas = || shard.replicas.iter().filter_map(|index| self.nodes[*index].lossless());
        let primary = self.nodes[shard.primary].lossless();
        let mut status = primary.or_else(|| replicas().max_by_key(|status| status.term))?;
        // A primary cannot see whether its Redis replicas are barred from promotion.
        let is_read = shard.servers().all(|index| self.nodes[index].reading().is_some());
        if status.state == State::Unguarded
            && is_read
            && self.asynchronous_candidates(shard).is_empty()
        {
            status.state = if status.copies.len() > 1 { State::Ok } else { State::Degraded };
            status.reason = None;
        }
        (status.is_on() && self.has_keyspace(shard)).then_some(status)
    }

    /// The replicas that can join the in-sync set: all but chained ones, and those that are known
    /// to have no lossless mode.
    pub fn lossless_replicas(&self, shard: &Shard) -> Vec<usize> {
        let is_eligible = |index: &usize| {
            let node = &self.nodes[*index];
            let is_chained = node.primary.is_some_and(|primary| shard.replicas.contains(&primary));
            !is_chained && (node.reading().is_none() || node.lossless().is_some())
        };
        shard.replicas.iter().copied().filter(is_eligible).collect()
    }

    /// Those of them that are missing from this in-sync set.
    pub fn out_of_sync(&self, shard: &Shard, status: &Status) -> Vec<usize> {
        let mut replicas = self.lossless_replicas(shard);
        replicas.retain(|replica| !self.is_in_sync(&self.nodes[*replica], status));
        replicas
    }

    /// Whether a server is in this in-sync set. The set may name it by an unknown address, and a
    /// restarted server has the address of its old copy, so a server that has the record decides.
    pub fn is_in_sync(&self, node: &Node, status: &Status) -> bool {
        let is_listed = |copy: &Address| node.is_at(copy);
        let may_be_listed = |copy: &Address| is_listed(copy) || self.find(copy).is_none();
        match node.lossless() {
            Some(own) => own.is_in_sync && status.copies.iter().any(may_be_listed),
            None => status.copies.iter().any(is_listed),
        }
    }

    /// The servers of a shard that have no lossless mode, and are its primary or could become it.
    pub fn asynchronous_candidates(&self, shard: &Shard) -> Vec<usize> {
        let is_candidate = |index: &usize| {
            self.nodes[*index].reading().is_some_and(|reading| {
                let is_promotable = *index == shard.primary || !reading.is_barred(self.kind);
                Status::read(&reading.info).is_none() && is_promotable
            })
        };
        shard.servers().filter(is_candidate).collect()
    }

    /// The host that has a majority of these witnesses, with their number.
    pub fn witness_majority_host(&self, witnesses: &[Address]) -> Option<(String, usize)> {
        let hosts: Vec<&str> = witnesses.iter().map(|witness| self.host_of(witness)).collect();
        let count = |host: &str| hosts.iter().filter(|other| **other == host).count();
        let host = hosts.iter().find(|host| count(host) * 2 > hosts.len())?;
        Some((host.to_string(), count(host)))
    }
}
