//! `holdfast proxy`: a single address for clients that support neither Cluster nor Sentinel.

mod deployment;
pub(crate) mod embedded;
pub(crate) mod forwarding;
mod lifecycle;
pub(crate) mod nutcracker;
pub(crate) mod starter;
mod tls;

use crate::addresses::resolve_host;
use crate::metrics_port;
use crate::server::supervisor::Supervisor;
use client::{ConnectionOptions, address};
use connector::{Credentials, MaintenanceAddress, MoveClients, Target};
use driver::{Driver, LogSink, Mailboxes, SPARE_FILES};
use forwarding::{FORWARDER, SENTINEL};
use http_server::exporter::Program;
use lifecycle::StandaloneProxy;
use machine::{Address, Level, ListenOn, Machine, Span};
use proxy::pools::{NutcrackerConfig, Pool, PoolAddress};
use proxy::{BackendConfig, DiscoveryConfig, Frontend, PrimaryDiscovery, RelaySetup, Seeds};
use std::fmt::Display;
use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::thread;
use tls::ProxyTls;

/// In-process addresses of the proxy and of its signal thread.
const RELAY: Address = Address(0);
const SIGNALS: Address = Address(1);

/// Options of `holdfast proxy`.
#[derive(clap::Args, Debug)]
#[command(mut_arg("insecure", |arg| arg.hide(true)), mut_arg("sni", |arg| arg.hide(true)))]
pub(crate) struct Options {
    /// Server pool configuration in twemproxy's nutcracker.yml format
    #[arg(required_unless_present_any = ["deployment", "cluster", "sentinel", "uri"])]
    #[arg(conflicts_with_all = ["port", "bind", "user", "pass", "uri", "askpass"])]
    file: Option<PathBuf>,
    /// Proxy to the replica set or cluster with these peers: HOST:PORT[,HOST:PORT...]
    #[arg(long, value_name = "PEERS", value_delimiter = ',', num_args = 1..)]
    #[arg(conflicts_with_all = ["file", "cluster", "sentinel"])]
    deployment: Vec<String>,
    /// Send reads to the replicas, as if each client had sent READONLY. They get the same answers
    #[arg(long, requires = "deployment", conflicts_with_all = ["file", "cluster", "sentinel"])]
    read_from_replicas: bool,
    /// Prefer the replicas that have this availability-zone
    #[arg(long, value_name = "ZONE", requires = "deployment")]
    #[arg(conflicts_with_all = ["file", "cluster", "sentinel"])]
    availability_zone: Option<String>,
    /// Proxy to the cluster with these seed nodes: HOST:PORT[,HOST:PORT...]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', conflicts_with = "file")]
    cluster: Vec<String>,
    /// Proxy to the primary that these Sentinels monitor: HOST:PORT[,HOST:PORT...]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    #[arg(conflicts_with_all = ["file", "cluster"])]
    sentinel: Vec<String>,
    /// Name of the monitored primary, with --sentinel
    #[arg(long, value_name = "NAME", default_value = "mymaster")]
    master: String,
    /// Port to listen on
    #[arg(short, long, default_value_t = 6379, value_parser = clap::value_parser!(u16).range(1..))]
    port: u16,
    /// Addresses to listen on. A non-loopback address accepts remote clients
    #[arg(short, long, default_values = ["127.0.0.1", "-::1"])]
    bind: Vec<String>,
    /// Maximum number of connected clients
    #[arg(long, default_value_t = 10_000)]
    clients: u32,
    /// Number of threads that read from and write to clients
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=128))]
    io_threads: u8,
    /// When stopping, tell the clients that ask for it to reconnect to this load balancer
    #[arg(long, value_name = "HOST[:PORT]", value_parser = maintenance_address)]
    #[arg(conflicts_with = "sentinel")]
    maintenance_address: Option<MaintenanceAddress>,
    /// How long a stopping proxy waits for those clients
    #[arg(long, value_name = "SECONDS", default_value_t = 6, requires = "maintenance_address")]
    #[arg(value_parser = clap::value_parser!(u64).range(..=3600))]
    drain_timeout: u64,
    /// HTTP port of /metrics, /healthz and /readyz
    #[arg(long, value_name = "PORT")]
    metrics_port: Option<u16>,
    /// Addresses of the metrics port [default: those of --bind]
    #[arg(long, value_name = "ADDRESS", requires = "metrics_port")]
    metrics_bind: Vec<String>,
    #[command(flatten)]
    connection: ConnectionOptions,
    #[command(flatten)]
    listener: tls::ListenerOptions,
}

