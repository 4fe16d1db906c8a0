//! What one client has asked for and not been answered, oldest first.

use super::join::Join;
use machine::{ConnId, Instant, Out};
use std::collections::{BTreeSet, VecDeque};

/// Where an answer belongs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Place {
    pub(crate) conn: ConnId,
    /// Whose connection that is: the number may be used again.
    pub(crate) birth: u32,
    /// Which of the client's requests.
    pub(crate) number: u32,
    /// Which part of the answer.
    pub(crate) part: u32,
}

impl Place {
    /// Whether the same client sent this request before that one.
    pub(crate) fn is_before(self, other: Place) -> bool {
        (self.number.wrapping_sub(other.number) as i32) < 0
    }
}

enum Answer {
    Awaited,
    Joined(Box<Join>),
    Here(Vec<u8>),
}

/// See the module's documentation. Answers leave in the order of their requests.
#[derive(Default)]
pub(crate) struct Line {
    pub(crate) birth: u32,
    /// What was known of the cluster when the oldest request was sent.
    pub(crate) version: u32,
    /// The number of the oldest request.
    first: u32,
    answers: VecDeque<Answer>,
    /// The last request that could not be taken in, and when it was first offered.
    deferred: Option<(u32, Instant)>,
    /// Slots for which a request with several keys has been sent since the line was last empty.
    /// While a slot moves, such a one may be refused and sent again, and must not be overtaken.
    pub(crate) fenced: BTreeSet<u16>,
}

impl Line {
    pub(crate) fn new(birth: u32) -> Self {
        Line { birth, ..Line::default() }
    }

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

    /// Whether the reply for `place` is a whole one, and the next to leave.
    pub(crate) fn is_next(&self, place: Place) -> bool {
        place.number == self.first && matches!(self.answers.front(), Some(Answer::Awaited))
    }

    /// Since when the next request is being offered; all earlier ones are answered.
    pub(crate) fn tries_since(&mut self, now: Instant) -> Instant {
        self.deferred.take_if(|(number, _)| *number != self.first);
        self.deferred.get_or_insert((self.first, now)).1
    }

    /// The last request will be offered again, and is not answered now.
    pub(crate) fn take_back(&mut self) {
        self.answers.pop_back();
    }

    /// The next request is answered by a server; its number.
    #[inline]
    pub(crate) fn expect(&mut self) -> u32 {
        self.push(Answer::Awaited)
    }

    /// The next request is answered by several; its number.
    pub(crate) fn expect_parts(&mut self, join: Join) -> u32 {
        self.push(Answer::Joined(Box::new(join)))
    }

    /// The next request is answered by us.
    pub(crate) fn say(&mut self, conn: ConnId, reply: &[u8], out: &mut Out) {
        if self.answers.is_empty() {
            self.first = self.first.wrapping_add(1);
            return out.queue(conn, reply);
        }
        self.push(Answer::Here(reply.to_vec()));
    }

    #[inline]
    fn push(&mut self, answer: Answer) -> u32 {
        let number = self.first.wrapping_add(self.answers.len() as u32);
        self.answers.push_back(answer);
        number
    }

    /// A reply has come: appends what can leave now.
    #[inline]
    pub(crate) fn take(&mut self, place: Place, reply: &[u8], to: &mut Vec<u8>) {
        let index = place.number.wrapping_sub(self.first) as usize;
        match self.answers.get_mut(index) {
            Some(Answer::Awaited) if index == 0 => {
                to.extend_from_slice(reply);
                self.pass();
            }
            Some(answer @ Answer::Awaited) => *answer = Answer::Here(reply.to_vec()),
            Some(Answer::Joined(join)) => {
                if let Some(whole) = join.take(place.part, reply) {
                    self.answers[index] = Answer::Here(whole);
                }
            }
            _ => return,
        }
        while let Some(Answer::Here(reply)) = self.answers.front_mut() {
            match to.is_empty() && to.capacity() < reply.len() {
                true => std::mem::swap(to, reply),
                false => to.extend_from_slice(reply),
            }
            self.pass();
        }
    }

    #[inline]
    fn pass(&mut self) {
        self.answers.pop_front();
        self.first = self.first.wrapping_add(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::relay::join::How;
    use machine::Stopwatch;

    #[test]
    fn answers_leave_in_the_order_of_the_requests() {
        let conn = ConnId(1);
        let mut out = Out::new(Stopwatch::Virtual(0));
        let mut line = Line::new(7);
        let place = |number, part| Place { conn, birth: 7, number, part };
        let first = line.expect();
        let joined = line.expect_parts(Join::new(How::Sum, 2));
        line.say(conn, b"+PONG\r\n", &mut out);
        let last = line.expect();
        let mut said = Vec::new();
        line.take(place(last, 0), b"+last\r\n", &mut said);
        line.take(place(joined, 1), b":1\r\n", &mut said);
        line.take(place(joined, 0), b":2\r\n", &mut said);
        assert_eq!((said.len(), out.queued(conn)), (0, 0));
        line.take(place(first, 0), b"+first\r\n", &mut said);
        assert!(line.is_empty());
        assert_eq!(said, b"+first\r\n:3\r\n+PONG\r\n+last\r\n");
        line.say(conn, b"+now\r\n", &mut out);
        let (output, _) = out.output_of(conn);
        let all: Vec<u8> = output.writable().flatten().copied().collect();
        assert_eq!(all, b"+now\r\n");
    }
}
