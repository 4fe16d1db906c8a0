//! The executor's side of a client on an I/O thread: it delivers input and forwards output.
//!
//! To the state machine, the thread's buffers are part of the socket's.

use super::batch::{Batch, Origin, Report, Segment};
use super::commands::Command;
use super::pool::Handle;
use crate::conn::{Conn, Link};
use crate::executor::Executor;
use crate::writing::Written;
use machine::{ConnId, Machine, Parsed, READ_BATCH};
use std::mem;
use std::sync::Arc;

/// The most output that a thread holds for one connection. The rest stays in the executor's queue,
/// where the state machine's limits apply to it.
pub(super) const WINDOW: usize = 256 * 1024;
/// The same once the input has ended: more than a socket's buffer takes.
const LAST_WINDOW: usize = 8 << 20;
/// Shorter pieces of shared buffers are copied.
const MIN_SHARED: usize = 4096;

/// Input.
impl<M: Machine> Executor<M> {
    /// One iteration on an I/O thread, without timers and the executor's own sockets. Adds the
    /// threads to wake to `sleepers`, and returns whether the main thread is one too.
    pub(super) fn iterate_on_io_thread(&mut self, sleepers: &mut Vec<Arc<Handle>>) -> bool {
        if self.exit.is_some() {
            return false;
        }
        self.threads.defers_wakes = true;
        self.begin_turn();
        self.run_batches();
        if !self.pending.ready.is_empty() {
            self.read_ready();
        }
        self.deliver_deferred();
        self.end_turn(true);
        self.threads.defers_wakes = false;
        sleepers.append(&mut self.threads.sleepers);
        self.needs_main_thread()
    }

    /// Executes the batches of this iteration.
    pub(crate) fn run_batches(&mut self) {
        let mut queue = mem::take(&mut self.threads.queue);
        self.round.since = self.now.mono;
        for (number, mut batch) in queue.drain(..).enumerate() {
            if number > 0 && self.is_long_turn() {
                self.end_turn(true);
                self.begin_turn();
            }
            if self.exit.is_some() {
                break;
            }
            self.deliver_segments(&batch);
            for report in batch.reports.drain(..) {
                self.take_report(batch.thread, report);
            }
            self.answer();
            self.threads.command(batch.thread, Command::Recycle(batch));
            if !self.out.holds_writes() {
                self.threads.send_commands();
            }
        }
        self.threads.queue = queue;
    }

    fn deliver_segments(&mut self, batch: &Batch) {
        let mut inputs = [(ConnId(0), &[][..]); READ_BATCH];
        for (input, segment) in inputs.iter_mut().zip(&batch.segments) {
            *input = (segment.origin.id, &batch.bytes[segment.range.clone()]);
        }
        let inputs = &inputs[..batch.segments.len()];
        let slow = match &batch.parser {
            Some(parser) => self.machine.prefetch_parsed(inputs, &**parser),
            None if inputs.len() > 1 => self.machine.prefetch(inputs),
            None => 0,
        };
        self.threads.all[batch.thread].metrics.reads += inputs.len() as u64;
        self.metrics.net_input += batch.bytes.len() as u64;
        for (index, (segment, (_, bytes))) in batch.segments.iter().zip(inputs).enumerate() {
            if slow >> index & 1 != 0 && !self.out.holds_writes() {
                self.flush_touched();
                self.threads.send_commands();
                self.threads.wake_sleepers();
            }
            let parsed = batch.parser.as_deref().map(|parser| Parsed { parser, index });
            self.deliver_segment(segment, bytes, parsed);
        }
    }

    #[inline]
    fn deliver_segment(&mut self, segment: &Segment, mut bytes: &[u8], parsed: Option<Parsed<'_>>) {
        let id = segment.origin.id;
        let Some(conn) = self.conn_of(segment.origin) else { return };
        if let Link::Threaded(link) = &mut conn.link {
            link.may_read = false;
            link.unconfirmed -= segment.written;
        }
        if conn.closing.is_some() {
            return;
        }
        if conn.is_reading() && conn.rest.len() == 0 && conn.body.is_none() {
            bytes = &bytes[self.deliver(id, bytes, 0, parsed)..];
            if let Some(conn) = self.conns.get(id).filter(|_| !bytes.is_empty()) {
                conn.rest.extend(bytes);
            }
        } else {
            if let Some(body) = conn.body.as_mut().filter(|_| conn.rest.len() == 0) {
                bytes = &bytes[body.extend(bytes)..];
            }
            conn.rest.extend(bytes);
            conn.offer = true;
        }
        self.read_threaded(id);
    }

    /// Delivers the input that the executor has, and then its end or a permit for the next read.
    #[inline]
    pub(crate) fn read_threaded(&mut self, id: ConnId) {
        if self.conns.get(id).is_some_and(|conn| conn.offer || conn.body.is_some()) {
            self.deliver_buffered(id);
        }
        let Some(conn) = self.conns.get(id).filter(|conn| conn.is_reading() && !conn.offer) else {
            return;
        };
        let Link::Threaded(link) = &mut conn.link else { return };
        if link.end.is_some() && link.window < LAST_WINDOW && self.out.queued(id) > 0 {
            // A client that half-closes gets what the kernel accepts, as it does without threads.
            (link.window, conn.blocked) = (LAST_WINDOW, link.is_leaving);
            self.pending.touched.push(id);
            self.read_again(id);
        } else if let Some(result) = link.end.take() {
            conn.ending = false;
            self.read_failed(id, result);
        } else if !mem::replace(&mut link.may_read, true) {
            self.threads.command(link.thread, Command::Read(id));
        }
    }

