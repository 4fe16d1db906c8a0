//! Runs Debian's redis-check-rdb and Holdfast's on the same files: valid, truncated at every byte,
//! and corrupt.

use std::fs;
use std::path::Path;
use std::process::Command;
use testkit::{Outcome, Program, TestDir, holdfast_command};

/// The output of Debian's program for a file, then that of Holdfast's.
fn both(path: &Path) -> [(Option<i32>, Vec<String>); 2] {
    [Command::new("redis-check-rdb"), holdfast_command(&["check-rdb"])].map(|mut command| {
        let Outcome { code, stdout, .. } = Outcome::of(command.arg(path));
        let lines = stdout.lines().filter(|line| !line.contains("# Terminating server"));
        (code, lines.map(alike).collect())
    })
}

/// The same for a file with these bytes.
fn check_bytes(bytes: &[u8]) -> [(Option<i32>, Vec<String>); 2] {
    let dir = TestDir::new();
    fs::write(dir.file("dump.rdb"), bytes).expect("a file");
    both(&dir.file("dump.rdb"))
}

/// Strips Redis's implementation details from a line: source locations, and the missing name of the
/// stream type.
fn alike(line: &str) -> String {
    let stream = line.replace("19 (unknown)", "19 (stream-v2)");
    match stream.split_once("Internal error in RDB reading") {
        None => stream,
        Some((offset, reason)) => {
            let reason = reason.split_once("-> ").map_or(reason, |(_, reason)| reason);
            format!("{offset}{reason}")
        }
    }
}

/// A file with a key of every type, expiries and two databases.
pub(super) fn saved(program: Program, types: &str) -> Vec<u8> {
    let server = program.start();
    let mut client = server.client();
    let long = format!("SET long {}", "0123456789".repeat(20));
    let lines = [
        "SET text hello",
        "SET number 12345",
        &long,
        "SET late x PXAT 4102444800000",
        "RPUSH list a b 3",
        "HSET hash f v g 1",
        "SADD set a b",
        "SADD numbers 1 2 300",
        "ZADD sorted 1.5 a 2 b",
        "SELECT 3",
        "SET other 1",
    ];
    for line in lines.into_iter().chain(types.lines()) {
        let reply = client.line(line);
        assert!(!reply.starts_with('-'), "{line}: {reply}");
    }
    assert_eq!(client.line("SAVE"), "+OK");
    fs::read(server.dir.file("dump.rdb")).expect("it was saved")
}

const STREAM: &str = "XADD stream 1-1 a b\nXGROUP CREATE stream group 0\n\
                      XREADGROUP GROUP group consumer STREAMS stream >\nXADD stream 1-2 a c";

#[test]
fn complete_files_are_valid() {
    for (program, types) in
        [(Program::Holdfast, ""), (Program::Redis, ""), (Program::Redis, STREAM)]
    {
        let mut bytes = saved(program, types);
        let length = bytes.len();
        let [theirs, ours] = check_bytes(&bytes);
        assert_eq!(ours, theirs);
        assert_eq!(ours.0, Some(0));
        assert!(ours.1.contains(&format!("[offset {length}] \\o/ RDB looks OK! \\o/")), "{ours:?}");
        // Without a checksum, and with trailing bytes.
        bytes[length - 8..].fill(0);
        bytes.extend_from_slice(b"more");
        let [theirs, ours] = check_bytes(&bytes);
        assert_eq!(ours, theirs);
        assert_eq!(ours.0, Some(0));
    }
}

#[test]
fn truncation_is_reported_at_the_same_offset() {
    let bytes = saved(Program::Redis, STREAM);
    for length in testkit::sampling::cases(bytes.len(), 0) {
        let [theirs, ours] = check_bytes(&bytes[..length]).map(|(status, mut lines)| {
            // Redis has a separate message for each part of a stream that may be missing.
            let stream = lines.iter().any(|line| line.contains("(stream-v2)"));
            let reason = lines.iter_mut().skip_while(|line| !line.contains("ERROR")).nth(1);
            if let Some(reason) = reason.filter(|_| stream) {
                reason.truncate(reason.find(']').expect("an offset"));
            }
            (status, lines)
        });
        assert_eq!(ours, theirs, "{length} of {} bytes", bytes.len());
        assert_eq!(ours.0, Some(1));
    }
}

#[test]
fn corruption_is_reported_at_the_same_offset() {
    let sound = saved(Program::Redis, "");
    let after = |text: &[u8]| {
        let found = sound.windows(text.len()).position(|window| window == text);
        found.expect("it is there") + text.len()
    };
    for (place, byte) in [
        (0, b'r'),
        (5, b'9'),
        (after(b"\x00\x04text"), 0xC5),
        (after(b"\x00\x04text\x05hel"), b'L'),
        (after(b"text\x05hello"), 99),
        (after(b"\x04long\xc3"), 2),
        (after(b"\x04hash") + 1, 0),
        (after(b"\x03set") + 1, 0xFE),
        (after(b"\x07numbers") + 1, 3),
        (after(b"\x06sorted") + 7, 0xFE),
        (after(b"\x04list") + 1, 7),
        (sound.len() - 1, !sound[sound.len() - 1]),
    ] {
        let mut bytes = sound.clone();
        bytes[place] = byte;
        let [theirs, ours] = check_bytes(&bytes);
        assert_eq!(ours, theirs, "{byte} at {place}");
        assert_eq!(ours.0, Some(1));
    }
}

#[test]
fn a_path_that_is_not_a_file_is_reported() {
    let dir = TestDir::new();
    let [theirs, ours] = both(&dir.file("nothing"));
    assert_eq!(ours, theirs);
    assert_eq!(ours.0, Some(1));
    let usage = Outcome::of(&mut holdfast_command(&["check-rdb"])).assert_code(1).stderr;
    assert_eq!(usage, "Usage: redis-check-rdb <rdb-file-name>\n");
}
