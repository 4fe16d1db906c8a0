//! A simulated process: one state machine with its connections, inbox and event loop.

use crate::core::{Core, SimEvent};
use crate::disk::OpenFiles;
use crate::file_queues::FileQueues;
use crate::network::StreamId;
use crate::world::HostId;
use machine::{
    Address, AnyMessage, ChildStatus, CloseReason, ConnId, Event, FileError, FileOutput, Machine,
    NetError, Now, OpenBarriers, Out, Peer, ProcessMetrics, Signal, Stopwatch, Ticket, Token,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, SocketAddr};

/// Makes a machine from a seed, at the start and at each restart.
pub(crate) type Factory = Box<dyn FnMut(u64) -> Box<dyn Machine>>;

/// Fixed cost of an event-loop iteration, in nanoseconds.
const TURN: u64 = 2_000;
/// How long one unit of background work takes.
const UNIT: u64 = 2_000;
const METRICS_INTERVAL: u64 = 1_000_000_000;

/// An event waiting in a process's inbox.
pub(crate) enum Incoming {
    Started,
    Metrics,
    Accepted(ConnId, Token, Peer),
    Connected(ConnId, Token, Peer),
    ConnectFailed(Token, NetError),
    /// Something about a connection changed.
    Ready(ConnId),
    Listening(Token, SocketAddr),
    ListenFailed(Token, NetError),
    Resolved(Token, Vec<IpAddr>),
    FileDone(Ticket, Result<FileOutput, FileError>),
    /// The job runs only now, so that it keeps what it shares with its state machine until its end.
    JobDone(Ticket, machine::Job),
    Program(Ticket, ChildStatus),
    Message(Address, AnyMessage),
    Signal(Signal),
    Drained(ConnId),
    Finished(ConnId),
    Closed(ConnId, CloseReason),
}

/// A process's view of its end of a stream.
#[derive(Default)]
pub(crate) struct Conn {
    pub(crate) stream: StreamId,
    pub(crate) side: usize,
    /// Received and not consumed.
    pub(crate) rest: Vec<u8>,
    /// An announced body and its length.
    pub(crate) body: Option<(Vec<u8>, usize)>,
    /// The machine knows of it.
    pub(crate) announced: bool,
    pub(crate) paused: bool,
    /// The end of input was read, and reads have not been resumed since.
    pub(crate) at_eof: bool,
    pub(crate) offer: bool,
    /// Stands in the inbox as ready.
    pub(crate) queued: bool,
    pub(crate) tell_drained: bool,
    pub(crate) gated: bool,
    pub(crate) closing: bool,
    /// The peer's EOF has made it `closing`, and not the state machine.
    pub(crate) is_closed_by_peer: bool,
    /// The tunnel that it is in, if this process has started that.
    pub(crate) tunnel: Option<Token>,
}

/// How a process ends, other than by a kill between event-loop iterations.
#[derive(Default)]
pub(crate) struct Termination {
    /// It has asked to exit, with this status.
    pub(crate) exit: Option<i32>,
    /// It will be killed in mid-turn, after so many more writes to streams.
    pub(crate) after_writes: Option<u64>,
}

/// The event-loop iterations scheduled for a process.
#[derive(Default)]
struct Turns {
    /// When the next one is due.
    next: Option<u64>,
    /// A later one. A deadline outlasts many turns, and is not queued again after each.
    later: Option<u64>,
}

