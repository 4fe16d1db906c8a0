//! The command logs: slow commands (SLOWLOG), large requests and large replies.

use config::EntryLimits;
use std::collections::VecDeque;
use wire::reply::Reply;

/// The three logs of COMMANDLOG.
#[derive(Default)]
pub(crate) struct CommandLogs {
    logs: [Log; 3],
    /// False while the running requests are known to be too small for the log, so that they need
    /// not be measured one by one.
    may_be_large: bool,
}

/// A type of command log.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LogType {
    Slow,
    LargeRequest,
    LargeReply,
}

impl LogType {
    /// Parses a name, ignoring case.
    pub(crate) fn by_name(name: &[u8]) -> Option<Self> {
        match name.to_ascii_lowercase().as_slice() {
            b"slow" => Some(LogType::Slow),
            b"large-request" => Some(LogType::LargeRequest),
            b"large-reply" => Some(LogType::LargeReply),
            _ => None,
        }
    }
}

impl CommandLogs {
    pub(crate) fn log(&mut self, kind: LogType) -> &mut Log {
        &mut self.logs[kind as usize]
    }

    /// Records that the next requests have at most this many bytes.
    #[inline]
    pub(crate) fn expect_requests(&mut self, bytes: u64) {
        self.may_be_large = bytes >= self.logs[LogType::LargeRequest as usize].threshold;
    }

    /// Whether the running request, or a reply of this length, may have to be logged.
    #[inline]
    pub(crate) fn may_be_large(&self, reply_len: usize) -> bool {
        self.may_be_large || reply_len as u64 >= self.logs[LogType::LargeReply as usize].threshold
    }
}

/// A logged request.
struct Entry {
    id: u64,
    seconds: u64,
    /// Microseconds or bytes.
    value: u64,
    args: Vec<Vec<u8>>,
    peer: String,
    name: String,
}

/// The latest requests of one log, newest first.
pub(crate) struct Log {
    /// The ticks or bytes from which a request is logged; `u64::MAX` disables the log.
    pub(crate) threshold: u64,
    entries: VecDeque<Entry>,
    next: u64,
}

impl Default for Log {
    fn default() -> Self {
        Log { threshold: u64::MAX, entries: VecDeque::new(), next: 0 }
    }
}

impl Log {
    /// Keeps a request that ended at `seconds` (Unix time), with its duration or size.
    pub(crate) fn add(
        &mut self,
        args: &[&[u8]],
        seconds: u64,
        value: u64,
        client: (String, String),
        most: usize,
        limits: EntryLimits,
    ) {
        let (peer, name) = client;
        let entry =
            Entry { id: self.next, seconds, value, args: shorten(args, limits), peer, name };
        self.next += 1;
        self.entries.push_front(entry);
        self.entries.truncate(most);
    }

    /// How many entries it has.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// The ID and the duration or size of the newest entry.
    pub(crate) fn newest(&self) -> Option<(u64, u64)> {
        self.entries.front().map(|entry| (entry.id, entry.value))
    }

    /// Forgets all entries.
    pub(crate) fn clear(&mut self) {
        self.entries.clear();
    }

    /// Writes the newest entries.
    pub(crate) fn get(&self, count: usize, reply: &mut Reply<'_>) {
        let count = count.min(self.entries.len());
        reply.array(count);
        for entry in self.entries.iter().take(count) {
            reply.array(6);
            for number in [entry.id, entry.seconds, entry.value] {
                reply.integer(number as i64);
            }
            reply.bulks(entry.args.iter());
            reply.bulk(entry.peer.as_bytes());
            reply.bulk(entry.name.as_bytes());
        }
    }
}

fn shorten(args: &[&[u8]], limits: EntryLimits) -> Vec<Vec<u8>> {
    let cut = args.len() > limits.args;
    let kept = if cut { limits.args - 1 } else { args.len() };
    let mut out: Vec<Vec<u8>> =
        args[..kept].iter().map(|arg| shorten_arg(arg, limits.arg_bytes)).collect();
    if cut {
        out.push(format!("... ({} more arguments)", args.len() - kept).into_bytes());
    }
    out
}

fn shorten_arg(arg: &[u8], most: usize) -> Vec<u8> {
    if arg.len() <= most {
        return arg.to_vec();
    }
    let mut out = arg[..most].to_vec();
    out.extend_from_slice(format!("... ({} more bytes)", arg.len() - most).as_bytes());
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_requests_are_kept_short() {
        let long = [b'x'; 200];
        let args: Vec<&[u8]> = std::iter::repeat_n(&long[..], 40).collect();
        let limits = EntryLimits { args: 32, arg_bytes: 128 };
        let kept = shorten(&args, limits);
        assert_eq!(kept.len(), 32);
        assert!(kept[0].ends_with(b"... (72 more bytes)"));
        assert_eq!(kept[31], b"... (9 more arguments)");
        let mut log = Log::default();
        for _ in 0..5 {
            log.add(&args, 0, 0, Default::default(), 3, limits);
        }
        assert_eq!((log.len(), log.entries[0].id), (3, 4));
    }
}
