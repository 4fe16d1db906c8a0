//! An S3 store that is slow, down or careless.

use super::SourceAndTarget;
use crate::support::backup::{at, metric, restore, wait_for_archive};
use rustix::process::Signal;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use testkit::bucket::{Bucket, LOCATION};
use testkit::files;
use testkit::{Outcome, Process, holdfast_command, ports, until, wait_until};

fn start() -> (SourceAndTarget, Arc<Bucket>) {
    let pair = SourceAndTarget::new();
    let bucket = Bucket::start(pair.dir.file("backups")).expect("a store");
    (pair, bucket)
}

fn command(bucket: &Bucket, words: &[&str]) -> Command {
    let mut command = holdfast_command(&[&["backup"], words].concat());
    bucket.configure(&mut command);
    command
}

fn resume(pair: &SourceAndTarget, bucket: &Bucket, more: &[&str]) -> Process {
    let source = at(pair.source.port);
    let words = [&["create", "--follow", &source, LOCATION], more].concat();
    let mut command = command(bucket, &words);
    command.env("TMPDIR", pair.dir.data());
    pair.dir.spawn(command)
}

fn follow(pair: &SourceAndTarget, bucket: &Bucket, more: &[&str]) -> Process {
    let mut follower = resume(pair, bucket, more);
    follower.wait_for_log("Saved").expect("a snapshot");
    follower
}

/// The segments that wait in `TMPDIR`.
fn spooled(pair: &SourceAndTarget) -> Vec<PathBuf> {
    let mut all = files(&pair.dir.data());
    all.retain(|file| file.to_string_lossy().contains("holdfast-spool-"));
    all
}

/// Makes a write during an outage, and kills the command once that write is in `TMPDIR`.
fn kill_during_outage(pair: &SourceAndTarget, bucket: &Bucket, mut follower: Process) {
    bucket.is_down.store(true, Relaxed);
    pair.increment();
    follower.wait_for_log("wait in TMPDIR").expect("a waiting segment");
    pair.increment();
    // A segment is written as soon as it is large.
    let before = spooled(pair).len();
    wait_until("a segment after the write's", || {
        pair.source.client().call(&["SET", "large", &"v".repeat(9 << 20)]);
        spooled(pair).len() > before + 4
    });
    follower.kill();
    bucket.is_down.store(false, Relaxed);
}

#[test]
fn without_tmpdir_the_writes_wait_in_a_directory_that_outlasts_a_reboot() {
    let (pair, bucket) = start();
    let mut command = command(&bucket, &["create", "--follow", &at(pair.source.port), LOCATION]);
    command.env_remove("TMPDIR");
    let mut follower = pair.dir.spawn(command);
    follower.wait_for_log("Saved").expect("a snapshot");
    bucket.is_down.store(true, Relaxed);
    pair.increment();
    // The command keeps the directory open for its lock.
    let spool = until("an open spool", || {
        let open = std::fs::read_dir(format!("/proc/{}/fd", follower.id())).ok()?;
        let mut paths = open.filter_map(|entry| entry.ok()?.path().read_link().ok());
        paths.find(|path| path.is_dir() && path.to_string_lossy().contains("holdfast-spool-"))
    });
    bucket.is_down.store(false, Relaxed);
    follower.signal(Signal::TERM);
    assert!(follower.wait().success());
    assert!(spool.starts_with("/var/tmp") && !spool.exists(), "{}", spool.display());
}

#[test]
fn the_writes_of_an_outage_outlast_a_kill_of_the_command_and_the_loss_of_the_source() {
    let (mut pair, bucket) = start();
    kill_during_outage(&pair, &bucket, follow(&pair, &bucket, &[]));
    pair.source.process.kill();
    resume(&pair, &bucket, &[]).wait_for_log("had waited in TMPDIR").expect("an upload");
    restore(&pair.dir, pair.target.port, &[], 0);
    assert_eq!(pair.target.client().line("GET count"), "2");
}

#[test]
fn waiting_segments_are_not_added_to_a_log_that_has_gone_on_without_them() {
    let (pair, bucket) = start();
    kill_during_outage(&pair, &bucket, follow(&pair, &bucket, &[]));
    // This process has another TMPDIR.
    let mut other = pair.resume(&[]);
    pair.increment();
    pair.wait_until_restorable();
    other.kill();
    let mut follower = resume(&pair, &bucket, &[]);
    follower.wait_for_log("no longer fit the log").expect("a rejection");
    pair.increment();
    pair.wait_until_restorable();
}

