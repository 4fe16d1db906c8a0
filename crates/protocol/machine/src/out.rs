//! The output and actions that a state machine passes to its driver.

use crate::{
    Action, Address, AnyMessage, ClientCertificate, ConnId, FileOp, Job, Level, LogFormat, LogWait,
    OpenBarriers, Output, OutputBarrier, Span, Ticket, TlsSettings,
};
use alloc::{boxed::Box, string::String, sync::Arc, vec::Vec};
use core::fmt::Write;
use core::ops::Range;

/// The source of `ticks`, which are used for reporting and for [time slices](Out::time_slice).
pub enum Stopwatch {
    /// A hardware counter and its frequency in ticks per second.
    Hardware(fn() -> u64, u64),
    /// Virtual time in nanoseconds, advanced by a fixed cost per reading.
    Virtual(u64),
}

/// Returns the allocated bytes, or 0 if unknown. Costs a few nanoseconds.
pub type MemoryGauge = fn() -> u64;

/// Shared bytes to insert into a reply buffer without copying.
pub struct Splice {
    /// Insertion offset in the buffer.
    pub at: usize,
    /// The bytes.
    pub bytes: Arc<[u8]>,
    /// The part of `bytes` to insert.
    pub range: Range<usize>,
}

/// A state machine's output queues and requests. The driver owns it and passes it to every call.
pub struct Out {
    outputs: Vec<Output>,
    /// Connections with new output, in the order of their first byte.
    touched: Vec<ConnId>,
    first: Vec<ConnId>,
    drained: Vec<ConnId>,
    pool: Vec<Vec<u8>>,
    actions: Vec<Action>,
    consumed: usize,
    want: Option<usize>,
    hold: bool,
    log_wait: LogWait,
    more_work: Option<u8>,
    tickets: u64,
    opened: OpenBarriers,
    stopwatch: Stopwatch,
    time_slice: u64,
    memory: Option<MemoryGauge>,
    settings: Settings,
}

/// How [`Out::is_disconnected`] finds out whether the peer has closed a connection.
pub enum CloseProbe {
    /// The driver's handle of the connection's socket.
    Socket(i32),
    /// For a connection without a socket of its own.
    Function(Box<dyn Fn() -> bool + Send>),
}

/// Rarely used values that the state machine and the driver exchange.
struct Settings {
    /// Minimum log level; `None` disables logging.
    least: Option<Level>,
    /// Changes that the driver has not applied yet.
    host: Option<HostSettings>,
    /// Connections outlive the end of their input.
    half_open: bool,
    /// How to test each connection, until it is closed.
    probes: Vec<Option<CloseProbe>>,
    /// Asks the OS whether the peer of a socket has closed it.
    is_closed_by_peer: fn(i32) -> bool,
    /// That of the connection that is being accepted.
    client_certificate: Option<Box<ClientCertificate>>,
    /// Whether that connection uses TLS, if its client could choose.
    chose_tls: Option<bool>,
    /// Turns the allocator's cache for the calling thread on or off.
    set_thread_cache: fn(bool),
}

/// Settings of the process that a machine may change while it runs. Drivers that have no such
/// process ignore them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HostSettings {
    /// TCP keepalive time of new connections; `None` disables it.
    pub keepalive: Option<Span>,
    /// Whether a crash leaves a report in the log.
    pub crash_log: bool,
    /// The format of later log lines.
    pub log_format: LogFormat,
    /// Maximum number of connections.
    pub connections: u32,
    /// A new process title.
    pub title: Option<String>,
}

/// Cost of one command in virtual nanoseconds, about that of real hardware.
const VIRTUAL_COST: u64 = 500;

/// For machines.
impl Out {
    /// Lends the write buffer of `conn`; give it back with [`Out::put_reply`].
    pub fn take_reply(&mut self, conn: ConnId) -> Vec<u8> {
        let buffer = self.output(conn).take_tail();
        if buffer.capacity() == 0 { self.pool.pop().unwrap_or_default() } else { buffer }
    }

    /// Gives back what [`Out::take_reply`] lent; what was appended is queued for writing.
    /// `before` is the buffer's length when it was lent.
    pub fn put_reply(&mut self, conn: ConnId, buffer: Vec<u8>, before: usize) {
        let added = buffer.len() - before;
        self.output(conn).put_tail(buffer, added);
        if added > 0 {
            self.touched.push(conn);
        }
    }

