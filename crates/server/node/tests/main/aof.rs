//! The append-only file across restarts, crashes and full disks.

use crate::deployment::{Deployment, ip, line};
use crate::replication::writer;
use config::Aof;
use machine::Span;
use std::cell::Cell;

thread_local! {
    /// Whether `appendonly` is in the configuration that a server starts with.
    static KEPT: Cell<bool> = const { Cell::new(false) };
}

#[test]
fn a_rewrite_that_was_never_finished_leaves_nothing_behind() {
    KEPT.set(false);
    let mut d = Deployment::with(1, 1, |config| config.aof.on = KEPT.get());
    d.ask(0, "SET dumped 1");
    assert_eq!(d.ask(0, "SAVE"), "OK");
    // The first base file is slow to write; concurrent writes go to the first incremental file.
    assert_eq!(d.ask(0, "CONFIG SET rdb-key-save-delay 60000000 appendonly yes"), "OK");
    d.world.run_for(Span::secs(1));
    d.ask(0, "SET lost 1");
    d.world.run_for(Span::secs(1));
    KEPT.set(true);
    d.restart(0);
    assert_eq!(d.ask(0, "DBSIZE"), ":1");
    d.restart(0);
    assert_eq!(d.ask(0, "DBSIZE"), ":1");
}

#[test]
fn an_aof_that_is_enabled_during_a_shutdown_is_completed() {
    for (shutdown, is_replica_stalled) in [("SHUTDOWN NOSAVE", true), ("SHUTDOWN SAVE", false)] {
        KEPT.set(false);
        let mut d = Deployment::with(1, 2, |config| config.aof.on = KEPT.get());
        if is_replica_stalled {
            d.attach(1, 0);
            d.world.pause(d.machines[1]);
        }
        d.ask(0, "MSET a 1 b 2");
        assert_eq!(d.ask(0, "CONFIG SET rdb-key-save-delay 8000000"), "OK");
        d.send(0, line(shutdown));
        d.world.run_for(Span::secs(1));
        assert_eq!(d.ask(0, "CONFIG SET appendonly yes"), "OK");
        let machine = d.machines[0];
        assert!(d.world.run_until(Span::secs(60), |world| !world.is_alive(machine)), "{shutdown}");
        assert_eq!(d.logged(0, "Background AOF rewrite finished successfully"), 1, "{shutdown}");
    }
}

#[test]
fn a_shutdown_completes_the_initial_aof_or_is_refused() {
    for is_disk_full in [false, true] {
        KEPT.set(false);
        let mut d = Deployment::with(1, 1, |config| config.aof.on = KEPT.get());
        d.ask(0, "MSET a 1 b 2");
        assert_eq!(d.ask(0, "CONFIG SET rdb-key-save-delay 1000000 appendonly yes"), "OK");
        if is_disk_full {
            d.world.fill_disk(d.hosts[0], true);
            assert!(d.ask(0, "SHUTDOWN NOSAVE").contains("Errors trying to SHUTDOWN"));
            d.world.fill_disk(d.hosts[0], false);
            d.wait(0, "aof_last_bgrewrite_status", "ok");
        }
        d.shut_down(0, "SHUTDOWN NOSAVE");
        KEPT.set(true);
        d.restart(0);
        assert_eq!(d.ask(0, "DBSIZE"), ":2");
    }
}

#[test]
fn a_replica_resyncs_partially_from_an_aof_with_timestamps() {
    for seed in 0..4 {
        let mut d = Deployment::with(seed, 2, |config| {
            if config.bind == ip(1).to_string() {
                config.replicaof = format!("{} 6379", ip(0));
                config.aof = Aof { on: true, timestamps: true, ..Aof::default() };
            }
        });
        d.wait(1, "master_link_status", "up");
        d.chatter(0, writer(seed));
        d.world.run_for(Span::secs(4));
        d.restart(1);
        d.wait(1, "master_link_status", "up");
        d.world.run_for(Span::millis(500));
        d.hush();
        d.assert_equal(1, 0);
        assert_eq!(d.count(0, "sync_partial_ok"), 1);
    }
}

#[test]
fn a_replica_restores_the_selected_database_from_its_aof() {
    let mut d = Deployment::with(1, 2, |config| {
        if config.bind == ip(1).to_string() {
            config.replicaof = format!("{} 6379", ip(0));
            config.aof.on = true;
        }
    });
    d.wait(1, "master_link_status", "up");
    d.ask_all(0, &["SET first 1", "SELECT 2", "SET second 1"]);
    d.world.run_for(Span::millis(100));
    d.restart(1);
    d.wait(1, "master_link_status", "up");
    d.ask(0, "SET third 1");
    d.assert_equal(1, 0);
    assert_eq!(d.count(0, "sync_partial_ok"), 1);
}

