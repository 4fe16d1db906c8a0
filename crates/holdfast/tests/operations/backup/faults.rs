//! Fails or interrupts each request and file operation of a command in turn, and runs it again.

use super::preload::{FileFault, INJECTED};
use super::{SourceAndTarget, copy};
use crate::support::backup::{at, backup, follow_command, location, restore, wait_for_archive};
use crate::tools::every_request;
use rustix::process::Signal;
use std::fs;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc;
use testkit::files;
use testkit::sampling::failing_step;
use testkit::{Fault, Faults, Outcome, Process, TestDir, holdfast_command, wait_until};

/// A round with `--follow` mostly waits for segments.
const PARALLEL_ROUNDS: usize = 4;
/// An outage includes a connection that closes before the request.
const FAULTS: [Fault; 3] = [Fault::ErrorReply, Fault::CloseAfter, Fault::Outage];
const READ: [&str; 6] =
    ["GET count", "SMEMBERS set", "FCALL one 0", "GET own", "SELECT 1", "GET other"];

/// Runs rounds with increasing indexes, until one returns that it has ended before its fault.
fn sweep(kind: usize, round: impl Fn(&SourceAndTarget, usize) -> bool + Sync) {
    let (next, faults) = (AtomicUsize::new(0), AtomicUsize::new(0));
    std::thread::scope(|scope| {
        for _ in 0..PARALLEL_ROUNDS {
            scope.spawn(|| {
                let mut pair = populated();
                while round(&pair, failing_step(next.fetch_add(1, Relaxed), kind)) {
                    faults.fetch_add(1, Relaxed);
                    pair.dir = TestDir::new();
                }
            });
        }
    });
    assert!(faults.into_inner() > 0, "no fault was injected");
}

/// A source with a value for each way of writing one.
fn populated() -> SourceAndTarget {
    let pair = SourceAndTarget::new();
    let mut client = pair.source.client();
    let code = "#!lua name=shop\nredis.register_function('one', function() return 1 end)";
    client.call(&["FUNCTION", "LOAD", code]);
    client.lines(&["SET count 1", "SADD set a", "SELECT 1", "SET other 1"]);
    pair
}

/// The same, with a backup whose log has writes and a flush.
fn archived() -> SourceAndTarget {
    let pair = populated();
    let mut follower = pair.follow(&[]);
    pair.source.client().lines(&["INCR count", "SELECT 1", "FLUSHDB", "SET other 2"]);
    wait_for_archive(&pair.dir);
    follower.kill();
    pair
}

#[track_caller]
fn assert_same_data(pair: &SourceAndTarget) {
    assert_eq!(pair.target.client().lines(&READ), pair.source.client().lines(&READ));
}

/// `create` has made a complete backup, or has left the earlier one as the newest.
fn check_create(pair: &SourceAndTarget, outcome: &Outcome) {
    backup(&["verify", &location(&pair.dir)], 0);
    if outcome.code != Some(0) {
        assert!(outcome.code.is_none() || !outcome.stderr.is_empty(), "{outcome:?}");
        backup(&["create", &at(pair.source.port), &location(&pair.dir)], 0);
    }
    restore(&pair.dir, pair.target.port, &[], 0);
    assert_same_data(pair);
}

/// Leaves only the first backup, and changes the source.
fn prepare_create(pair: &SourceAndTarget) {
    if pair.dir.file("first").exists() {
        fs::remove_dir_all(pair.dir.file("backups")).expect("a directory");
    } else {
        backup(&["create", &at(pair.source.port), &pair.dir.file("first").to_string_lossy()], 0);
    }
    copy(&pair.dir.file("first"), &pair.dir.file("backups"));
    pair.increment();
}

#[test]
fn each_request_of_create_fails() {
    let (pair, faults) = (populated(), Faults::default());
    let relay = faults.relay(pair.source.port).expect("a relay");
    for fault in FAULTS {
        faults.sweep(fault, every_request, |round| {
            prepare_create(&pair);
            let words = ["backup", "create", &at(relay.port), &location(&pair.dir)];
            check_create(&pair, &round.run(|| Outcome::of(&mut holdfast_command(&words))));
        });
    }
}

