//! The restart policy outside a cluster: whose data counts after a primary has restarted.

use crate::deployment::{Deployment, ip, line, with_replica};
use config::{Config, Repl};
use machine::Span;

const RECORD: &str = "replicas-6379.conf";

/// Snapshots start after the default delay, which must not delay any decision.
fn default_delay(config: &mut Config) {
    config.repl = Repl::default();
}

fn with_aof(config: &mut Config) {
    config.aof.on = true;
}

/// Server 0 with a key, and all others as its replicas.
fn deployment(count: usize, adjust: fn(&mut Config)) -> Deployment {
    let mut d = Deployment::loaded(1, count, adjust);
    (1..count).for_each(|replica| d.attach(replica, 0));
    replicate(&mut d, "SET old 1", count - 1);
    d
}

/// A write that so many replicas have acknowledged.
fn replicate(d: &mut Deployment, command: &str, replicas: usize) {
    assert_eq!(d.ask(0, command), "OK");
    assert_eq!(d.ask(0, &format!("WAIT {replicas} 5000")), format!(":{replicas}"));
}

/// Saves a backup, and then writes a key that it lacks.
fn backup(d: &mut Deployment, replicas: usize) -> Vec<u8> {
    assert_eq!(d.ask(0, "SAVE"), "OK");
    let backup = d.world.file(d.hosts[0], "dump.rdb").expect("a dump").to_vec();
    replicate(d, "SET new 1", replicas);
    backup
}

fn put_backup(d: &mut Deployment, backup: &[u8]) {
    for name in ["manifest", "1.base.rdb", "1.incr.aof"] {
        d.world.remove_file(d.hosts[0], &format!("appendonlydir/appendonly.aof.{name}"));
    }
    d.world.write_file(d.hosts[0], "dump.rdb", backup);
}

fn kill_and_wipe(d: &mut Deployment) {
    d.world.kill(d.machines[0]);
    d.world.remove_file(d.hosts[0], "dump.rdb");
    d.world.remove_file(d.hosts[0], RECORD);
}

/// The content of the file that server 0 last logged as kept.
fn kept_file(d: &Deployment) -> Vec<u8> {
    let mut lines = d.world.transcript().iter().rev().filter(|entry| entry.host == "s0");
    let entry = lines.find(|entry| entry.text.contains("Kept ")).expect("a file was kept");
    let name = entry.text.split('\'').nth(1).expect("its name");
    d.world.file(d.hosts[0], name).expect("the logged file exists").to_vec()
}

fn contains(file: &[u8], key: &str) -> bool {
    file.windows(key.len()).any(|window| window == key.as_bytes())
}

/// A primary that serves an old dump, and a replica that refuses it.
fn refused() -> Deployment {
    let mut d = deployment(2, default_delay);
    backup(&mut d, 1);
    d.world.cut(d.hosts[0], d.hosts[1]);
    d.restart(0);
    d.world.heal_all();
    d.wait(1, "master_refused", "behind");
    d
}

#[test]
fn flushall_reaches_a_replica_that_was_away_beyond_the_backlog() {
    let mut d = deployment(2, |_| {});
    d.world.cut(d.hosts[0], d.hosts[1]);
    d.wait(0, "connected_slaves", "0");
    d.ask(0, &format!("SET large {}", "l".repeat(200_000)));
    assert_eq!(d.ask(0, "FLUSHALL"), "OK");
    d.world.heal_all();
    d.assert_equal(1, 0);
    assert_eq!((d.ask(1, "DBSIZE").as_str(), d.count(0, "sync_full")), (":0", 2));
}

#[test]
fn replicas_follow_a_primary_that_took_another_servers_data() {
    let mut d = Deployment::new(1, 3);
    d.attach(1, 0);
    replicate(&mut d, &format!("SET old {}", "o".repeat(1000)), 1);
    d.ask(2, "SET imported 1");
    d.world.cut(d.hosts[0], d.hosts[1]);
    d.attach(0, 2);
    assert_eq!(d.ask(0, "REPLICAOF NO ONE"), "OK");
    d.world.heal_all();
    d.assert_equal(1, 0);
    assert_eq!(d.ask(1, "KEYS *"), "imported");
}

