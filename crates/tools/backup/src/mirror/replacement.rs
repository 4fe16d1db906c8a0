//! Whether a mirror may delete the target's data, to load a new copy.
//!
//! A source that has restarted empty, lost writes in a failover or been replaced looks like any
//! other gap in the log. The target is then the only place that has those writes.

use super::checkpoints::{Checkpoint, Status};
use crate::archive::Archive;
use crate::primaries::Primaries;
use crate::segment::{Header, Position};
use crate::{Error, Result};
use survey::units;
use transfer::discard::{Proof, Version};

/// The losses that the operator has confirmed.
#[derive(Clone, Copy, Default, clap::Args)]
#[command(about = None, long_about = None)]
pub(super) struct Confirmations {
    /// Delete the target's data, if it is not from this mirror
    #[arg(long)]
    pub(super) replace: bool,
    /// Delete mirrored data that the source no longer has. The mirror's log names the ID
    #[arg(long, value_name = "ID")]
    confirm_loss: Option<u64>,
}

/// What the target has.
pub(super) struct TargetData {
    /// The number of keys and function libraries, without the mirror's own keys.
    pub(super) count: u64,
    /// The furthest checkpoint of this mirror's log.
    pub(super) checkpoint: Option<Checkpoint>,
    pub(super) status: Option<Status>,
}

/// The source, whose next snapshot will have at least the writes of `header`.
pub(super) struct Source<'s> {
    pub(super) primaries: &'s Primaries,
    /// The newest segment of the log.
    pub(super) header: &'s Header,
}

impl Confirmations {
    /// The proof for data about which no mirror has a record. `--replace` counts once for each
    /// `--dir`: it may still be on the command line when the target has been promoted.
    pub(super) fn for_foreign_data(&self, archive: &Archive) -> Result<Proof> {
        let data = "the target has data that is not from this mirror";
        let is_first_copy = !archive.has_been_copied()?;
        let next_step = if is_first_copy {
            "Add --replace to delete it"
        } else {
            "If it has been promoted, set 'standby no' on all of its servers. To delete its data, \
             use --replace and a new --dir"
        };
        Proof::confirmed(self.replace && is_first_copy, data, next_step)
            .map_err(|unproven| Error::refused(unproven).fatal())
    }

    /// `--replace` does not suffice: it may have been on the command line since the first start.
    fn for_lost_writes(&self, status: &Status) -> Result<Proof> {
        let (id, time) = (status.time, units::exact_date(status.time));
        let data = format!(
            "the source may lack writes that the target has, because it has restarted, failed \
             over or been replaced. The target keeps its data of {time}"
        );
        let next_step = format!(
            "To use that data, run holdfast mirror promote. To replace it with the source's, \
             restart the mirror with --confirm-loss {id}"
        );
        Proof::confirmed(self.confirm_loss == Some(id), data, next_step).map_err(Error::refused)
    }
}

impl TargetData {
    /// The proof that the source's next snapshot may take the place of this data.
    pub(super) fn prove_replaceable(
        self,
        source: &Source<'_>,
        archive: &Archive,
        confirmations: &Confirmations,
    ) -> Result<Proof> {
        if let Some(proof) = Proof::empty(self.count) {
            return Ok(proof);
        }
        // Older releases mark an unfinished load in this way.
        if self.checkpoint.is_some_and(|checkpoint| checkpoint.next == Position::default()) {
            return Ok(Proof::scratch());
        }
        let applied = self.last_applied(archive);
        let in_log =
            |header: &Header| Version { history: header.generation, position: header.number };
        let is_continued = |header| Proof::copied(&in_log(header), &in_log(source.header));
        if let Some(proof) = applied.as_ref().and_then(is_continued) {
            return Ok(proof);
        }
        // The status may be one batch behind, or lost with its shard, so the log is preferred.
        let Some(status) = applied.as_ref().map(Status::after).or(self.status) else {
            return confirmations.for_foreign_data(archive);
        };
        source.has_all(&status).map_or_else(|| confirmations.for_lost_writes(&status), Ok)
    }

    /// The header of the last segment of which the target has anything. Without it, the proof
    /// needs the status or a confirmation.
    fn last_applied(&self, archive: &Archive) -> Option<Header> {
        let Position { segment, index } = self.checkpoint?.next;
        let number = if index > 0 { segment } else { segment.checked_sub(1)? };
        archive.segment(number).ok().map(|segment| segment.header)
    }
}

impl Source<'_> {
    /// The proof that each shard's history continues on the source, with all of its writes.
    fn has_all(&self, status: &Status) -> Option<Proof> {
        let copies = self.versions();
        let copied = |data| copies.iter().find_map(|copy| Proof::copied(&data, copy));
        status.versions().map(copied).collect::<Option<Vec<_>>>()?.pop()
    }

    /// The replication IDs and offsets of the shards, also from before their last failover.
    fn versions(&self) -> Vec<Version<&str, u64>> {
        let mut versions = Vec::new();
        for cursor in &self.header.cursors {
            versions.push(Version { history: cursor.replid.as_str(), position: cursor.offset });
            let mut infos = self.primaries.all.iter().map(|primary| &primary.reading.info);
            let info = infos.find(|info| info.field("master_replid") == Some(&cursor.replid));
            versions.extend(info.and_then(Version::before_promotion));
        }
        versions
    }
}
