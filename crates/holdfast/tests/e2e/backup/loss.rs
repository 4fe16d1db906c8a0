//! The default restore of a source that has restarted without its data.

use super::Site;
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
    let mut site = Site::new();
    // Only the log has the keys, and later snapshots do not hide the loss.
    let follower = site.follow(&[]);
    fill(site.source.port, "key:", 100);
    wait_for_archive(&site.dir);
    for snapshots in [2, 3] {
        site.source.restart();
        site.wait_for_snapshots(&follower, snapshots);
    }
    site.increment();
    wait_for_archive(&site.dir);
    site.target.client().ok("SET own 1");
    let said = restore(&site.dir, site.target.port, &[], 1);
    assert!(said.contains("it had 100 keys"), "{said}");
    assert_eq!(site.target.client().line("KEYS *"), "[own]");

    restore(&site.dir, site.target.port, &["--backup", advice(&said, "--backup")], 0);
    assert_eq!(site.target.client().line("KEYS *"), "[count]");
    restore(&site.dir, site.source.port, &["--time", advice(&said, "--time")], 0);
    wait_for_archive(&site.dir);
    restore(&site.dir, site.target.port, &[], 0);
    assert_eq!(site.target.client().integer("DBSIZE"), 100);
}

#[test]
fn a_loss_between_single_backups_is_found_and_a_deletion_is_none() {
    let mut site = Site::new();
    let words = ["create", &at(site.source.port), &location(&site.dir)];
    fill(site.source.port, "key:", 100);
    backup(&words, 0);
    site.source.client().lines(&["FLUSHALL", "SET count 1"]);
    backup(&words, 0);
    site.assert_restorable();

    site.source.restart();
    backup(&words, 0);
    let said = restore(&site.dir, site.target.port, &[], 1);
    restore(&site.dir, site.source.port, &["--backup", advice(&said, "--backup")], 0);
    assert_eq!(site.counts(), ["1", "1"]);
}
