//! A fast reply scanner that finds each reply's length and status without decoding short ones.

use crate::error::Error;
use client::{Code, ErrorReply};
use wire::value::{Value, decode};

/// The kind of a reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reply {
    Good,
    Error,
    /// A redirect or transient cluster error; retry the request.
    Moved,
    /// A push message.
    Push,
}

const AGAIN: [Code; 6] =
    [Code::Moved, Code::Ask, Code::ClusterDown, Code::TryAgain, Code::ReadOnly, Code::Loading];

/// The first reply and its length, once it is there in full.
pub(crate) fn next(bytes: &[u8]) -> Result<Option<(Reply, usize)>, Error> {
    let Some(first) = bytes.first() else { return Ok(None) };
    match first {
        b'+' | b':' | b'-' => {
            let Some(end) = bytes.iter().position(|byte| *byte == b'\n') else { return Ok(None) };
            let reply = match first {
                b'-' if AGAIN.contains(&error(&bytes[..end]).code()) => Reply::Moved,
                b'-' => Reply::Error,
                _ => Reply::Good,
            };
            Ok(Some((reply, end + 1)))
        }
        b'$' => {
            let Some(end) = bytes.iter().take(32).position(|byte| *byte == b'\n') else {
                return if bytes.len() < 32 { Ok(None) } else { broken() };
            };
            let text = bytes[1..end].trim_ascii_end();
            if text == b"-1" {
                return Ok(Some((Reply::Good, end + 1)));
            }
            let Some(length) = std::str::from_utf8(text).ok().and_then(|text| text.parse().ok())
            else {
                return broken();
            };
            let all = usize::saturating_add(length, end + 3);
            Ok((bytes.len() >= all).then_some((Reply::Good, all)))
        }
        _ => match decode(bytes) {
            Ok(Some((Value::Push(_), length))) => Ok(Some((Reply::Push, length))),
            Ok(Some((_, length))) => Ok(Some((Reply::Good, length))),
            Ok(None) => Ok(None),
            Err(_) => broken(),
        },
    }
}

/// The error in a line that begins with `-`.
pub(crate) fn error(line: &[u8]) -> ErrorReply {
    ErrorReply::new(line[1..].trim_ascii_end())
}

fn broken<T>() -> Result<T, Error> {
    Err(Error::Protocol("what came is not a reply"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_are_classified_and_measured() {
        for (bytes, reply) in [
            (&b"+OK\r\n"[..], Reply::Good),
            (b"$3\r\na\nb\r\n", Reply::Good),
            (b"$-1\r\n", Reply::Good),
            (b"_\r\n", Reply::Good),
            (b"*2\r\n:1\r\n$1\r\nx\r\n", Reply::Good),
            (b"-MOVED 1 a:1\r\n", Reply::Moved),
            (b"-ERR no\r\n", Reply::Error),
        ] {
            let longer = [bytes, b"+next\r\n"].concat();
            assert_eq!(next(&longer).unwrap(), Some((reply, bytes.len())));
            for cut in 0..bytes.len() {
                assert_eq!(next(&bytes[..cut]).unwrap(), None, "{cut} bytes of {reply:?}");
            }
        }
        assert!(next(b"$x\r\n").is_err() && next(b"?\r\n").is_err());
    }
}
