//! The actions that a state machine requests from its driver, other than writing bytes.

use crate::{ConnId, Event, Span, TlsSettings};
use alloc::{boxed::Box, string::String, sync::Arc, vec::Vec};
use core::any::Any;
use core::fmt;
use core::net::{IpAddr, SocketAddr};
use core::ops::Range;

/// Identifies a file operation or offloaded job until [`Event::FileDone`] or [`Event::JobDone`]
/// reports its completion. [`Out::ticket`](crate::Out::ticket) allocates them sequentially.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct Ticket(pub u64);

impl Ticket {
    const TAG_SHIFT: u32 = 56;

    pub(crate) fn tagged(self, tag: u8) -> Self {
        Ticket(self.0 | u64::from(tag) << Self::TAG_SHIFT)
    }

    /// The tag given to [`Out::tagged_file`](crate::Out::tagged_file); 0 for any other ticket.
    pub fn tag(self) -> u8 {
        (self.0 >> Self::TAG_SHIFT) as u8
    }
}

/// Identifies a listener or a connection attempt; chosen by the state machine.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct Token(pub u64);

impl Token {
    /// In place of the listener, for a connection from [`Action::ConnectInProcess`].
    pub const IN_PROCESS: Token = Token(u64::MAX);
    /// In place of the listener, for a connection after [`Action::StartTls`].
    pub const STARTED_TLS: Token = Token(u64::MAX - 1);
}

/// Identifies an open file; chosen by the state machine, reusable after [`FileOp::Close`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct FileId(pub u32);

/// The driver-assigned address of another state machine.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct Address(pub u32);

/// A message between state machines. The receiver downcasts it to the type it expects.
pub type AnyMessage = Box<dyn Any + Send>;

/// A pure computation to run on another thread; its result arrives as [`Event::JobDone`].
///
/// The [awaited](Job::awaited) jobs run in the order of their submission, and so do the others.
pub struct Job {
    work: Box<Work>,
    awaited: bool,
}

type Work = dyn FnOnce(&mut dyn FnMut()) -> AnyMessage + Send;

impl Job {
    /// Creates a job. `work` receives a callback to call at each point where it can yield, because
    /// it may share a CPU with the event loop.
    pub fn new(work: impl FnOnce(&mut dyn FnMut()) -> AnyMessage + Send + 'static) -> Self {
        Job { work: Box::new(work), awaited: false }
    }

    /// Marks the job as blocking the state machine's progress, so that it does not yield.
    pub fn awaited(self) -> Self {
        Job { awaited: true, ..self }
    }

    /// Whether [`Job::awaited`] was called.
    pub fn is_awaited(&self) -> bool {
        self.awaited
    }

    /// Runs the job. A long job calls `pause` often.
    pub fn run(self, pause: &mut dyn FnMut()) -> AnyMessage {
        (self.work)(pause)
    }
}

/// Log severity, in the order of Redis's `loglevel`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Level {
    /// Detail for debugging.
    Debug,
    /// Frequent, routine events.
    Verbose,
    /// What an operator wants to see in production.
    Notice,
    /// Problems that need an operator's attention.
    Warning,
}

/// The way in which to crash the process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Crash {
    /// An invalid memory access: SIGSEGV.
    Segfault,
    /// An abort: SIGABRT.
    Abort,
}

/// Where to listen.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ListenOn {
    /// A TCP address; port 0 lets the system choose.
    Tcp(SocketAddr),
    /// A TCP address whose clients use TLS. A server certificate must have been loaded.
    Tls(SocketAddr),
    /// A TCP address whose clients may use TLS. Each is accepted at its first byte, which tells.
    Either(SocketAddr),
    /// A TCP address of the metrics port. The machine sees none of its connections.
    Metrics(SocketAddr),
    /// A Unix socket at this path, with these permission bits (0: as the umask leaves them).
    Unix {
        /// File system path.
        path: String,
        /// Permission bits, such as `0o700`.
        mode: u32,
    },
}

/// Whether the clients of a TCP listener use TLS.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TlsMode {
    /// None does.
    Off,
    /// Each client chooses.
    Optional,
    /// All do.
    Required,
}

impl TlsMode {
    /// A listener at this address.
    pub fn at(self, address: SocketAddr) -> ListenOn {
        match self {
            TlsMode::Off => ListenOn::Tcp(address),
            TlsMode::Optional => ListenOn::Either(address),
            TlsMode::Required => ListenOn::Tls(address),
        }
    }
}

impl ListenOn {
    /// The address and the mode of a TCP listener for clients.
    pub fn tcp(&self) -> Option<(SocketAddr, TlsMode)> {
        match *self {
            ListenOn::Tcp(address) => Some((address, TlsMode::Off)),
            ListenOn::Either(address) => Some((address, TlsMode::Optional)),
            ListenOn::Tls(address) => Some((address, TlsMode::Required)),
            ListenOn::Metrics(_) | ListenOn::Unix { .. } => None,
        }
    }

