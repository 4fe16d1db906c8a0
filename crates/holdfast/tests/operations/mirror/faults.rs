//! Each request of `mirror`, `mirror switch` and `mirror promote` fails in turn.

use super::{copy, mirror, standby, start};
use crate::support::backup::at;
use std::fs;
use testkit::{Fault, Faults, Outcome, Server, TestDir, holdfast_command, wait_until};

/// Leaves out the requests of a survey that only `doctor` evaluates.
fn is_relevant(request: &str) -> bool {
    let optional = ["PING", "CLIENT", "PUBSUB", "SLOWLOG", "CONFIG GET", "ACL", "EVENTLOG"];
    !optional.iter().any(|name| request.starts_with(name))
}

fn reset(target: &Server, lines: &[&str]) {
    let mut client = target.client();
    client.lines(&[&["CONFIG SET standby no", "FLUSHALL"], lines].concat());
    client.ok("CONFIG SET standby yes");
}

fn accepts_writes(server: &Server) -> bool {
    server.client().line("DEL missing") == ":0"
}

fn attempt(words: &[&str]) -> Outcome {
    Outcome::of(holdfast_command(&["mirror"]).args(words))
}

fn mirror_survives(fault: Fault) {
    let (source, target, faults) = (Server::with(&[]), standby(), Faults::default());
    let relay = faults.relay(target.port).expect("a relay");
    let (mut writer, mut reader) = (source.client(), target.client());
    writer.lines(&["RPUSH list a b", "SELECT 3", "SET other 1", "SELECT 0"]);
    faults.sweep(fault, is_relevant, |round| {
        reset(&target, &["SET foreign 1"]);
        let dir = TestDir::new();
        let spawn = || start(&dir, [source.port, relay.port], &["--replace"]);
        let running = round.run(|| {
            let process = spawn();
            for _ in 0..2 {
                let count = writer.integer("INCR count").to_string();
                let is_over = || faults.failed().is_some() || reader.line("GET count") == count;
                wait_until("the write or the fault", is_over);
            }
            (fault != Fault::Outage).then_some(process)
        });
        let _process = running.unwrap_or_else(spawn);
        writer.line("INCR count");
        let expected = format!("[{} (null)]", writer.line("GET count"));
        reader.repeat_until("MGET count foreign", &expected);
        reader.repeat_until("LRANGE list 0 -1", "[a b]");
        wait_until("the status", || reader.line("EXISTS holdfast-mirror:status") == ":1");
        let lines = ["SELECT 3", "GET other", "SELECT 0", "MGET count foreign"];
        assert_eq!(reader.lines(&lines), ["+OK", "1", "+OK", &expected]);
    });
}

#[test]
fn a_mirror_survives_each_error_reply() {
    mirror_survives(Fault::ErrorReply);
}

#[test]
fn a_mirror_survives_each_lost_reply() {
    mirror_survives(Fault::CloseAfter);
}

#[test]
fn a_mirror_can_be_killed_before_each_request() {
    mirror_survives(Fault::Outage);
}

#[test]
fn a_mirror_survives_each_failed_request_to_its_source() {
    let (source, target, faults) = (Server::with(&[]), standby(), Faults::default());
    let relay = faults.relay(source.port).expect("a relay");
    let (mut writer, mut reader) = (source.client(), target.client());
    // The polls and acknowledgements have no end.
    let is_sync = |request: &str| {
        let is_sync = ["REPLCONF", "PSYNC", "SYNC"].iter().any(|name| request.starts_with(name));
        is_sync && !request.starts_with("REPLCONF ACK")
    };
    for fault in [Fault::ErrorReply, Fault::CloseAfter] {
        faults.sweep(fault, is_sync, |round| {
            reset(&target, &[]);
            let dir = TestDir::new();
            let count = writer.integer("INCR count").to_string();
            let spawn = || start(&dir, [relay.port, target.port], &[]);
            let running = round.run(|| {
                let mut process = spawn();
                wait_until("the copy or an exit", || {
                    process.exit_status().is_some() || reader.line("GET count") == count
                });
                let Some(status) = process.exit_status() else { return Some(process) };
                assert!(!status.success() && process.log().contains(&at(relay.port)));
                None
            });
            let _process = running.unwrap_or_else(spawn);
            reader.repeat_until("GET count", &writer.integer("INCR count").to_string());
        });
    }
}