#[test]
fn files_replaced_after_any_clean_shutdown_are_a_restore() {
    for adjust in [default_delay, with_aof] {
        for shutdown in ["SHUTDOWN", "SHUTDOWN NOSAVE", "SHUTDOWN SAVE"] {
            let mut d = deployment(3, adjust);
            let backup = backup(&mut d, 2);
            d.shut_down(0, shutdown);
            put_backup(&mut d, &backup);
            d.restart(0);
            assert_eq!(d.info(0, "startup_data"), "restored", "{shutdown}");
            (1..3).for_each(|replica| d.assert_equal(replica, 0));
            assert_eq!(d.ask(1, "KEYS *"), "old", "{shutdown}");
            assert_eq!(d.world.file(d.hosts[0], "dump.rdb"), Some(&backup[..]));
        }
    }
}

#[test]
fn after_a_crash_removing_the_record_makes_a_restore() {
    let mut d = deployment(2, with_aof);
    let backup = backup(&mut d, 1);
    d.world.kill(d.machines[0]);
    put_backup(&mut d, &backup);
    d.world.remove_file(d.hosts[0], RECORD);
    d.restart(0);
    d.assert_equal(1, 0);
    assert_eq!(d.ask(1, "KEYS *"), "old");
}

#[test]
fn a_restore_survives_a_crash_before_the_replicas_have_resynced() {
    let mut d = deployment(2, default_delay);
    let backup = backup(&mut d, 1);
    d.shut_down(0, "SHUTDOWN NOSAVE");
    put_backup(&mut d, &backup);
    d.restart(0);
    d.restart(0);
    d.assert_equal(1, 0);
    assert_eq!(d.ask(1, "KEYS *"), "old");
}

#[test]
fn untouched_or_missing_files_are_no_restore() {
    for remove in [false, true] {
        let mut d = deployment(2, |_| {});
        backup(&mut d, 1);
        d.shut_down(0, "SHUTDOWN NOSAVE");
        if remove {
            d.world.remove_file(d.hosts[0], "dump.rdb");
        }
        d.restart(0);
        assert_eq!(d.info(0, "startup_data"), if remove { "missing" } else { "incomplete" });
        assert_eq!(d.ask(0, "GET new"), "1");
    }
}

#[test]
fn a_recovery_keeps_the_operators_dump_and_not_the_servers_own() {
    let mut d = deployment(2, |_| {});
    let backup = backup(&mut d, 1);
    // The restart record, which says whose dump it is, is written after the reply to SAVE.
    d.world.run_for(Span::millis(100));
    d.restart(0);
    assert_eq!(d.logged(0, "Kept "), 0);
    d.world.kill(d.machines[0]);
    put_backup(&mut d, &backup);
    d.restart(0);
    assert_eq!(d.ask(0, "GET new"), "1");
    assert_eq!(d.ask(0, "SAVE"), "OK");
    assert_eq!(kept_file(&d), backup);
}

#[test]
fn a_restored_primary_that_was_replaced_keeps_the_backup() {
    let mut d = deployment(2, |_| {});
    let backup = backup(&mut d, 1);
    d.shut_down(0, "SHUTDOWN NOSAVE");
    assert_eq!(d.ask(1, "REPLICAOF NO ONE"), "OK");
    put_backup(&mut d, &backup);
    d.restart(0);
    d.attach(0, 1);
    assert_eq!(d.ask(0, "GET new"), "1");
    assert_eq!(kept_file(&d), backup);
}

#[test]
fn a_recovery_keeps_the_data_of_the_operators_aof() {
    let mut d = deployment(2, with_aof);
    let names = ["manifest", "1.base.rdb", "1.incr.aof"];
    let paths = names.map(|name| format!("appendonlydir/appendonly.aof.{name}"));
    let copy = paths.clone().map(|path| d.world.file(d.hosts[0], &path).expect("a file").to_vec());
    replicate(&mut d, "RENAME old renamed", 1);
    d.world.kill(d.machines[0]);
    paths.iter().zip(copy).for_each(|(path, data)| d.world.write_file(d.hosts[0], path, &data));
    d.restart(0);
    assert_eq!(d.ask(0, "KEYS *"), "renamed");
    let kept = kept_file(&d);
    assert!(contains(&kept, "old") && !contains(&kept, "renamed"));
}