#[test]
fn each_file_operation_of_create_fails() {
    let pair = populated();
    let location = location(&pair.dir);
    for fault in [FileFault::Error, FileFault::Kill] {
        each_file_fault(fault, &location, &["create", &at(pair.source.port), &location], |run| {
            prepare_create(&pair);
            check_create(&pair, &run());
        });
    }
}

/// Calls `round` for each file operation of `holdfast backup WORDS`, with a way to run that.
fn each_file_fault(
    fault: FileFault,
    location: &str,
    words: &[&str],
    mut round: impl FnMut(&mut dyn FnMut() -> Outcome),
) {
    for index in (0..).map(|round| failing_step(round, fault as usize)) {
        let mut is_injected = false;
        round(&mut || {
            let outcome = Outcome::of(fault.command(location, index, &["backup"]).args(words));
            println!("{fault:?} at operation {index}: {}", outcome.stderr);
            is_injected = outcome.stderr.contains(INJECTED);
            outcome
        });
        if !is_injected {
            assert!(index > 0, "no fault was injected");
            return;
        }
    }
}

fn prepare_restore(pair: &SourceAndTarget) {
    pair.target.client().lines(&["FLUSHALL", "FUNCTION FLUSH", "SET own 1"]);
}

/// `restore` has written everything, has changed nothing, or has said that it was interrupted.
fn check_restore(pair: &SourceAndTarget, outcome: &Outcome) {
    if outcome.code != Some(0) {
        let is_unchanged = pair.target.client().lines(&["GET own", "DBSIZE"]) == ["1", ":1"];
        assert!(is_unchanged || outcome.stderr.contains("Run the restore again"), "{outcome:?}");
        restore(&pair.dir, pair.target.port, &[], 0);
    }
    assert_same_data(pair);
}

#[test]
fn each_request_of_restore_fails() {
    let (pair, faults) = (archived(), Faults::default());
    let relay = faults.relay(pair.target.port).expect("a relay");
    let words = ["backup", "restore", "--replace", "--yes", &location(&pair.dir), &at(relay.port)];
    for fault in FAULTS {
        faults.sweep(fault, every_request, |round| {
            prepare_restore(&pair);
            check_restore(&pair, &round.run(|| Outcome::of(&mut holdfast_command(&words))));
        });
    }
}

#[test]
fn a_restore_that_a_signal_ends_says_that_the_target_is_incomplete() {
    let (pair, faults) = (archived(), Faults::default());
    let relay = faults.relay(pair.target.port).expect("a relay");
    let words = ["backup", "restore", "--replace", "--yes", &location(&pair.dir), &at(relay.port)];
    for (signal, code) in [(Signal::INT, 130), (Signal::TERM, 143)] {
        // The relay holds the write of one key, until `release` is dropped.
        let ((notify, notified), (release, released)) = (mpsc::channel(), mpsc::channel::<()>());
        faults.fail_among(0, Fault::Outage, move |line| {
            line.starts_with("RESTORE set ") && notify.send(()).is_ok() && released.recv().is_err()
        });
        let mut process = pair.dir.spawn(holdfast_command(&words));
        wait_until("the restore writes the keys", || notified.try_recv().is_ok());
        process.signal(signal);
        assert_eq!(process.wait().code(), Some(code));
        assert!(process.log().contains("Run the restore again"), "{}", process.log());
        drop(release);
        restore(&pair.dir, pair.target.port, &[], 0);
        assert_same_data(&pair);
    }
}

#[test]
fn each_file_operation_of_restore_fails() {
    let pair = archived();
    let location = location(&pair.dir);
    let words = ["restore", "--replace", "--yes", &location, &at(pair.target.port)];
    each_file_fault(FileFault::Error, &location, &words, |run| {
        prepare_restore(&pair);
        check_restore(&pair, &run());
    });
}

