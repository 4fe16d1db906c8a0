//! The replies that a server keeps for a proxy, which may have to ask for them after a failover.

use wire::reply_scanner::ReplyScanner;
use wire::resumable::{MAX_IDLE_LOG_LEN, OMITTED_REPLY};

/// The most bytes of replies in one log.
pub const MAX_LOG_LEN: usize = 1 << 20;
/// In a log that clients share, the longest reply of a request that has not written.
const MAX_SHARED_READ_LEN: usize = 4 << 10;

/// The replies to consecutive requests of one connection. Requests are numbered from 1.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplyRun<'r> {
    /// The request before the first one.
    pub after: u64,
    /// The number of replies.
    pub count: u64,
    /// The replies, as they were sent.
    pub bytes: &'r [u8],
}

impl<'r> ReplyRun<'r> {
    /// The last request.
    pub fn last(&self) -> u64 {
        self.after.saturating_add(self.count)
    }

    /// The replies that follow the one to `request`, unless some of them are missing.
    pub fn following(self, request: u64) -> Option<ReplyRun<'r>> {
        if request >= self.last() {
            return Some(ReplyRun { after: self.last(), count: 0, bytes: &[] });
        }
        let (skipped, mut bytes) = (request.checked_sub(self.after)?, self.bytes);
        for _ in 0..skipped {
            bytes = &bytes[ReplyScanner::default().find(bytes).ok()??..];
        }
        Some(ReplyRun { after: request, count: self.count - skipped, bytes })
    }
}

/// The latest run of replies without a gap. It never forgets how far the requests have run.
#[derive(Default, Debug)]
pub struct ReplyLog {
    after: u64,
    count: u64,
    bytes: Vec<u8>,
    /// The length at which a large buffer was last freed. The next pipeline is usually similar.
    expected_len: usize,
}

impl ReplyLog {
    /// Its replies.
    pub fn run(&self) -> ReplyRun<'_> {
        ReplyRun { after: self.after, count: self.count, bytes: &self.bytes }
    }

    /// The memory of its buffer.
    pub fn capacity(&self) -> usize {
        self.bytes.capacity()
    }

    /// Adds later replies. After a gap, or over the limit, the earlier ones are dropped.
    #[inline]
    pub fn append(&mut self, run: ReplyRun<'_>) {
        if run.bytes.len() > MAX_LOG_LEN {
            return self.skip_to(run.last());
        }
        if run.after != self.run().last() || self.bytes.len() + run.bytes.len() > MAX_LOG_LEN {
            self.skip_to(run.after);
        }
        let len = self.bytes.len() + run.bytes.len();
        if len > self.bytes.capacity().max(MAX_IDLE_LOG_LEN) {
            self.bytes.reserve(len.max(self.expected_len) - self.bytes.len());
        }
        self.count += run.count;
        self.bytes.extend_from_slice(run.bytes);
    }

    /// Drops all replies. The requests up to this one have run.
    #[inline]
    pub fn skip_to(&mut self, request: u64) {
        (self.after, self.count) = (request, 0);
        if self.bytes.capacity() > MAX_IDLE_LOG_LEN {
            self.expected_len = std::mem::take(&mut self.bytes).len();
        }
        self.bytes.clear();
    }

    /// Drops the replies up to the one to `request`.
    pub fn drop_through(&mut self, request: u64) {
        match self.run().following(request) {
            Some(ReplyRun { after, count: 0, .. }) => self.skip_to(after),
            Some(ReplyRun { after, count, bytes }) => {
                let dropped = self.bytes.len() - bytes.len();
                self.bytes.drain(..dropped);
                (self.after, self.count) = (after, count);
            }
            None => {}
        }
    }
}

/// Collects the replies of a connection until they are replicated with a write.
#[derive(Default, Debug)]
pub struct ReplyRecorder {
    /// The ID of the connection's log.
    pub id: u64,
    /// Whether it gets the replies of plain reads.
    pub logs_reads: bool,
    /// The open transaction has a command whose reply must not be logged.
    pub omits_transaction: bool,
    /// Several clients share the connection. One client's omitted reply must then not hide the
    /// replies of the others, so [`OMITTED_REPLY`] takes its place.
    is_shared: bool,
    /// The number of the current request, and of the last one that was logged.
    current: u64,
    logged: u64,
    /// The proxy has the replies up to this request.
    received: u64,
    /// The replies up to that of the last write, if that is yet to be replicated.
    due: ReplyLog,
    is_due: bool,
    /// The bytes that have been replicated since the proxy last had all of them.
    replicated_len: usize,
    /// The replies that follow the last write.
    later: ReplyLog,
    /// What the current request has replied before its script yielded. `None`: too much.
    beginning: Option<Vec<u8>>,
}

