//! Runs one cluster plan: cluster creation, faults, recovery and final checks.

use crate::deployment::{Deployment, Health, Outcome};
use crate::invariants::{
    check_caches, check_message_delivery, every_slot_is_served, promotions_are_recorded,
    readers_are_served, replicas_are_equal, streams_are_equal,
};
use crate::lossless::{CALM, Change, FAILOVER_LIMIT, Lossless, LosslessStats, Spec};
use crate::operator::Operator;
use crate::partitions::{Cut, between, change_latency, one_way, separate};
use crate::plan::{Fault, FaultKind, Plan, Target};
use crate::pubsub::PubSubStats;
use crate::slot_jobs::Method;
use machine::Span;
use sim::{HostId, World};

/// The statistics of a run that violated no invariant.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct RunStats {
    pub(crate) acknowledged: u64,
    /// Writes that WAITAOF confirmed on all disks.
    pub(crate) fsynced: u64,
    /// Acknowledged and lost, where that is allowed.
    pub(crate) lost: u64,
    /// From the end of the last fault until every slot was served.
    pub(crate) recovery_time: Span,
    /// Virtual time of the whole.
    pub(crate) lasted: Span,
    /// Pub/sub and invalidation counters.
    pub(crate) tally: PubSubStats,
    /// Entries that readers of streams were given.
    pub(crate) delivered: u64,
    /// Successful atomic slot migrations, except those of servers that restarted afterwards.
    pub(crate) migrations: u64,
    pub(crate) lossless: LosslessStats,
}

impl RunStats {
    /// Collects the statistics of a finished deployment.
    pub(crate) fn of(d: &Deployment, recovery_time: Span) -> Self {
        let journal = d.journal.borrow();
        RunStats {
            acknowledged: (journal.acks.len() + journal.proxy_acks.len()) as u64,
            fsynced: journal.fsynced.len() as u64,
            lost: d.invariants.acknowledged.lost,
            recovery_time,
            lasted: Span(d.world.time()),
            tally: d.record.as_ref().map(|record| record.borrow().tally).unwrap_or_default(),
            delivered: d.streams.iter().map(|stream| stream.borrow().deliveries.count).sum(),
            ..RunStats::default()
        }
    }
}

/// A run in progress.
struct Run {
    deployment: Deployment,
    /// The active faults.
    active_faults: Vec<ActiveFault>,
    operator: Operator,
}

struct ActiveFault {
    until: u64,
    kind: FaultKind,
    server: usize,
    /// Pairs of hosts that were cut in this direction.
    cuts: Vec<Cut>,
}

/// A process that is to die while it writes dies anyway after this long.
const SOON: Span = Span::millis(100);
/// How many times longer a slow link or disk takes.
const SLOWER: u64 = 20;
/// How far the wall clock steps.
const STEP: i64 = 20_000_000;

/// Runs the plan and checks the invariants.
pub(crate) fn run(plan: &Plan) -> (World, Outcome<RunStats>) {
    let deployment = Deployment::new(plan.seed, plan.shape.clone());
    let mut run = Run { deployment, active_faults: Vec::new(), operator: Operator::default() };
    let outcome = run.run_faults(plan);
    if outcome.is_err() {
        run.deployment.note_final_views();
    }
    (run.deployment.world, Lossless::finish(run.deployment.lossless, outcome))
}

