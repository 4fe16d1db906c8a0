//! Servers whose data is not, or no longer, a copy of the in-sync set.

use super::{assert_error, assert_serves, durable, shard, volatile};
use machine::Span;

#[test]
fn a_replica_with_a_local_write_is_out_of_sync_until_it_is_read_only_again() {
    let mut d = shard(volatile);
    assert_eq!(d.ask(1, "CONFIG SET replica-read-only no"), "OK");
    assert_eq!(d.ask(1, "DEL old"), ":1");
    d.wait(0, "lossless", "degraded");
    d.world.run_for(Span::secs(3));
    assert_eq!(d.count(0, "lossless_copies"), 1);
    assert!(d.info(1, "lossless_excluded").contains("replica-read-only yes"));
    assert_error(&mut d, 1, "REPLICAOF NO ONE", "not in the shard's in-sync set");
    assert_eq!(d.ask(1, "CONFIG SET replica-read-only yes"), "OK");
    d.wait(0, "lossless", "ok");
    assert_eq!(d.ask(1, "GET old"), "1");
}

#[test]
fn the_only_copy_does_not_serve_from_the_files_of_an_earlier_shutdown() {
    let mut d = shard(durable);
    d.world.kill(d.machines[5]);
    d.shut_down(0, "SHUTDOWN");
    d.world.copy_disk(d.hosts[0], d.hosts[5]);
    d.restart(0);
    assert_serves(&mut d, 0, "INCR old", ":2");
    d.world.kill(d.machines[1]);
    d.wait(0, "lossless_copies", "1");
    d.shut_down(0, "SHUTDOWN");
    d.world.copy_disk(d.hosts[5], d.hosts[0]);
    d.restart(0);
    d.wait(0, "lossless", "lost");
    assert_error(&mut d, 0, "GET old", "LOSSLESS TAKEOVER");
}

#[test]
fn a_restored_primary_waits_for_its_late_replica_even_after_a_clean_restart() {
    let mut d = shard(durable);
    d.world.kill(d.machines[5]);
    d.world.copy_disk(d.hosts[0], d.hosts[5]);
    assert_eq!(d.ask(0, "INCR old"), ":2");
    for server in [0, 1] {
        d.world.kill(d.machines[server]);
    }
    d.world.copy_disk(d.hosts[5], d.hosts[0]);
    d.restart(0);
    d.wait(0, "lossless_witnesses_reachable", "3");
    let offset = d.info(0, "master_repl_offset");
    for line in ["PUBLISH news 1", "WAIT 1 10", "WAITAOF 1 1 10", "SCRIPT LOAD return", "FLUSHALL"]
    {
        let reply = d.ask(0, line);
        assert_eq!(d.info(0, "master_repl_offset"), offset, "after {line}: {reply}");
    }
    d.shut_down(0, "SHUTDOWN");
    d.restart(0);
    d.world.run_for(Span::secs(50));
    assert!(d.info(0, "lossless_reason").contains("waits for another in-sync copy"));
    d.restart(1);
    assert_serves(&mut d, 1, "GET old", "2");
}

#[test]
fn a_restarted_primary_deletes_expired_keys_only_after_its_election() {
    let mut d = shard(volatile);
    assert_eq!(d.ask(0, "SET short 1 PX 1000"), "OK");
    d.world.kill(d.machines[1]);
    d.shut_down(0, "SHUTDOWN SAVE");
    d.world.run_for(Span::secs(2));
    d.restart(0);
    d.wait(0, "rdb_last_load_keys_loaded", "2");
    d.restart(1);
    assert_serves(&mut d, 0, "EXISTS old short", ":1");
}

#[test]
fn a_primary_keeps_its_copy_id_across_restarts_without_witnesses() {
    let mut d = shard(volatile);
    d.shut_down(0, "SHUTDOWN SAVE");
    (1..5).for_each(|server| d.world.kill(d.machines[server]));
    d.restart(0);
    d.wait(0, "lossless", "blocked");
    d.shut_down(0, "SHUTDOWN SAVE");
    for server in [2, 3, 4, 0] {
        d.restart(server);
    }
    assert_serves(&mut d, 0, "INCR old", ":2");
}

#[test]
fn a_durable_copy_stays_in_sync_if_the_disk_fails_just_after_a_restart() {
    for delay in 0..30 {
        let mut d = shard(durable);
        d.world.kill(d.machines[1]);
        assert_eq!(d.ask(0, "SET a 1"), "OK");
        d.world.run_for(Span::secs(1));
        d.world.kill(d.machines[0]);
        d.world.restart(d.machines[0]);
        d.world.run_for(Span::millis(delay));
        d.world.fail_disk(d.hosts[0], true);
        d.world.run_for(Span::millis(100));
        d.world.kill(d.machines[0]);
        d.world.fail_disk(d.hosts[0], false);
        d.restart(0);
        assert_serves(&mut d, 0, "GET a", "1");
    }
}
