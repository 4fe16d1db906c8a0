//! A thread that performs TLS handshakes, so that their CPU time never delays the event loop.
//!
//! It owns each socket until the handshake ends, and then returns it to the driver. Handshakes are
//! limited in time, in number and in buffered input. At a limit the oldest or the largest one is
//! dropped, so stalled peers cannot keep others out.

use crate::affinity::{self, Group};
use crate::allocator::{counted, excluded, is_excluded};
use crate::clock::monotonic;
use crate::notifications::{Notification, Notifier};
use crate::offload::AbortOnPanic;
use crate::scheduling::{Throttle, reduce_timer_slack};
use crate::stream::{Socket, TlsSocket};
use machine::{Instant, Peer, SocketOption, Span, Token};
use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Waker};
use rustix::fd::AsRawFd;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::thread;
use std::time::Duration;
use tls::{Context, Session};

/// The input that all pending handshakes together may have buffered.
const MAX_BUFFERED_BYTES: usize = 32 << 20;
/// Handshakes continued between two checks for new requests.
const BATCH: usize = 8;
const WAKER: mio::Token = mio::Token(0);

/// Which side of a connection this process is.
pub(crate) enum Side {
    /// Accepted by this listener, whose clients may choose plaintext if TLS `is_optional`.
    Server { listener: Token, is_optional: bool },
    /// Opened by this attempt, with this SNI.
    Client(Token, Option<String>),
}

/// A connected socket that needs a handshake.
pub(crate) struct Request {
    pub(crate) socket: Socket,
    pub(crate) side: Side,
    pub(crate) peer: Peer,
    /// How many handshakes may be pending, including this one.
    pub(crate) max_pending: usize,
}

/// A handshake that has ended.
pub(crate) struct Outcome {
    pub(crate) side: Side,
    pub(crate) peer: Peer,
    pub(crate) result: io::Result<Established>,
}

/// A connection that is ready for the state machine.
pub(crate) enum Established {
    Tls(Box<TlsSocket>),
    Plain(Socket),
}

/// The driver's handle to the thread, which ends when this is dropped.
pub(crate) struct Handshakes {
    requests: Option<Sender<Request>>,
    waker: Waker,
}

impl Handshakes {
    /// A peer has `timeout` to send its first message, and as long again for all the others.
    pub(crate) fn start(context: Context, notifier: Notifier, timeout: Span) -> io::Result<Self> {
        let poll = Poll::new()?;
        let waker = Waker::new(poll.registry(), WAKER)?;
        let (requests, receiver) = channel();
        let (pending, deadlines) = (BTreeMap::new(), BTreeSet::new());
        let mut worker = Worker {
            context,
            notifier,
            timeout,
            poll,
            pending,
            deadlines,
            sizes: BTreeSet::new(),
            last_id: 0,
            buffered: 0,
        };
        // The driver frees the sessions that this thread allocates.
        let is_excluded = is_excluded();
        thread::Builder::new().name("tls-handshakes".into()).spawn(move || {
            let _guard = AbortOnPanic;
            affinity::join(Group::Background);
            reduce_timer_slack();
            let work = move || worker.run(&receiver);
            if is_excluded { excluded(work) } else { counted(work) }
        })?;
        Ok(Handshakes { requests: Some(requests), waker })
    }

    /// Answered by a [`Notification::Handshake`].
    pub(crate) fn submit(&self, request: Request) {
        let sent = self.requests.as_ref().is_some_and(|requests| requests.send(request).is_ok());
        assert!(sent, "the thread lives as long as this end");
        self.waker.wake().expect("an eventfd takes a wake-up");
    }
}

impl Drop for Handshakes {
    fn drop(&mut self) {
        self.requests = None;
        // Otherwise the thread ends with the process.
        let _ = self.waker.wake();
    }
}

struct Pending {
    request: Request,
    /// A server's is created at the first input, so that a silent client costs almost no memory.
    session: Option<Box<Session>>,
    deadline: Instant,
}

impl Pending {
    fn received(&self) -> usize {
        self.session.as_ref().map_or(0, |session| session.handshake_bytes())
    }

    /// Whether the client can still choose plaintext.
    fn is_undecided(&self) -> bool {
        self.session.is_none()
            && matches!(self.request.side, Side::Server { is_optional: true, .. })
    }

