//! Polls one server with one request and keeps the last reply.

use connector::{ConnectAttempt, Credentials, Target, line};
use machine::{ConnId, Event, Instant, Out, Span, Token};
use wire::value::{Value, decode};

/// Between a reply or a failure and the next request.
const PERIOD: Span = Span::millis(100);
/// How long a connection or a reply may take.
const TIMEOUT: Span = Span::secs(1);
/// The longest first line of a reply.
const MAX_LINE: usize = 16 << 10;

pub(crate) struct Poller {
    pub(crate) target: Target,
    /// The last reply, or why there was none; `None` until the first attempt has ended.
    pub(crate) outcome: Option<Result<Value, String>>,
    /// When to send the request, or to stop waiting.
    pub(crate) next: Instant,
    /// AUTH, or nothing. Only WRONGPASS is a failure: the server may have no password.
    greeting: Vec<u8>,
    request: Vec<u8>,
    tls: bool,
    link: Link,
}

enum Link {
    None,
    Connecting(ConnectAttempt),
    /// Connected, with the number of outstanding replies.
    Open(ConnId, u32),
}

impl Poller {
    pub(crate) fn new(
        target: Target,
        credentials: Option<&Credentials>,
        tls: bool,
        words: &[&str],
    ) -> Self {
        let (mut greeting, mut request) = (Vec::new(), Vec::new());
        if let Some(credentials) = credentials {
            credentials.encode(&mut greeting);
        }
        wire::request::encode(words, &mut request);
        Poller { target, outcome: None, next: Instant(0), greeting, request, tls, link: Link::None }
    }

    /// Polls with another request from now on, and sends that at once if it is connected.
    pub(crate) fn set_request(&mut self, words: &[&str], now: Instant, out: &mut Out) {
        self.request.clear();
        wire::request::encode(words, &mut self.request);
        if let Link::Open(conn, missing) = self.link {
            out.queue(conn, &self.request);
            (self.link, self.next) = (Link::Open(conn, missing + 1), now + TIMEOUT);
        }
    }

    /// Takes the next step if it is due. `tokens` counts the attempts of all pollers.
    pub(crate) fn wake(&mut self, tokens: &mut u64, now: Instant, out: &mut Out) {
        if now < self.next {
            return;
        }
        self.next = now + TIMEOUT;
        match self.link {
            Link::None => {
                *tokens += 1;
                self.link = Link::Connecting(ConnectAttempt::begin_with(
                    &self.target,
                    None,
                    self.tls,
                    Token(*tokens),
                    out,
                ));
            }
            Link::Open(conn, 0) => {
                out.queue(conn, &self.request);
                self.link = Link::Open(conn, 1);
            }
            Link::Connecting(_) | Link::Open(..) => self.fail("does not answer", now, out),
        }
    }

    /// Handles an event if it belongs to this poller's connection, and returns whether it did.
    pub(crate) fn handle(&mut self, event: &Event<'_>, now: Instant, out: &mut Out) -> bool {
        match (&mut self.link, event) {
            (Link::Connecting(reach), Event::Resolved { token, addresses })
                if reach.token() == *token =>
            {
                if reach.resolved(addresses, out).is_err() {
                    self.fail("has no address", now, out);
                }
            }
            (Link::Connecting(reach), Event::ConnectFailed { token, why })
                if reach.token() == *token =>
            {
                self.fail(&format!("cannot be reached: {why}"), now, out);
            }
            (Link::Connecting(reach), Event::Connected { conn, token, .. })
                if reach.token() == *token =>
            {
                out.queue(*conn, &[&self.greeting[..], &self.request].concat());
                self.link = Link::Open(*conn, 1 + u32::from(!self.greeting.is_empty()));
                self.next = now + TIMEOUT;
            }
            (Link::Open(own, _), Event::Received { conn, bytes }) if own == conn => {
                let consumed = self.replies(bytes, now, out);
                out.consumed(consumed);
            }
            (Link::Open(own, _), Event::Closed { conn, .. }) if own == conn => {
                self.link = Link::None;
                self.fail("has closed the connection", now, out);
            }
            _ => return false,
        }
        true
    }

    pub(crate) fn close(&mut self, out: &mut Out) {
        if let Link::Open(conn, _) = std::mem::replace(&mut self.link, Link::None) {
            out.close(conn);
        }
    }

    fn fail(&mut self, why: &str, now: Instant, out: &mut Out) {
        self.close(out);
        self.outcome = Some(Err(why.into()));
        self.next = now + PERIOD;
    }

    /// Returns how many bytes the complete replies took.
    fn replies(&mut self, bytes: &[u8], now: Instant, out: &mut Out) -> usize {
        let mut at = 0;
        while let Link::Open(conn, missing @ 1..) = self.link {
            match decode(&bytes[at..]) {
                Ok(Some((value, len))) => {
                    at += len;
                    self.link = Link::Open(conn, missing - 1);
                    let wrong =
                        matches!(&value, Value::Error(text) if text.starts_with(b"WRONGPASS"));
                    if missing == 1 || wrong {
                        // The password may have changed: the next connection sends AUTH again.
                        if matches!(value, Value::Error(_)) && !self.greeting.is_empty() {
                            self.close(out);
                        }
                        (self.outcome, self.next) = (Some(Ok(value)), now + PERIOD);
                    }
                }
                Ok(None) if line(&bytes[at..], MAX_LINE).is_ok() => return at,
                _ => self.fail("does not speak the Redis protocol", now, out),
            }
        }
        bytes.len()
    }
}
