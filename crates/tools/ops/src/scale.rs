//! `holdfast scale`: declares other numbers of shards and replicas on all servers of a deployment,
//! and waits until its manager has moved the data.

use client::reply::{field, info_field, text};
use client::{Address, Connection, ConnectionOptions, Connector, Endpoint, address};
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::Duration;
use survey::lossless::Status;
use survey::{Access, Deployment, Kind, Node, Shard, Surveyor, name};

const TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const SHARDS: &str = "deployment-shards";
const REPLICAS: &str = "deployment-replicas";
const WITNESS_ONLY: &str = "deployment-witness-only";
/// A deployment needs this many servers as witnesses, even if fewer hold data.
const MIN_SERVERS: usize = 3;

/// The arguments of `holdfast scale`.
#[derive(clap::Args)]
pub struct Options {
    /// Any server of the deployment, or a name that resolves to all of them
    #[arg(value_name = "HOST:PORT", value_parser = |word: &str| address::parse_or(word, 6379))]
    node: Address,
    /// Number of shards [default: unchanged]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=500))]
    shards: Option<u16>,
    /// Number of replicas of each shard [default: unchanged]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=15))]
    #[arg(required_unless_present = "shards")]
    replicas: Option<u16>,
    /// Do nothing unless these numbers need fewer servers than there are. Also move the witnesses
    /// off the surplus servers
    #[arg(long)]
    only_in: bool,
    /// Do nothing if DNS replies that the name does not exist, as before the first installation
    #[arg(long)]
    if_exists: bool,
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
    /// The name does not resolve.
    #[error("cannot resolve {}: {}. Nothing was changed", .0, client::reason(.1))]
    Resolve(String, io::Error),
    /// The servers of the deployment are unknown.
    #[error("cannot read the deployment: {0}. Nothing was changed")]
    Unreadable(String),
    /// The server has no `deployment-*` directives.
    #[error("{0} has no deployment-name. To scale another cluster, use holdfast cluster")]
    Undeclared(String),
    /// More servers are needed than answer.
    #[error(
        "that needs {0} servers, and {1} answer. Start the others, and list them in \
         deployment-peers"
    )]
    TooFewServers(usize, usize),
    /// With `--only-in`, the caller is about to stop servers without which no shard serves.
    #[error(
        "most witnesses are servers without data, and stopping them would stop all writes. The \
         manager prefers them because the other servers share a host or zone: spread those first"
    )]
    WitnessMajority,
}

/// The declared numbers.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Shape {
    shards: usize,
    replicas: usize,
}

impl Shape {
    /// How many servers hold data.
    fn data_servers(self) -> usize {
        self.shards * (1 + self.replicas)
    }

    fn servers(self) -> usize {
        self.data_servers().max(MIN_SERVERS)
    }

    /// How many servers are needed only as witnesses.
    fn spares(self) -> usize {
        self.servers() - self.data_servers()
    }
}

/// Returns once the deployment is as declared.
///
/// # Errors
/// The deployment cannot be read, it has too few servers, or one rejects the numbers.
pub fn run(options: &Options) -> Result<(), Error> {
    let connector = options.connection.connector(TIMEOUT)?;
    let addresses = match resolve(&options.node) {
        Err(Error::Resolve(host, _)) if options.if_exists && is_unknown_name(&options.node.0) => {
            println!("The name {host} does not exist, so no server has to give up its data.");
            return Ok(());
        }
        addresses => addresses?,
    };
    let mut scaler = Scaler::new(&options.node, &addresses, connector)?;
    let wanted = scaler.wanted(options)?;
    if options.only_in && addresses.len().max(scaler.present_size()?) <= wanted.servers() {
        println!("No server has to give up its data.");
        return Ok(());
    }
    let answering = scaler.members().count();
    if answering < wanted.data_servers() {
        return Err(Error::TooFewServers(wanted.data_servers(), answering));
    }
    scaler.change_to(wanted)?;
    if options.only_in {
        scaler.move_witnesses(wanted)?;
    }
    let statuses = scaler.statuses();
    let (witnesses, removable): (Vec<&Node>, Vec<&Node>) = scaler
        .members()
        .filter(|node| is_spare(node))
        .partition(|node| statuses.iter().any(|status| scaler.may_be_witness(node, status)));
    // The caller of `--only-in` stops all servers beyond the new number, whatever is printed.
    let stopped = witnesses.len().saturating_sub(wanted.spares());
    if options.only_in && statuses.iter().any(|status| 2 * stopped > status.witnesses.len()) {
        return Err(Error::WitnessMajority);
    }
    if !witnesses.is_empty() {
        println!("Witnesses without data, which must keep running: {}.", names(&witnesses));
    }
    println!("The deployment is as declared. Servers without data: {}.", names(&removable));
    Ok(())
}

