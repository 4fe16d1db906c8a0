//! Each check finds its risk, and a well-placed deployment has none.

use super::risks;
use crate::doctor::fixtures::Fixture;
use survey::Load;

const SLOTS: [&str; 3] = ["0-5000", "5001-10000", "10001-16383"];

/// Three primaries, and replicas of the first three in order.
fn cluster(addresses: &[&str]) -> Fixture {
    let owned = SLOTS.iter().chain(addresses).copied();
    Fixture::cluster(&addresses.iter().copied().zip(owned).collect::<Vec<_>>())
}

fn good_cluster() -> Fixture {
    cluster(&["a:1", "b:1", "c:1", "b:2", "c:2", "a:2"])
}

fn group(sentinels: &[&str], quorum: usize) -> Fixture {
    let servers = Fixture::default().server("a:1", None).server("b:1", Some("a:1"));
    sentinels
        .iter()
        .fold(servers, |fixture, own| fixture.sentinel(own, "a:1", &["b:1"], sentinels, quorum))
}

#[track_caller]
fn expect(fixture: &Fixture, seed: &str, expected: &[&str]) {
    let found = risks(&fixture.assemble(seed));
    let found = found
        .iter()
        .map(|risk| format!("{} {}: {}", risk.severity.name(), risk.check, risk.message));
    let found: Vec<String> = found.collect();
    let matches = found.iter().zip(expected).all(|(line, start)| line.starts_with(start));
    assert!(matches && found.len() == expected.len(), "{found:#?}");
}

#[test]
fn well_placed_deployments_have_no_risks() {
    expect(&good_cluster(), "a:1", &[]);
    expect(&group(&["a:9", "b:9", "c:9"], 2), "a:9", &[]);
    expect(&group(&[], 0), "b:1", &[]);
}

#[test]
fn replicas_are_missing_or_on_the_host_of_their_primary() {
    let expected = [
        "critical same-host: Primary a:1 shares its host with its replica a:2, and has no replica",
        "critical no-replica: Primary c:1 has no replica.",
    ];
    expect(&cluster(&["a:1", "b:1", "c:1", "a:2", "c:2"]), "a:1", &expected);
    let expected = [
        "critical no-replica: Primary a:1 has no replica that is in sync.",
        "warning link-down: b:2 is not connected",
    ];
    expect(&good_cluster().info("b:2", "master_link_status:down"), "a:1", &expected);
    let local = cluster(&["a:1", "a:2", "a:3", "a:4", "a:5", "a:6"]);
    expect(&local, "a:1", &["warning same-host: All 6 nodes are on a"]);
}

#[test]
fn the_first_resync_of_an_empty_shard_is_not_critical() {
    let new = good_cluster()
        .info("a:1", "slave0:ip=b,port=2,state=wait_bgsave,offset=0,lag=0")
        .info("b:2", "master_link_status:down");
    let syncing = "warning syncing: b:2 is in a full resync.";
    expect(&new, "a:1", &[syncing]);
    let filled = new.info("a:1", "db0:keys=1,expires=0,avg_ttl=0");
    expect(&filled, "a:1", &["critical no-replica: Primary a:1", syncing]);
}

#[test]
fn a_quorum_must_survive_the_loss_of_any_host() {
    let two_on_one = cluster(&["a:1", "a:2", "c:1", "b:1", "b:2", "b:3"]);
    let expected =
        "critical quorum: The loss of a would leave 1 of the 3 primaries, and a failover";
    expect(&two_on_one, "a:1", &[expected]);
    let expected = "critical quorum: The loss of a would leave 1 of the 3 Sentinels of 'db'";
    expect(&group(&["a:8", "a:9", "b:9"], 1), "a:9", &[expected]);
    let all = ["a:9", "b:9", "c:9"];
    expect(&group(&all, 3), "a:9", &["critical quorum: The loss of c would leave 2"]);
    let expected = [
        "critical quorum: A failover needs 2 of the 3 Sentinels of 'db', and 1 can be reached.",
        "warning unreachable: Sentinel b:9",
        "warning unreachable: Sentinel c:9",
    ];
    expect(&group(&all, 2).down("b:9").down("c:9"), "a:9", &expected);
}

