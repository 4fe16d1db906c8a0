//! Carries out the events of a plan, as an orchestrator would: it knows only the readiness probes,
//! and waits for the declared state before it removes servers.

use super::checks::{check_declared, check_identity, check_ready, describe};
use super::plan::{Event, Plan};
use super::pods::{Pod, Site};
use super::settings::check_settings;
use crate::deployment::Outcome;
use crate::lossless::Persistence;
use crate::partitions::separate;
use deployment::{Report, Shape};
use machine::{Signal, Span};
use sim::World;

const TICK: Span = Span::millis(50);
/// How long a deployment may take to reach a state. It waits for up to 40 s for a flapping server.
pub(super) const LIMIT: Span = Span::secs(150);
/// How long the manager may postpone a step for a server that has gone very often.
const MAX_POSTPONEMENT: Span = Span::secs(320);
/// How long the operator waits before confirming that a copy is the last one.
const OPERATOR_DELAY: Span = Span::secs(60);
/// How long a pod takes to start at an address that one of another deployment has given up.
const POD_START: Span = Span::millis(1500);

/// Returns the longest time from the end of an event to the declared state.
pub(super) fn execute(site: &mut Site, plan: &Plan) -> Outcome<Span> {
    let mut longest = Span(0);
    for (event, has_faults) in &plan.events {
        site.world.note(&format!("event: {event:?}"));
        match *event {
            Event::Found => site.found(*has_faults)?,
            Event::ReplaceHost(millis) => site.replace_host(Span::millis(millis), *has_faults)?,
            Event::RollingRestart { keeps_disks } => site.restart_each(keeps_disks, *has_faults)?,
            Event::RestartAll => site.restart_all()?,
            Event::Scale { shape, by_restart } => site.scale(shape, by_restart, *has_faults)?,
            Event::Faults => {}
            Event::LoseMajority => site.lose_majority()?,
            Event::CloneServer => site.clone_server()?,
            Event::RestoreSnapshot => site.restore_snapshot()?,
            Event::ForgetReplica => site.forget_replica()?,
            Event::Rename => site.rename()?,
            Event::Isolation => site.isolate_server()?,
            Event::Sickness(fault, victim) => site.sicken(fault, victim)?,
            Event::DamagedFile(victim) => site.damage_file(victim)?,
            Event::FailedPrimary(failure) => site.fail_primary(failure)?,
            Event::FailedMigration(failure) => site.fail_during_migration(failure)?,
            Event::MoveFirstSlots => site.move_first_slots()?,
            Event::CorruptCopy(victim) => site.corrupt_copy(victim)?,
            Event::SmallReplica => site.fail_over_with_small_replica()?,
        }
        if *has_faults {
            site.inject_faults()?;
        }
        longest = longest.max(site.settle(0)?);
        if plan.has_search {
            site.await_search()?;
        }
        if plan.has_operator && plan.shape.is_cluster {
            site.wait_until_lost_nodes_are_forgotten()?;
        }
    }
    site.await_confirmed_change()?;
    site.await_same_libraries()?;
    if site.sets[1].is_founded() {
        site.settle(1)?;
    }
    Ok(longest)
}

/// Waiting.
impl Site {
    pub(super) fn run(&mut self, span: Span) -> Outcome<()> {
        let end = self.world.time() + span.0;
        while self.world.time() < end {
            self.world.run_for(TICK.min(Span(end - self.world.time())));
            self.advance_dns();
            check_identity(self)?;
            self.sets[0].progress.borrow().check()?;
            self.sets[0].ledger.borrow().check()?;
            self.sets[0].observations.borrow().check()?;
            self.sets[0].searches.borrow().check()?;
        }
        Ok(())
    }

    pub(super) fn run_up_to(&mut self, millis: u64) -> Outcome<()> {
        let span = Span::micros(self.rng.between(1, millis * 1000));
        self.run(span)
    }

    pub(super) fn wait(&mut self, check: impl Fn(&Site) -> Outcome<()>) -> Outcome<Span> {
        let began = self.world.time();
        loop {
            let waited = Span(self.world.time() - began);
            match check(self) {
                Ok(()) => return Ok(waited),
                Err(why) if waited > LIMIT => {
                    let state = describe(&self.sets[0], &self.world);
                    let is_postponed = state.contains("Waiting until the membership is stable");
                    if !is_postponed || waited > MAX_POSTPONEMENT {
                        return Err(format!("{why} ({state})"));
                    }
                    self.run(Span::secs(10))?;
                }
                Err(_) if waited > OPERATOR_DELAY && self.has_lone_copy() => {
                    self.run_tool(None)?;
                    self.run(Span::secs(5))?;
                }
                Err(_) => self.run(Span(2 * TICK.0))?,
            }
        }
    }