/// The addresses of a name, of one IP version so that each server has one.
fn resolve(host: &Address) -> Result<Vec<SocketAddr>, Error> {
    let all = host.to_socket_addrs().map_err(|error| Error::Resolve(name(host), error))?;
    let (ipv4, ipv6): (Vec<_>, Vec<_>) = all.partition(SocketAddr::is_ipv4);
    Ok(if ipv4.len() >= ipv6.len() { ipv4 } else { ipv6 })
}

/// Whether DNS has answered, and not failed. The standard library does not tell the two apart.
fn is_unknown_name(host: &str) -> bool {
    use dns_lookup::LookupErrorKind::{NoData, NoName};
    dns_lookup::getaddrinfo(Some(host), None, None)
        .is_err_and(|error| matches!(error.kind(), NoName | NoData))
}

/// Whether a command has failed because `rename-command` has taken its name.
fn is_renamed(error: &client::Error) -> bool {
    let client::Error::Reply(_, reply) = error else { return false };
    reply.to_string().starts_with("ERR unknown command")
}

/// What a server reports to the manager.
struct Report {
    shape: Shape,
    /// The value that an order has to repeat.
    clock: String,
    is_witness_only: bool,
}

fn report(connection: &mut Connection) -> client::Result<Report> {
    let reply = connection.query(&["DEPLOYMENT", "REPORT"])?;
    let read = || {
        let report = text(&reply)?;
        let mut numbers = info_field(&report, "shape")?.split(' ').skip(1).map(str::parse);
        Some(Report {
            shape: Shape { shards: numbers.next()?.ok()?, replicas: numbers.next()?.ok()? },
            clock: info_field(&report, "clock")?.into(),
            is_witness_only: info_field(&report, "is_witness_only")? == "true",
        })
    };
    read().ok_or_else(|| connection.unexpected(&reply))
}

fn order(connection: &mut Connection, words: &[&str]) -> client::Result<()> {
    let clock = report(connection)?.clock;
    connection.query(&[&["DEPLOYMENT", "ORDER", &clock], words].concat()).map(drop)
}

fn is_spare(node: &Node) -> bool {
    node.reading().is_some_and(|reading| reading.is_spare() && !reading.is_loading())
}

fn names(nodes: &[&Node]) -> String {
    if nodes.is_empty() {
        return "none".into();
    }
    nodes.iter().map(|node| node.name()).collect::<Vec<_>>().join(", ")
}

/// A deployment that is being scaled.
struct Scaler {
    connector: Connector,
    /// Its `deployment-name`.
    name: String,
    surveyor: Surveyor,
    /// The latest survey.
    deployment: Deployment,
    /// The processes that have been sent the numbers, and asked to save them.
    configured: Vec<Endpoint>,
}

impl Scaler {
    /// Surveys the deployment, from the first of the host's addresses that has one.
    fn new(host: &Address, addresses: &[SocketAddr], connector: Connector) -> Result<Self, Error> {
        let read = |seed: Address| -> Result<(Address, String), Error> {
            let info = connector.query_text(&seed, &["INFO", "deployment"])?;
            let found = info_field(&info, "deployment_name");
            Ok((seed, found.ok_or_else(|| Error::Undeclared(name(host)))?.into()))
        };
        let mut seeds = addresses.iter().map(|socket| (socket.ip().to_string(), socket.port()));
        // If all fail, the host itself gives the error to report.
        let (seed, name) =
            seeds.find_map(|seed| read(seed).ok()).map_or_else(|| read(host.clone()), Ok)?;
        let mut surveyor = Surveyor::new(seed, Access::new(&connector, None));
        let deployment = surveyor.survey(TIMEOUT);
        deployment.check_kind().map_err(Error::Unreadable)?;
        let scaler = Scaler { connector, name, surveyor, deployment, configured: Vec::new() };
        if scaler.members().next().is_none() {
            let error = scaler.deployment.error().unwrap_or("none of its servers answers");
            return Err(Error::Unreadable(error.into()));
        }
        Ok(scaler)
    }

