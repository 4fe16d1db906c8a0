//! Finds data that is missing from the middle of an AOF, or that has changed.
//!
//! A file still loads if it is emptied, cut between two commands, or changed inside a value. The
//! annotations would then give the server a replication offset whose data it lacks, and it would
//! pass for a complete copy.

use super::aof_replay::AofReplay;
use std::ops::Range;

/// What has been loaded so far.
#[derive(Default)]
pub(super) struct GapCheck {
    /// The lengths of the incremental files.
    increments: Vec<u64>,
    /// The valid length of all files of commands, and of those before the last incremental file.
    commands_len: u64,
    earlier_len: u64,
    /// A file has been complete RDB data, or has stated a replication offset.
    has_start: bool,
    gap: Option<String>,
}

impl GapCheck {
    /// Takes a file of RDB data, which has its own end marker.
    pub(super) fn add_snapshot(&mut self) {
        self.has_start = true;
    }

    /// Takes a file of `len` bytes whose commands have been replayed.
    pub(super) fn add_commands(&mut self, path: &str, len: u64, replay: &AofReplay) {
        self.gap = self.gap.take().or_else(|| self.find_gap(path, len, replay));
        self.has_start |= replay.origin().is_some();
        self.earlier_len = self.commands_len;
        self.commands_len += replay.valid_len();
        if is_increment(path) {
            self.increments.push(len);
        } else {
            self.earlier_len = self.commands_len;
        }
    }

    fn find_gap(&self, path: &str, len: u64, replay: &AofReplay) -> Option<String> {
        let stated = replay.annotations();
        // A failed rewrite may have left an empty file in between.
        let is_lost = |len| !self.increments.is_empty() && !self.increments.contains(&len);
        Some(if let Some(Range { start, end }) = stated.changed {
            format!("{path} has changed between offsets {start} and {end}")
        } else if path.ends_with(".base.rdb") && len == 0 {
            format!("{path} is empty")
        } else if path.ends_with(".base.aof") && stated.has_open_section() {
            format!("{path} is truncated")
        } else if is_increment(path) && !self.has_start && stated.first_offset > Some(0) {
            format!("the base file before {path} is truncated or missing")
        } else if stated.previous_len.is_some_and(is_lost)
            || stated.earlier_len > Some(self.commands_len)
        {
            format!("a file before {path} is truncated")
        } else {
            return None;
        })
    }

    /// Where data is missing or has changed, if anywhere.
    pub(super) fn gap(&self) -> Option<&str> {
        self.gap.as_deref()
    }

    /// The length of the commands in the files before the one to which the server will append.
    pub(super) fn earlier_len(&self) -> u64 {
        self.earlier_len
    }
}

fn is_increment(path: &str) -> bool {
    path.ends_with(".incr.aof")
}
