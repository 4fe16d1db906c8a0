//! A primary with two replicas, and the Sentinels that watch over them.

use super::super::member::{Kind, Member, Programs};
use anyhow::{Context, Result};
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Stdio};
use testkit::connection::{Connection, text};
use testkit::ports;
use testkit::server::try_until;
use wire::value::Value;

/// Servers, and as many Sentinels.
const COUNT: usize = 3;
/// What the Sentinels call the primary.
pub(super) const NAME: &str = "mymaster";
/// Chains of servers rest without pings; here links must last.
const PINGS: [&str; 2] = ["--repl-ping-replica-period", "10"];

/// See the module's documentation.
pub(super) struct Group<'a> {
    programs: &'a Programs,
    servers: Vec<Server>,
    sentinels: Vec<Sentinel>,
}

/// A server, and the settings that it always starts with.
struct Server {
    member: Member,
    settings: Vec<String>,
}

/// A Sentinel; ended when dropped.
struct Sentinel {
    port: u16,
    dir: PathBuf,
    child: Child,
}

impl<'a> Group<'a> {
    /// One without data.
    pub(super) fn start(programs: &'a Programs, kind: Kind) -> Result<Self> {
        let mut servers: Vec<Server> = Vec::new();
        for _ in 0..COUNT {
            let mut settings = PINGS.map(String::from).to_vec();
            if let Some(first) = servers.first() {
                let port = first.member.port.to_string();
                settings.extend(["--replicaof".into(), "127.0.0.1".into(), port]);
            }
            let words: Vec<&str> = settings.iter().map(String::as_str).collect();
            let member = Member::start_at(programs, kind, ports::reserve(), &words)?;
            servers.push(Server { member, settings });
        }
        let port = servers[0].member.port;
        let group = Group { programs, servers, sentinels: Vec::new() };
        // A Sentinel asks for a primary's replicas every ten seconds.
        try_until("the replicas follow", || Ok(group.follow(port).then_some(())))?;
        let sentinels = (0..COUNT).map(|_| Sentinel::start(programs, kind, port));
        Ok(Group { sentinels: sentinels.collect::<Result<_>>()?, ..group })
    }

    /// The ports of the Sentinels.
    pub(super) fn sentinels(&self) -> Vec<u16> {
        self.sentinels.iter().map(|sentinel| sentinel.port).collect()
    }

    /// The server at this port.
    pub(super) fn at(&mut self, port: u16) -> Result<&mut Member> {
        let server = self.servers.iter_mut().find(|server| server.member.port == port);
        Ok(&mut server.context("the Sentinels name a strange server")?.member)
    }

    /// Starts a killed server with its old settings.
    pub(super) fn again(&mut self, port: u16) -> Result<()> {
        let server = self.servers.iter_mut().find(|server| server.member.port == port);
        let server = server.context("no such server")?;
        let words: Vec<&str> = server.settings.iter().map(String::as_str).collect();
        server.member.again_here(self.programs, &words)
    }

    /// An operator asks for another primary, until a Sentinel agrees to it.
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
            let content = |sentinel: &Sentinel| sentinel.is_content().unwrap_or(false);
            let well = self.sentinels.iter().all(content) && self.follow(port);
            Ok(well.then_some(port))
        })
    }

    /// The primary that all Sentinels name, if it is the same.
    fn named(&self) -> Result<Option<u16>> {
        let ports: Vec<Option<u16>> =
            self.sentinels().into_iter().map(primary).collect::<Result<_>>()?;
        Ok(ports[0].filter(|_| ports.iter().all(|port| *port == ports[0])))
    }

    /// Whether all other servers have the data of this one.
    fn follow(&self, port: u16) -> bool {
        let primary = port.to_string();
        self.servers.iter().map(|server| &server.member).all(|member| {
            // Sentinels end the connections of all clients when a server gets another role.
            let follows = member.connect().and_then(|mut connection| {
                let here = connection.info("master_port")? == primary;
                Ok(here && connection.info("master_link_status")? == "up")
            });
            follows.is_ok_and(|follows| follows != (member.port == port))
        })
    }
}

/// Whom a Sentinel names as the primary.
pub(super) fn primary(sentinel: u16) -> Result<Option<u16>> {
    ask_for_primary(&mut Connection::open(sentinel)?)
}

/// The same over a connection.
pub(super) fn ask_for_primary(connection: &mut Connection) -> Result<Option<u16>> {
    let answer = connection.pipeline(&[format!("SENTINEL GET-MASTER-ADDR-BY-NAME {NAME}")])?.pop();
    let Some(Value::Array(words)) = answer else { return Ok(None) };
    Ok(words.get(1).and_then(|port| text(port).parse().ok()))
}

impl Sentinel {
    fn start(programs: &Programs, kind: Kind, primary: u16) -> Result<Self> {
        let port = ports::reserve();
        let name = format!("holdfast-sentinel-{}-{port}", std::process::id());
        let dir = std::env::temp_dir().join(name);
        fs::create_dir_all(&dir)?;
        let file = dir.join("sentinel.conf");
        let settings = format!(
            "port {port}\nbind 127.0.0.1\ndir {}\n\
             sentinel monitor {NAME} 127.0.0.1 {primary} 2\n\
             sentinel down-after-milliseconds {NAME} 3000\n\
             sentinel failover-timeout {NAME} 10000\n",
            dir.display()
        );
        fs::write(&file, settings)?;
        let log = File::create(dir.join("log"))?;
        let mut command = programs.command(kind);
        command.arg(file).arg("--sentinel");
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let child = command.spawn().context("starting a Sentinel")?;
        let sentinel = Sentinel { port, dir, child };
        try_until("a Sentinel answers", || Ok(Connection::open(port).ok().map(|_| ())))?;
        Ok(sentinel)
    }

    /// Whether it knows everybody, and nobody counts as dead.
    fn is_content(&self) -> Result<bool> {
        let mut connection = Connection::open(self.port)?;
        let lines = ["MASTERS".into(), format!("REPLICAS {NAME}"), format!("SENTINELS {NAME}")]
            .map(|what: String| format!("SENTINEL {what}"));
        let answers = connection.pipeline(&lines)?;
        let counts = [(1, "master"), (COUNT - 1, "slave"), (COUNT - 1, "sentinel")];
        Ok(answers.iter().zip(counts).all(|(answer, (count, flags))| {
            let Value::Array(all) = answer else { return false };
            all.len() == count && all.iter().all(|one| field(one, "flags") == Some(flags.into()))
        }))
    }
}

impl Drop for Sentinel {
    fn drop(&mut self) {
        // Nothing can be done here about a child that is already gone.
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = fs::remove_dir_all(&self.dir);
    }
}

/// A value in a list of names and values.
fn field(fields: &Value, name: &str) -> Option<String> {
    let Value::Array(words) = fields else { return None };
    words.chunks_exact(2).find(|pair| text(&pair[0]) == name).map(|pair| text(&pair[1]))
}
