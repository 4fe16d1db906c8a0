//! Servers whose data is not, or no longer, a copy of the in-sync set.

use super::{WITNESSES, assert_error, assert_serves, durable, shard, with_replica};
use super::{configured, cut, enable, with_two_replicas};
use crate::deployment::{Deployment, ip};
use machine::Span;

#[test]
fn a_replica_with_a_local_write_is_out_of_sync_until_it_is_read_only_again() {
    let mut d = shard(with_replica);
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
fn a_promoted_writable_replica_can_found_a_shard() {
    let mut d = Deployment::with(1, 5, with_replica);
    d.wait(1, "master_link_status", "up");
    for command in ["CONFIG SET replica-read-only no", "SET a 1", "REPLICAOF NO ONE"] {
        assert_eq!(d.ask(1, command), "OK");
    }
    assert_eq!((d.ask(1, &enable(&WITNESSES)), d.ask(1, "GET a")), ("OK".into(), "1".into()));
}

#[test]
fn a_replica_that_has_forgotten_its_shard_can_be_detached_at_any_later_time() {
    let mut d = with_two_replicas();
    assert_eq!(d.ask(5, "LOSSLESS FORGET"), "OK");
    assert_eq!(
        (d.ask(0, "INCR old"), d.ask(0, "CLIENT KILL TYPE replica")),
        (":2".into(), ":2".into())
    );
    d.world.run_for(Span::secs(5));
    assert_eq!((d.info(5, "lossless"), d.info(5, "slave_priority")), ("off".into(), "0".into()));
    assert_eq!((d.ask(5, "REPLICAOF NO ONE"), d.ask(5, "FLUSHALL")), ("OK".into(), "OK".into()));
    d.world.run_for(Span::secs(3));
    assert_serves(&mut d, 0, "GET old", "2");
}

#[test]
fn such_a_replica_joins_again_on_request() {
    let mut d = shard(with_replica);
    let replicaof = format!("REPLICAOF {} 6379", ip(0));
    for commands in [&["CONFIG SET lossless yes"][..], &["REPLICAOF NO ONE", &replicaof]] {
        assert_eq!(d.ask(1, "LOSSLESS FORGET"), "OK");
        assert_eq!(d.ask(0, "SET a 1"), "OK");
        assert_eq!(d.info(0, "lossless"), "degraded");
        for command in commands {
            assert_eq!(d.ask(1, command), "OK");
        }
        d.wait(0, "lossless", "ok");
        d.wait(1, "lossless_in_sync", "1");
    }
}

#[test]
fn a_restarted_primary_that_forgets_its_shard_recovers_from_its_replica() {
    for (restarts, loses_files) in [(1, false), (2, false), (1, true), (2, true)] {
        let mut d = shard(configured);
        d.world.run_for(Span::secs(2));
        WITNESSES[1..].iter().for_each(|server| d.world.kill(d.machines[*server]));
        if loses_files {
            d.world.kill(d.machines[0]);
            d.world.copy_disk(d.hosts[5], d.hosts[0]);
            d.restart(0);
        }
        for _ in u8::from(loses_files)..restarts {
            d.world.kill(d.machines[0]);
            d.restart(0);
            d.world.run_for(Span::secs(1));
        }
        d.world.run_for(Span::secs(5));
        assert_eq!(d.info(0, "lossless"), "blocked");
        for server in [1, 0] {
            assert_eq!(d.ask(server, "LOSSLESS FORGET"), "OK");
        }
        d.wait(1, "master_link_status", "up");
        assert_eq!([0, 1].map(|server| d.ask(server, "GET old")), ["1", "1"]);
    }
}

#[test]
fn a_replica_that_was_out_of_sync_when_the_mode_was_disabled_has_priority_zero_until_it_syncs() {
    let mut d = shard(with_replica);
    cut(&mut d, 0, &[1]);
    d.world.reset(d.hosts[0], d.hosts[1]);
    assert_eq!(d.ask(0, "SET new 1"), "OK");
    assert_eq!(d.ask(0, "CONFIG SET lossless no"), "OK");
    d.wait(1, "lossless", "off");
    assert_eq!(d.info(1, "slave_priority"), "0");
    d.world.heal_all();
    d.wait(1, "slave_priority", "100");
}

/// A shard in which server 5 is down, and has the files of `original` from before `INCR old`.
fn with_clone(original: usize, adjust: fn(&mut node::config::Config)) -> Deployment {
    let mut d = shard(adjust);
    d.world.kill(d.machines[5]);
    d.shut_down(original, "SHUTDOWN SAVE");
    d.world.copy_disk(d.hosts[original], d.hosts[5]);
    d.restart(original);
    d.wait(1, "master_link_status", "up");
    assert_serves(&mut d, 0, "INCR old", ":2");
    d.wait(0, "lossless", "ok");
    d
}

fn with_second_replica(config: &mut node::config::Config) {
    durable(config);
    if config.bind == ip(5).to_string() {
        config.replicaof = format!("{} 6379", ip(0));
    }
}

#[test]
fn a_replica_seeded_from_the_directory_of_another_server_is_a_new_copy() {
    for original in [0, 1] {
        let mut d = with_clone(original, with_second_replica);
        d.restart(5);
        d.wait(0, "lossless_copies", "3");
        assert_eq!(d.logged(5, &format!("The data files were written by {}", ip(original))), 1);
        d.shut_down(5, "SHUTDOWN");
        assert_eq!(d.ask(0, "INCR old"), ":3");
        d.world.kill(d.machines[0]);
        d.restart(5);
        assert_error(&mut d, 5, "REPLICAOF NO ONE", "not in the shard's in-sync set");
    }
}

#[test]
fn a_clone_of_the_primary_does_not_depose_it() {
    let mut d = with_clone(0, durable);
    let term = d.info(0, "lossless_term");
    d.restart(5);
    d.wait(5, "master_link_status", "up");
    assert_eq!((d.info(0, "lossless_term"), d.ask(5, "GET old")), (term, "2".into()));
}

#[test]
fn a_primary_that_was_shut_down_is_elected_at_another_address() {
    let mut d = shard(durable);
    d.shut_down(0, "SHUTDOWN");
    for server in [1, 5] {
        d.world.kill(d.machines[server]);
    }
    d.world.copy_disk(d.hosts[0], d.hosts[5]);
    d.restart(5);
    assert_serves(&mut d, 5, "INCR old", ":2");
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
fn an_old_snapshot_of_the_primary_is_not_elected_while_the_shard_is_down() {
    for (was_running, clone_restarts) in
        [(false, false), (false, true), (true, false), (true, true)]
    {
        let mut d = shard(durable);
        d.world.kill(d.machines[5]);
        if !was_running {
            d.shut_down(0, "SHUTDOWN");
        }
        d.world.copy_disk(d.hosts[0], d.hosts[5]);
        if !was_running {
            d.restart(0);
        }
        assert_serves(&mut d, 0, "INCR old", ":2");
        for server in [0, 1] {
            d.world.kill(d.machines[server]);
        }
        d.restart(5);
        if clone_restarts {
            d.wait(5, "lossless_witnesses_reachable", "3");
            d.shut_down(5, "SHUTDOWN");
            d.restart(5);
        }
        d.wait(5, "lossless", "lost");
        d.restart(0);
        d.restart(1);
        assert_serves(&mut d, 0, "GET old", "2");
        d.wait(5, "master_link_status", "up");
    }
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
    assert_serves(&mut d, 0, "GET old", "2");
}

#[test]
fn a_restarted_primary_deletes_expired_keys_only_after_its_election() {
    let mut d = shard(with_replica);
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
fn a_new_primary_founds_a_second_shard_only_on_request() {
    let mut d = Deployment::with(1, 6, |config| {
        configured(config);
        config.lossless.on |= config.bind == ip(5).to_string();
    });
    d.world.kill(d.machines[5]);
    d.wait(1, "lossless_in_sync", "1");
    d.world.kill(d.machines[0]);
    d.restart(5);
    d.world.run_for(Span::secs(5));
    assert_error(&mut d, 5, "SET new 1", "a shard that does not name this node");
    assert_eq!(d.ask(5, "LOSSLESS TAKEOVER"), "OK");
    assert_ne!(d.info(5, "lossless_shard"), d.info(1, "lossless_shard"));
}

#[test]
fn a_primary_keeps_its_copy_id_across_restarts_without_witnesses() {
    let mut d = shard(with_replica);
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
fn a_copied_directory_is_not_elected_even_if_the_shard_has_no_primary() {
    let mut d = with_clone(1, with_second_replica);
    d.world.kill(d.machines[0]);
    d.restart(5);
    d.world.run_for(Span::secs(3));
    assert_error(&mut d, 5, "REPLICAOF NO ONE", "not in the shard's in-sync set");
}

#[test]
fn a_primary_that_restarts_without_files_and_directives_learns_the_mode_from_its_replica() {
    let mut d = shard(with_replica);
    d.world.kill(d.machines[0]);
    d.world.copy_disk(d.hosts[5], d.hosts[0]);
    cut(&mut d, 0, &[1]);
    d.restart(0);
    d.wait(0, "loading", "0");
    assert_eq!(d.ask(0, "SET early 1"), "OK");
    d.world.heal_all();
    assert_serves(&mut d, 0, "GET old", "1");
    d.wait(0, "lossless", "ok");
    assert_eq!(d.logged(0, "dump-discarded-1.rdb"), 1);
}

#[test]
fn a_durable_copy_stays_in_sync_if_the_disk_fails_just_after_a_restart() {
    for delay in 0..30 {
        let mut d = Deployment::loaded(1, 5, |config| {
            (config.aof.on, config.aof.fsync) = (true, "always".into());
        });
        assert_eq!(d.ask(0, &enable(&WITNESSES)), "OK");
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
