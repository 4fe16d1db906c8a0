//! What the forwarder needs to continue a subscriber on another server: its subscriptions, and its
//! position in the message history. The server sends both in frames, whose headers the client must
//! not see. See docs/internals/exactly-once.md.

use session::Topic;
use std::collections::BTreeSet;
use wire::reply_scanner::StreamScanner;
use wire::request::encode;
use wire::resumable::{Frame, FrameKind, Notice};
use wire::value::{self, Value};

/// An incomplete frame or reply is held back up to this length, because a client that has a part of
/// one cannot be resumed.
pub(crate) const MAX_HELD: usize = 1 << 20;
/// The most bytes that a client's subscriptions may take, and what each takes besides its name.
const MAX_SUBSCRIPTIONS_LEN: usize = 256 << 10;
const NAME_OVERHEAD: usize = 48;
const MAX_HEADER_LEN: usize = 64;
/// How the channels of the notifications about keys and fields begin.
pub(crate) const NOTIFICATION_PREFIXES: [&[u8]; 6] = [
    b"__keyspace@",
    b"__keyevent@",
    b"__subkeyspace@",
    b"__subkeyevent@",
    b"__subkeyspaceitem@",
    b"__subkeyspaceevent@",
];
/// The other channels on which a server publishes its own messages, which no other server has.
const LOCAL_CHANNELS: [&[u8]; 2] = [b"__redis__:invalidate", b"+switch-master"];

/// The client has to be disconnected.
#[derive(Debug)]
pub(crate) struct Disconnect;

