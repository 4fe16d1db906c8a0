//! The events that a driver delivers to a state machine.

use crate::{Address, AnyMessage, Span, Ticket, Token};
use alloc::{string::String, sync::Arc, vec::Vec};
use core::fmt;
use core::net::{IpAddr, SocketAddr};

/// Identifies a connection: a small number, reused after its [`Event::Closed`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct ConnId(pub u32);

/// Both ends of a connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Peer {
    /// TCP.
    Tcp {
        /// The remote address.
        remote: SocketAddr,
        /// The local address.
        local: SocketAddr,
    },
    /// A Unix socket, identified by its local path.
    Unix {
        /// File system path.
        path: String,
    },
}

/// Why a network operation failed, as far as protocols need to distinguish.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NetError {
    /// Connection refused: the host is up but the process is not listening.
    Refused,
    /// The other end reset the connection.
    Reset,
    /// The operation timed out.
    TimedOut,
    /// No route to it, or the network is down.
    Unreachable,
    /// The address is in use.
    AddressInUse,
    /// The address is not one of this host.
    AddressNotAvailable,
    /// Not allowed.
    Denied,
    /// The host name did not resolve.
    NotFound,
    /// The TLS handshake or a record failed. The driver logs the cause.
    Tls,
    /// Any other error, with its `errno`.
    Other(i32),
}

/// Why a connection ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CloseReason {
    /// The state machine closed it.
    Local,
    /// The peer closed it cleanly (FIN).
    Remote,
    /// It failed.
    Error(NetError),
}

/// A shutdown signal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Signal {
    /// SIGINT.
    Interrupt,
    /// SIGTERM.
    Terminate,
}

/// A state change of a child process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChildStatus {
    /// The process has started.
    Begun {
        /// Process id.
        pid: u32,
    },
    /// The process has exited. A failure to spawn is reported as status 2.
    Ended {
        /// Exit status; 0 after a signal.
        status: i32,
        /// The signal that killed it, or 0.
        signal: i32,
    },
}

/// The result of a successful file operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FileOutput {
    /// Success, without data.
    Done,
    /// The file was opened.
    Opened {
        /// Length in bytes.
        len: u64,
    },
    /// What was read.
    Bytes(Vec<u8>),
    /// The names in a directory, sorted.
    Names(Vec<String>),
    /// What identifies a version of a file.
    Metadata {
        /// Length in bytes.
        len: u64,
        /// When its content was written, in nanoseconds. Only equality has a meaning.
        modified_ns: u64,
        /// Tells the file or directory from a copy of it, and survives a reboot.
        identity: u64,
    },
}

/// The kinds of file error that a state machine distinguishes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileErrorKind {
    /// No such file or directory.
    NotFound,
    /// Not allowed.
    Denied,
    /// The disk or quota is full.
    Full,
    /// Another process holds the lock.
    Locked,
    /// Anything else.
    Other,
}

/// A failed file operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FileError {
    /// What kind.
    pub kind: FileErrorKind,
    /// The OS error text, as Redis logs it (`No space left on device`).
    pub text: String,
}

/// The memory that a process can get, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Capacity {
    /// Physical memory of the host.
    pub host: u64,
    /// The limit of the process's cgroup, if it has one.
    pub cgroup: Option<u64>,
}

impl Capacity {
    /// The lower of the two.
    pub fn usable(self) -> u64 {
        self.cgroup.map_or(self.host, |limit| limit.min(self.host))
    }
}

/// Process and host statistics, delivered at startup and about ten times a second.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct ProcessMetrics {
    /// Bytes the allocator has handed out.
    pub memory_allocated: u64,
    /// Bytes in the allocator's active pages.
    pub memory_active: u64,
    /// Bytes of physical memory that the allocator keeps.
    pub memory_kept: u64,
    /// Bytes of the process in physical memory.
    pub memory_resident: u64,
    /// Memory available to the process.
    pub capacity: Capacity,
    /// CPU time of the process.
    pub cpu: CpuTime,
    /// CPU time of the driver's main thread.
    pub main_thread_cpu: CpuTime,
    /// The I/O threads, including those that are no longer in use.
    pub io_threads: Vec<IoThreadMetrics>,
    /// Process id.
    pub pid: u32,
    /// Path of the executable.
    pub executable: String,
    /// Kernel name, release and architecture (`Linux 6.1.0 x86_64`).
    pub os: String,
    /// The event-loop iterations since the last reset.
    pub turns: TurnStats,
    /// Bytes read from the network since the start.
    pub net_input: u64,
    /// Bytes written to the network since the start.
    pub net_output: u64,
}

/// CPU time in microseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CpuTime {
    /// In user mode.
    pub user_us: u64,
    /// In the kernel.
    pub system_us: u64,
}

impl ProcessMetrics {
    /// The memory that a small server needs for the peaks between two measurements, in bytes.
    pub const HEADROOM: u64 = 64 << 20;

    /// Whether the process has used up all but a twentieth of its memory.
    #[inline]
    pub fn is_short_of_memory(&self) -> bool {
        let usable = self.capacity.usable();
        usable > 0 && self.memory_resident > usable - usable / 20
    }

    /// Whether the process is so close to its limit that the allocator should not keep its unused
    /// pages for the next few seconds.
    pub fn should_purge(&self) -> bool {
        const FEW_PAGES: u64 = 4 << 20;
        let usable = self.capacity.usable();
        usable > 0
            && self.memory_resident + Self::HEADROOM.max(usable / 10) > usable
            && self.memory_kept > self.memory_active + FEW_PAGES
    }

