//! Simulates the protocol alone: one shard of two or three servers and five witnesses.
//!
//! [`Protocol`](crate::Protocol), [`LocalCopy`](crate::LocalCopy) and [`Witness`](crate::Witness)
//! are real. Logs, disks, clients, failure detection and the network are modelled, on virtual time.
//! A run founds a shard, injects the faults that its seed selects, and then lets the shard recover.
//! [`checker`] has the invariants.
//!
//! `LOSSLESS_FAILOVERS=1000000 cargo test -p lossless --lib failovers -- --nocapture` runs longer.
//! `LOSSLESS_SEED` sets the first seed. A violation prints the timeline of its run.

mod checker;
mod faults;
mod network;
mod recovery;
mod replication;
mod server;
mod witnesses;

use crate::rule::{REMOVED, Rule};
use checker::{Checker, Violation};
use faults::{Fault, Schedule};
use machine::{Instant, Span};
use network::{Message, Network, WITNESSES};
use server::Server;
use std::fmt;
use witnesses::WitnessHost;

/// For how long a run injects faults.
const FAULT_TIME: Span = Span::secs(30);
/// How long the shard may then take to recover.
const RECOVERY_TIME: Span = Span::secs(60);

/// Everything in one run.
struct World {
    net: Network,
    servers: Vec<Server>,
    witnesses: Vec<WitnessHost>,
    schedule: Schedule,
    checker: Checker,
    min_replicas: usize,
    /// The events so far, if they are being recorded.
    trace: Option<Vec<String>>,
}

impl World {
    /// Runs a seed to its end, or to its first violation. The seed selects among `faults`.
    fn run(seed: u64, faults: &[Fault], is_traced: bool) -> Self {
        let mut net = Network::new(seed);
        let mut world = World {
            servers: (0..2 + net.pick(2)).map(Server::new).collect(),
            witnesses: (0..WITNESSES).map(WitnessHost::new).collect(),
            schedule: Schedule::new(faults, &mut net),
            checker: Checker::default(),
            min_replicas: usize::from(net.one_in(4)),
            trace: is_traced.then(Vec::new),
            net,
        };
        world.net.is_unreliable &= !world.schedule.is_harmless;
        let share = [0, 0, 1, 2][world.net.pick(4)];
        for server in 0..world.servers.len() {
            world.servers[server].fsyncs_always = world.net.pick(2) < share;
            world.net.schedule(Span(0), Message::Tick { server });
        }
        world.net.schedule(Span(0), Message::Fault);
        world.net.schedule(Span(0), Message::Inspect);
        world.run_until(Instant(0) + FAULT_TIME, |world| world.checker.is_disabled);
        world.stop_faults();
        world.run_until(world.net.now + RECOVERY_TIME, |world| world.checker.has_recovered);
        if world.schedule.is_harmless && world.checker.failovers > 0 {
            world.checker.report(Violation::FalseFailover);
        }
        if !world.checker.has_recovered {
            world.checker.report(Violation::NoRecovery);
        }
        world
    }

    fn run_until(&mut self, end: Instant, is_done: fn(&World) -> bool) {
        while self.net.now < end && self.checker.violation.is_none() && !is_done(self) {
            match self.net.receive() {
                Message::Tick { server } => self.tick(server),
                Message::Fault => self.inject_next(),
                Message::Inspect => self.inspect(),
                Message::Request(call, request) => self.handle_request(call, &request),
                Message::Reply(call, reply) => self.handle_reply(call, reply),
                Message::Close(call) => self.witnesses[call.witness].close(call.conn, true),
                Message::Saved { witness } => self.finish_save(witness),
                Message::Ack(ack) => self.handle_ack(ack),
            }
        }
    }

    fn log(&mut self, event: fmt::Arguments<'_>) {
        if let Some(trace) = &mut self.trace {
            trace.push(format!("{:9.3} {event}", self.net.now.0 as f64 / 1e9));
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "it selects the runs, and is no input to them")]
fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |value| value.parse().unwrap())
}

