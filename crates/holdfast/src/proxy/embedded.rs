//! The proxy at a server's `proxy-port`, on a thread of its own: a relay in a cluster, and a
//! forwarder in a replica set.

use super::forwarding::{self, available_files};
use crate::addresses;
use config::Config;
use connector::Target;
use driver::{Driver, LogSink, Mailboxes, TlsContext};
use machine::{Address, Level};
use proxy::{BackendConfig, Frontend, Relay, RelaySetup, Seeds};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::thread;

/// The proxy's in-process address.
const PROXY: Address = Address(2);

/// Whether a server with this configuration has a proxy.
pub(crate) fn is_configured(config: &Config) -> bool {
    config.cluster.ports.proxy != 0 && (config.cluster.enabled || config.is_declared())
}

/// Splits the file descriptors between the node and its proxy, so that neither can starve the
/// other. Returns the proxy's share.
pub(crate) fn reserve_files(config: &mut Config, log: &mut LogSink) -> std::io::Result<u64> {
    // A blocked or subscribed client of the proxy takes two.
    let clients = u64::from(config.admission.max_clients);
    let available = available_files(3 * clients)?;
    let share = available.saturating_sub(clients + config.reserved_files()).max(available / 3);
    config.clients.possible = config.clients.possible.saturating_sub(share);
    let left = config.max_clients_within(available - share).max(1);
    if left < clients {
        config.admission.max_clients = left as u32;
        let text = format!(
            "maxclients has been reduced to {left} to leave {share} file descriptors for \
             proxy-port. If you need higher maxclients increase 'ulimit -n'."
        );
        log(Level::Warning, &text);
    }
    Ok(share)
}

/// Starts the proxy with a budget of `files` descriptors and returns its in-process address.
pub(super) fn start(
    config: &Config,
    files: u64,
    (post, tls): (Mailboxes, TlsContext),
    log: LogSink,
) -> Result<Address, String> {
    let (bound, read_port) = (addresses::bind_addresses(config), config.cluster.ports.proxy_read);
    let mut ports = vec![(config.cluster.ports.proxy, "proxy-port")];
    ports.extend((read_port != 0).then_some((read_port, "proxy-read-port")));
    for &(port, directive) in &ports {
        for (ip, _) in bound.iter().filter(|(_, must)| *must) {
            if let Err(error) = TcpListener::bind((*ip, port)) {
                let why = client::reason(&error);
                return Err(format!("Failed listening on port {port} ({directive}): {why}"));
            }
        }
    }
    let options = driver::Options {
        log,
        mailboxes: post,
        tls,
        ends_silent_outgoing: config.is_declared(),
        ..driver::Options::default()
    };
    if !config.cluster.enabled {
        let setup = proxy::Setup {
            bind: bound,
            backlog: config.process.tcp_backlog,
            source: config.repl.source.parse().ok(),
            clients: (files / 2).max(1) as usize,
            moves_clients: true,
        };
        let started = forwarding::start(setup, options);
        return started.map(|()| forwarding::FORWARDER).map_err(|error| error.to_string());
    }
    let transport = config.proxy_transport();
    let node = Target { host: own_address(&bound).to_string(), port: transport.node_port };
    let listen_on = move |address| transport.listener.at(address);
    let on =
        |port| bound.iter().map(move |(ip, must)| (listen_on(SocketAddr::new(*ip, port)), *must));
    let front = Frontend {
        listen: ports.iter().flat_map(|(port, _)| on(*port)).collect(),
        backlog: config.process.tcp_backlog,
        admission: config.admission.for_proxy(),
        filters_commands: false,
        servers: BackendConfig::Cluster(Seeds {
            nodes: vec![node],
            is_embedded: true,
            ..Seeds::default()
        }),
    };
    let relay = Relay::new(RelaySetup {
        frontends: vec![front],
        files: files as usize,
        version: wire::REDIS_VERSION,
        statistics: None,
        host: String::new(),
    })
    .with_read_port(read_port)
    .with_tls_to_servers(transport.connects_with_tls);
    let options = driver::Options { address: PROXY, max_connections: files as usize, ..options };
    let mut driver = Driver::new(relay, options).map_err(|error| error.to_string())?;
    let run = move || {
        driver::allocator::excluded(|| {
            let status = driver.run().unwrap_or_else(|error| {
                eprintln!("holdfast: the proxy failed: {error}");
                1
            });
            std::process::exit(status);
        });
    };
    let thread = thread::Builder::new().name("proxy".into()).spawn(run);
    thread.map(|_| PROXY).map_err(|error| error.to_string())
}

/// An address at which the node can be reached from its own host.
fn own_address(bound: &[(IpAddr, bool)]) -> IpAddr {
    let required = bound.iter().find(|(_, must)| *must);
    match required.or(bound.first()).map(|(ip, _)| *ip) {
        Some(ip) if !ip.is_unspecified() => ip,
        Some(IpAddr::V6(_)) => Ipv6Addr::LOCALHOST.into(),
        _ => Ipv4Addr::LOCALHOST.into(),
    }
}