#[test]
fn the_log_outlasts_an_outage_that_the_backlog_would_not() {
    let ((pair, bucket), port) = (start(), ports::reserve());
    let mut follower = follow(&pair, &bucket, &["--metrics", &at(port)]);
    assert!(!follower.log().contains("If-None-Match"), "{}", follower.log());
    bucket.is_down.store(true, Relaxed);
    pair.increment();
    follower.wait_for_log("wait in TMPDIR").expect("a waiting segment");
    let mut client = pair.source.client();
    client.ok("CONFIG SET repl-backlog-size 16384");
    for _ in 0..30 {
        client.call(&["SET", "large", &"v".repeat(1 << 20)]);
        pair.increment();
        wait_until("the backup has read it", || {
            client.info("mem_total_replication_buffers").parse::<u64>().expect("a size") < 1 << 19
        });
    }
    wait_until("the lag shows the outage", || metric(port, "holdfast_backup_lag_seconds") > 2.0);
    // The first attempt afterwards succeeds without a reply, so the second finds its own file.
    bucket.unanswered_puts.store(1, Relaxed);
    bucket.is_down.store(false, Relaxed);
    wait_for_archive(&pair.dir);
    assert!(!follower.log().contains("gap"), "{}", follower.log());
    pair.assert_restorable();
}

#[test]
fn a_stop_during_an_outage_waits_for_the_upload_unless_it_is_repeated() {
    let (pair, bucket) = start();
    let stop_during_outage = |follower: &mut Process| {
        bucket.is_down.store(true, Relaxed);
        pair.increment();
        follower.wait_for_log("wait in TMPDIR").expect("a waiting segment");
        follower.signal(Signal::TERM);
        follower.wait_for_log("A second signal leaves them in TMPDIR").expect("a postponed stop");
    };
    let mut follower = follow(&pair, &bucket, &[]);
    stop_during_outage(&mut follower);
    bucket.is_down.store(false, Relaxed);
    assert!(follower.wait().success());
    pair.assert_restorable();

    let mut follower = follow(&pair, &bucket, &["--snapshot-every", "1s"]);
    stop_during_outage(&mut follower);
    follower.signal(Signal::TERM);
    assert_eq!(follower.wait().code(), Some(1));
}

#[test]
fn a_restore_reads_ahead_and_outlasts_throttling() {
    let (pair, bucket) = start();
    let mut follower = follow(&pair, &bucket, &[]);
    wait_until("many segments", || {
        pair.increment();
        files(&pair.dir.file("backups/log")).len() > 12
    });
    wait_for_archive(&pair.dir);
    follower.kill();
    // The second segment arrives only after a request for the tenth.
    let (has_read_ahead, has_throttled) = (AtomicBool::new(false), AtomicBool::new(false));
    let hook = move |bucket: &Bucket, name: &str| match name {
        "log/000000000002.gz" => wait_until("a later request", || has_read_ahead.load(Relaxed)),
        "log/000000000010.gz" => has_read_ahead.store(true, Relaxed),
        // That is more than the ten retries which are allowed before the first reply.
        _ if !name.is_empty() && !has_throttled.swap(true, Relaxed) => {
            bucket.throttled.store(12, Relaxed);
        }
        _ => {}
    };
    bucket.hook.get_or_init(|| Box::new(hook));
    let words = ["restore", LOCATION, &at(pair.target.port)];
    Outcome::of(&mut command(&bucket, &words)).assert_code(0);
    let [expected, restored] = pair.counts();
    assert_eq!(restored, expected);
    bucket.is_down.store(true, Relaxed);
    Outcome::of(&mut command(&bucket, &["list", LOCATION])).assert_code(1);
}

#[test]
fn a_store_that_ignores_conditional_writes_is_reported() {
    let (pair, bucket) = start();
    bucket.overwrites.store(true, Relaxed);
    assert!(follow(&pair, &bucket, &[]).log().contains("the store ignores If-None-Match"));
}
