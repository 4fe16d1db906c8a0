//! Merges the replies of several servers into one.

use std::collections::BTreeMap;
use std::sync::Arc;
use wire::number;
use wire::reply::Reply;
use wire::reply_scanner::ReplyScanner;

pub(crate) const QUEUED: &[u8] = b"+QUEUED\r\n";
/// Stands for a reply whose pieces have been passed on in another way. No reply is this short.
pub(crate) const LINE_ENDING: &[u8] = b"\r\n";
const CANNOT_MERGE: &[u8] = b"-ERR Cannot merge the replies of the servers\r\n";

/// How partial replies are merged. Unless stated otherwise, the first error becomes the reply.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum MergePolicy {
    /// All must succeed; any one reply is used.
    AllSucceed,
    /// The first successful reply, if there is one.
    OneSucceeds,
    /// The sum of integer replies.
    Sum,
    /// The minimum of integer replies.
    Min,
    /// The element-wise minimum of arrays of integers, which for 0 and 1 is their AND.
    MinOfEach,
    /// The concatenation of arrays.
    Concat,
    /// The same without repeated elements. Both shards list a key at the end of its migration.
    Union,
    /// SLOWLOG GET: this many of the newest entries.
    Newest(usize),
    /// Interleaved arrays: for each element of the result, the part that supplies it.
    Elements(Vec<u32>),
    /// The first that is not null.
    NotNull,
    /// INFO, with the totals of the servers that have answered.
    Info,
    /// A single SCAN reply, whose cursor is rewritten.
    Scan(ScanPosition),
    /// All replies to a transaction of this many commands. If the proxy has answered EXEC itself,
    /// the earlier ones are added.
    Transaction(u32),
    /// The parts of an FT command. The relay merges them, because it may have to repeat it.
    Search,
}

/// The server that a SCAN is currently on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ScanPosition {
    /// The server's index.
    pub(crate) server: u64,
    /// The number of servers.
    pub(crate) servers: u64,
}

/// Collects the partial replies to one request.
#[derive(Debug)]
pub(crate) struct ReplyMerger {
    policy: MergePolicy,
    parts: Vec<Vec<u8>>,
    missing: u32,
    /// The long parts by their numbers, in the pieces in which they have arrived.
    long_parts: BTreeMap<u32, Pieces>,
}

/// A long reply, which is too large to be copied between two requests.
pub(crate) type Pieces = Vec<Arc<[u8]>>;

/// What a [`ReplyMerger`] has after a partial reply.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Merged {
    Incomplete,
    Reply(Vec<u8>),
    /// All parts, for [`ReplyMerger::merge_long`] or [`ReplyMerger::join_parts`].
    Parts,
}

impl ScanPosition {
    /// The client's cursor is the server's cursor times this, plus the server index. Some clients
    /// store it in a double, where Holdfast's 48-bit cursors leave room for 32 servers.
    fn radix(servers: u64) -> u64 {
        servers.next_power_of_two().max(32)
    }

    /// Splits a client's cursor into the server index and that server's cursor.
    pub(crate) fn split(cursor: u64, servers: u64) -> (u64, u64) {
        (cursor % ScanPosition::radix(servers), cursor / ScanPosition::radix(servers))
    }

    /// Returns the next cursor for the client; 0 after the last server.
    fn next(self, cursor: u64) -> Option<u64> {
        let (server, cursor) =
            if cursor == 0 { (self.server + 1, 0) } else { (self.server, cursor) };
        if server >= self.servers {
            return Some(0);
        }
        Some(cursor.checked_mul(ScanPosition::radix(self.servers))? + server)
    }
}

impl ReplyMerger {
    /// Creates a collector for `parts` replies.
    pub(crate) fn new(policy: MergePolicy, parts: usize) -> Self {
        let missing = parts as u32;
        ReplyMerger { policy, parts: vec![Vec::new(); parts], missing, long_parts: BTreeMap::new() }
    }