    /// Changes the mode of such a listener.
    pub fn set_tls_mode(&mut self, mode: TlsMode) {
        if let Some((address, _)) = self.tcp() {
            *self = mode.at(address);
        }
    }
}

/// An option of a TCP connection. Each is off by default.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SocketOption {
    /// The kernel may delay small writes.
    Nagle,
    /// A close, also by the exit of the process, resets the connection and discards what the kernel
    /// has not delivered (`SO_LINGER` 0).
    ResetOnClose,
}

/// How to open a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OpenMode {
    /// For reading; it must exist.
    Read,
    /// For appending; created when missing.
    Append,
    /// For writing; created or truncated.
    Create,
    /// Like [`OpenMode::Append`], for a file that replies wait for (the AOF). Neither other files
    /// nor its own [`FileOp::Sync`] delay its writes, so a sync may complete out of order. The open
    /// must complete before any other operation is requested.
    Log,
}

/// What replies wait for in a file of [`OpenMode::Log`]. A driver may use it to combine writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogWait {
    /// Replies wait for each append.
    Append,
    /// Replies wait for the next [`FileOp::Sync`], so appends may wait for that too.
    Sync,
    /// No reply waits, so appends may be delayed for a few milliseconds.
    Nothing,
}

/// A file operation. Paths are absolute or relative to the driver's working directory.
pub enum FileOp {
    /// Opens `path` under the id `file`.
    Open {
        /// The id that later operations use.
        file: FileId,
        /// Path.
        path: String,
        /// Access.
        mode: OpenMode,
    },
    /// Appends bytes. Completes when the kernel has accepted them, not when they are on disk.
    Append {
        /// An open file.
        file: FileId,
        /// Shared bytes.
        data: Arc<[u8]>,
        /// Which of them to write.
        range: Range<usize>,
    },
    /// Fsyncs the file.
    Sync {
        /// An open file.
        file: FileId,
    },
    /// Truncates the file to `len` bytes.
    Truncate {
        /// An open file.
        file: FileId,
        /// New length.
        len: u64,
    },
    /// Reads up to `len` bytes from the current position; [`FileOutput::Bytes`](crate::FileOutput)
    /// shorter than `len` only at the end of the file.
    Read {
        /// An open file.
        file: FileId,
        /// Maximum number of bytes.
        len: usize,
    },
    /// Closes the file; its id may be used again afterwards. Releases a lock held through it.
    Close {
        /// An open file.
        file: FileId,
    },
    /// Takes an exclusive advisory lock on `path` (created when missing) until closed.
    Lock {
        /// The id that holds the lock.
        file: FileId,
        /// Path.
        path: String,
    },
    /// Replaces `path` atomically and durably: write a new file, fsync, rename, fsync the
    /// directory.
    Replace {
        /// Path.
        path: String,
        /// New content.
        data: Vec<u8>,
    },
    /// The same, but only the file's owner may read the new file.
    ReplaceSecret {
        /// Path.
        path: String,
        /// New content.
        data: Vec<u8>,
    },
    /// Durably overwrites `path` in place, for a file that cannot be replaced. An error leaves the
    /// old content; a crash may leave a mix of old and new.
    Overwrite {
        /// Path.
        path: String,
        /// New content.
        data: Vec<u8>,
    },
    /// Writes bytes into an existing file, without an fsync.
    WriteAt {
        /// Path.
        path: String,
        /// Where the bytes begin.
        offset: u64,
        /// The bytes.
        data: Vec<u8>,
    },
    /// Renames durably, replacing `to`.
    Rename {
        /// Old path.
        from: String,
        /// New path.
        to: String,
    },
    /// Removes a file.
    Remove {
        /// Path.
        path: String,
    },
    /// Asks for a file's [`FileOutput::Metadata`](crate::FileOutput).
    Stat {
        /// Path.
        path: String,
    },
    /// Asks for the [`FileOutput::Names`](crate::FileOutput) in a directory.
    List {
        /// The directory.
        path: String,
    },
    /// Creates a directory if it does not exist.
    CreateDir {
        /// Path.
        path: String,
    },
    /// Changes the working directory of the whole process.
    ChangeDir {
        /// Path.
        path: String,
    },
    /// Copies a file durably, replacing `to`.
    Copy {
        /// Source path.
        from: String,
        /// Destination path.
        to: String,
    },
    /// Hard-links a file durably, or copies it if linking fails. Replaces `to`.
    Link {
        /// Source path.
        from: String,
        /// Destination path.
        to: String,
    },
}

