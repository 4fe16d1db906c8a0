//! Lossless mode in the deployments of the cluster and outage runs.

use super::{Change, Layout, Lossless, Persistence, Process, witness_file};
use crate::deployment::{Deployment, DeploymentSpec, Health, Outcome};
use crate::invariants::Tags;
use crate::server::{PORT, ip};
use machine::Span;
use std::net::SocketAddr;
use std::rc::Rc;

/// How long clients write before the operator enables the mode.
const LOAD: Span = Span::millis(500);
/// How long enabling it takes at most in a healthy deployment.
const ENABLING: Span = Span::secs(10);
/// How long the power stays off.
const POWER_FAILURE: Span = Span::millis(300);

impl DeploymentSpec {
    /// The servers are each other's witnesses.
    pub(crate) fn layout(&self, single: bool, faults: usize) -> Layout {
        let members = self.founders();
        let shard =
            |server| if server < members { server % self.primaries } else { self.primaries };
        let servers = 0..members + self.joiners;
        Layout {
            addresses: servers.clone().map(|server| SocketAddr::new(ip(server), PORT)).collect(),
            shards: servers.map(shard).collect(),
            persistence: Persistence::of(&self.settings.save, &self.settings.aof),
            single,
            faults,
        }
    }
}

impl Deployment {
    /// Starts the clients and the operator, if this is a lossless run.
    pub(crate) fn start_lossless(&mut self) {
        let Some(spec) = &self.shape.lossless else { return };
        let processes = self.servers.iter().enumerate().map(|(number, server)| Process {
            host: server.host,
            machine: server.node,
            address: SocketAddr::new(ip(number), PORT),
            view: Some(Rc::clone(&server.view)),
            directives: Rc::clone(&server.directives),
        });
        let (world, processes) = (&mut self.world, processes.collect());
        self.lossless = Some(Lossless::start(world, spec, processes, &self.clients, &self.journal));
    }

    /// Enables the mode under load, unless it is on.
    pub(crate) fn enable_lossless(&mut self) -> Outcome<()> {
        if self.lossless.as_ref().is_none_or(Lossless::is_on) {
            return Ok(());
        }
        self.run(LOAD)?;
        self.change_lossless(&Change::Enable)?;
        self.wait("lossless mode is enabled", ENABLING, Deployment::is_healthy).map(|_| ())
    }

    pub(crate) fn change_lossless(&mut self, change: &Change) -> Outcome<()> {
        let Some(lossless) = &mut self.lossless else { return Ok(()) };
        self.world.note(&format!("lossless change: {change:?}"));
        match change {
            Change::LoseWitnessFiles(witnesses) => {
                for &witness in witnesses {
                    if self.servers[witness].health == Health::Running {
                        self.kill(witness);
                        self.world.remove_file(self.servers[witness].host, &witness_file(PORT));
                        self.restart(witness);
                    }
                }
            }
            Change::PowerFailure => {
                (0..self.servers.len()).for_each(|server| self.crash(server));
                self.run(POWER_FAILURE)?;
                for server in 0..self.servers.len() {
                    self.power_on(server);
                    self.keep_alive(server);
                }
            }
            _ => lossless.configure(&mut self.world, change)?,
        }
        Ok(())
    }

    /// The counters that a procedure on this primary's data may discard.
    pub(crate) fn tags_at_risk(&self, primary: usize) -> Tags {
        let own = self.lossless.as_ref().map_or(0, |lossless| lossless.servers.tags(primary));
        if self.resharder.is_some() { Tags::MAX } else { own }
    }

    /// Calls `f` with the time, if this is a lossless run.
    pub(crate) fn if_lossless(&mut self, f: impl FnOnce(&mut Lossless, u64)) {
        if let Some(lossless) = &mut self.lossless {
            f(lossless, self.world.time());
        }
    }
}
