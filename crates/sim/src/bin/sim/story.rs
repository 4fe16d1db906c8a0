//! Runs one cluster plan: cluster creation, faults, recovery and final checks.

use crate::audience::Tally;
use crate::deployment::{Deployment, Health, Outcome};
use crate::operator::Operator;
use crate::plan::{Fault, Kind, Plan};
use crate::promises::{
    caches_are_right, every_slot_is_served, everybody_hears, readers_are_served,
    replicas_are_equal, streams_are_equal,
};
use machine::Span;
use sim::HostId;

/// The statistics of a run that violated no invariant.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Figures {
    pub(crate) acknowledged: u64,
    /// Writes that WAITAOF confirmed on all disks.
    pub(crate) kept: u64,
    /// Acknowledged and lost, where that is allowed.
    pub(crate) lost: u64,
    /// From the end of the last fault until every slot was served.
    pub(crate) healing: Span,
    /// Virtual time of the whole.
    pub(crate) lasted: Span,
    /// Pub/sub and invalidation counters.
    pub(crate) tally: Tally,
    /// Entries that readers of streams were given.
    pub(crate) delivered: u64,
}

impl Figures {
    /// Collects the statistics of a finished deployment.
    pub(crate) fn of(deployment: &Deployment, healing: Span) -> Self {
        Figures {
            acknowledged: {
                let journal = deployment.journal.borrow();
                (journal.acks.len() + journal.plain.len()) as u64
            },
            kept: deployment.journal.borrow().kept.len() as u64,
            lost: deployment.promises.acknowledged.lost,
            healing,
            lasted: Span(deployment.world.time()),
            tally: deployment.record.as_ref().map_or_else(Tally::default, |r| r.borrow().tally),
            delivered: deployment.streams.iter().map(|s| s.borrow().deliveries.count).sum(),
        }
    }
}

/// A run in progress.
pub(crate) struct Story {
    pub(crate) deployment: Deployment,
    /// The active faults.
    troubles: Vec<Trouble>,
    operator: Operator,
}

struct Trouble {
    until: u64,
    kind: Kind,
    server: usize,
    /// Pairs of hosts that were cut, or slowed, in this direction.
    cuts: Vec<(HostId, HostId)>,
}

/// A process that is to die while it writes dies anyway after this long.
const SOON: Span = Span::millis(100);
/// How many times longer a slow link or disk takes.
const SLOWER: u64 = 20;
/// How far the wall clock steps.
const STEP: i64 = 20_000_000;

impl Story {
    /// The deployment of a plan, not yet formed.
    pub(crate) fn new(plan: &Plan) -> Self {
        let deployment = Deployment::new(plan.seed, plan.shape.clone());
        Story { deployment, troubles: Vec::new(), operator: Operator::default() }
    }

    /// Runs the plan and checks the invariants.
    pub(crate) fn play(&mut self, plan: &Plan) -> Outcome<Figures> {
        self.deployment.promises.acknowledged.strict = plan.single;
        self.deployment.form()?;
        if plan.shape.joiners > 0 {
            self.deployment.grow()?;
        }
        if plan.moves {
            self.deployment.begin_moves(plan.seed);
        }
        if plan.audience {
            self.deployment.invite(plan.seed);
        }
        if plan.proxies {
            self.deployment.open_proxies();
        }
        if plan.streams {
            self.deployment.open_streams(plan.seed);
        }
        self.deployment.run(Span::secs(2))?;
        for fault in &plan.faults {
            self.pass(fault.pause)?;
            self.begin(fault)?;
            if plan.single {
                self.pass(Span(fault.lasts.0 + 1))?;
                self.deployment.wait("it is whole again", bound(plan), Deployment::is_whole)?;
            }
        }
        self.deployment.world.note("all faults end");
        self.end_all();
        if plan.moves {
            self.deployment.wait("it is whole again", bound(plan), Deployment::is_whole)?;
            self.deployment.end_moves()?;
        }
        let healing = every_slot_is_served(&mut self.deployment, bound(plan))?;
        replicas_are_equal(&mut self.deployment)?;
        self.operator.check(&mut self.deployment)?;
        everybody_hears(&mut self.deployment)?;
        caches_are_right(&mut self.deployment)?;
        readers_are_served(&mut self.deployment)?;
        streams_are_equal(&mut self.deployment)?;
        Ok(Figures::of(&self.deployment, healing))
    }