#[test]
fn the_backlog_must_hold_ten_seconds_of_writes() {
    let writing = |rate| {
        let load = Some(Load { written: Some(rate), ..Load::default() });
        good_cluster()
            .info("a:1", "repl_backlog_size:1048576")
            .change("a:1", |reading| reading.load = load)
    };
    expect(&writing(100_000.0), "a:1", &[]);
    expect(
        &writing(524_288.0),
        "a:1",
        &["warning backlog: The backlog of a:1 (1.0 MB) holds 2.0 s"],
    );
    assert!(risks(&writing(524_288.0).assemble("a:1"))[0].remedy.contains("size 30mb"));
}

#[test]
fn directives_are_compared_within_a_shard_or_the_cluster() {
    let fixture = good_cluster()
        .config("a:1", "maxmemory=10 cluster-node-timeout=5 requirepass=set masterauth=")
        .config("b:2", "maxmemory=20 cluster-node-timeout=5 requirepass=set masterauth=set")
        .config("c:1", "maxmemory=30 cluster-node-timeout=6");
    let expected = [
        "warning configuration: maxmemory differs: '10' on a:1; '20' on b:2.",
        "warning configuration: cluster-node-timeout differs: '5' on a:1, b:2; '6' on c:1.",
        "warning masterauth: masterauth is missing on a:1.",
    ];
    expect(&fixture, "a:1", &expected);
}

#[test]
fn slots_are_open_or_uncovered() {
    let fixture = Fixture::cluster(&[("a:1", "0-9 [7->-a:2]"), ("a:2", "20-16383")]);
    let expected = [
        "critical uncovered-slots: No primary serves slots 10-19.",
        "critical no-replica",
        "critical no-replica",
        "warning open-slots: Slots are open for migration: 7.",
        "warning same-host",
    ];
    expect(&fixture, "a:1", &expected);
}

#[test]
fn a_replica_does_not_open_a_slot_of_its_own() {
    let line = String::from("b:2 b:2@1 myself,slave a:1 0 0 1 connected [7->-b:1]\n");
    let fixture = good_cluster().change("b:2", |reading| reading.cluster_nodes = line);
    assert_eq!(fixture.assemble("a:1").open_slots, []);
}

#[test]
fn directives_that_prevent_writes_or_a_failover_are_critical() {
    let memory =
        |policy, used| format!("maxmemory:100\nmaxmemory_policy:{policy}\nused_memory:{used}");
    expect(
        &good_cluster().info("a:1", &memory("noeviction", 96)),
        "a:1",
        &["critical memory: a:1"],
    );
    expect(&good_cluster().info("a:1", &memory("noeviction", 90)), "a:1", &[]);
    expect(&good_cluster().info("a:1", &memory("allkeys-lru", 100)), "a:1", &[]);
    let strict = good_cluster().config("a:1", "min-replicas-to-write=2");
    expect(&strict.info("a:1", "min_slaves_good_slaves:1"), "a:1", &["critical min-replicas"]);
    let expected = ["critical no-replica: No replica of a:1 may be promoted."];
    expect(&good_cluster().config("b:2", "cluster-replica-no-failover=yes"), "a:1", &expected);
    expect(&group(&["a:9", "b:9", "c:9"], 2).info("b:1", "slave_priority:0"), "a:9", &expected);
}

#[test]
fn sentinels_must_see_a_running_primary() {
    let blind = |fixture: Fixture, sentinel| {
        fixture.change(sentinel, |reading| {
            reading.groups[0].primary.0.insert("flags".into(), "s_down,master".into());
        })
    };
    let one = blind(group(&["a:9", "b:9", "c:9"], 2), "b:9");
    expect(&one, "a:9", &["warning sentinel-view: Primary a:1 is running, but down for b:9."]);
    let two = blind(one, "c:9");
    expect(&two, "a:9", &["critical sentinel-view"]);
    let lost =
        lossless(two, "lost", "b:1", ["a:9", "b:9", "c:9"]).info("a:1", "lossless_serving:0");
    assert!(risks(&lost.assemble("a:9")).iter().all(|risk| risk.check != "sentinel-view"));
}