    fn advance(&mut self, context: &Context) -> io::Result<()> {
        let is_undecided = self.is_undecided();
        let session = match (&mut self.session, &self.request.side) {
            (Some(session), _) => session,
            (None, Side::Server { .. }) if self.request.socket.is_silent() => {
                return Err(ErrorKind::WouldBlock.into());
            }
            (None, _) if is_undecided && self.request.socket.begins_in_plaintext() => return Ok(()),
            (none, Side::Server { .. }) => none.insert(Box::new(context.accept()?)),
            (none, Side::Client(_, sni)) => none.insert(Box::new(context.connect(sni.as_deref())?)),
        };
        session.handshake(&mut self.request.socket)
    }
}

struct Worker {
    context: Context,
    notifier: Notifier,
    timeout: Span,
    poll: Poll,
    pending: BTreeMap<usize, Pending>,
    deadlines: BTreeSet<(Instant, usize)>,
    /// The bytes that each handshake has received.
    sizes: BTreeSet<(usize, usize)>,
    last_id: usize,
    buffered: usize,
}

impl Worker {
    fn run(&mut self, requests: &Receiver<Request>) {
        let (mut events, mut throttle) = (Events::with_capacity(BATCH), Throttle::new());
        loop {
            match requests.try_recv() {
                Ok(request) => {
                    self.admit(request);
                    continue;
                }
                Err(TryRecvError::Disconnected) => return,
                Err(TryRecvError::Empty) => {}
            }
            let wait = self.deadlines.first().map(|(at, _)| at.since(monotonic()).0);
            match self.poll.poll(&mut events, wait.map(Duration::from_nanos)) {
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                polled => polled.expect("the poller is valid"),
            }
            for event in &events {
                self.advance(event.token().0);
                throttle.pause();
            }
            self.expire();
        }
    }

    fn admit(&mut self, request: Request) {
        while self.pending.len() >= request.max_pending
            && let Some(&(_, oldest)) = self.deadlines.first()
        {
            self.evict(oldest);
        }
        self.last_id += 1;
        let (id, deadline) = (self.last_id, monotonic() + self.timeout);
        let mut source = SourceFd(&request.socket.0.as_raw_fd());
        let interest = Interest::READABLE | Interest::WRITABLE;
        let registered = self.poll.registry().register(&mut source, mio::Token(id), interest);
        self.deadlines.insert((deadline, id));
        self.pending.insert(id, Pending { request, session: None, deadline });
        if registered.is_err() {
            self.finish(id, registered);
        }
    }

    fn advance(&mut self, id: usize) {
        let Some(pending) = self.pending.get_mut(&id) else { return };
        let before = pending.received();
        let result = pending.advance(&self.context);
        self.buffered += pending.received() - before;
        self.sizes.remove(&(before, id));
        self.sizes.insert((pending.received(), id));
        if !result.as_ref().is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {
            return self.finish(id, result);
        }
        if before == 0 && pending.received() > 0 {
            // The time that the peer waited for this thread does not count against it.
            self.deadlines.remove(&(pending.deadline, id));
            pending.deadline = monotonic() + self.timeout;
            self.deadlines.insert((pending.deadline, id));
        }
        while self.buffered > MAX_BUFFERED_BYTES
            && let Some(&(_, largest)) = self.sizes.last()
        {
            self.evict(largest);
        }
    }

    fn expire(&mut self) {
        let now = monotonic();
        for _ in 0..BATCH {
            let Some(&(deadline, id)) = self.deadlines.first().filter(|(at, _)| *at <= now) else {
                return;
            };
            // Its input may have arrived while this thread was busy.
            self.advance(id);
            if self.deadlines.contains(&(deadline, id)) {
                self.finish(id, Err(ErrorKind::TimedOut.into()));
            }
        }
    }

    fn evict(&mut self, id: usize) {
        self.finish(id, Err(io::Error::other("too many handshakes are pending")));
    }

