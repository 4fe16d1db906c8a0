//! The connection to one address, with at most one request at a time.

use crate::comparison::{Findings, Verdict};
use crate::report::{Report, ReportError};
use crate::settings::Settings;
use connector::ConnectAttempt;
use lossless::{Address, DeploymentId, LinkOptions};
use machine::{ConnId, Event, Instant, Out, Peer, Span, Token};
use std::net::IpAddr;
use wire::request::encode;
use wire::value::{Value, decode};

/// How long connecting, or a report, may take.
const TIMEOUT: Span = Span::secs(1);
/// How long an order may take. Some wait for the disk.
const ORDER_TIMEOUT: Span = Span::secs(5);
/// The slowest rate at which a peer is expected to take a request.
const MIN_BYTES_PER_MS: u64 = 1000;
/// The longest reply. The settings have at most half of this.
const MAX_REPLY: usize = 1 << 20;
/// The remedies for rejected credentials.
const REJECTION_REMEDY: &str = "Use the same requirepass on all servers, or set masteruser and \
                                masterauth. If either server has been replaced, stop that one";

/// The additional time that a request of this size may take.
pub fn transfer_time(len: usize) -> Span {
    Span::millis(len as u64 / MIN_BYTES_PER_MS)
}

/// How a request has ended. An error completes a sentence that begins with the address.
pub(crate) enum Outcome {
    Report(Result<Box<Report>, String>),
    Order(Result<(), String>),
    /// The peer's settings, unless it has refused the exchange.
    Merge(Option<Settings>),
    /// The result of an update of the peer's function libraries.
    Libraries(Result<(), String>),
    /// The result of an update of its index definitions.
    Indexes(Result<(), String>),
}

/// What a request is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Purpose {
    Report,
    Order,
    Merge,
    Libraries,
    Indexes,
}

#[derive(Debug, Default)]
pub(crate) struct Link {
    state: State,
    request: Option<Request>,
    /// The index of the credentials to use.
    credentials: usize,
    /// How many polls in a row have failed because of their credentials.
    rejections: usize,
    /// The reply to AUTH, if that was an error. The server may need no password.
    auth_error: Option<String>,
    /// This host's address on the last connection.
    local_ip: Option<IpAddr>,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    Closed,
    Connecting(ConnectAttempt),
    Open(ConnId),
}

#[derive(Debug)]
struct Request {
    /// What has yet to be sent.
    bytes: Vec<u8>,
    /// The subject of the DEPLOYMENT COMPARE that begins a connection, and then its reply.
    comparison: Option<(DeploymentId, Option<Verdict>)>,
    awaits_auth: bool,
    purpose: Purpose,
    deadline: Instant,
}

impl Link {
    pub(crate) fn is_idle(&self) -> bool {
        self.request.is_none()
    }

    /// Whether the peer has rejected each of these credentials in the latest polls.
    pub(crate) fn rejects_all(&self, options: &LinkOptions) -> bool {
        self.rejections >= options.credentials.len().max(1)
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.request.as_ref().map(|request| request.deadline)
    }

    pub(crate) fn local_ip(&self) -> Option<IpAddr> {
        self.local_ip
    }

    pub(crate) fn conn(&self) -> Option<ConnId> {
        let State::Open(conn) = self.state else { return None };
        Some(conn)
    }

    pub(crate) fn token(&self) -> Option<Token> {
        let State::Connecting(attempt) = &self.state else { return None };
        Some(attempt.token())
    }

    /// Asks for a report, over a new connection with this token if necessary.
    pub(crate) fn poll(
        &mut self,
        (words, deployment): (&[String], Option<DeploymentId>),
        (address, options, token): (&Address, &LinkOptions, Token),
        now: Instant,
        out: &mut Out,
    ) {
        let (mut bytes, mut awaits_auth) = (Vec::new(), false);
        // A rejection closes the connection, so every rejected poll has a verdict.
        let deployment = deployment.filter(|_| matches!(self.state, State::Closed));
        if let Some(deployment) = deployment {
            encode(&["DEPLOYMENT", "COMPARE", &deployment.to_string()], &mut bytes);
        }
        if let State::Closed = self.state {
            let LinkOptions { tls, source, credentials } = options;
            let attempt = ConnectAttempt::begin_with(&address.target(), *source, *tls, token, out);
            (self.state, self.auth_error) = (State::Connecting(attempt), None);
            if let Some(credentials) = credentials.get(self.credentials % credentials.len().max(1))
            {
                credentials.encode(&mut bytes);
                awaits_auth = true;
            }
        }
        encode(&words.iter().collect::<Vec<_>>(), &mut bytes);
        let (comparison, purpose) = (deployment.map(|id| (id, None)), Purpose::Report);
        self.request =
            Some(Request { bytes, comparison, awaits_auth, purpose, deadline: now + TIMEOUT });
        self.flush(out);
    }

    /// Sends a request to the process that has sent the last report. Returns whether it could.
    pub(crate) fn send(
        &mut self,
        purpose: Purpose,
        words: &[String],
        now: Instant,
        out: &mut Out,
    ) -> bool {
        let is_ready = self.is_idle() && self.conn().is_some();
        if is_ready {
            let mut bytes = Vec::new();
            encode(&words.iter().collect::<Vec<_>>(), &mut bytes);
            let timeout = if purpose == Purpose::Order { ORDER_TIMEOUT } else { TIMEOUT };
            let deadline = now + timeout + transfer_time(bytes.len());
            self.request =
                Some(Request { bytes, comparison: None, awaits_auth: false, purpose, deadline });
            self.flush(out);
        }
        is_ready
    }

    fn flush(&mut self, out: &mut Out) {
        if let (State::Open(conn), Some(request)) = (&self.state, &mut self.request) {
            out.queue(*conn, &std::mem::take(&mut request.bytes));
        }
    }

