//! The parameters of system tests. Each test uses those that apply to it.

use std::path::PathBuf;
use testkit::Program;

/// See the module's documentation.
#[derive(clap::Args, Clone)]
#[command(about = None, long_about = None)]
pub(crate) struct Options {
    /// The binary under test. The path is absolute, because a server runs in its own directory.
    #[arg(skip)]
    pub(crate) ours: PathBuf,
    #[arg(skip)]
    pub(crate) rounds: u32,
    /// Run only the table rows whose name contains this
    #[arg(long, value_name = "PART", default_value = "")]
    pub(crate) only: String,
    /// The seed of a test with random faults
    #[arg(long)]
    pub(crate) seed: Option<u64>,
    /// Number of keys
    #[arg(long, default_value_t = 1_000_000)]
    pub(crate) keys: u64,
    /// Writes per second
    #[arg(long, default_value_t = 20_000)]
    pub(crate) rate: u64,
    /// Number of clients
    #[arg(long, default_value_t = 10_000)]
    pub(crate) clients: usize,
    /// tutorial: run on Redis too, and fail on any difference that is not deliberate
    #[arg(long)]
    pub(crate) compare: bool,
    /// latency/full-sync: the replica, not the primary, has its own core and must meet the target
    #[arg(long)]
    pub(crate) measure_replica: bool,
    /// */lossless: use TLS on every link; failover/cluster: also ACL users
    #[arg(long)]
    pub(crate) tls: bool,
    /// failover/cluster, failover/sentinel: run Holdfast in lossless mode
    #[arg(long)]
    pub(crate) lossless: bool,
    /// interop/applications: the server to run them on: holdfast, redis or valkey
    #[arg(long, value_parser = program, default_value = "holdfast")]
    pub(crate) server: Program,
    /// upgrade/rolling: a built `holdfast` of a release, instead of building the releases from Git
    #[arg(long, value_name = "PATH")]
    pub(crate) release: Option<PathBuf>,
    /// simulation/new-seeds, failover/saturation: the duration of the run
    #[arg(long, default_value_t = 1.0)]
    pub(crate) hours: f64,
}

fn program(name: &str) -> Result<Program, &'static str> {
    let found = Program::ALL.into_iter().find(|program| program.name() == name);
    found.ok_or("expected holdfast, redis or valkey")
}
