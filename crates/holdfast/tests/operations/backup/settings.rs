//! What a restore says about users, flushes, gaps and expired keys, and how it restores users.

use super::SourceAndTarget;
use crate::support::backup::{at, backup, location, restore, wait_for_archive};
use testkit::files;

#[test]
fn users_are_restored_on_request_and_never_replace_those_of_the_target() {
    let pair = SourceAndTarget::new();
    let (mut source, mut target) = (pair.source.client(), pair.target.client());
    source.lines(&[
        "ACL SETUSER app on >secret ~app:* +get (~other:* +set)",
        "ACL SETUSER both on >old",
    ]);
    target.lines(&["ACL SETUSER both on >new", "ACL SETUSER limited on >pw ~* +@all -acl"]);
    backup(&["create", &at(pair.source.port), &location(&pair.dir)], 0);
    assert!(
        restore(&pair.dir, pair.target.port, &[], 0)
            .contains("omits 3 users, unless you add --users")
    );
    assert_eq!(target.line("ACL GETUSER app"), "(null)");

    target.ok("SET count kept");
    let limited = ["--users", "--user", "limited", "--pass", "pw"];
    assert!(restore(&pair.dir, pair.target.port, &limited, 1).contains("Nothing was changed"));
    assert_eq!(pair.counts()[1], "kept");
    let output = restore(&pair.dir, pair.target.port, &["--users"], 0);
    assert!(output.contains("keeps its own user both, user default"), "{output}");
    assert_eq!(target.line("ACL GETUSER app"), source.line("ACL GETUSER app"));
    target.ok("AUTH both new");
}

#[test]
fn a_backup_whose_user_may_not_list_the_users_says_so() {
    let pair = SourceAndTarget::new();
    pair.source.client().ok("ACL SETUSER old on >pw +ping +info +dbsize +sync +psync +replconf");
    let (source, location) = (at(pair.source.port), location(&pair.dir));
    let output = backup(&["create", "--user", "old", "--pass", "pw", &source, &location], 0);
    assert!(output.contains("The users were not saved"), "{output}");
    assert!(restore(&pair.dir, pair.target.port, &[], 0).contains("The backup has no users"));
    assert!(restore(&pair.dir, pair.target.port, &["--users"], 1).contains("lacks its users"));
}

#[test]
fn the_plan_names_a_flush_and_the_result_counts_expired_keys() {
    let pair = SourceAndTarget::new();
    let mut client = pair.source.client();
    // The source then keeps expired keys.
    client.lines(&[
        "REPLAY RESTORE",
        "SET gone 1 PXAT 5",
        "SET renewed 1 PXAT 5",
        "SET live 1 EX 9999",
    ]);
    let _follower = pair.follow(&[]);
    client.lines(&[
        "PERSIST renewed",
        "SET later-1 1 PXAT 5",
        "SET later-2 1 PXAT 5",
        "SELECT 1",
        "FLUSHDB",
    ]);
    wait_for_archive(&pair.dir);
    let output = restore(&pair.dir, pair.target.port, &[], 0);
    let advice = format!("--time '{}' stops before it", pair.undo_times()[0]);
    assert!(output.contains("replays the FLUSHDB of") && output.contains(&advice), "{output}");
    assert!(output.contains("except 3 keys that had expired"), "{output}");
    for (options, count) in [(&["--match", "later-*"][..], 2), (&["--snapshot-only"], 2)] {
        let output = restore(&pair.dir, pair.target.port, options, 0);
        assert!(output.contains(&format!("except {count} keys that had expired")), "{output}");
    }
}

#[test]
fn the_plan_warns_of_a_backup_that_follows_the_loss_of_the_data() {
    let mut pair = SourceAndTarget::new();
    pair.increment();
    let follower = pair.follow(&[]);
    pair.source.restart();
    pair.wait_for_snapshots(&follower, 2);
    let newest = files(&pair.dir.file("backups/manifests")).pop().expect("a manifest");
    let id = newest.file_stem().expect("a name").to_string_lossy();
    let output = restore(&pair.dir, pair.target.port, &["--dry-run", "--backup", &id], 0);
    let (_, advice) = output.split_once("follows a gap").expect(&output);
    let time = advice.split('\'').nth(1).expect("a time");
    assert!(!restore(&pair.dir, pair.target.port, &["--time", time], 0).contains("gap"));
    assert_eq!(pair.counts(), ["(null)", "1"]);
}
