//! What the executor asks of an I/O thread.

use super::batch::Batch;
use super::clients::Clients;
use crate::stream::AnyStream;
use machine::{ConnId, SocketOption};
use std::ops::Range;
use std::sync::Arc;
use std::sync::mpsc::Sender;

/// A byte buffer that has grown beyond this is not reused.
const MAX_KEPT_BYTES: usize = 512 * 1024;

/// A request to an I/O thread. Those for a connection that it no longer has are ignored.
pub(super) enum Command {
    /// Takes over a connection. `serial` distinguishes it from earlier ones with the same ID.
    Adopt { id: ConnId, serial: u32, stream: AnyStream },
    /// Permits one read.
    Read(ConnId),
    /// Queues the next `len` of [`Commands::bytes`], and writes all that is queued.
    Write { id: ConnId, len: usize },
    /// The same without writing, because more follows.
    Queue { id: ConnId, len: usize },
    /// Queues bytes without copying them.
    QueueShared { id: ConnId, bytes: Arc<[u8]>, range: Range<usize> },
    /// Asks for a report once all output is in the kernel.
    Flush(ConnId),
    /// Closes the sending side.
    HalfClose(ConnId),
    /// Turns on a socket option.
    SetOption(ConnId, SocketOption),
    /// Closes the connection, and discards output that the kernel has not accepted.
    Close(ConnId),
    /// Gives the connection back to the executor.
    Recall(ConnId),
    /// Asks for a report once the input that has arrived by now is read.
    Sync,
    /// Returns an executed batch for reuse.
    Recycle(Box<Batch>),
    /// Ends the thread, which hands over its open connections.
    Stop(Sender<Clients>),
}

/// A sequence of commands.
#[derive(Default)]
pub(super) struct Commands {
    pub(super) list: Vec<Command>,
    /// The bytes of `Write` and `Queue`, concatenated.
    pub(super) bytes: Vec<u8>,
}

impl Commands {
    pub(super) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    #[inline]
    pub(super) fn write(&mut self, id: ConnId, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
        self.list.push(Command::Write { id, len: bytes.len() });
    }

    /// Moves all of `other` to the end. Usually the two only exchange their buffers.
    pub(super) fn append(&mut self, other: &mut Commands) {
        if self.is_empty() {
            std::mem::swap(self, other);
        } else {
            self.list.append(&mut other.list);
            self.bytes.extend_from_slice(&other.bytes);
            other.clear();
        }
    }

    pub(super) fn clear(&mut self) {
        self.list.clear();
        self.bytes.clear();
        if self.bytes.capacity() > MAX_KEPT_BYTES {
            *self = Commands::default();
        }
    }
}