#[test]
fn appendfsync_always_loses_nothing_in_a_power_loss() {
    for seed in 0..8 {
        let mut d = Deployment::with(seed, 1, |config| {
            let fsync = String::from("always");
            config.aof = Aof { on: true, fsync, growth: 100, min_size: 20_000, ..Aof::default() };
        });
        d.chatter(0, writer(seed));
        d.world.run_for(Span::millis(2000 + seed * 131));
        d.hush();
        // Let short-lived keys expire before the comparison.
        d.world.run_for(Span::secs(4));
        let before = d.content(0);
        d.crash(0);
        assert_eq!(d.content(0), before);
    }
}

#[test]
fn on_a_full_disk_reads_of_unsynced_data_fail_at_once() {
    let mut d = Deployment::with(1, 1, |config| {
        config.aof = Aof { on: true, fsync: "always".into(), ..Aof::default() };
    });
    d.wait(0, "loading", "0");
    assert_eq!(d.ask(0, "SET old 1"), "OK");
    // There is room for the names of files, and for little else.
    d.world.fill_disk_after(d.hosts[0], 10);
    assert_eq!(d.try_ask(0, line("SET new 1")), None, "its outcome is unknown");
    const WHY: &str = "-MISCONF Errors writing to the AOF file: No space left on device";
    assert!(d.ask(0, "EVAL redis.call('set','old',2) 0").starts_with(WHY));
    for (words, reply) in [("GET old", "1"), ("GET new", WHY), ("DBSIZE", WHY), ("SET old 2", WHY)]
    {
        let said = d.ask(0, words);
        assert!(said.starts_with(reply), "{words}: {said}");
    }
    // However often the rewrite is retried, it creates only one incremental file.
    d.world.run_for(Span::secs(600));
    let part = |number| format!("appendonlydir/appendonly.aof.{number}.incr.aof");
    let there = (1..1000).filter(|number| d.world.file(d.hosts[0], &part(*number)).is_some());
    assert!(there.count() <= 2);
    d.world.fill_disk(d.hosts[0], false);
    d.wait(0, "aof_last_write_status", "ok");
    assert_eq!([d.ask(0, "GET new"), d.ask(0, "DBSIZE")], ["1", ":2"]);
}

#[test]
fn writes_after_a_full_resync_are_not_appended_to_the_old_aof() {
    let mut d = Deployment::with(1, 2, |config| config.aof.on = true);
    for (server, words) in [(0, "SET theirs 1"), (1, "SET ours 1")] {
        d.wait(server, "loading", "0");
        assert_eq!(d.ask(server, words), "OK");
    }
    // A scheduled rewrite has to wait for a save. Meanwhile a full sync arrives.
    d.ask_all(1, &["CONFIG SET rdb-key-save-delay 60000000", "BGREWRITEAOF", "BGSAVE"]);
    d.attach(1, 0);
    d.ask(0, "SET more 1");
    d.world.run_for(Span::secs(2));
    d.restart(1);
    d.attach(1, 0);
    d.assert_equal(1, 0);
}

#[test]
fn a_rewrite_never_writes_to_a_base() {
    for seed in 0..8 {
        let mut d = Deployment::with(seed, 3, |config| {
            config.aof.on = config.bind == ip(0).to_string();
        });
        d.wait(0, "loading", "0");
        d.attach(1, 0);
        d.attach(2, 0);
        d.ask(0, "CONFIG SET rdb-key-save-delay 1000000 appendfsync always");
        d.ask(0, "INCR counter");
        d.ask(0, "BGREWRITEAOF");
        d.world.run_for(Span::millis(200));
        // This rewrites the list of replicas, in the directory that also held the temporary files.
        d.ask(2, "REPLICAOF NO ONE");
        d.wait(0, "aof_rewrite_in_progress", "0");
        // The power loss may bring back directory entries from that moment.
        d.crash(0);
        d.ask(0, "CONFIG SET rdb-key-save-delay 1000000 appendfsync always");
        d.ask(0, "INCR counter");
        d.ask(0, "BGREWRITEAOF");
        d.world.run_for(Span::millis(900));
        d.crash(0);
        assert_eq!(d.ask(0, "GET counter"), "2", "with seed {seed}");
    }
}