    /// The connection that a thread means, unless it has been closed.
    #[inline]
    fn conn_of(&mut self, Origin { id, serial }: Origin) -> Option<&mut Conn> {
        self.conns
            .get(id)
            .filter(|conn| matches!(&conn.link, Link::Threaded(link) if link.serial == serial))
    }

    #[cold]
    fn take_report(&mut self, thread: usize, report: Report) {
        match report {
            Report::Flushed { origin, written } => {
                if let Some(Conn { link: Link::Threaded(link), blocked, .. }) = self.conn_of(origin)
                {
                    link.unconfirmed -= written;
                    *blocked = link.is_leaving;
                    self.pending.touched.push(origin.id);
                }
            }
            Report::Ended { origin, result, tls_peer } => {
                if let (Err(error), Some(peer)) = (&result, tls_peer)
                    && tls::is_tls_error(error)
                {
                    self.log_tls_failure(true, &peer, error);
                }
                if let Some(Conn { link: Link::Threaded(link), ending, .. }) = self.conn_of(origin)
                {
                    (link.may_read, link.end, *ending) = (false, Some(result), true);
                    self.read_again(origin.id);
                }
            }
            Report::Returned { origin, stream, unsent } if self.conn_of(origin).is_some() => {
                self.take_back(origin.id, stream, unsent);
            }
            Report::Returned { mut stream, .. } => stream.discard_input(),
            Report::Synced => self.threads.unsynced.iter_mut().for_each(|missing| *missing -= 1),
            Report::Cpu(cpu) => self.threads.all[thread].metrics.cpu = cpu,
        }
    }
}

/// Output.
impl<M: Machine> Executor<M> {
    /// Passes what may be written of one connection to its thread.
    #[inline]
    pub(crate) fn flush_threaded(&mut self, id: ConnId) {
        if self.out.is_first(id) || !self.threads.returning_first.is_empty() {
            return self.delay_for_first(id);
        }
        let Some(conn) = self.conns.get(id).filter(|conn| !conn.blocked) else { return };
        let Link::Threaded(link) = &mut conn.link else { return };
        let (output, pool) = self.out.output_of(id);
        if let Some(bytes) = output.plain()
            && link.unconfirmed + bytes.len() <= link.window
            && !conn.notify_drained
            && conn.closing.is_none()
        {
            let len = bytes.len();
            if len > 0 {
                self.threads.outbox(link.thread).write(id, bytes);
                self.threads.all[link.thread].metrics.writes += 1;
                output.advance(len, pool);
                link.unconfirmed += len;
                self.metrics.net_output += len as u64;
            }
            return;
        }
        let written = self.pass_segments(id);
        self.after_write(id, written);
    }

    /// Recalls a connection that must be written first, and delays the others until it is back.
    #[cold]
    fn delay_for_first(&mut self, id: ConnId) {
        if self.out.is_first(id) {
            if !self.threads.returning_first.contains(&id) {
                self.threads.returning_first.push(id);
            }
            self.place(id);
        } else if let Some(conn) = self.conns.get(id).filter(|conn| !conn.gated) {
            conn.gated = true;
            self.pending.gated.push(id);
        }
    }

    /// The slow path of `flush_threaded`: segmented output, or more than the thread may hold.
    fn pass_segments(&mut self, id: ConnId) -> Written {
        let Some(Conn { link: Link::Threaded(link), closing, notify_drained, .. }) =
            self.conns.get(id)
        else {
            return Written::All;
        };
        let (unfinished, opened) = (&self.barriers.unfinished, self.out.opened());
        let is_open = |gate| opened.include(gate, |ticket| !unfinished.contains(&ticket));
        let (output, pool) = self.out.output_of(id);
        let (before, mut len) = (link.unconfirmed, 0);
        if output.open_gates(is_open) && before < link.window {
            let outbox = self.threads.outbox(link.thread);
            while link.unconfirmed < link.window && output.open_gates(is_open) {
                let (bytes, shared) = output.front();
                let count = bytes.len().min(link.window - link.unconfirmed);
                if let Some((bytes, start)) = shared.filter(|_| count >= MIN_SHARED) {
                    let (bytes, range) = (Arc::clone(bytes), start..start + count);
                    outbox.list.push(Command::Queue { id, len: mem::take(&mut len) });
                    outbox.list.push(Command::QueueShared { id, bytes, range });
                } else {
                    outbox.bytes.extend_from_slice(&bytes[..count]);
                    len += count;
                }
                output.advance(count, pool);
                link.unconfirmed += count;
            }
            outbox.list.push(Command::Write { id, len });
            self.threads.all[link.thread].metrics.writes += 1;
            self.metrics.net_output += (link.unconfirmed - before) as u64;
        }
        // `Drained` and a close after the output need it in the kernel.
        let awaits_drain = output.queued() == 0 && (closing.is_some() || *notify_drained);
        if output.open_gates(is_open) || awaits_drain && link.unconfirmed > 0 {
            self.threads.command(link.thread, Command::Flush(id));
            return Written::Blocked;
        }
        Written::All
    }
}