#[test]
fn faults_of_single_nodes_are_reported() {
    let with = |lines| good_cluster().info("b:2", lines);
    expect(&with("master_diverged:1"), "a:1", &["critical diverged-replica: b:2 could not"]);
    expect(&good_cluster().info("a:1", "loading:1"), "a:1", &["critical loading: a:1 is loading"]);
    expect(&with("aof_last_write_status:err"), "a:1", &["critical persistence: b:2 cannot"]);
    let full_disk = good_cluster().info("c:1", "unsaved_state_files:cluster");
    expect(&full_disk, "a:1", &["critical persistence: c:1 cannot save its cluster"]);
    expect(&with("tls_ca_cert_serial:none\ntls_ca_cert_expires_in_seconds:0"), "a:1", &[]);
    let expired = with("tls_ca_cert_serial:1F\ntls_ca_cert_expires_in_seconds:-5");
    expect(&expired, "a:1", &["warning certificate"]);
    let refused = ("CONFIG GET".into(), "NOPERM".into());
    let restricted = good_cluster().change("c:1", |reading| reading.failed.push(refused));
    expect(&restricted, "a:1", &["warning not-checked: CONFIG GET failed on c:1: NOPERM"]);
}

#[test]
fn the_cluster_is_still_seen_when_the_seed_has_failed_or_left() {
    let expected = ["critical unreachable: Primary a:1", "critical quorum: The loss of c"];
    expect(&good_cluster().down("a:1"), "a:1", &expected);
    let alone = String::from("z:1 z:1@1 myself,master - 0 0 0 connected\n");
    expect(&good_cluster().change("z:1", |reading| reading.cluster_nodes = alone), "z:1", &[]);
}

#[test]
fn a_server_with_two_addresses_counts_once_and_a_cycle_is_one_shard() {
    let fixture = Fixture::default().server("a:1", None).server("name:1", None);
    let fixture = fixture.info("a:1", "run_id:x").info("name:1", "run_id:x");
    let deployment = fixture.server("b:1", Some("name:1")).assemble("a:1");
    assert_eq!((deployment.nodes.len(), &deployment.shards[0].replicas), (2, &vec![1]));
    let cycle = Fixture::default().server("a:1", Some("b:1")).server("b:1", Some("a:1"));
    expect(&cycle, "a:1", &["critical no-primary: Shard a:1 has no primary"]);
}

/// Puts the shard of `a:1` into lossless mode. `replica` is in sync if `state` is `ok`.
fn lossless(fixture: Fixture, state: &str, replica: &str, witnesses: [&str; 3]) -> Fixture {
    let is_ok = state == "ok";
    let mut lines = format!("lossless:{state}\nlossless_reason:Why.\nlossless_copy:1f");
    for (index, copy) in ["a:1", replica].iter().take(1 + usize::from(is_ok)).enumerate() {
        lines += &format!("\nlossless_copy{index}:id=1,ip={}", copy.replace(':', ",port="));
    }
    for (index, witness) in witnesses.iter().enumerate() {
        let witness = witness.replace(':', ",port=").replace(' ', ",state=");
        lines += &format!("\nlossless_witness{index}:ip={witness},state=ok");
    }
    let with = |is_in_sync| format!("{lines}\nlossless_in_sync:{}", u8::from(is_in_sync));
    fixture.info("a:1", &with(true)).info(replica, &with(is_ok))
}

#[test]
fn copies_that_differ_are_named_with_their_keys() {
    let all = ["a:9", "b:9", "c:9"];
    let with = |fields: &str| {
        let found = "lossless_difference_servers:b:1\nlossless_difference_keys:\"k\"";
        lossless(group(&all, 2), "ok", "b:1", all).info("a:1", &format!("{found}\n{fields}"))
    };
    let unresolved = with("lossless_copies_differ:1\nlossless_difference_age_sec:90000");
    expect(
        &unresolved,
        "a:9",
        &["critical lossless-difference: The copies on b:1 differ in \"k\""],
    );
    let repaired =
        |age| with(&format!("lossless_difference_repaired:1\nlossless_difference_age_sec:{age}"));
    expect(&repaired(5), "a:9", &["warning lossless-difference: b:1 differed from the other"]);
    expect(&repaired(90_000), "a:9", &[]);
}

