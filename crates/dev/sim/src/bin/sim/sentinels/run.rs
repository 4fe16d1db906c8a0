//! Runs one Sentinel plan: discovery, faults, recovery and final checks.

use super::bounds;
use super::deployment::Deployment;
use super::faults::Faults;
use super::invariants::{
    Availability, all_agree, check_data_survives, check_one_leader_per_epoch, write_marker,
};
use super::operations;
use super::plan::{CLIENTS, Fault, FaultKind, Plan, Target};
use super::wait_client::WaitClient;
use crate::client;
use crate::counter_client::key;
use crate::deployment::Outcome;
use crate::invariants::{Acknowledged, check_history};
use crate::lossless::{CALM, Change, FAILOVER_LIMIT, Lossless, Spec};
use crate::run::RunStats;
use machine::Span;
use sim::World;
use sim::local_client::show;
use wire::value::Value;

/// Time limit for Sentinels to discover each other and the replicas.
const MEETING: Span = Span::secs(30);
/// They agree when they have agreed for so long: a failover may have just begun.
const STEADY: Span = Span::secs(2);
/// How long clients take to find a primary that is there.
const FINDING: Span = Span::secs(10);

/// A run in progress.
struct Run {
    site: Deployment,
    faults: Faults,
    served: Availability,
    acknowledged: Acknowledged,
    /// How many answers to writes have been looked at.
    read: usize,
}

/// Runs the plan and checks the invariants.
pub(crate) fn run(plan: &Plan) -> (World, Outcome<RunStats>) {
    let mut run = Run::new(plan);
    for server in (0..plan.shape.servers).filter(|_| plan.waits) {
        let client = WaitClient::new(server, &run.site.journal);
        client::start(&mut run.site.world, run.site.clients[0], client);
    }
    let outcome = run.run_faults(plan);
    let Deployment { world, journal, lossless, .. } = run.site;
    // Whatever else went wrong may have come from one of these violations.
    let leaders = check_one_leader_per_epoch(world.transcript(), plan.shape.sentinels);
    let checked = journal.borrow().check().and(leaders);
    (world, checked.and_then(|()| Lossless::finish(lossless, outcome)))
}

impl Run {
    /// Starts the plan's processes, which have not discovered each other yet.
    fn new(plan: &Plan) -> Self {
        Run {
            site: Deployment::new(plan.seed, &plan.shape),
            faults: Faults::default(),
            served: Availability::default(),
            acknowledged: Acknowledged::default(),
            read: 0,
        }
    }

    fn run_faults(&mut self, plan: &Plan) -> Outcome<RunStats> {
        self.settle(MEETING)?;
        if self.site.lossless.is_some() {
            self.site.change_lossless(&Change::Enable)?;
            self.settle(MEETING)?;
        }
        write_marker(&mut self.site)?;
        // Only where it is needed: a file changes what a killed server starts with.
        let restores = plan.faults.iter().any(|fault| fault.kind == FaultKind::Restore);
        let backup = if restores { operations::back_up(&mut self.site)? } else { Vec::new() };
        // Manual failovers and killed processes lose no write, if nothing else is wrong.
        self.acknowledged.strict = plan.single;
        for (number, fault) in plan.faults.iter().enumerate() {
            self.pass(fault.pause)?;
            let is_calm = self.faults.is_idle();
            if let Some((change, lead)) = Spec::change_before(&plan.shape.lossless, number, is_calm)
            {
                self.faults.orphaned |=
                    matches!(change, Change::PowerFailure | Change::LoseWitnessFile(_));
                self.site.change_lossless(change)?;
                self.pass(*lead)?;
            }
            let is_operation = matches!(fault.kind, FaultKind::Flush { .. } | FaultKind::Restore);
            if is_operation && self.faults.is_idle() {
                self.operate(fault, &backup, plan)?;
                continue;
            }
            self.faults.begin(fault, &mut self.site);
            self.served.changed(&self.site, &self.faults);
            if plan.single {
                self.expect_writes()?;
                let end = self.faults.last_end().unwrap_or(0);
                self.pass(Span(end.saturating_sub(self.site.world.time())))?;
                self.site.if_lossless(Lossless::disturb);
                self.settle(bounds::convergence(&plan.shape))?;
            }
        }
        if !plan.single {
            let end = self.faults.last_end().unwrap_or(0);
            self.pass(Span(end.saturating_sub(self.site.world.time())))?;
        }
        self.faults.end_due(u64::MAX, &mut self.site);
        self.site.world.note("all faults end");
        self.site.change_lossless(&Change::Enable)?;
        let healing = self.settle(bounds::convergence(&plan.shape))?;
        self.compare()?;
        for program in 0..self.site.programs.len() {
            let history = self.site.request(program, "EVENTLOG GET")?;
            let process = self.site.programs[program].process;
            check_history(self.site.world.transcript(), process, &history)?;
        }
        self.check_failover_time(plan.seed)?;
        Ok(RunStats {
            acknowledged: self.site.journal.borrow().acks.len() as u64,
            lost: self.acknowledged.lost,
            recovery_time: healing,
            lasted: Span(self.site.world.time()),
            ..RunStats::default()
        })
    }

