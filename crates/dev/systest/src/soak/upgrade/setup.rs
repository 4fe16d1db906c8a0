//! The servers of a topology, with a password and an AOF, and the steps of a rolling restart.

use anyhow::{Result, ensure};
use rustix::process::Signal;
use std::fs;
use std::path::Path;
use std::process::Command;
use testkit::connection::field;
use testkit::deployment::{PASSWORD, PROXY_OFFSET, check_settled};
use testkit::replication::{self, Shard};
use testkit::{
    Deployment, Program, Server, ServerOptions, eventually, holdfast, lossless, run_checked,
    try_wait_until,
};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Three primaries with a replica each.
    Cluster,
    /// A primary, two replicas and three Sentinels.
    Sentinel,
    /// Three servers with the `deployment-*` directives.
    ReplicaSet,
    /// Three primaries with a replica each, and with the `deployment-*` directives.
    SelfManaging,
}

impl Kind {
    pub(super) fn name(self) -> &'static str {
        ["cluster", "sentinel", "replica set", "self-managing"][self as usize]
    }

    pub(super) fn is_cluster(self) -> bool {
        matches!(self, Kind::Cluster | Kind::SelfManaging)
    }

    pub(super) fn is_declared(self) -> bool {
        matches!(self, Kind::ReplicaSet | Kind::SelfManaging)
    }
}

/// The processes whose executable is replaced.
pub(super) struct UpgradeSetup {
    pub(super) kind: Kind,
    pub(super) servers: Vec<Server>,
    pub(super) sentinels: Vec<Server>,
    is_lossless: bool,
}

impl UpgradeSetup {
    /// Sets it up with this executable and its own tools.
    pub(super) fn start(kind: Kind, executable: &Path) -> Result<Self> {
        let options = || {
            let mut options = ServerOptions::new(Program::Holdfast).client_password(PASSWORD);
            options.executable = Some(executable.into());
            options
        };
        let common = format!("requirepass {PASSWORD}\nmasterauth {PASSWORD}\nappendonly yes");
        let server = |more: &str| options().config(&format!("{common}\n{more}")).try_start();
        let is_lossless = kind.is_declared();
        let mut setup =
            UpgradeSetup { kind, servers: Vec::new(), sentinels: Vec::new(), is_lossless };
        if kind.is_declared() {
            let cluster = "cluster-enabled yes\ndeployment-shards 3\ndeployment-replicas 1";
            let (count, shape) = if kind.is_cluster() { (6, cluster) } else { (3, "") };
            let mut deployment = Deployment::declare(count, &format!("{common}\n{shape}"));
            deployment.executable = Some(executable.into());
            setup.servers = deployment.try_start()?.servers;
        } else if kind == Kind::Cluster {
            let nodes = (0..6).map(|_| server("cluster-enabled yes"));
            setup.servers = nodes.collect::<Result<_>>()?;
            let mut create = Command::new(executable);
            create.args(["cluster", "create"]).args(setup.servers.iter().map(address));
            run_checked(create.args(["--cluster-replicas", "1", "--cluster-yes", "-a", PASSWORD]))?;
        } else {
            let primary = server("")?;
            let at = format!("127.0.0.1 {}", primary.port);
            let replica = || server(&format!("replicaof {at}"));
            setup.servers = vec![primary, replica()?, replica()?];
            let text = format!(
                "requirepass {PASSWORD}\nsentinel monitor db {at} 2\n\
                 sentinel auth-pass db {PASSWORD}"
            );
            let sentinels = (0..3).map(|_| options().sentinel(&text).try_start());
            setup.sentinels = sentinels.collect::<Result<_>>()?;
        }
        Ok(setup)
    }

    /// Enables lossless mode with this executable's tool, and shortens the timeouts.
    pub(super) fn enable_lossless(&mut self, executable: &Path) -> Result<()> {
        for server in &self.servers {
            server.query("CONFIG SET cluster-node-timeout 2000")?;
        }
        for sentinel in &self.sentinels {
            sentinel.query("SENTINEL SET db down-after-milliseconds 2000 failover-timeout 5000")?;
        }
        self.wait_until_healthy()?;
        self.is_lossless = true;
        let seed = address(self.sentinels.first().unwrap_or(&self.servers[0]));
        run_checked(
            Command::new(executable)
                .args(["lossless", "enable", &seed])
                .env("REDISCLI_AUTH", PASSWORD),
        )
    }

    /// In lossless mode, suspends the primary of a server's shard until it has been replaced.
    pub(super) fn suspend_primary_of(&self, server: usize) -> Result<()> {
        let is_member = |shard: &Shard| shard.primary == server || shard.replicas.contains(&server);
        let shard = self.wait_until_healthy()?.into_iter().find(is_member);
        let Some(Shard { primary, replicas }) = shard.filter(|_| self.is_lossless) else {
            return Ok(());
        };
        self.servers[primary].process.signal(Signal::STOP);
        try_wait_until("a replica is promoted", || {
            Ok(replicas.iter().any(|replica| self.servers[*replica].has_role("master")))
        })?;
        self.servers[primary].process.signal(Signal::CONT);
        self.wait_for_writes()
    }

    /// The command line of `holdfast check`.
    pub(super) fn check_command(&self) -> Command {
        let mut command = Command::new(holdfast());
        command.args(["check", "-a", PASSWORD]);
        let sentinels = self.sentinels.iter().map(address).collect::<Vec<_>>().join(",");
        let proxy = |server: &Server| format!("127.0.0.1:{}", server.port + PROXY_OFFSET);
        match self.kind {
            Kind::ReplicaSet | Kind::SelfManaging => command.args(self.servers.iter().map(proxy)),
            Kind::Cluster => command.args(self.servers.iter().map(address)),
            Kind::Sentinel => command.args(["--sentinel", &sentinels, "--sentinel-pass", PASSWORD]),
        };
        command
    }

