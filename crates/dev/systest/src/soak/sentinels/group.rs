//! A primary with two replicas, and the Sentinels that monitor them.

use super::super::lossless::mode;
use super::super::servers::server;
use anyhow::{Context, Result};
use testkit::connection::{Connection, text};
use testkit::{Program, Server, ServerOptions, try_until};
use wire::value::Value;

/// Servers, and as many Sentinels.
const COUNT: usize = 3;
/// What the Sentinels call the primary.
pub(in super::super) const NAME: &str = "mymaster";
/// Re-enables replication PINGs, which the shared options disable, to keep idle links alive.
const PINGS: [&str; 2] = ["--repl-ping-replica-period", "10"];

/// See the module's documentation.
pub(super) struct Group {
    servers: Vec<Server>,
    sentinels: Vec<Server>,
    is_lossless: bool,
}

impl Group {
    /// Starts a group without data. In lossless mode, the Sentinels are the witnesses.
    pub(super) fn start(program: Program, is_lossless: bool) -> Result<Self> {
        let primary = server(program).args(&PINGS).try_start()?;
        let port = primary.port;
        let mut group = Group { servers: vec![primary], sentinels: Vec::new(), is_lossless };
        for _ in 1..COUNT {
            let replicaof = ["--replicaof", "127.0.0.1", &port.to_string()];
            group.servers.push(server(program).args(&PINGS).args(&replicaof).try_start()?);
        }
        // A Sentinel asks for a primary's replicas every ten seconds.
        try_until("the replicas are connected", || Ok(group.follow(port).then_some(())))?;
        let config = format!(
            "sentinel monitor {NAME} 127.0.0.1 {port} 2\n\
             sentinel down-after-milliseconds {NAME} 3000\n\
             sentinel failover-timeout {NAME} 10000"
        );
        for _ in 0..COUNT {
            group.sentinels.push(ServerOptions::new(program).sentinel(&config).try_start()?);
        }
        if is_lossless {
            let witnesses: Vec<_> = group.sentinels.iter().map(Server::address).collect();
            mode::enable(&mut group.servers[0].connect()?, &witnesses)?;
        }
        Ok(group)
    }

    /// The ports of the Sentinels.
    pub(super) fn sentinels(&self) -> Vec<u16> {
        self.sentinels.iter().map(|sentinel| sentinel.port).collect()
    }

    /// The server at this port.
    pub(super) fn at(&mut self, port: u16) -> Result<&mut Server> {
        let server = self.servers.iter_mut().find(|server| server.port == port);
        server.context("the Sentinels name an unknown server")
    }

    /// Retries the manual failover until a Sentinel accepts it.
    pub(super) fn hand_over(&self) -> Result<()> {
        let mut connection = Connection::open(self.sentinels[0].port)?;
        try_until("a failover by hand begins", || {
            Ok((connection.ask(&format!("SENTINEL FAILOVER {NAME}"))? == "OK").then_some(()))
        })
    }

    /// Waits until all Sentinels name another primary than this one.
    pub(super) fn replaced(&self, old: u16) -> Result<()> {
        try_until("another is the primary", || {
            Ok(self.named()?.filter(|port| *port != old).map(|_| ()))
        })
    }

    /// Waits until all is well again; the primary.
    pub(super) fn settle(&self) -> Result<u16> {
        try_until("all follow the same primary", || {
            let Some(port) = self.named()? else { return Ok(None) };
            let content = |sentinel: &Server| {
                let healthy = sentinel.connect().and_then(|mut to| is_healthy(&mut to, COUNT - 1));
                healthy.unwrap_or(false)
            };
            let well = self.sentinels.iter().all(content)
                && self.follow(port)
                && (!self.is_lossless || self.check_in_sync().is_ok());
            Ok(well.then_some(port))
        })
    }

    fn check_in_sync(&self) -> Result<()> {
        for server in &self.servers {
            mode::check_complete(&server.connect()?.query("INFO replication")?)?;
        }
        Ok(())
    }

    /// The primary that all Sentinels name, if it is the same.
    fn named(&self) -> Result<Option<u16>> {
        let ports = self.sentinels.iter().map(|it| ask_for_primary(&mut it.connect()?));
        let ports: Vec<Option<u16>> = ports.collect::<Result<_>>()?;
        Ok(ports[0].filter(|_| ports.iter().all(|port| *port == ports[0])))
    }

    /// Whether all other servers have the data of this one.
    fn follow(&self, port: u16) -> bool {
        let primary = port.to_string();
        self.servers.iter().all(|server| {
            // Sentinels end the connections of all clients when a server gets another role.
            let follows = server.connect().and_then(|mut connection| {
                let here = connection.info("master_port")? == primary;
                Ok(here && connection.info("master_link_status")? == "up")
            });
            follows.is_ok_and(|follows| follows != (server.port == port))
        })
    }
}

/// The port that a Sentinel reports for the primary.
pub(in super::super) fn ask_for_primary(connection: &mut Connection) -> Result<Option<u16>> {
    let answer = connection.pipeline(&[format!("SENTINEL GET-MASTER-ADDR-BY-NAME {NAME}")])?.pop();
    let Some(Value::Array(words)) = answer else { return Ok(None) };
    Ok(words.get(1).and_then(|port| text(port).parse().ok()))
}

/// Whether a Sentinel knows all servers and Sentinels, and considers none of them down.
pub(in super::super) fn is_healthy(connection: &mut Connection, replicas: usize) -> Result<bool> {
    let lines = ["MASTERS".into(), format!("REPLICAS {NAME}"), format!("SENTINELS {NAME}")]
        .map(|what: String| format!("SENTINEL {what}"));
    let answers = connection.pipeline(&lines)?;
    let counts = [(1, "master"), (replicas, "slave"), (COUNT - 1, "sentinel")];
    Ok(answers.iter().zip(counts).all(|(answer, (count, flags))| {
        let Value::Array(all) = answer else { return false };
        all.len() == count && all.iter().all(|one| field(one, "flags") == Some(flags.into()))
    }))
}

/// A value in a list of names and values.
fn field(fields: &Value, name: &str) -> Option<String> {
    let Value::Array(words) = fields else { return None };
    words.chunks_exact(2).find(|pair| text(&pair[0]) == name).map(|pair| text(&pair[1]))
}