impl Run {
    fn run_faults(&mut self, plan: &Plan) -> Outcome<RunStats> {
        self.deployment.invariants.acknowledged.strict = plan.single;
        self.deployment.form()?;
        self.deployment.enable_lossless()?;
        if plan.shape.joiners > 0 {
            self.deployment.add_shard()?;
        }
        if let Some(method) = plan.resharding {
            self.deployment.start_resharding(plan.seed, method)?;
        }
        if plan.pubsub {
            self.deployment.start_pubsub_clients(plan.seed);
        }
        if plan.proxies {
            self.deployment.start_proxies();
        }
        if plan.streams {
            self.deployment.start_stream_clients(plan.seed);
        }
        self.deployment.run(Span::secs(2))?;
        for (number, fault) in plan.faults.iter().enumerate() {
            self.pass(fault.pause)?;
            let is_calm = self.active_faults.is_empty();
            if let Some((change, lead)) = Spec::change_before(&plan.shape.lossless, number, is_calm)
            {
                self.deployment.change_lossless(change)?;
                self.pass(*lead)?;
            }
            self.begin(fault)?;
            if plan.single {
                let may_fail_over = !plan.shape.settings.tuning.replica_no_failover;
                if fault.kind == FaultKind::Displace && may_fail_over {
                    let is_served =
                        |d: &Deployment| d.shards().iter().all(|slot| d.writer(*slot).is_some());
                    let goal = "the displaced server is replaced";
                    self.deployment.wait(goal, bound(plan), is_served)?;
                }
                self.pass(Span(fault.lasts.0 + 1))?;
                self.deployment.if_lossless(Lossless::disturb);
                self.deployment.wait("it is whole again", bound(plan), Deployment::is_healthy)?;
            }
        }
        self.deployment.world.note("all faults end");
        self.end_all();
        self.deployment.change_lossless(&Change::Enable)?;
        let stats = self.check_result(plan)?;
        self.check_failover_time(plan.seed).map(|()| stats)
    }

    /// Silences a lossless primary, whose failover no earlier fault may delay.
    fn check_failover_time(&mut self, seed: u64) -> Outcome<()> {
        if self.deployment.lossless.is_none() {
            return Ok(());
        }
        let partition = FaultKind::Partition { shard: false, client: false };
        let kind = [FaultKind::Crash, FaultKind::Pause, partition][seed as usize % 3];
        let target = Target { shard: 0, replica: None };
        let is_calm =
            |d: &Deployment| d.lossless.iter().all(|lossless| lossless.is_calm(d.world.time()));
        self.deployment.until(CALM, is_calm)?;
        self.begin(&Fault { pause: Span(0), kind, target, lasts: FAILOVER_LIMIT })?;
        let is_over = |d: &Deployment| !d.lossless.iter().any(Lossless::awaits_failover);
        self.deployment.until(FAILOVER_LIMIT, is_over).map(drop)
    }

    /// Waits for the cluster to recover, and makes the final checks.
    fn check_result(&mut self, plan: &Plan) -> Outcome<RunStats> {
        if plan.resharding.is_some() {
            self.deployment.wait("it is whole again", bound(plan), Deployment::is_healthy)?;
            self.deployment.finish_resharding()?;
        }
        let is_atomic = plan.resharding.is_some_and(|method| method != Method::KeyByKey);
        let migrations = if is_atomic { self.deployment.await_slot_jobs()? } else { 0 };
        let healing = every_slot_is_served(&mut self.deployment, bound(plan))?;
        replicas_are_equal(&mut self.deployment)?;
        if plan.resharding == Some(Method::Atomic) {
            self.deployment.check_constant_keys(plan.single && !plan.replaces_data())?;
        }
        self.operator.check(&mut self.deployment)?;
        check_message_delivery(&mut self.deployment)?;
        check_caches(&mut self.deployment)?;
        readers_are_served(&mut self.deployment)?;
        streams_are_equal(&mut self.deployment)?;
        promotions_are_recorded(&mut self.deployment)?;
        Ok(RunStats { migrations, ..RunStats::of(&self.deployment, healing) })
    }

    /// Lets time pass, and ends what is due.
    fn pass(&mut self, span: Span) -> Outcome<()> {
        let end = self.deployment.world.time() + span.0;
        loop {
            let due = self.active_faults.iter().map(|active| active.until).min();
            let next = due.unwrap_or(end).min(end);
            let left = next.saturating_sub(self.deployment.world.time());
            self.deployment.run(Span(left))?;
            let now = self.deployment.world.time();
            while let Some(at) = self.active_faults.iter().position(|active| active.until <= now) {
                let active = self.active_faults.remove(at);
                self.end(&active);
            }
            if now >= end {
                return Ok(());
            }
        }
    }