#[test]
fn a_primary_in_an_empty_directory_recovers_and_saves_what_it_accepted() {
    let mut d = deployment(3, default_delay);
    kill_and_wipe(&mut d);
    d.world.run_for(Span::secs(2));
    d.world.pause(d.machines[1]);
    d.world.pause(d.machines[2]);
    d.restart(0);
    assert_eq!(d.ask(0, "SET accepted 1"), "OK");
    d.world.resume(d.machines[1]);
    d.world.run_for(Span::millis(1100));
    assert!(d.ask(0, "SET rejected 1").starts_with("-LOADING"), "it knows from the handshake");
    d.world.resume(d.machines[2]);
    d.wait(0, "loading", "0");
    assert_eq!(d.ask(0, "KEYS *"), "old");
    assert!(contains(&kept_file(&d), "accepted"));
    assert_eq!(d.ask(0, "CONFIG SET min-replicas-to-write 1"), "OK");
    (1..3).for_each(|replica| d.assert_equal(replica, 0));
    assert_eq!(d.ask(0, "SET later 1"), "OK");
}

#[test]
fn a_new_replica_that_received_the_discarded_writes_resyncs() {
    let mut d = Deployment::new(1, 3);
    d.attach(1, 0);
    replicate(&mut d, "SET old 1", 1);
    d.world.pause(d.machines[1]);
    kill_and_wipe(&mut d);
    d.restart(0);
    d.attach(2, 0);
    replicate(&mut d, &format!("SET accepted {}", "a".repeat(1000)), 1);
    d.world.resume(d.machines[1]);
    d.wait(0, "loading", "1");
    d.wait(0, "loading", "0");
    d.assert_equal(2, 0);
    assert_eq!(d.ask(2, "KEYS *"), "old");
}

#[test]
fn a_failed_copy_is_reported_and_the_replica_keeps_its_data() {
    let mut d = deployment(2, |_| {});
    assert_eq!(d.ask(1, "CONFIG SET requirepass other"), "OK");
    assert_eq!(d.ask(1, "AUTH other"), "OK");
    d.restart(0);
    assert_eq!(d.info(0, "startup_recovery"), "failed");
    d.wait(1, "master_refused", "empty");
    assert_eq!(d.ask(1, "GET old"), "1");
    d.attach(1, 0);
    d.wait(0, "startup_recovery", "done");
}

#[test]
fn only_three_files_of_discarded_writes_are_kept() {
    let mut d = deployment(2, |_| {});
    for round in 0..4 {
        d.world.pause(d.machines[1]);
        kill_and_wipe(&mut d);
        d.restart(0);
        assert_eq!(d.ask(0, &format!("SET round{round} 1")), "OK");
        d.world.resume(d.machines[1]);
        d.wait(0, "loading", "1");
        d.wait(0, "connected_slaves", "1");
    }
    let file = |number| d.world.file(d.hosts[0], &format!("dump-discarded-{number}.rdb"));
    assert!(
        (1..=3).all(|n| file(n).is_some_and(|data| contains(data, &format!("round{}", 4 - n))))
    );
    assert_eq!((file(0), file(4)), (None, None));
}

#[test]
fn an_aof_created_in_an_empty_directory_is_no_restore() {
    let mut d = deployment(2, with_aof);
    d.world.pause(d.machines[1]);
    kill_and_wipe(&mut d);
    put_backup(&mut d, b"");
    d.world.remove_file(d.hosts[0], "dump.rdb");
    d.restart(0);
    d.restart(0);
    d.world.resume(d.machines[1]);
    d.wait(0, "connected_slaves", "1");
    assert_eq!(d.ask(0, "GET old"), "1");
}

#[test]
fn a_replica_that_restarted_from_its_file_is_still_a_source() {
    let mut d = Deployment::with(1, 2, with_replica);
    d.wait(1, "master_link_status", "up");
    replicate(&mut d, "SET old 1", 1);
    d.world.run_for(Span::secs(1));
    d.shut_down(1, "SHUTDOWN SAVE");
    kill_and_wipe(&mut d);
    d.restart(0);
    d.restart(1);
    d.wait(1, "master_link_status", "up");
    assert_eq!(d.ask(0, "GET old"), "1");
}

#[test]
fn a_new_replica_gives_an_empty_primary_nothing() {
    let mut d = deployment(3, |_| {});
    d.world.kill(d.machines[2]);
    d.world.remove_file(d.hosts[2], "dump.rdb");
    d.world.remove_file(d.hosts[2], RECORD);
    d.restart(2);
    d.attach(1, 2);
    assert_eq!([1, 2].map(|server| d.ask(server, "DBSIZE")), [":0", ":0"]);
}