#[test]
fn failovers_lose_no_write_serve_no_stale_read_and_recover() {
    let (wanted, first) = (setting("LOSSLESS_FAILOVERS", 1000), setting("LOSSLESS_SEED", 0));
    let (mut seed, mut failovers, mut replies) = (first, 0, 0);
    while failovers < wanted {
        let checker = World::run(seed, &Fault::ALL, false).checker;
        if let Some(violation) = checker.violation {
            let trace = World::run(seed, &Fault::ALL, true).trace.unwrap_or_default();
            panic!("{}\nseed {seed}: {violation:?}", trace.join("\n"));
        }
        seed += 1;
        failovers += checker.failovers;
        replies += checker.replies;
    }
    println!("{failovers} failovers and {replies} replies in seeds {first}..{seed}: no violation");
}

#[test]
fn rare_schedules_recover() {
    let cases = [
        (3114, "all servers lose their files while the mode is being disabled"),
        (35_883, "no witness has kept the first record"),
        (38_922, "only a slow witness has the record of an interrupted takeover"),
        (46_029, "one witness has a successor of an incomplete first record"),
        (52_760, "an abandoned first record outlasts the shard that replaced it"),
        (117_020, "the only witness of an incomplete first record loses its file"),
    ];
    for (seed, what) in cases {
        assert_eq!(World::run(seed, &Fault::ALL, false).checker.violation, None, "{what}");
    }
}

/// Among all faults, consecutive interruptions are too rare.
#[test]
fn elections_recover_from_repeated_interruptions() {
    let faults = [Fault::Kill, Fault::CutLink, Fault::InterruptChange];
    for seed in 0..setting("LOSSLESS_FAILOVERS", 1000) / 2 {
        assert_eq!(World::run(seed, &faults, false).checker.violation, None, "seed {seed}");
    }
}

#[test]
fn harmless_faults_cause_no_failover() {
    for seed in 0..setting("LOSSLESS_FAILOVERS", 1000) / 10 {
        assert_eq!(
            World::run(seed, &Fault::HARMLESS, false).checker.violation,
            None,
            "seed {seed}"
        );
    }
}

/// Removes a rule, and returns the first seed in which these faults then cause the violation.
fn seed_without(rule: Rule, faults: &[Fault], expected: Violation) -> Option<u64> {
    REMOVED.set(Some(rule));
    let violation = |seed: u64| World::run(seed, faults, false).checker.violation;
    let seed = (0..1000).find(|seed| violation(*seed) == Some(expected));
    REMOVED.set(None);
    seed.inspect(|seed| assert_eq!(violation(*seed), None, "seed {seed} fails with {rule:?} too"))
}

#[test]
fn every_rule_is_needed() {
    use Fault::*;
    use Violation::*;
    // Selecting the faults only shortens the search.
    let cases: [(Rule, &[Fault], Violation); 18] = [
        (Rule::Reply, &[Kill, Partition, CutLink], LostWrite),
        (Rule::Join, &[Kill, Partition, CutLink, Promote], LostWrite),
        (Rule::Strike, &[Partition], LostWrite),
        (Rule::Listed, &[Kill, Partition], LostWrite),
        (Rule::Spare, &[Kill, CutLink, InterruptChange], NoRecovery),
        (Rule::First, &[Partition, Promote, InterruptChange], LostWrite),
        (Rule::Follow, &[Partition, Promote], LostWrite),
        (Rule::Number, &[Kill], LostWrite),
        (Rule::Snapshot, &[Kill, Partition, Promote, Repoint], DiscardedLastCopy),
        (Rule::Sets, &[ChangeWitnesses], LostWrite),
        (Rule::Disk, &[Partition, WitnessCrash], LostWrite),
        (Rule::Fsync, &[Kill, TotalPowerLoss], LostWrite),
        (Rule::Lease, &[Partition, Promote], StaleRead),
        (Rule::Reserve, &[Kill, Partition, Promote], LostWrite),
        (Rule::Duration, &[ChangeLease, Partition, Promote], StaleRead),
        (Rule::Extend, &[ChangeLease, Partition, Promote], StaleRead),
        (Rule::Lapse, &[CutReplica], FalseFailover),
        (Rule::Grace, &[WitnessOutage], FalseFailover),
    ];
    for (rule, faults, expected) in cases {
        let seed = seed_without(rule, faults, expected);
        println!("without {rule:?}: {expected:?} in seed {seed:?}");
        assert!(seed.is_some(), "removing {rule:?} causes no {expected:?}");
    }
}
