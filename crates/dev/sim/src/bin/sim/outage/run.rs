//! Runs one outage plan. After each outage, all durable writes must be present and writes must
//! resume without an operator.

use super::plan::{Kind, Outage, Plan};
use crate::counter_client::{TAGS, key, slot_of};
use crate::deployment::{Deployment, Outcome};
use crate::invariants::{every_slot_is_served, files_are_closed, replicas_are_equal};
use crate::lossless::Lossless;
use crate::run::RunStats;
use machine::Span;
use sim::HostId;
use sim::local_client::show;
use wire::value::Value;

/// A run in progress.
pub(crate) struct Run {
    pub(crate) deployment: Deployment,
}

/// Power fails after this long even if too few file operations have completed.
const SOON: Span = Span::millis(100);
/// How many times longer a slow disk takes.
const SLOWER: u64 = 50;
/// Time allowed for the rewrite after AOF is turned on.
const JOINED: Span = Span::secs(3);
/// Time limit for recovery.
const BOUND: Span = Span::secs(60);

impl Run {
    /// The deployment of a plan, not yet formed.
    pub(crate) fn new(plan: &Plan) -> Self {
        Run { deployment: Deployment::new(plan.seed, plan.shape.clone()) }
    }

    /// Runs the plan and checks the invariants.
    pub(crate) fn execute(&mut self, plan: &Plan) -> Outcome<RunStats> {
        let outcome = self.run_outages(plan);
        self.deployment.finish(outcome)
    }

    fn run_outages(&mut self, plan: &Plan) -> Outcome<RunStats> {
        self.deployment.invariants.seen.strict = plan.is_strict();
        self.deployment.form()?;
        self.deployment.enable_lossless()?;
        let mut healing = Span(0);
        for (number, outage) in plan.outages.iter().enumerate() {
            self.deployment.run(outage.pause)?;
            if let Some(lead) = self.deployment.change_before(number, true)? {
                self.deployment.run(lead)?;
            }
            self.deployment.world.note(&outage.to_string());
            let power = matches!(outage.kind, Kind::Power { .. } | Kind::Switch);
            self.deployment.invariants.acknowledged.strict = plan.is_strict() || !power;
            self.prepare(outage);
            self.inject(outage)?;
            self.deployment.if_lossless(Lossless::disturb);
            healing = healing.max(every_slot_is_served(&mut self.deployment, BOUND)?);
            self.check_counters()?;
        }
        self.deployment.invariants.acknowledged.strict = true;
        replicas_are_equal(&mut self.deployment)?;
        files_are_closed(&mut self.deployment)?;
        Ok(RunStats::of(&self.deployment, healing))
    }

    /// Returns the affected servers.
    fn victims(&self, outage: &Outage) -> Vec<usize> {
        match outage.server {
            Some(server) => vec![server],
            None => (0..self.deployment.servers.len()).collect(),
        }
    }

    /// Starts the large write or AOF rewrite that precedes an outage.
    fn prepare(&mut self, outage: &Outage) {
        let d = &mut self.deployment;
        if outage.value > 0
            && let Some(server) = d.writer(slot_of(0))
        {
            d.send(server, &format!("SET large:{{t0}} {}", "v".repeat(outage.value)));
        }
        if outage.rewrite {
            self.victims(outage).iter().for_each(|n| self.deployment.send(*n, "BGREWRITEAOF"));
        }
    }

    /// Injects an outage and ends it.
    fn inject(&mut self, outage: &Outage) -> Outcome<()> {
        let victims = self.victims(outage);
        let d = &mut self.deployment;
        let hosts: Vec<HostId> = victims.iter().map(|n| d.servers[*n].host).collect();
        match outage.kind {
            Kind::Power { operations } => {
                let node = d.servers[victims[0]].node;
                d.world.crash_after_files(node, operations, &hosts);
                d.until(SOON, |d| !d.world.is_alive(node))?;
                self.lose_power(&victims, outage)
            }
            Kind::Terminate => {
                victims.iter().try_for_each(|n| d.terminate(*n))?;
                self.lose_power(&victims, outage)
            }
            Kind::Switch => {
                for n in &victims {
                    d.send(*n, "CONFIG SET appendonly no");
                }
                d.run(outage.lasts)?;
                for n in &victims {
                    d.send(*n, "CONFIG SET appendonly yes");
                }
                d.run(JOINED)?;
                self.lose_power(&victims, outage)
            }
            Kind::Kill => self.kill(&victims, outage),
            Kind::Full { room, killed } => {
                for host in &hosts {
                    d.world.fill_disk_after(*host, room);
                }
                self.run_with_bad_disk(&victims, killed, outage)?;
                for host in &hosts {
                    self.deployment.world.fill_disk(*host, false);
                }
                Ok(())
            }
            Kind::Failing { killed } => {
                for host in &hosts {
                    d.world.fail_disk(*host, true);
                }
                self.run_with_bad_disk(&victims, killed, outage)?;
                for host in &hosts {
                    self.deployment.world.fail_disk(*host, false);
                }
                Ok(())
            }
            Kind::Slow => {
                for host in &hosts {
                    d.world.slow_disk(*host, SLOWER);
                }
                d.run(outage.lasts)?;
                for host in &hosts {
                    self.deployment.world.slow_disk(*host, 1);
                }
                Ok(())
            }
        }
    }

    fn lose_power(&mut self, victims: &[usize], outage: &Outage) -> Outcome<()> {
        for n in victims {
            self.deployment.crash(*n);
        }
        self.deployment.run(outage.lasts)?;
        victims.iter().try_for_each(|n| {
            self.deployment.power_on(*n);
            self.deployment.run(outage.gap)
        })
    }

    fn kill(&mut self, victims: &[usize], outage: &Outage) -> Outcome<()> {
        for n in victims {
            self.deployment.kill(*n);
        }
        self.deployment.run(outage.lasts)?;
        victims.iter().try_for_each(|n| {
            self.deployment.restart(*n);
            self.deployment.run(outage.gap)
        })
    }

    /// Time passes with a bad disk; processes may have to start with it.
    fn run_with_bad_disk(
        &mut self,
        victims: &[usize],
        killed: bool,
        outage: &Outage,
    ) -> Outcome<()> {
        self.deployment.run(outage.lasts)?;
        if killed {
            self.kill(victims, outage)?;
            self.deployment.run(outage.lasts)?;
        }
        Ok(())
    }

    /// Pauses writes and checks all counters. Their values become the new baseline.
    fn check_counters(&mut self) -> Outcome<()> {
        let d = &mut self.deployment;
        d.journal.borrow_mut().writes_paused = true;
        d.run(Span::secs(1))?;
        let clients = d.clients.len();
        for tag in 0..TAGS {
            let server = d.writer(slot_of(tag)).ok_or("nobody has a slot in quiet")?;
            let keys: Vec<String> = (0..clients).map(|client| key(client, tag)).collect();
            let Some(Value::Array(values)) = d.request(server, &format!("MGET {}", keys.join(" ")))
            else {
                return Err(format!("server {server} does not say what it has"));
            };
            for (client, value) in values.iter().enumerate() {
                let value = show(value).parse().unwrap_or(0);
                d.invariants.acknowledged.check_value((client, tag), value)?;
            }
        }
        d.invariants.acknowledged.strict = true;
        d.journal.borrow_mut().writes_paused = false;
        Ok(())
    }
}