    /// A server of another deployment may have taken the address of a member.
    fn is_member(&self, node: &Node) -> bool {
        let name = node.reading().and_then(|reading| reading.info.field("deployment_name"));
        name == Some(&self.name)
    }

    /// The servers that answer.
    fn members(&self) -> impl Iterator<Item = &Node> {
        self.deployment.nodes.iter().filter(|node| self.is_member(node))
    }

    /// The numbers in the options. A missing one is the largest that a server declares, so that no
    /// shard or replica is removed without a request.
    fn wanted(&self, options: &Options) -> client::Result<Shape> {
        let mut largest = Shape { shards: 1, replicas: 1 };
        if options.shards.is_none() || options.replicas.is_none() {
            for node in self.members() {
                let declared = self.declared(node)?;
                largest.shards = largest.shards.max(declared.shards);
                largest.replicas = largest.replicas.max(declared.replicas);
            }
        }
        Ok(Shape {
            shards: options.shards.map_or(largest.shards, usize::from),
            replicas: options.replicas.map_or(largest.replicas, usize::from),
        })
    }

    /// How many servers are declared to hold data, or are still in use: an earlier run may have
    /// declared the numbers, and been interrupted.
    fn present_size(&self) -> client::Result<usize> {
        let is_cluster = self.deployment.kind == Kind::Cluster;
        let shards = if is_cluster { self.deployment.serving().count() } else { 1 };
        let with_data = self.members().filter(|node| !is_spare(node)).count();
        let mut size = with_data + self.spare_witnesses()?;
        for node in self.members() {
            let declared = self.declared(node)?;
            size =
                size.max(Shape { shards: shards.max(declared.shards), ..declared }.data_servers());
        }
        Ok(size)
    }

    fn declared(&self, node: &Node) -> client::Result<Shape> {
        let mut connection = self.connector.connect(node.endpoint())?;
        let reply = match connection.query(&["CONFIG", "GET", SHARDS, REPLICAS]) {
            Err(error) if is_renamed(&error) => return Ok(report(&mut connection)?.shape),
            reply => reply?,
        };
        let number = |name| field(&reply, name)?.parse().ok();
        let shape = || Some(Shape { shards: number(SHARDS)?, replicas: number(REPLICAS)? });
        shape().ok_or_else(|| connection.unexpected(&reply))
    }

    fn is_witness_only(&self, node: &Node) -> client::Result<bool> {
        let mut connection = self.connector.connect(node.endpoint())?;
        match connection.query(&["CONFIG", "GET", WITNESS_ONLY]) {
            Err(error) if is_renamed(&error) => Ok(report(&mut connection)?.is_witness_only),
            reply => Ok(field(&reply?, WITNESS_ONLY).is_some_and(|value| value == "yes")),
        }
    }

    /// How many witnesses are spares, and so may be among the servers that scaling in removes.
    fn spare_witnesses(&self) -> client::Result<usize> {
        let statuses = self.statuses();
        let mut count = 0;
        for node in self.members().filter(|node| is_spare(node)) {
            let mut witnesses = statuses.iter().flat_map(|status| &status.witnesses);
            let is_witness = witnesses.any(|witness| node.is_at(&witness.address));
            count += usize::from(is_witness && !self.is_witness_only(node)?);
        }
        Ok(count)
    }

    /// Declares the numbers, and prints the manager's steps until it has finished.
    fn change_to(&mut self, wanted: Shape) -> client::Result<()> {
        let mut shown = String::new();
        loop {
            // A server that restarts meanwhile may have the old numbers again.
            let failure = self.declare_on_all(wanted)?;
            std::thread::sleep(POLL_INTERVAL);
            self.deployment = self.surveyor.survey(TIMEOUT);
            let Some(step) = failure.or_else(|| self.next_step(wanted)) else { return Ok(()) };
            if step != shown {
                println!("{step}");
                shown = step;
            }
        }
    }

