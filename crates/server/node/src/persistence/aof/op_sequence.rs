//! Runs file operations in sequence and stops at the first failure.

use crate::file_owner::FileOwner;
use machine::{FileError, FileErrorKind, FileOp, FileOutput, Out, Ticket};
use std::collections::VecDeque;

/// A sequence of file operations in progress.
pub(super) struct OpSequence {
    owner: FileOwner,
    ops: VecDeque<FileOp>,
    ticket: Ticket,
    /// Describes the current operation, for the error message.
    operation: String,
    /// The length of the last file that was opened.
    opened: u64,
    /// "Not found" errors are ignored.
    lenient: bool,
}

/// The outcome of a completed operation.
pub(super) enum Step {
    /// The operation does not belong to this sequence.
    Foreign,
    Pending,
    /// The sequence is complete. Holds the length of the last file opened.
    Done(u64),
    Failed(String),
}

impl OpSequence {
    /// Submits the first operation. `ops` must not be empty.
    pub(super) fn new(
        owner: FileOwner,
        ops: impl IntoIterator<Item = FileOp>,
        out: &mut Out,
    ) -> Self {
        let mut chain = OpSequence {
            owner,
            ops: ops.into_iter().collect(),
            ticket: Ticket(0),
            operation: String::new(),
            opened: 0,
            lenient: false,
        };
        chain.next(out);
        chain
    }

    /// Ignores "not found" errors.
    pub(super) fn ignore_missing(mut self) -> Self {
        self.lenient = true;
        self
    }

    /// Whether the last operation has been submitted.
    pub(super) fn is_at_end(&self) -> bool {
        self.ops.is_empty()
    }

    fn next(&mut self, out: &mut Out) -> bool {
        let Some(op) = self.ops.pop_front() else { return false };
        self.operation = match &op {
            FileOp::Open { path, .. } => format!("open {path}"),
            FileOp::Replace { path, .. } => format!("write {path}"),
            FileOp::Rename { from, to } => format!("move {from} to {to}"),
            FileOp::Copy { from, to } => format!("copy {from} to {to}"),
            FileOp::Remove { path } => format!("remove {path}"),
            FileOp::CreateDir { path } => format!("create the directory {path}"),
            other => format!("{other:?}"),
        };
        self.ticket = self.owner.submit(op, out);
        true
    }

    /// Handles a completed file operation and submits the next one.
    pub(super) fn step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        out: &mut Out,
    ) -> Step {
        if ticket != self.ticket {
            return Step::Foreign;
        }
        match result {
            Ok(FileOutput::Opened { len }) => self.opened = *len,
            Ok(_) => {}
            Err(error) if self.lenient && error.kind == FileErrorKind::NotFound => {}
            Err(error) => return Step::Failed(format!("cannot {}: {error}", self.operation)),
        }
        if self.next(out) { Step::Pending } else { Step::Done(self.opened) }
    }
}
