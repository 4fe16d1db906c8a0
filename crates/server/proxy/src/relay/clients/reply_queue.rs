//! The queue of a client's pending replies, which restores request order.

use crate::relay::merge::{Merged, ReplyMerger};
use crate::relay::request::RequestId;
use machine::{ConnId, Instant, Out};
use std::collections::VecDeque;

enum PendingReply {
    Awaited,
    Merged(Box<ReplyMerger>),
    Ready(Vec<u8>),
}

/// A client's pending replies, oldest first. They are sent in request order.
#[derive(Default)]
pub(crate) struct ReplyQueue {
    /// The number of the oldest request.
    first: u32,
    answers: VecDeque<PendingReply>,
    /// The last deferred request, and the time of its first attempt.
    deferred: Option<(u32, Instant)>,
}

impl ReplyQueue {
    /// Whether everything has been answered.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.answers.is_empty()
    }

    /// How many requests are not answered.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.answers.len()
    }

    /// Returns whether the reply for `request_id` is unfragmented and the next one to be sent.
    pub(crate) fn is_next(&self, request_id: RequestId) -> bool {
        request_id.number == self.first
            && matches!(self.answers.front(), Some(PendingReply::Awaited))
    }

    /// The merger of a request, if it has one.
    pub(crate) fn merger(&mut self, request_id: RequestId) -> Option<&mut ReplyMerger> {
        match self.answers.get_mut(request_id.number.wrapping_sub(self.first) as usize)? {
            PendingReply::Merged(merger) => Some(merger),
            _ => None,
        }
    }

    /// Returns the time of the next request's first attempt. All earlier ones must be answered.
    pub(crate) fn tries_since(&mut self, now: Instant) -> Instant {
        self.deferred.take_if(|(number, _)| *number != self.first);
        self.deferred.get_or_insert((self.first, now)).1
    }

    /// Removes the last entry, because its request will be dispatched again.
    pub(crate) fn take_back(&mut self) {
        self.answers.pop_back();
    }

    /// Adds an entry for one server's reply and returns its sequence number.
    #[inline]
    pub(crate) fn expect(&mut self) -> u32 {
        self.push(PendingReply::Awaited)
    }

    /// Adds an entry for a merged reply and returns its sequence number.
    pub(crate) fn expect_parts(&mut self, merger: ReplyMerger) -> u32 {
        self.push(PendingReply::Merged(Box::new(merger)))
    }

    /// Passes the reply for the last entry through `merger`.
    pub(crate) fn merge_last(&mut self, merger: ReplyMerger) {
        if let Some(last @ PendingReply::Awaited) = self.answers.back_mut() {
            *last = PendingReply::Merged(Box::new(merger));
        }
    }

    /// Adds a reply from the proxy itself.
    pub(crate) fn push_local(&mut self, conn: ConnId, reply: &[u8], out: &mut Out) {
        if self.answers.is_empty() {
            self.first = self.first.wrapping_add(1);
            return out.queue(conn, reply);
        }
        self.push(PendingReply::Ready(reply.to_vec()));
    }

    #[inline]
    fn push(&mut self, answer: PendingReply) -> u32 {
        let number = self.first.wrapping_add(self.answers.len() as u32);
        self.answers.push_back(answer);
        number
    }

    /// Stores a reply, and appends to `to` all replies that can now be sent. Returns a merger that
    /// has all its parts, but no result yet. That result is then awaited as the reply.
    #[inline]
    pub(crate) fn take(
        &mut self,
        request_id: RequestId,
        reply: &[u8],
        to: &mut Vec<u8>,
    ) -> Option<Box<ReplyMerger>> {
        let index = request_id.number.wrapping_sub(self.first) as usize;
        match self.answers.get_mut(index) {
            Some(PendingReply::Awaited) if index == 0 => {
                to.extend_from_slice(reply);
                self.pop();
            }
            Some(answer @ PendingReply::Awaited) => *answer = PendingReply::Ready(reply.to_vec()),
            Some(PendingReply::Merged(merger)) => match merger.take(request_id.part, reply) {
                Merged::Incomplete => {}
                Merged::Reply(whole) => self.answers[index] = PendingReply::Ready(whole),
                Merged::Parts => return self.take_merger(index),
            },
            _ => return None,
        }
        while let Some(PendingReply::Ready(reply)) = self.answers.front_mut() {
            if to.is_empty() && to.capacity() < reply.len() {
                std::mem::swap(to, reply);
            } else {
                to.extend_from_slice(reply);
            }
            self.pop();
        }
        None
    }

    #[cold]
    fn take_merger(&mut self, index: usize) -> Option<Box<ReplyMerger>> {
        match std::mem::replace(&mut self.answers[index], PendingReply::Awaited) {
            PendingReply::Merged(merger) => Some(merger),
            _ => None,
        }
    }

    #[inline]
    fn pop(&mut self) {
        self.answers.pop_front();
        self.first = self.first.wrapping_add(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::relay::merge::MergePolicy;
    use crate::relay::request::ClientId;
    use machine::Stopwatch;

    #[test]
    fn replies_are_sent_in_request_order() {
        let conn = ConnId(1);
        let mut out = Out::new(Stopwatch::Virtual(0));
        let mut queue = ReplyQueue::default();
        let client = ClientId { conn, generation: 7 };
        let request_id = |number, part| RequestId { client, number, part };
        let first = queue.expect();
        let joined = queue.expect_parts(ReplyMerger::new(MergePolicy::Sum, 2));
        queue.push_local(conn, b"+PONG\r\n", &mut out);
        let last = queue.expect();
        let mut encoded = Vec::new();
        queue.take(request_id(last, 0), b"+last\r\n", &mut encoded);
        queue.take(request_id(joined, 1), b":1\r\n", &mut encoded);
        queue.take(request_id(joined, 0), b":2\r\n", &mut encoded);
        assert_eq!((encoded.len(), out.queued(conn)), (0, 0));
        queue.take(request_id(first, 0), b"+first\r\n", &mut encoded);
        assert!(queue.is_empty());
        assert_eq!(encoded, b"+first\r\n:3\r\n+PONG\r\n+last\r\n");
        queue.push_local(conn, b"+now\r\n", &mut out);
        let (output, _) = out.output_of(conn);
        let all: Vec<u8> = output.writable().flatten().copied().collect();
        assert_eq!(all, b"+now\r\n");
    }
}
