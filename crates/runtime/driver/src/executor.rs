//! A state machine with its connections and files, and the steps of an event-loop iteration.

use crate::accept::Listener;
use crate::clock::{Clock, monotonic, stopwatch};
use crate::conn::{Conns, Link, Reads};
use crate::connect::Race;
use crate::files::Files;
use crate::io_threads::IoThreads;
use crate::notifications::{Notification, Notifications, Notifier, notes};
use crate::offload::Offload;
use crate::options::{Allocator, LogSink, MetricsServer, Options};
use crate::read_batch::ReadBatch;
use crate::signals::Signals;
use crate::tls_conns::TlsConns;
use crate::tunnel::Tunnels;
use crate::work_budget::WorkBudget;
use crate::{Mailboxes, crash, memory_keeper, net, process_metrics, sys, title};
use machine::{
    Action, Address, CloseReason, ConnId, Event, HostSettings, Instant, Machine, NetError, Now,
    Out, Peer, ProcessMetrics, READ_BATCH, Span, TURN_CONNS, Ticket, Token, io_thread_files,
};
use mio::{Events, Registry, Waker};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// The first poll tokens of listeners and of tunnels. Lower ones are connection IDs.
pub(crate) const LISTENERS: usize = 1 << 32;
pub(crate) const TUNNELS: usize = 1 << 33;
const WAKER: mio::Token = mio::Token(usize::MAX - 1);
const SIGNALS: mio::Token = mio::Token(usize::MAX - 2);
/// Process metrics are due after the first span, and wake the driver after the second. A machine
/// with a timer of 100 ms thus needs no further wake-up for them.
const METRICS_PERIOD: [Span; 2] = [Span::millis(90), Span::millis(110)];
/// An iteration ends after reading for this long, so that replies do not wait for all ready
/// connections. The next iteration continues with them.
const LONG_TURN: Span = Span::micros(500);
/// The ready connections share this time, and a connection that is not ready yet waits for it. Each
/// gets a time slice within these bounds. A shorter one would be spent on system calls.
const ROUND: Span = Span::millis(8);
const TIME_SLICE: [Span; 2] = [Span::micros(30), Span::millis(2)];
/// While many connections are ready, the links to other servers are read in between, at this
/// interval. A proxy may have thousands of links, so each link adds to the interval.
const LINK_INTERVAL: Span = Span::millis(2);
const INTERVAL_PER_LINK: Span = Span::micros(50);

/// An event raised while another was being handled, and deferred.
pub(crate) enum DeferredEvent {
    Closed(ConnId, CloseReason),
    Drained(ConnId),
    Finished(ConnId),
    Listening(Token, Option<SocketAddr>),
    ListenFailed(Token, NetError),
    Connected(ConnId, Token, Peer),
    ConnectFailed(Token, NetError),
}

/// Socket settings from [`Options`], the listeners, and connections that are not established yet.
pub(crate) struct Sockets {
    /// That of the main thread's poller.
    pub(crate) registry: Registry,
    pub(crate) listeners: Vec<Option<Listener>>,
    pub(crate) keepalive: Option<Duration>,
    pub(crate) ends_silent_outgoing: bool,
    pub(crate) also_at: Vec<(IpAddr, bool)>,
    pub(crate) races: BTreeMap<Token, Race>,
    pub(crate) tls: TlsConns,
    pub(crate) tunnels: Tunnels,
    /// The buffers of the pipes that this driver has opened.
    pub(crate) pipes: Vec<crate::pipe::Buffers>,
    /// The HTTP servers of the metrics port, by listener.
    pub(crate) metrics_servers: BTreeMap<Token, Box<dyn Send>>,
}

/// The driver's callbacks into the rest of the program.
pub(crate) struct Callbacks {
    pub(crate) log: LogSink,
    pub(crate) log_style: Option<crate::LogStyle>,
    pub(crate) ready: Box<dyn FnMut() + Send>,
    pub(crate) serve_metrics: MetricsServer,
    pub(crate) memory: Option<Allocator>,
}

