//! The files that `--keep` must not delete.

use super::{Site, files};
use crate::support::backup::{at, backup, location, restore, wait_for_archive};
use std::fs;
use std::path::PathBuf;
use std::sync::mpsc;
use testkit::{Fault, Faults, holdfast_command, wait_until};

const SHORT: [&str; 4] = ["--snapshot-every", "1s", "--keep", "1s"];

fn manifests(site: &Site) -> Vec<PathBuf> {
    let mut all = files(&site.dir.file("backups/manifests"));
    all.retain(|file| file.extension().is_some_and(|extension| extension == "json"));
    all
}

fn id_of(manifest: &std::path::Path) -> String {
    manifest.file_stem().expect("a name").to_string_lossy().into()
}

/// Waits until a backup that does not exist yet has been made, and has expired.
fn wait_for_expiry(site: &Site) {
    let before = manifests(site);
    let new = testkit::until("a new backup", || {
        manifests(site).into_iter().find(|file| !before.contains(file))
    });
    wait_until("it expires", || !new.exists());
}

#[test]
fn a_backup_that_was_made_by_hand_never_expires() {
    let site = Site::new();
    site.increment();
    backup(&["create", &at(site.source.port), &location(&site.dir)], 0);
    let id = id_of(&manifests(&site)[0]);
    site.increment();
    let _follower = site.follow(&SHORT);
    wait_for_expiry(&site);
    restore(&site.dir, site.target.port, &["--backup", &id], 0);
    assert_eq!(site.counts(), ["2", "1"]);
}

#[test]
fn the_files_of_a_running_restore_stay_until_it_has_ended() {
    let (site, faults) = (Site::new(), Faults::default());
    site.increment();
    let mut follower = site.follow(&[]);
    site.increment();
    wait_for_archive(&site.dir);
    follower.kill();
    let first = manifests(&site).remove(0);

    // The relay holds the flush of the target until `release` is dropped, and then forwards it.
    let relay = faults.relay(site.target.port).expect("a relay");
    let ((notify, notified), (release, released)) = (mpsc::channel(), mpsc::channel::<()>());
    faults.fail_among(0, Fault::Outage, move |line| {
        line.starts_with("FUNCTION FLUSH") && notify.send(()).is_ok() && released.recv().is_ok()
    });
    let words = ["backup", "restore", "--replace", "--yes", &location(&site.dir), &at(relay.port)];
    site.target.client().ok("SET own 1");
    let mut restoring = site.dir.spawn(holdfast_command(&words));
    wait_until("the restore empties the target", || notified.try_recv().is_ok());
    let _follower = site.resume(&SHORT);
    wait_for_expiry(&site);
    drop(release);
    assert!(restoring.wait().success(), "{}", restoring.log());
    assert_eq!(site.counts(), ["2", "2"]);
    wait_until("the backup expires", || !first.exists());
}

#[test]
fn without_a_pin_only_the_backup_that_expires_next_is_refused() {
    let site = Site::new();
    site.increment();
    let follower = site.follow(&["--snapshot-every", "1s"]);
    site.wait_for_snapshots(&follower, 2);
    // As in a location that is read-only, no pin can be written.
    fs::write(site.dir.file("backups/restores"), "").expect("a file");
    let oldest = id_of(&manifests(&site)[0]);
    let said = restore(&site.dir, site.target.port, &["--backup", &oldest], 1);
    assert!(said.contains("cannot keep --follow from deleting"), "{said}");
    site.assert_restorable();
}