#[test]
fn the_state_and_the_witnesses_of_a_lossless_shard_are_checked() {
    let all = ["a:9", "b:9", "c:9"];
    let with = |state, witnesses| lossless(group(&all, 2), state, "b:1", witnesses);
    expect(&with("ok", all), "a:9", &[]);
    let expected = [
        "critical lossless-state: Shard db is blocked: Why.",
        "critical no-replica: Primary a:1 has no replica that is in sync.",
        "warning lossless-replica: The in-sync set of shard db lacks b:1,",
        "warning lossless-witness: Witness b:9 is down",
        "warning lossless-witness: Witness c:9 has lost its file",
    ];
    expect(&with("blocked", ["a:9", "b:9 down", "c:9 replaced"]), "a:9", &expected);
    let expected = ["critical lossless-witness: Witness c:9 is down"];
    expect(&with("ok", ["a:9", "b:9", "c:9 down"]), "a:9", &expected);
    let expected = ["critical lossless-witness: 2 of the 3 witnesses are on a,"];
    expect(&with("ok", ["a:1", "a:9", "c:9"]), "a:9", &expected);
    let lost = risks(&with("lost", all).down("a:1").assemble("a:9"));
    assert!(lost.iter().any(|risk| risk.remedy.contains("lossless recover a:9")), "{lost:#?}");
}

#[test]
fn servers_that_may_have_been_replaced_get_no_advice_to_start_their_witnesses() {
    for (field, remedy) in [
        ("lossless_witnesses_outdated:1", "These servers may have been replaced"),
        ("deployment_rejected_by:d:1", "d:1 rejects the credentials"),
        ("lossless_superseded:recovery", "A recovery has replaced"),
    ] {
        let witnesses = ["a:9", "b:9 down", "c:9 down"];
        let shard = lossless(group(&["a:9", "b:9", "c:9"], 2), "blocked", "b:1", witnesses);
        let risks = risks(&shard.info("a:1", field).info("b:1", field).assemble("a:9"));
        assert!(risks.iter().any(|risk| risk.remedy.starts_with(remedy)), "{risks:#?}");
        assert!(!risks.iter().any(|risk| risk.remedy.contains("Start the wit")), "{risks:#?}");
    }
}

#[test]
fn a_replica_that_cannot_hold_the_data_after_a_failover_is_critical() {
    let with = |primary: u64, replica: u64| {
        let memory = |limit| format!("used_memory:1000\nmaxmemory:{limit}");
        group(&[], 0).info("a:1", &memory(primary)).info("b:1", &memory(replica))
    };
    for primary in [0, 2000] {
        expect(&with(primary, 999), "a:1", &["critical memory: The maxmemory of b:1 "]);
    }
    for (primary, replica) in [(2000, 1001), (2000, 0), (999, 999)] {
        expect(&with(primary, replica), "a:1", &[]);
    }
    expect(&with(0, 999).info("b:1", "used_memory:5"), "a:1", &[]);
}

#[test]
fn a_larger_cluster_at_the_address_of_a_member_is_not_adopted() {
    let foreign = cluster(&["x:1", "y:1", "z:1", "x:2"]).assemble("x:1");
    let lines = foreign.nodes[0].reading().unwrap().cluster_nodes.clone();
    let own =
        cluster(&["a:1", "b:1", "c:1"]).change("c:1", |reading| reading.cluster_nodes = lines);
    let nodes = own.assemble("a:1").nodes;
    assert_eq!(Vec::from_iter(nodes.iter().map(|node| node.name())), ["a:1", "b:1", "c:1"]);
    assert!(nodes[2].error.as_ref().unwrap().contains("now has another node ID"));
}

#[test]
fn a_failover_that_waits_for_the_timeout_is_reported() {
    let all = ["a:9", "b:9", "c:9"];
    let serving = || lossless(group(&all, 2), "ok", "b:1", all).info("a:1", "lossless_serving:1");
    expect(
        &serving(),
        "a:9",
        &["warning lossless-failover: A silent primary is replaced only after down-after"],
    );
    expect(&serving().info("a:1", "lossless_witness_failover:1"), "a:9", &[]);
}