    /// Keeps a long part, for which [`Self::take`] then gets [`LINE_ENDING`].
    pub(crate) fn keep_long_part(&mut self, part: u32, pieces: Pieces) {
        self.long_parts.insert(part, pieces);
    }

    /// Stores a partial reply, and merges the parts after the last one unless one of them is long.
    pub(crate) fn take(&mut self, part: u32, reply: &[u8]) -> Merged {
        let Some(part_reply) = self.parts.get_mut(part as usize) else { return Merged::Incomplete };
        if reply != LINE_ENDING {
            // The request has been repeated.
            self.long_parts.remove(&part);
        }
        if part_reply.is_empty() {
            self.missing -= 1;
        }
        *part_reply = reply.to_vec();
        match self.missing {
            0 if !self.has_long_parts() && !self.is_search() => Merged::Reply(self.reply()),
            0 => Merged::Parts,
            _ => Merged::Incomplete,
        }
    }

    /// Merges long parts. That takes as long as the servers' work, so it is for another thread.
    pub(crate) fn merge_long(mut self) -> Arc<[u8]> {
        self.join_parts();
        let reply = self.reply();
        drop(self);
        reply.into()
    }

    /// Returns all parts, after it has copied each long one into one buffer.
    pub(crate) fn join_parts(&mut self) -> &[Vec<u8>] {
        for (part, pieces) in std::mem::take(&mut self.long_parts) {
            self.parts[part as usize] = pieces.concat();
        }
        &self.parts
    }

    pub(crate) fn has_long_parts(&self) -> bool {
        !self.long_parts.is_empty()
    }

    pub(crate) fn is_search(&self) -> bool {
        self.policy == MergePolicy::Search
    }

    fn reply(&self) -> Vec<u8> {
        self.merge().unwrap_or_else(|| CANNOT_MERGE.to_vec())
    }

    fn merge(&self) -> Option<Vec<u8>> {
        let error = self.parts.iter().find(|part| is_error(part));
        let good = self.parts.iter().find(|part| !is_error(part));
        match (&self.policy, error) {
            (MergePolicy::Transaction(count), _) => Some(complete(*count, good.or(error)?)),
            (MergePolicy::OneSucceeds, _) => good.or(error).cloned(),
            (MergePolicy::Info, Some(error)) if good.is_none() => Some(error.clone()),
            (MergePolicy::Info, _) => {
                let answers = self.parts.iter().map(Vec::as_slice).filter(|part| !is_error(part));
                super::info::combine(&answers.collect::<Vec<_>>())
            }
            (_, Some(error)) => Some(error.clone()),
            (MergePolicy::Search, _) => None,
            (MergePolicy::AllSucceed, _) => good.cloned(),
            (MergePolicy::Sum, _) => {
                self.numbers()?.into_iter().try_fold(0, i64::checked_add).map(integer)
            }
            (MergePolicy::Min, _) => self.numbers()?.into_iter().min().map(integer),
            (MergePolicy::MinOfEach, _) => self.min_of_each(),
            (MergePolicy::Concat | MergePolicy::Union, _) => self.concat(),
            (MergePolicy::Newest(count), _) => self.newest(*count),
            (MergePolicy::Elements(order), _) => self.elements(order),
            (MergePolicy::NotNull, _) => {
                let null = |part: &&Vec<u8>| matches!(&part[..], b"$-1\r\n" | b"_\r\n");
                self.parts.iter().find(|part| !null(part)).or(self.parts.first()).cloned()
            }
            (MergePolicy::Scan(position), _) => rewrite_scan_reply(self.parts.first()?, *position),
        }
    }

    fn numbers(&self) -> Option<Vec<i64>> {
        self.parts.iter().map(|part| number_of(part)).collect()
    }

    fn min_of_each(&self) -> Option<Vec<u8>> {
        let lists = self.lists()?;
        let mut whole = Vec::new();
        let mut reply = Reply::new(&mut whole, wire::reply::Protocol::Resp2);
        let len = lists.first()?.len();
        reply.array(len);
        for at in 0..len {
            reply.integer(lists.iter().map(|list| number_of(list.get(at)?)).min()??);
        }
        Some(whole)
    }

