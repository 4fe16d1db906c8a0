//! The interface between protocol logic and I/O.
//!
//! Every protocol participant (a node, its cluster bus, a Sentinel, a proxy) is a [`Machine`]: a
//! state machine without I/O, threads, clocks or randomness of its own. A *driver* owns the
//! sockets, files and clocks, delivers [`Event`]s, and performs what the state machine requests in
//! [`Out`]. The crate `driver` is the one for a real system, and `sim` the one for virtual time.
//!
//! # Event-loop iterations
//!
//! In one iteration (a "turn" in identifiers) the driver delivers everything that is ready, one
//! [`Event`] per call, and then [`Event::TurnEnd`]; a long iteration is split by an extra
//! `TurnEnd`. After each call it takes the requested actions from `Out`. Output is written soon
//! after the call, unless [`Out::hold_writes`] is on. Then it is written at the end of the
//! iteration, starting with the connections marked by [`Out::set_first`] (replica links).
//!
//! The driver may read up to [`READ_BATCH`] connections before it delivers their input. The state
//! machine previews the batch ([`Machine::prefetch`]) and flags slow inputs, so that earlier
//! replies do not wait for them.
//!
//! A driver with I/O threads calls the state machine from several threads, one at a time. The
//! output that such a thread has taken counts as written, like that in a socket's buffer.
//!
//! # Driver guarantees
//!
//! 1. A connection's bytes arrive in order, at most [`TURN_INPUT`] per iteration.
//! 2. Bytes not covered by [`Out::consumed`] are delivered again, before new ones.
//! 3. After an error or hang-up, every readable byte is delivered before [`Event::Closed`].
//! 4. `Closed` arrives exactly once per connection, even if the state machine closed it. A
//!    [`ConnId`] is not reused before then.
//! 5. Operations on one file complete in request order.
//! 6. Within an iteration, marked connections are written before the others.
//! 7. `now` is refreshed for `TurnEnd` and never goes back. A call follows soon after
//!    [`Machine::deadline`], but after the input received by then, so that a peer whose message is
//!    waiting does not time out.
//! 8. An iteration accepts at most [`TURN_CONNS`] connections per listener and reports at most as
//!    many closes; the rest wait for later iterations.
//! 9. A TLS connection is reported after its handshake and then behaves like any other. Byte
//!    counts refer to plaintext.
//! 10. A connection in a tunnel ([`Action::StartTunnel`]) behaves like any other too. Its output
//!     counts as written when the tunnel has taken it, and leaves at the end of the iteration.
//!
//! # State machine obligations
//!
//! 1. Calls are short: long work is split into units and continued at [`Event::TurnEnd`].
//! 2. Decisions depend on time only through `now`. [`Out::ticks`] is for reporting, and for leaving
//!    input to a later iteration when [`Out::time_slice`] has passed.
//! 3. A [`ConnId`] is forgotten at `Closed`.
#![no_std]
#![forbid(unsafe_code)]
extern crate alloc;

mod action;
#[cfg(feature = "conformance")]
pub mod conformance;
mod event;
mod log_format;
mod out;
mod output;
mod parser;
mod private_address;
mod rng;
mod status;
mod time;
mod tls;

use alloc::boxed::Box;

pub use action::{
    Action, Address, AnyMessage, Crash, FileId, FileOp, Job, Level, ListenOn, LogWait, OpenMode,
    SocketOption, Ticket, TlsMode, Token,
};
pub use event::{
    Capacity, ChildStatus, CloseReason, ConnId, CpuTime, Event, FileError, FileErrorKind,
    FileOutput, IoThreadMetrics, NetError, Peer, ProcessMetrics, Signal, TurnStats,
    io_thread_files,
};
pub use log_format::{LineFormat, LogFormat, TimestampFormat};
pub use out::{CloseProbe, HostSettings, MemoryGauge, Out, Splice, Stopwatch};
pub use output::{OpenBarriers, Output, OutputBarrier, SharedOrigin};
pub use parser::{Parsed, Parser};
pub use private_address::is_private_address;
pub use rng::{Rng, random_id};
pub use status::{Detail, Status};
pub use time::{Instant, Now, Span, UnixMicros};
pub use tls::{
    CertificateInfo, ClientAuth, ClientCertificate, TlsIdentity, TlsInfo, TlsLoaded, TlsSettings,
};

/// Maximum input delivered per connection and iteration, in bytes.
pub const TURN_INPUT: usize = 64 * 1024;

/// Maximum number of connections that are read and delivered as one batch.
pub const READ_BATCH: usize = 16;

/// Maximum accepts per listener, and maximum closes, in one iteration. Each costs several system
/// calls.
pub const TURN_CONNS: usize = 32;

/// A protocol state machine. The crate documentation describes the order of calls.
pub trait Machine {
    /// Handles one event and records the resulting output and actions in `out`.
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out);

    /// Previews the input of the next calls so that memory can be prefetched. The preview may be
    /// skipped or inaccurate and must have no visible effect. Returns a bit mask (lowest bit first)
    /// of the inputs that may be slow; replies to earlier inputs are written before them.
    fn prefetch(&self, inputs: &[(ConnId, &[u8])]) -> u32 {
        let _ = inputs;
        0
    }

    /// A parser for the input that I/O threads read, if the machine can use one.
    fn parser(&self) -> Option<Box<dyn Parser>> {
        None
    }

    /// Like [`Machine::prefetch`], for inputs that one of the machine's parsers has seen.
    fn prefetch_parsed(&self, inputs: &[(ConnId, &[u8])], parser: &dyn Parser) -> u32 {
        let _ = parser;
        self.prefetch(inputs)
    }

    /// Handles [`Event::Received`] for bytes that one of the machine's parsers has seen.
    fn receive_parsed(
        &mut self,
        now: Now,
        (conn, bytes): (ConnId, &[u8]),
        parsed: Parsed<'_>,
        out: &mut Out,
    ) {
        let _ = parsed;
        self.handle(now, Event::Received { conn, bytes }, out);
    }

    /// Describes the machine for its metrics port. The driver calls this between events, and only
    /// when another thread asks. It must have no effect that a client or peer can see.
    fn status(&mut self, now: Now, detail: Detail, out: &mut Out) -> Status {
        let _ = (now, detail, out);
        Status::default()
    }

    /// The latest time at which to deliver [`Event::Wake`], if any. Must be O(1): the driver calls
    /// it after every iteration.
    fn deadline(&self) -> Option<Instant>;
}

impl<M: Machine + ?Sized> Machine for Box<M> {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        (**self).handle(now, event, out);
    }

    fn prefetch(&self, inputs: &[(ConnId, &[u8])]) -> u32 {
        (**self).prefetch(inputs)
    }

    fn parser(&self) -> Option<Box<dyn Parser>> {
        (**self).parser()
    }

    fn prefetch_parsed(&self, inputs: &[(ConnId, &[u8])], parser: &dyn Parser) -> u32 {
        (**self).prefetch_parsed(inputs, parser)
    }

    fn receive_parsed(
        &mut self,
        now: Now,
        input: (ConnId, &[u8]),
        parsed: Parsed<'_>,
        out: &mut Out,
    ) {
        (**self).receive_parsed(now, input, parsed, out);
    }

    fn status(&mut self, now: Now, detail: Detail, out: &mut Out) -> Status {
        (**self).status(now, detail, out)
    }

    fn deadline(&self) -> Option<Instant> {
        (**self).deadline()
    }
}
