//! `holdfast backup rehearse`.

use super::SourceAndTarget;
use crate::support::backup::{at, backup, follow, location, metric, populate, wait_for_archive};
use crate::support::cluster::Up;
use crate::support::metrics;
use std::fs;
use std::io::Write;
use std::process::{Command, Stdio};
use testkit::client::Client;
use testkit::files;
use testkit::{TestDir, holdfast_command, ports, wait_until};

/// The name and the result of each check.
fn rehearse(dir: &TestDir, more: &[&str], code: i32) -> Vec<(String, bool)> {
    let output = backup(&[&["rehearse", "--json", &location(dir)], more].concat(), code);
    let json: serde_json::Value = serde_json::from_str(&output).expect(&output);
    let check = |check: &serde_json::Value| {
        let words = check["name"].as_str().expect("a name").split(' ');
        (Vec::from_iter(words.take(2)).join(" "), check["ok"] == true)
    };
    json["checks"].as_array().expect("checks").iter().map(check).collect()
}

fn results(passed: [bool; 3]) -> Vec<(String, bool)> {
    ["snapshot of", "log up", "log from"].map(String::from).into_iter().zip(passed).collect()
}

/// Changes the commands of the log, and gives the segments a valid checksum.
fn replace_in_log(dir: &TestDir, from: &str, to: &str) {
    for file in files(&dir.file("backups/log")) {
        let bytes = Command::new("gzip").arg("-dc").arg(&file).output().expect("gzip").stdout;
        let text = String::from_utf8_lossy(&bytes);
        if text.contains(from) {
            let output = fs::File::create(&file).expect("the file");
            let mut gzip =
                Command::new("gzip").stdin(Stdio::piped()).stdout(output).spawn().expect("gzip");
            gzip.stdin
                .take()
                .expect("a pipe")
                .write_all(text.replace(from, to).as_bytes())
                .expect("gzip");
            assert!(gzip.wait().expect("gzip").success());
        }
    }
}

#[test]
fn a_rehearsal_finds_a_log_that_is_intact_but_wrong() {
    let (pair, port) = (SourceAndTarget::new(), ports::reserve());
    let mut client = pair.source.client();
    client.lines(&[
        "REPLAY RESTORE",
        "SELECT 9",
        "SET expired 1 PXAT 5",
        "SETRANGE large 9000000 v",
    ]);
    let mut follower = pair.follow(&[]);
    client.lines(&["SET between right", "APPEND large w", "PFADD visitors a", "PFCOUNT visitors"]);
    wait_for_archive(&pair.dir);
    follower.kill();
    follower = pair.follow(&["--snapshot-every", "1s"]);
    follower.kill();
    let _follower = pair.resume(&["--metrics", &at(port)]);
    client.lines(&["SET after-1 v", "SET after-2 v"]);
    wait_for_archive(&pair.dir);
    assert_eq!(rehearse(&pair.dir, &["--record"], 0), results([true; 3]));

    let words = ["rehearse", "--record", "--json", "--identity", "missing", &location(&pair.dir)];
    assert!(backup(&words, 1).contains("\"ok\": false"));
    replace_in_log(&pair.dir, "right", "wrong");
    assert_eq!(rehearse(&pair.dir, &["--record"], 1), results([true, true, false]));
    replace_in_log(&pair.dir, "after-2", "after-1");
    let output = backup(&["rehearse", "--record", &location(&pair.dir)], 1);
    assert!(
        output.contains("the source had 6") && output.contains("'between' in database 9"),
        "{output}"
    );
    let wait_for_failures = |count: u32| {
        let line = format!("rehearsal_failures {count}\n");
        wait_until("the metrics have the failures", || {
            metrics::get(port, "/metrics").is_some_and(|(_, page)| page.contains(&line))
        });
    };
    wait_for_failures(3);
    assert!(metric(port, "holdfast_backup_rehearsal_duration_seconds") > 0.0);
    fs::write(pair.dir.file("backups/checks/rehearsal.json"), "{").expect("a record");
    wait_for_failures(1);
}

#[test]
fn a_cluster_that_is_written_and_resharded_passes() {
    let (cluster, dir) = (Up::with_node_timeout(30_000), TestDir::new());
    populate(cluster.port + 500);
    let mut follower = follow(cluster.port, &dir, &["--snapshot-every", "2s"]);
    cluster.reshard(1, 2, &["--slots", "2000"]).assert_code(0);
    let (mut client, saved) =
        (Client::connect(cluster.port + 500), follower.log().matches("Saved").count());
    let mut round = 0;
    wait_until("two further snapshots", || {
        round += 1;
        client.lines(&Vec::from_iter((0..20).map(|key| format!("SET new:{round}:{key} v PX 500"))));
        follower.log().matches("Saved").count() >= saved + 2
    });
    follower.kill();
    assert_eq!(rehearse(&dir, &[], 0).last(), results([true; 3]).last());
    let list = backup(&["verify", &location(&dir)], 0);
    rehearse(&dir, &["--backup", list.split(' ').next().expect("an ID")], 0);
}

#[test]
fn the_temporary_server_ends_with_a_rehearsal_that_is_killed() {
    let pair = SourceAndTarget::new();
    crate::support::backup::fill(pair.source.port, "key:", 200_000);
    backup(&["create", &at(pair.source.port), &location(&pair.dir)], 0);
    let mut command = holdfast_command(&["backup", "rehearse", &location(&pair.dir)]);
    command.env("TMPDIR", pair.dir.file(""));
    let mut rehearsal = pair.dir.spawn(command);
    let children = format!("/proc/{0}/task/{0}/children", rehearsal.id());
    let is_server = |pid: &String| {
        fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|words| words.ends_with(b"server\0-\0"))
    };
    let server = testkit::until("the server", || {
        fs::read_to_string(&children).ok().map(|pid| pid.trim().to_string()).filter(is_server)
    });
    rehearsal.kill();
    wait_until("the server has ended", || !is_server(&server));
}