    /// Has the manager replace the witnesses that are about to be stopped. Even one is too many,
    /// because Kubernetes restarts another server at the same time.
    fn move_witnesses(&mut self, wanted: Shape) -> client::Result<()> {
        loop {
            match self.announce_removal().and_then(|()| self.spare_witnesses()) {
                Ok(witnesses) if witnesses <= wanted.spares() => return Ok(()),
                Err(error @ (client::Error::Reply(..) | client::Error::Unexpected(..))) => {
                    println!("Cannot move the witnesses off the surplus servers: {error}");
                    return Ok(());
                }
                // This also waits for a server that has just gone away.
                Ok(_) | Err(_) => self.change_to(wanted)?,
            }
        }
    }

    /// Sends the order to every server. It affects only those that end up without data.
    fn announce_removal(&self) -> client::Result<()> {
        self.members().try_for_each(|node| {
            order(&mut self.connector.connect(node.endpoint())?, &["EXPECT-REMOVAL"])
        })
    }

    /// Returns a line about a server that has just gone away, and is left to the next round.
    fn declare_on_all(&mut self, wanted: Shape) -> client::Result<Option<String>> {
        let (mut configured, mut failure) = (Vec::new(), None);
        for node in self.members() {
            match self.declare(node, wanted) {
                Ok(()) => configured.push(node.endpoint()),
                Err(error @ (client::Error::Reply(..) | client::Error::Unexpected(..))) => {
                    return Err(error);
                }
                Err(error) => failure = Some(format!("Waiting for a server: {error}")),
            }
        }
        self.configured = configured;
        Ok(failure)
    }

    fn declare(&self, node: &Node, wanted: Shape) -> client::Result<()> {
        // Equal numbers do not suffice, because an earlier run may not have saved them.
        if self.configured.contains(&node.endpoint()) && self.declared(node)? == wanted {
            return Ok(());
        }
        let (shards, replicas) = (wanted.shards.to_string(), wanted.replicas.to_string());
        let mut connection = self.connector.connect(node.endpoint())?;
        match connection.configure(&["CONFIG", "SET", SHARDS, &shards, REPLICAS, &replicas]) {
            Err(error) if is_renamed(&error) => {
                order(&mut connection, &["DECLARE", &shards, &replicas])?;
            }
            result => result?,
        }
        match connection.query(&["CONFIG", "REWRITE"]) {
            Err(client::Error::Reply(..)) => {
                println!("{} cannot save the numbers. Change its configuration too.", node.name());
                Ok(())
            }
            saved => saved.map(drop),
        }
    }

    /// What the manager is doing, unless it has finished.
    fn next_step(&self, wanted: Shape) -> Option<String> {
        let mut readings = self.members().filter_map(Node::reading);
        let step = readings.find_map(|reading| reading.info.field("deployment_step"));
        step.or((!self.has_shape(wanted)).then_some("Waiting for the manager")).map(String::from)
    }

    /// Whether every server has the numbers, and the wanted shards serve with their copies in sync.
    fn has_shape(&self, wanted: Shape) -> bool {
        let (deployment, statuses) = (&self.deployment, self.statuses());
        let is_whole = |shard: &Shard| {
            let members = shard.servers().filter(|index| self.is_member(&deployment.nodes[*index]));
            deployment.is_served(shard) && members.count() == 1 + wanted.replicas
        };
        let is_settled =
            |status: &Status| status.copies.len() > wanted.replicas && !status.is_changing;
        self.members().all(|node| self.configured.contains(&node.endpoint()))
            && deployment.serving().count() == wanted.shards
            && deployment.serving().all(is_whole)
            && statuses.len() == wanted.shards
            && statuses.iter().all(is_settled)
    }

    /// The lossless status of each shard.
    fn statuses(&self) -> Vec<Status> {
        self.deployment.serving().filter_map(|shard| self.deployment.lossless(shard)).collect()
    }

    /// A witness whose address is not one of a known server may be any of them.
    fn may_be_witness(&self, node: &Node, status: &Status) -> bool {
        let may_be = |address| node.is_at(address) || self.deployment.find(address).is_none();
        status.witnesses.iter().any(|witness| may_be(&witness.address))
    }
}
