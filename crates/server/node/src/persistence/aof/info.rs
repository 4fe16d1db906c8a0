//! The AOF fields of INFO.

use super::{Aof, AofWriter, RewriteStatus};
use crate::statistics::Field;
use machine::Instant;

impl Aof {
    /// Emits the fields that are always present, in Redis's order.
    pub(crate) fn fields(&self, progress: RewriteStatus, now: Instant, field: &mut Field<'_>) {
        let rewrites = &self.rewrites;
        let state = |failed| if failed { "err" } else { "ok" };
        let seconds = |began: Instant| now.since(began).0 / 1_000_000_000;
        let or_none = |seconds: Option<u64>| seconds.map_or(-1, |seconds| seconds as i64);
        field("aof_enabled", &u8::from(self.is_enabled()));
        field("aof_rewrite_in_progress", &u8::from(progress == RewriteStatus::Running));
        field("aof_rewrite_scheduled", &u8::from(progress == RewriteStatus::Scheduled));
        field("aof_last_rewrite_time_sec", &or_none(rewrites.took));
        field("aof_current_rewrite_time_sec", &or_none(rewrites.began.map(seconds)));
        field("aof_last_bgrewrite_status", &state(rewrites.last_failed));
        field("aof_rewrites", &rewrites.count);
        field("aof_rewrites_consecutive_failures", &rewrites.failures);
        field("aof_last_write_status", &state(self.write_error.is_some()));
        field("aof_last_cow_size", &0);
    }

    /// Emits the fields that are present only while the AOF is enabled.
    pub(crate) fn size_fields(&self, progress: RewriteStatus, field: &mut Field<'_>) {
        if !self.is_enabled() {
            return;
        }
        let syncing = self.writer.as_ref().is_some_and(|writer| !writer.is_synced());
        // As in Redis, the sizes count only what a crash of the process leaves in the files.
        let size = self.size().saturating_sub(self.writer.as_ref().map_or(0, AofWriter::unwritten));
        field("aof_current_size", &size);
        field("aof_base_size", &self.size_after_rewrite.min(size));
        field("aof_pending_rewrite", &u8::from(progress == RewriteStatus::Scheduled));
        field("aof_buffer_length", &self.buffered());
        field("aof_pending_bio_fsync", &u8::from(syncing));
        field("aof_delayed_fsync", &self.pressure.delayed_syncs);
    }
}