    /// Whether an in-sync server has restarted, and every other copy of its set is destroyed. It
    /// cannot tell that its files are current, so only the operator can let it serve.
    fn has_lone_copy(&self) -> bool {
        let pods = &self.sets[0].pods;
        let is_down = |pod: &Pod| pod.ip.is_some() && !pod.is_running(&self.world);
        let reports = Vec::from_iter(pods.iter().filter_map(|pod| pod.report(&self.world)));
        let is_alone = |own: &Report| {
            let survivors =
                reports.iter().filter(|other| own.lossless.copies.contains(&other.node));
            own.lossless.is_in_sync
                && !own.lossless.service.is_served()
                && own.lossless.copies.len() > 1
                && survivors.count() == 1
        };
        !pods.iter().any(is_down) && reports.iter().any(is_alone)
    }

    pub(super) fn wait_until(
        &mut self,
        failure: &str,
        holds: impl Fn(&Site) -> bool,
    ) -> Outcome<Span> {
        self.wait(|site| if holds(site) { Ok(()) } else { Err(failure.into()) })
    }

    /// The servers that have an address.
    fn with_address(&self, set: usize) -> Vec<usize> {
        let pods = &self.sets[set].pods;
        (0..pods.len()).filter(|number| pods[*number].ip.is_some()).collect()
    }

    /// Waits for the declared state, removes the servers that are not in it, and waits for a write
    /// to every counter.
    pub(super) fn settle(&mut self, set: usize) -> Outcome<Span> {
        let waited = self.wait(|site| check_declared(&site.sets[set], &site.world))?;
        let count = self.sets[set].count;
        for number in self.with_address(set).into_iter().filter(|number| *number >= count) {
            self.stop(set, number)?;
            self.destroy(set, number);
        }
        let now = self.world.time();
        self.sets[set].progress.borrow_mut().is_hurried = true;
        let is_written =
            |site: &Site| site.sets[set].progress.borrow().written.iter().all(|at| *at > now);
        self.wait_until("a counter takes no write", is_written)?;
        self.sets[set].progress.borrow_mut().is_hurried = false;
        self.wait(|site| check_declared(&site.sets[set], &site.world))?;
        self.wait(|site| check_settings(&site.sets[set], &site.world))?;
        Ok(waited)
    }

    /// Sends SIGTERM, and waits for the exit.
    pub(super) fn stop(&mut self, set: usize, number: usize) -> Outcome<()> {
        if let Some(process) = self.sets[set].pods[number].process {
            self.world.signal(process, Signal::Terminate);
        }
        self.await_exit(set, number)
    }

    fn await_exit(&mut self, set: usize, number: usize) -> Outcome<()> {
        let has_exited = |site: &Site| !site.sets[set].pods[number].is_running(&site.world);
        self.wait_until(&format!("server {number} does not exit"), has_exited)?;
        // The host's kernel delivers what the process has sent.
        self.run(TICK)
    }

    pub(super) fn any_server(&mut self) -> usize {
        self.rng.between(0, self.sets[0].count as u64) as usize
    }
}

/// Events.
impl Site {
    fn found(&mut self, has_faults: bool) -> Outcome<()> {
        let mut order: Vec<usize> = (0..self.sets[0].count).collect();
        while !order.is_empty() {
            let number = order.remove(self.rng.below(order.len()));
            self.configure(0, number);
            self.start(0, number);
            let longest = if self.rng.one_in(4) { 2000 } else { 20 };
            self.run_up_to(longest)?;
        }
        if has_faults {
            self.run_up_to(2000)?;
        }
        Ok(())
    }

    fn replace_host(&mut self, downtime: Span, has_faults: bool) -> Outcome<()> {
        let number = self.any_server();
        self.destroy(0, number);
        self.run(downtime)?;
        if downtime >= POD_START {
            self.move_neighbour()?;
        }
        if has_faults && self.rng.one_in(2) {
            self.inject_faults()?;
        }
        self.start(0, number);
        Ok(())
    }

    /// Has the other deployment start or move a server, which may take a released address.
    fn move_neighbour(&mut self) -> Outcome<()> {
        if self.rng.one_in(2) {
            return Ok(());
        } else if self.sets[1].pods[0].process.is_none() {
            for number in (0..3).rev() {
                self.configure(1, number);
                self.start(1, number);
            }
            return self.settle(1).map(drop);
        }
        self.settle(1)?;
        let number = self.rng.below(3);
        self.stop(1, number)?;
        self.release_address(1, number);
        self.run(POD_START)?;
        self.start(1, number);
        self.run(POD_START)
    }

