//! The frames of a tunnel. docs/internals/proxy.md has their format.

/// The length of a frame's header.
const HEADER_LEN: usize = 8;
/// The most bytes in one frame.
pub(super) const MAX_DATA_LEN: usize = 32 << 10;

/// Names a logical connection within its tunnel, and is never reused there.
pub(crate) type LogicalId = u32;

/// The peer has broken the tunnel's protocol.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Violation;

/// What a frame says about its logical connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Frame<'d> {
    /// Asks for a new logical connection. The answer is `Accept` or `Close`.
    Open,
    Accept,
    Data(&'d [u8]),
    /// The receiver has read this many bytes, so the sender may send as many more.
    Credit(usize),
    /// No further data follows.
    HalfClose,
    /// The sender has forgotten the connection.
    Close,
}

impl<'d> Frame<'d> {
    #[inline]
    pub(super) fn encode(self, id: LogicalId, into: &mut Vec<u8>) {
        let (kind, number, data): (u32, usize, &[u8]) = match self {
            Frame::Open => (1, 0, &[]),
            Frame::Accept => (2, 0, &[]),
            Frame::Data(data) => (3, data.len(), data),
            Frame::Credit(len) => (4, len, &[]),
            Frame::HalfClose => (5, 0, &[]),
            Frame::Close => (6, 0, &[]),
        };
        let header = u64::from(kind << 24 | number as u32) << 32 | u64::from(id);
        into.extend_from_slice(&header.to_be_bytes());
        into.extend_from_slice(data);
    }

    /// Removes the first frame from `input`, unless it is incomplete.
    #[inline]
    pub(super) fn take(input: &mut &'d [u8]) -> Result<Option<(LogicalId, Self)>, Violation> {
        let Some((header, mut rest)) = input.split_first_chunk::<HEADER_LEN>() else {
            return Ok(None);
        };
        let bits = u64::from_be_bytes(*header);
        let frame = match (header[0], (bits >> 32) as usize & 0xff_ffff) {
            (1, 0) => Frame::Open,
            (2, 0) => Frame::Accept,
            (3, len @ 1..=MAX_DATA_LEN) => match rest.split_off(..len) {
                Some(data) => Frame::Data(data),
                None => return Ok(None),
            },
            (4, len) => Frame::Credit(len),
            (5, 0) => Frame::HalfClose,
            (6, 0) => Frame::Close,
            _ => return Err(Violation),
        };
        *input = rest;
        Ok(Some((bits as LogicalId, frame)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Other releases depend on these bytes.
    #[test]
    fn each_frame_has_its_format_and_is_taken_only_when_complete() {
        for (frame, bytes) in [
            (Frame::Open, &b"\x01\0\0\0\0\0\x01\x02"[..]),
            (Frame::Accept, b"\x02\0\0\0\0\0\x01\x02"),
            (Frame::Data(b"PING"), b"\x03\0\0\x04\0\0\x01\x02PING"),
            (Frame::Credit(0x01_0003), b"\x04\x01\0\x03\0\0\x01\x02"),
            (Frame::HalfClose, b"\x05\0\0\0\0\0\x01\x02"),
            (Frame::Close, b"\x06\0\0\0\0\0\x01\x02"),
        ] {
            let mut encoded = Vec::new();
            frame.encode(0x102, &mut encoded);
            assert_eq!(encoded, bytes);
            assert_eq!(Frame::take(&mut &*bytes), Ok(Some((0x102, frame))));
            assert_eq!(Frame::take(&mut &bytes[..bytes.len() - 1]), Ok(None));
        }
    }

    #[test]
    fn a_request_and_an_oversized_frame_are_violations() {
        for mut input in [&b"*1\r\n$4\r\nPING\r\n"[..], b"\x03\0\x80\x01\0\0\0\0"] {
            assert_eq!(Frame::take(&mut input), Err(Violation));
        }
    }
}