    /// Inserts a barrier at offset `before` of a lent buffer. Returns the bytes after it in a new
    /// buffer, to be given back with `before` = 0.
    pub fn gate_reply(
        &mut self,
        conn: ConnId,
        mut buffer: Vec<u8>,
        before: usize,
        gate: OutputBarrier,
    ) -> Vec<u8> {
        let output = self.output(conn);
        if before > 0 {
            let reply = buffer.split_off(before);
            output.put_tail(core::mem::replace(&mut buffer, reply), 0);
        }
        output.gate(gate);
        buffer
    }

    /// Whether any output for `conn` waits behind a barrier.
    pub fn is_gated(&self, conn: ConnId) -> bool {
        self.outputs.get(conn.0 as usize).is_some_and(Output::is_gated)
    }

    /// Like [`Out::put_reply`], inserting `splices`, whose offsets must ascend.
    pub fn put_spliced(
        &mut self,
        conn: ConnId,
        mut buffer: Vec<u8>,
        before: usize,
        splices: &mut Vec<Splice>,
    ) {
        let mut from = before;
        let rest =
            if let Some(first) = splices.first() { buffer.split_off(first.at) } else { Vec::new() };
        self.put_reply(conn, buffer, before);
        if splices.is_empty() {
            return;
        }
        from = from.max(splices[0].at);
        let base = from;
        let mut done = 0;
        let count = splices.len();
        for (i, splice) in splices.drain(..).enumerate() {
            let upto = splice.at - base;
            if upto > done {
                self.queue(conn, &rest[done..upto]);
                done = upto;
            }
            self.output(conn).share(splice.bytes, splice.range);
            if i + 1 == count {
                self.queue(conn, &rest[done..]);
            }
        }
        self.touched.push(conn);
    }

    /// Queues a copy of `bytes`.
    pub fn queue(&mut self, conn: ConnId, bytes: &[u8]) {
        let mut buffer = self.take_reply(conn);
        let before = buffer.len();
        buffer.extend_from_slice(bytes);
        self.put_reply(conn, buffer, before);
    }

    /// Queues `bytes` without copying them.
    pub fn queue_owned(&mut self, conn: ConnId, bytes: Vec<u8>) {
        self.output(conn).append(bytes);
        self.touched.push(conn);
    }

    /// Queues shared bytes without copying them.
    pub fn queue_shared(&mut self, conn: ConnId, bytes: Arc<[u8]>, range: Range<usize>) {
        self.output(conn).share(bytes, range);
        self.touched.push(conn);
    }

    /// Holds back whatever is queued for `conn` after this, until `gate` opens. The peer's EOF
    /// then closes the connection as [`Out::close_after_flush`] does: the peer may still read.
    pub fn gate(&mut self, conn: ConnId, gate: OutputBarrier) {
        self.output(conn).gate(gate);
    }

    /// Opens every [`OutputBarrier::Offset`] up to `offset`.
    pub fn acknowledged(&mut self, offset: u64) {
        self.opened.offset = self.opened.offset.max(offset);
    }

    /// Opens every [`OutputBarrier::Replicated`] up to `number`.
    pub fn replicated(&mut self, number: u64) {
        self.opened.replicated = self.opened.replicated.max(number);
    }

    /// Holds back what is already queued for `conn`, and whatever follows, until `gate` opens.
    pub fn gate_queued(&mut self, conn: ConnId, gate: OutputBarrier) {
        self.output(conn).gate_queued(gate);
    }

    /// Opens every [`OutputBarrier::Committed`] up to `number`.
    pub fn committed(&mut self, number: u64) {
        self.opened.committed = self.opened.committed.max(number);
    }

    /// Whether output for `conn` waits behind an [`OutputBarrier::Committed`].
    pub fn awaits_commit(&self, conn: ConnId) -> bool {
        let output = self.outputs.get(conn.0 as usize);
        output.is_some_and(|output| output.awaits_commit(self.opened.committed))
    }

    /// Bytes queued for `conn` and not yet written.
    pub fn queued(&self, conn: ConnId) -> usize {
        self.outputs.get(conn.0 as usize).map_or(0, Output::queued)
    }

    /// Bytes written to `conn` since it was opened.
    pub fn sent(&self, conn: ConnId) -> u64 {
        self.outputs.get(conn.0 as usize).map_or(0, Output::sent)
    }

    /// Whether `conn` has ended, even if the event is still to come. It may cost a system call.
    pub fn is_disconnected(&self, conn: ConnId) -> bool {
        self.settings.probes.get(conn.0 as usize).is_some_and(|probe| match probe {
            Some(CloseProbe::Socket(socket)) => (self.settings.is_closed_by_peer)(*socket),
            Some(CloseProbe::Function(is_closed)) => is_closed(),
            None => true,
        })
    }

