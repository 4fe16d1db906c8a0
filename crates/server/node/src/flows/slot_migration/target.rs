//! The target of an atomic slot migration: applies the copy, takes the slots and claims them.

use crate::clustering::common_slot;
use crate::node::Node;
use crate::replica::{CommandEnd, CommandSink};
use crate::replication_stream::Change;
use crate::shared_libraries;
use crate::shared_libraries::differences;
use crate::slot_jobs::{ClaimStep, JobEnd, Offer, Operation, SlotImport};
use authority::access::Operation::{LeadShard, MoveSlots, WriteMarker};
use authority::commit::migration::Outcome;
use cluster::Topology;
use cluster::markers::{Job, Marker};
use deployment::LibraryScope;
use machine::{ConnId, Level, Now, Out};
use std::sync::Arc;
use store::effects::EffectsSummary;
use wire::bus::SlotSet;
use wire::command::search::DEFINITIONS_SLOT;
use wire::command::{self, CommandId, flag};
use wire::request::{Batch, encode};

const NO_ROOM: &str = "OOM The slots do not fit below 'maxmemory' without evicting keys";
const NOT_LOSSLESS: &str = "Lossless mode has stopped writes on the target node";

fn is_owned_by_source(topology: &Topology, job: &Job) -> bool {
    job.slots.iter().all(|slot| topology.owner(slot).is_some_and(|owner| owner.id == job.source))
}

/// The offer.
impl Node {
    /// Answers an offer on `conn`. Returns the status reply, and whether `conn` is now the link.
    ///
    /// # Errors
    /// The error reply. The source repeats its offer after BUSY and TRYAGAIN.
    pub(crate) fn accept_offer(
        &mut self,
        offer: Offer,
        conn: ConnId,
        now: Now,
        out: &mut Out,
    ) -> Result<(&'static str, bool), String> {
        self.sync_markers(now, out);
        if self.pause.is_on() {
            return Err("TRYAGAIN Target node is paused by CLIENT PAUSE or a failover".into());
        }
        if let Some(why) = self.lossless_outage(now.mono) {
            return Err(format!("TRYAGAIN {NOT_LOSSLESS}: {why}"));
        }
        let topology = self.clustering.as_ref().and_then(|cluster| cluster.topology().cloned());
        // Without a lease it may have been replaced, and an import would keep it a primary.
        let operation = if offer.is_given { WriteMarker } else { MoveSlots(now.mono) };
        let topology = topology.filter(|_| self.may(operation));
        let topology =
            topology.ok_or("TRYAGAIN Target node is not a primary that accepts writes")?;
        if topology.node(offer.job.source).is_none() && !offer.is_given {
            return Err("TRYAGAIN Target node does not know the source node".into());
        }
        if offer.is_given || is_owned_by_source(&topology, &offer.job) {
            self.drop_outdated_takes(&offer.job, now, out);
        }
        if offer.is_given && self.missing_slots(&offer.job).is_empty() {
            self.slot_claims.on_offer(&offer.job);
            return Ok(("TAKEN", false));
        }
        let taken = self.slot_markers.get().taken_slots().union(&self.own_slots());
        self.check_import(now, out);
        if let Some(import) = &mut self.slot_import {
            if offer.is_given && import.is_complete() && import.job().is_same(&offer.job) {
                import.detach("-ERR Another link has replaced this one", out);
                import.attach(conn, now.mono);
                return Ok(("COMPLETE", true));
            } else if import.job().name != offer.job.name && (import.is_given() || !offer.is_given)
            {
                return Err("BUSY Target node is importing other slots".into());
            }
            // Clients are waiting for the offered slots.
            self.fail_import("ERR Interrupted by the cutover of another migration", now, out);
        }
        self.check_offer(&offer, &topology, &taken, now, out)?;
        self.slot_jobs.begin(&offer.job, Operation::Import, now, out);
        self.write_marker(&Marker::Import(offer.job.clone()), now, out);
        let mut import = SlotImport::new(offer, self.data.keyspace.migration.flushes, now.mono);
        import.attach(conn, now.mono);
        self.slot_import = Some(Box::new(import));
        self.borrow_witnesses(now);
        Ok(("OK", true))
    }

