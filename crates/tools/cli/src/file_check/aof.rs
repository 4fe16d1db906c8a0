//! `redis-check-aof`: validates an append-only file, with the output of Redis's tool.
//!
//! Redis's messages go to standard output. Additional hints about files damaged by an editor go to
//! standard error.

mod copy_id;
mod kind;
mod messages;
mod part;

use kind::Kind;
use messages::{flaw, named};
use part::{Part, Verdict};
use std::ffi::OsStr;
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::process::ExitCode;
use store::aof::Manifest;
use wire::number::leading;

const USAGE: &str = "Usage: redis-check-aof [--fix|--truncate-to-timestamp $timestamp] \
                     <file.manifest|file.aof>";

/// The requested repairs.
#[derive(Clone, Copy, Default)]
struct Task {
    /// Truncate a corrupt tail, after confirmation.
    fix: bool,
    /// Truncate commands after this Unix time, in seconds.
    until: Option<i64>,
}

/// The message printed before exiting with an error.
type Failure = Vec<u8>;

/// Checks the file that the arguments name.
pub fn main(args: &[Vec<u8>]) -> ExitCode {
    match run(args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            print_line(&why);
            ExitCode::FAILURE
        }
    }
}

fn run(args: &[Vec<u8>]) -> Result<(), Failure> {
    let words: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
    let (task, path) = match words[..] {
        [b"-v" | b"--version"] => {
            let (redis, own) = (wire::REDIS_VERSION, wire::VERSION);
            print_line(format!("redis-check-aof {redis} (Holdfast {own})").as_bytes());
            return Ok(());
        }
        [b"-h" | b"--help"] => {
            print_line(USAGE.as_bytes());
            return Ok(());
        }
        [path] => (Task::default(), path),
        [b"--fix", path] => (Task { fix: true, until: None }, path),
        [b"--truncate-to-timestamp", time, path] => {
            let time = leading(time);
            if !time.exact || !time.rest.is_empty() {
                return Err(b"Invalid timestamp, aborting...".to_vec());
            }
            // As in Redis, 0 means no timestamp.
            (Task { fix: false, until: Some(time.value).filter(|time| *time != 0) }, path)
        }
        _ => return Err(USAGE.into()),
    };
    match kind::of(path)? {
        Kind::Manifest => all(path, task),
        kind => single(path, kind, task),
    }
}

/// Checks a file as Redis wrote it before version 7.
fn single(path: &[u8], kind: Kind, task: Task) -> Result<(), Failure> {
    print_line(b"Start checking Old-Style AOF");
    let part = Part { name: path, path, is_last: true, has_preamble: kind == Kind::Snapshot };
    conclude("AOF ", path, part.check(task, &mut 1)?);
    Ok(())
}

/// Checks all files that a manifest names.
fn all(path: &[u8], task: Task) -> Result<(), Failure> {
    print_line(b"Start checking Multi Part AOF");
    let manifest = Manifest::parse(&kind::manifest(path)?).map_err(flaw)?;
    let dir = Path::new(OsStr::from_bytes(path)).parent().map(|dir| dir.as_os_str());
    let dir = dir.filter(|dir| !dir.is_empty()).map_or(&b"."[..], OsStr::as_bytes);
    let path_of = |name: &str| [dir, b"/", name.as_bytes()].concat();
    let mut left = manifest.parts().count();
    let mut lines = 1;
    let mut check = |what, name: &str, has_preamble| -> Result<(), Failure> {
        left -= 1;
        let (name, path) = (name.as_bytes(), path_of(name));
        let part = Part { name, path: &path, is_last: left == 0, has_preamble };
        conclude(what, name, part.check(task, &mut lines)?);
        Ok(())
    };
    if let Some(base) = &manifest.base {
        let has_preamble = kind::of(&path_of(&base.name))? == Kind::Snapshot;
        let format = if has_preamble { "RDB" } else { "RESP" };
        print_line(format!("Start to check BASE AOF ({format} format).").as_bytes());
        check("BASE AOF ", &base.name, has_preamble)?;
    }
    if !manifest.increments.is_empty() {
        print_line(b"Start to check INCR files.");
    }
    for increment in &manifest.increments {
        check("INCR AOF ", &increment.name, false)?;
    }
    print_line(b"All AOF files and manifest are valid");
    Ok(())
}

fn conclude(what: &str, name: &[u8], verdict: Verdict) {
    const CUT: &str = "Successfully truncated AOF ";
    print_line(&match verdict {
        Verdict::Valid => named(what, name, " is valid"),
        Verdict::Empty => named(what, name, " is empty"),
        Verdict::Shortened => named(CUT, name, ""),
        Verdict::EndsAt(time) => named(CUT, name, &format!(" to timestamp {time}")),
    });
}

/// Prints a line, ignoring write errors: the exit status also reports the result.
fn print_line(line: &[u8]) {
    let _ = io::stdout().write_all(&[line, b"\n"].concat());
}