#[test]
fn a_replica_that_accepts_an_empty_primary_is_no_source() {
    for wipe in [false, true] {
        let mut d = deployment(2, |config| config.replica.accept_empty_primary = true);
        if wipe {
            kill_and_wipe(&mut d);
        }
        d.restart(0);
        d.assert_equal(1, 0);
        assert_eq!((d.ask(1, "DBSIZE").as_str(), d.logged(0, "Waiting up to")), (":0", 0));
    }
}

#[test]
fn a_clean_shutdown_with_a_complete_aof_waits_for_no_replica() {
    let mut d = deployment(2, with_aof);
    d.shut_down(0, "SHUTDOWN");
    d.world.kill(d.machines[1]);
    let stopped = d.world.time();
    d.restart(0);
    assert_eq!(d.ask(0, "INCR old"), ":2");
    assert!(d.world.time() - stopped < Span::millis(500).0);
    assert_eq!(d.info(0, "startup_data"), "clean");
}

#[test]
fn a_full_disk_does_not_make_a_crash_look_clean() {
    let mut d = deployment(2, |_| {});
    d.shut_down(0, "SHUTDOWN SAVE");
    d.world.fill_disk(d.hosts[0], true);
    d.restart(0);
    d.wait(0, "connected_slaves", "1");
    replicate(&mut d, "SET new 1", 1);
    d.restart(0);
    assert_eq!(d.ask(0, "GET new"), "1");
}

#[test]
fn the_best_replica_is_waited_for_although_it_was_disconnected() {
    let mut d = deployment(3, |config| config.repl_timeout = 2);
    d.world.cut(d.hosts[0], d.hosts[1]);
    d.wait(0, "connected_slaves", "1");
    replicate(&mut d, "SET new 1", 1);
    d.world.cut(d.hosts[0], d.hosts[2]);
    d.wait(0, "connected_slaves", "0");
    d.world.run_for(Span::secs(1));
    d.world.kill(d.machines[0]);
    d.world.heal(d.hosts[0], d.hosts[1]);
    d.world.restart(d.machines[0]);
    assert!(d.world.run_until(Span::secs(2), |world| {
        world.transcript().last().is_some_and(|entry| entry.text.contains("is at offset"))
    }));
    d.world.run_for(Span::millis(200));
    d.world.heal_all();
    d.try_ask(0, line("PING"));
    d.wait(0, "loading", "0");
    assert_eq!(d.ask(0, "GET new"), "1");
}

/// Sentinels undo the promotion unless the operator has removed the primary from them.
#[test]
fn a_late_replica_that_is_promoted_and_pointed_back_saves_its_data() {
    let mut d = refused();
    assert_eq!(d.ask(1, "REPLICAOF NO ONE"), "OK");
    d.attach(1, 0);
    assert_eq!(d.ask(1, "GET new"), "(null)");
    let saved = d.world.file(d.hosts[1], "dump-discarded-1.rdb").expect("a copy of the data");
    assert!(contains(saved, "new"));
}

#[test]
fn a_late_replica_refuses_and_both_ends_report_the_ways_out() {
    let mut d = refused();
    let listed = format!("ip={},port=6379,reason=behind", ip(1));
    assert_eq!(d.info(0, "refusing_replica0"), listed);
    for (server, field) in [(0, "refusing_replicas_hint"), (1, "master_refused_hint")] {
        assert!(d.info(server, field).contains("REPLICAOF NO ONE"));
        assert!(d.logged(server, "REPLICAOF NO ONE") > 0);
    }
    assert_eq!((d.count(0, "sync_full"), d.ask(0, "GET new").as_str()), (0, "(null)"));
    // A restart of the primary decides nothing.
    d.shut_down(0, "SHUTDOWN SAVE");
    d.restart(0);
    d.wait(0, "refusing_replicas", "1");
    assert_eq!(d.ask(1, "GET new"), "1");
    d.attach(1, 0);
    assert_eq!(d.info(0, "refusing_replicas"), "");
    d.assert_equal(1, 0);
}

#[test]
fn flushall_ends_a_refusal() {
    let mut d = refused();
    assert_eq!(d.ask(0, "FLUSHALL"), "OK");
    d.assert_equal(1, 0);
    assert_eq!(d.info(1, "master_refused"), "");
}

/// Makes the replica fail in the middle of a transaction.
fn diverge(d: &mut Deployment) {
    assert_eq!(d.ask(0, "DEL clash").len(), 2);
    assert_eq!(d.ask(0, "WAIT 1 5000"), ":1");
    assert_eq!(d.ask(1, "CONFIG SET replica-read-only no"), "OK");
    assert_eq!(d.ask(1, "LPUSH clash x"), ":1");
    assert_eq!(d.ask(1, "CONFIG SET replica-read-only yes"), "OK");
    d.ask_all(0, &["MULTI", "INCR half", "INCR clash", "EXEC"]);
    d.wait(1, "master_diverged", "1");
}

