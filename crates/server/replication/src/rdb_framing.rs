//! Finds the start and end of the RDB payload of a full resync.

use connector::LineTooLong;

/// How the end of the payload is detected.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum RdbFraming {
    /// The header has not been received.
    Header,
    /// This many bytes remain.
    Length(u64),
    /// The payload ends with this EOF mark. Nothing follows it until the replica sends an ACK.
    Mark([u8; 40]),
}

/// The result of parsing some input.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum RdbPart<'b> {
    /// More input is needed.
    None,
    /// The header; the snapshot follows.
    Begun,
    /// Bytes of the snapshot.
    Bytes(&'b [u8]),
    /// The last bytes of the snapshot.
    Last(&'b [u8]),
    /// A protocol error.
    Bad,
}

/// A header is `$`, a number or `EOF:` and forty bytes, and a line end.
const HEADER_MAX: usize = 64;

impl RdbFraming {
    /// Parses the next part. Returns it with the number of bytes consumed.
    pub(crate) fn step<'b>(&mut self, bytes: &'b [u8]) -> (usize, RdbPart<'b>) {
        match self {
            RdbFraming::Header => self.header(bytes),
            RdbFraming::Length(left) => {
                let n = bytes.len().min(usize::try_from(*left).unwrap_or(usize::MAX));
                *left -= n as u64;
                let part = if *left == 0 {
                    RdbPart::Last(&bytes[..n])
                } else {
                    RdbPart::Bytes(&bytes[..n])
                };
                (n, if n == 0 && *left > 0 { RdbPart::None } else { part })
            }
            RdbFraming::Mark(mark) => {
                if let Some(last) = bytes.strip_suffix(mark) {
                    return (bytes.len(), RdbPart::Last(last));
                }
                // The mark may have begun within the last bytes.
                let n = bytes.len().saturating_sub(mark.len() - 1);
                (n, if n == 0 { RdbPart::None } else { RdbPart::Bytes(&bytes[..n]) })
            }
        }
    }

    fn header<'b>(&mut self, bytes: &'b [u8]) -> (usize, RdbPart<'b>) {
        // Primaries send newlines while they prepare, to show that they are alive.
        let blank = bytes.iter().take_while(|byte| **byte == b'\n').count();
        let rest = &bytes[blank..];
        let (line, taken) = match connector::line(rest, HEADER_MAX) {
            Ok(Some(line)) => line,
            Ok(None) => return (blank, RdbPart::None),
            Err(LineTooLong) => return (blank, RdbPart::Bad),
        };
        *self = match (line.strip_prefix(b"$EOF:"), line.strip_prefix(b"$")) {
            (Some(mark), _) => match mark.try_into() {
                Ok(mark) => RdbFraming::Mark(mark),
                Err(_) => return (0, RdbPart::Bad),
            },
            (None, Some(len)) => match wire::number::parse_u64(len) {
                Some(len) => RdbFraming::Length(len),
                None => return (0, RdbPart::Bad),
            },
            (None, None) => return (0, RdbPart::Bad),
        };
        (blank + taken, RdbPart::Begun)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    /// Feeds `stream` in pieces of `step` bytes, keeping what is not taken, as a driver does.
    fn receive(stream: &[u8], step: usize) -> Option<Vec<u8>> {
        let (mut receive, mut kept, mut out) = (RdbFraming::Header, Vec::new(), Vec::new());
        for piece in stream.chunks(step) {
            kept.extend_from_slice(piece);
            loop {
                let (taken, part) = receive.step(&kept);
                let end = match part {
                    RdbPart::Last(bytes) => {
                        out.extend_from_slice(bytes);
                        return Some(out);
                    }
                    RdbPart::Bytes(bytes) => {
                        out.extend_from_slice(bytes);
                        false
                    }
                    RdbPart::Begun => false,
                    RdbPart::None => true,
                    RdbPart::Bad => return None,
                };
                kept.drain(..taken);
                if end {
                    break;
                }
            }
        }
        None
    }

    #[test]
    fn both_framings_survive_every_cut() {
        let body: Vec<u8> = (0..200u8).collect();
        let mark = [b'f'; 40];
        let mut marked = b"\n\n$EOF:".to_vec();
        marked.extend_from_slice(&mark);
        marked.extend_from_slice(b"\r\n");
        marked.extend_from_slice(&body);
        marked.extend_from_slice(&mark);
        let mut counted = b"\n$200\r\n".to_vec();
        counted.extend_from_slice(&body);
        for step in 1..marked.len() {
            assert_eq!(receive(&marked, step).as_ref(), Some(&body), "marked, {step}");
            assert_eq!(receive(&counted, step).as_ref(), Some(&body), "counted, {step}");
        }
        assert_eq!(receive(b"HTTP/1.1 200 OK\r\n", 5), None);
    }
}