/// What an iteration still has to do. The lists hold connections unless noted.
#[derive(Default)]
pub(crate) struct Pending {
    /// To be read, in this order.
    pub(crate) ready: VecDeque<ConnId>,
    /// With new output.
    pub(crate) touched: Vec<ConnId>,
    /// With output left after reaching this iteration's write limit.
    pub(crate) unwritten: Vec<ConnId>,
    /// With output behind a closed barrier.
    pub(crate) gated: Vec<ConnId>,
    /// Waiting for `Event::Drained`.
    pub(crate) awaiting_drain: Vec<ConnId>,
    /// When the connections that are being closed after their output are checked, if there are any.
    pub(crate) linger_check: Option<Instant>,
    /// When the connections that end if their peer is silent are checked, if there are any.
    pub(crate) silence_check: Option<Instant>,
    /// Events for the state machine.
    pub(crate) later: VecDeque<DeferredEvent>,
    /// Actions of the state machine.
    pub(crate) actions: Vec<Action>,
}

/// The state of the output barriers.
#[derive(Default)]
pub(crate) struct Barriers {
    /// File operations that have not succeeded, so their barriers are closed.
    pub(crate) unfinished: BTreeSet<Ticket>,
    /// One may have opened since output was last written.
    pub(crate) gates_moved: bool,
    pub(crate) opened: machine::OpenBarriers,
}

/// The clock, and the driver's own timers.
struct Schedule {
    clock: Clock,
    /// When the main thread wakes by itself.
    wakes_at: Instant,
    /// When the process metrics were last measured.
    measured_at: Instant,
    /// The earliest time for [`Executor::read_links`].
    links_due: Instant,
    measures_process: bool,
    background: WorkBudget,
}

/// Event sources other than sockets and timers.
pub(crate) struct Services {
    pub(crate) files: Files,
    pub(crate) offload: Offload,
    pub(crate) mailboxes: Mailboxes,
    pub(crate) address: Address,
    /// Wakes the main thread.
    pub(crate) notifier: Notifier,
    notes: Notifications,
    signals: Option<Signals>,
}

/// A state machine and all that it uses, except the sockets on I/O threads. One thread at a time
/// has it.
pub(crate) struct Executor<M: Machine> {
    pub(crate) machine: M,
    pub(crate) out: Out,
    pub(crate) now: Now,
    schedule: Schedule,
    pub(crate) threads: IoThreads,
    pub(crate) conns: Conns,
    /// Input that has been read but not yet delivered.
    pub(crate) round: ReadBatch,
    pub(crate) pending: Pending,
    pub(crate) barriers: Barriers,
    pub(crate) services: Services,
    pub(crate) callbacks: Callbacks,
    pub(crate) metrics: ProcessMetrics,
    pub(crate) sockets: Sockets,
    /// The settings that were applied last.
    host: Option<HostSettings>,
    pub(crate) exit: Option<i32>,
}

impl<M: Machine> Executor<M> {
    pub(crate) fn new(machine: M, options: Options, registry: Registry) -> io::Result<Self> {
        let (notifier, notes) = notes(Waker::new(&registry, WAKER)?);
        let signals = options.signals.then(|| Signals::new(&registry, SIGNALS)).transpose()?;
        options.mailboxes.open(options.address, notifier.clone());
        let mut out = Out::new(stopwatch());
        out.set_memory(options.memory.map(|allocator| allocator.allocated));
        out.set_socket_probe(sys::is_closed_by_peer);
        if let Some(allocator) = options.memory {
            out.set_thread_cache_switch(allocator.set_thread_cache);
        }
        Ok(Executor {
            machine,
            out,
            now: Now::default(),
            schedule: Schedule {
                clock: Clock::new(),
                wakes_at: Instant(0),
                measured_at: Instant(0),
                links_due: Instant(0),
                measures_process: options.measures_process,
                background: WorkBudget::new(),
            },
            threads: IoThreads::new(options.io_threads),
            conns: Conns::default(),
            round: ReadBatch::default(),
            pending: Pending::default(),
            barriers: Barriers::default(),
            services: Services {
                files: Files::new(options.dir, notifier.clone())?,
                offload: Offload::new(notifier.clone(), options.children)?,
                mailboxes: options.mailboxes,
                address: options.address,
                notifier: notifier.clone(),
                notes,
                signals,
            },
            callbacks: Callbacks {
                log: options.log,
                log_style: options.log_style,
                ready: options.ready,
                serve_metrics: options.serve_metrics,
                memory: options.memory,
            },
            metrics: process_metrics::constants(),
            sockets: Sockets {
                registry,
                listeners: Vec::new(),
                keepalive: Some(net::DEFAULT_KEEPALIVE),
                ends_silent_outgoing: options.ends_silent_outgoing,
                also_at: options.extra_bind,
                races: BTreeMap::new(),
                pipes: Vec::new(),
                tunnels: Tunnels::default(),
                metrics_servers: BTreeMap::new(),
                tls: TlsConns::new(options.tls, notifier, options.max_connections),
            },
            host: None,
            exit: None,
        })
    }

