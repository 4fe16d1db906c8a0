//! Keeps a feed on the primary of each shard, through failovers and changes of the shards.

use super::feed::{self, Failure, Feed, Source, Start};
use super::merge::{Gap, Stream};
use super::{Event, note};
use crate::primaries::{Primaries, Seed};
use crate::segment::Cursor;
use client::Address;
use client::info::Info;
use planner::Slots;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};
use survey::{Deployment, Kind, Node, Reading, Shard as Surveyed, name};

/// How long a survey waits for silent nodes.
const SURVEY_WAIT: Duration = Duration::from_millis(300);
/// The first and the longest time between two surveys, while a primary is missing.
const SURVEY_DELAYS: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(1)];

pub(super) struct Shard {
    pub(super) stream: Stream,
    pub(super) link: Option<Link>,
}

impl Shard {
    fn overlaps(&self, slots: &Slots) -> bool {
        self.stream.cursor.slots.iter().any(|slot| slots.contains(slot))
    }
}

/// A running feed, which ends when this is dropped.
pub(super) struct Link {
    pub(super) id: u64,
    pub(super) address: Address,
    pub(super) credits: Sender<()>,
    /// The feed waits for a credit.
    pub(super) is_waiting: bool,
}

pub(super) struct Shards {
    pub(super) all: Vec<Shard>,
    events: Sender<Event>,
    has_started: bool,
    /// A survey has found keys in another database than 0.
    has_databases: bool,
    surveyed_at: Instant,
    delay: Duration,
    /// The last failure, which is logged once.
    failure: String,
}

impl Shards {
    pub(super) fn new(cursors: Vec<Cursor>, events: Sender<Event>) -> Self {
        let unlinked = |cursor| Shard { stream: Stream::new(cursor), link: None };
        Shards {
            has_started: !cursors.is_empty(),
            has_databases: cursors.iter().any(|cursor| cursor.database != Some(0)),
            all: cursors.into_iter().map(unlinked).collect(),
            events,
            surveyed_at: Instant::now(),
            delay: SURVEY_DELAYS[0],
            failure: String::new(),
        }
    }

    /// Begins at the present offsets of these primaries.
    pub(super) fn start(&mut self, primaries: &Primaries, seed: &Seed) -> Result<(), String> {
        let connector = &seed.access.servers;
        for primary in &primaries.all {
            self.has_databases |= has_databases(&primary.reading.info);
            let source = Source {
                address: &primary.address,
                endpoint: &primary.endpoint,
                connector,
                is_cluster: primaries.is_cluster,
            };
            let is_transient = |failure: &Failure| matches!(failure, Failure::NotReady);
            client::retry(connector.timeout, || self.connect(None, &source), is_transient)
                .map_err(|failure| format!("{}: {failure}", name(&primary.address)))?;
        }
        self.has_started = true;
        let is_partition = Slots::is_partition(self.streams().map(|stream| &stream.cursor.slots));
        is_partition.then_some(()).ok_or_else(|| "slots are being migrated".into())
    }

    pub(super) fn streams(&self) -> impl Iterator<Item = &Stream> {
        self.all.iter().map(|shard| &shard.stream)
    }

    pub(super) fn by_link(&mut self, id: u64) -> Option<&mut Shard> {
        self.all.iter_mut().find(|shard| shard.link.as_ref().is_some_and(|link| link.id == id))
    }

    /// Connects to the primaries that have no feed, if there may be any. `is_urgent`: slots have
    /// just been given away.
    pub(super) fn repair(&mut self, seed: &Seed, is_urgent: bool) -> Result<(), Gap> {
        let is_whole =
            |shard: &Shard| shard.link.is_some() && shard.stream.poll.primaries <= self.all.len();
        if self.all.iter().all(is_whole) {
            self.delay = SURVEY_DELAYS[0];
            return Ok(());
        }
        let delay = if is_urgent { SURVEY_DELAYS[0] } else { self.delay };
        if self.surveyed_at.elapsed() < delay {
            return Ok(());
        }
        let result = match seed.survey(SURVEY_WAIT) {
            Ok(deployment) => self.attach_all(&deployment, seed),
            Err(error) => {
                self.report(error.to_string());
                Ok(())
            }
        };
        self.surveyed_at = Instant::now();
        self.delay = (2 * self.delay).min(SURVEY_DELAYS[1]);
        result
    }

