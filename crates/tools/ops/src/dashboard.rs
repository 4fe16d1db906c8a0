//! `holdfast dashboard`: a live web page for a deployment, with actions.
//!
//! The `monitor` thread surveys the deployment once a second with `doctor`, and `routes` serves the
//! result to the page in `assets/`. An `action` is planned, confirmed, and then run as a `job`;
//! changes to a cluster go through `ops::cluster`. Every request passes the `guard` first.

mod action;
mod assets;
mod failover;
mod guard;
mod job;
mod monitor;
mod routes;
mod series;
mod state;
mod timeline;

use client::{Address, Connector};
use guard::Guard;
use job::Jobs;
use monitor::Monitor;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use survey::{Access, Target};

const TOKEN_VARIABLE: &str = "HOLDFAST_DASHBOARD_TOKEN";
const MIN_TOKEN_LENGTH: usize = 16;

/// The arguments of `holdfast dashboard`.
#[derive(clap::Args)]
pub struct Options {
    /// Port of the web page; 0 picks a free one
    #[arg(long, default_value_t = 8379)]
    port: u16,
    /// Address to listen on. With a non-loopback address, every request needs the token
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1")]
    bind: IpAddr,
    /// A host name by which browsers reach the page, besides IP addresses and localhost
    #[arg(long, value_name = "NAME")]
    allow_host: Vec<String>,
    /// Enable failovers and changes to a cluster. They need the token, which is generated unless
    /// HOLDFAST_DASHBOARD_TOKEN is set
    #[arg(long)]
    actions: bool,
    #[command(flatten)]
    target: Target,
}

/// Why the dashboard did not start.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The address is in use, or not one of this host.
    #[error("cannot listen on {0} ({1}); choose another port or address")]
    Listen(SocketAddr, io::Error),
    /// The token in the environment is too easy to guess, or does not fit into a URL.
    #[error("{TOKEN_VARIABLE} must be at least {MIN_TOKEN_LENGTH} letters, digits, '-' or '_'")]
    Token,
    /// The system has no thread or no random bytes to give.
    #[error("cannot start the dashboard: {0}")]
    System(#[from] io::Error),
}

/// A running dashboard. Dropping it stops the web server.
pub struct Dashboard {
    url: String,
    jobs: Arc<Jobs>,
    _server: http_server::Server,
}

/// Where the page is served, and what it may do.
struct Exposure<'e> {
    address: SocketAddr,
    host_names: &'e [String],
    actions: bool,
}

impl Dashboard {
    /// Serves a read-only page on the loopback address. The nodes are not contacted until the page
    /// is opened.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn local(seeds: Vec<Address>, connector: &Connector, port: u16) -> Result<Self, Error> {
        let access = Access::new(connector, None);
        let monitor = Monitor::new(seeds, &access);
        let address = (Ipv4Addr::LOCALHOST, port).into();
        Self::start(monitor, access, &Exposure { address, host_names: &[], actions: false })
    }

    fn start(monitor: Monitor, access: Access, exposure: &Exposure<'_>) -> Result<Self, Error> {
        let Exposure { address, host_names, actions } = *exposure;
        let listener = TcpListener::bind(address).map_err(|error| Error::Listen(address, error))?;
        // The slow log has keys and values, which a local user without the password may not read.
        let is_private =
            !address.ip().is_loopback() || !host_names.is_empty() || access.is_privileged();
        let token = (is_private || actions).then(token).transpose()?;
        let mut shown = listener.local_addr()?;
        if shown.ip().is_unspecified() {
            shown.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        let fragment = match &token {
            Some((token, true)) => format!("#token={token}"),
            _ => String::new(),
        };
        let guard =
            Guard::new(token.as_ref().map(|token| token.0.as_str()), host_names, is_private);
        let jobs = Arc::new(Jobs::new(access.clone()));
        let key_access = Mutex::new(access);
        let app = routes::App { guard, monitor, jobs: Arc::clone(&jobs), actions, key_access };
        let _server = http_server::serve("dashboard", vec![listener], routes::router(app))?;
        Ok(Dashboard { url: format!("http://{shown}/{fragment}"), jobs, _server })
    }

    /// The address of the page, with the token if one was generated.
    pub fn url(&self) -> &str {
        &self.url
    }
}

/// The token, and whether it was generated. One from the environment is never printed.
fn token() -> Result<(String, bool), Error> {
    let Some(given) = std::env::var_os(TOKEN_VARIABLE) else {
        let mut random = [0; 16];
        getrandom::fill(&mut random).map_err(io::Error::other)?;
        return Ok((format!("{:032x}", u128::from_le_bytes(random)), true));
    };
    let is_valid = |token: &String| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        token.len() >= MIN_TOKEN_LENGTH && token.chars().all(is_allowed)
    };
    given.into_string().ok().filter(is_valid).map(|token| (token, false)).ok_or(Error::Token)
}

/// Serves the page until SIGINT or SIGTERM.
///
/// # Errors
/// The arguments are invalid, the given node cannot be read, or the port cannot be used.
pub fn run(options: &Options) -> Result<(), Box<dyn std::error::Error>> {
    let (seed, access) = options.target.resolve()?;
    // A second signal ends the process without waiting for the job.
    let stop = crate::cluster::interruption()?;
    let monitor = Monitor::new(vec![seed.clone()], &access);
    monitor.start()?;
    let (address, actions) = ((options.bind, options.port).into(), options.actions);
    let exposure = Exposure { address, host_names: &options.allow_host, actions };
    let dashboard = Dashboard::start(monitor, access, &exposure)?;
    println!("Dashboard for {}: {}", survey::name(&seed), dashboard.url());
    if !actions {
        println!("It is read-only; --actions enables failovers and changes to a cluster.");
    }
    if !options.bind.is_loopback() {
        println!(
            "HTTP is not encrypted: outside a trusted network, use a TLS proxy or an SSH tunnel."
        );
    }
    while !stop.load(Ordering::Relaxed) {
        std::thread::sleep(Duration::from_millis(100));
    }
    dashboard.jobs.stop();
    Ok(())
}

/// A panic ends the process, so a lock is never poisoned.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
