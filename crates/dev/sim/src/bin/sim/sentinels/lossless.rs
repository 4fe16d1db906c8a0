//! A replica set that Sentinels also monitor.

use super::deployment::Deployment;
use super::plan::Plan;
use crate::deployment::{Health, Outcome};
use crate::lossless::{Change, LEAVING, Layout, Lossless, Persistence, Process, Spec};
use machine::Span;
use sim::local_client::show;
use std::rc::Rc;

/// How long the power stays off.
const POWER_FAILURE: Span = Span::millis(300);

impl Plan {
    /// Makes the servers a deployment, with an AOF in half of the seeds.
    pub(crate) fn with_lossless(mut self) -> Self {
        let (rng, shape) = (&mut Spec::rng(self.seed), &mut self.shape);
        shape.aof = Spec::aof(rng);
        let layout = Layout {
            servers: shape.servers,
            shards: 1,
            replicas: shape.servers - 1,
            aof: shape.aof.clone(),
            persistence: Persistence::of(shape.save, &shape.aof),
            is_resharded: false,
            single: self.single,
            faults: self.faults.len(),
        };
        shape.lossless = Some(Spec::new(rng, &layout));
        self
    }
}

impl Deployment {
    /// Starts the clients and the operator, if this is a lossless run.
    pub(super) fn start_lossless(&mut self) {
        let Some(spec) = &self.shape.lossless else { return };
        let processes = self.programs[..self.shape.servers].iter().map(|program| Process {
            host: program.host,
            machine: program.process,
            view: None,
            directives: Rc::clone(&program.directives),
        });
        let (world, processes) = (&mut self.world, processes.collect());
        self.lossless = Some(Lossless::start(world, spec, processes, &self.clients, &self.journal));
    }

    /// Whether the operator wants lossless mode at present.
    pub(super) fn is_lossless(&self) -> bool {
        self.lossless.as_ref().is_some_and(Lossless::is_on)
    }

    pub(super) fn change_lossless(&mut self, change: &Change) -> Outcome<()> {
        let Some(lossless) = &mut self.lossless else { return Ok(()) };
        self.world.note(&format!("lossless change: {change:?}"));
        match change {
            Change::Enable => lossless.enable(&mut self.world)?,
            Change::Disable => self.disable_lossless()?,
            Change::LoseWitnessFile(choice) => {
                let is_running = |server: &usize| self.programs[*server].health == Health::Running;
                if let Some(witness) = lossless.dispensable_witness(*choice).filter(is_running) {
                    self.kill(witness);
                    if let Some(lossless) = &mut self.lossless {
                        lossless.lose_witness_file(&mut self.world, witness);
                    }
                    self.restart(witness);
                }
            }
            Change::PowerFailure => {
                let mut hosts = self.hosts();
                hosts.retain(|host| !self.clients.contains(host));
                for host in &hosts {
                    self.crash(*host);
                }
                self.run(POWER_FAILURE)?;
                for host in &hosts {
                    self.power_on(*host);
                }
            }
        }
        Ok(())
    }

    /// Takes all servers out of the deployment, once that has recovered from earlier faults.
    fn disable_lossless(&mut self) -> Outcome<()> {
        self.await_steady()?;
        let Some(lossless) = &mut self.lossless else { return Ok(()) };
        let mut commands = lossless.disable(self.world.time());
        if self.shape.files {
            // Outside a deployment, a replica needs `replicaof` in its file.
            commands.extend((0..self.shape.servers).map(|server| (server, "CONFIG REWRITE")));
        }
        for (server, command) in commands {
            let reply = show(&self.request(server, command)?);
            if reply != "OK" {
                return Err(format!("{command} at {server}: {reply}"));
            }
        }
        self.await_steady()
    }

    fn await_steady(&mut self) -> Outcome<()> {
        self.if_lossless(Lossless::disturb);
        self.until(LEAVING, |site| site.lossless.iter().all(|run| run.check_steady().is_ok()))?;
        Ok(self.lossless.iter().try_for_each(Lossless::check_steady)?)
    }

    /// Calls `f` with the time, if this is a lossless run.
    pub(super) fn if_lossless(&mut self, f: impl FnOnce(&mut Lossless, u64)) {
        if let Some(lossless) = &mut self.lossless {
            f(lossless, self.world.time());
        }
    }
}
