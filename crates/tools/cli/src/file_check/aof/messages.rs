//! redis-check-aof's error messages, and Holdfast's additional hints.

use super::Failure;
use std::io;
use store::aof::ManifestError;
use store::aof::check::{Reason, Stop};

/// A text about a file, whose name may be any bytes.
pub(super) fn named(before: &str, name: &[u8], after: &str) -> Vec<u8> {
    [before.as_bytes(), name, after.as_bytes()].concat()
}

/// The OS error text without its number.
pub(super) fn why(error: &io::Error) -> String {
    error.to_string().split(" (os error").next().unwrap_or_default().to_string()
}

/// The message for an invalid manifest.
pub(super) fn flaw(flaw: ManifestError) -> Failure {
    const TITLE: &str = "\n*** FATAL AOF MANIFEST FILE ERROR ***\n";
    let location = flaw.line.map(|(number, line)| {
        let line = line.chars().take(1024).collect::<String>();
        format!("Reading the manifest file, at line {number}\n>>> '{line}'\n")
    });
    format!("{TITLE}{}{}", location.unwrap_or_default(), flaw.why).into_bytes()
}

/// Redis's message for the point where the check stopped, if it has one.
pub(super) fn reason(stop: Stop, name: &[u8], path: &[u8]) -> Option<Vec<u8>> {
    let text = match stop.why {
        Reason::UnexpectedByte(_) => return Some(named("AOF ", name, " format error")),
        Reason::TruncatedCommand | Reason::BadTime | Reason::PastTimestamp => return None,
        Reason::MissingCrlf(end) => {
            // C sign-extends these bytes.
            let [first, second] = end.map(|byte| i32::from(byte.cast_signed()));
            format!("Expected \\r\\n, got: {first:02x}{second:02x}").into_bytes()
        }
        // A C string ends at the NUL.
        Reason::NoLength(0) => b"Expected prefix '$', got: '".to_vec(),
        Reason::NoLength(byte) => named("Expected prefix '$', got: '", &[byte], "'"),
        Reason::BadLength(len) => {
            format!("Expected to read string of {len} bytes, which is not in the suitable range")
                .into_bytes()
        }
        Reason::Short { len, got } => {
            format!("Expected to read {len} bytes, got {got} bytes").into_bytes()
        }
        Reason::UnclosedMulti => b"Reached EOF before reading EXEC for MULTI".to_vec(),
        Reason::Multi => named("Unexpected MULTI in AOF ", path, ""),
        Reason::Exec => named("Unexpected EXEC in AOF ", path, ""),
    };
    Some([format!("0x{:16x}: ", stop.at).as_bytes(), &text].concat())
}

/// A hint at how the file may have been damaged by accident.
pub(super) fn hint(stop: Stop) -> Option<&'static str> {
    match stop {
        Stop { at: 0, why: Reason::UnexpectedByte(0xEF | 0xFE | 0xFF) } => Some(
            "The file begins with a byte order mark: an editor has saved it. \
             Restore the original, or save it without the mark.",
        ),
        // After an argument, this byte would be followed by more data.
        Stop { why: Reason::MissingCrlf([b'\n', 0]), .. } => Some(
            "A line ends in LF instead of CRLF: an editor or a text-mode transfer has changed the \
             file. Restore the original: --fix would discard everything from that line on.",
        ),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use store::aof::check::Checker;

    #[test]
    fn files_that_an_editor_has_changed_are_known() {
        for (file, known) in [
            (&b"\xef\xbb\xbf*1\r\n"[..], true),
            (b"\xff\xfef\0i\0l\0e\0", true),
            (b"*1\n$4\nPING\n", true),
            (b"#any\n*1\r\n$4\nPING\r\n", true),
            (b"*1\r\n$3\r\nPING\r\n", false),
            (b"*2\r\n$5\r\nPING\r\n$1\r\na\r\n", false),
            (b"*1\r\n$4\r\nPI", false),
            (b"PING\r\n", false),
        ] {
            let stop = Checker::new(0, None).take(file).err();
            assert_eq!(stop.and_then(hint).is_some(), known, "{}", file.escape_ascii());
        }
    }
}
