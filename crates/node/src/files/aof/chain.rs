//! File operations one after another, of which each needs the one before it.

use crate::file_owner::FileOwner;
use machine::{FileError, FileErrorKind, FileOp, FileOutput, Out, Ticket};
use std::collections::VecDeque;

/// Operations that are being carried out.
pub(super) struct Chain {
    owner: FileOwner,
    ops: VecDeque<FileOp>,
    ticket: Ticket,
    /// What is being done, for who has to say that it failed.
    doing: String,
    /// The length of the last file that was opened.
    opened: u64,
    /// What is missing need not be moved or removed.
    lenient: bool,
}

/// What came of the end of an operation.
pub(super) enum Step {
    /// It was none of these.
    Foreign,
    Going,
    /// All are done; the length of the last file that was opened.
    Done(u64),
    Failed(String),
}

impl Chain {
    /// Begins; there is at least one operation.
    pub(super) fn new(
        owner: FileOwner,
        ops: impl IntoIterator<Item = FileOp>,
        out: &mut Out,
    ) -> Self {
        let mut chain = Chain {
            owner,
            ops: ops.into_iter().collect(),
            ticket: Ticket(0),
            doing: String::new(),
            opened: 0,
            lenient: false,
        };
        chain.next(out);
        chain
    }

    /// What is missing need not be moved or removed.
    pub(super) fn leniently(mut self) -> Self {
        self.lenient = true;
        self
    }

    /// Whether the last operation has been asked for.
    pub(super) fn is_at_end(&self) -> bool {
        self.ops.is_empty()
    }

    fn next(&mut self, out: &mut Out) -> bool {
        let Some(op) = self.ops.pop_front() else { return false };
        self.doing = match &op {
            FileOp::Open { path, .. } => format!("open {path}"),
            FileOp::Replace { path, .. } => format!("write {path}"),
            FileOp::Rename { from, to } => format!("move {from} to {to}"),
            FileOp::Copy { from, to } => format!("copy {from} to {to}"),
            FileOp::Remove { path } => format!("remove {path}"),
            FileOp::MakeFolder { path } => format!("make the folder {path}"),
            other => format!("{other:?}"),
        };
        self.ticket = self.owner.submit(op, out);
        true
    }

    /// Takes the end of a file operation, and begins the next one.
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
            Err(error) => return Step::Failed(format!("cannot {}: {error}", self.doing)),
        }
        if self.next(out) { Step::Going } else { Step::Done(self.opened) }
    }
}