impl Options {
    fn maintenance(&self) -> Option<MoveClients> {
        let address = self.maintenance_address.clone()?;
        Some(MoveClients { address, timeout: Span::secs(self.drain_timeout) })
    }

    /// Whether a deployment's proxy may be one of several behind a load balancer. The clients of a
    /// proxy that listens only on loopback have all their connections there.
    fn is_load_balanced(&self) -> bool {
        let is_remote = |word: &String| bound(word).is_ok_and(|(ip, _)| !ip.is_loopback());
        !self.deployment.is_empty()
            && (self.maintenance_address.is_some() || self.bind.iter().any(is_remote))
    }
}

fn maintenance_address(text: &str) -> Result<MaintenanceAddress, &'static str> {
    MaintenanceAddress::parse(text).ok_or(MaintenanceAddress::SYNTAX)
}

/// Runs the proxy until shutdown. Returns whether it exited successfully.
pub(crate) fn run(options: &Options) -> Result<bool, String> {
    let tls = ProxyTls::load(&options.listener, &options.connection.tls())?;
    if !options.deployment.is_empty() {
        deployment::run(options, tls)
    } else if !options.sentinel.is_empty() {
        run_sentinel_proxy(options, tls)
    } else if let Some(file) = &options.file {
        run_relay(options, pools(settings(file)?, &mut log())?, tls)
    } else {
        let (nodes, credentials) = (targets(&options.cluster, options)?, credentials(options)?);
        run_relay(options, cluster(options, Seeds { nodes, credentials, ..Seeds::default() })?, tls)
    }
}

fn run_relay(options: &Options, fronts: Vec<Frontend>, tls: ProxyTls) -> Result<bool, String> {
    let post = Mailboxes::new();
    let _metrics = start_metrics(options, post.clone(), RELAY)?;
    let endpoints = ProxyEndpoints {
        fronts,
        statistics: None,
        file: options.file.clone().map(|file| (file, log())),
        tls,
        io_threads: options.io_threads.into(),
        maintenance: options.maintenance(),
        is_load_balanced: options.is_load_balanced(),
    };
    serve(endpoints, options.clients, post, log(), || {})
}

/// Starts the metrics port, if there is one, for the machine that serves the clients.
fn start_metrics(
    options: &Options,
    post: Mailboxes,
    machine: Address,
) -> Result<Option<http_server::exporter::Server>, String> {
    let Some(port) = options.metrics_port else { return Ok(None) };
    let words = if options.metrics_bind.is_empty() { &options.bind } else { &options.metrics_bind };
    let addresses: Vec<_> = words.iter().map(|word| bound(word)).collect::<Result<_, _>>()?;
    metrics_port::start(Program::Proxy, (&addresses, port), (post, machine))
}

/// The listeners and backends of a proxy.
pub(crate) struct ProxyEndpoints {
    pub(crate) fronts: Vec<Frontend>,
    /// Address of the stats listener.
    pub(crate) statistics: Option<ListenOn>,
    /// The configuration file to reload on SIGHUP, and the log for its warnings.
    pub(crate) file: Option<(PathBuf, LogSink)>,
    pub(crate) tls: ProxyTls,
    pub(crate) io_threads: usize,
    pub(crate) maintenance: Option<MoveClients>,
    /// The primaries have to hold their blocking pops while the proxy stops.
    pub(crate) is_load_balanced: bool,
}

/// Serves up to `clients` clients until shutdown. Returns whether it exited successfully. Calls
/// `ready` once all required listeners are bound.
pub(crate) fn serve(
    endpoints: ProxyEndpoints,
    clients: u32,
    post: Mailboxes,
    log: LogSink,
    mut ready: impl FnMut() + Send + 'static,
) -> Result<bool, String> {
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    // The number of backend connections is unknown, so raise the limit to its maximum.
    let files = driver::raise_open_files(driver::max_open_files());
    let spare = 2 * SPARE_FILES + machine::io_thread_files(endpoints.io_threads);
    let files = files.map_err(|error| error.to_string())?.saturating_sub(spare);
    let tls = endpoints.tls;
    let is_deployment = |front: &Frontend| match &front.servers {
        BackendConfig::Cluster(seeds) => seeds.is_deployment,
        BackendConfig::Pool(_) => false,
    };
    let ends_silent_outgoing = endpoints.fronts.iter().any(is_deployment);
    let setup = RelaySetup {
        frontends: with_options(endpoints.fronts, clients, &tls),
        files: files as usize,
        version: wire::REDIS_VERSION,
        statistics: endpoints.statistics,
        host,
    };
    let relay = StandaloneProxy::new(
        setup,
        tls.connects(),
        endpoints.maintenance,
        endpoints.is_load_balanced,
    );
    let supervisor = Supervisor::new("systemd");
    let options = driver::Options {
        log,
        ready: Box::new(move || {
            ready();
            supervisor.ready();
        }),
        signals: true,
        mailboxes: post.clone(),
        address: RELAY,
        tls: tls.context.clone(),
        io_threads: endpoints.io_threads,
        ends_silent_outgoing,
        // Each client may have a connection to a server too.
        max_connections: files.min(2 * u64::from(clients)) as usize,
        ..driver::Options::default()
    };
    let mut driver = Driver::new(relay, options).map_err(|error| error.to_string())?;
    let reloading = match endpoints.file {
        Some((file, log)) => reload_on_sighup(file, (clients, tls), log, post),
        None => reload_tls_on_sighup(tls),
    };
    reloading.map_err(|error| error.to_string())?;
    let status = driver.run().map_err(|error| error.to_string())?;
    supervisor.stopping();
    Ok(status == 0)
}

