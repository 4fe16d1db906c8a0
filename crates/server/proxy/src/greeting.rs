//! What the forwarder of a replica set tells a server before a client's requests: that the
//! connection comes through a proxy port, and which user the client's certificate names.

use connector::RouteTls;
use machine::ClientCertificate;
use std::sync::LazyLock;
use wire::release::TOO_OLD;
use wire::request::encode;
use wire::resumable::{self, CLOSED_ON_PURPOSE, SHARED_CURSORS};

/// The longest reply, which is that of protected mode.
const MAX_LINE: usize = 4096;

/// The reply to a client whose server does not know the greeting, or cannot resume connections.
static UNSUPPORTED_SERVER: LazyLock<String> =
    LazyLock::new(|| format!("-ERR The primary is in no deployment, or {TOO_OLD}\r\n"));

/// How a client is connected.
#[derive(Clone, Debug, Default)]
pub(crate) enum Transport {
    #[default]
    Plain,
    /// The proxy has a TLS session of its own with the server. This is the client's certificate.
    Decrypted(Option<ClientCertificate>),
}

/// What a connection to a server is for.
#[derive(Clone, Copy)]
pub(crate) enum Purpose<'p> {
    Forwarding,
    /// Reads on a replica.
    Reading,
    /// A client that can be resumed, with the name of its previous connection.
    Resuming(&'p [u8]),
}

/// What a server has said about a resumable connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ConnectionName {
    pub(crate) name: Vec<u8>,
    pub(crate) shares_cursors: bool,
}

impl ConnectionName {
    fn parse(line: &[u8]) -> Option<Self> {
        let mut words = line.strip_prefix(b"+OK ")?.trim_ascii_end().split(|byte| *byte == b' ');
        let name = words.next()?.to_vec();
        Some(ConnectionName { name, shares_cursors: words.next()? == SHARED_CURSORS.as_bytes() })
    }
}

/// The replies that a server has yet to send. Each is one line.
#[derive(Clone, Debug, Default)]
pub(crate) struct Greeting {
    left: u8,
    /// Until it has ended, the connection may have the permissions of the proxy.
    is_privileged: bool,
    /// The next reply has to name the connection.
    awaits_name: bool,
    name: Option<ConnectionName>,
}

impl Greeting {
    /// Appends the requests for a new connection.
    pub(crate) fn begin(
        transport: &Transport,
        tls: &RouteTls,
        purpose: Purpose<'_>,
        into: &mut Vec<u8>,
    ) -> Self {
        let mut words: Vec<&[u8]> = vec![b"DEPLOYMENT", b"PROXIED"];
        match purpose {
            Purpose::Forwarding => {}
            Purpose::Reading => words.push(b"READONLY"),
            Purpose::Resuming(previous) => words.extend([resumable::OPTION.as_bytes(), previous]),
        }
        let awaits_name = matches!(purpose, Purpose::Resuming(_));
        let left = match (transport, tls) {
            (Transport::Plain, RouteTls::Off | RouteTls::Separate { .. }) => {
                encode(&words, into);
                return Greeting { left: 1, awaits_name, ..Greeting::default() };
            }
            (Transport::Plain, _) => return Greeting::default(),
            (Transport::Decrypted(Some(certificate)), RouteTls::DecryptWithUsers(credentials)) => {
                encode(&words, into);
                if let Some(credentials) = credentials {
                    credentials.encode(into);
                }
                let name = certificate.common_name.as_deref().unwrap_or_default();
                let uris = certificate.uris.iter().map(String::as_str);
                encode(
                    &["DEPLOYMENT", "LOGIN", name].into_iter().chain(uris).collect::<Vec<_>>(),
                    into,
                );
                2 + u8::from(credentials.is_some())
            }
            (Transport::Decrypted(_), _) => {
                words.insert(2, b"NOUSER");
                encode(&words, into);
                1
            }
        };
        Greeting { left, is_privileged: true, awaits_name, name: None }
    }

    /// What the server has called the connection, if it has made it resumable.
    pub(crate) fn take_name(&mut self) -> Option<ConnectionName> {
        self.name.take()
    }

    #[inline]
    pub(crate) fn is_pending(&self) -> bool {
        self.left > 0
    }

    /// Whether the client's requests have to wait for the replies.
    #[inline]
    pub(crate) fn blocks_requests(&self) -> bool {
        self.is_pending() && self.is_privileged
    }

    /// Takes the replies from the start of a server's output, and returns their length.
    ///
    /// # Errors
    /// The reply with which the connection is refused.
    pub(crate) fn take_replies<'b>(&mut self, bytes: &'b [u8]) -> Result<usize, &'b [u8]> {
        let mut at = 0;
        while self.is_pending() {
            let Some(end) = memchr::memchr(b'\n', &bytes[at..]) else {
                return if bytes.len() - at > MAX_LINE { Err(&[]) } else { Ok(at) };
            };
            let line = &bytes[at..=at + end];
            let needs_no_password = self.left == 2 && line.starts_with(b"-ERR AUTH ");
            if line[1..].starts_with(CLOSED_ON_PURPOSE.as_bytes()) {
                return Err(&[]);
            } else if line.starts_with(b"-ERR unknown ") {
                return Err(UNSUPPORTED_SERVER.as_bytes());
            } else if !line.starts_with(b"+OK") && !needs_no_password {
                return Err(line);
            }
            if std::mem::take(&mut self.awaits_name) {
                self.name = Some(ConnectionName::parse(line).ok_or(UNSUPPORTED_SERVER.as_bytes())?);
            }
            (at, self.left) = (at + line.len(), self.left - 1);
        }
        Ok(at)
    }
}

impl Transport {
    /// Follows a change of `tls-replication` since the client has connected.
    pub(crate) fn follow(&mut self, tls: &RouteTls) {
        match (&self, tls) {
            (_, RouteTls::Off) => *self = Transport::Plain,
            (Transport::Plain, RouteTls::Decrypt | RouteTls::DecryptWithUsers(_)) => {
                *self = Transport::Decrypted(None);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_connection_with_privileges_waits_for_the_replies() {
        let replies = b"+OK\r\n+PONG\r\n";
        let mut plain = Greeting::begin(
            &Transport::Plain,
            &RouteTls::Off,
            Purpose::Forwarding,
            &mut Vec::new(),
        );
        assert_eq!(plain.clone().take_replies(b"-DENIED no\r\n"), Err(&b"-DENIED no\r\n"[..]));
        assert!(!plain.blocks_requests());
        assert_eq!(plain.take_replies(&replies[..3]), Ok(0));
        assert_eq!(plain.take_replies(replies), Ok(5));
        let transport = Transport::Decrypted(None);
        let mut decrypted =
            Greeting::begin(&transport, &RouteTls::Decrypt, Purpose::Forwarding, &mut Vec::new());
        assert!(decrypted.take_replies(b"-DENIED no\r\n").is_err() && decrypted.blocks_requests());
    }
}
