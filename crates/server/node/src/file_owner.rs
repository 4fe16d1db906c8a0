//! The IDs of open files, and which part of the node receives the completion of a file operation.

use machine::{FileId, FileOp, Out, Ticket};

/// Allocates file IDs.
#[derive(Default)]
pub(crate) struct FileIds(u32);

impl FileIds {
    /// Returns an unused ID.
    pub(crate) fn next(&mut self) -> FileId {
        self.0 = self.0.wrapping_add(1);
        FileId(self.0)
    }
}

/// The part that has submitted a file operation. It travels in the operation's ticket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FileOwner {
    /// No part waits for the result.
    Unawaited,
    /// CONFIG REWRITE.
    ConfigRewrite,
    /// ACL LOAD and ACL SAVE.
    AclFile,
    /// `oom-score-adj`.
    OomScore,
    /// CONFIG SET, which tries a directory before using it.
    DirectoryTrial,
    /// Loading an RDB file or an AOF.
    Loading,
    /// Writing and rewriting the AOF.
    Aof,
    /// The restart record.
    Recovery,
    /// The event history.
    EventLog,
    /// The state file of lossless mode.
    Lossless,
    /// The file of this node as a witness.
    Witness,
    /// The settings of the deployment.
    Settings,
    /// The code for DEPLOYMENT SETTINGS TRUST.
    TrustCode,
    /// Copies of data that is about to be replaced.
    Rescue,
    /// The empty RDB file after FLUSHALL.
    EmptyDump,
    /// A snapshot that is written to a file.
    Snapshot,
    /// The primary's RDB file during a full sync.
    IncomingSync,
    /// An RDB file that is sent to a replica.
    OutgoingSync,
}

impl FileOwner {
    /// Submits a file operation. `cargo xtask tidy` rules out any other way.
    pub(crate) fn submit(self, op: FileOp, out: &mut Out) -> Ticket {
        out.tagged_file(self as u8, op)
    }

    /// The owner that has submitted the operation of this ticket.
    pub(crate) fn of(ticket: Ticket) -> Self {
        use FileOwner::*;
        const BY_TAG: [FileOwner; OutgoingSync as usize + 1] = [
            Unawaited,
            ConfigRewrite,
            AclFile,
            OomScore,
            DirectoryTrial,
            Loading,
            Aof,
            Recovery,
            EventLog,
            Lossless,
            Witness,
            Settings,
            TrustCode,
            Rescue,
            EmptyDump,
            Snapshot,
            IncomingSync,
            OutgoingSync,
        ];
        let owner = BY_TAG[usize::from(ticket.tag())];
        debug_assert_eq!(owner as u8, ticket.tag());
        owner
    }
}
