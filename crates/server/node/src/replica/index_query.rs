//! Asks a Redis or Valkey primary for the definitions of its search indexes. Its snapshot has them
//! only in a format of the module, so this uses FT._LIST and FT.INFO on a second connection.

use connector::{ConnectAttempt, Credentials};
use machine::{ConnId, Event, Instant, Out, Token};
use replication::{LinkOptions, Target};
use std::collections::VecDeque;
use wire::request::encode;
use wire::value::{Value, decode};

/// The high bits of the tokens of its connections.
const TOKENS: u64 = 0xa << 56;
/// The most bytes of one reply.
const MAX_REPLY: usize = 16 << 20;

/// The name and the FT.INFO of each index, or why they are unknown.
pub(crate) type Described = Result<Vec<(Vec<u8>, Value)>, String>;

#[derive(Default)]
pub(crate) struct IndexQuery {
    attempts: u64,
    running: Option<Query>,
}

struct Query {
    attempt: ConnectAttempt,
    conn: Option<ConnId>,
    credentials: Option<Credentials>,
    awaited: VecDeque<Request>,
    described: Described,
    deadline: Instant,
}

enum Request {
    Auth,
    List,
    Info(Vec<u8>),
}

impl IndexQuery {
    pub(crate) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    pub(crate) fn begin(
        &mut self,
        primary: &Target,
        options: LinkOptions,
        now: Instant,
        out: &mut Out,
    ) {
        self.attempts += 1;
        let LinkOptions { source, tls, user, password, timeout, .. } = options;
        let token = Token(TOKENS | self.attempts);
        let credentials = password.map(|password| Credentials { user, password });
        let auth = credentials.as_ref().map(|_| Request::Auth);
        self.running = Some(Query {
            attempt: ConnectAttempt::begin_with(primary, source, tls, token, out),
            conn: None,
            credentials,
            awaited: auth.into_iter().chain([Request::List]).collect(),
            described: Ok(Vec::new()),
            deadline: now + timeout,
        });
    }

    /// Whether an event belongs to its connection.
    #[inline]
    pub(crate) fn owns(&self, event: &Event<'_>) -> bool {
        match *event {
            Event::Connected { token, .. }
            | Event::ConnectFailed { token, .. }
            | Event::Resolved { token, .. } => token.0 >> 56 == TOKENS >> 56,
            Event::Received { conn, .. } | Event::Closed { conn, .. } => {
                self.running.as_ref().is_some_and(|query| query.conn == Some(conn))
            }
            _ => false,
        }
    }

    #[cold]
    pub(crate) fn handle(&mut self, event: &Event<'_>, out: &mut Out) {
        let is_current = |query: &&mut Query| match *event {
            Event::Connected { token, .. }
            | Event::ConnectFailed { token, .. }
            | Event::Resolved { token, .. } => token == query.attempt.token(),
            _ => true,
        };
        match (self.running.as_mut().filter(is_current), event) {
            (Some(query), _) => {
                if let Err(why) = query.handle(event, out) {
                    query.awaited.clear();
                    query.described = Err(why);
                }
            }
            (None, Event::Connected { conn, .. }) => out.close(*conn),
            (None, _) => {}
        }
    }

    /// Ends the query if it is over, and returns its result.
    pub(crate) fn finish(&mut self, now: Instant, out: &mut Out) -> Option<Described> {
        let query = self.running.as_ref()?;
        let is_complete = query.awaited.is_empty();
        if !is_complete && now < query.deadline {
            return None;
        }
        let described = self.abort(out)?;
        Some(if is_complete { described } else { Err("it has not answered".into()) })
    }

    /// Ends the query, and returns what it has found so far.
    pub(crate) fn abort(&mut self, out: &mut Out) -> Option<Described> {
        let query = self.running.take()?;
        if let Some(conn) = query.conn {
            out.close(conn);
        }
        Some(query.described)
    }
}

impl Query {
    fn handle(&mut self, event: &Event<'_>, out: &mut Out) -> Result<(), String> {
        match *event {
            Event::Resolved { addresses, .. } => {
                self.attempt.resolved(addresses, out).map_err(|why| why.to_string())
            }
            Event::ConnectFailed { why, .. } => Err(why.to_string()),
            Event::Connected { conn, .. } => {
                let mut request = Vec::new();
                if let Some(credentials) = &self.credentials {
                    credentials.encode(&mut request);
                }
                encode(&["FT._LIST"], &mut request);
                out.queue(*self.conn.insert(conn), &request);
                Ok(())
            }
            Event::Received { conn, bytes } => {
                let mut rest = bytes;
                let result = self.read_replies(conn, &mut rest, out);
                out.consumed(bytes.len() - if self.awaited.is_empty() { 0 } else { rest.len() });
                result
            }
            _ => {
                self.conn = None;
                self.awaited.front().map_or(Ok(()), |_| Err("it has closed the connection".into()))
            }
        }
    }

    fn read_replies(
        &mut self,
        conn: ConnId,
        bytes: &mut &[u8],
        out: &mut Out,
    ) -> Result<(), String> {
        while let Some((reply, len)) = decode(bytes).map_err(|why| why.to_string())? {
            *bytes = &bytes[len..];
            match (self.awaited.pop_front(), reply, &mut self.described) {
                // An index that has been dropped since the list is rightly missing.
                (Some(Request::Info(_)), Value::Error(text), _) if is_unknown_index(&text) => {}
                (Some(_), Value::Error(text), _) => {
                    return Err(format!("it replies {}", text.escape_ascii()));
                }
                (Some(Request::List), names, _) => {
                    let mut requests = Vec::new();
                    for name in names.items().iter().filter_map(Value::as_bytes) {
                        encode(&[&b"FT.INFO"[..], name], &mut requests);
                        self.awaited.push_back(Request::Info(name.into()));
                    }
                    out.queue(conn, &requests);
                }
                (Some(Request::Info(name)), info, Ok(described)) => described.push((name, info)),
                _ => {}
            }
        }
        if bytes.len() > MAX_REPLY { Err("its reply is too long".into()) } else { Ok(()) }
    }
}

/// The releases of Redis and Valkey word this differently.
fn is_unknown_index(error: &[u8]) -> bool {
    let error = String::from_utf8_lossy(error).to_lowercase();
    ["unknown index", "no such index", "not found"].iter().any(|text| error.contains(text))
}