#[test]
fn a_mirror_that_cannot_write_its_files_leaves_the_target_as_it_is() {
    let (source, target) = (Server::with(&[]), standby());
    source.client().ok("SET new 1");
    for name in ["mirror", "log", "snapshots", "manifests"] {
        reset(&target, &["SET old 1"]);
        let dir = TestDir::new();
        let obstacle = dir.file("spool").join(name);
        fs::create_dir_all(dir.file("spool")).unwrap();
        fs::write(&obstacle, "not a directory").unwrap();
        let spawn = || start(&dir, [source.port, target.port], &["--replace"]);
        let failing = spawn();
        wait_until("an error that names the file", || {
            failing.log().contains(&format!("spool/{name}"))
        });
        drop(failing);
        assert_eq!(target.client().line("MGET old new"), "[1 (null)]");
        fs::remove_file(&obstacle).unwrap();
        let _process = spawn();
        target.client().repeat_until("MGET old new", "[(null) 1]");
    }
}

fn switch_survives(fault: Fault) {
    let (source, target, faults) = (Server::with(&[]), standby(), Faults::default());
    let relays = [&source, &target].map(|server| faults.relay(server.port).expect("a relay"));
    let [from, to] = relays.each_ref().map(|relay| at(relay.port));
    faults.sweep(fault, is_relevant, |round| {
        reset(&target, &[]);
        source.client().ok("CONFIG SET standby no");
        let dir = TestDir::new();
        let _process = copy(&dir, [source.port, target.port], &[]);
        let count = source.client().integer("INCR count").to_string();
        let first = round.run(|| attempt(&["switch", &from, &to]));
        assert!(!(accepts_writes(&source) && accepts_writes(&target)), "{}", first.text());
        if first.text().contains("The source accepts writes again") {
            assert!(accepts_writes(&source));
        }
        if first.code != Some(0) {
            let second = attempt(&["switch", &from, &to]);
            if second.code != Some(0) {
                assert!(second.text().contains("mirror promote"), "{}", second.text());
                finish_promotion(&to);
            }
        }
        assert!(!accepts_writes(&source) && accepts_writes(&target));
        assert_eq!(target.client().lines(&["GET count", "DBSIZE"]), [&count, ":1"]);
    });
}

/// If only the last reply was lost, nothing is left to do.
fn finish_promotion(target: &str) {
    let said = attempt(&["promote", target]).text();
    assert!(said.contains("of the source up to") || said.contains("is not a standby"), "{said}");
}

#[test]
fn a_switch_survives_each_error_reply() {
    switch_survives(Fault::ErrorReply);
}

#[test]
fn a_switch_survives_each_lost_reply() {
    switch_survives(Fault::CloseAfter);
}

#[test]
fn a_switch_can_be_killed_before_each_request() {
    switch_survives(Fault::Outage);
}

/// The keys of a complete copy, as the first release of the mirror writes them.
const COPY: [&str; 3] = [
    "SET key 1",
    "SET holdfast-mirror:{0} 7:1:5:0",
    r#"SET holdfast-mirror:status {"time":1700000000000,"offsets":{"abc":1}}"#,
];

#[test]
fn a_promotion_can_be_repeated_after_any_failure() {
    let (target, faults) = (standby(), Faults::default());
    let relay = faults.relay(target.port).expect("a relay");
    for fault in Fault::ALL {
        faults.sweep(fault, is_relevant, |round| {
            reset(&target, &COPY);
            if round.run(|| attempt(&["promote", &at(relay.port)])).code != Some(0) {
                finish_promotion(&at(relay.port));
            }
            assert!(accepts_writes(&target));
            assert_eq!(target.client().line("KEYS *"), "[key]");
        });
    }
}

#[test]
fn a_forced_promotion_of_a_partial_copy_says_so() {
    let target = standby();
    reset(&target, &[COPY[0], "SET holdfast-mirror:{0} 7:0:5:0", COPY[2]]);
    mirror(&["promote", &at(target.port)], 1);
    assert!(mirror(&["promote", "--force", &at(target.port)], 0).contains("is incomplete"));
}