#[test]
fn a_diverged_replica_reports_it_rejects_reads_and_resyncs_with_backoff() {
    let mut d = deployment(2, |config| config.repl.diskless_delay = 1);
    for round in 0..4 {
        diverge(&mut d);
        let diverged = d.world.time();
        assert_eq!(d.info(1, "master_link_status"), "down");
        assert!(d.count(1, "slave_repl_offset") < d.count(0, "master_repl_offset"));
        assert!(d.ask(1, "GET half").starts_with("-MASTERDOWN This replica has diverged"));
        d.wait(1, "master_diverged", "");
        let seconds = (d.world.time() - diverged + Span::millis(100).0) / Span::secs(1).0;
        assert_eq!(seconds, 1 + [0, 1, 2, 4][round]);
        assert_eq!(d.content(1), d.content(0));
    }
}

#[test]
fn a_writable_replica_keeps_a_write_that_makes_a_command_of_its_primary_fail() {
    let mut d = deployment(2, |config| config.replica.read_only = false);
    assert_eq!(d.ask(1, "SET clash text"), "OK");
    assert_eq!(d.ask(0, "INCR clash"), ":1");
    d.world.run_for(Span::secs(10));
    assert_eq!(d.ask(1, "GET clash"), "text");
    assert_eq!(d.logged(1, "== CRITICAL =="), 1);
}

#[test]
fn a_write_that_a_recovery_has_discarded_is_not_confirmed() {
    for command in ["WAIT 1 0", "WAITAOF 1 0 0"] {
        let mut d = deployment(2, with_aof);
        d.world.pause(d.machines[1]);
        kill_and_wipe(&mut d);
        d.world.remove_directory(d.hosts[0], "appendonlydir");
        d.restart(0);
        assert_eq!(d.ask(0, "SET new 1"), "OK");
        d.world.resume(d.machines[1]);
        d.wait(0, "connected_slaves", "1");
        // Neither a later write nor a second attempt hides the loss.
        assert_eq!([d.ask(0, "GET new"), d.ask(0, "SET later 1")], ["(null)", "OK"]);
        (0..2).for_each(|_| assert!(d.ask(0, command).starts_with("-ERR Cannot confirm")));
        replicate(&mut d, "SET later 2", 1);
    }
}

#[test]
fn a_connection_that_has_waited_for_its_writes_can_wait_again_after_a_full_resync() {
    let mut d = deployment(3, |_| {});
    assert_eq!(d.ask(2, "REPLICAOF NO ONE"), "OK");
    replicate(&mut d, "SET new 1", 1);
    d.attach(0, 2);
    assert_eq!(d.ask(0, "REPLICAOF NO ONE"), "OK");
    assert!(d.ask(0, "WAIT 1 0").starts_with("-ERR Cannot confirm"));
    d.attach(0, 2);
    assert_eq!(d.ask(0, "REPLICAOF NO ONE"), "OK");
    replicate(&mut d, "SET new 2", 1);
}

#[test]
fn a_copied_directory_is_no_restore() {
    let cases: [(fn(&mut Config), _, _); 3] = [
        (with_aof, "SHUTDOWN", "clean"),
        (|_| {}, "SHUTDOWN SAVE", "clean"),
        (|_| {}, "SHUTDOWN NOSAVE", "incomplete"),
    ];
    for (adjust, shutdown, expected) in cases {
        let mut d = deployment(2, adjust);
        backup(&mut d, 1);
        assert_eq!(d.ask(0, "PUBLISH news 1"), ":0");
        d.shut_down(0, shutdown);
        d.world.copy_directory(d.hosts[0]);
        d.restart(0);
        assert_eq!([d.info(0, "startup_data"), d.ask(0, "GET new")], [expected, "1"]);
    }
}

#[test]
fn a_backup_in_a_copied_directory_is_a_restore() {
    let mut d = deployment(2, |_| {});
    let backup = backup(&mut d, 1);
    d.shut_down(0, "SHUTDOWN SAVE");
    d.world.copy_directory(d.hosts[0]);
    put_backup(&mut d, &backup);
    d.restart(0);
    assert_eq!([d.info(0, "startup_data"), d.ask(0, "GET new")], ["restored", "(null)"]);
}
