//! Failovers under Sentinels that do not wait for the default `down-after-milliseconds`.

use super::deployment::Deployment;
use super::fixtures::{
    BOUND, SETTLING, fail, lossless_shape, partition, shape_with_servers, start, three_hosts,
};
use super::plan::DeploymentSpec;
use super::programs;
use crate::deployment::Health;
use crate::server::{PORT, ip, server_at};
use config::Aof;
use machine::{Signal, Span};
use sim::World;
use sim::local_client::show;
use wire::value::Value;

fn lose_power(site: &mut Deployment, server: usize) {
    site.crash(site.programs[server].host);
}

fn repair(site: &mut Deployment, server: usize) {
    match site.programs[server].health {
        Health::Dead => site.power_on(site.programs[server].host),
        Health::Paused => site.resume(server),
        Health::Running => site.world.heal_all(),
    }
    site.run(SETTLING).unwrap();
}

#[test]
fn each_kind_of_silence_costs_one_lease() {
    for seed in 0..4 {
        let (mut site, mut primary) = (three_hosts(seed), 0);
        for fault in [lose_power, Deployment::pause, partition] {
            let successor = fail(&mut site, primary, fault);
            repair(&mut site, primary);
            assert_eq!(site.programs[successor].field("lossless_copies"), Some("3"), "seed {seed}");
            for sentinel in site.sentinels() {
                assert_eq!(site.programs[sentinel].reported_primary(), Some(successor));
            }
            primary = successor;
        }
    }
}

#[test]
fn sentinels_follow_a_planned_handover_of_the_deployment_at_once() {
    let mut site = three_hosts(1);
    let reply = site.request(0, &format!("FAILOVER TO {} {PORT}", ip(2))).unwrap();
    assert!(!matches!(reply, Value::Error(_)), "{reply:?}");
    site.run(Span::secs(1)).unwrap();
    let time_of = |text: &str| {
        let line = site.world.transcript().iter().rfind(|line| line.text.contains(text));
        line.expect(text).time
    };
    let delay = Span(time_of("+switch-master") - time_of("MASTER MODE enabled"));
    assert!(delay < Span::millis(100), "{delay:?}");
    for sentinel in site.sentinels() {
        let query = format!("SENTINEL GET-MASTER-ADDR-BY-NAME {}", programs::GROUP);
        let address = site.request(sentinel, &query).unwrap();
        assert_eq!(show(&address.items()[0]), ip(2).to_string());
    }
}

#[test]
fn sentinels_that_are_given_a_replica_of_a_deployment_find_its_primary() {
    let mut site = three_hosts(1);
    let successor = fail(&mut site, 0, lose_power);
    repair(&mut site, 0);
    for sentinel in site.sentinels() {
        site.request(sentinel, &format!("SENTINEL REMOVE {}", programs::GROUP)).unwrap();
    }
    for sentinel in site.sentinels() {
        let monitor = format!("SENTINEL MONITOR {} {} {PORT} 2", programs::GROUP, ip(0));
        site.request(sentinel, &monitor).unwrap();
    }
    site.run(Span::secs(20)).unwrap();
    for sentinel in site.sentinels() {
        assert_eq!(site.programs[sentinel].reported_primary(), Some(successor));
    }
}

#[test]
fn the_replica_with_the_best_priority_takes_over() {
    for (server, priority, expected) in [(1, 10, 1), (2, 10, 2), (1, 0, 2), (2, 0, 1)] {
        let mut site = three_hosts(1);
        site.request(server, &format!("CONFIG SET replica-priority {priority}")).unwrap();
        site.run(Span::secs(2)).unwrap();
        assert_eq!(fail(&mut site, 0, lose_power), expected);
    }
}

/// Sends SIGTERM to these programs, the primary with `shutdown-on-sigterm failover`. Returns the
/// time until all have exited.
fn terminate(site: &mut Deployment, programs: &[usize]) -> Span {
    site.request(0, "CONFIG SET shutdown-on-sigterm failover").unwrap();
    let (since, mut processes) = (site.world.time(), Vec::new());
    for program in programs {
        site.programs[*program].health = Health::Dead;
        site.world.signal(site.programs[*program].process, Signal::Terminate);
        processes.push(site.programs[*program].process);
    }
    let have_exited = |world: &World| !processes.iter().any(|process| world.is_alive(*process));
    assert!(site.world.run_until(SETTLING, have_exited));
    Span(site.world.time() - since)
}

fn in_both_modes(test: fn(Deployment)) {
    for seed in 0..4 {
        let mut shape = lossless_shape(seed);
        shape.lossless.take_if(|_| seed % 2 == 1);
        test(start(seed, &shape));
    }
}

/// For what only applies outside a deployment, whose members ignore `replicaof`.
fn without_deployment(test: fn(Deployment)) {
    for seed in [1, 3] {
        test(start(seed, &DeploymentSpec { lossless: None, ..lossless_shape(seed) }));
    }
}

