//! Holdfast's `redis-check-aof`: its output, and its changes to the files.

use crate::support::check_aof::{Files, RESTORE, commands, run};
use std::fs::{self, OpenOptions};
use std::io::{Read, Write};
use std::process::Stdio;
use testkit::{TestDir, holdfast_command, run_with_input};

/// On these files Redis's tool crashes, or corrupts or rejects valid data.
#[test]
fn files_that_redis_check_aof_mishandles_are_checked() {
    let check = |files: &Files<'_>, args: &[&str]| {
        run(holdfast_command(&["check-aof"]), files, args, "y\n")
    };
    let early = commands(&["SET a b"]);
    let endless = [&early[..], b"*1\r\n$9223372036854775805\r\nabc"].concat();
    let (code, lines, _) = check(&[("a.aof", endless.clone())], &["a.aof"]);
    assert_eq!(code, Some(1));
    let place = format!("{:x}: ", endless.len() - 3);
    let said = "Expected to read 9223372036854775807 bytes, got 3 bytes";
    assert!(lines[1].ends_with(&(place + said)), "{lines:?}");
    // A transaction is truncated as a whole.
    let inside = commands(&["SET a b", "MULTI", "SET a c", "#TS:2", "SET a d", "EXEC"]);
    let args = ["--truncate-to-timestamp", "1", "a.aof"];
    let (code, _, files) = check(&[("a.aof", inside)], &args);
    assert_eq!((code, &files[0]), (Some(0), &format!("{}{RESTORE}", early.escape_ascii())));
    // A value is not mistaken for a manifest.
    let value = commands(&["SET a \nfile"]);
    assert_eq!(check(&[("a.aof", value)], &["a.aof"]).0, Some(0));
    // A file saved by a text editor.
    let edited = "\u{feff}FILE a.aof SEQ 1 TYPE b";
    let files = [("a.manifest", edited.into()), ("a.aof", early)];
    let (code, lines, _) = check(&files, &["a.manifest"]);
    assert_eq!(code, Some(0), "{lines:?}");
}

#[test]
fn an_aof_in_use_by_a_server_is_not_truncated() {
    let dir = TestDir::new();
    let path = dir.file("a.aof");
    fs::write(&path, "*1\r\n$4\r\nPI").expect("a file");
    let mut command = holdfast_command(&["check-aof"]);
    command.arg("--fix").arg(&path).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().expect("it runs");
    let (mut said, mut byte) = (Vec::new(), [0]);
    let mut out = child.stdout.take().expect("a pipe");
    while !said.ends_with(b"[y/N]: ") {
        out.read_exact(&mut byte).expect("it asks");
        said.push(byte[0]);
    }
    let mut file = OpenOptions::new().append(true).open(&path).expect("a file");
    file.write_all(b"NG\r\n").expect("room");
    child.stdin.take().expect("a pipe").write_all(b"y\n").expect("it reads");
    assert_eq!(child.wait().expect("it ends").code(), Some(1));
    assert_eq!(fs::read(&path).expect("a file"), b"*1\r\n$4\r\nPING\r\n");
}

#[test]
fn a_truncation_deletes_the_lossless_copy_id() {
    const STATE: &str = "#+ checksum 1\nrecord 1 2\ncopy 00ff synced\nforgotten 3\n";
    let broken = [commands(&["SET a b", "#TS:2", "SET a c"]), b"*1\r\n$4\r\nPI".to_vec()].concat();
    for (args, answer, is_truncated) in [
        (&["--fix"][..], "y\n", true),
        (&["--truncate-to-timestamp", "1"], "", true),
        (&["--fix"], "n\n", false),
        (&[], "", false),
    ] {
        let dir = TestDir::new();
        fs::create_dir(dir.file("appendonlydir")).expect("a directory");
        fs::write(dir.file("appendonlydir/a.aof"), &broken).expect("a file");
        let names = ["lossless-6379.conf", "lossless-6380.conf", "witness-6379.conf"];
        for name in names {
            fs::write(dir.file(name), STATE).expect("a file");
        }
        let mut command = holdfast_command(&["check-aof"]);
        command.args(args).arg("a.aof").current_dir(dir.file("appendonlydir"));
        assert_eq!(run_with_input(&mut command, answer).status.success(), is_truncated, "{args:?}");
        let expected = if is_truncated { "record 1 2\nforgotten 3\n" } else { STATE };
        let found = names.map(|name| fs::read_to_string(dir.file(name)).expect("a file"));
        assert_eq!(found, [expected, expected, STATE], "{args:?}");
    }
}
