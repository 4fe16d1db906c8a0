//! CLUSTER MIGRATESLOTS, CANCELSLOTMIGRATIONS and SYNCSLOTS, and the commands that conflict with
//! their jobs.

use crate::clustering::{parse_slot, slot_number};
use crate::node::Node;
use crate::request::RequestContext;
use crate::slot_jobs::{JobEnd, Offer, find_target};
use cluster::markers::Job;
use cluster::{NodeId, NodeView, Topology};
use machine::{Now, Out};
use session::{Awaited, Session};
use wire::bus::SlotSet;
use wire::command::CommandId;
use wire::number::parse_i64;
use wire::reply::Reply;
use wire::words::one_line;

const SYNTAX: &str = "ERR syntax error";
const HAS_DEFINITIONS: &str = "ERR Slot 0 has the definitions of the search indexes, which MIGRATE \
    cannot move. Use CLUSTER MIGRATESLOTS, or 'holdfast cluster reshard' without --key-by-key";
const EXPORT_IN_PROGRESS: &str = "ERR Slot export in progress.";
const IMPORT_IN_PROGRESS: &str = "ERR Slot import in progress.";

impl Node {
    /// Runs one of the three subcommands.
    pub(super) fn slot_migration_command(
        &mut self,
        id: CommandId,
        args: &[&[u8]],
        topology: &Topology,
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let result = match id {
            CommandId::ClusterSyncslots => self.sync_slots(&args[2..], session, cx),
            _ if topology.me().primary.is_some() => {
                Err("ERR Slot migration can only be used on primary nodes.".into())
            }
            CommandId::ClusterMigrateslots => {
                self.migrate_slots(&args[2..], topology, cx.now, cx.out)
            }
            _ => self.cancel_slot_migrations(cx.now, cx.out),
        };
        let mut reply = Reply::new(cx.buffer, session.protocol);
        match result {
            Ok(status) => reply.simple(status),
            Err(error) => reply.error(&error),
        }
    }

    fn migrate_slots(
        &mut self,
        mut words: &[&[u8]],
        topology: &Topology,
        now: Now,
        out: &mut Out,
    ) -> Result<&'static str, String> {
        let (mut jobs, mut all) = (Vec::new(), SlotSet::default());
        let replaces = words.last().is_some_and(|word| word.eq_ignore_ascii_case(b"replace"));
        words = &words[..words.len() - usize::from(replaces)];
        while !words.is_empty() {
            let slots = parse_slots(&mut words, topology)?;
            if !all.intersection(&slots).is_empty() {
                return Err("ERR Slot ranges in migrations overlap".into());
            }
            if let Some(slot) = slots.iter().find(|slot| self.is_exporting(*slot)) {
                return Err(format!("ERR I am already migrating slot {slot}."));
            }
            if topology.has_open(&slots) {
                return Err("ERR Slots are being manually migrated".into());
            }
            let (target, me) = (parse_target(&mut words, topology)?, topology.me());
            all = all.union(&slots);
            let name = NodeId::random(|| self.random.number());
            let (source, epoch) = (me.id, me.config_epoch);
            jobs.push(Job {
                name,
                source,
                target: target.id,
                target_shard: target.shard,
                epoch,
                slots,
            });
        }
        if topology.recovering {
            return Err("CLUSTERDOWN The cluster is down".into());
        }
        for job in jobs {
            self.slot_jobs.enqueue(job, replaces, now, out);
        }
        Ok("OK")
    }

    /// Cancels the exports that have not reached the point of no return.
    fn cancel_slot_migrations(&mut self, now: Now, out: &mut Out) -> Result<&'static str, String> {
        if self.slot_export.is_none() && self.slot_jobs.queued().is_empty() {
            return Err("ERR No migrations ongoing".into());
        }
        if self.slot_export.as_ref().is_some_and(|export| !export.is_given()) {
            self.end_export(JobEnd::Cancelled, now, out);
        }
        while let Some(job) = self.slot_jobs.take_next() {
            self.finish_slot_job(job.name, JobEnd::Cancelled, now, out);
        }
        Ok("OK")
    }

    /// A source's offer, which turns its connection into the link of an import.
    fn sync_slots(
        &mut self,
        words: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) -> Result<&'static str, String> {
        let offer = Offer::parse(words)
            .ok_or("ERR CLUSTER SYNCSLOTS is for Holdfast nodes. Migrate the slots key by key.")?;
        if !session.user().may_write_any_key() {
            return Err("NOPERM A slot migration needs permission to write all keys".into());
        }
        let (status, is_link) = self.accept_offer(offer, session.conn, cx.now, cx.out)?;
        if is_link {
            session.waiting.begin(Awaited::SlotImport);
        }
        Ok(status)
    }

    fn is_exporting(&self, slot: u16) -> bool {
        let running = self.slot_export.as_ref().map(|export| export.job());
        let mut jobs =
            self.slot_jobs.queued().iter().chain(running).chain(self.slot_markers.given());
        jobs.any(|job| job.slots.contains(slot))
    }

    /// Rejects CLUSTER SETSLOT or FLUSHSLOT for a slot that a job is migrating. The exception is an
    /// operator who takes a slot back from a target that has failed.
    pub(super) fn check_slot_command(&mut self, args: &[&[u8]]) -> Result<(), &'static str> {
        let topology = self.clustering.as_ref().and_then(|clustering| clustering.topology());
        let (Some(topology), [_, name, slot, rest @ ..]) = (topology, args) else { return Ok(()) };
        let is_setslot = name.eq_ignore_ascii_case(b"setslot");
        let is_guarded = (is_setslot || name.eq_ignore_ascii_case(b"flushslot"))
            && topology.me().primary.is_none();
        let Some(slot) = slot_number(slot).filter(|_| is_guarded) else { return Ok(()) };
        let named = rest.get(1).filter(|_| rest[0].eq_ignore_ascii_case(b"node"));
        let node_is = |id: NodeId| named.is_some_and(|word| *word == id.0);
        if !topology.is_mine(slot) && topology.owner(slot).is_some_and(|owner| node_is(owner.id)) {
            // A tool repeats what has happened already.
            return Ok(());
        }
        // The target is opened first, and would remain open if only the source refused.
        let is = |name: &[u8]| rest.first().is_some_and(|word| word.eq_ignore_ascii_case(name));
        let is_opening = is(b"importing") || is(b"migrating");
        let has_indexes = self.is_member() && !self.data.keyspace.index_definitions().is_empty();
        if is_opening && slot == wire::command::search::DEFINITIONS_SLOT && has_indexes {
            return Err(HAS_DEFINITIONS);
        }
        let markers = self.slot_markers.get();
        let is_lost = |job: &Job| {
            job.slots.contains(slot) && find_target(topology, job).is_none_or(|target| target.fail)
        };
        let is_taken = markers.taken.iter().any(|job| job.slots.contains(slot));
        if node_is(topology.me().id) && markers.given.as_ref().is_some_and(is_lost) {
            self.slot_markers.request_end(slot);
        } else if self.is_exporting(slot) {
            return Err(EXPORT_IN_PROGRESS);
        } else if markers.incomplete_slots().contains(slot) || is_taken && !topology.is_mine(slot) {
            return Err(IMPORT_IN_PROGRESS);
        } else if is_taken && is_setslot && !node_is(topology.me().id) {
            // A successor must not claim a slot that has moved on.
            self.slot_markers.request_end(slot);
        }
        Ok(())
    }
}