/// The beginning of a server's output.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Piece<'r> {
    /// At most one ordinary reply, or a part of it. Empty: more input is needed.
    Reply(&'r [u8]),
    /// `len` bytes of a frame, of which the client gets `content`.
    Frame { len: usize, content: &'r [u8], answers_request: bool },
}

/// Follows the output for one subscriber.
#[derive(Clone, Debug, Default)]
pub(crate) struct Subscriber {
    /// By topic.
    names: [BTreeSet<Vec<u8>>; 3],
    names_len: usize,
    /// It has had too many subscriptions to keep them.
    has_overflowed: bool,
    position: u64,
    replies: StreamScanner,
    /// How many bytes of a large frame are still to come.
    left: usize,
    /// A new server has yet to send the missed messages, and its output before them is discarded.
    is_catching_up: bool,
}

/// Output.
impl Subscriber {
    /// `replies` has scanned the server's output so far.
    pub(crate) fn new(replies: StreamScanner) -> Self {
        Subscriber { replies, ..Subscriber::default() }
    }

    /// Takes a frame, or finds the next reply. [`Self::on_reply_taken`] has to follow a reply.
    pub(crate) fn next_piece<'r>(&mut self, bytes: &'r [u8]) -> Result<Piece<'r>, Disconnect> {
        match bytes.first() {
            None => Ok(Piece::Reply(bytes)),
            Some(_) if self.left > 0 => Ok(self.take_content(0, bytes, false)),
            Some(&Frame::MARK) if self.replies.is_idle() => self.take_frame(bytes),
            // The server has refused a subscription, or lacks the missed messages.
            Some(b'-' | b'!') if self.is_catching_up && self.replies.is_idle() => Err(Disconnect),
            Some(_) => {
                let end = self.replies.clone().advance(bytes).map_err(|_| Disconnect)?;
                Ok(Piece::Reply(&bytes[..end.unwrap_or(bytes.len())]))
            }
        }
    }

    /// These bytes of a [`Piece::Reply`] will not be offered again.
    pub(crate) fn on_reply_taken(&mut self, bytes: &[u8]) -> Result<(), Disconnect> {
        if !bytes.is_empty() {
            self.replies.advance(bytes).map_err(|_| Disconnect)?;
        }
        Ok(())
    }

    fn take_frame<'r>(&mut self, bytes: &'r [u8]) -> Result<Piece<'r>, Disconnect> {
        let Some(end) = memchr::memchr(b'\n', bytes) else {
            return if bytes.len() > MAX_HEADER_LEN {
                Err(Disconnect)
            } else {
                Ok(Piece::Reply(&[]))
            };
        };
        let (header, rest) = bytes.split_at(end + 1);
        let Frame { kind, position, len } = Frame::parse(header).ok_or(Disconnect)?;
        if rest.len() < len && len <= MAX_HELD {
            return Ok(Piece::Reply(&[]));
        }
        self.is_catching_up &= kind != FrameKind::Missed;
        let answers_request = kind == FrameKind::Confirmations && !self.is_catching_up;
        if answers_request {
            self.has_overflowed |= rest.get(..len).and_then(|all| self.confirm(all)).is_none();
        }
        if !self.is_catching_up {
            self.position = position;
        }
        self.left = len;
        Ok(self.take_content(header.len(), rest, answers_request))
    }

    fn take_content<'r>(
        &mut self,
        header: usize,
        rest: &'r [u8],
        answers_request: bool,
    ) -> Piece<'r> {
        let content = &rest[..rest.len().min(self.left)];
        self.left -= content.len();
        let len = header + content.len();
        Piece::Frame {
            len,
            content: if self.is_catching_up { &[] } else { content },
            answers_request,
        }
    }

    /// RESET has ended all subscriptions, without confirmations.
    pub(crate) fn on_reset(&mut self) {
        (self.names, self.names_len, self.has_overflowed) = Default::default();
    }

    /// Applies confirmations like `subscribe NAME COUNT`, unless that exceeds the limit.
    fn confirm(&mut self, mut confirmations: &[u8]) -> Option<()> {
        while !confirmations.is_empty() && self.names_len <= MAX_SUBSCRIPTIONS_LEN {
            let (confirmation, len) = value::decode(confirmations).ok()??;
            confirmations = &confirmations[len..];
            let (Value::Array(words) | Value::Push(words)) = confirmation else { return None };
            // Without any subscription, UNSUBSCRIBE names none.
            let [Value::Bulk(word), Value::Bulk(name), _] = &words[..] else { continue };
            let (names, len) = (&mut self.names, name.len() + NAME_OVERHEAD);
            for (topic, names) in Topic::ALL.into_iter().zip(names) {
                let [subscribe, unsubscribe, _] = topic.words();
                if word == subscribe && names.insert(name.clone()) {
                    self.names_len += len;
                } else if word == unsubscribe && names.remove(name) {
                    self.names_len -= len;
                }
            }
        }
        (self.names_len <= MAX_SUBSCRIPTIONS_LEN).then_some(())
    }
}

/// The loss of a connection.
impl Subscriber {
    /// Whether a server with the message history could give it exactly what it has missed.
    pub(crate) fn can_resume(&self) -> bool {
        let [channels, patterns, _] = &self.names;
        let prefixes = || NOTIFICATION_PREFIXES.iter().chain(&LOCAL_CHANNELS);
        let is_local = |name: &Vec<u8>| prefixes().any(|own| name.starts_with(own));
        let may_be_local = |pattern: &Vec<u8>| {
            let literal = session::literal_prefix(pattern);
            is_local(pattern) || prefixes().any(|own| own.starts_with(literal))
        };
        self.left == 0
            && !self.has_overflowed
            && (self.position != 0 || self.names_len == 0)
            && !channels.iter().any(is_local)
            && !patterns.iter().any(may_be_local)
    }

    /// The connection to the server has ended between two replies.
    pub(crate) fn on_interrupted(&mut self) {
        self.is_catching_up = false;
    }