    /// Bytes of memory that the queue of `conn` takes.
    pub fn footprint(&self, conn: ConnId) -> usize {
        self.outputs.get(conn.0 as usize).map_or(0, Output::footprint)
    }

    /// The connections that have got output since the driver last took them, with repetitions.
    pub fn touched(&self) -> &[ConnId] {
        &self.touched
    }

    /// Bytes of memory that only the queue of `conn` keeps: see [`Output::exclusive`].
    pub fn exclusive(&self, conn: ConnId) -> usize {
        self.outputs.get(conn.0 as usize).map_or(0, Output::exclusive)
    }

    /// Bytes in empty buffers kept for reuse.
    pub fn spare(&self) -> usize {
        self.pool.iter().map(Vec::capacity).sum()
    }

    /// Requests one [`Event::Drained`](crate::Event::Drained) once all output of `conn` is written.
    pub fn notify_when_drained(&mut self, conn: ConnId) {
        self.drained.push(conn);
    }

    /// Marks `n` bytes of the current [`Event::Received`](crate::Event::Received) as consumed.
    pub fn consumed(&mut self, n: usize) {
        self.consumed = n;
    }

    /// Sets the minimum log level; `None` disables logging. Initially everything is logged.
    pub fn set_log_level(&mut self, least: Option<Level>) {
        self.settings.least = least;
    }

    /// Updates the process-level settings.
    pub fn set_host(&mut self, settings: HostSettings) {
        self.settings.host = Some(settings);
    }

    /// Requests the `len` bytes after the consumed ones as one [`Event::Body`](crate::Event::Body).
    pub fn request_body(&mut self, len: usize) {
        self.want = Some(len);
    }

    /// Sets what replies wait for in the log file.
    pub fn set_log_wait(&mut self, wait: LogWait) {
        self.log_wait = wait;
    }

    /// Sets whether output is held until the end of the event-loop iteration.
    pub fn hold_writes(&mut self, hold: bool) {
        self.hold = hold;
    }

    /// Keeps connections open after the peer half-closes them; see
    /// [`Event::HalfClosed`](crate::Event::HalfClosed).
    pub fn keep_half_open(&mut self) {
        self.settings.half_open = true;
    }

    /// Sets whether `conn` is written before unmarked connections at the end of an iteration. The
    /// driver clears the mark on close.
    pub fn set_first(&mut self, conn: ConnId, first: bool) {
        self.first.retain(|c| *c != conn);
        if first {
            self.first.push(conn);
        }
    }

    /// Reports pending background work, which keeps the driver from sleeping. The work gets all
    /// idle time, and at most `percent` of the time under load.
    pub fn more_work(&mut self, percent: u8) {
        self.more_work = Some(percent);
    }

    /// A reading of the stopwatch.
    #[inline]
    pub fn ticks(&mut self) -> u64 {
        match &mut self.stopwatch {
            Stopwatch::Hardware(read, _) => read(),
            Stopwatch::Virtual(now) => {
                *now += VIRTUAL_COST;
                *now
            }
        }
    }

    /// Currently allocated bytes, if the driver knows. This is the only statistic readable within
    /// an iteration, because memory limits are checked against it and it can change quickly.
    #[inline]
    pub fn memory(&self) -> Option<u64> {
        self.memory.map(|read| read()).filter(|bytes| *bytes > 0)
    }

    /// Runs `work` without the allocator's thread cache, so that it allocates from the oldest slabs
    /// that have room.
    pub fn without_thread_cache<R>(&self, work: impl FnOnce() -> R) -> R {
        (self.settings.set_thread_cache)(false);
        let result = work();
        (self.settings.set_thread_cache)(true);
        result
    }

    /// How many ticks make a second.
    pub fn ticks_per_second(&self) -> u64 {
        match self.stopwatch {
            Stopwatch::Hardware(_, rate) => rate,
            Stopwatch::Virtual(_) => 1_000_000_000,
        }
    }

    /// For how many ticks one connection's input should be processed before that of the others.
    #[inline]
    pub fn time_slice(&self) -> u64 {
        self.time_slice
    }

    /// A new ticket.
    pub fn ticket(&mut self) -> Ticket {
        self.tickets += 1;
        Ticket(self.tickets)
    }

    /// Requests an action from the driver.
    pub fn act(&mut self, action: Action) {
        self.actions.push(action);
    }

    /// Asks for a file operation.
    pub fn file(&mut self, op: FileOp) -> Ticket {
        self.tagged_file(0, op)
    }

    /// As [`Out::file`], with a tag by which the machine routes the completion: [`Ticket::tag`].
    pub fn tagged_file(&mut self, tag: u8, op: FileOp) -> Ticket {
        let ticket = self.ticket().tagged(tag);
        self.act(Action::File { ticket, op });
        ticket
    }

