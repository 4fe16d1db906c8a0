//! The files that `--keep` must not delete.

use super::SourceAndTarget;
use crate::support::backup::{at, backup, location, restore, wait_for_archive};
use std::fs;
use std::path::PathBuf;
use std::sync::mpsc;
use testkit::files;
use testkit::{Fault, Faults, holdfast_command, wait_until};

const SHORT: [&str; 4] = ["--snapshot-every", "1s", "--keep", "1s"];

fn manifests(pair: &SourceAndTarget) -> Vec<PathBuf> {
    let mut all = files(&pair.dir.file("backups/manifests"));
    all.retain(|file| file.extension().is_some_and(|extension| extension == "json"));
    all
}

fn id_of(manifest: &std::path::Path) -> String {
    manifest.file_stem().expect("a name").to_string_lossy().into()
}

/// Waits until a backup that does not exist yet has been made, and has expired.
fn wait_for_expiry(pair: &SourceAndTarget) {
    let before = manifests(pair);
    let new = testkit::until("a new backup", || {
        manifests(pair).into_iter().find(|file| !before.contains(file))
    });
    wait_until("it expires", || !new.exists());
}

#[test]
fn a_backup_that_was_made_by_hand_never_expires() {
    let pair = SourceAndTarget::new();
    pair.increment();
    backup(&["create", &at(pair.source.port), &location(&pair.dir)], 0);
    let id = id_of(&manifests(&pair)[0]);
    pair.increment();
    let _follower = pair.follow(&SHORT);
    wait_for_expiry(&pair);
    restore(&pair.dir, pair.target.port, &["--backup", &id], 0);
    assert_eq!(pair.counts(), ["2", "1"]);
}

#[test]
fn the_files_of_a_running_restore_stay_until_it_has_ended() {
    let (pair, faults) = (SourceAndTarget::new(), Faults::default());
    pair.increment();
    let mut follower = pair.follow(&[]);
    pair.increment();
    wait_for_archive(&pair.dir);
    follower.kill();
    let first = manifests(&pair).remove(0);

    // The relay holds the flush of the target until `release` is dropped, and then forwards it.
    let relay = faults.relay(pair.target.port).expect("a relay");
    let ((notify, notified), (release, released)) = (mpsc::channel(), mpsc::channel::<()>());
    faults.fail_among(0, Fault::Outage, move |line| {
        line.starts_with("FUNCTION FLUSH") && notify.send(()).is_ok() && released.recv().is_ok()
    });
    let words = ["backup", "restore", "--replace", "--yes", &location(&pair.dir), &at(relay.port)];
    pair.target.client().ok("SET own 1");
    let mut restoring = pair.dir.spawn(holdfast_command(&words));
    wait_until("the restore empties the target", || notified.try_recv().is_ok());
    let _follower = pair.resume(&SHORT);
    wait_for_expiry(&pair);
    drop(release);
    assert!(restoring.wait().success(), "{}", restoring.log());
    assert_eq!(pair.counts(), ["2", "2"]);
    wait_until("the backup expires", || !first.exists());
}

#[test]
fn without_a_pin_only_the_backup_that_expires_next_is_refused() {
    let pair = SourceAndTarget::new();
    pair.increment();
    let follower = pair.follow(&["--snapshot-every", "1s"]);
    pair.wait_for_snapshots(&follower, 2);
    // As in a location that is read-only, no pin can be written.
    fs::write(pair.dir.file("backups/restores"), "").expect("a file");
    let oldest = id_of(&manifests(&pair)[0]);
    let said = restore(&pair.dir, pair.target.port, &["--backup", &oldest], 1);
    assert!(said.contains("cannot keep --follow from deleting"), "{said}");
    pair.assert_restorable();
}
