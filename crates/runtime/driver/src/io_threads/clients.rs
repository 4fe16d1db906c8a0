//! The connections of one I/O thread, and their reads and writes.

use super::batch::{Batch, Origin, Report, Segment};
use crate::buffer::fill;
use crate::net;
use crate::stream::{AnyStream, Stream};
use crate::writing::{Written, write_out};
use machine::{ConnId, Output, TURN_INPUT};
use mio::Registry;
use mio::event::Event;
use rustix::io::Errno;
use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::mem;

/// A client's connection.
pub(super) struct Client {
    pub(super) stream: AnyStream,
    origin: Origin,
    /// Output that the kernel has not accepted yet.
    pub(super) unsent: Output,
    /// Bytes written or discarded since the last report.
    written: usize,
    /// The executor permits one read.
    may_read: bool,
    /// A read may return something. Polling is edge-triggered.
    is_readable: bool,
    /// It is in [`Clients::ready`].
    is_queued: bool,
    /// The poller reported a hang-up: read until EOF or an error.
    is_ending: bool,
    /// The socket buffer is full; wait for writability.
    is_blocked: bool,
    /// The executor waits for `Report::Flushed`.
    reports_flush: bool,
    /// Writing failed: output is discarded, and what can be read is read.
    broken: Option<Errno>,
}

/// The connections, indexed by ID.
#[derive(Default)]
pub(super) struct Clients {
    table: Vec<Option<Box<Client>>>,
    /// To be read, in this order.
    pub(super) ready: VecDeque<ConnId>,
    /// For the next batch.
    pub(super) reports: Vec<Report>,
}

impl Clients {
    pub(super) fn get(&mut self, id: ConnId) -> Option<&mut Client> {
        self.table.get_mut(id.0 as usize)?.as_deref_mut()
    }

    pub(super) fn adopt(&mut self, origin: Origin, mut stream: AnyStream, registry: &Registry) {
        let index = origin.id.0 as usize;
        if index >= self.table.len() {
            self.table.resize_with(index + 1, || None);
        }
        let broken = stream.register(registry, origin.id).err().map(|error| net::errno(&error));
        self.table[index] = Some(Box::new(Client {
            stream,
            origin,
            unsent: Output::default(),
            written: 0,
            may_read: false,
            // A TLS session may hold input that the poller does not know of.
            is_readable: true,
            is_queued: false,
            is_ending: false,
            is_blocked: false,
            reports_flush: false,
            broken,
        }));
    }

    fn remove(&mut self, id: ConnId) -> Option<Box<Client>> {
        self.table.get_mut(id.0 as usize)?.take()
    }

    pub(super) fn close(&mut self, id: ConnId) {
        if let Some(mut client) = self.remove(id) {
            client.stream.discard_input();
        }
    }

    /// Gives a connection back to the executor.
    pub(super) fn recall(&mut self, id: ConnId, registry: &Registry) {
        let Some(client) = self.remove(id) else { return };
        let Client { origin, mut stream, unsent, .. } = *client;
        stream.deregister(registry);
        let unsent = unsent.writable().collect::<Vec<_>>().concat();
        self.reports.push(Report::Returned { origin, stream, unsent });
    }

    pub(super) fn on_event(&mut self, id: ConnId, event: &Event) {
        let Some(client) = self.get(id) else { return };
        client.is_ending |= net::is_ending(event);
        client.is_readable |= event.is_readable() || client.is_ending;
        if client.is_blocked && (event.is_writable() || client.is_ending) {
            client.is_blocked = false;
            self.write_unsent(id);
        }
        self.queue_if_ready(id);
    }

    #[inline]
    pub(super) fn permit_read(&mut self, id: ConnId) {
        if let Some(client) = self.get(id) {
            client.may_read = true;
            self.queue_if_ready(id);
        }
    }

    #[inline]
    fn queue_if_ready(&mut self, id: ConnId) {
        if let Some(client) = self.get(id)
            && client.may_read
            && (client.is_readable || client.broken.is_some())
            && !mem::replace(&mut client.is_queued, true)
        {
            self.ready.push_back(id);
        }
    }

    /// Reads the next ready connection into the batch.
    #[inline]
    pub(super) fn read_next(&mut self, batch: &mut Batch) {
        let Some(id) = self.ready.pop_front() else { return };
        let Some(client) = self.get(id).filter(|client| client.is_queued) else { return };
        client.is_queued = false;
        let start = batch.bytes.len();
        match fill(&mut batch.bytes, TURN_INPUT, &mut client.stream) {
            Ok(n) if n > 0 => {
                client.may_read = false;
                client.is_readable = n == TURN_INPUT || client.is_ending;
                let (origin, written) = (client.origin, mem::take(&mut client.written));
                batch.segments.push(Segment { origin, range: start..start + n, written });
            }
            result => {
                batch.reports.extend(client.read_failed(result));
                self.queue_if_ready(id);
            }
        }
    }

    /// Writes `bytes` after any earlier output, and keeps what the kernel does not accept.
    #[inline]
    pub(super) fn write(&mut self, id: ConnId, mut bytes: &[u8]) {
        let Some(client) = self.get(id) else { return };
        if client.unsent.queued() == 0
            && client.broken.is_none()
            && let Ok(n) = client.stream.write(bytes)
        {
            client.written += n;
            if n == bytes.len() {
                return;
            }
            bytes = &bytes[n..];
        }
        client.unsent.append(bytes.to_vec());
        self.write_unsent(id);
    }

    pub(super) fn flush(&mut self, id: ConnId) {
        if let Some(client) = self.get(id) {
            client.reports_flush = true;
            self.write_unsent(id);
        }
    }

    fn write_unsent(&mut self, id: ConnId) {
        let Some(client) = self.get(id).filter(|client| !client.is_blocked) else { return };
        let (before, pool) = (client.unsent.queued(), &mut Vec::new());
        while client.broken.is_none() && !client.is_blocked && client.unsent.queued() > 0 {
            match write_out(&mut client.stream, &mut client.unsent, pool, |_| true).0 {
                Written::All | Written::Enough => {}
                Written::Blocked => client.is_blocked = true,
                Written::Failed(error) => client.broken = Some(net::errno(&error)),
            }
        }
        if client.broken.is_some() {
            client.unsent.clear(pool);
        }
        client.written += before - client.unsent.queued();
        if client.unsent.queued() == 0 && mem::take(&mut client.reports_flush) {
            let (origin, written) = (client.origin, mem::take(&mut client.written));
            self.reports.push(Report::Flushed { origin, written });
        }
        // After a failure, whatever the peer has sent is still to be read.
        self.queue_if_ready(id);
    }
}

impl Client {
    /// Handles a read without data, and returns the report if the input has ended.
    #[cold]
    fn read_failed(&mut self, result: io::Result<usize>) -> Option<Report> {
        let result = match (result, self.broken) {
            (Err(error), _) if error.kind() == ErrorKind::Interrupted => return None,
            (Err(error), None) if error.kind() == ErrorKind::WouldBlock => {
                (self.is_readable, self.is_ending) = (false, false);
                return None;
            }
            (Err(error), _) if tls::is_tls_error(&error) => Err(error),
            (_, Some(errno)) => Err(errno.into()),
            (result, None) => result,
        };
        // It stays readable: if the executor resumes reading, it gets the same report again.
        self.may_read = false;
        let tls_peer = match &self.stream {
            AnyStream::Tls(tls) => Some(tls.peer.clone()),
            AnyStream::Socket(_) | AnyStream::Pipe(_) | AnyStream::Tunneled(_) => None,
        };
        Some(Report::Ended { origin: self.origin, result, tls_peer })
    }
}
