//! `holdfast scale`: declares other numbers of shards and replicas on all servers of a deployment,
//! and waits until its manager has moved the data.

use crate::doctor::{Access, Deployment, Node, Surveyor};
use client::reply::field;
use client::{Address, ConnectionOptions, Connector, address};
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const DIRECTIVES: [&str; 2] = ["deployment-shards", "deployment-replicas"];

/// The arguments of `holdfast scale`.
#[derive(clap::Args)]
pub struct Options {
    /// Any server of the deployment, or a name that resolves to all of them
    #[arg(value_name = "HOST:PORT", value_parser = |word: &str| address::parse_or(word, 6379))]
    node: Address,
    /// Number of shards
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=500))]
    shards: u16,
    /// Number of replicas of each shard
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=15))]
    replicas: u16,
    /// Do nothing unless these numbers need fewer servers than there are
    #[arg(long)]
    only_in: bool,
    #[command(flatten)]
    connection: ConnectionOptions,
}

/// Why the deployment was not scaled.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A connection option is invalid.
    #[error(transparent)]
    Options(#[from] client::OptionsError),
    /// A server has failed or refused.
    #[error(transparent)]
    Client(#[from] client::Error),
    /// The server has no `deployment-*` directives.
    #[error("{0} has no deployment-name. To scale another cluster, use holdfast cluster")]
    Undeclared(String),
    /// More servers are needed than answer.
    #[error("that needs {0} servers, and {1} answer. First add the others to deployment-peers")]
    TooFewServers(usize, usize),
}

/// Returns once the deployment is as declared.
///
/// # Errors
/// The first server cannot be read, there are too few, or one rejects the numbers.
pub fn run(options: &Options) -> Result<(), Error> {
    let connector = options.connection.connector(TIMEOUT)?;
    let wanted = [options.shards, options.replicas].map(usize::from);
    if options.only_in && present_size(&options.node, &connector) <= size(wanted).max(3) {
        println!("No server has to give up its data.");
        return Ok(());
    }
    // A name may lead to another server with each connection.
    let mut addresses =
        resolve(&options.node).into_iter().map(|it| (it.ip().to_string(), it.port()));
    let seed =
        addresses.find(|it| declared(it, &connector).is_some()).unwrap_or(options.node.clone());
    let info = connector.query_text(&seed, &["INFO", "deployment"])?;
    if !info.contains("deployment_name:") {
        return Err(Error::Undeclared(crate::doctor::name(&options.node)));
    }
    let mut surveyor = Surveyor::new(seed, Access::new(&connector, None));
    let mut deployment = surveyor.survey(TIMEOUT);
    if readable(&deployment).count() < size(wanted) {
        return Err(Error::TooFewServers(size(wanted), readable(&deployment).count()));
    }
    let mut shown = String::new();
    loop {
        // A server that restarts meanwhile may have the old numbers again.
        readable(&deployment).try_for_each(|node| declare(node, wanted, &connector))?;
        std::thread::sleep(POLL_INTERVAL);
        deployment = surveyor.survey(TIMEOUT);
        let Some(step) = next_step(&deployment, wanted) else { break };
        if step != shown {
            println!("{step}");
            shown = step;
        }
    }
    let spares =
        readable(&deployment).filter(|node| node.reading().is_some_and(|it| it.is_spare()));
    let spares: Vec<String> = spares.map(Node::name).collect();
    let spares = if spares.is_empty() { "none".into() } else { spares.join(", ") };
    println!("The deployment is as declared. Servers without data: {spares}.");
    Ok(())
}

/// How many servers hold data.
fn size([shards, replicas]: [usize; 2]) -> usize {
    shards * (1 + replicas)
}

fn readable(deployment: &Deployment) -> impl Iterator<Item = &Node> {
    deployment.nodes.iter().filter(|node| node.reading().is_some())
}

fn declared(node: &Address, connector: &Connector) -> Option<[usize; 2]> {
    let reply = connector.query(node, &["CONFIG", "GET", DIRECTIVES[0], DIRECTIVES[1]]).ok()?;
    let [shards, replicas] = DIRECTIVES.map(|name| field(&reply, name)?.parse().ok());
    Some([shards?, replicas?])
}

fn resolve(name: &Address) -> Vec<SocketAddr> {
    name.to_socket_addrs().into_iter().flatten().collect()
}

/// The addresses count too: an earlier run may have declared the numbers, and been interrupted.
fn present_size(seed: &Address, connector: &Connector) -> usize {
    let all = resolve(seed);
    let addresses = all.iter().filter(|it| it.is_ipv4() == all[0].is_ipv4()).count();
    addresses.max(declared(seed, connector).map_or(0, size))
}

/// A server that has just gone away is left to the next round.
fn declare(node: &Node, wanted: [usize; 2], connector: &Connector) -> client::Result<()> {
    if declared(&node.address, connector) == Some(wanted) {
        return Ok(());
    }
    let [shards, replicas] = wanted.map(|number| number.to_string());
    let words = ["CONFIG", "SET", DIRECTIVES[0], &shards, DIRECTIVES[1], &replicas];
    match connector.query(&node.address, &words) {
        Err(error @ client::Error::Reply(..)) => return Err(error),
        Err(_) => return Ok(()),
        Ok(_) => {}
    }
    if connector.query(&node.address, &["CONFIG", "REWRITE"]).is_err() {
        println!("{} cannot save the numbers. Change its configuration too.", node.name());
    }
    Ok(())
}

/// What the manager is doing, unless it has finished.
fn next_step(deployment: &Deployment, wanted: [usize; 2]) -> Option<String> {
    let mut readings = readable(deployment).filter_map(Node::reading);
    let step = readings.find_map(|reading| reading.info.field("deployment_step"));
    let copies = deployment
        .serving()
        .map(|shard| shard.servers().filter(|it| deployment.nodes[*it].error.is_none()).count());
    let is_done = copies.eq(std::iter::repeat_n(1 + wanted[1], wanted[0]));
    step.or((!is_done).then_some("Waiting for the manager")).map(String::from)
}
