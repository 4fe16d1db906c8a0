//! Decides whether a shard is bound to recover by itself.
//!
//! The decision rests on the witnesses' files and the injected faults. It shares no code with the
//! servers, so that their mistakes cannot excuse an outage.

use super::servers::Servers;
use crate::deployment::Outcome;
use crate::server::{PORT, server_at};
use config::Aof;
use sim::World;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Which ends of a process its data survives completely.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) enum Persistence {
    #[default]
    None,
    AtShutdown,
    Always,
}

impl Persistence {
    pub(crate) fn of(save: &str, aof: &Aof) -> Self {
        if aof.on && aof.fsync == "always" && !aof.no_fsync_on_rewrite {
            Persistence::Always
        } else if aof.on || !save.is_empty() {
            Persistence::AtShutdown
        } else {
            Persistence::None
        }
    }
}

/// What a shard needs to serve again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    /// Only that the faults end.
    Recovers,
    /// The same, unless this in-sync replica has writes that the primary's files lack.
    HasIntactPrimary { primary: usize, replica: usize },
    /// The promotion of an in-sync replica, such as this server.
    NeedsFailover { to: usize },
    /// LOSSLESS TAKEOVER. This server was the last primary.
    CopiesLost { primary: usize },
}

/// The parts of a record (docs/reference/files.md) that matter here.
struct Record {
    /// The term's number and nonce, and the version.
    position: (u64, u64, u64),
    is_enabled: bool,
    /// The ID and server of each copy in the in-sync set, beginning with the primary.
    copies: Vec<(String, usize)>,
    witness_sets: Vec<Vec<String>>,
}

pub(super) fn witness_file() -> String {
    format!("witness-{PORT}.conf")
}

pub(super) fn state_file() -> String {
    format!("lossless-{PORT}.conf")
}

/// Judges a shard by the oldest record that a candidate can find as the newest of a majority.
/// Newer ones are changes that were interrupted.
pub(super) fn judge(world: &World, servers: &Servers, shard: &str) -> Outcome<Verdict> {
    let stored = read_witnesses(world, servers, shard)?;
    let is_newest_of_majority = |record: &&Record| {
        let has_none_newer = |witness: &&String| {
            let held = stored.get(*witness);
            held.is_some_and(|held| {
                held.as_ref().is_none_or(|stored| stored.position <= record.position)
            })
        };
        let is_majority =
            |set: &Vec<String>| 2 * set.iter().filter(has_none_newer).count() > set.len();
        record.witness_sets.iter().all(is_majority)
    };
    let readable = stored.values().flatten().filter(is_newest_of_majority);
    let Some(record) = readable.min_by_key(|record| record.position) else {
        return Err(format!("no majority of the witnesses of shard {shard} has its record"));
    };
    let intact = record.copies.iter().filter(|(copy, server)| !servers.has_lost(*server, copy));
    let mut intact = Vec::from_iter(intact.map(|(_, server)| *server));
    let primary = record.copies[0].1;
    intact.sort_by_key(|server| (*server != primary, Reverse(servers.offset(*server))));
    Ok(match intact[..] {
        _ if !record.is_enabled => Verdict::Recovers,
        [] => Verdict::CopiesLost { primary },
        [replica, ..] if replica != primary => Verdict::NeedsFailover { to: replica },
        [_, replica, ..] => Verdict::HasIntactPrimary { primary, replica },
        [_] => Verdict::Recovers,
    })
}

/// The shard's record at every witness that has a file, by witness ID.
fn read_witnesses(
    world: &World,
    servers: &Servers,
    shard: &str,
) -> Outcome<BTreeMap<String, Option<Record>>> {
    let mut stored = BTreeMap::new();
    for (server, process) in servers.processes.iter().enumerate() {
        let Some(file) = world.file(process.host, &witness_file()) else {
            continue;
        };
        let text = String::from_utf8_lossy(file);
        let invalid = || format!("witness {server} has an invalid file: {text}");
        let (mut id, mut record) = (None, None);
        for line in text.lines() {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["id", own] => id = Some(String::from(own)),
                ["shard", _, _, name, ref words @ ..] if name == shard => {
                    record = Some(Record::parse(words).ok_or_else(invalid)?);
                }
                _ => {}
            }
        }
        stored.insert(id.ok_or_else(invalid)?, record);
    }
    Ok(stored)
}

impl Record {
    fn parse(words: &[&str]) -> Option<Self> {
        let [term, version, mode, copies, sets, ..] = words else { return None };
        let (number, nonce) = term.split_once('.')?;
        let nonce = u64::from_str_radix(nonce, 16).ok()?;
        let copy = |text: &str| {
            let (id, address) = text.split_once('@')?;
            Some((id.into(), server_at(address.split_once(':')?.0)?))
        };
        let witness = |text: &str| Some(text.split_once('@')?.0.into());
        let set = |text: &str| text.split(',').map(witness).collect();
        Some(Record {
            position: (number.parse().ok()?, nonce, version.parse().ok()?),
            is_enabled: *mode == "on",
            copies: copies.split(',').map(copy).collect::<Option<_>>()?,
            witness_sets: sets.split('/').map(set).collect::<Option<_>>()?,
        })
    }
}
