//! When a primary is replaced, and by which replica.

use crate::world::{OTHER, PRIMARY, REPLICA, Server, World, server};

#[test]
fn a_killed_primary_is_replaced_at_once() {
    let mut world = World::new("");
    world.kill(PRIMARY);
    world.pass(300);
    assert_eq!(world.primary(), REPLICA);
    assert!(world.has_asked(REPLICA, "SLAVEOF NO ONE"));
}

#[test]
fn without_down_when_refused_the_failover_waits_for_down_after_milliseconds() {
    let mut world = World::new("\ndown-when-refused db no");
    world.kill(PRIMARY);
    world.pass(2900);
    assert_eq!(world.primary(), PRIMARY);
    world.pass(600);
    assert_eq!(world.primary(), REPLICA);
}

#[test]
fn a_primary_that_was_never_reached_is_not_down_at_the_first_refusal() {
    let mut world = World::new("");
    // SENTINEL RESET creates a new link, which has never been connected.
    world.server(PRIMARY).runs = false;
    world.ask("SENTINEL RESET db");
    world.pass(2900);
    assert!(!world.ask("SENTINEL MASTER db").contains("s_down"));
    world.pass(600);
    assert!(world.ask("SENTINEL MASTER db").contains("s_down"));
}

#[test]
fn a_manual_failover_sends_failover_to_the_primary() {
    let mut world = World::new("");
    assert_eq!(world.ask("SENTINEL FAILOVER db"), "+OK ");
    world.pass(100);
    assert_eq!(world.primary(), REPLICA);
    assert!(world.has_asked(PRIMARY, "FAILOVER TO 10.0.0.1 2 TIMEOUT 2000"));
    assert!(!world.has_asked(REPLICA, "SLAVEOF NO ONE"));
    // The old primary's clients are disconnected before the pause ends, so they get no READONLY.
    let asked = &world.server(PRIMARY).asked;
    let lines = ["CLIENT PAUSE 2500 WRITE", "CLIENT KILL TYPE normal", "EXEC", "CLIENT UNPAUSE"];
    let places = lines.map(|line| asked.iter().position(|asked| asked == line));
    assert!(places[0].is_some() && places.is_sorted(), "{asked:?}");
}

#[test]
fn promotion_is_forced_only_if_failover_is_unknown_or_not_permitted() {
    for (refusal, primary) in [
        ("ERR unknown command 'FAILOVER'", REPLICA),
        ("NOPERM this user has no permissions", REPLICA),
        ("ERR FAILOVER already in progress.", PRIMARY),
        ("ERR FAILOVER target replica is not online.", PRIMARY),
    ] {
        let mut world = World::new("");
        world.server(PRIMARY).failover = refusal;
        assert_eq!(world.ask("SENTINEL FAILOVER db"), "+OK ");
        world.pass(300);
        assert_eq!(world.primary(), primary, "{refusal}");
        assert_eq!(world.has_asked(REPLICA, "SLAVEOF NO ONE"), primary == REPLICA, "{refusal}");
        assert!(world.has_asked(PRIMARY, "CLIENT UNPAUSE"), "{refusal}");
    }
}

#[test]
fn a_primary_that_lost_its_data_is_replaced_by_its_replica() {
    let mut world = World::new("");
    world.server(REPLICA).says = "slave_repl_offset:100\r\nmaster_refused:it is empty\r\n";
    world.pass(12_000);
    assert_eq!(world.primary(), REPLICA);
}

#[test]
fn a_replica_restarted_from_a_stale_file_is_not_preferred() {
    let mut world = World::new("");
    let says = "slave_repl_offset:5\r\nslave_priority:1\r\nmaster_link_down_since_seconds:-1\r\n";
    let server = Server { says, ..server(PRIMARY) };
    world.servers.insert(OTHER, server);
    world.server(PRIMARY).says = "slave1:ip=10.0.0.1,port=3\r\n";
    world.pass(12_000);
    assert!(world.ask("SENTINEL REPLICAS db").starts_with("*2 "));
    world.kill(PRIMARY);
    world.pass(300);
    assert_eq!(world.primary(), REPLICA);
}

#[test]
fn a_primary_whose_settings_make_it_a_replica_again_is_replaced() {
    for (run, primary) in [(1, PRIMARY), (2, REPLICA)] {
        let mut world = World::new("");
        let server = world.server(PRIMARY);
        (server.run, server.follows) = (run, OTHER);
        world.pass(12_000);
        // If the run ID is unchanged, the process got REPLICAOF, and the sender will announce that.
        assert_eq!(world.primary(), primary, "run {run}");
    }
}

#[test]
fn a_host_that_is_back_is_seen_soon() {
    let mut world = World::new("");
    world.server(PRIMARY).reachable = false;
    world.kill(PRIMARY);
    world.server(PRIMARY).runs = true;
    world.pass(40_000);
    assert_eq!(world.primary(), REPLICA);
    world.server(PRIMARY).reachable = true;
    world.pass(4000);
    assert!(!world.ask("SENTINEL REPLICAS db").contains("s_down"));
    // It came back as a primary, so the Sentinel has reconfigured it as a replica.
    assert_eq!(world.server(PRIMARY).follows, REPLICA);
}

#[test]
fn a_hung_primary_does_not_block_a_manual_failover() {
    let mut world = World::new("");
    world.server(PRIMARY).hangs = true;
    assert_eq!(world.ask("SENTINEL FAILOVER db"), "+OK ");
    world.pass(4000);
    assert_eq!(world.primary(), REPLICA);
}