pub(crate) struct Process {
    pub(crate) id: u32,
    /// Incremented on restart, so that events for an earlier incarnation are dropped.
    pub(crate) incarnation: u32,
    /// When the last job ends on the thread for usual jobs, and on that for awaited ones.
    pub(crate) jobs_done: [u64; 2],
    pub(crate) host: HostId,
    pub(crate) factory: Factory,
    pub(crate) machine: Option<Box<dyn Machine>>,
    pub(crate) out: Out,
    pub(crate) now: Now,
    pub(crate) conns: Vec<Option<Conn>>,
    pub(crate) free: Vec<ConnId>,
    pub(crate) over: Vec<ConnId>,
    /// Where each tunnel that it has started leads.
    pub(crate) tunnels: BTreeMap<Token, SocketAddr>,
    pub(crate) inbox: VecDeque<Incoming>,
    pub(crate) paused: bool,
    pub(crate) end: Termination,
    turns: Turns,
    /// Not before this: the last turn takes its time.
    busy_until: u64,
    pub(crate) opens: OpenFiles,
    pub(crate) file_queues: FileQueues,
    pub(crate) unfinished: BTreeSet<Ticket>,
    pub(crate) gated: Vec<ConnId>,
    pub(crate) gates_moved: bool,
    pub(crate) opened: OpenBarriers,
    pub(crate) touched: Vec<ConnId>,
    pub(crate) metrics: ProcessMetrics,
}

impl Process {
    pub(crate) fn new(id: u32, host: HostId, factory: Factory) -> Self {
        Process {
            id,
            incarnation: 0,
            jobs_done: [0; 2],
            host,
            factory,
            machine: None,
            out: Out::new(Stopwatch::Virtual(0)),
            now: Now::default(),
            conns: Vec::new(),
            free: Vec::new(),
            over: Vec::new(),
            tunnels: BTreeMap::new(),
            inbox: VecDeque::new(),
            paused: false,
            end: Termination::default(),
            turns: Turns::default(),
            busy_until: 0,
            opens: OpenFiles::new(),
            file_queues: FileQueues::default(),
            unfinished: BTreeSet::new(),
            gated: Vec::new(),
            gates_moved: false,
            opened: OpenBarriers::default(),
            touched: Vec::new(),
            metrics: ProcessMetrics {
                pid: id + 1,
                os: "Simulated".into(),
                ..ProcessMetrics::default()
            },
        }
    }

    /// Starts a new incarnation with a new state machine.
    pub(crate) fn start(&mut self, core: &mut Core) {
        let factory = std::mem::replace(&mut self.factory, Box::new(|_| unreachable!()));
        let life = self.incarnation + 1;
        *self = Process::new(self.id, self.host, factory);
        self.incarnation = life;
        self.machine = Some((self.factory)(core.rng.next_u64()));
        self.inbox.extend([Incoming::Started, Incoming::Metrics]);
        self.wake(core);
    }

    /// Queues an event and wakes the process.
    pub(crate) fn receive(&mut self, what: Incoming, core: &mut Core) {
        if self.machine.is_some() {
            self.inbox.push_back(what);
            self.wake(core);
        }
    }

    /// Something about a connection changed.
    pub(crate) fn ready(&mut self, id: ConnId, core: &mut Core) {
        if let Some(conn) = self.conn(id)
            && !std::mem::replace(&mut conn.queued, true)
        {
            self.receive(Incoming::Ready(id), core);
        }
    }

    /// Schedules an event-loop iteration as soon as possible.
    pub(crate) fn wake(&mut self, core: &mut Core) {
        self.turn_by(core.time, core);
    }

    fn turn_by(&mut self, at: u64, core: &mut Core) {
        let at = at.max(self.busy_until).max(core.time);
        if self.turns.next.is_some_and(|due| due <= at) {
            return;
        }
        let queued = at > core.time && self.turns.later == Some(at);
        self.turns.later = self.turns.next.replace(at).or(self.turns.later);
        if !queued {
            core.schedule(at, SimEvent::Turn { process: self.id, life: self.incarnation });
        }
    }

