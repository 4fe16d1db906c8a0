//! A system clock that is wrong, or is set while a command is running.

use super::preload::Clock;
use super::{Site, files};
use crate::support::backup::{at, backup, location, metric, restore, wait_for_archive};
use testkit::{Outcome, Process, Server, ports, tree, wait_until};

const HOUR: i64 = 3600;
const YEAR: i64 = 365 * 24 * HOUR;

/// Starts `--follow` with this clock, and waits for a snapshot.
fn follow(site: &Site, clock: &Clock, more: &[&str]) -> Process {
    let mut process = site.spawn(clock.command(&[]), more);
    process.wait_for_log("Saved").expect("a snapshot");
    process
}

fn create(site: &Site, clock: &Clock) {
    let words = ["backup", "create", &at(site.source.port), &location(&site.dir)];
    Outcome::of(&mut clock.command(&words)).assert_code(0);
}

#[test]
fn the_log_continues_when_the_clock_is_set_back() {
    let (site, clock, port) = (Site::new(), Clock::at(HOUR), ports::reserve());
    let mut follower = follow(&site, &clock, &["--metrics", &at(port)]);
    site.increment();
    clock.set(0);
    follower.wait_for_log("the system clock has been set back").expect("a gap");
    site.wait_for_snapshots(&follower, 2);
    site.increment();
    wait_for_archive(&site.dir);
    site.assert_restorable();
    site.source.process.signal(rustix::process::Signal::STOP);
    wait_until("the lag grows", || metric(port, "holdfast_backup_lag_seconds") > 1.0);
}

#[test]
fn a_log_from_a_clock_that_was_ahead_is_continued_with_the_right_times() {
    let (site, clock) = (Site::new(), Clock::at(YEAR));
    follow(&site, &clock, &[]).kill();
    site.increment();
    let _follower = site.follow(&[]);
    site.increment();
    site.source.client().ok("FLUSHALL");
    wait_for_archive(&site.dir);
    restore(&site.dir, site.target.port, &["--time", &site.undo_times()[0]], 0);
    assert_eq!(site.target.client().line("GET count"), "2");
}

#[test]
fn a_time_that_has_occurred_twice_needs_a_choice() {
    let (site, clock) = (Site::new(), Clock::at(0));
    let follower = follow(&site, &clock, &[]);
    site.source.client().lines(&["SET count 7", "FLUSHALL"]);
    wait_for_archive(&site.dir);
    clock.set(-HOUR);
    site.wait_for_snapshots(&follower, 2);
    let time = &site.undo_times()[0];
    let said = restore(&site.dir, site.target.port, &["--time", time], 1);
    let first = said.split_once("--backup ").and_then(|(_, rest)| rest.split(' ').next());
    restore(&site.dir, site.target.port, &["--time", time, "--backup", first.expect("an ID")], 0);
    assert_eq!(site.target.client().line("GET count"), "7");
}

#[test]
fn the_last_backup_is_restored_whatever_its_date() {
    let site = Site::new();
    for offset in [0, YEAR, 0, -YEAR] {
        site.increment();
        create(&site, &Clock::at(offset));
        site.assert_restorable();
    }
}

#[test]
fn a_backup_is_compared_with_the_log_by_its_writes_and_not_its_date() {
    let site = Site::new();
    let mut follower = site.follow(&[]);
    create(&site, &Clock::at(YEAR));
    site.increment();
    site.wait_until_restorable();
    follower.kill();
    site.increment();
    create(&site, &Clock::at(-YEAR));
    site.assert_restorable();
}

#[test]
fn the_order_of_an_earlier_release_is_not_trusted_for_a_date_in_the_future() {
    let site = Site::new();
    let fixture = tree::root().join("crates/holdfast/tests/fixtures/backup-1");
    super::copy(&fixture, &site.dir.file("backups"));
    let manifest = &files(&site.dir.file("backups/manifests"))[0];
    let older = manifest.with_file_name("20200101T000000.000Z-00000000.json");
    std::fs::copy(manifest, older).expect("a file");
    let words = ["backup", "restore", &location(&site.dir), &at(site.target.port)];
    let said = Outcome::of(&mut Clock::at(-50 * YEAR).command(&words)).assert_code(1).text();
    assert!(said.contains("dated in the future"), "{said}");
}

#[test]
fn no_backup_expires_because_the_clock_jumps() {
    let (site, clock) = (Site::new(), Clock::at(0));
    let mut follower = follow(&site, &clock, &["--snapshot-every", "1s"]);
    let first = files(&site.dir.file("backups/manifests"));
    site.wait_for_snapshots(&follower, 2);
    clock.set(YEAR);
    site.wait_for_snapshots(&follower, 5);
    follower.kill();
    assert!(first.iter().all(|file| file.exists()));
    backup(&["verify", &location(&site.dir)], 0);
}

#[test]
fn a_mirror_continues_without_a_new_copy_when_the_clock_is_set_back() {
    let (site, clock, port) = (Site::new(), Clock::at(0), ports::reserve());
    let standby = Server::with(&["--standby", "yes"]);
    let (source, target) = (at(site.source.port), at(standby.port));
    let words = ["mirror", &source, &target, "--dir", &location(&site.dir), "--metrics", &at(port)];
    let mut mirror = site.dir.spawn(clock.command(&words));
    mirror.wait_for_log("The target has the writes").expect("a copy");
    clock.set(-HOUR);
    for count in ["1", "2"] {
        site.increment();
        standby.client().repeat_until("GET count", count);
    }
    assert_eq!(mirror.log().matches("Loading").count(), 1, "{}", mirror.log());
    drop(standby);
    wait_until("the lag grows", || metric(port, "holdfast_mirror_lag_seconds") > 2.0);
}
