//! Runs Debian's redis-check-aof and Holdfast's on the same files, and compares the output and the
//! resulting files.

use crate::check_rdb::saved;
use crate::support::check_aof::{Ended, Files, RESTORE, commands, run};
use std::process::Command;
use testkit::{Program, holdfast_command};

/// Runs both programs, which must agree, and returns Holdfast's result. Only Holdfast's marks a
/// file that it has truncated to a timestamp.
fn both(files: &Files<'_>, args: &[&str], answer: &str) -> Ended {
    let mut theirs = run(Command::new("redis-check-aof"), files, args, answer);
    let ours = run(holdfast_command(&["check-aof"]), files, args, answer);
    let before: Vec<_> = files.iter().map(|(_, file)| file.escape_ascii().to_string()).collect();
    for (after, before) in theirs.2.iter_mut().zip(&before) {
        if after != before && args[0] == "--truncate-to-timestamp" {
            after.push_str(RESTORE);
        }
    }
    assert_eq!(ours, theirs, "{args:?} {answer:?} {before:?}");
    ours
}

/// Runs both programs on a single file in every mode, and returns the exit codes.
fn every_way(file: &[u8]) -> Vec<Option<i32>> {
    let ways: [(&[&str], &str); 3] = [
        (&["a.aof"], ""),
        (&["--fix", "a.aof"], "yes\n"),
        (&["--truncate-to-timestamp", "1700000001", "a.aof"], ""),
    ];
    ways.map(|(args, answer)| both(&[("a.aof", file.to_vec())], args, answer).0).to_vec()
}

/// A small file with every kind of entry.
fn small() -> Vec<u8> {
    commands(&[
        "PING",
        "#TS:1700000001",
        "MULTI",
        "SET a b",
        "exec",
        "#any",
        "#TS:1700000002",
        "PING",
    ])
}

#[test]
fn complete_files_are_valid() {
    let sound = Some(0);
    assert_eq!(every_way(&small()), [sound; 3]);
    assert_eq!(every_way(b""), [sound; 3]);
    let dump = saved(Program::Redis, "");
    assert_eq!(every_way(&dump), [sound; 3]);
    assert_eq!(every_way(&[dump, small()].concat()), [sound; 3]);
    let large = commands(&["SET a b", &format!("SET b {}", "x".repeat(300_000)), "GET b"]);
    assert_eq!(every_way(&large), [sound; 3]);
    // The file has no entries before that timestamp.
    let late = commands(&["#TS:1700000002", "SET a b"]);
    assert_eq!(every_way(&late), [sound, sound, Some(1)]);
}

#[test]
fn truncation_is_reported_at_the_same_offset() {
    let file = small();
    for length in testkit::sampling::cases(file.len(), 0).skip(1) {
        every_way(&file[..length]);
    }
    let dump = saved(Program::Redis, "");
    for cut in [7, 8, 9, dump.len() - 9, dump.len() - 1] {
        assert_eq!(every_way(&dump[..cut])[0], Some(1), "{cut}");
    }
    let all = [dump.clone(), small()].concat();
    for cut in [1, 10, 60, 100] {
        every_way(&all[..dump.len() + cut]);
    }
}

#[test]
fn corruption_is_reported_at_the_same_offset() {
    let file = small();
    for (kind, byte) in [b'1', b'\n', 0xE9].into_iter().enumerate() {
        for place in testkit::sampling::cases(file.len(), kind) {
            let mut damaged = file.clone();
            damaged[place] = byte;
            both(&[("a.aof", damaged)], &["--fix", "a.aof"], "Y");
        }
    }
    let mut dump = saved(Program::Redis, "");
    *dump.last_mut().expect("a checksum") ^= 1;
    assert_eq!(every_way(&[dump, small()].concat())[0], Some(1));
    for text in [
        "*1\r\n$-1\r\n",
        "*1\r\n$99999999999999999999\r\n",
        "*1\r\n$2000000\r\nabc",
        "*-1\r\n*0\r\n* +1\r\n$ 1\r\na\r\n",
        "*1\r\n$5\r\nMULTI\r\n*1\r\n$5\r\nMULTI\r\n",
        "*1\r\n$4\r\nEXEC\r\n",
        "SET a b\r\n",
        "*00000000000000000001\r\n$1\r\na\r\n",
        "#TS:x\r\n",
        "#TS:99999999999999999999\r\n",
    ] {
        every_way(text.as_bytes());
        every_way(&[commands(&["GET a"]), text.into()].concat());
    }
    for length in [120, 126, 127, 1022, 1023, 1024, 5000] {
        let zeros = format!("*{}1\r\n$1\r\na\r\n", "0".repeat(length));
        every_way(zeros.as_bytes());
        every_way(format!("#{}\r\n", "x".repeat(length)).as_bytes());
    }
}