impl ReplyRecorder {
    /// A recorder for the requests that follow the current one.
    pub fn new(id: u64, is_shared: bool) -> Self {
        ReplyRecorder { id, is_shared, beginning: Some(Vec::new()), ..ReplyRecorder::default() }
    }

    /// The longest reply that it keeps.
    #[inline]
    pub fn max_reply_len(&self, has_written: bool) -> usize {
        if self.is_shared && !has_written { MAX_SHARED_READ_LEN } else { MAX_LOG_LEN }
    }

    /// The next request has arrived.
    #[inline]
    pub fn begin_request(&mut self) {
        self.current += 1;
    }

    /// The proxy has the replies up to this request.
    pub fn on_received(&mut self, request: u64) {
        self.received = request;
        self.later.drop_through(request);
        if request >= self.due.run().last() {
            self.is_due |= std::mem::take(&mut self.replicated_len) > MAX_IDLE_LOG_LEN;
        }
    }

    /// Takes a part of the current request's reply. `None`: it is too large.
    pub fn add_part(&mut self, part: Option<&[u8]>) {
        let fits = |(kept, part): &(Vec<u8>, &[u8])| kept.len() + part.len() <= MAX_LOG_LEN;
        let both = self.beginning.take().zip(part).filter(fits);
        self.beginning = both.map(|(kept, part)| [&kept, part].concat());
    }

    /// Takes the rest of the current request's reply. `None`: it cannot be kept.
    #[inline]
    pub fn finish(&mut self, reply: Option<&[u8]>, has_written: bool) {
        if self.beginning.as_ref().is_some_and(Vec::is_empty) {
            return self.log(reply, has_written);
        }
        self.add_part(reply);
        let whole = self.beginning.replace(Vec::new());
        self.log(whole.as_deref(), has_written);
    }

    #[inline]
    fn log(&mut self, reply: Option<&[u8]>, has_written: bool) {
        let Some(after) = self.current.checked_sub(1) else { return };
        let reply = if self.is_shared {
            self.fill_gap(after);
            reply
                .filter(|reply| reply.len() <= self.max_reply_len(has_written))
                .or(Some(OMITTED_REPLY))
        } else {
            reply
        };
        // A request that precedes a write must not run again, so its reply goes with the write.
        if has_written && self.later.count > 0 {
            self.due.append(self.later.run());
            self.later.skip_to(after);
        }
        self.is_due |= has_written;
        let log = if has_written { &mut self.due } else { &mut self.later };
        match reply {
            Some(bytes) => log.append(ReplyRun { after, count: 1, bytes }),
            None => log.skip_to(self.current),
        }
    }

    /// Logs that the replies up to the one to `request` were omitted, unless the proxy has them.
    #[inline]
    fn fill_gap(&mut self, request: u64) {
        let after = std::mem::replace(&mut self.logged, self.current).max(self.received);
        let count = request.saturating_sub(after);
        if count as usize > MAX_LOG_LEN / OMITTED_REPLY.len() {
            self.later.skip_to(request);
        } else {
            for after in after..request {
                self.later.append(ReplyRun { after, count: 1, bytes: OMITTED_REPLY });
            }
        }
    }

