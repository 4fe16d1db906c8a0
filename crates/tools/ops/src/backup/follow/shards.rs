//! Keeps a feed on the primary of each shard, through failovers and changes of the shards.

use super::feed::{self, Failure, Feed, Start};
use super::merge::{Gap, Stream};
use super::{Event, note};
use crate::backup::primaries::Seed;
use crate::backup::segment::Cursor;
use crate::doctor::{Deployment, Kind, Node, Shard as Surveyed, name};
use client::Address;
use planner::Slots;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};

/// How long a survey waits for silent nodes.
const SURVEY_WAIT: Duration = Duration::from_millis(300);
/// The first and the longest time between two surveys, while a primary is missing.
const SURVEY_DELAYS: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(1)];

pub(super) struct Shard {
    pub(super) stream: Stream,
    pub(super) link: Option<Link>,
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
    surveyed_at: Instant,
    delay: Duration,
    /// The last failure, which is logged once.
    failure: String,
}

impl Shards {
    pub(super) fn new(cursors: Vec<Cursor>, events: Sender<Event>) -> Self {
        let (has_started, failure) = (!cursors.is_empty(), String::new());
        let all = cursors.into_iter().map(|it| Shard { stream: Stream::new(it), link: None });
        let (surveyed_at, delay) = (Instant::now(), SURVEY_DELAYS[0]);
        Shards { all: all.collect(), events, has_started, surveyed_at, delay, failure }
    }

    /// Begins at the present offsets of these primaries.
    pub(super) fn start(
        &mut self,
        addresses: impl Iterator<Item = Address>,
        (seed, is_cluster): (&Seed, bool),
    ) -> Result<(), String> {
        for address in addresses {
            let connect = || self.connect(None, &address, (seed, is_cluster));
            client::retry(seed.access.servers.timeout, connect, |it| {
                matches!(it, Failure::NotReady)
            })
            .map_err(|failure| format!("{}: {failure}", name(&address)))?;
        }
        self.has_started = true;
        let owned = || self.all.iter().flat_map(|it| it.stream.cursor.slots.iter());
        let is_partition =
            owned().count() == wire::slot::SLOTS && owned().collect::<Slots>() == Slots::all();
        is_partition.then_some(()).ok_or_else(|| "slots are being migrated".into())
    }

    pub(super) fn by_link(&mut self, id: u64) -> Option<&mut Shard> {
        self.all.iter_mut().find(|shard| shard.link.as_ref().is_some_and(|link| link.id == id))
    }

    /// Connects to the primaries that have no feed, if there may be any. `is_urgent`: slots have
    /// just been given away.
    pub(super) fn repair(&mut self, seed: &Seed, is_urgent: bool) -> Result<(), Gap> {
        let is_whole = |it: &Shard| it.link.is_some() && it.stream.poll.primaries <= self.all.len();
        if self.all.iter().all(is_whole) {
            self.delay = SURVEY_DELAYS[0];
            return Ok(());
        } else if self.surveyed_at.elapsed() < if is_urgent { SURVEY_DELAYS[0] } else { self.delay }
        {
            return Ok(());
        }
        let result = seed.survey(SURVEY_WAIT).map_or(Ok(()), |it| self.attach_all(&it, seed));
        self.surveyed_at = Instant::now();
        self.delay = (2 * self.delay).min(SURVEY_DELAYS[1]);
        result
    }

    fn attach_all(&mut self, deployment: &Deployment, seed: &Seed) -> Result<(), Gap> {
        let is_cluster = deployment.kind == Kind::Cluster;
        let serves = |it: &&Surveyed| {
            deployment.is_served(it) && (is_cluster || deployment.has_keyspace(it))
        };
        let mut served: Vec<&Surveyed> = deployment.shards.iter().filter(serves).collect();
        // A new shard may have slots that a known one, which is continued first, still lists.
        served.sort_by_key(|shard| {
            let info = deployment.nodes[shard.primary].reading().map(|it| &it.info);
            !self
                .all
                .iter()
                .any(|it| info.is_some_and(|info| feed::continues(info, &it.stream.cursor)))
        });
        // A shard without slots is read again from its backlog.
        self.all.retain(|it| it.link.is_some() || !it.stream.cursor.slots.is_empty());
        for shard in served.iter().filter(|_| is_cluster || served.len() == 1) {
            let slots = if is_cluster { shard.slots.clone() } else { Slots::all() };
            self.attach_primary(&deployment.nodes[shard.primary], &slots, (seed, is_cluster))?;
        }
        // A shard that has been dissolved never sends its GIVE.
        let polled = self.all.iter().filter(|it| it.link.is_some()).map(|it| &it.stream.poll.slots);
        let is_dissolved = self.all.iter().any(|it| it.link.is_none())
            && polled.flat_map(Slots::iter).collect::<Slots>() == Slots::all()
            && self.delay == SURVEY_DELAYS[1];
        if is_dissolved { Err(Gap::Ownership) } else { Ok(()) }
    }

    fn attach_primary(
        &mut self,
        node: &Node,
        slots: &Slots,
        access: (&Seed, bool),
    ) -> Result<(), Gap> {
        let Some(info) = node.reading().map(|it| &it.info) else { return Ok(()) };
        let is_same = |it: &Shard| info.field("master_replid") == Some(&it.stream.cursor.replid);
        let overlaps = |it: &Shard| it.stream.cursor.slots.iter().any(|slot| slots.contains(slot));
        // A replica that has left the shard has its history too, but none of its slots.
        let succeeds = |it: &Shard| feed::continues(info, &it.stream.cursor) && overlaps(it);
        match self.all.iter().position(is_same).or_else(|| self.all.iter().position(succeeds)) {
            Some(index) if self.all[index].link.is_some() => Ok(()),
            None if self.all.iter().any(|it| it.link.is_none() && overlaps(it)) => Err(Gap::Lost(
                format!("the primary {} has another replication history", node.name()),
            )),
            None if !access.1 => Ok(()),
            index => self.attach(index, &node.address, access),
        }
    }

    fn attach(
        &mut self,
        index: Option<usize>,
        address: &Address,
        access: (&Seed, bool),
    ) -> Result<(), Gap> {
        let failure = match self.connect(index, address, access) {
            Ok(()) => {
                self.failure.clear();
                note(format_args!("Following {}.", name(address)));
                return Ok(());
            }
            Err(failure) => failure,
        };
        let text = format!("{}: {failure}", name(address));
        match failure {
            Failure::NoBacklog | Failure::Behind => return Err(Gap::Lost(text)),
            Failure::NotReady => {}
            _ if self.failure == text => {}
            _ => {
                note(format_args!("Cannot follow {text}."));
                self.failure = text;
            }
        }
        Ok(())
    }

    /// Continues the shard at `index`, or else adds one.
    fn connect(
        &mut self,
        index: Option<usize>,
        address: &Address,
        (seed, is_cluster): (&Seed, bool),
    ) -> Result<(), Failure> {
        // The feeds of an earlier generation may still send events.
        static LINKS: AtomicU64 = AtomicU64::new(0);
        let new = if self.has_started { Start::Backlog } else { Start::Present };
        let start = index.map_or(new, |index| Start::Cursor(&self.all[index].stream.cursor));
        let (feed, cursor) = Feed::open(address, (&seed.access.servers, is_cluster), start)?;
        let id = LINKS.fetch_add(1, Relaxed);
        let credits = feed.spawn(id, self.events.clone());
        let link = Some(Link { id, address: address.clone(), credits, is_waiting: false });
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