    /// Resolves a fault's target. Returns `None` if its shard has no writable primary or the server
    /// already has a fault.
    fn victim(&self, fault: &Fault) -> Option<usize> {
        let d = &self.deployment;
        let primary = match d.shards().get(fault.target.shard) {
            Some(slot) => d.writer(*slot)?,
            None => d.added_primary()?,
        };
        let victim = match fault.target.replica {
            None => primary,
            Some(number) => *d.replicas(primary).get(number)?,
        };
        let ill = self.active_faults.iter().any(|active| active.server == victim);
        (!ill && d.servers[victim].health == Health::Running).then_some(victim)
    }

    fn begin(&mut self, fault: &Fault) -> Outcome<()> {
        let Some(server) = self.victim(fault) else {
            self.deployment.world.note(&format!("nobody for: {fault}"));
            return Ok(());
        };
        let d = &mut self.deployment;
        d.world.note(&format!("server {server}: {fault}"));
        let (host, node) = (d.servers[server].host, d.servers[server].node);
        let is_silent = matches!(
            fault.kind,
            FaultKind::Pause | FaultKind::Crash | FaultKind::Partition { shard: false, .. }
        );
        let silenced = (is_silent && self.active_faults.is_empty()).then_some(server);
        d.if_lossless(|lossless, now| lossless.on_fault(silenced, now));
        let (hosts, mut cuts) = (d.hosts(), Vec::new());
        match fault.kind {
            FaultKind::Kill { dump, writes } => kill(d, server, dump, writes)?,
            FaultKind::Pause => d.pause(server),
            FaultKind::Stall => d.world.pause(node),
            FaultKind::Partition { shard, client } => {
                cuts = between(&side(d, server, shard, client), &hosts)
            }
            FaultKind::HalfOpen { inward } => cuts = one_way(host, inward, &hosts),
            FaultKind::Slow => change_latency(&mut d.world, host, &hosts, |nanos| nanos * SLOWER),
            FaultKind::Reset => separate(&mut d.world, &[host], &hosts, World::reset),
            FaultKind::Crash => d.crash(server),
            FaultKind::FullDisk => d.world.fill_disk(host, true),
            FaultKind::SlowDisk => d.world.slow_disk(host, SLOWER),
            FaultKind::ManualFailover { force } => {
                let words = if force { "CLUSTER FAILOVER FORCE" } else { "CLUSTER FAILOVER" };
                send_to_replica(d, server, words);
            }
            FaultKind::Takeover => {
                d.has_had_takeover = true;
                send_to_replica(d, server, "CLUSTER FAILOVER TAKEOVER");
            }
            FaultKind::Restart => {
                d.terminate(server)?;
                d.kill(server);
            }
            FaultKind::SetTimeout { millis } => {
                d.send(server, &format!("CONFIG SET cluster-node-timeout {millis}"));
            }
            FaultKind::Displace => d.displace(server),
            FaultKind::RestartOnFullDisk => d.restart_on_full_disk(server),
            FaultKind::Flush { .. } | FaultKind::Restore => return self.operate(fault),
            FaultKind::Clock { forward } => {
                d.world.step_clock(host, if forward { STEP } else { -STEP })
            }
        }
        for (from, to) in &cuts {
            d.world.cut_one_way(*from, *to);
        }

        let until = d.world.time() + fault.lasts.0;
        self.active_faults.push(ActiveFault { until, kind: fault.kind, server, cuts });
        Ok(())
    }

