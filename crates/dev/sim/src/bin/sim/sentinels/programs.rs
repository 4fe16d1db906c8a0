//! Builds the server and Sentinel state machines from their configuration files.

use super::plan::DeploymentSpec;
use crate::lossless::Directives;
use crate::server::{PORT, ip};
use crate::setup::{load_settings, new_node};
use config::Config;
use machine::{Address, ListenOn, Machine};
use node::Node;
use sentinel::{Sentinel, ServerConfig, Settings, Setup, Words};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// The port of every Sentinel.
pub(super) const SENTINEL_PORT: u16 = 26379;
/// What the Sentinels call the group.
pub(super) const GROUP: &str = "g";
/// The names of the configuration files.
pub(super) const SERVER_FILE: &str = "redis.conf";
pub(super) const SENTINEL_FILE: &str = "sentinel.conf";

/// Returns a server's configuration, with `replicaof` if `primary` is given.
pub(super) fn server_text(shape: &DeploymentSpec, primary: Option<usize>) -> String {
    let mut text = format!(
        "port {PORT}\nbind 0.0.0.0\nprotected-mode no\nsave \"{}\"\nrepl-diskless-sync-delay 0\n\
         repl-backlog-size 16kb\n",
        shape.save
    );
    if shape.aof.on {
        text.push_str(&format!("appendonly yes\nappendfsync {}\n", shape.aof.fsync));
    }
    if let Some(primary) = primary {
        text.push_str(&format!("replicaof {} {PORT}\n", ip(primary)));
    }
    text
}

/// Replaces the directives of lossless mode and of the deployment in a server's configuration.
fn with_directives(text: &[u8], directives: &Directives) -> Vec<u8> {
    let is_replaced =
        |line: &[u8]| line.starts_with(b"lossless") || line.starts_with(b"deployment-");
    let kept = text.split_inclusive(|byte| *byte == b'\n').filter(|line| !is_replaced(line));
    let added: String =
        directives.lines().map(|(name, value)| format!("{name} \"{value}\"\n")).collect();
    kept.flatten().copied().chain(added.into_bytes()).collect()
}

/// The number of the host of a server or Sentinel.
pub(super) fn host_of(shape: &DeploymentSpec, program: usize) -> usize {
    let is_shared = shape.colocated && program >= shape.servers;
    if is_shared { program - shape.servers } else { program }
}

/// Returns a Sentinel's configuration.
pub(super) fn sentinel_text(shape: &DeploymentSpec) -> String {
    let (down, timeout) = (shape.down_after.as_millis(), shape.failover_timeout.as_millis());
    format!(
        "port {SENTINEL_PORT}\nsentinel monitor {GROUP} {} {PORT} {}\n\
         sentinel down-after-milliseconds {GROUP} {down}\n\
         sentinel failover-timeout {GROUP} {timeout}\n",
        ip(0),
        shape.quorum
    )
}

/// Builds a server from a configuration. With `file`, CONFIG REWRITE can update it.
pub(super) fn server(
    text: &[u8],
    directives: &Directives,
    file: bool,
    keeper: Option<Address>,
    seed: u64,
) -> Box<dyn Machine> {
    let text = with_directives(text, directives);
    let mut config = config::read(&text, &mut nothing_included).expect("settings that hold");
    if file {
        config.process.source.path = SERVER_FILE.into();
    }
    let settings = load_settings(directives.settings_file.as_deref(), &mut config);
    // Outside a cluster, a node sends nothing to a control plane.
    let node = new_node(config, seed, Address(u32::MAX), None).with_settings(settings);
    Box::new(keeper.into_iter().fold(node, Node::with_lease_keeper))
}

/// A Sentinel with these settings.
pub(super) fn sentinel(text: &[u8], seed: u64) -> Box<dyn Machine> {
    let read = config::read_sentinel(text, &mut nothing_included);
    let (config, lines) = read.expect("settings that hold");
    let lines: Vec<Words> = lines.into_iter().map(|line| line.words).collect();
    let settings = Settings::read(&lines, &|_| true);
    let mut settings = settings.unwrap_or_else(|(line, why)| panic!("line {line}: {why}"));
    settings.read_group_ids(text);
    Box::new(Sentinel::new(Setup { settings, server: place(&config, seed), seed }))
}

fn place(config: &Config, seed: u64) -> ServerConfig {
    let everywhere: IpAddr = Ipv4Addr::UNSPECIFIED.into();
    ServerConfig {
        listen: vec![(ListenOn::Tcp(SocketAddr::new(everywhere, config.port)), true)],
        backlog: config.process.tcp_backlog,
        port: config.port,
        tls: None,
        source: None,
        admission: config.admission.clone(),
        clients_with_proxy: None,
        run_id: format!("{seed:040x}"),
        version: wire::REDIS_VERSION,
        path: SENTINEL_FILE.into(),
        history_path: Some(sentinel::history_file_name(config.port)),
        forwarder: None,
    }
}

fn nothing_included(_: &[u8]) -> Result<Vec<Vec<u8>>, String> {
    Err("nothing is included".into())
}

/// The number of the server at this address.
pub(super) fn server_at(place: &str) -> Option<usize> {
    let (host, port) = place.rsplit_once(':')?;
    crate::server::server_at(host).filter(|_| port == PORT.to_string())
}
