//! The command line of `cargo xtask bench`, and the cases it asks for.
//!
//! A case is one operation at one pipeline depth.

use anyhow::{Result, ensure};
use std::path::PathBuf;

/// The options of `cargo xtask bench`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// The `holdfast` binary to measure. Default: build one with the `dist` profile
    #[arg(long, value_name = "PATH")]
    pub(crate) ours: Option<PathBuf>,
    /// The Valkey server to compare with
    #[arg(long, value_name = "PATH")]
    pub(crate) valkey: Option<PathBuf>,
    /// Build Valkey from Debian's source package unless it is cached
    #[arg(long)]
    pub(crate) build_peers: bool,
    /// An additional baseline server, as a command line in which {port} is replaced by the port
    #[arg(long, value_name = "COMMAND")]
    pub(crate) floor: Option<String>,
    /// The library of valkey-json. Without it, `--modules` leaves JSON out
    #[arg(long, value_name = "PATH", requires = "modules")]
    pub(crate) json_module: Option<PathBuf>,
    /// The library of Debian's redis-redisearch. Without it, `--modules` leaves text search out
    #[arg(long, value_name = "PATH", requires = "modules")]
    pub(crate) search_module: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) shape: Shape,
    /// Measure only the cases whose name contains this, for example `get` or `set-16`
    #[arg(long, value_name = "CASE", default_value = "")]
    pub(crate) only: String,
    /// Fail when a target against Valkey is missed
    #[arg(long)]
    pub(crate) gate: bool,
    #[command(flatten)]
    pub(crate) instead: Instead,
}

/// What to measure in place of SET and GET.
#[derive(clap::Args)]
pub(crate) struct Instead {
    /// Compare Holdfast in cluster mode with standalone Holdfast
    #[arg(long)]
    pub(crate) cluster: bool,
    /// Measure the bytes per key or element of strings and collections instead
    #[arg(long)]
    pub(crate) memory: bool,
    /// Measure lists, sets, hashes, sorted sets and streams instead
    #[arg(long)]
    pub(crate) collections: bool,
    /// Measure PUBLISH instead, with 1, 100 and 10,000 subscribers
    #[arg(long)]
    pub(crate) messages: bool,
    /// Compare Holdfast's proxy with nutcracker, in front of the same two servers
    #[arg(long)]
    pub(crate) proxies: bool,
    /// Measure defragmentation, list compression, large streams, KEYS and an idle cluster instead
    #[arg(long)]
    pub(crate) workloads: bool,
    /// Compare the memory of each type and size with Valkey and Redis 8.8 instead
    #[arg(long)]
    pub(crate) sweep: bool,
    /// Compare typical production settings with Valkey and Redis 8.8 instead
    #[arg(long)]
    pub(crate) deployed: bool,
    /// Compare atomic slot migration under load with Valkey's instead
    #[arg(long)]
    pub(crate) migration: bool,
    /// Measure holdfast backup and holdfast mirror instead
    #[arg(long)]
    pub(crate) backup: bool,
    /// Compare deployments and their proxy ports with those of this `holdfast` binary instead
    #[arg(long, value_name = "PATH", conflicts_with_all = ["acl", "tls"])]
    pub(crate) release: Option<PathBuf>,
    /// Compare a replica set with a Valkey primary and two replicas, also behind HAProxy
    #[arg(long, conflicts_with_all = ["acl", "tls", "connections"])]
    pub(crate) replica_set: bool,
    /// Compare the CPU time of a replica set's primary behind a proxy with a Valkey primary's
    #[arg(long, conflicts_with_all = ["acl", "tls", "connections"])]
    pub(crate) primary: bool,
    /// Compare every data command, on keys of three sizes, with Valkey and Redis 8.8
    #[arg(long, conflicts_with_all = ["acl", "tls", "connections"])]
    pub(crate) commands: bool,
    /// Measure the CPU time of reads on replicas, and of the comparison of copies
    #[arg(long, conflicts_with_all = ["acl", "tls"])]
    pub(crate) replica_work: bool,
    /// Compare JSON, search and vectors with valkey-json, RediSearch 1.2 and Redis 8.8's VSIM
    #[arg(long, conflicts_with_all = ["acl", "tls", "connections"])]
    pub(crate) modules: bool,
    /// Measure how long other clients wait while one client overloads a deployment, or Valkey
    #[arg(long, conflicts_with_all = ["acl", "tls", "connections"])]
    pub(crate) overload: bool,
    /// Compare this many I/O threads with one, in Holdfast and in Valkey
    #[arg(long, value_name = "N", conflicts_with = "tls")]
    pub(crate) threads: Option<u8>,
    /// Compare lossless mode with asynchronous replication, and with Valkey's SET and WAIT
    #[arg(long, conflicts_with_all = ["acl", "tls", "cluster", "proxies", "messages"])]
    #[arg(conflicts_with_all = ["collections", "memory", "floor"])]
    pub(crate) lossless: bool,
}