    /// Silences a lossless primary, whose failover no earlier fault may delay.
    fn check_failover_time(&mut self, seed: u64) -> Outcome<()> {
        if self.site.lossless.is_none() {
            return Ok(());
        }
        let kinds = [FaultKind::Power, FaultKind::Pause, FaultKind::Partition { with: 0 }];
        let (kind, target) = (kinds[seed as usize % 3], Target::Primary);
        let is_calm =
            |site: &Deployment| site.lossless.iter().all(|l| l.is_calm(site.world.time()));
        self.site.until(CALM, is_calm)?;
        let fault = Fault { pause: Span(0), kind, target, lasts: FAILOVER_LIMIT };
        self.faults.begin(&fault, &mut self.site);
        let is_over = |site: &Deployment| !site.lossless.iter().any(Lossless::awaits_failover);
        self.site.until(FAILOVER_LIMIT, is_over).map(drop)
    }

    /// Runs FLUSHALL or a restore once the group has settled, and checks that it holds.
    fn operate(&mut self, fault: &Fault, backup: &[u8], plan: &Plan) -> Outcome<()> {
        self.settle(bounds::convergence(&plan.shape))?;
        self.site.world.note(&fault.to_string());
        let primary = operations::prepare(&mut self.site)?;
        self.read_answers()?;
        match fault.kind {
            FaultKind::Flush { replica_away } => {
                let away = replica_away.then_some((primary + 1) % plan.shape.servers);
                operations::flush(&mut self.site, primary, away)?;
            }
            _ => operations::restore(&mut self.site, primary, backup)?,
        }
        // The operator has set the counters back.
        self.acknowledged.forget();
        self.site.journal.borrow_mut().writes_paused = false;
        self.served.changed(&self.site, &self.faults);
        self.settle(bounds::convergence(&plan.shape))?;
        operations::verify(&mut self.site, primary)
    }

    /// Clients must write again soon after a fault that came alone.
    fn expect_writes(&mut self) -> Outcome<()> {
        // A manual failover begins a moment after it is typed.
        let begun = self.site.world.time();
        self.pass(Span::secs(2))?;
        let since = begun + Span::secs(1).0;
        while self.site.journal.borrow().acks.last().is_none_or(|ack| ack.sent < since) {
            if self.site.world.time() > begun + bounds::RESUMES.0 {
                return Err(format!("no write within {} ms", bounds::RESUMES.as_millis()));
            }
            self.pass(Span::millis(250))?;
        }
        Ok(())
    }

    /// Lets time pass, and ends what is due.
    fn pass(&mut self, span: Span) -> Outcome<()> {
        let end = self.site.world.time() + span.0;
        loop {
            let next = self.faults.next_end().unwrap_or(end).min(end);
            self.site.run(Span(next.saturating_sub(self.site.world.time())))?;
            self.served.check(&self.site)?;
            self.read_answers()?;
            if self.faults.end_due(self.site.world.time(), &mut self.site) {
                self.served.changed(&self.site, &self.faults);
            }
            if self.site.world.time() >= end {
                return Ok(());
            }
        }
    }

    /// Waits until all agree and every client writes; how long that took.
    fn settle(&mut self, bound: Span) -> Outcome<Span> {
        let begun = self.site.world.time();
        let (mut refusals, mut end) = (0, begun + bound.0);
        loop {
            let left = Span(end.saturating_sub(self.site.world.time()));
            if !self.site.until(left, |site| all_agree(site).is_ok())? {
                // A replica is late only if another fault overlaps its primary's death or recovery.
                let is_allowed = self.faults.orphaned && refusals < self.site.shape.servers - 1;
                if let Some(pair) = operations::reported_refusal(&self.site).filter(|_| is_allowed)
                {
                    operations::end_refusal(&mut self.site, pair)?;
                    (refusals, end) = (refusals + 1, self.site.world.time() + bound.0);
                    continue;
                }
                let why = all_agree(&self.site).err().unwrap_or_default();
                return Err(format!("not within {} ms: {why}", bound.as_millis()));
            }
            if !self.site.until(STEADY, |site| all_agree(site).is_err())? {
                break;
            }
        }
        let agreed = self.site.world.time();
        let writes = |site: &Deployment, client| {
            let journal = site.journal.borrow();
            let mut recent = journal.acks.iter().rev().take_while(|ack| ack.sent >= agreed);
            recent.any(|ack| ack.client == client)
        };
        if !self.site.until(FINDING, |site| (0..CLIENTS).all(|client| writes(site, client)))? {
            let refusals = self.site.journal.borrow().last_errors.clone();
            return Err(format!("all agree, and not all clients write: {refusals:?}"));
        }
        self.read_answers()?;
        Ok(Span(self.site.world.time() - begun))
    }

