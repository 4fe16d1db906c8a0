//! `holdfast proxy --deployment`: asks the servers for their topology, and then runs the forwarder
//! for a replica set, or the relay for a cluster.

use super::forwarding::{FORWARDER, SENTINEL};
use super::{Options, ProxyTls};
use client::address;
use connector::Target;
use driver::{Driver, Mailboxes};
use proxy::{DeploymentConfig, DeploymentDiscovery, ReplicaPreference, Seeds, Topology};
use std::net::TcpListener;
use std::sync::{Arc, OnceLock};

/// The port of a peer that has none.
const DEFAULT_PORT: u16 = 6379;

pub(super) fn run(options: &Options, tls: ProxyTls) -> Result<bool, String> {
    let config = DeploymentConfig {
        peers: peers(&options.deployment)?,
        credentials: super::credentials(options)?,
        listens_with_tls: tls.listens(),
        connects_with_tls: tls.connects(),
        port: options.port,
        maintenance: options.maintenance(),
        is_load_balanced: options.is_load_balanced(),
        replicas: ReplicaPreference {
            is_default: options.read_from_replicas,
            zone: options.availability_zone.clone(),
            seed: getrandom::u32().map_err(|error| format!("No random number: {error}"))? as usize,
        },
    };
    check_port(options)?;
    match identify(options, &config, &tls)? {
        Some(Topology { name, is_cluster: false }) => {
            super::run_forwarder(options, DeploymentDiscovery::follow(config, name, FORWARDER), tls)
        }
        Some(_) => {
            let DeploymentConfig { peers: nodes, credentials, replicas, .. } = config;
            let seeds =
                Seeds { nodes, credentials, is_embedded: false, is_deployment: true, replicas };
            super::run_relay(options, super::cluster(options, seeds)?, tls)
        }
        None => Ok(true),
    }
}

/// Takes the peers as `deployment-peers` has them, or separated by commas.
fn peers(words: &[String]) -> Result<Vec<Target>, String> {
    let words = words.iter().flat_map(|word| word.split_whitespace());
    let addresses = words.map(|word| address::parse_or(word, DEFAULT_PORT));
    let peers: Result<Vec<_>, _> = addresses.collect();
    let peers = peers.map_err(|error| error.to_string())?;
    if peers.is_empty() {
        return Err("--deployment needs the address of at least one server".into());
    }
    Ok(peers.into_iter().map(|(host, port)| Target { host, port }).collect())
}

/// The port opens only when the deployment has been found, which is too late for this error.
fn check_port(options: &Options) -> Result<(), String> {
    for (ip, _) in super::bind_addresses(options)?.into_iter().filter(|(_, must)| *must) {
        if let Err(error) = TcpListener::bind((ip, options.port)) {
            let (port, why) = (options.port, client::reason(&error));
            return Err(format!(
                "Failed listening on port {port} of {ip}: {why}. Choose another --port"
            ));
        }
    }
    Ok(())
}

/// Waits until the servers have described their deployment. `None`: a signal has come first.
fn identify(
    options: &Options,
    config: &DeploymentConfig,
    tls: &ProxyTls,
) -> Result<Option<Topology>, String> {
    let (post, topology) = (Mailboxes::new(), Arc::new(OnceLock::new()));
    let _metrics = super::start_metrics(options, post.clone(), SENTINEL)?;
    let discovery = DeploymentDiscovery::identify(config.clone(), Arc::clone(&topology));
    let driver = Driver::new(discovery, super::discovery_options(&post, tls));
    driver.and_then(|mut driver| driver.run()).map_err(|error| error.to_string())?;
    Ok(topology.get().cloned())
}
