//! Fixtures for the tests in the modules named `check_aof`.

use std::fs;
use std::process::Command;
use testkit::{TestDir, run_with_input};
use wire::request::encode;

/// Files by their names.
pub(crate) type Files<'a> = [(&'a str, Vec<u8>)];
/// A program's exit status and output, and the files afterwards.
pub(crate) type Ended = (Option<i32>, Vec<String>, Vec<String>);

/// The annotation after a truncation to a timestamp, as [`run`] returns it.
pub(crate) const RESTORE: &str = "#RESTORE:N";

pub(crate) fn run(mut command: Command, files: &Files<'_>, args: &[&str], answer: &str) -> Ended {
    let dir = TestDir::new();
    for (name, bytes) in files {
        fs::write(dir.file(name), bytes).expect("a file");
    }
    let output = run_with_input(command.args(args).current_dir(dir.data()), answer);
    let text = String::from_utf8_lossy(&output.stdout);
    let lines = text.lines().map(alike).filter(|line| !line.is_empty());
    let read = |name| fs::read(dir.file(name)).expect("it is still there");
    let after = files.iter().map(|(name, _)| without_restore_id(&read(name)));
    (output.status.code(), lines.collect(), after.collect())
}

fn without_restore_id(file: &[u8]) -> String {
    let text = file.escape_ascii().to_string();
    let is_id = |id: &str| id.strip_suffix("\\r\\n").is_some_and(|id| id.parse::<u64>().is_ok());
    match text.rsplit_once("#RESTORE:") {
        Some((before, id)) if is_id(id) => format!("{before}{RESTORE}"),
        _ => text,
    }
}

/// Strips the nondeterministic parts of a line of Redis's output: the pid and timestamp of a log
/// line, and stray memory after a truncated line.
pub(crate) fn alike(line: &str) -> String {
    let logged = line.split_once(" # ").filter(|(before, _)| before.contains(":C "));
    let line = logged.map_or(line, |(_, text)| text);
    match line.split_once("got: 00") {
        Some((before, _)) => format!("{before}got: 00"),
        None => line.to_string(),
    }
}

pub(crate) fn commands(lines: &[&str]) -> Vec<u8> {
    let mut file = Vec::new();
    for line in lines {
        if line.starts_with('#') {
            file.extend_from_slice(format!("{line}\r\n").as_bytes());
        } else {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            encode(&words, &mut file);
        }
    }
    file
}
