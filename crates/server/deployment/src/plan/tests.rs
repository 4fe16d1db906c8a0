//! The next step for invented reports. The simulator tests whole sequences of steps.

use super::{Next, next, ready};
use crate::declaration::{Declaration, Shape};
use crate::departure::Need;
use crate::manager::history::History;
use crate::observation::{Absent, Node, Observation};
use crate::order::Order;
use crate::report;
use crate::report::Report;
use crate::report::{Lifecycle, Service};
use crate::rule::{REMOVED, Rule};
use lossless::{Address, DeploymentId, ShardId, Sickness, WitnessId, WitnessRef};
use machine::{Instant, Span};

/// Server `n` is on the host `hn`, and has the node ID `n`. Server 0 plans.
#[derive(Clone)]
struct World {
    reports: Vec<Report>,
    /// The servers that do not answer, and for how many seconds.
    silent: Vec<(usize, u64)>,
    is_calm: bool,
    is_stable: bool,
    recent_primaries: Vec<String>,
}

fn address(index: usize) -> Address {
    Address::new(&format!("h{index}"), 1).unwrap()
}

impl World {
    /// Empty servers that have not joined.
    fn new(count: usize, shards: usize, replicas: usize) -> Self {
        let report = |index: usize| Report {
            node: index.to_string(),
            run: index.to_string(),
            address: Some(address(index)),
            directives: report::Directives {
                shape: Shape { is_cluster: shards > 1, shards, replicas },
                peers: vec![1],
                ..Default::default()
            },
            replication: report::Replication { is_electable: true, ..Default::default() },
            lossless: report::Lossless { needed_copies: 1, ..Default::default() },
            as_witness: report::AsWitness {
                witness: Some(WitnessId(index as u64 + 1)),
                ..Default::default()
            },
            ..Report::default()
        };
        let reports = (0..count).map(report).collect();
        World {
            reports,
            silent: Vec::new(),
            is_calm: true,
            is_stable: true,
            recent_primaries: Vec::new(),
        }
    }

    /// As declared. Each primary precedes its replicas, and the first servers are witnesses.
    fn formed(count: usize, shards: usize, replicas: usize) -> Self {
        let mut world = World::new(count, shards, replicas);
        let witness =
            |index: usize| WitnessRef { id: WitnessId(index as u64 + 1), address: address(index) };
        for (index, report) in world.reports.iter_mut().enumerate() {
            (report.deployment, report.cluster.balanced_for) =
                (Some(DeploymentId(1)), shards as u16);
            let witnesses = if shards * (1 + replicas) < 5 { 3 } else { 5 };
            report.lossless.witnesses = (0..witnesses).map(witness).collect();
            let (shard, first) = (index / (1 + replicas), index - index % (1 + replicas));
            if shard < shards {
                (report.lossless.shard, report.lossless.term) =
                    (Some(ShardId(shard as u64 + 1)), 1);
                (report.replication.has_data, report.lossless.is_in_sync) = (true, true);
                (report.lossless.is_serving, report.activity.is_leader) =
                    (index == first, index == 0);
                (report.replication.is_replica, report.replication.is_linked) =
                    (index != first, index != first);
                report.lossless.copies =
                    (first..=first + replicas).map(|index| index.to_string()).collect();
                report.replication.primary =
                    (index != first && shards > 1).then(|| first.to_string());
                let is_own = |slot: &u16| usize::from(*slot) * shards / 16384 == shard;
                report.cluster.slots = (0..16384)
                    .filter(|slot| index == first && shards > 1 && is_own(slot))
                    .collect();
            }
        }
        world
    }

    fn with(mut self, index: usize, change: impl FnOnce(&mut Report)) -> Self {
        change(&mut self.reports[index]);
        self
    }

    fn with_all(mut self, change: impl FnMut(&mut Report)) -> Self {
        self.reports.iter_mut().for_each(change);
        self
    }

    fn silent(mut self, index: usize, seconds: u64) -> Self {
        self.silent.push((index, seconds));
        self
    }

