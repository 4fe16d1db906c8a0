//! A primary that is killed and comes back while its failover is under way.

use crate::world::{OTHER, PRIMARY, REPLICA, Server, World, server};

/// INFO of a replica whose primary has just gone, and of the same replica once promoted.
const ORPHANED: &str = "master_link_status:down\r\nslave_repl_offset:100\r\n\
                        master_replid2:abc\r\nsecond_repl_offset:101\r\ndb0:keys=9\r\n";
/// INFO of restarted primaries.
const INTACT: &str = "master_replid2:abc\r\nsecond_repl_offset:101\r\ndb0:keys=9\r\n";
const STALE: &str = "master_replid2:abc\r\nsecond_repl_offset:51\r\ndb0:keys=9\r\n";
const EMPTY: &str = "";
const LOADING: &str = "loading:1\r\n";

/// Kills the primary and restarts it just as its replica gets SLAVEOF NO ONE.
fn restart_during_promotion(says: &'static str) -> World {
    let mut world = World::new("");
    world.server(REPLICA).says = ORPHANED;
    world.kill(PRIMARY);
    (world.server(PRIMARY).says, world.restart_on_promotion) = (says, true);
    world
}

#[test]
fn a_quick_restart_does_not_delay_the_next_failover() {
    for downtime in (0..=200).step_by(5) {
        let mut world = World::new("");
        world.server(REPLICA).says = ORPHANED;
        // The Sentinel waits for the INFO of this one, as it would for votes.
        world.servers.insert(OTHER, Server { says: ORPHANED, ..server(PRIMARY) });
        world.pass(11_000);
        world.server(OTHER).hangs = true;
        world.kill(PRIMARY);
        world.pass(downtime);
        world.server(PRIMARY).says = INTACT;
        world.restart(PRIMARY);
        world.pass(1500);
        assert_eq!((world.primary(), world.primaries()), (PRIMARY, vec![PRIMARY]), "{downtime}");
        world.kill(PRIMARY);
        world.pass(800);
        assert_eq!(world.primary(), REPLICA, "{downtime} ms");
    }
}

#[test]
fn a_failover_without_a_replica_is_retried_when_one_is_back() {
    let mut world = World::new("");
    world.kill(REPLICA);
    world.kill(PRIMARY);
    world.pass(2000);
    assert!(world.has_logged("-failover-abort-no-good-slave"));
    world.restart(REPLICA);
    world.pass(2000);
    assert_eq!(world.primary(), REPLICA);
}

#[test]
fn a_primary_that_is_back_but_fails_every_ping_is_replaced_without_the_long_wait() {
    let mut world = World::new("");
    world.pass(2000);
    world.server(REPLICA).hangs = true;
    world.kill(PRIMARY);
    world.pass(150);
    world.server(PRIMARY).pong = "-MISCONF Errors writing to the AOF file\r\n";
    world.restart(PRIMARY);
    world.pass(200);
    assert!(world.has_logged("-failover-abort-master-is-back"));
    world.server(REPLICA).hangs = false;
    world.disconnect(REPLICA);
    world.pass(40_000);
    assert_eq!(world.primary(), REPLICA);
}

#[test]
fn a_vote_does_not_delay_the_failover_of_a_later_outage() {
    let mut world = World::new("");
    world.ask("SENTINEL is-master-down-by-addr 10.0.0.1 1 1 other");
    world.pass(6000);
    world.kill(PRIMARY);
    world.pass(300);
    assert_eq!(world.primary(), REPLICA);
}

#[test]
fn a_promotion_is_undone_if_the_primary_is_back_with_all_data() {
    let mut world = restart_during_promotion(INTACT);
    for _ in 0..100 {
        world.pass(5);
        assert_eq!(world.primary(), PRIMARY);
    }
    assert_eq!(world.primaries(), [PRIMARY]);
    assert!(world.has_logged("-failover-abort-master-is-back") && !world.server(PRIMARY).paused);
}

#[test]
fn a_primary_that_is_back_without_all_data_is_paused_until_it_is_a_replica() {
    for says in [STALE, EMPTY, LOADING] {
        let mut world = restart_during_promotion(says);
        world.server(PRIMARY).stubborn = true;
        while world.primary() == PRIMARY {
            world.pass(5);
            assert!(!world.has_logged("-failover-abort"), "{says}");
        }
        assert!(world.server(PRIMARY).paused, "{says}");
        world.pass(500);
        assert!(world.server(PRIMARY).paused, "{says}");
        (world.server(PRIMARY).stubborn, world.server(PRIMARY).says) = (false, "");
        world.pass(1100);
        assert_eq!(world.primaries(), [REPLICA], "{says}");
        assert!(!world.server(PRIMARY).paused, "{says}");
    }
}

#[test]
fn a_primary_that_is_back_just_after_the_failover_is_demoted_at_once() {
    let mut world = World::new("");
    world.kill(PRIMARY);
    world.pass(300);
    world.restart(PRIMARY);
    world.pass(150);
    assert_eq!(world.primaries(), [REPLICA]);
}

#[test]
fn a_primary_that_copies_from_its_replica_is_not_down() {
    let mut world = World::new("\ndown-when-refused db no");
    world.kill(PRIMARY);
    (world.server(PRIMARY).follows, world.server(PRIMARY).says) = (REPLICA, LOADING);
    world.restart(PRIMARY);
    world.pass(10_000);
    assert!(!world.has_logged("+sdown"));
}

#[test]
fn a_primary_that_restarts_as_a_replica_is_replaced_without_the_long_wait() {
    let mut world = World::new("");
    world.pass(2000);
    world.server(REPLICA).hangs = true;
    world.kill(PRIMARY);
    world.pass(150);
    (world.server(PRIMARY).follows, world.server(PRIMARY).hangs) = (REPLICA, true);
    world.restart(PRIMARY);
    world.pass(200);
    assert!(world.has_logged("-failover-abort-master-is-back"));
    for port in [REPLICA, PRIMARY] {
        world.server(port).hangs = false;
        world.disconnect(port);
    }
    world.pass(3000);
    assert_eq!(world.primary(), REPLICA);
}

/// It counts as down only after 23 s, and the replica may have been disconnected for 30 s before.
#[test]
fn the_outage_of_a_primary_that_has_become_a_replica_begins_with_its_role_change() {
    for (says, primary) in [
        ("slave_repl_offset:100\r\nmaster_link_down_since_seconds:50\r\n", REPLICA),
        ("slave_repl_offset:100\r\nmaster_link_down_since_seconds:70\r\n", PRIMARY),
    ] {
        let mut world = World::new("");
        (world.server(PRIMARY).follows, world.server(REPLICA).says) = (REPLICA, says);
        world.pass(35_000);
        assert_eq!(world.primary(), primary, "{says}");
    }
}