/// A request to the driver. Those with a [`Ticket`] or [`Token`] are answered by an [`Event`].
pub enum Action {
    /// Listens; answered by [`Event::Listening`] or [`Event::ListenFailed`].
    Listen {
        /// Identifies the listener.
        token: Token,
        /// The address.
        on: ListenOn,
        /// Length of the accept queue.
        backlog: u32,
    },
    /// Changes a TCP listener for later connections. Its port stays open throughout.
    SetTlsMode {
        /// Identifies the listener.
        token: Token,
        /// The new mode.
        mode: TlsMode,
    },
    /// Closes a listener.
    Unlisten {
        /// Identifies the listener.
        token: Token,
    },
    /// Connects; answered by [`Event::Connected`] or [`Event::ConnectFailed`].
    Connect {
        /// Identifies the attempt.
        token: Token,
        /// Destination address.
        to: SocketAddr,
        /// Source address, used if it can be bound.
        from: Option<IpAddr>,
    },
    /// Connects to the first of several addresses that accepts; answered as [`Action::Connect`] is,
    /// once. The next address is tried when one fails or stays silent for a moment. If all fail,
    /// the error is that of the first.
    ConnectAny {
        /// Identifies the attempt.
        token: Token,
        /// The addresses, in order of preference.
        to: Vec<SocketAddr>,
        /// Source address, used if it can be bound.
        from: Option<IpAddr>,
    },
    /// As [`Action::ConnectAny`], followed by a TLS handshake. A peer that closes the connection
    /// during the handshake is reported as a reset.
    ConnectTls {
        /// Identifies the attempt.
        token: Token,
        /// The addresses, in order of preference.
        to: Vec<SocketAddr>,
        /// Source address, used if it can be bound.
        from: Option<IpAddr>,
        /// The host name to send as SNI. The certificate need not contain it.
        server_name: Option<String>,
    },
    /// Loads the TLS configuration of the process; see [`Out::load_tls`](crate::Out::load_tls).
    LoadTls {
        /// Identifies the job.
        ticket: Ticket,
        /// What to load.
        settings: Box<TlsSettings>,
    },
    /// Connects to a Unix socket of this host; answered as [`Action::Connect`] is.
    ConnectLocal {
        /// Identifies the attempt.
        token: Token,
        /// File system path.
        path: String,
    },
    /// Connects to another state machine of this process, without the network and without TLS;
    /// answered as [`Action::Connect`] is.
    ConnectInProcess {
        /// Identifies the attempt.
        token: Token,
        /// The server.
        to: Address,
        /// The server's address in the network. It sees a TCP client from there, with port 0.
        address: SocketAddr,
    },
    /// Makes an outgoing plaintext TCP connection a *tunnel*, which can carry further connections
    /// to the same listener. The connection itself goes on as the first one, and the tunnel ends
    /// with the last. The peer must have used [`Action::AcceptTunnel`].
    StartTunnel {
        /// The connection, which has no queued output.
        conn: ConnId,
        /// Identifies the tunnel.
        name: Token,
    },
    /// The other end of [`Action::StartTunnel`]. The further connections are reported as
    /// [`Event::Accepted`]. The connection is closed instead, unless it has a plaintext TCP
    /// socket that no I/O thread serves.
    AcceptTunnel {
        /// The connection, which has no queued output.
        conn: ConnId,
        /// What the peer receives before the tunnel begins.
        reply: &'static [u8],
    },
    /// Connects through a tunnel; answered as [`Action::Connect`] is. It fails if the tunnel has
    /// ended.
    ConnectInTunnel {
        /// Identifies the attempt.
        token: Token,
        /// Identifies the tunnel.
        name: Token,
    },
    /// Resolves a host name; answered by [`Event::Resolved`].
    Resolve {
        /// Identifies the lookup.
        token: Token,
        /// Host name.
        host: String,
    },
    /// Closes a connection: at once, or when its queued output has been written.
    Close {
        /// The connection.
        conn: ConnId,
        /// Whether to write what is queued first.
        flush: bool,
    },
    /// Begins a TLS handshake on an accepted TCP connection, whose reads have been paused since.
    /// The state machine gets [`Event::Closed`], and after a successful handshake
    /// [`Event::Accepted`] with the listener [`Token::STARTED_TLS`].
    StartTls {
        /// The connection.
        conn: ConnId,
        /// A client that does not begin a handshake is accepted again too.
        is_optional: bool,
    },
    /// Closes the sending side of a connection that has no queued output. Input still arrives.
    HalfClose {
        /// The connection.
        conn: ConnId,
    },
    /// Stops reading from a connection to apply backpressure. A close by the peer is noticed only
    /// when reads resume or a write fails.
    PauseReads {
        /// The connection.
        conn: ConnId,
    },
    /// Resumes reading. Unconsumed bytes are delivered again at once, even if reads were not
    /// paused, so this also requests their redelivery.
    ResumeReads {
        /// The connection.
        conn: ConnId,
    },
    /// Ends a connection with [`NetError::TimedOut`](crate::NetError::TimedOut) if its peer's host
    /// ever acknowledges nothing for a few seconds. A peer that only does not read is not affected.
    EndWhenSilent {
        /// The connection.
        conn: ConnId,
    },
    /// Turns on an option of a TCP connection.
    SetSocketOption {
        /// The connection.
        conn: ConnId,
        /// The option.
        option: SocketOption,
    },
    /// A file operation; answered by [`Event::FileDone`].
    File {
        /// Identifies the operation.
        ticket: Ticket,
        /// What to do.
        op: FileOp,
    },
    /// A pure computation on another thread; answered by [`Event::JobDone`].
    Offload {
        /// Identifies the job.
        ticket: Ticket,
        /// The computation.
        job: Job,
    },
    /// Spawns a child process that inherits standard output and error; answered by
    /// [`Event::Program`].
    Spawn {
        /// Identifies the child process.
        ticket: Ticket,
        /// Its path, and its arguments.
        words: Vec<String>,
    },
    /// Checks whether a file exists and is executable; answered by an [`Event::Program`] exit, with
    /// status 0 if it is.
    Probe {
        /// Identifies the check.
        ticket: Ticket,
        /// The program's path.
        path: String,
    },
    /// Kills a child process if it is running.
    Kill {
        /// The child process.
        ticket: Ticket,
    },
    /// Sets the role letter of later log lines: `M` for a primary, `S` for a replica.
    LogAs {
        /// The letter.
        role: char,
    },
    /// Sends a message to another state machine.
    Message {
        /// Recipient.
        to: Address,
        /// Content.
        message: AnyMessage,
        /// Whether the recipient is woken for it, or gets it with its next event.
        wakes: bool,
    },
    /// A line for the log.
    Log {
        /// Severity.
        level: Level,
        /// Text, one line.
        text: String,
    },
    /// Calls [`ProcessMetrics::reset_counters`](crate::ProcessMetrics::reset_counters).
    ResetCounters,
    /// Asks the allocator to return unused pages to the OS in the background.
    PurgeMemory,
    /// Sets the number of threads that serve clients. Simulated drivers ignore it.
    SetIoThreads {
        /// With 1, the driver's own thread does.
        count: usize,
    },
    /// Reports that the server is ready, for example to a supervisor.
    Ready,
    /// Blocks the event loop after this call, like a hung process.
    Stall {
        /// How long.
        span: Span,
    },
    /// Crashes the process immediately.
    Crash {
        /// The kind of crash.
        how: Crash,
    },
    /// Exits the event loop with this status after writing the iteration's output.
    Exit {
        /// Exit status.
        status: i32,
    },
}