    fn observe<T>(&self, plan: impl FnOnce(&Observation<'_>) -> T) -> T {
        let declaration = Declaration { replace_after: Span::secs(60), ..Declaration::default() };
        let answers = |(index, _): &(usize, _)| self.silent.iter().all(|silent| silent.0 != *index);
        let nodes = self.reports.iter().enumerate().filter(answers).map(|(index, report)| Node {
            report,
            polled_at: report.address.as_ref().unwrap(),
            entry: Some(index),
        });
        let absent = self.silent.iter().map(|&(entry, seconds)| Absent {
            entry,
            hostname: "",
            why: format!("h{entry} is silent"),
            duration: Span::secs(seconds),
        });
        let mut seen = Observation {
            declaration: &declaration,
            own: &self.reports[0],
            deployment: None,
            nodes: Vec::new(),
            absent: absent.collect(),
            cluster: Vec::new(),
            is_calm: self.is_calm,
            is_stable: self.is_stable,
            recent_primaries: self.recent_primaries.clone(),
            new_id: DeploymentId(2),
        };
        seen.add_answering(&nodes.collect::<Vec<_>>(), |_, address| address.to_string());
        plan(&seen)
    }

    /// Checks the start of the next step's sentence, after its kind.
    #[track_caller]
    fn expect(&self, expected: &str) {
        let found = match self.observe(next) {
            None => String::from("nothing"),
            Some(Next::Step(step)) => format!("step: {}", step.text),
            Some(Next::Wait(text)) => format!("wait: {text}"),
            Some(Next::Problem(text)) => format!("problem: {text}"),
        };
        assert!(found.starts_with(expected), "{found}");
    }
}

#[test]
fn a_deployment_that_is_as_declared_needs_nothing() {
    World::formed(3, 1, 2).expect("nothing");
    World::formed(4, 1, 2).expect("nothing");
    World::formed(4, 2, 1).expect("nothing");
}

#[test]
fn a_spare_is_not_ready_until_the_server_in_its_place_is_in_sync() {
    let cluster = World::formed(5, 2, 1);
    assert_eq!(cluster.observe(ready), ["0", "1", "2", "3", "4"]);
    assert_eq!(
        cluster.with(3, |report| report.lossless.is_in_sync = false).observe(ready),
        ["0", "1", "2"]
    );
}

#[test]
fn founding_needs_every_peer_and_one_declaration() {
    let new = World::new(3, 1, 2);
    new.expect("step: Founding the deployment on h0:1");
    new.clone().silent(2, 3600).expect("problem: h2 is silent");
    new.with(1, |report| report.directives.shape.replicas = 1)
        .expect("problem: h1:1 declares deployment-replicas 1");
    World::new(2, 1, 1).expect("problem: The deployment needs 3 servers as witnesses");
}

#[test]
fn founding_never_replaces_data() {
    let one = World::new(3, 1, 2).with(2, |report| report.replication.has_data = true);
    one.expect("step: Adopting the data of h2:1");
    one.with(1, |report| report.replication.has_data = true)
        .expect("problem: h1:1 and h2:1 each have their own data");
    let witness = |report: &mut Report| {
        (report.deployment, report.as_witness.has_records) = (Some(DeploymentId(1)), true)
    };
    World::new(3, 1, 2).with(0, witness).expect("problem: Every copy of this deployment's data");
}

#[test]
fn a_witness_is_replaced_before_a_copy() {
    let set = World::formed(4, 1, 2);
    set.clone().silent(2, 5).expect("problem: h2 is silent");
    set.clone().silent(2, 11).expect("step: Making h0:1, h1:1, h3:1 the witnesses");
    let moved = set.with(0, |report| {
        report.lossless.witnesses[2] = WitnessRef { id: WitnessId(4), address: address(3) }
    });
    moved.clone().silent(2, 59).expect("problem: h2 is silent");
    moved.silent(2, 61).expect("step: Making h3:1 a replica of h0:1");
}

#[test]
fn a_spare_on_its_own_host_is_a_witness_until_it_expects_its_removal() {
    let set = World::formed(4, 1, 2).with(1, |report| report.directives.host = "first".into());
    let set = set.with(0, |report| report.directives.host = "first".into());
    set.expect("step: Making h0:1, h2:1, h3:1 the witnesses");
    let set = set.with(3, |report| report.activity.expects_removal = true);
    set.expect("nothing");
    set.silent(2, 11).expect("step: Making h0:1, h1:1, h3:1 the witnesses");
}

#[test]
fn a_copy_is_removed_only_when_all_agree_and_the_rest_is_healthy_and_calm() {
    let fewer = World::formed(4, 1, 3).with_all(|report| report.directives.shape.replicas = 2);
    fewer.expect("step: Removing the surplus replica h3:1");
    fewer
        .clone()
        .with(1, |report| report.directives.shape.replicas = 3)
        .expect("problem: h1:1 declares");
    fewer
        .clone()
        .with(1, |report| report.lossless.is_in_sync = false)
        .expect("wait: Waiting for h1:1 to be in sync");
    fewer
        .clone()
        .with(2, |report| report.directives.is_paused = true)
        .expect("problem: h2:1 has deployment-paused");
    World { is_calm: false, ..fewer }.expect("wait: Waiting until the membership is stable");
}

#[test]
fn a_replica_that_has_not_heard_of_a_failover_keeps_its_data() {
    let cluster =
        World::formed(6, 2, 2).with(4, |report| report.replication.primary = Some("5".into()));
    cluster.expect("nothing");
}

#[test]
fn the_copies_of_a_shard_that_is_down_keep_their_data() {
    let cluster = World::formed(4, 2, 1)
        .silent(2, 3600)
        .with(3, |report| report.replication.is_linked = false);
    let replaced = |report: &mut Report| {
        report.lossless.witnesses[2] = WitnessRef { id: WitnessId(4), address: address(3) }
    };
    cluster.with_all(replaced).expect("problem: h2 is silent");
}

#[test]
fn slots_move_to_a_new_shard_once_that_has_its_replicas() {
    let witness =
        |index: usize| WitnessRef { id: WitnessId(index as u64 + 1), address: address(index) };
    let larger = World::formed(6, 2, 1).with_all(|report| {
        (report.directives.shape.shards, report.lossless.witnesses) =
            (3, (0..5).map(witness).collect());
    });
    larger.expect("step: Making h5:1 a replica of h4:1");
    let linked = |report: &mut Report| {
        (report.replication.is_replica, report.replication.is_linked, report.replication.primary) =
            (true, true, Some("4".into()));
    };
    let larger = larger.with(5, linked);
    larger.expect("step: Migrating 512 slots");
    // The third shard replaces one that was lost.
    let repaired = larger.with(1, |report| report.cluster.balanced_for = 3);
    repaired.expect("step: Recording on h1:1 that a shard has no slots");
}

#[test]
fn auto_takeover_needs_the_whole_in_sync_set_and_chooses_the_highest_offset() {
    let crashed =
        World::formed(3, 1, 2).with(1, |report| report.replication.offset = 7).with_all(|report| {
            (report.lossless.is_serving, report.activity.is_leader, report.lossless.is_in_sync) =
                (false, false, false);
            report.lossless.service = Service::Lost;
            report.directives.may_take_over = true;
            report.lossless.data_term = 1;
        });
    crashed.expect("step: Making h1:1 the only copy");
    crashed.clone().with(2, |report| report.node = "new".into()).expect("problem: No in-sync copy");
    crashed
        .clone()
        .with(2, |report| report.directives.may_take_over = false)
        .expect("problem: No in-sync copy");
    let electable = crashed.clone().with_all(|report| report.directives.may_take_over = false);
    let electable = electable.with(2, |report| {
        report.lossless.is_in_sync = true;
        report.lossless.service = Service::default();
    });
    electable.expect("problem: No primary is serving");
    let renamed = crashed.clone().with_all(|report| report.replication.has_lost_files = true);
    renamed.expect("problem: h1:1 has not found its data files");
    crashed.silent(2, 3600).expect("problem: h2 is silent");
}

#[test]
fn a_copied_directory_stops_the_manager() {
    let copied = World::formed(4, 1, 2).with(3, |report| report.node = "1".into());
    copied.expect("problem: h1:1 and h3:1 have the same node ID");
}

#[test]
fn servers_on_one_machine_share_a_host_whatever_their_addresses() {
    let machine = |report: &mut Report| {
        report.directives.host = if *report.node < *"2" { "a" } else { &report.node }.into()
    };
    let set = World::formed(4, 1, 3).with_all(machine);
    set.expect("step: Making h0:1, h2:1, h3:1 the witnesses");
}

/// Two shards. Both copies of the second, on the servers 2 and 3, share a host.
fn crowded_cluster() -> World {
    World::formed(4, 2, 1).with(3, |report| report.directives.host = "h2".into())
}

#[test]
fn replicas_are_exchanged_and_only_the_crowded_shard_lacks_a_copy() {
    let release = |report: &mut Report| {
        (report.replication.is_replica, report.replication.has_data, report.replication.primary) =
            (false, false, None);
        report.lossless.shard = None;
    };
    crowded_cluster().expect("step: Exchanging the replica h3:1 of h2:1");
    let released = crowded_cluster().with(3, release);
    released.expect("step: Making h3:1 a replica of h0:1");
    World { is_stable: false, ..released }.expect("step: Making h3:1 a replica of h2:1");
    let syncing = crowded_cluster().with(3, |report| {
        (report.replication.primary, report.lossless.shard) = (Some("0".into()), Some(ShardId(1)));
    });
    syncing.expect("wait: Waiting for h3:1 to be in sync");
    let in_sync = syncing.with(0, |report| report.lossless.copies.push("3".into()));
    let in_sync = World { is_calm: false, is_stable: false, ..in_sync };
    in_sync.expect("step: Removing the surplus replica h1:1 of h0:1");
    in_sync.with(1, release).expect("step: Making h1:1 a replica of h2:1");
}

#[test]
fn replicas_are_not_exchanged_without_a_gain_or_at_a_higher_risk() {
    let is_exchanged = |world: World| match world.observe(next) {
        Some(Next::Step(step)) => step.text.starts_with("Exchanging"),
        _ => false,
    };
    let in_zones = |world: World, zones: &str| {
        let mut zones = zones.chars();
        world.with_all(|report| report.directives.zone = zones.next().unwrap().into())
    };
    for world in [
        World { is_stable: false, ..crowded_cluster() },
        crowded_cluster().with(1, |report| report.directives.host = "h2".into()),
        crowded_cluster().with(1, |report| report.replication.is_electable = false),
        crowded_cluster().with(3, |report| report.replication.is_electable = false),
        in_zones(World::formed(4, 2, 1), "abcc"),
    ] {
        assert!(!is_exchanged(world));
    }
    assert!(is_exchanged(in_zones(World::formed(6, 2, 2), "abbcca")));
}

#[test]
fn the_servers_that_were_removed_too_early_are_named() {
    let mut set = World::formed(3, 1, 2).with(0, |report| report.lossless.is_serving = false);
    set.reports.truncate(1);
    set.expect(
        "problem: No primary is serving. If that lasts, see holdfast lossless status. Waiting for \
         the servers that were at h1:1, h2:1, which deployment-peers no longer leads to",
    );
}

#[test]
fn a_new_cluster_gets_no_slots_while_a_member_has_keys() {
    let joined = World::new(4, 2, 1).with_all(|report| report.deployment = Some(DeploymentId(1)));
    joined.expect("step: Assigning slots 0-8191");
    joined
        .with(3, |report| report.replication.has_data = true)
        .expect("problem: h3:1 has keys, but no slots");
}

#[test]
fn a_server_is_admitted_although_two_witnesses_have_one_address() {
    let moved = World::formed(3, 1, 2)
        .with_all(|report| report.lossless.witnesses[1].address = address(2))
        .with(1, |report| *report = World::new(3, 1, 2).reports[1].clone());
    let Some(Next::Step(step)) = moved.observe(next) else { panic!("no step") };
    let words = step.order.words();
    let words: Vec<&[u8]> = words.iter().map(String::as_bytes).collect();
    assert_eq!((step.text.as_str(), Order::parse(&words)), ("Admitting h1:1", Some(step.order)));
}

#[test]
fn the_role_moves_away_from_a_low_maxmemory_and_never_to_one() {
    let set = World::formed(3, 1, 2).with_all(|report| report.memory.used_memory = 100);
    let small = |report: &mut Report| report.memory.max_memory = 50;
    let promoted =
        set.clone().with(0, small).with(0, |report| report.memory.has_raised_limit = true);
    promoted.clone().with(2, small).expect("step: Failing over from h0:1 to h1:1");
    promoted.with_all(small).expect("nothing");

    let leaving = set
        .with_all(|report| report.directives.shape.replicas = 1)
        .with(0, |report| report.directives.is_witness_only = true);
    leaving.expect("step: Failing over from h0:1 to h1:1");
    leaving.with(1, small).expect("step: Failing over from h0:1 to h2:1");
}

#[test]
fn slots_move_only_to_a_shard_with_room_for_them_or_to_a_full_cache() {
    let smaller = World::formed(4, 2, 1).with_all(|report| {
        (report.directives.shape.shards, report.memory.used_memory, report.memory.max_memory) =
            (1, 60 << 20, 100 << 20);
    });
    smaller.expect("problem: The maxmemory of h0:1 is too low for 8192 slots of h2:1");
    let larger_limit = |report: &mut Report| report.memory.max_memory = 120 << 20;
    smaller.clone().with_all(larger_limit).expect("step: Migrating 512 slots");
    smaller.with(0, |report| report.memory.has_evicted = true).expect("step: Migrating 512 slots");
}

#[test]
fn a_recovered_shard_gets_its_witnesses_before_its_copies() {
    let recovered = World::formed(3, 1, 2).with_all(|report| report.lossless.witnesses.truncate(1));
    recovered.expect("step: Making h0:1, h1:1, h2:1 the witnesses of h0:1");
}

#[test]
fn a_member_forgets_a_lost_node_that_the_manager_does_not_know() {
    let cluster =
        World::formed(4, 2, 1).with(3, |report| report.cluster.failed_nodes = vec!["9".into()]);
    cluster.expect("step: Making h3:1 forget the cluster node 9");
    cluster.with(3, |report| report.cluster.failed_nodes = vec!["1".into()]).expect("nothing");
}

#[test]
fn a_deployment_is_repaired_while_it_is_being_renamed() {
    let renamed = World::formed(4, 1, 2).with(1, |report| report.name = "new".into());
    renamed.expect("problem: h1:1 declares deployment-name new");
    renamed.silent(2, 11).expect("step: Making h0:1, h1:1, h3:1 the witnesses");
}

/// For each rule, a deployment that it protects, and the harmful step that it prevents.
fn removal_case(rule: Rule) -> (World, &'static str) {
    let has_data = |report: &mut Report| report.replication.has_data = true;
    let join = |report: &mut Report| report.deployment = Some(DeploymentId(1));
    let crash = |report: &mut Report| {
        (report.lossless.is_serving, report.activity.is_leader, report.lossless.is_in_sync) =
            (false, false, false);
        report.lossless.service = Service::Lost;
        report.directives.may_take_over = true;
    };
    let fewer = World::formed(4, 1, 3).with_all(|report| report.directives.shape.replicas = 2);
    match rule {
        Rule::Unanimity => (World::new(4, 1, 2).silent(3, 3600), "Founding"),
        Rule::OneDataset => (World::new(3, 1, 2).with_all(has_data), "Adopting"),
        Rule::LostData => {
            let witness =
                World::new(3, 1, 2).with(0, |report| report.as_witness.has_records = true);
            (witness.with(0, join), "Founding")
        }
        Rule::StrayKeys => (World::new(4, 2, 1).with_all(join).with(3, has_data), "Assigning"),
        Rule::DistinctIds => (fewer.with(3, |report| report.node = "1".into()), "Removing"),
        Rule::CurrentGeneration => {
            (fewer.with(1, |report| report.is_superseded = true), "Removing")
        }
        Rule::WholeSet => {
            (World::formed(3, 1, 2).with_all(crash).silent(2, 5), "Making h0:1 the only")
        }
        Rule::ServedSlots => {
            // The first shard lacks a replica, and the last copy of the second looks unused.
            let cluster = World::formed(4, 2, 1).silent(1, 61).silent(2, 61);
            (cluster.with(3, |report| report.replication.is_linked = false), "Emptying h3:1")
        }
        Rule::Healthy => (fewer.with(1, |report| report.lossless.is_in_sync = false), "Removing"),
        Rule::AddFirst => {
            // Both replicas of the first shard are to leave, and the second has their successor.
            let leave = |report: &mut Report| report.directives.is_witness_only = true;
            let cluster =
                World::formed(6, 2, 2).with_all(|report| report.directives.shape.replicas = 1);
            (cluster.with(1, leave).with(2, leave), "Removing the surplus replica h2:1")
        }
        Rule::KeepWritable => {
            (crowded_cluster().with(2, |report| report.lossless.needed_copies = 2), "Exchanging")
        }
        Rule::KeepSuccessor => {
            // The last replica of the first shard has been added because the others are stopping.
            let cluster =
                World::formed(6, 2, 2).with_all(|report| report.directives.shape.replicas = 1);
            (cluster.stopping(&[0, 1], false), "Removing")
        }
        Rule::StayWhileNeeded
        | Rule::ReserveFirst
        | Rule::SavedByMajority
        | Rule::OutlastTrust
        | Rule::CurrentWitnesses
        | Rule::ShardWithSlots
        | Rule::OrderedLibraries => {
            unreachable!("other tests remove {rule:?}")
        }
    }
}

#[test]
fn every_rule_is_needed() {
    use Rule::*;
    let rules = [Unanimity, OneDataset, LostData, StrayKeys, DistinctIds, CurrentGeneration];
    let more = [WholeSet, ServedSlots, Healthy, AddFirst, KeepWritable, KeepSuccessor];
    for rule in rules.into_iter().chain(more) {
        let (world, harm) = removal_case(rule);
        for removed in [Some(rule), None] {
            REMOVED.set(removed);
            let next = world.observe(next);
            let is_harmful = matches!(&next, Some(Next::Step(step)) if step.text.starts_with(harm));
            assert_eq!(is_harmful, removed.is_some(), "{rule:?} without {removed:?}: {next:?}");
        }
    }
}

#[test]
fn primaries_are_not_spread_while_a_server_is_sick() {
    let crowded = World::formed(6, 2, 2).with_all(|report| {
        report.directives.zone = (report.node.parse::<usize>().unwrap() % 3).to_string();
    });
    crowded.expect("step: Failing over");
    crowded
        .with(5, |report| report.lossless.sickness = Some(Sickness::DiskFailed))
        .expect("problem: h5:1");
}

#[test]
fn a_replaced_primary_does_not_get_its_role_back_at_once() {
    let crowded = World::formed(6, 2, 2).with_all(|report| {
        report.directives.zone = (report.node.parse::<usize>().unwrap() % 3).to_string();
    });
    let (mut history, start) = (History::default(), Instant(0));
    let earlier = crowded.clone().with_all(|report| report.cluster.slots = (0..1).collect());
    earlier.observe(|seen| history.observe(seen, start));
    for (seconds, expected) in [(4, "wait: Waiting before"), (5, "step: Failing over")] {
        crowded.observe(|seen| history.observe(seen, start + Span::secs(seconds)));
        World { recent_primaries: history.recent_primaries(), ..crowded.clone() }.expect(expected);
    }
}

#[test]
fn a_clone_that_comes_and_goes_does_not_delay_the_manager() {
    let alone = World::formed(3, 1, 2);
    let cloned = World::formed(4, 1, 2).with(3, |report| report.node = "1".into());
    let restarted = alone.clone().with(1, |report| report.run = "new".into());
    let mut history = History::default();
    let mut is_calm_with = |world: &World, seconds: u64| {
        let now = Instant(0) + Span::secs(seconds);
        world.observe(|seen| history.observe(seen, now));
        history.is_calm(now)
    };
    assert!(!is_calm_with(&alone, 0));
    assert!(is_calm_with(&cloned, 10));
    assert!(is_calm_with(&alone, 20));
    assert!(!is_calm_with(&restarted, 30));
}

#[test]
fn a_server_of_a_separate_recovery_is_named_as_such() {
    let recovered =
        World::formed(3, 1, 2).with_all(|report| report.former_ids = vec![DeploymentId(9)]);
    let split = recovered.with(2, |report| report.deployment = Some(DeploymentId(3)));
    split.expect("problem: h2:1 has been recovered separately");
}

impl World {
    fn stopping(self, indexes: &[usize], is_retained: bool) -> Self {
        indexes.iter().fold(self, |world, index| {
            world.with(*index, |own| {
                own.activity.lifecycle =
                    if is_retained { Lifecycle::Retained } else { Lifecycle::Stopping };
            })
        })
    }