#[test]
fn a_shard_without_servers_does_not_make_a_lossless_cluster_depend_on_its_primaries() {
    let witnessed = "lossless:ok\nlossless_witness_failover:1";
    let fixture = good_cluster().info("a:1", witnessed).info("b:1", witnessed);
    let risks = risks(&fixture.down("c:1").down("a:2").assemble("a:1"));
    let checks = Vec::from_iter(risks.iter().map(|risk| risk.check));
    assert!(checks.contains(&"unreachable") && !checks.contains(&"quorum"), "{risks:#?}");
}

#[test]
fn servers_without_lossless_mode_void_the_guarantee() {
    let witnesses = ["a:1", "b:1", "c:1"];
    let expected = ["warning lossless-mode: Lossless mode is off on b:1, c:1,"];
    expect(&lossless(good_cluster(), "ok", "b:2", witnesses), "a:1", &expected);
    let mixed = lossless(group(&[], 0), "ok", "b:1", witnesses).server("c:1", Some("a:1"));
    let expected = ["critical lossless-replica: Shard a:1 can lose writes in a failover to c:1,"];
    expect(&mixed, "a:1", &expected);
    expect(&mixed.info("c:1", "slave_priority:0"), "a:1", &[]);
}

#[test]
fn a_shard_is_unguarded_only_while_its_foreign_replica_may_be_promoted() {
    let shard = lossless(group(&[], 0), "ok", "b:1", ["a:1", "b:1", "c:1"]);
    let mixed = shard.server("c:1", Some("a:1")).change("a:1", |reading| {
        reading.info.0 = reading.info.0.replace("lossless:ok", "lossless:unguarded");
    });
    expect(&mixed, "a:1", &["critical lossless-state", "critical lossless-replica"]);
    expect(&mixed.info("c:1", "slave_priority:0"), "a:1", &[]);
}

#[test]
fn the_remedy_for_an_outage_has_the_options_of_doctor() {
    let lost = lossless(group(&[], 0), "lost", "b:1", ["a:1", "b:1", "c:1"]).down("a:1");
    let risks = super::risks_with_options(&lost.assemble("b:1"), &["--tls".into()]);
    let mut remedies = risks.iter().filter(|risk| risk.remedy.contains("lossless recover"));
    assert!(remedies.clone().count() > 0, "{risks:#?}");
    assert!(remedies.all(|risk| risk.remedy.contains("lossless recover --tls b:1")), "{risks:#?}");
}

#[test]
fn no_remedy_spreads_the_setting_that_accepts_writes_with_one_copy() {
    let cluster = good_cluster()
        .config("a:1", "min-replicas-to-write=0")
        .config("b:2", "min-replicas-to-write=1");
    let risks = risks(&cluster.assemble("a:1"));
    assert!(
        risks.iter().any(|risk| risk.remedy.starts_with("To use '1' everywhere")),
        "{risks:#?}"
    );
}

#[test]
fn the_remedy_for_a_lossless_shard_depends_on_what_is_running() {
    let with = |state| lossless(group(&[], 0), state, "b:1", ["a:1", "b:1", "c:1"]);
    let has_remedy = |fixture: Fixture, start: &str| {
        let risks = risks(&fixture.assemble("b:1"));
        assert!(risks.iter().any(|risk| risk.remedy.contains(start)), "{risks:#?}");
    };
    has_remedy(with("lost").down("a:1"), "recover b:1, which shows its plan first. Acknowledged");
    has_remedy(with("blocked").down("a:1").info("b:1", "lossless_in_sync:1"), "no write is lost");
    has_remedy(with("blocked").info("a:1", "lossless_serving:1"), "min-replicas-to-write 0");
    let restored = with("lost").info("a:1", "startup_data:restored").change("a:1", |reading| {
        reading.info.0 = reading.info.0.replace("lossless_in_sync:1", "lossless_in_sync:0");
    });
    has_remedy(restored, "The primary has started from restored files");
    let alone = lossless(group(&[], 0), "blocked", "b:1", ["a:1", "b:1 down", "c:1 down"]);
    has_remedy(alone, "Start the witnesses with their files");
    let full = lossless(group(&[], 0), "blocked", "b:1", ["a:1", "b:1 down", "c:1 down"]);
    has_remedy(full.info("b:1", "lossless_sick:disk-failed"), "Free space on the disks");
    has_remedy(with("degraded").info("b:1", "lossless_excluded:It has writes"), "It has writes.");
    has_remedy(with("ok").info("b:1", "lossless_sick:disk-slow"), "Check its disk");
    has_remedy(with("ok").info("b:1", "lossless_sick:network-slow"), "Check its network");
}