    /// Runs an event-loop iteration, if one is due.
    pub(crate) fn turn(&mut self, core: &mut Core) {
        if self.turns.next != Some(core.time) || self.paused || self.machine.is_none() {
            return;
        }
        self.turns.next = None;
        self.now = core.now(self.host);
        self.out.set_virtual_ticks(core.time);
        self.out.set_time_slice(core.time_slice);
        let start = self.out.ticks();
        let input = self.intake(core);
        let units = match self.out.take_more_work() {
            Some(_) => core.rng.between(1, 64) as u32,
            None => 0,
        };
        self.call(Event::TurnEnd { units }, core);
        self.emit(core);
        self.free.append(&mut self.over);
        if let Some(status) = self.end.exit {
            core.record(Some(self.host), format!("machine {} exits with {status}", self.id));
            self.finish_files(core);
            self.die(core);
            return;
        }
        let spent = self.out.ticks() - start;
        let work = TURN + spent + input as u64 / 2 + u64::from(units) * UNIT;
        self.busy_until = self.busy_until.max(core.time) + work;
        self.metrics.turns.record(machine::Span(self.busy_until - core.time));
        let more = self.out.take_more_work();
        if let Some(percent) = more {
            // Kept for the next turn's end.
            self.out.more_work(percent);
        }
        if more.is_some() || !self.inbox.is_empty() {
            self.wake(core);
        }
        if let Some(at) = self.machine.as_ref().and_then(|m| m.deadline()) {
            self.turn_by(core.hosts[self.host.0].clock.time_of(at), core);
        }
    }

    /// Does nothing for a while after this turn.
    pub(crate) fn stall(&mut self, nanos: u64, core: &Core) {
        self.busy_until = self.busy_until.max(core.time) + nanos;
    }

    /// Resumes a paused process.
    pub(crate) fn resume(&mut self, core: &mut Core) {
        self.paused = false;
        // The turn that fell into the pause was missed.
        self.turns.next = None;
        self.wake(core);
    }

    /// Passes one event to the state machine and executes the resulting actions.
    pub(crate) fn call(&mut self, event: Event<'_>, core: &mut Core) {
        let Some(machine) = &mut self.machine else { return };
        machine.handle(self.now, event, &mut self.out);
        self.finish_call(core);
    }

    /// Executes the actions of a call, and writes its output unless that is held back.
    pub(crate) fn finish_call(&mut self, core: &mut Core) {
        self.perform_actions(core);
        if !self.out.holds_writes() {
            self.emit(core);
        }
    }

    pub(crate) fn conn(&mut self, id: ConnId) -> Option<&mut Conn> {
        self.conns.get_mut(id.0 as usize)?.as_mut()
    }

    /// Registers a new connection and returns its ID.
    pub(crate) fn add_conn(&mut self, stream: StreamId, side: usize) -> ConnId {
        let id = self.free.pop().unwrap_or_else(|| {
            self.conns.push(None);
            ConnId(self.conns.len() as u32 - 1)
        });
        self.conns[id.0 as usize] = Some(Conn { stream, side, ..Conn::default() });
        id
    }

    /// Closes a connection and queues the event that reports it.
    pub(crate) fn end(&mut self, id: ConnId, why: CloseReason, core: &mut Core) {
        let Some(conn) = self.conns.get_mut(id.0 as usize).and_then(Option::take) else { return };
        if conn.closing
            && let Some(stream) = core.network.streams.get_mut(&conn.stream)
        {
            // Unread input must not cost the peer our last bytes.
            stream.ends[conn.side].received.clear();
        }
        core.close_end(conn.stream, conn.side);
        let why = if conn.closing { CloseReason::Local } else { why };
        let why = if conn.is_closed_by_peer { CloseReason::Remote } else { why };
        self.inbox.push_back(Incoming::Closed(id, why));
    }

    /// Schedules the next delivery of process metrics.
    pub(crate) fn schedule_metrics(&self, core: &mut Core) {
        let (process, life) = (self.id, Some(self.incarnation));
        let what = SimEvent::Deliver { process, life, what: Incoming::Metrics };
        core.schedule(core.time + METRICS_INTERVAL, what);
    }

    /// The process is gone at once; its kernel closes what it had open.
    pub(crate) fn die(&mut self, core: &mut Core) {
        self.interrupt_log(core);
        self.machine = None;
        self.end.after_writes = None;
        self.incarnation += 1;
        self.inbox.clear();
        let id = self.id;
        core.network.listeners.retain(|_, (process, ..)| *process != id);
        core.hosts[self.host.0].disk.release(id, &mut self.opens);
        for conn in std::mem::take(&mut self.conns).into_iter().flatten() {
            core.close_end(conn.stream, conn.side);
        }
    }
}