    fn restart_each(&mut self, keeps_disks: bool, has_faults: bool) -> Outcome<()> {
        let running = self.with_address(0);
        // A server that is no longer named has nothing to be restarted with.
        let is_named = |number: &usize| self.plan.has_one_name || *number < self.sets[0].count;
        for number in running.into_iter().filter(is_named).rev().collect::<Vec<_>>() {
            self.stop(0, number)?;
            self.release_address(0, number);
            if !keeps_disks {
                self.world.wipe_disk(self.sets[0].pods[number].host);
            }
            self.run_up_to(2000)?;
            self.configure(0, number);
            self.start(0, number);
            // Without a durable copy, the next stop would be a second failure.
            if has_faults
                && keeps_disks
                && self.plan.persistence != Persistence::None
                && self.rng.one_in(3)
            {
                self.inject_faults()?;
            }
            self.wait(|site| check_ready(&site.sets[0], number, &site.world))?;
        }
        Ok(())
    }

    fn restart_all(&mut self) -> Outcome<()> {
        let all = 0..self.sets[0].count;
        if self.plan.persistence != Persistence::Always || self.rng.one_in(2) {
            for number in all.clone() {
                if let Some(process) = self.sets[0].pods[number].process {
                    self.world.signal(process, Signal::Terminate);
                }
                self.run_up_to(10)?;
            }
            all.clone().try_for_each(|number| self.await_exit(0, number))?;
        }
        all.clone().for_each(|number| self.release_address(0, number));
        self.run(POD_START)?;
        self.move_neighbour()?;
        for number in all {
            self.start(0, number);
            self.run_up_to(1000)?;
        }
        Ok(())
    }

    fn scale(&mut self, shape: Shape, by_restart: bool, has_faults: bool) -> Outcome<()> {
        let before = self.declare(shape);
        if by_restart && self.plan.has_one_name {
            return self.restart_each(true, has_faults);
        }
        self.send_declaration(before)?;
        // Faults should hit the steps, which begin when the deployment is calm.
        self.run_up_to(7000)
    }

    /// Starts the further servers of a shape, and returns how many there were before.
    pub(super) fn declare(&mut self, shape: Shape) -> usize {
        let before = self.sets[0].count;
        (self.sets[0].shape, self.sets[0].count) = (shape, self.plan.servers(shape));
        for number in before..self.sets[0].count {
            self.configure(0, number);
            self.start(0, number);
        }
        before
    }

    /// Sends the first servers the declaration with CONFIG SET.
    pub(super) fn send_declaration(&mut self, before: usize) -> Outcome<()> {
        let pairs = self.declaration(0).into_iter().flat_map(|(name, value)| [name.into(), value]);
        let command: Vec<String> =
            ["CONFIG".into(), "SET".into()].into_iter().chain(pairs).collect();
        for number in 0..before {
            self.configure(0, number);
            *self.sets[0].pods[number].command.borrow_mut() = Some(command.clone());
            self.run_up_to(500)?;
        }
        let is_done =
            |site: &Site| site.sets[0].pods.iter().all(|pod| pod.command.borrow().is_none());
        self.wait_until("CONFIG SET fails", is_done).map(drop)
    }

    /// Faults that destroy no copy. They may overlap.
    fn inject_faults(&mut self) -> Outcome<()> {
        let running = self.running();
        let (mut paused, mut dead) = (Vec::new(), Vec::new());
        for _ in 0..self.rng.between(1, 4) {
            let [number, other] = [(); 2].map(|()| self.rng.pick(&running));
            let (pods, world) = (&self.sets[0].pods, &mut self.world);
            let (host, peer) = (pods[number].host, pods[other].host);
            let process = pods[number]
                .process
                .filter(|_| !paused.contains(&number) && !dead.contains(&number));
            let is_durable =
                self.plan.persistence == Persistence::Always && self.sets[0].is_founded();
            match (self.rng.between(0, 7), process) {
                (0 | 1, _) => {
                    let hosts = Vec::from_iter(running.iter().map(|peer| pods[*peer].host));
                    separate(world, &[host], &hosts, World::cut);
                }
                (2, _) if host != peer => world.cut_one_way(host, peer),
                (3, _) if host != peer => world.reset(host, peer),
                (kind @ (5 | 6), Some(process)) if is_durable => {
                    if kind == 5 {
                        world.kill(process)
                    } else {
                        world.crash(host)
                    }
                    dead.push(number);
                }
                (_, Some(process)) => {
                    world.pause(process);
                    paused.push(number);
                }
                _ => {}
            }
            let longest = self.rng.pick(&[100, 1500, 5000, 12_000]);
            self.run_up_to(longest)?;
        }
        self.world.heal_all();
        for process in paused.iter().filter_map(|number| self.sets[0].pods[*number].process) {
            self.world.resume(process);
        }
        for number in dead {
            self.start(0, number);
        }
        // The servers need a moment to notice the last fault.
        self.run(Span::secs(2))
    }
}