    /// The slots of a job that this shard neither owns nor has taken in that job.
    fn missing_slots(&self, job: &Job) -> SlotSet {
        let same = self.slot_markers.get().taken.iter().filter(|taken| taken.name == job.name);
        same.fold(job.slots.without(&self.own_slots()), |rest, taken| rest.without(&taken.slots))
    }

    /// What this shard has taken of the offered slots in other jobs, and does not own, is out of
    /// date.
    fn drop_outdated_takes(&mut self, job: &Job, now: Now, out: &mut Out) {
        let outdated = self.missing_slots(job).intersection(&self.slot_markers.get().taken_slots());
        if !outdated.is_empty() && self.slot_claims.pending().is_none() {
            self.end_take(&Marker::Drop(outdated), now, out);
        }
    }

    /// Checks that the slots are free and empty on this node, and that they fit.
    fn check_offer(
        &mut self,
        offer: &Offer,
        topology: &Topology,
        taken: &SlotSet,
        now: Now,
        out: &mut Out,
    ) -> Result<(), String> {
        let (job, markers) = (&offer.job, self.slot_markers.get());
        if markers.importing.is_some() || !markers.dropped.intersection(&job.slots).is_empty() {
            return Err("BUSY Target node is deleting the keys of an earlier migration".into());
        }
        if !markers.foreign_slots().union(taken).intersection(&job.slots).is_empty()
            || !offer.is_given && !is_owned_by_source(topology, job)
        {
            return Err("TRYAGAIN Target node does not agree about current slot ownership".into());
        }
        if topology.has_open(&job.slots) && !offer.is_given {
            return Err("ERR Slots are being manually imported".into());
        }
        if offer.is_lossless && !offer.is_given && !self.member.mode().is_lossless() {
            return Err("ERR The source is in lossless mode, and the target node is not".into());
        }
        let has_keys =
            |slot: &u16| self.data.keyspace.tables_of(*slot).any(|(_, table)| !table.is_empty());
        match job.slots.iter().find(has_keys) {
            // After GIVE they are from an old file, and the source no longer serves the slots.
            Some(_) if offer.is_given || offer.replaces => {
                self.write_marker(&Marker::Drop(job.slots.clone()), now, out);
                Err("BUSY Target node is deleting old keys in the slots".into())
            }
            Some(slot) => Err(format!(
                "BUSYKEY Target node has keys in slot {slot}, which it does not own. REPLACE \
                 deletes them"
            )),
            None if offer.is_given => Ok(()),
            None if self.lacks_room(offer.size, out) => Err(NO_ROOM.into()),
            None => self.write_error().map_or(Ok(()), Err),
        }
    }

    fn own_slots(&self) -> SlotSet {
        self.clustering
            .as_ref()
            .map(|clustering| clustering.shard_slots().clone())
            .unwrap_or_default()
    }

    /// The error for a client's write, if this node cannot save or replicate it.
    pub(crate) fn write_error(&self) -> Option<String> {
        let reasons = self.reasons();
        if reasons.too_few_replicas {
            return Some("NOREPLICAS Not enough good replicas to write.".into());
        }
        let has_failed = reasons.misconf || reasons.aof_failed;
        has_failed.then(|| "MISCONF Target node cannot write its RDB file or AOF".into())
    }
}

/// Applies the commands of a link.
struct ImportApplier<'n> {
    node: &'n mut Node,
    import: &'n mut SlotImport,
    now: Now,
    /// Buffers for a command and its reply.
    raw: Vec<u8>,
    reply: Vec<u8>,
    error: &'n mut Option<String>,
}

impl CommandSink for ImportApplier<'_> {
    fn expect(&mut self, batch: &Batch<'_>) {
        self.node.prefetch_stream(batch);
    }

    fn apply(&mut self, args: &[&[u8]], bodies: &[Arc<[u8]>], _: CommandEnd) {
        if self.error.is_none() && self.try_apply(args, bodies).is_none() {
            let name =
                args.first().map(|name| name[..name.len().min(32)].escape_ascii().to_string());
            let why = self.reply.strip_prefix(b"-").unwrap_or(b"not a write to the slots");
            let (name, why) = (name.unwrap_or_default(), why.trim_ascii_end().escape_ascii());
            *self.error = Some(format!("ERR Target node cannot apply '{name}': {why}"));
        }
    }
}