    /// Runs the first iteration.
    pub(crate) fn start(&mut self) {
        self.begin_turn();
        self.call(Event::Started);
        self.send_process_metrics();
        self.end_turn(true);
    }

    /// Runs an iteration on the main thread.
    #[inline]
    pub(crate) fn iterate(&mut self, events: &Events) {
        self.begin_turn();
        let busy = self.intake(events);
        self.end_turn(busy);
    }

    /// Completes the last writes and the pending file operations.
    pub(crate) fn finish(&mut self) {
        while self.sockets.tunnels.has_new_output() {
            self.flush_tunnels();
        }
        self.threads.stop();
        self.services.files.finish();
        memory_keeper::end();
    }

    #[inline]
    pub(crate) fn begin_turn(&mut self) {
        self.now = self.schedule.clock.read();
        self.round.since = self.now.mono;
    }

    /// Delivers one event and processes the resulting actions and output.
    pub(crate) fn call(&mut self, event: Event<'_>) {
        self.machine.handle(self.now, event, &mut self.out);
        self.after_call();
    }

    /// Processes the actions and output of the last call.
    #[inline]
    pub(crate) fn after_call(&mut self) {
        self.perform_actions();
        self.answer();
        self.threads.send_commands();
    }

    /// Writes queued output, unless it is held until the end of the iteration.
    #[inline]
    pub(crate) fn answer(&mut self) {
        if !self.out.holds_writes() {
            self.flush_touched();
        }
    }

    /// How long the main thread may sleep.
    pub(crate) fn poll_timeout(&mut self) -> Duration {
        self.schedule.wakes_at = self.next_iteration();
        match self.schedule.wakes_at {
            Instant(0) => Duration::ZERO,
            // The poll rounds up to its own unit, so it never returns just before the deadline.
            until => Duration::from_nanos(until.since(monotonic()).0),
        }
    }

    /// Whether an I/O thread has left work that cannot wait for the main thread's timer.
    pub(crate) fn needs_main_thread(&mut self) -> bool {
        let is_early = self.next_iteration() < self.schedule.wakes_at;
        if is_early {
            self.schedule.wakes_at = Instant(0);
        }
        is_early
    }

    /// When the main thread has to run even without an event.
    fn next_iteration(&self) -> Instant {
        let at_once = !self.pending.ready.is_empty()
            || !self.pending.later.is_empty()
            || !self.pending.unwritten.is_empty()
            || !self.sockets.tls.finished.is_empty()
            || self.sockets.tunnels.has_work()
            || self.conns.has_deferred_closes()
            || self.schedule.background.is_wanted()
            || self.threads.has_work()
            || self.exit.is_some();
        if at_once {
            return Instant(0);
        }
        let mut until = self.schedule.measured_at + METRICS_PERIOD[1];
        if let Some(deadline) = self.machine.deadline().filter(|_| !self.threads.is_syncing()) {
            until = until.min(deadline);
        }
        until = self.pending.linger_check.map_or(until, |at| until.min(at));
        until = self.pending.silence_check.map_or(until, |at| until.min(at));
        for listener in self.sockets.listeners.iter().flatten() {
            until = listener.retry.map_or(until, |at| until.min(at));
        }
        self.sockets.races.values().filter_map(|race| race.next).fold(until, Instant::min)
    }