    /// Runs `work` on another thread; see [`Job::new`] for its argument.
    pub fn offload(
        &mut self,
        work: impl FnOnce(&mut dyn FnMut()) -> AnyMessage + Send + 'static,
    ) -> Ticket {
        self.offload_job(Job::new(work))
    }

    /// Runs `job` on another thread.
    pub fn offload_job(&mut self, job: Job) -> Ticket {
        let ticket = self.ticket();
        self.act(Action::Offload { ticket, job });
        ticket
    }

    /// Reads the files of `settings` on another thread and, if they are valid, uses them for all
    /// later handshakes of the process. [`Event::JobDone`](crate::Event::JobDone) carries a
    /// [`TlsLoaded`](crate::TlsLoaded). Loads complete in request order.
    pub fn load_tls(&mut self, settings: TlsSettings) -> Ticket {
        let ticket = self.ticket();
        self.act(Action::LoadTls { ticket, settings: Box::new(settings) });
        ticket
    }

    /// Whether the client of the current [`Event::Accepted`](crate::Event::Accepted) uses TLS.
    /// `None` if its listener has not let it choose.
    pub fn chose_tls(&self) -> Option<bool> {
        self.settings.chose_tls
    }

    /// The verified certificate of the current [`Event::Accepted`](crate::Event::Accepted), if the
    /// client presented one.
    pub fn take_client_certificate(&mut self) -> Option<ClientCertificate> {
        self.settings.client_certificate.take().map(|certificate| *certificate)
    }

    /// Sends a message to another machine.
    pub fn send_message(&mut self, to: Address, message: AnyMessage) {
        self.act(Action::Message { to, message, wakes: true });
    }

    /// Sends a message that may wait until the other machine runs for another reason. Messages of
    /// both kinds arrive in order.
    pub fn send_lazy_message(&mut self, to: Address, message: AnyMessage) {
        self.act(Action::Message { to, message, wakes: false });
    }

    /// Closes a connection once its queued output is written.
    pub fn close_after_flush(&mut self, conn: ConnId) {
        self.act(Action::Close { conn, flush: true });
    }

    /// Closes a connection at once.
    pub fn close(&mut self, conn: ConnId) {
        self.act(Action::Close { conn, flush: false });
    }

    /// Writes a line to the log.
    pub fn log(&mut self, level: Level, text: core::fmt::Arguments<'_>) {
        if self.settings.least.is_none_or(|least| level < least) {
            return;
        }
        let mut line = String::new();
        // Writing to a String cannot fail.
        let _ = line.write_fmt(text);
        self.act(Action::Log { level, text: line });
    }

    fn output(&mut self, conn: ConnId) -> &mut Output {
        let index = conn.0 as usize;
        if index >= self.outputs.len() {
            self.outputs.resize_with(index + 1, Output::default);
        }
        &mut self.outputs[index]
    }
}

/// For drivers.
impl Out {
    /// Takes the settings changed since the last call.
    pub fn take_host(&mut self) -> Option<HostSettings> {
        self.settings.host.take()
    }

    /// Creates an empty `Out`.
    pub fn new(stopwatch: Stopwatch) -> Self {
        Out {
            outputs: Vec::new(),
            touched: Vec::new(),
            first: Vec::new(),
            drained: Vec::new(),
            pool: Vec::new(),
            actions: Vec::new(),
            consumed: 0,
            want: None,
            hold: false,
            log_wait: LogWait::Append,
            more_work: None,
            tickets: 0,
            opened: OpenBarriers::default(),
            stopwatch,
            time_slice: u64::MAX,
            memory: None,
            settings: Settings {
                least: Some(Level::Debug),
                host: None,
                half_open: false,
                probes: Vec::new(),
                is_closed_by_peer: |_| false,
                client_certificate: None,
                chose_tls: None,
                set_thread_cache: |_| {},
            },
        }
    }

    /// Sets what [`Out::chose_tls`] returns. The driver clears it after the call.
    pub fn set_chose_tls(&mut self, uses_tls: Option<bool>) {
        self.settings.chose_tls = uses_tls;
    }

    /// Sets what [`Out::take_client_certificate`] returns. The driver clears it after the call.
    pub fn set_client_certificate(&mut self, certificate: Option<ClientCertificate>) {
        self.settings.client_certificate = certificate.map(Box::new);
    }

    /// Sets where [`Out::memory`] comes from.
    pub fn set_memory(&mut self, gauge: Option<MemoryGauge>) {
        self.memory = gauge;
    }