    pub(super) fn replace_sentinel(&mut self, sentinel: usize, executable: &Path) -> Result<()> {
        replace(&mut self.sentinels[sentinel], executable)?;
        self.wait_for_writes()
    }

    /// Restarts a server with this executable. Returns 1 if it needed a full resync, or else 0.
    pub(super) fn replace_server(&mut self, server: usize, executable: &Path) -> Result<usize> {
        replace(&mut self.servers[server], executable)?;
        self.wait_for_writes()?;
        Ok(self.servers[server].process.log().contains("Full resync").into())
    }

    /// Moves the primary role to a replica, if this server has it.
    pub(super) fn fail_over(&self, server: usize) -> Result<()> {
        let shard = self.wait_until_healthy()?.into_iter().find(|shard| shard.primary == server);
        let Some(shard) = shard else { return Ok(()) };
        match self.kind {
            // Such a primary hands over when it is stopped.
            Kind::ReplicaSet | Kind::SelfManaging => return Ok(()),
            Kind::Cluster => self.servers[shard.replicas[0]].query("CLUSTER FAILOVER")?,
            Kind::Sentinel => self.sentinels[0].query("SENTINEL FAILOVER db")?,
        };
        try_wait_until("the former primary is a replica", || {
            Ok(self.servers[server].has_role("slave"))
        })?;
        self.wait_for_writes()
    }

    /// Fails unless every process runs this executable.
    pub(super) fn check_executables(&self, executable: &Path) -> Result<()> {
        for server in self.servers.iter().chain(&self.sentinels) {
            let running = fs::read_link(format!("/proc/{}/exe", server.pid()))?;
            ensure!(running == executable.canonicalize()?, "{} runs {running:?}", server.port);
        }
        Ok(())
    }

    /// Waits until the deployment is healthy and every primary has then accepted writes.
    pub(super) fn wait_for_writes(&self) -> Result<()> {
        const WRITES: u64 = 200;
        for shard in self.wait_until_healthy()? {
            let before = increments(&self.servers[shard.primary])?;
            try_wait_until("`holdfast check` writes", || {
                Ok(increments(&self.servers[shard.primary])? > before + WRITES)
            })?;
        }
        Ok(())
    }

    /// Waits until the replicas have all earlier writes.
    pub(super) fn wait_for_replication(&self) -> Result<Vec<Shard>> {
        let shards = self.wait_until_healthy()?;
        for shard in &shards {
            for replica in &shard.replicas {
                replication::wait_for_replica(
                    &self.servers[shard.primary],
                    &self.servers[*replica],
                )?;
            }
        }
        Ok(shards)
    }

    /// Waits until the health checks of docs/operate/monitoring.md pass.
    pub(super) fn wait_until_healthy(&self) -> Result<Vec<Shard>> {
        eventually("the health checks pass", || self.check_health())
    }

    fn check_health(&self) -> Result<Vec<Shard>> {
        let shards = replication::shards(&self.servers)?;
        if self.is_lossless {
            lossless::check_complete(&self.servers)?;
        }
        for server in self.servers.iter().filter(|_| self.kind.is_declared()) {
            check_settled(&server.query("INFO deployment")?)?;
        }
        if self.kind.is_cluster() {
            ensure!(shards.len() == 3, "{} primaries", shards.len());
            for server in &self.servers {
                let info = server.query("CLUSTER INFO")?;
                ensure!(field(&info, "cluster_state") == Some("ok"), "{}: {info}", server.port);
            }
            let seed = address(&self.servers[0]);
            run_checked(
                Command::new(holdfast()).args(["cluster", "check", &seed, "-a", PASSWORD]),
            )?;
            return Ok(shards);
        }
        ensure!(shards.len() == 1, "{} primaries", shards.len());
        let port = format!(" port {} ", self.servers[shards[0].primary].port);
        for sentinel in &self.sentinels {
            let mut sentinel = sentinel.connect()?;
            sentinel.query("SENTINEL CKQUORUM db")?;
            let primary = sentinel.show("SENTINEL MASTER db")?;
            let expected = [&port, " flags master ", " num-other-sentinels 2 "];
            ensure!(expected.iter().all(|part| primary.contains(part)), "{primary}");
            let replicas = sentinel.show("SENTINEL REPLICAS db")?;
            let expected = [" flags slave ", " master-link-status ok "];
            ensure!(expected.iter().all(|part| replicas.matches(part).count() == 2), "{replicas}");
        }
        Ok(shards)
    }
}

/// Shuts a process down as a service manager does, and starts this executable in its place.
fn replace(server: &mut Server, executable: &Path) -> Result<()> {
    server.process.signal(Signal::TERM);
    let status = server.process.try_wait()?;
    ensure!(status.success(), "{status}; the log ends:\n{}", server.process.log_tail());
    server.options.executable = Some(executable.into());
    server.try_restart()
}

/// How many INCR commands, the writes of `holdfast check`, a server has run.
fn increments(server: &Server) -> Result<u64> {
    let statistics = server.connect()?.info_in("commandstats", "cmdstat_incr")?.unwrap_or_default();
    Ok(statistics.split(['=', ',']).nth(1).unwrap_or("0").parse()?)
}

fn address(server: &Server) -> String {
    format!("127.0.0.1:{}", server.port)
}
