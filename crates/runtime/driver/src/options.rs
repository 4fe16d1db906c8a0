//! Driver configuration.

use crate::{ChildOptions, Mailboxes};
use machine::{Address, Level};
use std::io;
use std::net::{IpAddr, TcpListener};
use std::path::PathBuf;

/// Takes log lines.
pub type LogSink = Box<dyn FnMut(Level, &str) + Send>;

/// Serves the metrics port on a listener, until the result is dropped.
pub type MetricsServer = Box<dyn FnMut(TcpListener) -> io::Result<Box<dyn Send>> + Send>;

/// Hooks into the allocator.
#[derive(Clone, Copy)]
pub struct Allocator {
    /// Returns allocated, active and resident bytes.
    pub report: fn() -> [u64; 3],
    /// Cheaply returns allocated bytes; 0 if unknown.
    pub allocated: machine::MemoryGauge,
    /// Returns unused pages to the OS in the background.
    pub purge: fn(),
    /// Turns the calling thread's cache on or off.
    pub set_thread_cache: fn(bool),
}

/// The options for creating a driver.
pub struct Options {
    /// Where log lines go.
    pub log: LogSink,
    /// The role and format of those lines, if the machine may change them.
    pub log_style: Option<crate::LogStyle>,
    /// Called when the state machine reports that it is ready.
    pub ready: Box<dyn FnMut() + Send>,
    /// Called for each listener on [`ListenOn::Metrics`](machine::ListenOn::Metrics).
    pub serve_metrics: MetricsServer,
    /// The allocator, if the program knows it.
    pub memory: Option<Allocator>,
    /// Whether the state machine gets [`machine::Event::ProcessMetrics`].
    pub measures_process: bool,
    /// The registry through which machines of this process reach each other.
    pub mailboxes: Mailboxes,
    /// This driver's own address in it.
    pub address: Address,
    /// Base directory of relative paths; empty for the working directory. With `None` there are no
    /// file operations. A driver that starts late needs that, because its file thread would keep
    /// open whatever the process has open by then.
    pub dir: Option<PathBuf>,
    /// Whether SIGINT and SIGTERM become events of this machine.
    pub signals: bool,
    /// The limit on connections, including TLS handshakes and the connections in tunnels, until the
    /// state machine sets one.
    pub max_connections: usize,
    /// Whether [`machine::Action::EndWhenSilent`] applies to every outgoing connection, already
    /// while it connects.
    pub ends_silent_outgoing: bool,
    /// Additional addresses to bind for each TCP listener, and whether each is required. An
    /// optional address that the host lacks is skipped.
    pub extra_bind: Vec<(IpAddr, bool)>,
    /// The number of threads that serve clients; with 1, the driver's own does. The state machine
    /// may ask for more.
    pub io_threads: usize,
    /// How child processes are treated.
    pub children: ChildOptions,
    /// The TLS configuration. All drivers of a process get a clone of the same one.
    pub tls: tls::Context,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            log: Box::new(|_, _| {}),
            log_style: None,
            ready: Box::new(|| {}),
            serve_metrics: Box::new(|_| Err(io::ErrorKind::Unsupported.into())),
            memory: None,
            measures_process: true,
            mailboxes: Mailboxes::default(),
            address: Address(0),
            dir: Some(PathBuf::new()),
            signals: false,
            max_connections: 4096,
            ends_silent_outgoing: false,
            extra_bind: Vec::new(),
            io_threads: 1,
            children: ChildOptions::default(),
            tls: tls::Context::default(),
        }
    }
}