#[test]
fn a_new_primary_that_dies_before_all_follow_it_is_replaced_too() {
    let mut world = World::new("");
    let says = "slave_repl_offset:50\r\nmaster_link_down_since_seconds:100\r\n";
    world.servers.insert(OTHER, Server { says, stubborn: true, ..server(PRIMARY) });
    world.server(PRIMARY).says = "slave1:ip=10.0.0.1,port=3\r\n";
    world.pass(12_000);
    world.kill(PRIMARY);
    world.pass(300);
    assert_eq!(world.primary(), REPLICA);
    world.kill(REPLICA);
    world.server(OTHER).stubborn = false;
    world.pass(8000);
    assert_eq!(world.primary(), OTHER);
}

#[test]
fn a_rejected_slaveof_is_retried_once_a_second() {
    let mut world = World::new("");
    world.kill(PRIMARY);
    world.pass(2000);
    let server = world.server(PRIMARY);
    (server.runs, server.run, server.stubborn) = (true, 2, true);
    world.pass(10_000);
    let told = world.server(PRIMARY).asked.iter().filter(|line| line.starts_with("SLAVEOF"));
    let told = told.count();
    assert!((5..=11).contains(&told), "{told}");
}

#[test]
fn a_busy_primary_is_kept_and_gets_one_kill_per_script() {
    let mut world = World::new("");
    for kill in ["SCRIPT KILL", "FUNCTION KILL"] {
        world.server(PRIMARY).busy = kill;
        world.pass(2900);
        assert!(!world.has_asked(PRIMARY, kill));
        world.pass(60_000);
        assert_eq!(world.server(PRIMARY).asked.iter().filter(|line| *line == kill).count(), 1);
        assert_eq!(world.primary(), PRIMARY);
        world.server(PRIMARY).busy = "";
        world.pass(1000);
    }
}

#[test]
fn a_busy_primary_is_replaced_by_a_manual_failover() {
    let mut world = World::new("");
    world.server(PRIMARY).busy = "SCRIPT KILL";
    world.pass(10_000);
    assert_eq!(world.ask("SENTINEL FAILOVER db"), "+OK ");
    world.pass(1000);
    assert_eq!(world.primary(), REPLICA);
}

#[test]
fn a_busy_replica_is_not_promoted() {
    let mut world = World::new("");
    world.server(REPLICA).busy = "SCRIPT KILL";
    world.pass(4000);
    world.kill(PRIMARY);
    world.pass(1000);
    assert!(world.has_asked(REPLICA, "SCRIPT KILL") && !world.has_asked(REPLICA, "SLAVEOF"));
}

#[test]
fn a_refusal_does_not_replace_a_primary_that_has_finished_recovery() {
    for (says, primary) in
        [("startup_recovery:done\r\n", PRIMARY), ("startup_recovery:failed\r\n", REPLICA)]
    {
        let mut world = World::unstarted("10.0.0.1", "\nknown-replica db 10.0.0.1 2");
        world.server(PRIMARY).says = says;
        world.server(REPLICA).says = "slave_repl_offset:100\r\nmaster_refused:behind\r\n";
        world.start();
        assert_eq!(world.primary(), primary, "{says}");
    }
}

#[test]
fn a_diverged_replica_is_the_last_choice() {
    let mut world = World::unstarted("10.0.0.1", "");
    world.servers.insert(OTHER, Server { says: "slave_repl_offset:5\r\n", ..server(PRIMARY) });
    world.server(REPLICA).says = "slave_repl_offset:100\r\nmaster_diverged:1\r\n";
    world.start();
    world.kill(PRIMARY);
    world.pass(300);
    assert_eq!(world.primary(), OTHER);
}

#[test]
fn a_sentinel_that_reaches_no_replica_lets_its_peers_lead() {
    for is_reachable in [true, false] {
        let mut world = World::new(&format!("\nknown-sentinel db 10.0.0.7 9 {}", "f".repeat(40)));
        world.server(REPLICA).hangs = !is_reachable;
        world.pass(4000);
        world.kill(PRIMARY);
        world.pass(300);
        assert_eq!(world.has_logged("+try-failover"), is_reachable);
        world.pass(400);
        assert!(world.has_logged("+try-failover"));
    }
}

#[test]
fn the_crash_of_a_lossless_primary_is_noticed_before_the_next_regular_tick() {
    let mut world = World::new("");
    world.server(PRIMARY).says = "lossless_shard:1\r\nlossless_in_sync:1\r\n";
    world.pass(12_000);
    world.kill(PRIMARY);
    world.pass(25);
    assert!(world.has_logged("+sdown master"));
}

#[test]
fn a_replica_that_has_missed_the_enabling_of_lossless_mode_is_not_promoted() {
    let disconnected = "slave_repl_offset:100\r\nmaster_link_down_since_seconds:5\r\n";
    for (says, primary) in [("", REPLICA), ("lossless_shard:1\r\nlossless_in_sync:1\r\n", PRIMARY)]
    {
        let mut world = World::new("");
        (world.server(PRIMARY).says, world.server(REPLICA).says) = (says, disconnected);
        world.pass(12_000);
        world.kill(PRIMARY);
        world.pass(2000);
        assert_eq!(world.primary(), primary);
    }
}