    /// What clients were answered must fit what they were answered before.
    fn read_answers(&mut self) -> Outcome<()> {
        let journal = self.site.journal.borrow();
        for ack in &journal.acks[self.read..] {
            self.acknowledged.on_ack(ack, &journal)?;
        }
        self.read = journal.acks.len();
        Ok(())
    }

    /// Pauses writes and checks that all servers have the same data.
    fn compare(&mut self) -> Outcome<()> {
        self.site.journal.borrow_mut().writes_paused = true;
        self.site.run(Span::secs(1))?;
        self.read_answers()?;
        let keys: Vec<String> = (0..CLIENTS).map(|client| key(client, 0)).collect();
        let words = format!("MGET {}", keys.join(" "));
        let replies = (0..self.site.shape.servers).map(|server| self.site.request(server, &words));
        let values = replies.collect::<Outcome<Vec<Value>>>()?;
        if values.iter().any(|other| *other != values[0]) {
            return Err(format!("the servers have other data each: {values:?}"));
        }
        if let Value::Array(counters) = &values[0] {
            for (client, value) in counters.iter().enumerate() {
                let value = show(value).parse().unwrap_or(0);
                self.acknowledged.check_value((client, 0), value)?;
            }
        }
        if self.faults.orphaned { Ok(()) } else { check_data_survives(&mut self.site) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::PORT;
    use sim::local_client::{ClientQueue, LocalClient, request};
    use std::cell::RefCell;
    use std::net::Ipv4Addr;
    use std::rc::Rc;

    /// A settled group whose primary, server 0, has saved its data and exited.
    fn after_shutdown(seed: u64) -> Run {
        let mut plan = Plan::new(seed);
        (plan.shape.files, plan.shape.latency) = (true, Span::micros(200));
        let mut run = Run::new(&plan);
        run.settle(MEETING).expect("it settles");
        run.site.shut_down(0, "SAVE").expect("it exits");
        run
    }

    /// Restarts server 0, and returns what a client that retries a write there is answered.
    fn replies_after_restart(site: &mut Deployment, within: Span) -> Vec<String> {
        site.restart(0);
        let queue = Rc::new(RefCell::new(ClientQueue::default()));
        let (shared, to) = (Rc::clone(&queue), (Ipv4Addr::LOCALHOST, PORT).into());
        let host = site.programs[0].host;
        let client =
            site.world.start(host, move |_| Box::new(LocalClient::new(to, shared.clone())));
        for _ in 0..within.as_millis() {
            if queue.borrow().outgoing.is_empty() {
                queue.borrow_mut().outgoing.push_back(request("SET late 1"));
                site.world.wake(client);
            }
            site.world.run_for(Span::millis(1));
        }
        queue.borrow().replies.iter().map(show).collect()
    }

    #[test]
    fn a_shutdown_causes_no_failover_before_down_after_milliseconds() {
        for seed in 1..=8 {
            let site = &mut after_shutdown(seed).site;
            let almost = Span(Plan::new(seed).shape.down_after.0 * 3 / 4);
            let is_promoted = |site: &Deployment| {
                (1..site.shape.servers)
                    .any(|server| site.programs[server].field("role") == Some("master"))
            };
            assert_eq!(site.until(almost, is_promoted), Ok(false), "seed {seed}");
            assert_eq!(site.until(FINDING, is_promoted), Ok(true), "seed {seed}");
        }
    }

    #[test]
    fn a_primary_that_was_replaced_during_a_clean_restart_acknowledges_no_write() {
        for seed in 1..=8 {
            let site = &mut after_shutdown(seed).site;
            let is_replaced = |site: &Deployment| site.last_written_server() != Some(0);
            assert!(site.until(FINDING, is_replaced).expect("the invariants hold"));
            let replies = replies_after_restart(site, Span::secs(3));
            assert!(!replies.contains(&"OK".into()), "seed {seed}: {:?}", replies.first());
            let reply = show(&site.request(0, "SET late 1").expect("a reply"));
            assert!(reply.starts_with("-READONLY"), "seed {seed}: {reply}");
        }
    }

    #[test]
    fn a_primary_that_was_not_replaced_accepts_writes_once_its_replicas_are_back() {
        for seed in 1..=8 {
            let site = &mut after_shutdown(seed).site;
            site.sentinels().for_each(|sentinel| site.kill(sentinel));
            let replies = replies_after_restart(site, Span::millis(500));
            assert!(replies.contains(&"OK".into()), "seed {seed}: {:?}", replies.first());
        }
    }
}
