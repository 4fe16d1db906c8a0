//! Encrypted backups.

use super::SourceAndTarget;
use crate::support::backup::{at, backup, contents, location, populate, restore, wait_for_archive};
use std::fs;
use testkit::files;
use testkit::{Server, TestDir, wait_until};

/// Public and secret keys that exist only for these tests.
const OLD: [&str; 2] = [
    "age16ysv0xkc9zjth8u9yjt9t5zu9l4e6lzddqn6fze5uq0rrnm6pspqtaf2q8",
    "AGE-SECRET-KEY-1NJ2EEZ6GYV3392QWDNSJPQ666DWUXHJFZYM0ZK3LREMQF4ZYE07QFJ6EYC",
];
const NEW: [&str; 2] = [
    "age12kw8at3rnc9j0uzefe5w4930jw88fe36vukfgak4emrty8w74v3qhaa0yc",
    "AGE-SECRET-KEY-1MN5HAZ9LMG20NHRN7UYJ3FAXNYXKGSP3FTE3RKWQA5AQP7JUZQ3SN753FR",
];

/// Writes a file of keys as an editor on Windows would, and returns its path.
fn key_file(dir: &TestDir, name: &str, keys: &[&str]) -> String {
    let path = dir.file(name);
    fs::write(&path, format!("\u{feff}# keys\r\n\r\n {} \r\n", keys.join("\r\n"))).expect("a file");
    path.display().to_string()
}

#[test]
fn a_restore_needs_the_secret_key_and_changes_nothing_without_it() {
    let (pair, plaintext) = (SourceAndTarget::new(), "a-value-that-is-not-to-be-seen");
    let (location, source) = (&location(&pair.dir), &at(pair.source.port));
    let [right, wrong] = [OLD, NEW].map(|[public, secret]| key_file(&pair.dir, public, &[secret]));
    let recipients = key_file(&pair.dir, "recipients", &[OLD[0]]);
    let follower = pair.follow(&["--recipients-file", &recipients]);
    pair.source.client().lines(&["FLUSHDB", &format!("SET count {plaintext}")]);
    wait_for_archive(&pair.dir);
    drop(follower);
    for file in files(&pair.dir.file("backups")) {
        let mut gunzip = std::process::Command::new("gzip");
        let bytes = gunzip.arg("-dcf").arg(&file).output().expect("gzip").stdout;
        let text = String::from_utf8_lossy(&bytes);
        assert!(
            ![plaintext, "REDIS00", "SETUSER"].iter().any(|secret| text.contains(secret)),
            "{file:?}"
        );
    }
    assert_eq!(pair.undo_times().len(), 1);
    assert!(backup(&["verify", location], 0).contains("Only checksums were checked"));
    assert!(backup(&["verify", "--identity", &right, location], 0).contains("ok, 2 writes"));
    backup(&["verify", "--identity", &wrong, location], 1);

    pair.target.client().ok("SET count kept");
    for (options, error) in [
        (&[][..], format!("Add --identity with the secret key of {}", OLD[0])),
        (&["--identity", &wrong], format!("It is encrypted to {}", OLD[0])),
        (&["--identity", &recipients], "line 3: this is a public key".into()),
    ] {
        assert!(restore(&pair.dir, pair.target.port, options, 1).contains(&error), "{error}");
        assert_eq!(pair.counts()[1], "kept");
    }
    restore(&pair.dir, pair.target.port, &["--identity", &right], 0);
    assert_eq!(pair.counts()[1], plaintext);
    assert!(backup(&["create", source, location], 1).contains("has encrypted backups"));
    let refusal = backup(&["create", "--recipient", OLD[1], source, location], 1);
    assert!(refusal.contains("this is a secret key") && !refusal.contains(OLD[1]), "{refusal}");
}

#[test]
fn keys_are_introduced_and_rotated_without_a_gap_and_old_files_expire() {
    let pair = SourceAndTarget::new();
    let location = &location(&pair.dir);
    let both = key_file(&pair.dir, "both", &[OLD[1], NEW[1]]);
    for options in [&[][..], &["--recipient", OLD[0]], &["--recipient", NEW[0]]] {
        pair.increment();
        let follower = pair.follow(options);
        assert!(!follower.log().contains("gap"), "{}", follower.log());
    }
    let list = backup(&["verify", "--identity", &both, location], 0);
    let first = list.split(' ').next().expect("an ID");
    let new = key_file(&pair.dir, "new", &[NEW[1]]);
    let refusal = restore(&pair.dir, pair.target.port, &["--backup", first, "--identity", &new], 1);
    assert!(refusal.contains(OLD[0]), "{refusal}");
    for options in [&["--backup", first, "--identity", &both][..], &["--identity", &new]] {
        restore(&pair.dir, pair.target.port, options, 0);
        assert_eq!(pair.counts(), ["3", "3"]);
    }
    let old_files = files(&pair.dir.file("backups/snapshots"));
    let _follower = pair.follow(&["--recipient", NEW[0], "--snapshot-every", "1s", "--keep", "1s"]);
    wait_until("the old files are deleted", || old_files.iter().all(|file| !file.exists()));
}

/// The fixture was written by the commit "backup: Add encryption, users and rehearsals". The data
/// of [`populate`] is in the log, and the user `app` in the snapshot.
#[test]
fn the_second_format_is_restored() {
    let (server, expected, dir) = (Server::start(), Server::start(), TestDir::new());
    let (fixture, identity) =
        (&super::copy_fixture("backup-2", &dir), key_file(&dir, "key", &[OLD[1]]));
    backup(&["restore", "--users", "--identity", &identity, fixture, &at(server.port)], 0);
    populate(expected.port);
    assert_eq!(contents(server.port), contents(expected.port));
    server.client().ok("AUTH app secret");
}