#[test]
fn a_replica_that_a_primary_does_not_know_is_a_risk() {
    let forgotten = good_cluster().change("c:1", |reading| {
        let lines = reading.cluster_nodes.split_inclusive('\n');
        reading.cluster_nodes = lines.filter(|line| !line.starts_with("b:2")).collect();
    });
    expect(&forgotten, "c:1", &["warning unknown-replica: Replica b:2 is unknown to c:1,"]);
}

#[test]
fn an_outage_has_a_command_that_ends_it() {
    let full_disk = good_cluster().info("c:1", "unsaved_state_files:nodes.conf");
    let unsynced = lossless(good_cluster(), "ok", "b:2", ["a:1", "b:1", "c:1"]).down("b:1");
    let cases = [
        (unsynced.clone(), "a:1", "no running replica with its data. If it has forgotten one"),
        (unsynced.info("c:2", "db0:keys=1"), "a:1", "CLUSTER FAILOVER FORCE to c:2"),
        (good_cluster().down("a:1"), "b:1", "CLUSTER FAILOVER FORCE to b:2. Writes that"),
        (full_disk.down("a:1"), "b:1", "CLUSTER FAILOVER TAKEOVER to b:2"),
        (good_cluster().down("a:1").down("c:1"), "b:1", "CLUSTER FAILOVER TAKEOVER to b:2"),
        (good_cluster().down("a:1").down("b:2"), "b:1", "All keys of the shard are lost"),
        (group(&["a:9", "b:9", "c:9"], 2).down("a:1"), "a:9", "SENTINEL FAILOVER db"),
        (group(&[], 0).down("a:1"), "b:1", "REPLICAOF NO ONE to b:1"),
        (
            group(&[], 0).down("a:1").change("b:1", |reading| reading.has_sentinels = true),
            "b:1",
            "run doctor",
        ),
    ];
    for (fixture, seed, command) in cases {
        let risks = risks(&fixture.assemble(seed));
        assert!(risks.iter().any(|risk| risk.remedy.contains(command)), "{command}: {risks:#?}");
    }
}

#[test]
fn lossless_directives_that_are_not_saved_are_critical() {
    let shard = lossless(group(&[], 0), "ok", "b:1", ["a:1", "b:1", "c:1"]);
    let expected = "critical lossless-mode: After a restart without its directory, a:1 would";
    expect(&shard.info("a:1", "lossless_saved:0"), "a:1", &[expected]);
}

#[test]
fn a_primary_that_has_left_its_lossless_shard_is_critical() {
    let fixture = group(&[], 0).info("a:1", "lossless:off").info("b:1", "lossless:blocked");
    expect(&fixture, "a:1", &["critical lossless-mode: Lossless mode is off on the primary a:1"]);
}

/// A member of the replica set `shop`.
fn member(fixture: Fixture, address: &str, role: &str) -> Fixture {
    let fields = format!("deployment_name:shop\ndeployment_id:1\ndeployment_role:{role}");
    fixture.info(address, &fields)
}

#[test]
fn a_deployment_that_cannot_form_has_one_message() {
    let fields = "deployment_name:shop\ndeployment_role:none\ndeployment_state:waiting\n\
                  deployment_step:b:1 does not answer";
    let expected =
        ["critical deployment: Deployment 'shop' has not admitted this server yet: b:1 does not"];
    expect(&Fixture::default().server("a:1", None).info("a:1", fields), "a:1", &expected);
    expect(&Fixture::cluster(&[("a:1", "")]).info("a:1", fields), "a:1", &expected);
}

#[test]
fn a_spare_needs_no_replica_and_a_replaced_primary_is_no_outage() {
    let shard = lossless(group(&[], 0), "ok", "b:1", ["a:1", "b:1", "c:1"]).server("c:1", None);
    let set = member(member(member(shard, "a:1", "primary"), "b:1", "replica"), "c:1", "spare");
    expect(&set, "a:1", &[]);
    let set = set.info("a:1", "lossless_serving:1").server("d:1", None);
    let replaced = member(set, "d:1", "primary").down("d:1");
    expect(&replaced, "a:1", &["warning unreachable: Replica d:1 cannot be read"]);
}

