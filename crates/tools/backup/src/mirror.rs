//! `holdfast mirror`: archives one deployment in a local directory, and replays that log on
//! another as it grows.

mod checkpoints;
mod foreign_indexes;
pub mod migrate;
mod promote;
mod replacement;
mod standby;

use super::archive::Archive;
use super::encryption::Keys;
use super::follow::{ClockSetBack, Follower, now};
use super::primaries::Seed;
use super::{Error, Result, metrics};
use client::{Address, ConnectionOptions, address};
use promote::Eviction;
use replacement::Confirmations;
use standby::Standby;
use std::net::SocketAddr;
use std::os::unix::ffi::OsStringExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use survey::{Access, SentinelLogin};

/// The time between segments, with and without writes.
const INTERVALS: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(1)];

/// The arguments of `holdfast mirror`.
#[derive(clap::Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct Options {
    #[command(subcommand)]
    action: Option<Action>,
    /// Any server or Sentinel of the source: HOST:PORT, or a redis:// or rediss:// URI
    #[arg(required = true)]
    source: Option<String>,
    /// Any server or Sentinel of the target, all of whose servers have 'standby yes'
    #[arg(required = true)]
    target: Option<String>,
    /// Where the writes wait for the target
    #[arg(long, value_name = "DIRECTORY", default_value = "holdfast-mirror")]
    dir: String,
    #[command(flatten)]
    confirmations: Confirmations,
    /// Serve /metrics at this address
    #[arg(long, value_name = "IP:PORT")]
    metrics: Option<SocketAddr>,
    #[command(flatten)]
    sites: Sites,
}

#[derive(clap::Subcommand)]
enum Action {
    /// Stop the writes to the source, wait for the running mirror, and promote the target
    Switch {
        /// Any server or Sentinel of the source
        source: String,
        /// Any server or Sentinel of the target
        target: String,
        /// Continue if the source cannot reject writes, because it runs Redis or Valkey
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        eviction: Eviction,
        #[command(flatten)]
        sites: Sites,
    },
    /// Let the target accept writes without the source, and report how far it has come
    Promote {
        /// Any server or Sentinel of the target
        target: String,
        /// Promote a target whose first copy is incomplete
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        eviction: Eviction,
        #[command(flatten)]
        sites: Sites,
    },
}

/// How to connect to both deployments.
#[derive(clap::Args)]
#[command(about = None, long_about = None)]
struct Sites {
    /// Name of the primary, if the Sentinels monitor several
    #[arg(long, value_name = "NAME")]
    master: Option<String>,
    /// User on the target, if it differs. HOLDFAST_TARGET_AUTH has the password, if that differs
    #[arg(long, value_name = "NAME")]
    target_user: Option<String>,
    #[command(flatten)]
    sentinels: SentinelLogin,
    #[command(flatten)]
    connection: ConnectionOptions,
}

impl Sites {
    fn source(&self, site: &str) -> Result<Seed> {
        let (address, access) = self.locate(site, self.connection.clone())?;
        Ok(Seed::at(address, access, self.master.clone(), true))
    }

    fn target(&self, site: &str) -> Result<Seed> {
        let mut options = self.connection.clone();
        let password = std::env::var_os("HOLDFAST_TARGET_AUTH").map(OsStringExt::into_vec);
        let user = self.target_user.clone().map(String::into_bytes);
        for (name, value) in [("--user", user), ("--pass", password)] {
            value.map(|bytes| options.set(name, &bytes)).transpose().map_err(Error::refused)?;
        }
        let (address, access) = self.locate(site, options)?;
        let hint = "Give the target's password in HOLDFAST_TARGET_AUTH.";
        Ok(Seed::at(address, access.with_password_hint(hint), self.master.clone(), true))
    }

    fn locate(&self, site: &str, mut options: ConnectionOptions) -> Result<(Address, Access)> {
        let address = if site.contains("://") {
            options.set("-u", site.as_bytes()).map_err(Error::refused)?;
            let address = options.address().map_err(Error::refused)?;
            address.ok_or_else(|| Error::refused(client::Error::NoAddress))?
        } else {
            address::parse_or(site, 6379).map_err(Error::refused)?
        };
        let connector = options.connector(Duration::ZERO).map_err(Error::refused)?;
        Ok((address, Access::new(&connector, self.sentinels.credentials())))
    }
}

/// Runs the mirror until it is stopped, or one of its subcommands.
///
/// # Errors
/// See [`Error`].
pub fn run(options: &Options) -> Result<()> {
    crate::deny_files_to_others();
    match (&options.action, &options.source, &options.target) {
        (Some(Action::Switch { source, target, force, eviction, sites }), ..) => {
            promote::switch(&sites.source(source)?, &sites.target(target)?, *force, *eviction)
        }
        (Some(Action::Promote { target, force, eviction, sites }), ..) => {
            promote::promote(&sites.target(target)?, *force, *eviction)
        }
        (None, Some(source), Some(target)) => {
            let sites = (options.sites.source(source)?, options.sites.target(target)?);
            replicate(sites, &options.dir, options.confirmations, options.metrics)
        }
        _ => Err(Error::Refused("a source and a target are required".into())),
    }
}

/// Returns when the target has been promoted.
fn replicate(
    (source, target): (Seed, Seed),
    dir: &str,
    confirmations: Confirmations,
    metrics: Option<SocketAddr>,
) -> Result<()> {
    let listener = metrics.map(metrics::listen).transpose()?;
    let archive = Archive::open(dir, true, Keys::default())?;
    archive.claim_for_mirror()?;
    let follower = Follower::spawn(source, archive, INTERVALS, ClockSetBack::StayAhead)?;
    let reached = Arc::new(AtomicU64::new(now()));
    let (shared, shared_time) = (Arc::clone(&follower), Arc::clone(&reached));
    let _metrics = metrics::serve(listener, move || {
        let lag = now().saturating_sub(shared_time.load(Relaxed));
        vec![
            (
                "holdfast_mirror_lag_seconds",
                lag as f64 / 1000.0,
                "The age of the oldest write that the target may lack.",
            ),
            (
                "holdfast_mirror_gaps_total",
                shared.state().gaps as f64,
                "Gaps that have needed a new copy.",
            ),
        ]
    })?;
    Standby::new(&follower, &target, confirmations, &reached).run()
}