    fn lists(&self) -> Option<Vec<Vec<&[u8]>>> {
        self.parts.iter().map(|part| elements(part)).collect()
    }

    fn concat(&self) -> Option<Vec<u8>> {
        let mut all = self.lists()?.concat();
        if self.policy == MergePolicy::Union {
            all.sort_unstable();
            all.dedup();
        }
        Some(array(&all))
    }

    fn newest(&self, count: usize) -> Option<Vec<u8>> {
        let time = |entry: &&[u8]| {
            number::parse_i64(elements(entry)?.get(1)?.strip_prefix(b":")?.strip_suffix(b"\r\n")?)
        };
        let mut entries = self.lists()?.concat();
        entries.sort_by_cached_key(|entry| std::cmp::Reverse(time(entry)));
        entries.truncate(count);
        Some(array(&entries))
    }

    fn elements(&self, order: &[u32]) -> Option<Vec<u8>> {
        let mut lists: Vec<_> = self.lists()?.into_iter().map(Vec::into_iter).collect();
        let all: Option<Vec<&[u8]>> =
            order.iter().map(|part| lists.get_mut(*part as usize)?.next()).collect();
        Some(array(&all?))
    }
}

/// Whether a reply is an error.
pub(crate) fn is_error(reply: &[u8]) -> bool {
    matches!(reply.first(), Some(b'-' | b'!'))
}

/// Whether an ACL rule has rejected a request.
pub(crate) fn is_denial(reply: &[u8]) -> bool {
    reply.starts_with(b"-NOPERM ")
        || reply.starts_with(b"-EXECABORT Transaction discarded because of: NOPERM ")
}

/// The replies to MULTI, to `count` commands and to EXEC, from either all of them or the last.
pub(crate) fn complete(count: u32, replies: &[u8]) -> Vec<u8> {
    if ReplyScanner::default().find(replies).is_ok_and(|len| len != Some(replies.len())) {
        return replies.to_vec();
    }
    [b"+OK\r\n", &QUEUED.repeat(count as usize)[..], replies].concat()
}

fn number_of(reply: &[u8]) -> Option<i64> {
    number::parse_i64(reply.strip_prefix(b":")?.strip_suffix(b"\r\n")?)
}

fn integer(value: i64) -> Vec<u8> {
    format!(":{value}\r\n").into_bytes()
}

fn array(elements: &[&[u8]]) -> Vec<u8> {
    let head = format!("*{}\r\n", elements.len());
    [&[head.as_bytes()], elements].concat().concat()
}

/// Splits an array, a set or a push message into its encoded elements.
pub(crate) fn elements(list: &[u8]) -> Option<Vec<&[u8]>> {
    let end = memchr::memchr(b'\n', list)?;
    let count = match list.first()? {
        b'*' | b'~' | b'>' => number::parse_usize(list[1..end].strip_suffix(b"\r")?)?,
        _ => return None,
    };
    let mut rest = &list[end + 1..];
    let mut all = Vec::with_capacity(count.min(rest.len() / 3 + 1));
    for _ in 0..count {
        let len = ReplyScanner::default().find(rest).ok()??;
        all.push(rest.split_off(..len)?);
    }
    Some(all)
}