    /// Ends the connection, and the request with this error.
    pub(crate) fn fail(&mut self, why: String, out: &mut Out) -> Outcome {
        if let Some(conn) = self.conn() {
            out.close(conn);
        }
        (self.state, self.rejections) = (State::Closed, 0);
        match self.request.take() {
            Some(Request { purpose: Purpose::Order, .. }) => Outcome::Order(Err(why)),
            Some(Request { purpose: Purpose::Libraries, .. }) => Outcome::Libraries(Err(why)),
            Some(Request { purpose: Purpose::Indexes, .. }) => Outcome::Indexes(Err(why)),
            _ => Outcome::Report(Err(why)),
        }
    }

    /// Handles an event of this link.
    pub(crate) fn handle(
        &mut self,
        event: &Event<'_>,
        findings: &mut Findings,
        out: &mut Out,
    ) -> Option<Outcome> {
        match (event, &mut self.state) {
            (Event::Resolved { addresses, .. }, State::Connecting(attempt)) => {
                let failure = attempt.resolved(addresses, out).err();
                failure.map(|_| self.fail("does not resolve".into(), out))
            }
            (Event::ConnectFailed { why, .. }, _) => {
                Some(self.fail(format!("is unreachable: {why}"), out))
            }
            (Event::Connected { conn, peer, .. }, _) => {
                if let Peer::Tcp { local, .. } = peer {
                    self.local_ip = Some(local.ip().to_canonical());
                }
                self.state = State::Open(*conn);
                self.flush(out);
                None
            }
            (Event::Closed { .. }, _) => {
                self.state = State::Closed;
                Some(self.fail("has closed the connection".into(), out))
            }
            (Event::Received { bytes, .. }, _) => self.receive(bytes, findings, out),
            _ => None,
        }
    }

    fn receive(&mut self, bytes: &[u8], findings: &mut Findings, out: &mut Out) -> Option<Outcome> {
        let mut taken = 0;
        let outcome = loop {
            match (decode(&bytes[taken..]), &mut self.request) {
                (
                    Ok(Some((reply, len))),
                    Some(Request { comparison: Some((_, verdict @ None)), .. }),
                ) => {
                    taken += len;
                    *verdict = Some(Verdict::parse(reply.as_bytes().unwrap_or_default()));
                }
                (Ok(Some((reply, len))), Some(request)) if request.awaits_auth => {
                    (taken, request.awaits_auth) = (taken + len, false);
                    self.auth_error = error_text(&reply);
                }
                (Ok(Some((reply, _))), Some(_)) => {
                    taken = bytes.len();
                    break Some(self.complete(&reply, findings, out));
                }
                (Ok(None), _) if bytes.len() <= MAX_REPLY => break None,
                _ => {
                    taken = bytes.len();
                    break Some(self.fail("does not speak the Redis protocol".into(), out));
                }
            }
        };
        out.consumed(taken);
        outcome
    }

    fn complete(&mut self, reply: &Value, findings: &mut Findings, out: &mut Out) -> Outcome {
        let error = error_text(reply);
        let comparison = self.request.as_ref().and_then(|request| request.comparison);
        let result = error.as_ref().map_or(Ok(()), |error| Err(format!("replies: {error}")));
        match self.request.take().map(|request| request.purpose) {
            Some(Purpose::Order) => return Outcome::Order(result),
            Some(Purpose::Merge) => {
                return Outcome::Merge(
                    reply.as_bytes().and_then(|text| Settings::parse(text).ok()),
                );
            }
            Some(Purpose::Libraries) => return Outcome::Libraries(result),
            Some(Purpose::Indexes) => return Outcome::Indexes(result),
            Some(Purpose::Report) | None => {}
        }
        let text = reply.as_bytes().and_then(|bytes| str::from_utf8(bytes).ok());
        let rejections = std::mem::take(&mut self.rejections);
        let why = match (text.map(Report::parse), error) {
            (Some(Ok(report)), _) => return Outcome::Report(Ok(Box::new(report))),
            (Some(Err(error)), _) => error.to_string(),
            (None, Some(error)) if error.starts_with("NOAUTH") || error.starts_with("NOPERM") => {
                self.credentials += 1;
                let cause = self.auth_error.take().unwrap_or(error);
                if let Some((deployment, Some(verdict))) = comparison {
                    findings.record(deployment, verdict);
                }
                let why =
                    format!("rejects this server's credentials ({cause}). {REJECTION_REMEDY}");
                let outcome = self.fail(why, out);
                self.rejections = rejections + 1;
                return outcome;
            }
            (None, Some(error)) if error.starts_with("ERR unknown command") => {
                "is not this version of Holdfast, or is a Sentinel".into()
            }
            (None, Some(error)) => format!("replies: {error}"),
            (None, None) => ReportError::Invalid.to_string(),
        };
        self.fail(why, out)
    }
}

/// The start of an error reply, without any arguments that it quotes.
fn error_text(reply: &Value) -> Option<String> {
    let Value::Error(text) = reply else { return None };
    let text = String::from_utf8_lossy(&text[..text.len().min(200)]);
    Some(text.split(", with args").next()?.trim_end_matches('.').into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use machine::Stopwatch;

    #[test]
    fn a_poll_of_an_older_release_fails_with_the_next_step() {
        let reply = Value::Bulk(b"name:shop\nnode:ab12\n".into());
        let mut out = Out::new(Stopwatch::Virtual(0));
        let outcome = Link::default().complete(&reply, &mut Findings::default(), &mut out);
        assert!(matches!(outcome, Outcome::Report(Err(why)) if why == wire::release::TOO_OLD));
    }
}
