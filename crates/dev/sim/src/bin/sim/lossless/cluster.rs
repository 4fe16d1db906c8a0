//! Lossless mode in the deployments of the cluster and outage runs.

use super::directives::{config_set, declaration};
use super::{Change, LEAVING, Layout, Lossless, Persistence, Process};
use crate::deployment::{Deployment, DeploymentSpec, Health, Outcome};
use crate::invariants::Tags;
use crate::setup::info_field;
use machine::Span;
use sim::local_client::show;
use std::rc::Rc;

/// How long clients write before the operator declares the deployment.
const LOAD: Span = Span::millis(500);
/// How long the manager takes at most to adopt a healthy cluster.
const ADOPTION: Span = Span::secs(30);
/// How often the servers are asked whether they have been adopted.
const POLL_INTERVAL: Span = Span::millis(200);
/// How long the power stays off.
const POWER_FAILURE: Span = Span::millis(300);

impl DeploymentSpec {
    /// Gives all shards the same number of replicas, and at least one, as a deployment needs.
    pub(crate) fn fit_to_deployment(&mut self) {
        self.replicas = self.replicas.max(1);
        self.spare = 0;
    }

    pub(crate) fn layout(&self, single: bool, faults: usize) -> Layout {
        Layout {
            servers: self.founders() + self.joiners,
            shards: self.primaries,
            replicas: self.replicas,
            aof: self.settings.aof.clone(),
            persistence: Persistence::of(&self.settings.save, &self.settings.aof),
            is_resharded: false,
            single,
            faults,
        }
    }
}

impl Deployment {
    /// Starts the clients and the operator, if this is a lossless run.
    pub(crate) fn start_lossless(&mut self) {
        let Some(spec) = &self.shape.lossless else { return };
        let processes = self.servers.iter().map(|server| Process {
            host: server.host,
            machine: server.node,
            view: Some(Rc::clone(&server.view)),
            directives: Rc::clone(&server.directives),
        });
        let (world, processes) = (&mut self.world, processes.collect());
        self.lossless = Some(Lossless::start(world, spec, processes, &self.clients, &self.journal));
    }

    /// Has the manager adopt the cluster under load, if this is a lossless run.
    pub(crate) fn enable_lossless(&mut self) -> Outcome<()> {
        let Some(spec) = &self.shape.lossless else { return Ok(()) };
        let pauses_manager = spec.pauses_manager;
        self.run(LOAD)?;
        self.change_lossless(&Change::Enable)?;
        self.wait("the cluster is adopted", ADOPTION, Deployment::is_healthy)?;
        if pauses_manager { self.pause_manager() } else { Ok(()) }
    }

    /// Makes the cluster a deployment with the witnesses of a scripted run, if that names any. The
    /// manager is then paused, so that only the script changes the cluster.
    pub(crate) fn adopt_with_witnesses(&mut self) -> Outcome<()> {
        let witnesses = self.shape.witnesses.clone();
        if witnesses.is_empty() {
            return Ok(());
        }
        let others = (0..self.servers.len()).filter(|server| !witnesses.contains(server));
        let peers = witnesses.iter().copied().chain(others);
        let common = declaration(peers, self.shape.primaries, self.shape.replicas);
        for server in 0..self.servers.len() {
            // The manager makes the first peer on each host a witness.
            let host = witnesses.iter().position(|witness| *witness == server).unwrap_or(0);
            let mut lines = common.clone();
            lines.push(("deployment-host", format!("host{host}")));
            self.expect_ok(server, &config_set(&lines))?;
            self.servers[server].directives.borrow_mut().declaration = lines;
        }
        // The manager admits one server at a time.
        let end = self.world.time() + ADOPTION.0 + POLL_INTERVAL.0 * self.servers.len() as u64;
        for server in 0..self.servers.len() {
            while !self.is_adopted(server)? {
                if self.world.time() > end {
                    return Err(format!("the manager does not adopt server {server}"));
                }
                self.run(POLL_INTERVAL)?;
            }
        }
        self.pause_manager()
    }

    fn is_adopted(&mut self, server: usize) -> Outcome<bool> {
        let info = show(&self.expect_reply(server, "INFO replication deployment")?);
        let field = |name| info_field(&info, name);
        Ok(field("deployment_ready") == Some("1") && field("lossless") == Some("ok"))
    }

    fn pause_manager(&mut self) -> Outcome<()> {
        let lines = vec![("deployment-paused", String::from("yes"))];
        for server in 0..self.servers.len() {
            self.servers[server].directives.borrow_mut().declaration.extend(lines.clone());
            self.expect_ok(server, &config_set(&lines))?;
        }
        Ok(())
    }

    /// Takes all servers out of the deployment, once that has recovered from earlier faults.
    fn disable_lossless(&mut self) -> Outcome<()> {
        self.if_lossless(Lossless::disturb);
        self.wait("the deployment is steady", LEAVING, Deployment::is_healthy)?;
        let Some(lossless) = &mut self.lossless else { return Ok(()) };
        for (server, command) in lossless.disable(self.world.time()) {
            self.expect_ok(server, command)?;
        }
        self.wait("all servers have left", LEAVING, Deployment::is_healthy).map(drop)
    }

    pub(crate) fn change_lossless(&mut self, change: &Change) -> Outcome<()> {
        let Some(lossless) = &mut self.lossless else { return Ok(()) };
        self.world.note(&format!("lossless change: {change:?}"));
        match change {
            Change::Enable => lossless.enable(&mut self.world)?,
            Change::Disable => self.disable_lossless()?,
            Change::LoseWitnessFile(choice) => {
                let is_running = |server: &usize| self.servers[*server].health == Health::Running;
                if let Some(witness) = lossless.dispensable_witness(*choice).filter(is_running) {
                    self.kill(witness);
                    if let Some(lossless) = &mut self.lossless {
                        lossless.lose_witness_file(&mut self.world, witness);
                    }
                    self.restart(witness);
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