    /// Delivers everything that is ready. Returns whether there was anything.
    fn intake(&mut self, events: &Events) -> bool {
        let unfinished = self.pending.ready.len();
        let mut busy = !events.is_empty() || unfinished > 0;
        if self.services.notes.has_lazy() {
            self.take_notes();
        }
        for event in events {
            match event.token() {
                mio::Token(id) if id < LISTENERS => self.conn_event(ConnId(id as u32), event),
                WAKER => self.take_notes(),
                SIGNALS => self.take_signals(),
                mio::Token(key) if key >= TUNNELS => self.tunnel_event(key - TUNNELS, event),
                mio::Token(listener) => self.accept(listener - LISTENERS),
            }
        }
        if !self.sockets.tunnels.is_empty() {
            self.read_tunnels();
        }
        if !self.threads.queue.is_empty() {
            busy = true;
            self.run_batches();
        }
        if unfinished > READ_BATCH && unfinished < self.pending.ready.len() {
            // The connections that have just had a turn go last.
            self.pending.ready.rotate_left(unfinished);
        }
        self.read_ready();
        self.move_misplaced();
        for id in std::mem::take(&mut self.pending.unwritten) {
            busy = true;
            self.write_again(id);
        }
        busy | self.take_timed()
    }

    /// Reads each ready connection once, over as many iterations as needed.
    pub(crate) fn read_ready(&mut self) {
        self.round.since = monotonic();
        self.schedule.links_due = self.schedule.links_due.max(self.round.since + LINK_INTERVAL);
        let mut left = self.pending.ready.len();
        let share = Span(ROUND.0 / left.max(1) as u64);
        self.out.set_time_slice(share.clamp(TIME_SLICE[0], TIME_SLICE[1]));
        while left > 0 || !self.is_batch_delivered() {
            if self.is_batch_delivered() {
                left -= self.read_batch(left);
            }
            self.deliver_batch();
            if (left > 0 || !self.is_batch_delivered()) && self.is_long_turn() {
                self.end_turn(true);
                if self.exit.is_some() {
                    return;
                }
                self.begin_turn();
                if self.schedule.links_due <= self.now.mono && self.is_batch_delivered() {
                    self.read_links();
                }
            }
        }
    }

    /// Reads the outgoing connections, those of replicas, and the results of other threads. If they
    /// waited for thousands of clients, the network or the disk would seem slow.
    #[cold]
    fn read_links(&mut self) {
        // With I/O threads, the main thread polls between their batches.
        if !self.threads.is_empty() {
            return;
        }
        self.take_notes();
        let links = self.conns.select(|id, conn| conn.is_outgoing() || self.out.is_first(id));
        let interval = Span(LINK_INTERVAL.0 + INTERVAL_PER_LINK.0 * links.len() as u64);
        for id in links {
            self.read(id);
            self.deliver_batch();
        }
        self.schedule.links_due = monotonic() + interval;
    }

    /// Whether this iteration has used up its reading time.
    #[inline]
    pub(crate) fn is_long_turn(&self) -> bool {
        monotonic().since(self.round.since) > LONG_TURN
    }

    #[inline]
    fn conn_event(&mut self, id: ConnId, event: &mio::event::Event) {
        let Some(conn) = self.conns.get(id) else { return };
        if conn.is_connecting() && !self.connected(id) {
            return;
        }
        // The event may be from before the connection moved to an I/O thread.
        let Some(conn) = self.conns.get(id).filter(|conn| !conn.is_threaded()) else { return };
        conn.ending |= net::is_ending(event);
        let readable = event.is_readable() || conn.ending;
        if event.is_writable() || conn.ending {
            self.unblock(id);
        }
        if readable {
            self.read_again(id);
        }
    }

