//! A primary that an operator or a script makes a replica saves the writes that it discards.

use crate::deployment::Deployment;
use machine::Span;

/// Promotes the replica of a pair, and then writes `key` to the old primary only.
fn split(d: &mut Deployment, key: &str) {
    assert_eq!(d.ask(1, "REPLICAOF NO ONE"), "OK");
    assert_eq!(d.ask(0, &format!("SET {key} 1")), "OK");
}

fn saved_files(d: &Deployment, server: usize) -> Vec<String> {
    let mut paths = d.world.files_in(d.hosts[server], "");
    paths.retain(|path| path.starts_with("dump-") || path.starts_with("temp-"));
    paths
}

#[test]
fn the_last_three_sets_of_discarded_writes_are_kept() {
    let mut d = Deployment::pair(1, |_| {});
    for round in 0..5 {
        let key = format!("unreplicated{round}");
        split(&mut d, &key);
        d.attach(0, 1);
        assert_eq!(d.ask(0, &format!("EXISTS {key}")), ":0");
        let file = d.world.file(d.hosts[0], "dump-discarded-1.rdb").expect("a file");
        assert!(String::from_utf8_lossy(file).contains(&key));
        assert_eq!(d.ask(1, "FAILOVER"), "OK");
        d.wait(0, "role", "master");
        d.wait(1, "master_link_status", "up");
    }
    assert_eq!([saved_files(&d, 0).len(), saved_files(&d, 1).len()], [3, 0]);
}

#[test]
fn the_resync_waits_for_a_slow_save_however_it_loads_the_snapshot() {
    for (mode, snapshots) in [("disabled", 1), ("swapdb", 1), ("flushdb", 2)] {
        let mut d = Deployment::pair(1, |_| {});
        d.ask(0, &format!("CONFIG SET repl-diskless-load {mode} rdb-key-save-delay 2000000"));
        split(&mut d, "unreplicated");
        d.attach(0, 1);
        let file = d.world.file(d.hosts[0], "dump-discarded-1.rdb").expect("a file");
        assert!(String::from_utf8_lossy(file).contains("unreplicated"), "{mode}");
        assert_eq!(d.count(1, "sync_full"), snapshots, "{mode}");
    }
}

#[test]
fn a_primary_that_has_restarted_in_between_saves_them_too() {
    let mut d = Deployment::pair(1, |config| config.aof.on = true);
    split(&mut d, "unreplicated");
    d.restart(0);
    d.world.run_for(Span::secs(5));
    d.attach(0, 1);
    assert_eq!(saved_files(&d, 0), ["dump-discarded-1.rdb"]);
}

#[test]
fn a_full_disk_does_not_stop_the_resync() {
    let mut d = Deployment::pair(1, |config| {
        config.repl.diskless_load = "swapdb".into();
        config.save = "3600 1".into();
    });
    split(&mut d, "unreplicated");
    d.world.fill_disk(d.hosts[0], true);
    d.attach(0, 1);
    assert_eq!(d.logged(0, "Continuing without this copy"), 1);
    assert!(saved_files(&d, 0).is_empty());
    assert_eq!(d.ask_all(0, &["REPLICAOF NO ONE", "SET later 1"]), "OK");
}

#[test]
fn a_primary_that_has_lost_no_write_saves_nothing() {
    let mut d = Deployment::pair(1, |_| {});
    d.ask(0, "SET replicated 1");
    d.world.run_for(Span::secs(1));
    d.world.cut(d.hosts[0], d.hosts[1]);
    // A message is not data, but it rules out a partial resync.
    d.ask(0, "PUBLISH news hello");
    d.ask(1, "REPLICAOF NO ONE");
    d.world.heal_all();
    d.attach(0, 1);
    assert_eq!(d.count(1, "sync_full"), 1);
    assert!(saved_files(&d, 0).is_empty());
}

#[test]
fn a_server_that_has_never_replicated_is_overwritten_as_in_redis() {
    let mut d = Deployment::with_aof(1, 2);
    d.ask(0, "SET unrelated 1");
    d.attach(0, 1);
    assert!(saved_files(&d, 0).is_empty());
}