    fn attach_all(&mut self, deployment: &Deployment, seed: &Seed) -> Result<(), Gap> {
        let is_cluster = deployment.kind == Kind::Cluster;
        let mut readings = deployment.nodes.iter().filter_map(Node::reading);
        self.has_databases |= readings.any(|reading| has_databases(&reading.info));
        let serves = |shard: &&Surveyed| {
            deployment.is_served(shard) && (is_cluster || deployment.has_keyspace(shard))
        };
        let mut served: Vec<&Surveyed> = deployment.shards.iter().filter(serves).collect();
        // A new shard may have slots that a known one, which is continued first, still lists.
        served.sort_by_key(|shard| {
            let is_known = |reading: &Reading| {
                self.streams().any(|stream| feed::continues(&reading.info, &stream.cursor))
            };
            !deployment.nodes[shard.primary].reading().is_some_and(is_known)
        });
        // A shard without slots is read again from its backlog.
        self.all.retain(|shard| shard.link.is_some() || !shard.stream.cursor.slots.is_empty());
        for shard in served.iter().filter(|_| is_cluster || served.len() == 1) {
            let slots = if is_cluster { shard.slots.clone() } else { Slots::all() };
            let node = &deployment.nodes[shard.primary];
            let (endpoint, connector) = (&node.endpoint(), &seed.access.servers);
            let source = Source { address: &node.address, endpoint, connector, is_cluster };
            if let Some(reading) = node.reading() {
                self.attach_primary(&source, &reading.info, &slots)?;
            }
        }
        // A shard that has been dissolved never sends its GIVE.
        let linked = self.all.iter().filter(|shard| shard.link.is_some());
        let polled = Slots::union_of(linked.map(|shard| &shard.stream.poll.slots));
        let is_dissolved = self.all.iter().any(|shard| shard.link.is_none())
            && polled == Slots::all()
            && self.delay == SURVEY_DELAYS[1];
        if is_dissolved { Err(Gap::Ownership) } else { Ok(()) }
    }

    /// The index of the shard that a primary with these slots continues, if it is a known one.
    fn match_primary(&mut self, info: &Info, slots: &Slots) -> Option<usize> {
        let replid = info.field("master_replid");
        let is_same = |shard: &Shard| replid == Some(&shard.stream.cursor.replid);
        // A replica that has left the shard has its history too, but none of its slots.
        let succeeds =
            |shard: &Shard| feed::continues(info, &shard.stream.cursor) && shard.overlaps(slots);
        if self.all.iter().any(succeeds) {
            // During a failover, a survey may have shown it without slots, like a new shard.
            self.all.retain(|shard| !is_same(shard) || !shard.stream.cursor.slots.is_empty());
        }
        self.all.iter().position(is_same).or_else(|| self.all.iter().position(succeeds))
    }

    fn attach_primary(&mut self, source: &Source, info: &Info, slots: &Slots) -> Result<(), Gap> {
        match self.match_primary(info, slots) {
            Some(index) if self.all[index].link.is_some() => Ok(()),
            None if self.all.iter().any(|shard| shard.link.is_none() && shard.overlaps(slots)) => {
                let primary = name(source.address);
                Err(Gap::Lost(format!("the primary {primary} has another replication history")))
            }
            None if !source.is_cluster => Ok(()),
            index => self.attach(index, source),
        }
    }

    fn attach(&mut self, index: Option<usize>, source: &Source) -> Result<(), Gap> {
        let primary = name(source.address);
        match self.connect(index, source) {
            Ok(()) => {
                self.failure.clear();
                note(format_args!("Following {primary}."));
            }
            Err(failure @ (Failure::NoBacklog | Failure::NewBacklog | Failure::Behind)) => {
                return Err(Gap::Lost(format!("{primary}: {failure}")));
            }
            Err(Failure::NotReady) => {}
            Err(failure) => self.report(format!("{primary}: {failure}")),
        }
        Ok(())
    }

    fn report(&mut self, failure: String) {
        if self.failure != failure {
            note(format_args!("Cannot follow {failure}."));
            self.failure = failure;
        }
    }

    /// Continues the shard at `index`, or else adds one.
    fn connect(&mut self, index: Option<usize>, source: &Source) -> Result<(), Failure> {
        // The feeds of an earlier generation may still send events.
        static LINKS: AtomicU64 = AtomicU64::new(0);
        let has_databases =
            self.has_databases || self.streams().any(|stream| stream.cursor.database != Some(0));
        let start = match index {
            Some(index) => Start::Cursor(&self.all[index].stream.cursor),
            None if self.has_started => Start::Backlog { database: (!has_databases).then_some(0) },
            None => Start::Present,
        };
        let (feed, cursor) = Feed::open(source, start)?;
        let id = LINKS.fetch_add(1, Relaxed);
        let credits = feed.spawn(id, self.events.clone());
        let link = Some(Link { id, address: source.address.clone(), credits, is_waiting: false });
        match index {
            Some(index) => {
                self.all[index].stream.restart(cursor);
                self.all[index].link = link;
            }
            None => self.all.push(Shard { stream: Stream::new(cursor), link }),
        }
        Ok(())
    }
}

fn has_databases(info: &Info) -> bool {
    info.databases().any(|database| database.index > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_successor_that_was_first_seen_without_slots_continues_its_shard() {
        let cursor =
            |replid: &str, slots| Cursor { replid: replid.into(), slots, ..Cursor::default() };
        let cursors = vec![cursor("new", Slots::default()), cursor("old", Slots::all())];
        let mut shards = Shards::new(cursors, std::sync::mpsc::channel().0);
        let fields =
            "master_replid:new master_repl_offset:9 master_replid2:old second_repl_offset:5";
        let info = Info(fields.replace(' ', "\r\n"));
        for (slots, continued) in [(Slots::default(), "new"), (Slots::all(), "old")] {
            let index = shards.match_primary(&info, &slots).expect("a known shard");
            assert_eq!(shards.all[index].stream.cursor.replid, continued);
        }
        assert_eq!(shards.all.len(), 1);
    }
}
