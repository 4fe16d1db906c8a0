//! The default restore of a source that has restarted without its data.

use super::SourceAndTarget;
use crate::support::backup::{at, backup, fill, location, restore, wait_for_archive};

/// The value that a message gives for an option.
fn advice<'m>(message: &'m str, option: &str) -> &'m str {
    let (_, rest) = message.split_once(&format!("add {option} ")).expect(message);
    match rest.strip_prefix('\'') {
        Some(quoted) => quoted.split('\'').next().expect("a value"),
        None => rest.split_whitespace().next().expect("a value").trim_end_matches('.'),
    }
}

#[test]
fn the_operator_chooses_between_the_data_before_and_after_a_loss() {
    let mut pair = SourceAndTarget::new();
    // Only the log has the keys, and later snapshots do not hide the loss.
    let follower = pair.follow(&[]);
    fill(pair.source.port, "key:", 100);
    wait_for_archive(&pair.dir);
    for snapshots in [2, 3] {
        pair.source.restart();
        pair.wait_for_snapshots(&follower, snapshots);
    }
    pair.increment();
    wait_for_archive(&pair.dir);
    pair.target.client().ok("SET own 1");
    let said = restore(&pair.dir, pair.target.port, &[], 1);
    assert!(said.contains("it had 100 keys"), "{said}");
    assert_eq!(pair.target.client().line("KEYS *"), "[own]");

    restore(&pair.dir, pair.target.port, &["--backup", advice(&said, "--backup")], 0);
    assert_eq!(pair.target.client().line("KEYS *"), "[count]");
    restore(&pair.dir, pair.source.port, &["--time", advice(&said, "--time")], 0);
    wait_for_archive(&pair.dir);
    restore(&pair.dir, pair.target.port, &[], 0);
    assert_eq!(pair.target.client().integer("DBSIZE"), 100);
}

#[test]
fn a_loss_between_single_backups_is_found_and_a_deletion_is_none() {
    let mut pair = SourceAndTarget::new();
    let words = ["create", &at(pair.source.port), &location(&pair.dir)];
    fill(pair.source.port, "key:", 100);
    backup(&words, 0);
    pair.source.client().lines(&["FLUSHALL", "SET count 1"]);
    backup(&words, 0);
    pair.assert_restorable();

    pair.source.restart();
    backup(&words, 0);
    let said = restore(&pair.dir, pair.target.port, &[], 1);
    restore(&pair.dir, pair.source.port, &["--backup", advice(&said, "--backup")], 0);
    assert_eq!(pair.counts(), ["1", "1"]);
}