#[test]
fn each_file_operation_of_verify_and_list_fails() {
    let pair = archived();
    let location = location(&pair.dir);
    for words in
        [&["verify", &location][..], &["list", &location], &["list", "--events", &location]]
    {
        let expected = backup(words, 0);
        each_file_fault(FileFault::Error, &location, words, |run| {
            let outcome = run();
            let is_reported = outcome.code == Some(1) && outcome.text().contains("Input/output");
            assert!(is_reported || outcome.stdout == expected, "{outcome:?}");
        });
    }
}

/// Writes until the follower has exited, or has a snapshot.
fn run_until_saved(pair: &SourceAndTarget, follower: &mut Process) {
    let mut client = pair.source.client();
    wait_until("a snapshot", || {
        client.integer("INCR count");
        follower.exit_status().is_some() || follower.log().contains("Saved")
    });
}

/// A follower that has survived its fault must continue. Otherwise a new one must.
fn check_follow(pair: &SourceAndTarget, mut follower: Process) {
    pair.increment();
    if follower.exit_status().is_some() {
        follower = pair.resume(&[]);
    }
    pair.wait_until_restorable();
    follower.kill();
    assert_same_data(pair);
    backup(&["verify", &location(&pair.dir)], 0);
}

#[test]
fn each_request_of_follow_fails() {
    for fault in [Fault::ErrorReply, Fault::CloseAfter] {
        sweep(fault as usize, |pair, index| {
            let faults = Faults::default();
            let relay = faults.relay(pair.source.port).expect("a relay");
            // An acknowledgement has no reply, and the polls repeat until the command is stopped.
            let polls = AtomicUsize::new(0);
            faults.fail_among(index, fault, move |request| {
                let is_poll = ["INFO default", "DBSIZE"].contains(&request);
                !request.starts_with("REPLCONF ACK")
                    && (!is_poll || polls.fetch_add(1, Relaxed) < 9)
            });
            let mut follower = pair.dir.spawn(follow_command(relay.port, &pair.dir, &[]));
            run_until_saved(pair, &mut follower);
            let failed = faults.clear();
            println!("{fault:?} at request {index}: {failed:?}");
            check_follow(pair, follower);
            failed.is_some()
        });
    }
}

#[test]
fn each_file_operation_of_follow_fails() {
    for fault in [FileFault::Error, FileFault::Kill] {
        sweep(fault as usize, |pair, index| {
            let mut follower = pair.spawn(fault.command(&location(&pair.dir), index, &[]), &[]);
            run_until_saved(pair, &mut follower);
            let is_injected = follower.log().contains(INJECTED);
            // A supervisor restarts it, and no later operation fails.
            follower.kill();
            check_follow(pair, follower);
            is_injected
        });
    }
}

#[test]
fn each_deletion_of_an_old_file_fails() {
    let options = ["--snapshot-every", "1s", "--keep", "1s"];
    for fault in [FileFault::DeletionError, FileFault::DeletionKill] {
        sweep(fault as usize, |pair, index| {
            let mut follower =
                pair.spawn(fault.command(&location(&pair.dir), index, &[]), &options);
            run_until_saved(pair, &mut follower);
            let is_own = |file: &std::path::PathBuf| !file.to_string_lossy().contains('#');
            let first: Vec<_> =
                files(&pair.dir.file("backups")).into_iter().filter(is_own).collect();
            let is_deleted = || first.iter().all(|file| !file.exists());
            wait_until("a deletion", || follower.log().contains(INJECTED) || is_deleted());
            follower.kill();
            let is_injected = follower.log().contains(INJECTED);
            backup(&["verify", &location(&pair.dir)], 0);
            let mut follower = pair.resume(&options);
            wait_until("the deletion is completed", is_deleted);
            follower.kill();
            pair.assert_restorable();
            is_injected
        });
    }
}