impl ImportApplier<'_> {
    fn try_apply(&mut self, args: &[&[u8]], bodies: &[Arc<[u8]>]) -> Option<()> {
        self.reply.clear();
        let spec = command::lookup(args.first()?)?;
        if spec.id == CommandId::Cluster {
            return self.import.on_control(args.get(2..)?, self.node.stream.end()).then_some(());
        }
        if spec.id == CommandId::Ping {
            return self.node.import_script(args);
        }
        if spec.id == CommandId::Select {
            self.reply.extend_from_slice(b"-its cluster-databases is too low");
            let db =
                wire::number::parse_usize(args.get(1)?).and_then(|index| u32::try_from(index).ok());
            self.import.select(db.filter(|db| *db < self.node.data.keyspace.databases())?);
            return Some(());
        }
        let keyed = args.get(1).and_then(|word| command::lookup_sub(spec, word)).unwrap_or(spec);
        let slot = common_slot(keyed, args).ok()??;
        let is_write = keyed.flags.has(flag::WRITE) || keyed.flags.has(flag::MAY_REPLICATE);
        (is_write && !self.import.is_complete() && self.import.job().slots.contains(slot))
            .then_some(())?;
        let (node, db) = (&mut *self.node, self.import.db());
        node.apply_to_data(spec, db, args, bodies, self.now, &mut self.reply).ok()?;
        if node.stream.has_backlog() {
            // The replicas apply what this node has applied, not its effects.
            self.raw.clear();
            encode(args, &mut self.raw);
            let taken =
                EffectsSummary { changes: 1, verbatim: true, commands: 0, independent: false };
            node.stream.write(&Change {
                db,
                taken,
                effects: &[],
                shared: &[],
                args,
                raw: &self.raw,
            });
        }
        Some(())
    }
}

/// The copy.
impl Node {
    /// Handles input on a connection that is or was the link of an import.
    #[cold]
    pub(crate) fn import_received(&mut self, conn: ConnId, bytes: &[u8], now: Now, out: &mut Out) {
        self.check_import(now, out);
        let is_stalled = self.is_import_stalled();
        let Some(mut import) = self.slot_import.take_if(|import| import.is_link(conn)) else {
            return out.consumed(bytes.len());
        };
        if is_stalled {
            import.stall(out);
            self.slot_import = Some(import);
            return;
        }
        let (mut decoder, mut error) = (import.take_decoder(), None);
        self.data.effects.record(false);
        let (raw, reply) = (Vec::new(), Vec::new());
        let applier =
            ImportApplier { node: self, import: &mut import, now, raw, reply, error: &mut error };
        let decoded = decoder.take(bytes, applier);
        self.data.effects.record(self.stream.has_backlog());
        let consumed = decoded.as_ref().map_or(bytes.len(), |decoded| decoded.consumed);
        import.applied(decoder, consumed, now.mono);
        self.slot_jobs.acknowledged(import.job().name, 0, now);
        self.slot_import = Some(import);
        out.consumed(consumed);
        match (decoded, error) {
            (_, Some(error)) => self.fail_import(&error, now, out),
            (Err(error), _) => self.fail_import(&format!("ERR Protocol error: {error}"), now, out),
            (Ok(decoded), None) => {
                if let Some(len) = decoded.want {
                    out.request_body(len);
                }
            }
        }
    }

    /// Whether the link's input has to wait, like the writes of a client.
    fn is_import_stalled(&self) -> bool {
        !self.may(WriteMarker) || self.files.aof().is_backed_up() || self.snapshot.slows_writers()
    }

    /// Fails the import if it cannot continue.
    fn check_import(&mut self, now: Now, out: &mut Out) {
        let Some(import) = &self.slot_import else { return };
        let timeout = self.migration_timeout();
        let checked = import.check(self.data.keyspace.migration.flushes, timeout, now.mono);
        let is_new = import.age(now.mono) < timeout;
        let error = match checked {
            _ if !self.may(LeadShard) => Some("ERR Target node is no longer a primary".into()),
            Err(error) => Some(error.into()),
            Ok(()) if import.is_given() => None,
            Ok(()) if self.lacks_room(0, out) => Some(NO_ROOM.into()),
            // A first import founds the lossless shard, whose in-sync set starts without replicas.
            Ok(()) if is_new && self.needs_witness_lease() && self.reasons().too_few_replicas => {
                None
            }
            Ok(()) => {
                let outage = self.lossless_outage(now.mono).filter(|_| !is_new);
                outage
                    .map(|why| format!("ERR {NOT_LOSSLESS}: {why}"))
                    .or_else(|| self.write_error())
            }
        };
        if let Some(error) = error {
            self.fail_import(&error, now, out);
        }
    }