/// Parses `SLOTSRANGE first last ...`, and checks that this node owns the slots.
fn parse_slots(words: &mut &[&[u8]], topology: &Topology) -> Result<SlotSet, String> {
    words
        .split_off_first()
        .filter(|word| word.eq_ignore_ascii_case(b"slotsrange"))
        .ok_or(SYNTAX)?;
    let (mut slots, mut ranges, mut owner) = (SlotSet::default(), Vec::new(), None);
    while let Some(first) = words.first().filter(|word| parse_i64(word).is_some()) {
        let first = parse_slot(first)?;
        let last = parse_slot(words.get(1).ok_or("ERR No end slot for final slot range")?)?;
        *words = &words[2..];
        if first > last {
            return Err(format!(
                "ERR Start slot number {first} is greater than end slot number {last}."
            ));
        }
        for slot in first..=last {
            let node = topology
                .owner(slot)
                .ok_or_else(|| format!("ERR Slot {slot} has no node served."))?;
            if *owner.get_or_insert(node.id) != node.id {
                return Err("ERR Requested slots span multiple shards".into());
            }
            if !slots.insert(slot) {
                let earlier = ranges.iter().find(|(from, to)| (*from..=*to).contains(&slot));
                let (from, to) = earlier.copied().unwrap_or_default();
                return Err(format!(
                    "ERR Slot range {first}-{last} overlaps with previous range {from}-{to}."
                ));
            }
        }
        ranges.push((first, last));
    }
    match owner {
        None => Err("ERR No slot ranges specified".into()),
        Some(owner) if owner != topology.me().id => {
            Err("ERR Slots are not served by this node.".into())
        }
        Some(_) => Ok(slots),
    }
}

/// Parses `NODE id`, and checks that both shards can take part.
fn parse_target<'t>(words: &mut &[&[u8]], topology: &'t Topology) -> Result<&'t NodeView, String> {
    let id = match words.split_off(..2) {
        Some([node, id]) if node.eq_ignore_ascii_case(b"node") => *id,
        _ => return Err(SYNTAX.into()),
    };
    let kind = if id.len() == 40 { "Unknown" } else { "Invalid" };
    let unknown = || format!("ERR {kind} node name: {}", one_line(&String::from_utf8_lossy(id)));
    let target = NodeId::parse(id).and_then(|id| topology.node(id)).ok_or_else(unknown)?;
    if target.myself {
        return Err("ERR Target node can not be this node.".into());
    } else if target.primary.is_some() {
        return Err("ERR Target node is not a master".into());
    } else if target.shard == topology.me().shard {
        return Err(
            "ERR Target node has this node's shard ID. Migrate the slots key by key.".into()
        );
    }
    let replicas = topology.replicas(target.id).chain(topology.replicas(topology.me().id));
    match replicas.chain([target]).find(|node| topology.key_by_key_nodes.contains(&node.id)) {
        Some(node) => Err(format!(
            "ERR Node {}:{} does not support atomic slot migration. Migrate the slots key by key.",
            node.at.ip, node.at.port
        )),
        None => Ok(target),
    }
}