const MANIFEST: &str = "file a.1.base.rdb seq 1 type b\n\
                        file a.1.incr.aof seq 1 type i\n\
                        file a.2.incr.aof seq 2 type i\n";

/// Runs both programs on a manifest and its files in every way.
fn parts(manifest: &str, base: &[u8], first: &[u8], second: &[u8]) -> Vec<Option<i32>> {
    let files = [
        ("a.manifest", manifest.into()),
        ("a.1.base.rdb", base.to_vec()),
        ("a.1.incr.aof", first.to_vec()),
        ("a.2.incr.aof", second.to_vec()),
    ];
    let ways: [(&[&str], &str); 4] = [
        (&["a.manifest"], ""),
        (&["--fix", "./a.manifest"], "y\n"),
        (&["--truncate-to-timestamp", "1700000001", "a.manifest"], ""),
        (&["--truncate-to-timestamp", "0", "a.manifest"], ""),
    ];
    ways.map(|(args, answer)| both(&files, args, answer).0).to_vec()
}

#[test]
fn all_files_of_a_manifest_are_checked() {
    let (sound, failed) = (Some(0), Some(1));
    let (dump, small) = (saved(Program::Redis, ""), small());
    let torn = &small[..small.len() - 3];
    let early = commands(&["SET a b"]);
    assert_eq!(parts(MANIFEST, &dump, &early, &small), [sound; 4]);
    assert_eq!(parts(MANIFEST, &early, b"", &early), [sound; 4]);
    assert_eq!(parts(MANIFEST, b"", &early, b""), [sound; 4]);
    assert_eq!(parts(MANIFEST, &dump, &early, torn), [failed, sound, sound, failed]);
    // Only the last file may be truncated.
    assert_eq!(parts(MANIFEST, &dump, torn, &early), [failed; 4]);
    assert_eq!(parts(MANIFEST, torn, &early, &early), [failed; 4]);
    assert_eq!(parts(MANIFEST, &dump[..50], &early, &early), [failed; 4]);
}

#[test]
fn invalid_manifests_get_the_same_errors() {
    let early = commands(&["SET a b"]);
    let sound = "file a.1.base.rdb seq 1 type b\n";
    for (manifest, code) in [
        (MANIFEST.replace('\n', " other x\r\n"), 0),
        (format!("# mine\n{MANIFEST}"), 0),
        (format!("{sound}file a.7.incr.aof seq 1 type h\n"), 0),
        (format!("{sound}file a.7.incr.aof seq 1 type i\n"), 1),
        (MANIFEST.replace("a.1.base", "a.7.base"), 1),
        (format!("{sound}\n"), 1),
        (format!("{sound}{sound}"), 1),
        (format!("{sound}wrong\n"), 1),
        (format!("wrong\n{sound}"), 1),
        (format!("{sound}file \"a\n"), 1),
        (MANIFEST.replace("file a.1.incr", "file ../a.1.incr"), 1),
        (MANIFEST.replace("seq 2", "seq 1"), 1),
        (MANIFEST.replace("seq 2", "seq x"), 1),
        (MANIFEST.replace("type i", "type x"), 1),
        (String::from("file\n"), 1),
    ] {
        let codes = parts(&manifest, &early, &early, &early);
        assert_eq!(codes, [Some(code); 4], "{manifest}");
    }
}

#[test]
fn the_command_line_is_the_same() {
    let file = [("a.aof", small())];
    for args in [
        &[][..],
        &["--fix"],
        &["a.aof", "--fix"],
        &["a.aof", "a.aof"],
        &["--truncate-to-timestamp", "a.aof"],
        &["--truncate-to-timestamp", "x", "a.aof"],
        &["--truncate-to-timestamp", "1x", "a.aof"],
        &["--truncate-to-timestamp", "99999999999999999999", "a.aof"],
        &["--truncate-to-timestamp", "a.aof", "1700000001"],
        &["--fix", "--truncate-to-timestamp", "1700000001", "a.aof"],
        &["--fix", "nothing.aof"],
        &["nothing/a.aof"],
        &["."],
    ] {
        assert_eq!(both(&file, args, "y\n").0, Some(1), "{args:?}");
    }
    for (time, code) in [("", 0), (" +1700000001", 0), ("-5", 0), ("0", 0)] {
        let args = ["--truncate-to-timestamp", time, "a.aof"];
        assert_eq!(both(&file, &args, "").0, Some(code), "{time:?}");
    }
    for answer in ["", "\n", " y\n", "Yes", "no"] {
        both(&[("a.aof", b"*1\r\n".to_vec())], &["--fix", "a.aof"], answer);
    }
}