    /// Ends the import with this error reply. Its marker is dropped in the next step.
    fn fail_import(&mut self, error: &str, now: Now, out: &mut Out) {
        let Some(mut import) = self.slot_import.take() else { return };
        import.detach(&format!("-{error}"), out);
        let why = error.strip_prefix("ERR ").unwrap_or(error);
        self.finish_slot_job(import.job().name, JobEnd::Failed(why.into()), now, out);
    }

    /// Whether the keys of a failed or finished migration are about to free their memory, or will
    /// be if it exceeds `maxmemory`.
    pub(in crate::flows) fn has_discardable_slots(&self) -> bool {
        let is_kept = self.slot_import.as_ref().is_some_and(|import| import.is_given());
        let markers = self.slot_markers.get();
        !self.slot_markers.is_empty()
            && self.may(WriteMarker)
            && (markers.importing.is_some() && !is_kept || !markers.dropped.is_empty())
    }

    pub(super) fn advance_import(&mut self, topology: &Topology, now: Now, out: &mut Out) {
        self.check_import(now, out);
        if !self.is_import_stalled()
            && let Some(import) = &mut self.slot_import
        {
            import.resume(now.mono, out);
        }
        self.acknowledge_import(now, out);
        self.end_orphaned_imports(now, out);
        if !self.may(WriteMarker) {
            return;
        }
        // A new shard indexes the keys as they arrive, so that it can answer queries at once.
        let indexes = self.slot_import.as_mut().and_then(|import| import.take_new_indexes());
        if let Some(commands) = indexes.filter(|_| self.own_slots().is_empty()) {
            self.import_indexes(&commands, out);
        }
        if let Some(mut import) = self.slot_import.take_if(|import| import.is_granted()) {
            import.detach("+TAKEN", out);
            if import.job().slots.contains(DEFINITIONS_SLOT) && self.is_member() {
                self.import_indexes(import.indexes(), out);
            }
            if let Some(texts) = import.libraries() {
                self.import_libraries(texts);
            }
            self.take_slots(import.job().clone(), now, out);
        } else if self.slot_import.is_none() {
            self.end_abandoned_import(now, out);
        }
        self.advance_claim(topology, now, out);
    }

    /// The source starts the cutover only after an acknowledgement, so none is sent while this node
    /// could not claim the slots.
    fn acknowledge_import(&mut self, now: Now, out: &mut Out) {
        let is_ready = self.may(MoveSlots(now.mono));
        let has_replicas = !self.reasons().too_few_replicas;
        let copied_at = self.slot_import.as_ref().and_then(|import| import.copied_at());
        let is_stored = copied_at.is_some_and(|offset| self.files.aof_mut().fsync_up_to(offset));
        let (Some(import), Some(clustering)) = (&mut self.slot_import, &mut self.clustering) else {
            return;
        };
        import.cover(|| clustering.request_commit());
        let is_ended = |commit| is_ready && clustering.commit_outcome(commit).is_some();
        import.acknowledge(is_ended, now.mono, out);
        if is_ready
            && is_stored
            && (has_replicas || import.is_given())
            && self.slot_markers.is_saved()
        {
            import.report_ready(out);
        }
        self.slot_jobs.set_state(import.job().name, import.state(), now);
    }

    /// Ends the listed imports whose TAKE this node will not claim.
    fn end_orphaned_imports(&mut self, now: Now, out: &mut Out) {
        let taken = self.slot_markers.get().taken.iter().filter(|_| self.may(LeadShard));
        let current = taken.chain(self.slot_import.as_ref().map(|import| import.job()));
        if let Some(name) = self.slot_jobs.other_import(current.map(|job| job.name)) {
            let why = "This node is no longer a primary; its successor may complete the migration";
            self.finish_slot_job(name, JobEnd::Failed(why.into()), now, out);
        }
    }

