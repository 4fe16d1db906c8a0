//! Locations in which files have been added, damaged or deleted.

use super::SourceAndTarget;
use crate::support::backup::{at, backup, location, metric, restore, wait_for_archive};
use std::fs;
use testkit::files;
use testkit::{Process, ports, tree, wait_until};

#[test]
fn other_files_are_neither_deleted_nor_in_the_way() {
    let pair = SourceAndTarget::new();
    let mut follower = pair.follow(&["--snapshot-every", "1s", "--keep", "1s"]);
    let own = files(&pair.dir.file("backups/manifests"));
    let id = own[0].file_stem().expect("a name").to_string_lossy();
    let others = [
        "snapshots/2026-12-24-manual.rdb",
        "snapshots/2020/shard-0.rdb.gz",
        &format!("snapshots/{id}/notes.txt"),
        "manifests/2020-notes.json",
        "manifests/zones.json",
        "manifests/20200101T000000.000Z-00000000.json.bak",
        "log/Thumbs.db",
        "log/.DS_Store",
        "log/Icon\r",
        "log/0/000000000001.gz",
        "log/1.gz",
        "events/.keep",
    ]
    .map(|name| pair.dir.file("backups").join(name));
    for file in &others {
        fs::create_dir_all(file.parent().expect("a directory")).expect("a directory");
        fs::write(file, "not from a backup").expect("a file");
    }
    let first_segment = pair.dir.file("backups/log/000000000001.gz");
    wait_until("the deletion", || !own[0].exists() && !first_segment.exists());
    follower.kill();
    let _follower = pair.resume(&[]);
    pair.increment();
    wait_for_archive(&pair.dir);
    pair.assert_restorable();
    for words in [&["verify"][..], &["list"], &["list", "--events"]] {
        backup(&[words, &[&location(&pair.dir)]].concat(), 0);
    }
    assert!(others.iter().all(|file| file.exists()));
}

#[test]
fn a_snapshot_is_never_joined_to_another_log() {
    let pair = SourceAndTarget::new();
    let mut follower = pair.follow(&[]);
    pair.source.client().ok("SET first 1");
    wait_for_archive(&pair.dir);
    follower.kill();
    let old = files(&pair.dir.file("backups/manifests"));
    fs::remove_dir_all(pair.dir.file("backups/log")).expect("a directory");
    assert!(restore(&pair.dir, pair.target.port, &[], 0).contains("its log is missing"));

    let mut follower = pair.resume(&[]);
    pair.increment();
    pair.wait_until_restorable();
    follower.kill();
    assert_eq!(pair.target.client().line("GET first"), "1");
    let id = old[0].file_stem().expect("a name").to_string_lossy();
    assert!(
        restore(&pair.dir, pair.target.port, &["--backup", &id], 1).contains("--snapshot-only")
    );
    assert!(backup(&["verify", &location(&pair.dir)], 1).contains("missing or damaged"));
}

#[test]
fn the_log_of_another_location_is_not_replayed() {
    let (pair, other) = (SourceAndTarget::new(), SourceAndTarget::new());
    let mut followers = [pair.follow(&[]), other.follow(&[])];
    other.increment();
    wait_for_archive(&other.dir);
    followers.iter_mut().for_each(Process::kill);
    let fixture = tree::root().join("crates/holdfast/tests/fixtures/backup-1");
    let earlier_release = SourceAndTarget::new();
    super::copy(&fixture, &earlier_release.dir.file("backups"));
    for pair in [pair, earlier_release] {
        fs::remove_dir_all(pair.dir.file("backups/log")).expect("a directory");
        super::copy(&other.dir.file("backups/log"), &pair.dir.file("backups/log"));
        assert!(restore(&pair.dir, pair.target.port, &[], 1).contains("--snapshot-only"));
        backup(&["verify", &location(&pair.dir)], 1);
    }
}

#[test]
fn a_damaged_last_segment_costs_only_its_own_writes() {
    let pair = SourceAndTarget::new();
    let mut follower = pair.follow(&[]);
    pair.increment();
    wait_for_archive(&pair.dir);
    follower.kill();
    let last = files(&pair.dir.file("backups/log")).pop().expect("a segment");
    let number: u64 =
        last.file_name().expect("a name").to_string_lossy()[..12].parse().expect("digits");
    fs::write(last.with_file_name(format!("{:012}.gz", number + 1)), "").expect("a file");

    assert!(backup(&["list", &location(&pair.dir)], 0).contains("The log ends before"));
    assert!(backup(&["verify", &location(&pair.dir)], 1).contains("damaged"));
    let said = restore(&pair.dir, pair.target.port, &[], 1);
    let time = said.split('\'').nth(1).expect("a time");
    restore(&pair.dir, pair.target.port, &["--time", time], 0);
    assert_eq!(pair.target.client().line("GET count"), "1");

    let follower = pair.follow(&[]);
    assert!(follower.log().contains("The log has a gap"));
    pair.increment();
    wait_for_archive(&pair.dir);
    pair.assert_restorable();
}

#[test]
fn files_that_disappear_under_a_running_command_cause_a_new_snapshot() {
    std::thread::scope(|scope| {
        for directory in ["manifests", "snapshots", "log"] {
            scope.spawn(move || {
                let pair = SourceAndTarget::new();
                let follower = pair.follow(&[]);
                pair.increment();
                wait_for_archive(&pair.dir);
                let deleted = pair.dir.file("backups").join(directory);
                fs::rename(deleted, pair.dir.file("deleted")).expect("a directory");
                pair.wait_for_snapshots(&follower, 2);
                pair.assert_restorable();
            });
        }
    });
}

#[test]
fn the_lag_grows_while_the_log_has_no_snapshot() {
    let (pair, port) = (SourceAndTarget::new(), ports::reserve());
    // The snapshots cannot be written, but the log can.
    fs::create_dir(pair.dir.file("backups")).expect("a directory");
    fs::write(pair.dir.file("backups/snapshots"), "").expect("a file");
    let _follower = pair.resume(&["--metrics", &at(port)]);
    wait_until("the lag grows", || metric(port, "holdfast_backup_lag_seconds") > 2.0);
    wait_until("a failure", || metric(port, "holdfast_backup_snapshot_failures") > 0.0);
    fs::remove_file(pair.dir.file("backups/snapshots")).expect("a file");
    wait_until("a snapshot", || metric(port, "holdfast_backup_snapshot_failures") == 0.0);
    wait_until("the lag shrinks", || metric(port, "holdfast_backup_lag_seconds") < 2.0);
}

#[test]
fn the_directory_of_a_mirror_gets_no_backup() {
    let pair = SourceAndTarget::new();
    fs::create_dir_all(pair.dir.file("backups/mirror")).expect("a directory");
    fs::write(pair.dir.file("backups/mirror/marker"), "").expect("a file");
    let said = backup(&["create", &at(pair.source.port), &location(&pair.dir)], 1);
    assert!(said.contains("the --dir of a mirror"), "{said}");
}

#[test]
fn an_event_whose_segment_was_not_written_is_not_listed() {
    let pair = SourceAndTarget::new();
    let _follower = pair.follow(&[]);
    fs::create_dir(pair.dir.file("backups/events")).expect("a directory");
    for name in ["000000000001.json", "000000009999.json"] {
        let file = pair.dir.file("backups/events").join(name);
        fs::write(file, r#"[[1000, "FLUSHALL"]]"#).expect("a file");
    }
    assert_eq!(pair.undo_times(), [""; 0]);
}