/// Sets the limit on the number of clients of all fronts together, and their use of TLS.
fn with_options(mut fronts: Vec<Frontend>, clients: u32, tls: &ProxyTls) -> Vec<Frontend> {
    for front in &mut fronts {
        front.admission.max_clients = clients;
        tls.secure(front);
    }
    fronts
}

/// Reloads the configuration on SIGHUP. An invalid file changes nothing.
fn reload_on_sighup(
    file: PathBuf,
    (clients, tls): (u32, ProxyTls),
    mut log: LogSink,
    mailboxes: Mailboxes,
) -> std::io::Result<()> {
    at_signal(signal_hook::consts::SIGHUP, move || {
        tls.reload(&mut log);
        let fronts = settings(&file).and_then(|settings| pools(settings, &mut log));
        let fronts = fronts.map(|fronts| with_options(fronts, clients, &tls));
        // The proxy logs the outcome.
        mailboxes.send(SIGNALS, RELAY, Box::new(fronts));
    })
}

/// Reloads the certificates on SIGHUP, if there are any.
fn reload_tls_on_sighup(tls: ProxyTls) -> std::io::Result<()> {
    if !tls.is_on() {
        return Ok(());
    }
    at_signal(signal_hook::consts::SIGHUP, move || tls.reload(&mut log()))
}

/// Spawns a thread that calls `act` on each delivery of `signal`. For SIGHUP, create the driver
/// first, because that sets the signal to be ignored.
pub(crate) fn at_signal(
    signal: i32,
    mut act: impl FnMut() + Send + 'static,
) -> std::io::Result<()> {
    let (mut signals, handler) = UnixStream::pair()?;
    signal_hook::low_level::pipe::register(signal, handler)?;
    let wait = move || {
        while signals.read_exact(&mut [0]).is_ok() {
            act();
        }
    };
    thread::Builder::new().name("signal".into()).spawn(wait).map(drop)
}

/// Forwards clients to the primary that the Sentinels report.
fn run_sentinel_proxy(options: &Options, tls: ProxyTls) -> Result<bool, String> {
    let discovery = PrimaryDiscovery::new(DiscoveryConfig {
        sentinels: targets(&options.sentinel, options)?,
        credentials: credentials(options)?,
        tls: tls.connects(),
        master: options.master.clone(),
        port: options.port,
        forwarder: FORWARDER,
    });
    run_forwarder(options, discovery, tls)
}

/// Runs a forwarder, and on this thread the machine that sends it its routes.
fn run_forwarder(
    options: &Options,
    discovery: impl Machine + Send + 'static,
    tls: ProxyTls,
) -> Result<bool, String> {
    let post = Mailboxes::new();
    let _metrics = start_metrics(options, post.clone(), FORWARDER)?;
    let setup = proxy::Setup {
        moves_clients: options.sentinel.is_empty(),
        bind: bind_addresses(options)?,
        backlog: 511,
        source: None,
        clients: client_capacity(options.clients, options.io_threads)?,
    };
    let driver_options = driver::Options {
        log: log(),
        mailboxes: post.clone(),
        tls: tls.context.clone(),
        io_threads: options.io_threads.into(),
        ends_silent_outgoing: !options.deployment.is_empty(),
        ..driver::Options::default()
    };
    forwarding::start(setup, driver_options).map_err(|error| error.to_string())?;
    let status = Driver::new(discovery, discovery_options(&post, &tls)).and_then(|mut driver| {
        reload_tls_on_sighup(tls)?;
        driver.run()
    });
    Supervisor::new("systemd").stopping();
    forwarding::close_clients(FORWARDER, &post);
    status.map(|status| status == 0).map_err(|error| error.to_string())
}