    /// Runs a procedure that replaces data. It takes its time, so it begins when no other fault
    /// is due to end; the cluster may still be recovering from those.
    fn operate(&mut self, fault: &Fault) -> Outcome<()> {
        // The checkers of streams know no way for entries and groups to disappear.
        if !self.deployment.streams.is_empty() {
            return Ok(());
        }
        let last = self.active_faults.iter().map(|active| active.until).max().unwrap_or(0);
        self.pass(Span(last.saturating_sub(self.deployment.world.time())))?;
        let d = &mut self.deployment;
        let slot = d.shards()[fault.target.shard];
        match fault.kind {
            FaultKind::Flush { replica_away } => self.operator.flush(d, slot, replica_away),
            _ => self.operator.restore(d, slot, fault.lasts),
        }
    }

    fn end(&mut self, active: &ActiveFault) {
        let (d, server) = (&mut self.deployment, active.server);
        let (host, hosts) = (d.servers[server].host, d.hosts());
        d.if_lossless(|lossless, now| lossless.on_fault(None, now));
        match active.kind {
            FaultKind::Kill { .. } | FaultKind::Restart | FaultKind::Displace => d.restart(server),
            FaultKind::Pause => d.resume(server),
            FaultKind::Stall => d.world.resume(d.servers[server].node),
            FaultKind::Crash => {
                d.power_on(server);
                d.keep_alive(server);
            }
            FaultKind::SlowDisk => d.world.slow_disk(host, 1),
            FaultKind::FullDisk | FaultKind::RestartOnFullDisk => d.world.fill_disk(host, false),
            FaultKind::Partition { .. } | FaultKind::HalfOpen { .. } => self.heal(&active.cuts),
            FaultKind::Slow => change_latency(&mut d.world, host, &hosts, |nanos| nanos / SLOWER),
            FaultKind::Reset | FaultKind::Clock { .. } | FaultKind::SetTimeout { .. } => {}
            FaultKind::ManualFailover { .. } | FaultKind::Takeover => {}
            FaultKind::Flush { .. } | FaultKind::Restore => {}
        }
    }

    /// Joins what was cut, unless another fault cuts it as well.
    fn heal(&mut self, cuts: &[Cut]) {
        let others: Vec<Cut> =
            self.active_faults.iter().flat_map(|active| active.cuts.clone()).collect();
        for cut in cuts.iter().filter(|cut| !others.contains(cut)) {
            self.deployment.world.heal(cut.0, cut.1);
            if others.contains(&(cut.1, cut.0)) {
                self.deployment.world.cut_one_way(cut.1, cut.0);
            }
        }
    }

    fn end_all(&mut self) {
        for active in std::mem::take(&mut self.active_faults) {
            self.end(&active);
        }
        self.deployment.world.heal_all();
    }
}

/// Time limit for the cluster to become healthy again.
fn bound(plan: &Plan) -> Span {
    Span::millis(60_000 + 10 * plan.shape.settings.node_timeout)
}

/// Who is cut off together.
fn side(d: &Deployment, server: usize, shard: bool, client: bool) -> Vec<HostId> {
    let mut side = vec![d.servers[server].host];
    if shard {
        let primary = d.primary_of(server);
        let all = d.replicas(primary).into_iter().chain([primary]);
        side.extend(all.filter(|n| *n != server).map(|n| d.servers[n].host));
    }
    if client {
        side.extend(d.clients.first());
    }
    side
}

/// Kills a server after it has made `writes` more disk writes, and removes its data unless `dump`.
fn kill(d: &mut Deployment, server: usize, dump: bool, writes: u64) -> Outcome<()> {
    let node = d.servers[server].node;
    if writes > 0 {
        d.world.kill_after_writes(node, writes);
        d.until(SOON, |d| !d.world.is_alive(node))?;
    }
    d.kill(server);
    if !dump {
        d.lose_data(server);
    }
    Ok(())
}

/// Sends a command to the first replica of `primary`, if it has one.
fn send_to_replica(d: &mut Deployment, primary: usize, command: &str) {
    if let Some(replica) = d.replicas(primary).first().copied() {
        d.send(replica, command);
    }
}