fn rewrite_scan_reply(reply: &[u8], position: ScanPosition) -> Option<Vec<u8>> {
    let parts = elements(reply)?;
    let [cursor, keys] = parts[..] else { return None };
    let cursor = cursor.strip_prefix(b"$")?;
    let cursor = &cursor[memchr::memchr(b'\n', cursor)? + 1..];
    let next = position.next(number::parse_u64(cursor.strip_suffix(b"\r\n")?)?)?.to_string();
    let mut whole = format!("*2\r\n${}\r\n{next}\r\n", next.len()).into_bytes();
    whole.extend_from_slice(keys);
    Some(whole)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn joins(policy: MergePolicy, parts: &[&str], whole: &str) {
        let mut join = ReplyMerger::new(policy, parts.len());
        let last = parts.len() - 1;
        // The last one is not always the last to come.
        for at in (1..=last).chain([0]) {
            let expected = if at == 0 { Merged::Reply(whole.into()) } else { Merged::Incomplete };
            assert_eq!(join.take(at as u32, parts[at].as_bytes()), expected, "{whole}");
        }
    }

    #[test]
    fn partial_replies_are_merged() {
        joins(MergePolicy::Sum, &[":1\r\n", ":2\r\n", ":40\r\n"], ":43\r\n");
        joins(MergePolicy::Min, &[":3\r\n", ":2\r\n"], ":2\r\n");
        joins(MergePolicy::AllSucceed, &["+OK\r\n", "+OK\r\n"], "+OK\r\n");
        joins(MergePolicy::Sum, &[":1\r\n", "-OOM no\r\n"], "-OOM no\r\n");
        joins(MergePolicy::OneSucceeds, &["-NOTBUSY no\r\n", "+OK\r\n"], "+OK\r\n");
        joins(
            MergePolicy::MinOfEach,
            &["*2\r\n:1\r\n:1\r\n", "*2\r\n:1\r\n:0\r\n"],
            "*2\r\n:1\r\n:0\r\n",
        );
        joins(MergePolicy::Union, &["*2\r\n+b\r\n+a\r\n", "*1\r\n+b\r\n"], "*2\r\n+a\r\n+b\r\n");
        joins(MergePolicy::Concat, &["*1\r\n$1\r\na\r\n", "*0\r\n"], "*1\r\n$1\r\na\r\n");
        let logs = ["*1\r\n*2\r\n:9\r\n:100\r\n", "*1\r\n*2\r\n:1\r\n:200\r\n"];
        joins(MergePolicy::Newest(1), &logs, logs[1]);
        joins(MergePolicy::NotNull, &["$-1\r\n", "$1\r\na\r\n"], "$1\r\na\r\n");
        let parts = ["*2\r\n$1\r\na\r\n$-1\r\n", "*1\r\n$1\r\nb\r\n"];
        let order = MergePolicy::Elements(vec![0, 1, 0]);
        joins(order, &parts, "*3\r\n$1\r\na\r\n$1\r\nb\r\n$-1\r\n");
        joins(MergePolicy::Sum, &["+OK\r\n"], "-ERR Cannot merge the replies of the servers\r\n");
    }

    #[test]
    fn a_scan_goes_from_server_to_server() {
        let encoded = |server, cursor: &str| {
            let reply = format!("*2\r\n${}\r\n{cursor}\r\n*0\r\n", cursor.len());
            let whole = rewrite_scan_reply(reply.as_bytes(), ScanPosition { server, servers: 3 })
                .expect("a portion");
            let text = String::from_utf8(whole).expect("text");
            text.lines().nth(2).expect("a cursor").parse::<u64>().expect("a number")
        };
        assert_eq!(ScanPosition::split(encoded(0, "17"), 3), (0, 17));
        assert_eq!(ScanPosition::split(encoded(0, "0"), 3), (1, 0));
        assert_eq!(ScanPosition::split(encoded(2, "5"), 3), (2, 5));
        assert_eq!(encoded(2, "0"), 0);
        assert!(encoded(2, "281474976710655") < 1 << f64::MANTISSA_DIGITS);
    }

    #[test]
    fn replies_of_the_wrong_type_or_size_give_an_error() {
        let error = "-ERR Cannot merge the replies of the servers\r\n";
        for reply in ["+OK\r\n", "$-1\r\n", "*1\r\n:1\r\n"] {
            joins(MergePolicy::Info, &[reply], error);
        }
        joins(MergePolicy::Sum, &[":9223372036854775807\r\n", ":1\r\n"], error);
    }
}