    /// Passes `replicate` the last reply that the proxy has, and the replies that are due.
    #[inline]
    pub fn flush(&mut self, replicate: impl FnOnce(u64, ReplyRun<'_>)) {
        if std::mem::take(&mut self.is_due) {
            replicate(self.received, self.due.run());
            self.replicated_len += self.due.bytes.len();
            self.due.skip_to(self.due.run().last());
        }
    }
}

/// The state of a connection whose proxy continues its client elsewhere if the connection ends.
#[derive(Default, Debug)]
pub struct Resumable {
    /// Present once the proxy has opened a reply log.
    pub recorder: Option<ReplyRecorder>,
    /// The server closes the connection so that the proxy resumes it.
    pub is_retired: bool,
    /// The proxy has asked for the client's subscriptions and messages in frames.
    pub wants_frames: bool,
    /// The server has been unable to serve the current request, or a command of its script.
    pub was_unavailable: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The log on a replica after steps like `w:1`, a write with the reply `:1`. `r` is a read,
    /// `-` is a read that is not logged, and `a2` acknowledges two replies.
    fn replicated(steps: &str) -> ReplyLog {
        replicated_by(ReplyRecorder::new(1, false), steps)
    }

    fn replicated_by(mut recorder: ReplyRecorder, steps: &str) -> ReplyLog {
        let mut log = ReplyLog::default();
        for step in steps.split(' ') {
            let (kind, text) = step.split_at(1);
            if kind == "a" {
                recorder.on_received(text.parse().unwrap());
            } else {
                recorder.begin_request();
            }
            if matches!(kind, "r" | "w") {
                let reply = format!("{text}\r\n");
                recorder.finish((!text.is_empty()).then_some(reply.as_bytes()), kind == "w");
            }
            recorder.flush(|received, run| {
                log.drop_through(received);
                log.append(run);
            });
        }
        log
    }

    #[test]
    fn a_log_has_every_reply_up_to_the_last_write_or_admits_the_gap() {
        for (steps, received, expected) in [
            ("r:1 r:2", 0, Some("")),
            ("r:1 w:2 r:3", 0, Some(":1;:2;")),
            ("w:1 r:2 w:3", 1, Some(":2;:3;")),
            ("w:1 r:2 a1 w:3", 1, Some(":2;:3;")),
            ("w:1 r:2 a2 w:3", 1, None),
            ("w:1 - w:3", 1, None),
            ("w:1 - w:3", 2, Some(":3;")),
            ("r:1 - w:3", 0, None),
            ("w:1 - -", 0, Some(":1;")),
            ("w:1 w", 1, None),
            ("w:1 w", 2, Some("")),
        ] {
            let log = replicated(steps);
            let replies = log.run().following(received).map(|run| run.bytes.to_vec());
            let expected = expected.map(|text| text.replace(';', "\r\n").into_bytes());
            assert_eq!(replies, expected, "{steps} after {received}");
        }
    }

    #[test]
    fn a_shared_log_marks_each_omitted_reply_and_keeps_the_others() {
        let large = format!("r+{} w:2", "x".repeat(MAX_SHARED_READ_LEN));
        for (steps, received, expected) in [
            ("w:1 - - w:4", 0, ":1;>0;>0;:4;"),
            ("- - - a2 w:4", 2, ">0;:4;"),
            ("w:1 w r:3 - w:5 -", 0, ":1;>0;:3;>0;:5;"),
            (&large, 0, ">0;:2;"),
        ] {
            let log = replicated_by(ReplyRecorder::new(1, true), steps);
            let replies = log.run().following(received).map(|run| run.bytes.to_vec());
            assert_eq!(replies, Some(expected.replace(';', "\r\n").into()), "{steps:.20}");
        }
    }

    #[test]
    fn a_large_reply_is_dropped_when_it_is_acknowledged_without_another_write() {
        let log = replicated(&format!("w+{} a1", "x".repeat(MAX_IDLE_LOG_LEN)));
        assert_eq!(log.run(), ReplyRun { after: 1, count: 0, bytes: &[] });
    }

    #[test]
    fn a_log_frees_a_large_buffer_and_keeps_a_small_reply_in_a_small_one() {
        let log = replicated(&format!("w+{} a1 w:2", "x".repeat(100_000)));
        assert!(log.run().bytes == b":2\r\n" && log.capacity() <= MAX_IDLE_LOG_LEN);
    }

    #[test]
    fn a_reply_over_the_limit_leaves_a_gap() {
        let large = format!("+{}", "x".repeat(MAX_LOG_LEN));
        for steps in [format!("w:1 w{large}"), format!("r{large} w:2")] {
            let log = replicated(&steps);
            assert_eq!((log.run().following(0), log.run().last()), (None, 2));
            assert!(log.capacity() <= MAX_IDLE_LOG_LEN);
        }
    }
}
