//! `holdfast tls`: turns TLS on or off in a deployment that keeps serving.
//!
//! The way between plaintext and TLS leads through a state in which each port accepts both. The
//! servers' addresses never change, and every step leaves each server able to reach all others.

use crate::lossless::server::{save_configuration, set};
use client::reply::field;
use client::wait_until;
use std::time::Duration;
use survey::{Access, Deployment, Kind, Node, Role, SURVEY_TIMEOUT, Surveyor, Target};
use wire::value::Value;

/// How long the links of a server may take to return after a change.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// A server closes its links in the cycle after a change, so an earlier survey would prove nothing.
const CLOSING_TIME: Duration = Duration::from_millis(300);

/// Which connections the ports of a deployment accept.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum Mode {
    /// Only plaintext
    Off,
    /// Both, on the same ports. The servers use TLS with each other
    Optional,
    /// Only TLS
    Required,
}

/// The arguments of `holdfast tls`.
#[derive(clap::Args)]
pub struct Options {
    /// Which connections the ports accept afterwards
    mode: Mode,
    #[command(flatten)]
    target: Target,
    /// Path of the certificate on each server, unless it is configured already
    #[arg(long, value_name = "FILE")]
    tls_cert_file: Option<String>,
    /// Path of its private key on each server
    #[arg(long, value_name = "FILE")]
    tls_key_file: Option<String>,
    /// Path of the CA's certificate on each server
    #[arg(long, value_name = "FILE")]
    tls_ca_cert_file: Option<String>,
}

/// Why the mode was not changed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The deployment or the arguments rule it out.
    #[error("{0}. Nothing was changed")]
    Refused(String),
    /// A server has failed or refused.
    #[error(
        "{0}\nThe deployment keeps serving. Check the paths of the three TLS files, which that \
         server's log names, and run the command again"
    )]
    Client(#[from] client::Error),
    /// A cluster node has not learned of the change.
    #[error("{0} does not know the new ports of all nodes yet. Run the command again")]
    UnknownPorts(String),
    /// The links of a server have not returned.
    #[error(
        "{problem} after the change of {server}. If its log names a certificate, check that all \
         servers have one from the same CA. Then run the command again"
    )]
    Unhealthy {
        /// The server that was changed last.
        server: String,
        /// What is wrong.
        problem: String,
    },
}

/// A server, and its present state.
struct Server<'s> {
    node: &'s Node,
    port: String,
    mode: Mode,
}

struct Change<'c> {
    access: &'c Access,
    surveyor: Surveyor,
    is_cluster: bool,
}

/// Brings all servers to the mode, and saves their configuration.
///
/// # Errors
/// See [`Error`].
pub fn run(options: &Options) -> Result<(), Error> {
    let refused = |error: &dyn std::fmt::Display| Error::Refused(error.to_string());
    let (seed, access) = options.target.resolve().map_err(|error| refused(&error))?;
    let mut surveyor = Surveyor::new(seed, access.clone());
    let deployment = surveyor.survey(SURVEY_TIMEOUT);
    let servers = servers(&deployment)?;
    check_order(options.mode, &servers, access.servers.tls.is_some())?;
    for Server { node, .. } in &servers {
        if !save_configuration(&access.servers, node.endpoint())? {
            let name = node.name();
            return Err(refused(&format!(
                "{name} has no configuration file. With holdfast up, use up --tls"
            )));
        }
    }
    let is_cluster = deployment.kind == Kind::Cluster;
    let mut change = Change { access: &access, surveyor, is_cluster };
    // The ports that `optional` has opened are still to be closed by the other two.
    let undecided = Vec::from_iter(servers.iter().filter(|server| server.mode == Mode::Optional));
    match options.mode {
        Mode::Optional => {
            servers.iter().try_for_each(|server| change.open_port(server, options))?;
            if is_cluster {
                servers.iter().try_for_each(|server| change.await_ports(server))?;
            }
            servers.iter().try_for_each(|server| change.switch_links(server, true))?;
            println!(
                "TLS is optional. Move the clients, and then run holdfast tls required or off."
            );
        }
        Mode::Required => {
            undecided.iter().try_for_each(|server| change.switch_links(server, true))?;
            undecided.iter().try_for_each(|server| change.close(server, "port", "plaintext"))?;
            println!("TLS is required.");
        }
        Mode::Off => {
            undecided.iter().try_for_each(|server| change.switch_links(server, false))?;
            undecided.iter().try_for_each(|server| change.close(server, "tls-port", "TLS"))?;
            println!("TLS is off.");
        }
    }
    Ok(())
}

/// The servers of a healthy deployment. The primaries are last, so that a bad certificate shows on
/// a replica first.
fn servers(deployment: &Deployment) -> Result<Vec<Server<'_>>, Error> {
    if !deployment.is_declared() {
        let why = "this is not a deployment. See 'Secure a running cluster' in the manual";
        return Err(Error::Refused(why.into()));
    }
    if let Some(problem) = problem(deployment) {
        return Err(Error::Refused(format!("{problem}. See holdfast doctor")));
    }
    let mut servers: Vec<Server<'_>> =
        deployment.nodes.iter().map(Server::read).collect::<Result<_, _>>()?;
    servers.sort_by_key(|server| server.node.role == Role::Primary);
    Ok(servers)
}

