//! The PINGs in the replication stream that enclose a group of writes and carry their replies.
//! docs/internals/formats.md has their format.

use crate::stream_note::END_GROUP_PREFIX;
use session::ReplyRun;
use wire::number::{parse_u64, write_u64};
use wire::reply_scanner::ReplyScanner;

/// The start of a PING with an argument.
const PING: &[u8] = b"*2\r\n$4\r\nPING\r\n$";
/// The most input that is left unread until the rest of its group has arrived.
const MAX_AWAITED_LEN: usize = 4 << 20;

/// Passes the PING that ends a group to `write`, in parts.
pub(super) fn write_end(records: &[u8], mut write: impl FnMut(&[u8])) {
    let mut header = Vec::with_capacity(48);
    header.extend_from_slice(PING);
    write_u64((END_GROUP_PREFIX.len() + records.len()) as u64, &mut header);
    for part in [&header, &b"\r\n"[..], END_GROUP_PREFIX, records, b"\r\n"] {
        write(part);
    }
}

/// How much of a group has arrived.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum GroupInput {
    /// All of it.
    Complete,
    /// The rest is still to come. This many bytes need not be scanned again.
    Partial(usize),
    /// It is large, or has a PING that may end it in another way.
    Irregular,
}

/// Examines the input after the beginning of a group, from offset `scanned` on.
pub(crate) fn scan_group(input: &[u8], mut scanned: usize) -> GroupInput {
    let mut has_other_ping = false;
    loop {
        let rest = &input[scanned..];
        match ReplyScanner::default().find(rest) {
            Ok(Some(len)) => scanned += len,
            Ok(None) if !has_other_ping && input.len() < MAX_AWAITED_LEN => {
                return GroupInput::Partial(scanned);
            }
            _ => return GroupInput::Irregular,
        }
        match rest.strip_prefix(PING).and_then(split_line) {
            Some((_, text)) if text.starts_with(END_GROUP_PREFIX) => return GroupInput::Complete,
            Some(_) => has_other_ping = true,
            None => {}
        }
    }
}

fn split_line(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = bytes.iter().position(|byte| *byte == b'\n')?;
    Some((&bytes[..end], &bytes[end + 1..]))
}

/// A change of one reply log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Record<'r> {
    /// A connection of this user begins an empty log.
    Open { id: u64, user: &'r [u8] },
    /// The proxy has the replies up to `received`, and the log gets those of `run`.
    Replies { id: u64, received: u64, run: ReplyRun<'r> },
    /// The connection has ended, and the proxy may still ask.
    Close { id: u64 },
    /// The proxy will not ask.
    End { id: u64 },
}

impl<'r> Record<'r> {
    pub(super) fn id(&self) -> u64 {
        let (Record::Open { id, .. }
        | Record::Replies { id, .. }
        | Record::Close { id }
        | Record::End { id }) = self;
        *id
    }

    /// Appends a line with the kind, the numbers and the length of a payload, and that payload.
    pub(super) fn encode(&self, into: &mut Vec<u8>) {
        let (kind, numbers, payload): (&str, &[u64], &[u8]) = match *self {
            Record::Open { id, user } => ("open", &[id], user),
            Record::Replies { id, received, run } => {
                ("log", &[id, received, run.after, run.count], run.bytes)
            }
            Record::Close { id } => ("close", &[id], &[]),
            Record::End { id } => ("end", &[id], &[]),
        };
        into.extend_from_slice(kind.as_bytes());
        for number in numbers.iter().copied().chain([payload.len() as u64]) {
            into.push(b' ');
            write_u64(number, into);
        }
        into.push(b'\n');
        into.extend_from_slice(payload);
    }

    /// Removes the first record from `bytes`, unless there is no valid one.
    pub(super) fn take(bytes: &mut &'r [u8]) -> Option<Self> {
        let (line, rest) = split_line(bytes)?;
        let mut words = line.split(|byte| *byte == b' ');
        let (kind, len) = (words.next()?, parse_u64(words.next_back()?)?);
        let (payload, rest) = rest.split_at_checked(usize::try_from(len).ok()?)?;
        let mut number = || parse_u64(words.next()?);
        let id = number()?;
        let record = match kind {
            b"open" => Record::Open { id, user: payload },
            b"log" => {
                let (received, after, count) = (number()?, number()?, number()?);
                Record::Replies { id, received, run: ReplyRun { after, count, bytes: payload } }
            }
            b"close" => Record::Close { id },
            b"end" => Record::End { id },
            _ => return None,
        };
        *bytes = rest;
        Some(record)
    }
}