    /// Sets the switch that [`Out::without_thread_cache`] uses.
    pub fn set_thread_cache_switch(&mut self, switch: fn(bool)) {
        self.settings.set_thread_cache = switch;
    }

    /// Sets the function with which [`Out::is_disconnected`] tests a socket.
    pub fn set_socket_probe(&mut self, is_closed_by_peer: fn(i32) -> bool) {
        self.settings.is_closed_by_peer = is_closed_by_peer;
    }

    /// Sets how to test a connection, or records that it has ended.
    pub fn set_close_probe(&mut self, conn: ConnId, probe: Option<CloseProbe>) {
        let probes = &mut self.settings.probes;
        probes.resize_with(probes.len().max(conn.0 as usize + 1), || None);
        probes[conn.0 as usize] = probe;
    }

    /// What the last `Received` consumed; resets it.
    pub fn take_consumed(&mut self) -> usize {
        core::mem::take(&mut self.consumed)
    }

    /// The length announced with [`Out::request_body`], if any; resets it.
    pub fn take_body_request(&mut self) -> Option<usize> {
        self.want.take()
    }

    /// Moves the requested actions to the end of `into`.
    pub fn take_actions(&mut self, into: &mut Vec<Action>) {
        into.append(&mut self.actions);
    }

    /// Whether any action waits.
    pub fn has_actions(&self) -> bool {
        !self.actions.is_empty() || self.settings.host.is_some()
    }

    /// Moves the connections with new output to the end of `into`; one may appear twice.
    pub fn take_touched(&mut self, into: &mut Vec<ConnId>) {
        into.append(&mut self.touched);
    }

    /// Moves the connections passed to [`Out::notify_when_drained`] to the end of `into`.
    pub fn take_drained(&mut self, into: &mut Vec<ConnId>) {
        into.append(&mut self.drained);
    }

    /// Takes the share requested with [`Out::more_work`], if any.
    pub fn take_more_work(&mut self) -> Option<u8> {
        self.more_work.take()
    }

    /// What replies wait for in the log file.
    pub fn log_wait(&self) -> LogWait {
        self.log_wait
    }

    /// Whether output is held until the end of the iteration.
    pub fn holds_writes(&self) -> bool {
        self.hold
    }

    /// Whether a connection outlives the end of its input.
    pub fn keeps_half_open(&self) -> bool {
        self.settings.half_open
    }

    /// Whether `conn` is to be written before unmarked ones.
    pub fn is_first(&self, conn: ConnId) -> bool {
        self.first.contains(&conn)
    }

    /// The values up to which numbered barriers are open.
    pub fn opened(&self) -> OpenBarriers {
        self.opened
    }

    /// The queue of `conn`, with the pool its emptied buffers go to.
    pub fn output_of(&mut self, conn: ConnId) -> (&mut Output, &mut Vec<Vec<u8>>) {
        self.output(conn);
        (&mut self.outputs[conn.0 as usize], &mut self.pool)
    }

    /// Discards all state of a closed connection.
    pub fn forget(&mut self, conn: ConnId) {
        let (output, pool) = self.output_of(conn);
        output.clear(pool);
        self.first.retain(|c| *c != conn);
        self.drained.retain(|c| *c != conn);
    }

    /// Sets what [`Out::time_slice`] returns, to at most a second. Initially there is no limit.
    #[inline]
    pub fn set_time_slice(&mut self, span: Span) {
        self.time_slice = span.0 * self.ticks_per_second() / Span::secs(1).0;
    }

    /// Sets virtual time, for a driver whose stopwatch is virtual.
    pub fn set_virtual_ticks(&mut self, nanos: u64) {
        if let Stopwatch::Virtual(now) = &mut self.stopwatch {
            *now = (*now).max(nanos);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    #[test]
    fn splices_land_at_their_places() {
        let mut out = Out::new(Stopwatch::Virtual(0));
        let conn = ConnId(3);
        out.queue(conn, b"old ");
        let mut buffer = out.take_reply(conn);
        let before = buffer.len();
        buffer.extend_from_slice(b"$3\r\n\r\n$2\r\n\r\n:1\r\n");
        let mut splices = vec![
            Splice { at: before + 4, bytes: Arc::from(&b"abc"[..]), range: 0..3 },
            Splice { at: before + 10, bytes: Arc::from(&b"xyz"[..]), range: 1..3 },
        ];
        out.put_spliced(conn, buffer, before, &mut splices);
        let (output, _) = out.output_of(conn);
        let all: Vec<u8> = output.writable().flatten().copied().collect();
        assert_eq!(all, b"old $3\r\nabc\r\n$2\r\nyz\r\n:1\r\n");
        assert_eq!(output.queued(), all.len());
    }
}
