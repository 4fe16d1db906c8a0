//! Sends an RDB file to replicas in a disk-based full resync.

use crate::file_owner::FileOwner;
use machine::{ConnId, FileError, FileId, FileOp, FileOutput, OpenMode, Out, Ticket};
use std::sync::Arc;

/// How much of the file is read at a time.
const CHUNK: usize = 256 << 10;
/// Reading pauses while this many bytes are queued for the replica.
const MAX_QUEUED: usize = 1 << 20;

/// The RDB file transfers in progress.
#[derive(Default)]
pub(super) struct RdbTransfers {
    transfers: Vec<RdbTransfer>,
    /// The file was created for these transfers.
    made: bool,
}

/// The transfer to one replica.
struct RdbTransfer {
    conn: ConnId,
    file: FileId,
    /// The operation under way, if one is.
    ticket: Option<Ticket>,
    /// Bytes still to be sent; none before the file is open.
    left: Option<u64>,
}

/// The outcome of a file operation.
pub(super) enum Step {
    /// The operation does not belong to a transfer.
    Foreign,
    /// This many bytes were queued on the connection.
    Sent(u64),
    /// The transfer to this replica failed.
    Failed(ConnId, String),
}

impl RdbTransfers {
    /// Begins to send a file.
    pub(super) fn send(&mut self, conn: ConnId, file: FileId, path: String, out: &mut Out) {
        let ticket = Some(
            FileOwner::OutgoingSync.submit(FileOp::Open { file, path, mode: OpenMode::Read }, out),
        );
        self.transfers.push(RdbTransfer { conn, file, ticket, left: None });
        self.made = true;
    }

    /// Handles a completed file operation.
    pub(super) fn step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        out: &mut Out,
    ) -> Step {
        let owns_ticket = |transfer: &&mut RdbTransfer| transfer.ticket == Some(ticket);
        let Some(transfer) = self.transfers.iter_mut().find(owns_ticket) else {
            return Step::Foreign;
        };
        transfer.ticket = None;
        match result {
            Ok(FileOutput::Opened { len }) => {
                transfer.left = Some(*len);
                out.queue(transfer.conn, format!("${len}\r\n").as_bytes());
            }
            Ok(FileOutput::Bytes(bytes)) => {
                let left = transfer.left.unwrap_or(0);
                let n = bytes.len().min(usize::try_from(left).unwrap_or(usize::MAX));
                if n == 0 && left > 0 {
                    return Step::Failed(transfer.conn, String::from("unexpected end of file"));
                }
                transfer.left = Some(left - n as u64);
                out.queue_shared(transfer.conn, Arc::from(&bytes[..n]), 0..n);
                return Step::Sent(n as u64);
            }
            Ok(FileOutput::Done | FileOutput::Names(_) | FileOutput::Metadata { .. }) => {}
            Err(error) => return Step::Failed(transfer.conn, error.to_string()),
        }
        Step::Sent(0)
    }

    /// Reads more for connections that have room. Returns those whose transfer is complete.
    pub(super) fn advance(&mut self, out: &mut Out) -> Vec<ConnId> {
        let mut sent = Vec::new();
        for transfer in &mut self.transfers {
            let idle = transfer.ticket.is_none();
            match transfer.left {
                Some(0) if idle => {
                    FileOwner::OutgoingSync.submit(FileOp::Close { file: transfer.file }, out);
                    sent.push(transfer.conn);
                }
                Some(_) if idle && out.queued(transfer.conn) < MAX_QUEUED => {
                    let read = FileOp::Read { file: transfer.file, len: CHUNK };
                    transfer.ticket = Some(FileOwner::OutgoingSync.submit(read, out));
                }
                Some(_) if idle => out.notify_when_drained(transfer.conn),
                _ => {}
            }
        }
        self.transfers.retain(|transfer| !sent.contains(&transfer.conn));
        sent
    }

    /// Cancels the transfer to a disconnected replica. Returns whether there was one.
    pub(super) fn forget(&mut self, conn: ConnId, out: &mut Out) -> bool {
        let Some(at) = self.transfers.iter().position(|transfer| transfer.conn == conn) else {
            return false;
        };
        FileOwner::OutgoingSync
            .submit(FileOp::Close { file: self.transfers.swap_remove(at).file }, out);
        true
    }

    /// Returns true, once, when a file created for replicas has been sent to all of them.
    pub(super) fn take_finished(&mut self) -> bool {
        self.transfers.is_empty() && std::mem::take(&mut self.made)
    }
}