/// Refuses a change that would lock out the clients, or this command.
fn check_order(mode: Mode, servers: &[Server<'_>], uses_tls: bool) -> Result<(), Error> {
    let has = |mode| servers.iter().any(|server| server.mode == mode);
    let why = match mode {
        Mode::Required if has(Mode::Off) => "run holdfast tls optional, and move the clients first",
        Mode::Off if has(Mode::Required) => "run holdfast tls optional, and move the clients first",
        Mode::Required if !uses_tls => {
            "add --tls and its options, to show that a client can connect"
        }
        Mode::Off if uses_tls => "leave out --tls, to show that a client can connect without it",
        _ => return Ok(()),
    };
    Err(Error::Refused(why.into()))
}

/// What keeps the deployment from being whole.
fn problem(deployment: &Deployment) -> Option<String> {
    let of_node = |node: &Node| {
        let why = match node.reading() {
            None => "does not answer".into(),
            Some(reading) if reading.link().is_some_and(|link| link != "up") => {
                "is not connected to its primary".into()
            }
            _ => {
                let witness = node.lossless()?.witnesses.into_iter().find(|one| !one.is_ok())?;
                format!("does not reach the witness {}", survey::name(&witness.address))
            }
        };
        Some(format!("{} {why}", node.name()))
    };
    let unserved = deployment.serving().find(|shard| !deployment.is_served(shard));
    let of_shard = unserved.map(|shard| format!("the shard {} is not served", shard.name));
    deployment.nodes.iter().find_map(of_node).or(of_shard)
}

impl<'s> Server<'s> {
    fn read(node: &'s Node) -> Result<Self, Error> {
        let directive = |name| node.reading()?.config.text(name);
        let (port, mode) = match directive("port").zip(directive("tls-port")) {
            Some((port, "0")) => (port, Mode::Off),
            Some(("0", port)) => (port, Mode::Required),
            Some((port, tls_port)) if port == tls_port => (port, Mode::Optional),
            Some(_) => {
                return Err(Error::Refused(format!(
                    "{} has a second client port. Set the one that deployment-peers does not \
                     list to 0 first",
                    node.name()
                )));
            }
            None => return Err(Error::Refused(format!("{} refuses CONFIG GET", node.name()))),
        };
        Ok(Server { node, port: port.into(), mode })
    }
}

impl Change<'_> {
    fn open_port(&self, server: &Server<'_>, options: &Options) -> Result<(), Error> {
        let files = [
            ("tls-cert-file", &options.tls_cert_file),
            ("tls-key-file", &options.tls_key_file),
            ("tls-ca-cert-file", &options.tls_ca_cert_file),
        ];
        let files = files.into_iter().filter_map(|(name, path)| Some((name, path.as_deref()?)));
        let ports = [("port", server.port.as_str()), ("tls-port", &server.port)];
        self.configure(server, &Vec::from_iter(files.chain(ports)))?;
        println!("{} accepts TLS and plaintext.", server.node.name());
        Ok(())
    }

    /// Until gossip has spread the new ports, a cluster node redirects some clients to port 0.
    fn await_ports(&self, server: &Server<'_>) -> Result<(), Error> {
        let has_both =
            |node: &Value| ["port", "tls-port"].iter().all(|name| field(node, name).is_some());
        let is_complete = |shard: &Value| {
            let mut pairs = shard.items().as_chunks().0.iter();
            let nodes = pairs.find(|[name, _]| name.as_bytes() == Some(b"nodes"));
            nodes.is_some_and(|[_, nodes]| nodes.items().iter().all(has_both))
        };
        let knows_ports = || {
            let shards = self.access.servers.query(server.node.endpoint(), &["CLUSTER", "SHARDS"]);
            shards.is_ok_and(|shards| shards.items().iter().all(is_complete))
        };
        let late = || Error::UnknownPorts(server.node.name());
        wait_until(RECONNECT_TIMEOUT, knows_ports).then_some(()).ok_or_else(late)
    }

    /// Changes the connections that the server opens. Links that fail with TLS return to plaintext.
    fn switch_links(&mut self, server: &Server<'_>, uses_tls: bool) -> Result<(), Error> {
        let count = if self.is_cluster { 2 } else { 1 };
        let links = |value| [("tls-replication", value), ("tls-cluster", value)];
        let wanted = if uses_tls { "yes" } else { "no" };
        let present = |name| server.node.reading().and_then(|reading| reading.config.text(name));
        if links(wanted)[..count].iter().all(|(name, _)| present(name) == Some(wanted)) {
            return Ok(());
        }
        self.configure(server, &links(wanted)[..count])?;
        if let Err(error) = self.await_health(server) {
            self.configure(server, &links("no")[..count])?;
            return Err(error);
        }
        let transport = if uses_tls { "with TLS" } else { "in plaintext" };
        println!("{} connects to the other servers {transport}.", server.node.name());
        Ok(())
    }

    fn close(&mut self, server: &Server<'_>, port: &str, transport: &str) -> Result<(), Error> {
        self.configure(server, &[(port, "0")])?;
        self.await_health(server)?;
        println!("{} no longer accepts {transport}.", server.node.name());
        Ok(())
    }

    fn configure(&self, server: &Server<'_>, pairs: &[(&str, &str)]) -> client::Result<()> {
        let pairs = Vec::from_iter(pairs.iter().map(|(name, value)| (*name, value.as_bytes())));
        set(&self.access.servers, server.node, &pairs)?;
        save_configuration(&self.access.servers, server.node.endpoint()).map(drop)
    }

    fn await_health(&mut self, server: &Server<'_>) -> Result<(), Error> {
        std::thread::sleep(CLOSING_TIME);
        let mut found = None;
        wait_until(RECONNECT_TIMEOUT, || {
            found = problem(&self.surveyor.survey(SURVEY_TIMEOUT));
            found.is_none()
        });
        found
            .map_or(Ok(()), |problem| Err(Error::Unhealthy { server: server.node.name(), problem }))
    }
}