    fn take_notes(&mut self) {
        self.services.notes.collect_pending();
        while let Some(note) = self.services.notes.take() {
            match note {
                Notification::FileDone(ticket, result) => {
                    if result.is_ok() {
                        self.barriers.unfinished.remove(&ticket);
                        self.barriers.gates_moved = true;
                    }
                    self.call(Event::FileDone { ticket, result });
                }
                Notification::JobDone(ticket, result) => {
                    self.call(Event::JobDone { ticket, result })
                }
                Notification::Resolved(token, addresses) => {
                    self.call(Event::Resolved { token, addresses: &addresses });
                }
                Notification::Program(ticket, course) => {
                    self.call(Event::Program { ticket, course })
                }
                Notification::Message(from, message) => self.call(Event::Message { from, message }),
                Notification::Status(detail, answer) => {
                    let status = self.machine.status(self.now, detail, &mut self.out);
                    answer(&status, &self.metrics);
                    self.after_call();
                }
                Notification::Pipe(pipe, peer) => self.accept_pipe(pipe, &peer),
                Notification::Handshake(outcome) => self.sockets.tls.finished.push_back(*outcome),
            }
        }
    }

    fn take_signals(&mut self) {
        let Some(mut signals) = self.services.signals.take() else { return };
        for signal in signals.take() {
            self.call(Event::Signal(signal));
        }
        self.services.signals = Some(signals);
    }

    /// Delivers timer and deferred events. Returns whether there were any.
    fn take_timed(&mut self) -> bool {
        let mut busy = !self.pending.later.is_empty();
        for index in 0..self.sockets.listeners.len() {
            let retry = self.sockets.listeners[index].as_ref().and_then(|l| l.retry);
            if retry.is_some_and(|at| at <= self.now.mono) {
                busy = true;
                self.accept(index);
            }
        }
        if !self.sockets.tls.finished.is_empty() {
            busy = true;
            self.deliver_handshakes();
        }
        if !self.sockets.races.is_empty() {
            self.advance_races();
        }
        if self.pending.linger_check.is_some_and(|at| at <= self.now.mono) {
            self.end_lingering();
        }
        if self.pending.silence_check.is_some_and(|at| at <= self.now.mono) {
            self.end_silent();
        }
        if self.conns.has_deferred_closes() {
            busy = true;
            self.run_deferred_closes();
        }
        if self.schedule.measured_at + METRICS_PERIOD[0] <= self.now.mono {
            self.send_process_metrics();
        }
        self.deliver_deferred();
        // After all input, so that a peer whose message arrived in this iteration does not time
        // out.
        let due = self.machine.deadline().filter(|at| *at <= self.now.mono);
        if due.is_some_and(|due| self.threads.may_run_timer(due, self.now.mono)) {
            busy = true;
            self.call(Event::Wake);
            self.deliver_deferred();
        }
        busy
    }

    /// Performs deferred closes.
    #[cold]
    fn run_deferred_closes(&mut self) {
        for _ in 0..TURN_CONNS {
            let Some((id, dropped)) = self.conns.next_deferred_close() else { return };
            if dropped {
                self.end(id, CloseReason::Local);
            } else {
                // Deliver its remaining input first.
                self.read(id);
                self.deliver_batch();
            }
        }
    }

