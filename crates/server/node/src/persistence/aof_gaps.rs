//! Finds data that is missing from the middle of an AOF.
//!
//! A file that is emptied, or cut between two commands, still loads. The annotations of the next
//! file would then give the server a replication offset whose data it lacks, and it would pass for
//! a complete copy.

/// What a file states about the files before it, ahead of its first command.
#[derive(Clone, Copy, Default)]
pub(super) struct FileHead {
    /// The replication offset at which the file begins.
    pub(super) offset: Option<u64>,
    /// The length of the incremental file that was written before it.
    pub(super) previous_len: Option<u64>,
}

/// What has been loaded so far.
#[derive(Default)]
pub(super) struct GapCheck {
    /// The lengths of the incremental files.
    increments: Vec<u64>,
    /// A file has been complete RDB data, or has stated a replication offset.
    has_start: bool,
    gap: Option<String>,
}

impl GapCheck {
    /// Takes a file of RDB data, which has its own end marker.
    pub(super) fn add_snapshot(&mut self) {
        self.has_start = true;
    }

    /// Takes a file of commands. `has_offset`: it has a `#HISTORY` annotation anywhere.
    pub(super) fn add_commands(&mut self, path: &str, len: u64, head: FileHead, has_offset: bool) {
        let is_increment = path.ends_with(".incr.aof");
        // A failed rewrite may have left an empty file in between.
        let is_lost = |len| !self.increments.is_empty() && !self.increments.contains(&len);
        if path.ends_with(".base.rdb") && len == 0 {
            self.gap = Some(format!("{path} is empty"));
        } else if is_increment && !self.has_start && head.offset > Some(0) {
            self.gap.get_or_insert(format!("the base file before {path} is truncated or missing"));
        } else if head.previous_len.is_some_and(is_lost) {
            self.gap = Some(format!("the file before {path} is truncated"));
        }
        self.has_start |= has_offset;
        self.increments.extend(is_increment.then_some(len));
    }

    /// Where data is missing, if any is.
    pub(super) fn gap(&self) -> Option<&str> {
        self.gap.as_deref()
    }
}