    fn finish(&mut self, id: usize, result: io::Result<()>) {
        let Some(pending) = self.pending.remove(&id) else { return };
        self.deadlines.remove(&(pending.deadline, id));
        self.sizes.remove(&(pending.received(), id));
        self.buffered -= pending.received();
        let is_silent = pending.received() == 0;
        // A pool opens connections that stay silent, whereas a TLS client begins at once.
        let result = if pending.is_undecided() { Ok(()) } else { result };
        let Pending { request: Request { socket, side, peer, .. }, session, .. } = pending;
        // This fails only if the registration did.
        let _ = self.poll.registry().deregister(&mut SourceFd(&socket.0.as_raw_fd()));
        if result.as_ref().is_err_and(tls::is_plaintext) {
            // Like Redis, reset the connection.
            crate::net::set_option(&socket.0, SocketOption::ResetOnClose);
        }
        let is_incoming = matches!(side, Side::Server { .. });
        let result = result.map(|()| match session {
            Some(session) => {
                let (session, peer) = (*session, peer.clone());
                Established::Tls(Box::new(TlsSocket { socket, session, peer, is_incoming }))
            }
            None => Established::Plain(socket),
        });
        // A health check connects and closes without sending anything.
        if !(is_silent && is_incoming && result.as_ref().is_err_and(is_hangup)) {
            self.notifier.send(Notification::Handshake(Box::new(Outcome { side, peer, result })));
        }
    }
}

/// Whether the peer closed or reset the connection.
pub(crate) fn is_hangup(error: &io::Error) -> bool {
    use ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), UnexpectedEof | ConnectionReset | ConnectionAborted | BrokenPipe)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::notifications::{Notifications, notes};
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};

    struct Bench {
        handshakes: Handshakes,
        notes: Notifications,
        poll: Poll,
        is_optional: bool,
    }

    impl Bench {
        fn new(timeout: Span) -> Self {
            let poll = Poll::new().unwrap();
            let (notifier, notes) = notes(Waker::new(poll.registry(), WAKER).unwrap());
            let (dir, context) = (tempfile::tempdir().unwrap(), Context::default());
            let issued = tls::Authority::new("ca").unwrap().issue("server").unwrap();
            let file = dir.path().join("server.pem").display().to_string();
            std::fs::write(&file, issued.certificate + &issued.key).unwrap();
            let mut settings = machine::TlsSettings::default();
            (settings.server.cert_file, settings.server.key_file) = (file.clone(), file);
            settings.auth_clients = machine::ClientAuth::No;
            context.load(&settings).unwrap();
            Bench {
                handshakes: Handshakes::start(context, notifier, timeout).unwrap(),
                notes,
                poll,
                is_optional: false,
            }
        }

        fn connect(&self, max_pending: usize) -> TcpStream {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let (accepted, _) = listener.accept().unwrap();
            accepted.set_nonblocking(true).unwrap();
            let peer = crate::net::peer(&accepted).unwrap();
            let side = Side::Server { listener: Token(0), is_optional: self.is_optional };
            let socket = Socket(accepted.into());
            self.handshakes.submit(Request { socket, side, peer, max_pending });
            client
        }

        fn next_result(&mut self) -> io::Result<()> {
            loop {
                self.notes.collect_pending();
                if let Some(Notification::Handshake(outcome)) = self.notes.take() {
                    return outcome.result.map(drop);
                }
                self.poll.poll(&mut Events::with_capacity(1), None).unwrap();
            }
        }
    }

    #[test]
    fn a_stalled_handshake_times_out() {
        let mut bench = Bench::new(Span::millis(20));
        for sent in [&b""[..], b"\x16\x03\x01\x02\x00\x01"] {
            let mut client = bench.connect(10);
            client.write_all(sent).unwrap();
            assert_eq!(bench.next_result().unwrap_err().kind(), ErrorKind::TimedOut);
        }
    }

    #[test]
    fn a_silent_client_is_accepted_if_tls_is_optional() {
        let mut bench = Bench { is_optional: true, ..Bench::new(Span::millis(20)) };
        let _client = bench.connect(10);
        bench.next_result().unwrap();
    }

    #[test]
    fn plaintext_is_rejected_at_once() {
        let mut bench = Bench::new(Span::secs(3600));
        let mut client = bench.connect(10);
        client.write_all(b"PING\r\n").unwrap();
        assert!(bench.next_result().unwrap_err().to_string().contains("does not use TLS"));
        assert_eq!(client.read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset);
    }

    #[test]
    fn a_new_client_displaces_the_oldest_stalled_one() {
        let mut bench = Bench::new(Span::secs(3600));
        let (mut oldest, _other) = (bench.connect(2), bench.connect(2));
        let client = tls::ClientOptions { insecure: true, ..Default::default() }.load().unwrap();
        let _stream = tls::Stream::new(bench.connect(2), client.connect(None).unwrap()).unwrap();
        assert_eq!(oldest.read(&mut [0]).unwrap(), 0);
        assert!(bench.next_result().unwrap_err().to_string().contains("too many"));
        bench.next_result().unwrap();
    }
}
