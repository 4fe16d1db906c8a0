//! Lossless mode with Sentinels, and in plain replication with witness servers.

use super::deployment::Deployment;
use super::plan::{FaultKind, Plan, Target};
use super::programs;
use crate::deployment::{Health, Outcome};
use crate::lossless::{Change, Layout, Lossless, Persistence, Process, Spec, witness_file};
use machine::Span;
use std::rc::Rc;

/// How long the power stays off.
const POWER_FAILURE: Span = Span::millis(300);

impl Plan {
    /// Adds lossless mode, an AOF in half of the seeds, and leaves two servers in half of them.
    pub(crate) fn with_lossless(mut self, is_plain: bool) -> Self {
        let (rng, shape) = (&mut Spec::rng(self.seed), &mut self.shape);
        shape.servers = rng.between(2, 4) as usize;
        shape.aof = Spec::aof(rng);
        if is_plain {
            // Without Sentinels, the timeout only determines the time limits.
            (shape.files, shape.failover_timeout) = (true, Span::secs(3));
        }
        let processes = 0..shape.servers + shape.sentinels;
        let layout = Layout {
            addresses: processes.map(|process| programs::address(shape, process)).collect(),
            shards: vec![0; shape.servers],
            persistence: Persistence::of(shape.save, &shape.aof),
            single: self.single,
            faults: self.faults.len(),
        };
        let mut spec = Spec::new(rng, &layout);
        spec.is_plain = is_plain;
        shape.lossless = Some(spec);
        for fault in &mut self.faults {
            fault.target = match fault.target {
                Target::Server(number) => Target::Server(number % shape.servers),
                Target::Sentinel(number) if is_plain && fault.kind == FaultKind::Failover => {
                    Target::Server(number % shape.servers)
                }
                target => target,
            };
        }
        self
    }
}

impl Deployment {
    /// Starts the clients and the operator, if this is a lossless run.
    pub(super) fn start_lossless(&mut self) {
        let Some(spec) = &self.shape.lossless else { return };
        let processes = self.programs.iter().enumerate().map(|(number, program)| Process {
            host: program.host,
            machine: program.process,
            address: programs::address(&self.shape, number),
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
            Change::LoseWitnessFiles(witnesses) => {
                for &witness in witnesses {
                    if self.programs[witness].health == Health::Running {
                        let port = programs::address(&self.shape, witness).port();
                        self.kill(witness);
                        self.world.remove_file(self.programs[witness].host, &witness_file(port));
                        self.restart(witness);
                    }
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
            _ => lossless.configure(&mut self.world, change)?,
        }
        Ok(())
    }

    /// Calls `f` with the time, if this is a lossless run.
    pub(super) fn if_lossless(&mut self, f: impl FnOnce(&mut Lossless, u64)) {
        if let Some(lossless) = &mut self.lossless {
            f(lossless, self.world.time());
        }
    }
}