    /// Appends the requests that continue it on a new server. Returns how many of them that server
    /// counts.
    pub(crate) fn restore(&mut self, to_server: &mut Vec<u8>) -> u64 {
        Notice::FrameMessages.encode(to_server);
        let mut count = 0;
        for (topic, names) in Topic::ALL.into_iter().zip(&self.names) {
            if !names.is_empty() {
                let words = [topic.words()[0]].into_iter().chain(names.iter().map(Vec::as_slice));
                encode(&Vec::from_iter(words), to_server);
                count += 1;
            }
        }
        self.is_catching_up = count > 0;
        if self.is_catching_up {
            Notice::CatchUp(self.position).encode(to_server);
        }
        count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: FrameKind, position: u64, content: &[u8]) -> Vec<u8> {
        [&Frame { kind, position, len: content.len() }.encode(), content].concat()
    }

    fn confirmed(lines: &str) -> Vec<u8> {
        let mut content = Vec::new();
        for line in lines.split("; ") {
            encode(&Vec::from_iter(line.split(' ').chain(["1"])), &mut content);
        }
        frame(FrameKind::Confirmations, 7, &content)
    }

    /// What the client gets of output that arrives in pieces of this size.
    fn passed(subscriber: &mut Subscriber, output: &[u8], size: usize) -> Vec<u8> {
        let (mut unread, mut to_client) = (Vec::new(), Vec::new());
        for chunk in output.chunks(size) {
            unread.extend(chunk);
            loop {
                let (len, content) = match subscriber.next_piece(&unread).unwrap() {
                    Piece::Reply([]) => break,
                    Piece::Reply(reply) => {
                        subscriber.on_reply_taken(reply).unwrap();
                        (reply.len(), reply)
                    }
                    Piece::Frame { len, content, .. } => (len, content),
                };
                to_client.extend(content);
                unread.drain(..len);
            }
        }
        to_client
    }

    #[test]
    fn headers_are_removed_however_the_output_is_split() {
        let reply = b"*2\r\n$8\r\n@m 1 0\r\n\r\n+@\r\n";
        let messages = frame(FrameKind::Messages, 9, b"@m 2 0\r\n");
        let output = [&reply[..], &messages, &frame(FrameKind::Messages, 11, b""), reply].concat();
        for size in 1..output.len() {
            let mut subscriber = Subscriber::default();
            let expected = [&reply[..], b"@m 2 0\r\n", reply].concat();
            assert_eq!(
                (passed(&mut subscriber, &output, size), subscriber.position),
                (expected, 11)
            );
        }
    }

    #[test]
    fn only_messages_that_every_server_has_can_be_resumed() {
        let many = Vec::from_iter((0..6000).map(|number| format!("subscribe {number}")));
        for (confirmations, can_resume) in [
            ("subscribe news; psubscribe user.*; ssubscribe __shard", true),
            ("subscribe _a; psubscribe _b*", true),
            ("subscribe __Booksleeve_MasterChanged; subscribe +1; psubscribe __app:*", true),
            ("subscribe __keyevent@0__:del", false),
            ("subscribe __redis__:invalidate", false),
            ("psubscribe __subkeyspaceitem@0__:*", false),
            ("subscribe +switch-master", false),
            ("psubscribe __key*", false),
            ("psubscribe ?_key*", false),
            ("psubscribe *; unsubscribe *", false),
            ("psubscribe *; punsubscribe *", true),
            (&many.join("; "), false),
        ] {
            let mut subscriber = Subscriber::default();
            passed(&mut subscriber, &confirmed(confirmations), usize::MAX);
            assert_eq!(subscriber.can_resume(), can_resume, "{confirmations:.60}");
        }
    }

    #[test]
    fn a_large_frame_is_passed_on_while_it_arrives() {
        let mut subscriber = Subscriber::default();
        let output = frame(FrameKind::Messages, 9, &vec![b'x'; MAX_HELD + 1]);
        let (first, rest) = output.split_at(100);
        assert!(!passed(&mut subscriber, first, 100).is_empty() && !subscriber.can_resume());
        assert!(passed(&mut subscriber, rest, 4096) == rest && subscriber.can_resume());
    }
}
