//! A system clock that is wrong, or is set while a command is running.

use super::SourceAndTarget;
use super::preload::Clock;
use crate::support::backup::{at, backup, location, metric, restore, wait_for_archive};
use testkit::files;
use testkit::{Outcome, Process, Server, ports, tree, wait_until};

const HOUR: i64 = 3600;
const YEAR: i64 = 365 * 24 * HOUR;

/// Starts `--follow` with this clock, and waits for a snapshot.
fn follow(pair: &SourceAndTarget, clock: &Clock, more: &[&str]) -> Process {
    let mut process = pair.spawn(clock.command(&[]), more);
    process.wait_for_log("Saved").expect("a snapshot");
    process
}

fn create(pair: &SourceAndTarget, clock: &Clock) {
    let words = ["backup", "create", &at(pair.source.port), &location(&pair.dir)];
    Outcome::of(&mut clock.command(&words)).assert_code(0);
}

#[test]
fn the_log_continues_when_the_clock_is_set_back() {
    let (pair, clock, port) = (SourceAndTarget::new(), Clock::at(HOUR), ports::reserve());
    let mut follower = follow(&pair, &clock, &["--metrics", &at(port)]);
    pair.increment();
    clock.set(0);
    follower.wait_for_log("the system clock has been set back").expect("a gap");
    pair.wait_for_snapshots(&follower, 2);
    pair.increment();
    wait_for_archive(&pair.dir);
    pair.assert_restorable();
    pair.source.process.signal(rustix::process::Signal::STOP);
    wait_until("the lag grows", || metric(port, "holdfast_backup_lag_seconds") > 1.0);
}

#[test]
fn a_log_from_a_clock_that_was_ahead_is_continued_with_the_right_times() {
    let (pair, clock) = (SourceAndTarget::new(), Clock::at(YEAR));
    follow(&pair, &clock, &[]).kill();
    pair.increment();
    let _follower = pair.follow(&[]);
    pair.increment();
    pair.source.client().ok("FLUSHALL");
    wait_for_archive(&pair.dir);
    restore(&pair.dir, pair.target.port, &["--time", &pair.undo_times()[0]], 0);
    assert_eq!(pair.target.client().line("GET count"), "2");
}

#[test]
fn a_time_that_has_occurred_twice_needs_a_choice() {
    let (pair, clock) = (SourceAndTarget::new(), Clock::at(0));
    let follower = follow(&pair, &clock, &[]);
    pair.source.client().lines(&["SET count 7", "FLUSHALL"]);
    wait_for_archive(&pair.dir);
    clock.set(-HOUR);
    pair.wait_for_snapshots(&follower, 2);
    let time = &pair.undo_times()[0];
    let said = restore(&pair.dir, pair.target.port, &["--time", time], 1);
    let first = said.split_once("--backup ").and_then(|(_, rest)| rest.split(' ').next());
    restore(&pair.dir, pair.target.port, &["--time", time, "--backup", first.expect("an ID")], 0);
    assert_eq!(pair.target.client().line("GET count"), "7");
}

#[test]
fn the_last_backup_is_restored_whatever_its_date() {
    let pair = SourceAndTarget::new();
    for offset in [0, YEAR, 0, -YEAR] {
        pair.increment();
        create(&pair, &Clock::at(offset));
        pair.assert_restorable();
    }
}

#[test]
fn a_backup_is_compared_with_the_log_by_its_writes_and_not_its_date() {
    let pair = SourceAndTarget::new();
    let mut follower = pair.follow(&[]);
    create(&pair, &Clock::at(YEAR));
    pair.increment();
    pair.wait_until_restorable();
    follower.kill();
    pair.increment();
    create(&pair, &Clock::at(-YEAR));
    pair.assert_restorable();
}

#[test]
fn the_order_of_an_earlier_release_is_not_trusted_for_a_date_in_the_future() {
    let pair = SourceAndTarget::new();
    let fixture = tree::root().join("crates/holdfast/tests/fixtures/backup-1");
    super::copy(&fixture, &pair.dir.file("backups"));
    let manifest = &files(&pair.dir.file("backups/manifests"))[0];
    let older = manifest.with_file_name("20200101T000000.000Z-00000000.json");
    std::fs::copy(manifest, older).expect("a file");
    let words = ["backup", "restore", &location(&pair.dir), &at(pair.target.port)];
    let said = Outcome::of(&mut Clock::at(-50 * YEAR).command(&words)).assert_code(1).text();
    assert!(said.contains("dated in the future"), "{said}");
}

#[test]
fn no_backup_expires_because_the_clock_jumps() {
    let (pair, clock) = (SourceAndTarget::new(), Clock::at(0));
    let mut follower = follow(&pair, &clock, &["--snapshot-every", "1s"]);
    let first = files(&pair.dir.file("backups/manifests"));
    pair.wait_for_snapshots(&follower, 2);
    clock.set(YEAR);
    pair.wait_for_snapshots(&follower, 5);
    follower.kill();
    assert!(first.iter().all(|file| file.exists()));
    backup(&["verify", &location(&pair.dir)], 0);
}

#[test]
fn a_mirror_continues_without_a_new_copy_when_the_clock_is_set_back() {
    let (pair, clock, port) = (SourceAndTarget::new(), Clock::at(0), ports::reserve());
    let standby = Server::with(&["--standby", "yes"]);
    let (source, target) = (at(pair.source.port), at(standby.port));
    let words = ["mirror", &source, &target, "--dir", &location(&pair.dir), "--metrics", &at(port)];
    let mut mirror = pair.dir.spawn(clock.command(&words));
    mirror.wait_for_log("The target has the writes").expect("a copy");
    clock.set(-HOUR);
    for count in ["1", "2"] {
        pair.increment();
        standby.client().repeat_until("GET count", count);
    }
    assert_eq!(mirror.log().matches("Loading").count(), 1, "{}", mirror.log());
    drop(standby);
    wait_until("the lag grows", || metric(port, "holdfast_mirror_lag_seconds") > 2.0);
}
