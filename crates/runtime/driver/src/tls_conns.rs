//! The driver's side of TLS: starts handshakes, reports their outcomes, and loads certificates.

use crate::conn::{Conn, Direction};
use crate::executor::Executor;
use crate::handshakes::{Established, Handshakes, Outcome, Request, Side, is_hangup};
use crate::notifications::Notifier;
use crate::stream::{AnyStream, Socket};
use crate::{net, sys};
use machine::{
    Event, Instant, Job, Level, Machine, NetError, Peer, Span, TURN_CONNS, Ticket, TlsSettings,
};
use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use tls::Context;

/// Handshakes allowed beyond the limit on connections, so that a client can be told that the server
/// is full.
const MIN_PENDING: usize = 16;
/// A client that opens thousands of connections at once needs many seconds for its own side.
const INCOMING_TIMEOUT: Span = Span::secs(30);
/// Bounds the attempts that a state machine has abandoned.
const OUTGOING_TIMEOUT: Span = Span::secs(10);
/// The minimum time between two log lines about failures in one direction.
const LOG_INTERVAL: Span = Span::secs(1);

/// The TLS state of a driver.
pub(crate) struct TlsConns {
    pub(crate) context: Context,
    notifier: Notifier,
    /// Outgoing handshakes have their own thread, so that many clients do not delay a replica link.
    incoming: HandshakeQueue,
    outgoing: HandshakeQueue,
    /// Outcomes that the state machine has not received yet.
    pub(crate) finished: VecDeque<Outcome>,
    pub(crate) max_connections: usize,
}

#[derive(Default)]
struct HandshakeQueue {
    /// Started on first use.
    thread: Option<Handshakes>,
    next_log: Instant,
    unlogged: u64,
}

impl TlsConns {
    pub(crate) fn new(context: Context, notifier: Notifier, max_connections: usize) -> Self {
        TlsConns {
            context,
            notifier,
            incoming: HandshakeQueue::default(),
            outgoing: HandshakeQueue::default(),
            finished: VecDeque::new(),
            max_connections,
        }
    }
}

impl<M: Machine> Executor<M> {
    pub(crate) fn load_tls(&mut self, ticket: Ticket, settings: Box<TlsSettings>) {
        let context = self.sockets.tls.context.clone();
        self.services
            .offload
            .run(ticket, Job::new(move |_| Box::new(context.load(&settings))).awaited());
    }

    /// Passes a connected socket to the thread that performs its handshake.
    #[cold]
    pub(crate) fn begin_handshake(&mut self, socket: Socket, side: Side, peer: Peer) {
        let tls = &mut self.sockets.tls;
        let (direction, timeout, max_pending) = match side {
            Side::Client(..) => (&mut tls.outgoing, OUTGOING_TIMEOUT, usize::MAX),
            Side::Server { .. } => {
                // Handshakes must not take the file descriptors that persistence needs.
                let files = sys::max_open_files().saturating_sub(sys::SPARE_FILES);
                let limit = tls.max_connections.min(usize::try_from(files).unwrap_or(usize::MAX));
                (
                    &mut tls.incoming,
                    INCOMING_TIMEOUT,
                    limit.saturating_sub(self.conns.count()).max(MIN_PENDING),
                )
            }
        };
        let start = || Handshakes::start(tls.context.clone(), tls.notifier.clone(), timeout);
        match direction.thread.take().map_or_else(start, Ok) {
            Ok(thread) => {
                direction.thread.insert(thread).submit(Request { socket, side, peer, max_pending });
            }
            Err(error) => tls.finished.push_back(Outcome { side, peer, result: Err(error) }),
        }
    }

    /// Reports as many finished handshakes as one iteration allows.
    #[cold]
    pub(crate) fn deliver_handshakes(&mut self) {
        for _ in 0..TURN_CONNS {
            let Some(Outcome { side, peer, result }) = self.sockets.tls.finished.pop_front() else {
                return;
            };
            match (result, side) {
                (Ok(connection), side) => self.adopt_established(connection, &side, &peer),
                (Err(error), Side::Server { .. }) => self.log_tls_failure(true, &peer, &error),
                (Err(error), Side::Client(token, _)) => {
                    self.log_tls_failure(false, &peer, &error);
                    self.call(Event::ConnectFailed { token, why: net_error(&error) });
                }
            }
        }
    }

    fn adopt_established(&mut self, connection: Established, side: &Side, peer: &Peer) {
        let uses_tls = matches!(connection, Established::Tls(_));
        let (direction, chose_tls) = match *side {
            Side::Server { listener, .. } if !self.accepts(listener, uses_tls) => return,
            Side::Server { is_optional, .. } => {
                (Direction::Incoming, is_optional.then_some(uses_tls))
            }
            Side::Client(..) => (Direction::Outgoing, None),
        };
        let (certificate, stream) = match connection {
            Established::Plain(socket) => (None, AnyStream::Socket(socket)),
            Established::Tls(socket) => {
                let certificate = socket.is_incoming.then(|| socket.session.peer_certificate());
                (certificate.flatten(), AnyStream::Tls(socket))
            }
        };
        match (self.adopt(Conn::new(stream, direction)), side) {
            (Some(conn), _) => {
                // The session may hold input that arrived with the end of the handshake.
                self.read_again(conn);
                self.out.set_client_certificate(certificate);
                self.out.set_chose_tls(chose_tls);
                match *side {
                    Side::Server { listener, .. } => {
                        self.call(Event::Accepted { conn, listener, peer })
                    }
                    Side::Client(token, _) => self.report_connected(conn, token, peer),
                }
                self.out.set_client_certificate(None);
                self.out.set_chose_tls(None);
            }
            (None, &Side::Client(token, _)) => {
                self.call(Event::ConnectFailed { token, why: NetError::Other(0) });
            }
            (None, Side::Server { .. }) => {}
        }
    }

    /// Logs a failed handshake or record, at most once per [`LOG_INTERVAL`].
    #[cold]
    pub(crate) fn log_tls_failure(&mut self, is_incoming: bool, peer: &Peer, error: &io::Error) {
        let tls = &mut self.sockets.tls;
        let direction = if is_incoming { &mut tls.incoming } else { &mut tls.outgoing };
        if self.now.mono < direction.next_log {
            direction.unlogged += 1;
            return;
        }
        direction.next_log = self.now.mono + LOG_INTERVAL;
        let Peer::Tcp { remote, local } = peer else { return };
        let advice = if is_incoming { "" } else { "; the peer is down, or this is not a TLS port" };
        let cause = match error.kind() {
            ErrorKind::TimedOut => format!("the TLS handshake timed out{advice}"),
            _ if is_hangup(error) => format!("the peer closed it during the TLS handshake{advice}"),
            _ => error.to_string(),
        };
        let mut line = if is_incoming {
            format!("Error accepting a client connection: {cause} (addr={remote} laddr={local})")
        } else {
            format!("TLS connection to {remote} failed: {cause}")
        };
        if let count @ 1.. = std::mem::take(&mut direction.unlogged) {
            line += &format!(" ({count} earlier failures were not logged)");
        }
        (self.callbacks.log)(Level::Warning, &line);
    }
}

fn net_error(error: &io::Error) -> NetError {
    match error.kind() {
        ErrorKind::TimedOut => NetError::TimedOut,
        _ if is_hangup(error) => NetError::Reset,
        _ if tls::is_tls_error(error) => NetError::Tls,
        _ => net::net_error(net::errno(error)),
    }
}