fn discovery_options(post: &Mailboxes, tls: &ProxyTls) -> driver::Options {
    driver::Options {
        log: log(),
        ready: Box::new(|| Supervisor::new("systemd").ready()),
        signals: true,
        mailboxes: post.clone(),
        address: SENTINEL,
        tls: tls.context.clone(),
        ..driver::Options::default()
    }
}

fn log() -> LogSink {
    Box::new(|level: Level, text: &str| {
        if level >= Level::Notice {
            // A closed standard output must not stop the proxy.
            let _ = writeln!(std::io::stdout(), "{text}");
        }
    })
}

/// How many forwarded clients there can be. Each takes two file descriptors.
fn client_capacity(clients: u32, io_threads: u8) -> Result<usize, String> {
    let spare = 2 * SPARE_FILES + machine::io_thread_files(io_threads.into());
    let wanted = 2 * u64::from(clients) + spare;
    let limit = driver::raise_open_files(wanted).map_err(|error| error.to_string())?;
    Ok((limit.min(wanted).saturating_sub(spare) / 2) as usize)
}

/// Builds the only frontend of a cluster's proxy.
fn cluster(options: &Options, seeds: Seeds) -> Result<Vec<Frontend>, String> {
    let on = |(ip, must)| (ListenOn::Tcp(SocketAddr::new(ip, options.port)), must);
    let listen = bind_addresses(options)?.into_iter().map(on).collect();
    Ok(vec![Frontend::new(listen, 511, BackendConfig::Cluster(seeds))])
}

fn bind_addresses(options: &Options) -> Result<Vec<(IpAddr, bool)>, String> {
    options.bind.iter().map(|address| bound(address)).collect()
}

/// Reads a nutcracker.yml file.
pub(crate) fn settings(file: &Path) -> Result<NutcrackerConfig, String> {
    let file_error = |why: &dyn Display| format!("{}: {why}", file.display());
    let text = crate::server::read_text(file).map_err(|error| file_error(&error))?;
    NutcrackerConfig::read(&text).map_err(|wrong| file_error(&wrong))
}

/// Builds a frontend for each pool and logs the configuration's warnings.
pub(crate) fn pools(
    settings: NutcrackerConfig,
    log: &mut LogSink,
) -> Result<Vec<Frontend>, String> {
    settings.warnings().for_each(|remark| log(Level::Warning, &remark));
    settings.pools.into_iter().map(front).collect()
}

/// Builds the frontend of one pool.
fn front(pool: Pool) -> Result<Frontend, String> {
    let listen = match &pool.listen.endpoint {
        PoolAddress::Unix(path) => {
            ListenOn::Unix { path: path.clone(), mode: pool.listen.mode.unwrap_or(0) }
        }
        PoolAddress::Tcp(Target { host, port }) => {
            let why = || format!("{}: cannot resolve listen address '{host}'", pool.name);
            ListenOn::Tcp(SocketAddr::new(resolve_host(host).ok_or_else(why)?, *port))
        }
    };
    Ok(Frontend::new(vec![(listen, true)], pool.listen.backlog, BackendConfig::Pool(pool)))
}

/// Credentials for reading the topology. Clients authenticate with their own.
fn credentials(options: &Options) -> Result<Option<Credentials>, String> {
    options.connection.credentials().map_err(|error| error.to_string())
}

/// The addresses in `words` or, if there are none, the one in `-u`.
fn targets(words: &[String], options: &Options) -> Result<Vec<Target>, String> {
    let addresses =
        words.iter().map(|word| address::parse(word).map_err(|error| error.to_string()));
    let mut addresses = addresses.collect::<Result<Vec<_>, _>>()?;
    if addresses.is_empty() {
        addresses.extend(options.connection.address().map_err(|error| error.to_string())?);
    }
    Ok(addresses.into_iter().map(|(host, port)| Target { host, port }).collect())
}

/// Resolves a `--bind` address. The flag is false for an optional address (`-` prefix).
fn bound(address: &str) -> Result<(IpAddr, bool), String> {
    let (host, must) = match address.strip_prefix('-') {
        Some(host) => (host, false),
        None => (address, true),
    };
    let ip = resolve_host(host).ok_or_else(|| format!("cannot resolve listen address '{host}'"))?;
    Ok((ip, must))
}
