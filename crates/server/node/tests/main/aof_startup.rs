//! What a server does with an AOF that it cannot simply continue.

use crate::deployment::{Deployment, line};
use config::Aof;
use machine::Span;

const MANIFEST: &str = "appendonlydir/appendonly.aof.manifest";
const INCREMENT: &str = "appendonlydir/appendonly.aof.1.incr.aof";
/// Later releases have to recognise this name.
const MARKER: &str = "appendonlydir/appendonly.aof.fsync-pending";

fn server(seed: u64) -> Deployment {
    let mut d = Deployment::loaded(seed, 1, |config| {
        config.aof = Aof { on: true, fsync: "always".into(), ..Aof::default() };
    });
    assert_eq!(d.ask(0, "SET first 1"), "OK");
    d
}

/// Writes with a healthy disk, and checks that a power failure loses nothing.
fn assert_durable(d: &mut Deployment) {
    d.wait(0, "loading", "0");
    d.wait(0, "aof_last_write_status", "ok");
    assert_eq!(d.ask(0, "SET last 1"), "OK");
    assert!(d.world.file(d.hosts[0], MARKER).is_none());
    d.crash(0);
    assert_eq!(d.ask(0, "MGET first last"), "1 1");
}

#[test]
fn a_file_whose_fsync_has_failed_is_not_continued_after_a_restart() {
    for seed in 0..4 {
        let mut d = server(seed);
        d.world.fail_disk(d.hosts[0], true);
        assert_eq!(d.try_ask(0, line("SET unknown 1")), None);
        d.world.run_for(Span::millis(100));
        d.world.kill(d.machines[0]);
        d.world.fail_disk(d.hosts[0], false);
        d.restart(0);
        assert_durable(&mut d);
    }
}

#[test]
fn an_fsync_that_fails_at_startup_or_shutdown_is_remembered_too() {
    for is_shutdown in [false, true] {
        let mut d = server(1);
        d.ask_all(0, &["CONFIG SET appendfsync no", "SET unsynced 1"]);
        d.world.fail_disk(d.hosts[0], true);
        if is_shutdown {
            d.shut_down(0, "SHUTDOWN");
        } else {
            d.restart(0);
            d.world.run_for(Span::secs(1));
            d.world.kill(d.machines[0]);
        }
        d.world.fail_disk(d.hosts[0], false);
        d.restart(0);
        assert_durable(&mut d);
    }
}

#[test]
fn an_fsync_that_fails_in_a_shutdown_during_the_loading_is_remembered() {
    let mut d = Deployment::loaded(1, 1, |config| {
        config.aof = Aof { on: true, fsync: "always".into(), ..Aof::default() };
        config.rdb.key_load_delay = 1_000_000;
    });
    // Only the keys of a base are loaded slowly.
    d.ask(0, "CONFIG SET rdbcompression no");
    for key in 0..10 {
        d.ask(0, &format!("SET {key} {}", "x".repeat(2000)));
    }
    d.ask_all(0, &["SET first 1", "BGREWRITEAOF"]);
    d.world.run_for(Span::secs(1));
    d.ask_all(0, &["CONFIG SET appendfsync no", "SET unsynced 1"]);
    d.world.kill(d.machines[0]);
    d.world.fail_disk(d.hosts[0], true);
    d.start_again(0);
    d.world.run_for(Span::millis(100));
    d.sent(0, "SHUTDOWN");
    assert_eq!(d.world.exit_status(d.machines[0]), Some(0));
    assert_eq!(d.logged(0, "DB loaded from"), 0);
    d.world.fail_disk(d.hosts[0], false);
    d.restart(0);
    assert_durable(&mut d);
}

#[test]
fn the_last_fsync_of_an_aof_that_is_turned_off_is_remembered_too() {
    let mut d = server(1);
    d.ask_all(0, &["CONFIG SET appendfsync no", "SET unsynced 1"]);
    d.world.fail_disk(d.hosts[0], true);
    d.ask(0, "CONFIG SET appendonly no");
    d.world.run_for(Span::millis(100));
    d.world.fail_disk(d.hosts[0], false);
    d.restart(0);
    assert_durable(&mut d);
}

#[test]
fn a_process_that_dies_before_it_sees_its_fsync_fail_loses_nothing() {
    for has_record in [false, true] {
        let mut d = server(1);
        if has_record {
            // A replica has a restart record, which describes a clean shutdown afterwards.
            d.ask_all(0, &["REPLICAOF 10.9.9.9 1", "REPLICAOF NO ONE"]);
            d.shut_down(0, "SHUTDOWN");
            d.restart(0);
            d.wait(0, "loading", "0");
        }
        d.ask_all(0, &["CONFIG SET appendfsync no", "SET unsynced 1"]);
        d.world.kill(d.machines[0]);
        d.world.fail_writeback(d.hosts[0], INCREMENT);
        d.restart(0);
        assert_durable(&mut d);
        assert_eq!(d.ask(0, "GET unsynced"), "1");
        assert_eq!(d.logged(0, "AOF rewrite"), 0);
    }
}

#[test]
fn a_copied_base_whose_first_fsync_fails_is_not_trusted_by_the_next_process() {
    let mut d = server(1);
    d.ask(0, "BGREWRITEAOF");
    d.world.run_for(Span::secs(1));
    d.world.kill(d.machines[0]);
    d.world.replace_by_unsynced_copy(d.hosts[0], "appendonlydir/appendonly.aof.2.base.rdb");
    d.world.fail_disk(d.hosts[0], true);
    d.start_again(0);
    d.world.run_for(Span::secs(1));
    d.world.kill(d.machines[0]);
    assert!(d.world.file(d.hosts[0], MARKER).is_some());
    d.world.fail_disk(d.hosts[0], false);
    d.restart(0);
    assert_durable(&mut d);
}

#[test]
fn a_missing_manifest_is_rebuilt_if_the_files_leave_no_doubt() {
    for rewrites in 0..2 {
        let mut d = server(1);
        for _ in 0..rewrites {
            d.ask(0, "BGREWRITEAOF");
            d.world.run_for(Span::secs(1));
        }
        d.world.remove_file(d.hosts[0], MANIFEST);
        d.restart(0);
        assert_durable(&mut d);
        assert_eq!(d.logged(0, "rebuilding it"), 1);
    }
}

#[test]
fn otherwise_a_server_without_its_manifest_does_not_start() {
    for lost in [None, Some("appendonlydir/appendonly.aof.1.base.rdb")] {
        let mut d = server(1);
        // An unfinished rewrite leaves a second incremental file.
        d.ask_all(0, &["CONFIG SET rdb-key-save-delay 60000000", "BGREWRITEAOF"]);
        d.world.run_for(Span::secs(1));
        d.ask(0, "SET second 1");
        d.world.kill(d.machines[0]);
        for path in lost.into_iter().chain([MANIFEST]) {
            d.world.remove_file(d.hosts[0], path);
        }
        d.start_again(0);
        d.world.run_for(Span::secs(1));
        assert_eq!(d.world.exit_status(d.machines[0]), Some(1));
        assert_eq!(d.logged(0, "The manifest is missing"), 1);
    }
}