/// The size of the workload.
#[derive(Clone, clap::Args)]
pub(crate) struct Shape {
    /// Number of keys to preload and then access at random
    #[arg(long, default_value_t = 100_000, default_value_if("overload", "true", "3000000"))]
    pub(crate) keys: u64,
    /// Value size in bytes
    #[arg(long, default_value_t = 256)]
    pub(crate) size: usize,
    /// Number of client connections
    #[arg(long, default_value_t = 50)]
    pub(crate) connections: usize,
    /// Number of rounds; the median is reported
    #[arg(long, default_value_t = 5)]
    pub(crate) rounds: usize,
    /// Approximate duration of one case; every server gets the same number of requests
    #[arg(long, default_value_t = 1.0, default_value_if("lossless", "true", "0.5"))]
    pub(crate) seconds: f64,
    /// Connect to every server as an ACL user that is restricted to some commands and keys
    #[arg(long, conflicts_with_all = ["proxies", "messages", "collections", "memory"])]
    pub(crate) acl: bool,
    /// Connect to every server with TLS 1.3 and a client certificate, at depths 1 and 16
    #[arg(long, conflicts_with_all = ["proxies", "messages", "collections", "memory"])]
    #[arg(conflicts_with_all = ["cluster", "floor", "build_peers"])]
    pub(crate) tls: bool,
}

impl Shape {
    /// Whether the clients use TLS or a restricted user, which have targets of their own.
    pub(crate) fn is_secured(&self) -> bool {
        self.acl || self.tls
    }
}

/// The command of a case.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Set,
    Get,
    /// Three GETs for each SET with a TTL.
    Mixed,
}

impl Operation {
    /// The name in prose.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Operation::Set => "SET",
            Operation::Get => "GET",
            Operation::Mixed => "mixed",
        }
    }
}

/// One operation at one pipeline depth.
#[derive(Clone, Copy)]
pub(crate) struct Case {
    pub(crate) operation: Operation,
    pub(crate) depth: usize,
}

impl Case {
    /// Each of these operations at each of these depths.
    pub(crate) fn all(operations: &[Operation], depths: &[usize]) -> Vec<Case> {
        let at = |&depth| operations.iter().map(move |&operation| Case { operation, depth });
        depths.iter().flat_map(at).collect()
    }

    /// The name in `--only` and in tables, such as `set-16`.
    pub(crate) fn name(self) -> String {
        format!("{}-{}", self.operation.label().to_lowercase(), self.depth)
    }

    /// The number of requests that keeps a typical server busy for `seconds`. It is the same for
    /// every server, so that all do the same work.
    pub(crate) fn requests(self, seconds: f64) -> u64 {
        let per_second = match self.depth {
            1 => 120_000.0,
            16 => 800_000.0,
            _ => 1_500_000.0,
        };
        (per_second * seconds) as u64
    }
}

/// The number of keys at which the dataset no longer fits in any CPU cache.
pub(crate) const MANY_KEYS: u64 = 5_000_000;

impl Options {
    /// The case that `--only` names, or else those whose name contains it.
    pub(crate) fn cases(&self) -> Result<Vec<Case>> {
        let is_shallow =
            self.shape.is_secured() || self.instead.lossless || self.instead.threads.is_some();
        let depths: &[usize] = if is_shallow { &[1, 16] } else { &[1, 16, 64] };
        let mut cases = Case::all(&[Operation::Set, Operation::Get], depths);
        let names: Vec<String> = cases.iter().map(|case| case.name()).collect();
        if names.contains(&self.only) {
            cases.retain(|case| case.name() == self.only);
        }
        cases.retain(|case| case.name().contains(&self.only));
        ensure!(!cases.is_empty(), "--only matches no case; the cases are: {}", names.join(", "));
        Ok(cases)
    }
}