    /// Resets what CONFIG RESETSTAT resets.
    pub fn reset_counters(&mut self) {
        (self.turns, self.net_input, self.net_output) = (TurnStats::default(), 0, 0);
        self.io_threads.iter_mut().for_each(IoThreadMetrics::reset_counters);
    }
}

impl IoThreadMetrics {
    /// Resets the numbers of reads and writes.
    pub fn reset_counters(&mut self) {
        (self.reads, self.writes) = (0, 0);
    }
}

/// The file descriptors that `io-threads` takes at this value: a poller and a waker for each.
pub fn io_thread_files(count: usize) -> u64 {
    if count > 1 { 2 * count as u64 } else { 0 }
}

/// The statistics of an I/O thread.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct IoThreadMetrics {
    /// The connections that it has now.
    pub clients: u64,
    /// Reads that returned data.
    pub reads: u64,
    /// Writes that the executor has passed to it.
    pub writes: u64,
    /// Its CPU time, which includes commands that it has executed.
    pub cpu: CpuTime,
}

/// The number and duration of event-loop iterations, without the time spent waiting for events.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TurnStats {
    /// How many there were.
    pub count: u64,
    /// Their total duration.
    pub total: Span,
    /// The longest one.
    pub longest: Span,
}

impl TurnStats {
    /// Counts an iteration.
    #[inline]
    pub fn record(&mut self, duration: Span) {
        self.count += 1;
        self.total.0 += duration.0;
        self.longest = self.longest.max(duration);
    }
}

/// An input to a state machine.
pub enum Event<'a> {
    /// The first event that a state machine receives.
    Started,
    /// A listener is bound; `address` includes the port that the OS chose.
    Listening {
        /// Identifies the listener.
        token: Token,
        /// `None` for a Unix socket.
        address: Option<SocketAddr>,
    },
    /// Binding a listener failed.
    ListenFailed {
        /// Identifies the listener.
        token: Token,
        /// Why.
        why: NetError,
    },
    /// A listener accepted a connection.
    Accepted {
        /// The new connection.
        conn: ConnId,
        /// The listener that accepted it.
        listener: Token,
        /// Both ends.
        peer: &'a Peer,
    },
    /// An attempt to connect succeeded.
    Connected {
        /// The new connection.
        conn: ConnId,
        /// Identifies the attempt.
        token: Token,
        /// Both ends.
        peer: &'a Peer,
    },
    /// An attempt to connect failed.
    ConnectFailed {
        /// Identifies the attempt.
        token: Token,
        /// Why.
        why: NetError,
    },
    /// A DNS lookup completed; an empty list means that it failed.
    Resolved {
        /// Identifies the lookup.
        token: Token,
        /// What was found, in the resolver's order.
        addresses: &'a [IpAddr],
    },
    /// Bytes arrived. The state machine reports how many it used with
    /// [`Out::consumed`](crate::Out::consumed); the default is none.
    Received {
        /// The connection.
        conn: ConnId,
        /// Previously unconsumed bytes, followed by the new ones.
        bytes: &'a [u8],
    },
    /// Exactly the bytes announced with [`Out::request_body`](crate::Out::request_body), in an
    /// allocation of
    /// their own.
    Body {
        /// The connection.
        conn: ConnId,
        /// The bytes.
        body: Arc<[u8]>,
    },
    /// All output of a connection has been written to the kernel. Delivered once per call of
    /// [`Out::notify_when_drained`](crate::Out::notify_when_drained).
    Drained {
        /// The connection.
        conn: ConnId,
    },
    /// The peer half-closed the connection and may still read. Delivered only after
    /// [`Out::keep_half_open`](crate::Out::keep_half_open); otherwise EOF closes the connection.
    /// The state machine closes it, or resumes reads to receive this event again. It never arrives
    /// between `ResumeReads` and the redelivery of unconsumed bytes.
    HalfClosed {
        /// The connection.
        conn: ConnId,
    },
    /// A connection is closed. This is its last event.
    Closed {
        /// The connection.
        conn: ConnId,
        /// Why.
        why: CloseReason,
    },
    /// A file operation completed.
    FileDone {
        /// Identifies the operation.
        ticket: Ticket,
        /// Its result.
        result: Result<FileOutput, FileError>,
    },
    /// An offloaded computation ended.
    JobDone {
        /// Identifies the job.
        ticket: Ticket,
        /// Its result.
        result: AnyMessage,
    },
    /// A child process started or exited.
    Program {
        /// Identifies the child process.
        ticket: Ticket,
        /// Its new state.
        course: ChildStatus,
    },
    /// A message from another machine.
    Message {
        /// Sender.
        from: Address,
        /// Content.
        message: AnyMessage,
    },
    /// Updated process statistics.
    ProcessMetrics(&'a ProcessMetrics),
    /// A signal was received.
    Signal(Signal),
    /// The deadline has passed.
    Wake,
    /// The end of an event-loop iteration: all ready input has been delivered. Background work runs
    /// here.
    TurnEnd {
        /// Units of background work allowed now. The driver adjusts this in each iteration to keep
        /// such work within its share of time.
        units: u32,
    },
}

impl fmt::Display for NetError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            NetError::Refused => "Connection refused",
            NetError::Reset => "Connection reset by peer",
            NetError::TimedOut => "Connection timed out",
            NetError::Unreachable => "No route to host",
            NetError::AddressInUse => "Address already in use",
            NetError::AddressNotAvailable => "Cannot assign requested address",
            NetError::Denied => "Permission denied",
            NetError::NotFound => "Name or service not known",
            NetError::Tls => "TLS error",
            NetError::Other(code) => return write!(f, "Network error {code}"),
        })
    }
}

impl fmt::Display for FileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