    /// Lets time pass, and ends what is due.
    fn pass(&mut self, span: Span) -> Outcome<()> {
        let end = self.deployment.world.time() + span.0;
        loop {
            let due = self.troubles.iter().map(|trouble| trouble.until).min();
            let next = due.unwrap_or(end).min(end);
            let left = next.saturating_sub(self.deployment.world.time());
            self.deployment.run(Span(left))?;
            let now = self.deployment.world.time();
            while let Some(at) = self.troubles.iter().position(|t| t.until <= now) {
                let trouble = self.troubles.remove(at);
                self.end(&trouble);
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
        let ill = self.troubles.iter().any(|trouble| trouble.server == victim);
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
        let mut cuts = Vec::new();
        let mut slowed = Vec::new();
        match fault.kind {
            Kind::Kill { dump, writes } => {
                if writes > 0 {
                    d.world.kill_after_writes(node, writes);
                    d.until(SOON, |d| !d.world.is_alive(node))?;
                }
                d.kill(server);
                if !dump {
                    d.world.remove_file(host, "dump.rdb");
                }
            }
            Kind::Pause => d.pause(server),
            Kind::Stall => d.world.pause(node),
            Kind::Cut { shard, client } => cuts = between(d, &side(d, server, shard, client)),
            Kind::HalfOpen { inward } => {
                cuts = between(d, &[host]);
                cuts.retain(|(from, _)| (*from == host) != inward);
            }
            Kind::Slow => slowed = between(d, &[host]),
            Kind::Reset => {
                let hosts: Vec<HostId> = d.hosts().filter(|other| *other != host).collect();
                hosts.into_iter().for_each(|other| d.world.reset(host, other));
            }
            Kind::Crash => d.crash(server),
            Kind::FullDisk => d.world.fill_disk(host, true),
            Kind::SlowDisk => d.world.slow_disk(host, SLOWER),
            Kind::Handover { force } => {
                let replica = d.replicas(server).first().copied();
                let words = if force { "CLUSTER FAILOVER FORCE" } else { "CLUSTER FAILOVER" };
                replica.into_iter().for_each(|replica| d.tell(replica, words));
            }
            Kind::Takeover => {
                let replica = d.replicas(server).first().copied();
                replica
                    .into_iter()
                    .for_each(|replica| d.tell(replica, "CLUSTER FAILOVER TAKEOVER"));
            }
            Kind::Restart => {
                d.terminate(server)?;
                d.kill(server);
            }
            Kind::Flush { .. } | Kind::Restore => return self.operate(fault),
            Kind::Clock { forward } => d.world.step_clock(host, if forward { STEP } else { -STEP }),
        }
        cuts.iter().for_each(|(from, to)| d.world.cut_one_way(*from, *to));
        slowed.iter().for_each(|(from, to)| d.world.link(*from, *to).latency *= SLOWER);
        cuts.extend(slowed);
        let until = d.world.time() + fault.lasts.0;
        self.troubles.push(Trouble { until, kind: fault.kind, server, cuts });
        Ok(())
    }

    /// Runs a procedure that replaces data. It takes its time, so it begins when no other fault
    /// is due to end; the cluster may still be recovering from those.
    fn operate(&mut self, fault: &Fault) -> Outcome<()> {
        // The checkers of streams know no way for entries and groups to disappear.
        if !self.deployment.streams.is_empty() {
            return Ok(());
        }
        let last = self.troubles.iter().map(|trouble| trouble.until).max().unwrap_or(0);
        self.pass(Span(last.saturating_sub(self.deployment.world.time())))?;
        let d = &mut self.deployment;
        let slot = d.shards()[fault.target.shard];
        match fault.kind {
            Kind::Flush { replica_away } => self.operator.flush(d, slot, replica_away),
            _ => self.operator.restore(d, slot, fault.lasts),
        }
    }

    fn end(&mut self, trouble: &Trouble) {
        let (d, server) = (&mut self.deployment, trouble.server);
        match trouble.kind {
            Kind::Kill { .. } | Kind::Restart => d.restart(server),
            Kind::Pause => d.resume(server),
            Kind::Stall => {
                let node = d.servers[server].node;
                d.world.resume(node);
            }
            Kind::Crash => {
                d.power_on(server);
                d.keep_alive(server);
            }
            Kind::SlowDisk => {
                let host = d.servers[server].host;
                d.world.slow_disk(host, 1);
            }
            Kind::FullDisk => {
                let host = d.servers[server].host;
                d.world.fill_disk(host, false);
            }
            Kind::Cut { .. } | Kind::HalfOpen { .. } => self.heal(&trouble.cuts),
            Kind::Slow => {
                for (from, to) in &trouble.cuts {
                    d.world.link(*from, *to).latency /= SLOWER;
                }
            }
            Kind::Reset | Kind::Clock { .. } | Kind::Handover { .. } | Kind::Takeover => {}
            Kind::Flush { .. } | Kind::Restore => {}
        }
    }

    /// Joins what was cut, unless another fault cuts it as well.
    fn heal(&mut self, cuts: &[(HostId, HostId)]) {
        let cutting = self.troubles.iter().filter(|trouble| trouble.kind != Kind::Slow);
        let others: Vec<_> = cutting.flat_map(|t| t.cuts.clone()).collect();
        for cut in cuts.iter().filter(|cut| !others.contains(cut)) {
            let back = others.contains(&(cut.1, cut.0));
            self.deployment.world.heal(cut.0, cut.1);
            if back {
                self.deployment.world.cut_one_way(cut.1, cut.0);
            }
        }
    }

    fn end_all(&mut self) {
        for trouble in std::mem::take(&mut self.troubles) {
            self.end(&trouble);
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
        let primary = d.servers[server].view.borrow().primary();
        let is = |n: &usize| primary.is_some() && d.servers[*n].view.borrow().id() == primary;
        let primary = (0..d.servers.len()).find(is).unwrap_or(server);
        let all = d.replicas(primary).into_iter().chain([primary]);
        side.extend(all.filter(|n| *n != server).map(|n| d.servers[n].host));
    }
    if client {
        side.extend(d.clients.first());
    }
    side
}

/// All pairs of hosts of which one is on this side, both directions.
fn between(d: &Deployment, side: &[HostId]) -> Vec<(HostId, HostId)> {
    let others: Vec<HostId> = d.hosts().filter(|host| !side.contains(host)).collect();
    let pairs = side.iter().flat_map(|a| others.iter().map(|b| (*a, *b)));
    pairs.flat_map(|(a, b)| [(a, b), (b, a)]).collect()
}