    /// Delivers deferred events. Events that these cause wait for the next pass.
    pub(crate) fn deliver_deferred(&mut self) {
        for _ in 0..self.pending.later.len() {
            let Some(later) = self.pending.later.pop_front() else { return };
            match later {
                DeferredEvent::Closed(..) if self.conns.reached_close_limit() => {
                    self.pending.later.push_back(later)
                }
                DeferredEvent::Closed(conn, why) => {
                    self.call(Event::Closed { conn, why });
                    self.out.forget(conn);
                    self.conns.retire(conn);
                }
                DeferredEvent::Drained(conn) => {
                    if self.conns.get(conn).is_some_and(|conn| !conn.dropped) {
                        self.call(Event::Drained { conn });
                    }
                }
                DeferredEvent::Finished(conn) => {
                    // If reads were resumed meanwhile, the unconsumed bytes come first.
                    let open = self.conns.get(conn).filter(|conn| conn.closing.is_none());
                    if let Some(open) = open.filter(|conn| conn.reads == Reads::AtEof) {
                        open.reads = Reads::Paused;
                        self.call(Event::HalfClosed { conn });
                    }
                }
                DeferredEvent::Listening(token, address) => {
                    self.call(Event::Listening { token, address })
                }
                DeferredEvent::ListenFailed(token, why) => {
                    self.call(Event::ListenFailed { token, why })
                }
                DeferredEvent::Connected(conn, token, peer) => {
                    if let Some(open) = self.conns.get(conn) {
                        open.reads = Reads::On;
                        self.read_again(conn);
                        self.call(Event::Connected { conn, token, peer: &peer });
                    }
                }
                DeferredEvent::ConnectFailed(token, why) => {
                    self.call(Event::ConnectFailed { token, why })
                }
            }
        }
    }

    fn send_process_metrics(&mut self) {
        self.schedule.measured_at = self.now.mono;
        self.services.offload.programs.reap_orphans();
        if !self.schedule.measures_process {
            return;
        }
        process_metrics::measure(&mut self.metrics, self.callbacks.memory);
        self.threads.measure(&mut self.metrics.io_threads);
        memory_keeper::keep(self.metrics.memory_resident);
        if self.metrics.should_purge() {
            crate::allocator::purge_soon();
        }
        let metrics = std::mem::take(&mut self.metrics);
        self.machine.handle(self.now, Event::ProcessMetrics(&metrics), &mut self.out);
        self.metrics = metrics;
        self.after_call();
    }

    pub(crate) fn end_turn(&mut self, busy: bool) {
        self.schedule.background.ask(self.out.take_more_work());
        let began = self.now.mono;
        // A process that was paused mid-iteration must notice before its replies are sent.
        self.now = self.schedule.clock.read();
        let before = self.now.mono;
        let units = self.schedule.background.grant(busy, before.since(began));
        self.call(Event::TurnEnd { units });
        let after = if units > 0 { monotonic() } else { before };
        self.schedule.background.took(before, after);
        self.schedule.background.ask(self.out.take_more_work());
        self.flush_turn();
        self.threads.send_commands();
        self.conns.recycle();
        self.metrics.turns.record(monotonic().since(began));
    }

    /// Applies the state machine's process settings, as far as the OS allows.
    pub(crate) fn apply_host_settings(&mut self, settings: HostSettings) {
        if self.host.replace(settings.clone()).as_ref() == Some(&settings) {
            return;
        }
        self.sockets.keepalive = settings.keepalive.map(|idle| Duration::from_nanos(idle.0));
        self.sockets.tls.max_connections = settings.connections as usize;
        if let Some(style) = &self.callbacks.log_style {
            style.set_format(settings.log_format);
        }
        let _ = crash::report(settings.crash_log);
        if let Some(text) = settings.title {
            title::show(&text);
        }
        self.reserve_files(self.threads.len());
    }

    /// Raises the open-file limit for the connections and this many I/O threads.
    pub(crate) fn reserve_files(&self, threads: usize) {
        let connections = self.sockets.tls.max_connections as u64;
        let _ = sys::raise_open_files(connections + sys::SPARE_FILES + io_thread_files(threads));
    }

    /// Closes a connection; `Event::Closed` follows later in the iteration.
    pub(crate) fn end(&mut self, id: ConnId, why: CloseReason) {
        let Some(mut conn) = self.conns.remove(id) else { return };
        self.out.set_close_probe(id, None);
        let local = conn.closing.is_some();
        match &mut conn.link {
            Link::Local(stream) if local => stream.discard_input(),
            Link::Local(_) => {}
            Link::Threaded(link) => self.close_threaded(id, link),
        }
        let why = if local { CloseReason::Local } else { why };
        let why = if conn.is_closed_by_peer { CloseReason::Remote } else { why };
        self.pending.later.push_back(DeferredEvent::Closed(id, why));
    }
}