#[test]
fn a_shard_is_a_standby_on_all_servers_or_on_none() {
    let partial = group(&[], 0).info("b:1", "standby:1");
    expect(&partial, "a:1", &["critical configuration: standby is set on b:1, but not on a:1."]);
    expect(&partial.info("a:1", "standby:1"), "a:1", &[]);
}

/// A replica set of three, whose servers all have these INFO lines and directives.
fn replica_set(addresses: [&str; 3], info: &str, directives: &str) -> Fixture {
    let [primary, replicas @ ..] = addresses;
    let set = member(Fixture::default().server(primary, None), primary, "primary");
    let set = replicas
        .iter()
        .fold(set, |set, replica| member(set.server(replica, Some(primary)), replica, "replica"));
    addresses.iter().fold(set, |set, server| set.info(server, info).config(server, directives))
}

#[test]
fn plaintext_is_a_risk_on_a_public_address_whatever_the_host_is_called() {
    let set = replica_set(["a:1", "b:1", "c:1"], "", "tls-replication=no");
    let named = set.info("b:1", "deployment_host:rack-2");
    expect(&named.clone().resolved("b:1", "10.0.0.2"), "a:1", &[]);
    let expected =
        "warning tls: Passwords and data travel unencrypted to the public addresses of b:1";
    expect(&named.resolved("b:1", "203.0.113.2"), "a:1", &[expected]);
}

#[test]
fn a_cluster_bus_without_tls_is_a_risk_on_a_public_address() {
    let with = |directives| {
        let cluster = member(good_cluster(), "a:1", "primary").resolved("a:1", "203.0.113.1");
        cluster.config("a:1", directives)
    };
    expect(&with("tls-replication=yes tls-cluster=yes"), "a:1", &[]);
    expect(&with("tls-replication=yes tls-cluster=no"), "a:1", &["warning tls"]);
}

#[test]
fn the_memory_limits_of_a_deployment_may_follow_its_hosts() {
    let set = replica_set(["a:1", "b:1", "c:1"], "", "maxmemory=700000");
    expect(&set.config("b:1", "maxmemory=699930"), "a:1", &[]);
}

#[test]
fn a_hidden_number_of_replicas_leads_to_no_remedy_that_stops_writes() {
    let hidden = replica_set(["a:1", "b:1", "c:1"], "deployment_min_replicas:0", "");
    expect(&hidden, "a:1", &[]);
    expect(&hidden.config("a:1", "deployment-replicas=1"), "a:1", &["warning copies"]);
}

#[test]
fn an_empty_server_is_no_remedy_while_a_shard_is_down() {
    let suggests_one = |fixture: Fixture| {
        risks(&fixture.assemble("a:1")).iter().any(|risk| risk.remedy.contains("an empty server"))
    };
    let degraded = replica_set(["a:1", "b:1", "c:1"], "", "").down("c:1");
    assert!(suggests_one(degraded.clone()));
    assert!(!suggests_one(degraded.down("a:1").down("b:1")));
}

#[test]
fn growing_keys_are_named_if_they_will_fill_the_memory() {
    let with = |policy: &str, growth: u64| {
        let memory = "maxmemory:100000000\nused_memory:40000000\nkeys_growth_seconds:60";
        let prefix = format!("keyprefix0:pattern=jobs:*,bytes=2097152,growth={growth}");
        let info = format!("{memory}\nmaxmemory_policy:{policy}\nkeys_growth_bytes:{growth}");
        good_cluster().info("b:1", &format!("{info}\n{prefix}"))
    };
    let warning = "warning memory-growth: b:1 will reach maxmemory in about 58 min, at the rate of \
                   the last 1 min. These keys have grown: jobs:* (2.0 MB, +1.0 MB a minute).";
    expect(&with("noeviction", 1 << 20).info("b:1", "keys_growth_seconds:30"), "a:1", &[]);
    expect(&with("noeviction", 1 << 20), "a:1", &[warning]);
    expect(&with("noeviction", 1 << 10), "a:1", &[]);
    expect(&with("noeviction", 0), "a:1", &[]);
    expect(&with("allkeys-lru", 1 << 20), "a:1", &[]);
}