#[test]
fn a_primary_that_stops_with_its_sentinel_is_replaced_first() {
    in_both_modes(|mut site| {
        assert!(terminate(&mut site, &[0, 3]) < Span::millis(500));
        // Asked directly, because the polled INFO is up to a second old.
        site.run(Span::secs(1)).unwrap();
        let [named, other] = [4, 5]
            .map(|sentinel| site.request(sentinel, "SENTINEL GET-MASTER-ADDR-BY-NAME g").unwrap());
        let Value::Array(address) = &named else { panic!("{named:?}") };
        let successor = server_at(&show(&address[0])).filter(|server| *server != 0).unwrap();
        assert_eq!(other, named);
        let saved = site.world.file(site.programs[0].host, programs::SERVER_FILE).unwrap();
        let replicaof = format!("replicaof {}", ip(successor));
        assert!(site.is_lossless() || String::from_utf8_lossy(saved).contains(&replicaof));
    });
}

#[test]
fn a_stopping_primary_is_not_given_a_chained_replica() {
    without_deployment(|mut site| {
        site.request(1, "CONFIG SET replica-priority 10").unwrap();
        site.request(1, &format!("REPLICAOF {} {PORT}", ip(2))).unwrap();
        site.run(Span::secs(2)).unwrap();
        assert!(terminate(&mut site, &[0]) < Span::secs(1));
        site.run(Span::secs(1)).unwrap();
        assert_eq!(site.programs[3].reported_primary(), Some(2));
    });
}

#[test]
fn a_stopping_primary_is_not_given_a_silent_replica() {
    in_both_modes(|mut site| {
        site.request(1, "CONFIG SET replica-priority 10").unwrap();
        site.run(SETTLING).unwrap();
        site.pause(1);
        site.run(Span::secs(2)).unwrap();
        assert!(terminate(&mut site, &[0]) < Span::secs(1));
        site.run(Span::secs(1)).unwrap();
        assert_eq!(site.programs[2].field("role"), Some("master"));
        // In a deployment, the successor is the only witness left, and so cannot serve.
        assert!(site.is_lossless() || site.programs[3].reported_primary() == Some(2));
    });
}

#[test]
fn stopping_everything_at_once_causes_no_wait() {
    in_both_modes(|mut site| {
        let time = terminate(&mut site, &[0, 1, 2, 3, 4, 5]);
        assert!(time < Span::millis(500), "{time:?}");
    });
}

/// Stops the primary, and returns at the moment when server 1 is promoted.
fn hand_over(site: &mut Deployment) {
    site.request(1, "CONFIG SET replica-priority 10").unwrap();
    site.request(0, "CONFIG SET shutdown-on-sigterm failover").unwrap();
    site.run(SETTLING).unwrap();
    let from = site.world.transcript().len();
    site.programs[0].health = Health::Dead;
    site.world.signal(site.programs[0].process, Signal::Terminate);
    let is_promotion = |line: &sim::Entry| line.text.contains("MASTER MODE enabled");
    assert!(
        site.world.run_until(BOUND, |world| world.transcript()[from..].iter().any(is_promotion))
    );
}

#[test]
fn a_successor_accepts_writes_while_its_required_replica_reconnects() {
    let mut shape = lossless_shape(1);
    shape.lossless.as_mut().unwrap().min_replicas = 1;
    let mut site = start(1, &shape);
    hand_over(&mut site);
    for server in [0, 2] {
        site.pause(server);
    }
    site.run(Span::millis(50)).unwrap();
    site.send(1, "SET k v");
    site.run(Span::millis(50)).unwrap();
    site.resume(2);
    site.run(Span::secs(2)).unwrap();
    assert_eq!(show(&site.request(2, "GET k").unwrap()), "v");
}

#[test]
fn a_stalled_disk_is_reported_on_a_primary_and_keeps_a_replica_from_taking_over() {
    for fault in [lose_power, Deployment::kill] {
        let aof = Aof { on: true, fsync: "everysec".into(), ..Aof::default() };
        let mut shape = DeploymentSpec { aof, colocated: false, ..shape_with_servers(1, 5) };
        shape.lossless.as_mut().unwrap().aof = shape.aof.clone();
        let mut site = start(1, &shape);
        site.request(1, "CONFIG SET replica-priority 10").unwrap();
        site.request(2, "CONFIG SET replica-priority 20").unwrap();
        for server in [1, 0] {
            site.world.slow_disk(site.programs[server].host, 100_000_000);
            site.run(Span::secs(3)).unwrap();
        }
        let reason = site.programs[0].field("lossless_reason");
        assert_eq!(reason, Some("Writes wait for this node's disk"));
        fault(&mut site, 0);
        site.run(Span::secs(3)).unwrap();
        assert_eq!(site.programs[5].reported_primary(), Some(2));
    }
}

#[test]
fn a_successor_that_stops_at_once_has_saved_its_role() {
    without_deployment(|mut site| {
        hand_over(&mut site);
        let new = site.programs[1].process;
        site.world.signal(new, Signal::Terminate);
        assert!(site.world.run_until(SETTLING, |world| !world.is_alive(new)));
        let saved = site.world.file(site.programs[1].host, programs::SERVER_FILE).unwrap();
        assert!(!String::from_utf8_lossy(saved).contains("replicaof"));
    });
}
