//! The commands of a replication stream or a log segment: RESP arrays of strings.

use object_storage::SpillBuffer;
use std::io::Write;
use wire::command::{self, Command};
use wire::number::parse_usize;

/// The bytes are not a command.
#[derive(PartialEq, Eq, Debug, thiserror::Error)]
#[error("it has bytes that are not a command")]
pub(super) struct Malformed;

/// Reads the first command into `words`, and returns its length unless it is incomplete.
pub(super) fn parse<'b>(
    bytes: &'b [u8],
    words: &mut Vec<&'b [u8]>,
) -> Result<Option<usize>, Malformed> {
    words.clear();
    let Some((count, mut at)) = header(bytes, 0, b'*')? else { return Ok(None) };
    for _ in 0..count {
        let Some((len, start)) = header(bytes, at, b'$')? else { return Ok(None) };
        at = len.checked_add(start + 2).ok_or(Malformed)?;
        let Some(word) = bytes.get(start..at) else { return Ok(None) };
        words.push(word.strip_suffix(b"\r\n").ok_or(Malformed)?);
    }
    if words.is_empty() { Err(Malformed) } else { Ok(Some(at)) }
}

/// Returns the number in the line at `at`, and the end of that line.
#[inline]
fn header(bytes: &[u8], at: usize, kind: u8) -> Result<Option<(usize, usize)>, Malformed> {
    const LONGEST: usize = 24;
    let rest = &bytes[at..];
    let Some(end) = rest.iter().take(LONGEST).position(|byte| *byte == b'\n') else {
        return if rest.len() < LONGEST { Ok(None) } else { Err(Malformed) };
    };
    let digits = rest[..end].strip_prefix(&[kind]).and_then(|line| line.strip_suffix(b"\r"));
    Ok(Some((digits.and_then(parse_usize).ok_or(Malformed)?, at + end + 1)))
}

/// Appends a command.
pub(super) fn put(words: &[impl AsRef<[u8]>], out: &mut SpillBuffer) {
    // Writing to the buffer cannot fail.
    let _ = write!(out, "*{}\r\n", words.len());
    for word in words.iter().map(AsRef::as_ref) {
        let _ = write!(out, "${}\r\n", word.len());
        out.extend_from_slice(word);
        out.extend_from_slice(b"\r\n");
    }
}

/// The command or subcommand, if this version knows it.
pub(super) fn identify(words: &[&[u8]]) -> Option<&'static Command> {
    let spec = command::lookup(words.first()?)?;
    Some(words.get(1).and_then(|word| command::lookup_sub(spec, word)).unwrap_or(spec))
}

/// Whether a command empties or replaces whole databases.
pub(super) fn is_flush(words: &[&[u8]]) -> bool {
    ["flushall", "flushdb", "swapdb"].iter().any(|name| is(words, name))
}

pub(super) fn is(words: &[&[u8]], name: &str) -> bool {
    words[0].eq_ignore_ascii_case(name.as_bytes())
}

/// The numeric argument at this index.
pub(super) fn number<T: std::str::FromStr>(words: &[&[u8]], index: usize) -> Option<T> {
    str::from_utf8(words.get(index)?).ok()?.parse().ok()
}

/// The name of a command, for a message.
pub(super) fn name(words: &[&[u8]]) -> String {
    words[0][..words[0].len().min(32)].to_ascii_uppercase().escape_ascii().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_array_of_strings_is_a_command() {
        let (bytes, mut words) = (b"*2\r\n$3\r\nGET\r\n$2\r\n\r\n\r\n", Vec::new());
        assert!((0..bytes.len()).all(|end| parse(&bytes[..end], &mut words) == Ok(None)));
        assert_eq!(parse(bytes, &mut words), Ok(Some(bytes.len())));
        assert_eq!(words, [&b"GET"[..], b"\r\n"]);
        for bad in ["PING\r\n", "*0\r\n", "*1\r\n:1\r\n", "*1\r\n$1\r\nabc", "*1\r\n$-1\r\n"] {
            assert_eq!(parse(bad.as_bytes(), &mut words), Err(Malformed), "{bad}");
        }
    }
}