    /// Ends an IMPORT marker that has no link. If this node owns some of its slots, its predecessor
    /// has taken them, and this copy is the best that is left.
    fn end_abandoned_import(&mut self, now: Now, out: &mut Out) {
        let Some(job) = self.slot_markers.get().importing.clone() else { return };
        let owned = job.slots.intersection(&self.own_slots());
        if owned.is_empty() {
            return self.write_marker(&Marker::Drop(job.slots), now, out);
        }
        let (count, name) = (owned.len(), job.name);
        let text = format_args!(
            "This node owns {count} slots of slot migration {name}, but its data ends before the \
             cutover. The slots may lack keys or recent writes."
        );
        out.log(Level::Warning, text);
        self.write_marker(&Marker::End(owned), now, out);
    }
}

/// Taking and claiming the slots.
impl Node {
    /// Gives a shard without slots the source's function libraries. A shard that is serving gets
    /// each change itself, and may have a later one than the source has sent.
    fn import_libraries(&mut self, texts: &[Vec<u8>]) {
        if self.own_slots().is_empty() {
            let own = &mut self.data.keyspace.functions;
            let changes = differences(own, &LibraryScope::All, texts);
            shared_libraries::apply(changes, own, &mut self.data.effects);
            self.commit(0, &[], &[]);
        }
    }

    fn import_indexes(&mut self, commands: &[Vec<u8>], out: &mut Out) {
        match self.data.keyspace.copy_index_definitions(commands, &mut self.data.effects) {
            Ok(()) => self.commit(0, &[], &[]),
            Err(why) => out.log(
                Level::Warning,
                format_args!("Cannot take the search indexes of the migration's source: {why}"),
            ),
        }
    }

    fn take_slots(&mut self, job: Job, now: Now, out: &mut Out) {
        self.slot_claims.on_take(&job);
        self.slot_jobs.set_state(job.name, "failover-granted", now);
        self.write_marker(&Marker::Take(job), now, out);
        // A backup begins to read a new shard at this marker, and has to know the database.
        self.stream.force_select();
    }

    fn advance_claim(&mut self, topology: &Topology, now: Now, out: &mut Out) {
        let (timeout, may_claim) = (self.migration_timeout(), self.may(MoveSlots(now.mono)));
        let Some(clustering) = self.clustering.as_mut().filter(|_| may_claim) else { return };
        match self.slot_claims.next_step(
            self.slot_markers.get(),
            topology,
            clustering.shard_slots(),
            timeout,
            now.mono,
        ) {
            Some(ClaimStep::Claim(job)) => {
                self.slot_claims.begin(job, clustering.request_commit(), self.stream.end());
            }
            Some(ClaimStep::Write(marker)) => return self.end_take(&marker, now, out),
            None => {}
        }
        let Some((commit, offset)) = self.slot_claims.awaited() else { return };
        let is_on_disk = self.files.aof_mut().fsync_up_to(offset);
        let has_disk_failed = self.files.aof().write_error().is_some();
        match clustering.commit_outcome(commit) {
            Some(Outcome::Committed { replicated })
                if is_on_disk || replicated && has_disk_failed =>
            {
                if let Some(request) = self.slot_claims.request() {
                    clustering.send_to_control_plane(request, out);
                }
            }
            Some(Outcome::Failed) => self.slot_claims.abort(),
            _ => {}
        }
    }

    /// Writes a marker that replaces TAKE. A job that is still listed as running was not claimed.
    fn end_take(&mut self, marker: &Marker, now: Now, out: &mut Out) {
        let before = self.slot_markers.get().taken.clone();
        self.write_marker(marker, now, out);
        let end = match marker {
            Marker::Drop(slots) => {
                let text = "imported slots, which another node has claimed since";
                out.log(
                    Level::Warning,
                    format_args!("Deleting the keys of {} {text}", slots.len()),
                );
                JobEnd::Failed("Another node has claimed the slots".into())
            }
            _ => JobEnd::Success,
        };
        for job in before {
            if !self.slot_markers.get().taken.contains(&job) {
                self.finish_slot_job(job.name, end.clone(), now, out);
            }
        }
    }

    /// Handles the control plane's answer to a claim.
    pub(in crate::flows) fn on_claimed(
        &mut self,
        number: u64,
        is_decided: bool,
        now: Now,
        out: &mut Out,
    ) {
        if let Some(job) =
            self.slot_claims.answered(number, is_decided, &self.own_slots(), now.mono)
        {
            self.finish_slot_job(job.name, JobEnd::Success, now, out);
        }
        self.update_slot_pause(now);
    }
}
