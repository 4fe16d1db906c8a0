//! Detects from its first bytes whether a file is a manifest, an RDB file or RESP commands.

use super::Failure;
use super::messages::{named, why};
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use store::rdb::is_snapshot;

/// Number of bytes examined.
const HEAD: u64 = 64 << 10;
/// Maximum size of a manifest.
const LONGEST: u64 = 16 << 20;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// A manifest of a multi-part AOF.
    Manifest,
    /// An RDB file; commands may follow.
    Snapshot,
    Commands,
}

/// Detects the kind of the file at `path`.
pub(super) fn of(path: &[u8]) -> Result<Kind, Failure> {
    Ok(guess(&beginning(path, HEAD)?))
}

/// The text of a manifest.
pub(super) fn manifest(path: &[u8]) -> Result<Vec<u8>, Failure> {
    let text = beginning(path, LONGEST + 1)?;
    if text.len() as u64 > LONGEST {
        return Err(named("The manifest ", path, " is longer than 16 MiB"));
    }
    Ok(text)
}

fn beginning(path: &[u8], longest: u64) -> Result<Vec<u8>, Failure> {
    let file = File::open(OsStr::from_bytes(path))
        .map_err(|error| named("Cannot open file ", path, &format!(": {}", why(&error))))?;
    let mut text = Vec::new();
    match file.take(longest).read_to_end(&mut text) {
        Ok(_) => Ok(text),
        Err(error) => {
            if error.kind() == io::ErrorKind::IsADirectory {
                eprintln!("This is a directory. Specify the manifest in it, or one of its files.");
            }
            Err(named("Cannot read file: ", path, ""))
        }
    }
}

/// Redis treats any file with a line starting with `file` as a manifest, even inside a value. Here
/// the first line that only commands can contain decides.
fn guess(head: &[u8]) -> Kind {
    if head.len() >= 8 && is_snapshot(head) {
        return Kind::Snapshot;
    }
    let text = wire::text_file::normalize(head);
    for line in text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii_start) {
        if matches!(line.first(), Some(b'*' | b'$')) {
            return Kind::Commands;
        }
        if line.get(..4).is_some_and(|word| word.eq_ignore_ascii_case(b"file")) {
            return Kind::Manifest;
        }
    }
    Kind::Commands
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_type_is_detected_from_its_first_bytes() {
        for (head, kind) in [
            (&b""[..], Kind::Commands),
            (b"REDIS0011", Kind::Snapshot),
            (b"VALKEY080", Kind::Snapshot),
            (b"REDIS00", Kind::Commands),
            (b"# mine\r\nfile a seq 1 type b", Kind::Manifest),
            (b"\xef\xbb\xbf  File a seq 1 type b\r\n", Kind::Manifest),
            (b"wrong\n\nfile a seq 1 type b\n", Kind::Manifest),
            (b"#TS:1\r\n*2\r\n$3\r\nGET\r\n$6\r\n\nfile \r\n", Kind::Commands),
            (b"x2\r\n$3\r\nGET\r\n$6\r\n\nfile \r\n", Kind::Commands),
        ] {
            assert_eq!(guess(head), kind, "{}", head.escape_ascii());
        }
    }
}