    fn need(&self, index: usize) -> Option<Need> {
        Need::of(&self.reports[index], self.reports.iter())
    }
}

#[test]
fn a_stopping_node_stays_while_it_is_needed_as_a_copy_or_a_witness() {
    let stopping = |indexes: &[usize]| World::formed(8, 4, 1).stopping(indexes, false);
    assert_eq!([stopping(&[6]).need(6), stopping(&[7]).need(7)], [None; 2]);
    assert_eq!([stopping(&[6, 7]).need(6), stopping(&[6, 7]).need(7)], [Some(Need::Copy); 2]);
    let syncing = stopping(&[6]).with(7, |replica| replica.lossless.is_in_sync = false);
    assert_eq!(syncing.need(6), Some(Need::Copy));
    let orphaned = stopping(&[7]).with(6, |primary| primary.deployment = None);
    assert_eq!(orphaned.need(7), Some(Need::Copy));
    assert_eq!(stopping(&[0, 2]).need(2), None);
    assert_eq!(stopping(&[0, 2, 4]).need(2), Some(Need::Witness));
    assert_eq!(stopping(&[0, 2, 4, 6]).need(6), None);
    assert_eq!(stopping(&[0, 1, 2, 3, 4, 5, 6, 7]).need(0), None);
    REMOVED.set(Some(Rule::StayWhileNeeded));
    assert_eq!(stopping(&[6, 7]).need(6), None);
}

#[test]
fn the_manager_replaces_the_nodes_that_wait_to_stop() {
    let ending = |count| World::formed(count, 4, 1).stopping(&[6, 7], true);
    ending(9).expect("step: Making h8:1 a replica of h6:1");
    ending(8).expect("step: Taking the replica h5:1 from its shard");
    ending(9)
        .with(8, |spare| spare.activity.is_busy = true)
        .expect("wait: Waiting for h8:1 to replace");
    World::formed(8, 4, 1).stopping(&[6, 7], false).expect("nothing");
    let witnesses = World::formed(8, 4, 1).stopping(&[0, 2, 4], true);
    witnesses.expect("step: Making h1:1, h3:1, h5:1, h6:1, h7:1 the witnesses");
    World::formed(4, 2, 1).stopping(&[0, 2], true).expect("problem: h0:1 waits to stop");
}

/// Two shards of three copies, which need two to accept writes, and further spares.
fn three_copies(count: usize) -> World {
    World::formed(count, 2, 2).with_all(|report| {
        report.lossless.needed_copies = 2;
        report.lossless.witnesses.truncate(3);
    })
}

#[test]
fn a_stopping_node_stays_while_its_shard_needs_it_to_accept_writes() {
    let stopping = |indexes: &[usize]| three_copies(6).stopping(indexes, false);
    assert_eq!([stopping(&[3]).need(3), stopping(&[5]).need(5)], [None; 2]);
    assert_eq!([stopping(&[3, 5]).need(3), stopping(&[3, 5]).need(5)], [Some(Need::Copy); 2]);
    let syncing = stopping(&[5]).with(4, |replica| replica.lossless.is_in_sync = false);
    assert_eq!(syncing.need(5), Some(Need::Copy));
    // A shard that needs all its declared copies could otherwise never be updated.
    let pair = World::formed(8, 4, 1).with_all(|report| report.lossless.needed_copies = 2);
    assert_eq!(pair.stopping(&[7], false).need(7), None);
}

#[test]
fn the_manager_keeps_a_shard_writable_whose_copies_wait_to_stop() {
    let ending = |count| three_copies(count).stopping(&[4, 5], true);
    ending(7).expect("step: Making h6:1 a replica of h3:1");
    ending(6).expect("step: Taking the replica h2:1 from its shard");
    // The other shard has no copy to spare.
    ending(6).stopping(&[2], false).expect("problem: h4:1 waits to stop");
}