impl fmt::Debug for FileOp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FileOp::Open { file, path, mode } => write!(f, "open {path:?} as {} {mode:?}", file.0),
            FileOp::Append { file, range, .. } => {
                write!(f, "append {} bytes to {}", range.len(), file.0)
            }
            FileOp::Sync { file } => write!(f, "sync {}", file.0),
            FileOp::Truncate { file, len } => write!(f, "truncate {} to {len}", file.0),
            FileOp::Read { file, len } => write!(f, "read {len} of {}", file.0),
            FileOp::Close { file } => write!(f, "close {}", file.0),
            FileOp::Lock { file, path } => write!(f, "lock {path:?} as {}", file.0),
            FileOp::Replace { path, data } | FileOp::ReplaceSecret { path, data } => {
                write!(f, "replace {path:?} by {} bytes", data.len())
            }
            FileOp::Overwrite { path, data } => {
                write!(f, "overwrite {path:?} by {} bytes", data.len())
            }
            FileOp::WriteAt { path, offset, data } => {
                write!(f, "write {} bytes at {offset} of {path:?}", data.len())
            }
            FileOp::Rename { from, to } => write!(f, "rename {from:?} to {to:?}"),
            FileOp::Remove { path } => write!(f, "remove {path:?}"),
            FileOp::CreateDir { path } => write!(f, "create directory {path:?}"),
            FileOp::Stat { path } => write!(f, "stat {path:?}"),
            FileOp::List { path } => write!(f, "list {path:?}"),
            FileOp::ChangeDir { path } => write!(f, "change to directory {path:?}"),
            FileOp::Copy { from, to } => write!(f, "copy {from:?} to {to:?}"),
            FileOp::Link { from, to } => write!(f, "link {from:?} to {to:?}"),
        }
    }
}

// Keeps the links in the documentation above resolvable.
const _: fn(Event<'_>) = |_| ();
