//! A client of the forwarder: passes its requests and replies through the parts that follow them.

use crate::client_state::{ClientState, Disconnect, find_command};
use crate::greeting::{Greeting, Transport};
use crate::resumption::{Admission, Output, Resumption};
use crate::subscriber::Piece;
use core::net::IpAddr;
use machine::Instant;

/// A client of a port.
#[derive(Debug, Default)]
pub(crate) struct Client {
    /// The name of the port's route.
    pub(crate) route: String,
    /// For a remote client: the address of this host that it connected to.
    pub(crate) entry: Option<IpAddr>,
    /// The port that it has connected to.
    pub(crate) port: u16,
    pub(crate) connected_at: Instant,
    pub(crate) state: ClientState,
    pub(crate) transport: Transport,
    pub(crate) greeting: Greeting,
    /// Present while the client may be resumed after the loss of its server.
    pub(crate) resumption: Option<Resumption>,
    /// Its next request waits until the primary, or the replica, has answered the earlier ones.
    pub(crate) awaits_primary: bool,
    pub(crate) awaits_replica: bool,
    /// When it was last told to move.
    pub(crate) notified_at: Option<Instant>,
}

impl Client {
    /// Whether the proxy connects to the servers with TLS for it.
    pub(crate) fn uses_tls(&self) -> bool {
        matches!(self.transport, Transport::Decrypted(_))
    }

    /// Whether its requests wait for the replies to the proxy's own.
    #[inline]
    pub(crate) fn is_blocked(&self) -> bool {
        self.state.is_repeating()
            || self.greeting.blocks_requests()
            || self.resumption.as_ref().is_some_and(Resumption::is_busy)
    }

    /// Whether it has lost a server, and the next one has not got its requests yet.
    pub(crate) fn is_interrupted(&self) -> bool {
        self.resumption.as_ref().is_some_and(Resumption::is_interrupted)
    }

    /// Roughly how many bytes of replies the servers keep, although it has got them.
    #[inline]
    pub(crate) fn unacknowledged_len(&self) -> usize {
        self.resumption.as_ref().map_or(0, Resumption::unacknowledged_len)
    }

    /// Takes input, at most up to the end of one request if that may matter. Returns how much of
    /// it the primary gets after `to_server`, or `None` if it has to wait.
    #[inline]
    pub(crate) fn on_input(
        &mut self,
        bytes: &[u8],
        is_reading: bool,
        now: Instant,
        to_server: &mut Vec<u8>,
    ) -> Result<Option<usize>, Disconnect> {
        let Client { state, resumption, .. } = self;
        if resumption.is_none() && !state.prefers_replica() {
            return state.on_requests(bytes).map(|()| Some(bytes.len()));
        }
        let begins = state.is_between_requests();
        let command = begins.then(|| find_command(bytes)).flatten();
        if let Some(resumption) = resumption.as_mut().filter(|_| begins)
            && resumption.admit((bytes, command), state, is_reading, to_server) == Admission::Wait
        {
            return Ok(None);
        }
        let len = state.on_request_part(bytes, command)?;
        if let Some(own) = resumption {
            own.on_request_part(&bytes[..len], state, now);
            resumption.take_if(|own| own.has_ended(state));
        }
        Ok(Some(len))
    }

    /// Takes the primary's output, and returns how much of it: of a subscriber's, at most one frame
    /// or reply. After an error, the client gets `output` and is disconnected.
    pub(crate) fn on_output<'r>(
        &mut self,
        bytes: &'r [u8],
        now: Instant,
        output: &mut Output<'r>,
    ) -> Result<usize, Disconnect> {
        let is_interrupted = self.is_interrupted();
        let Client { greeting, resumption, .. } = self;
        let mut taken = 0;
        if greeting.is_pending() {
            taken = greeting.take_replies(bytes).map_err(|refusal| {
                // An error would tell an interrupted client that its request has not run.
                output.to_client = if is_interrupted { &[] } else { refusal };
                Disconnect
            })?;
            if greeting.is_pending() {
                return Ok(taken);
            } else if let Some(resumption) = resumption {
                resumption.on_greeted(greeting.take_name().ok_or(Disconnect)?)?;
            }
        }
        let rest = &bytes[taken..];
        let Some(subscriber) = self.state.subscriber() else {
            return Ok(taken + self.on_replies(rest, now, output)?);
        };
        match subscriber.next_piece(rest)? {
            Piece::Reply(reply) => {
                let len = self.on_replies(reply, now, output)?;
                self.state.subscriber().ok_or(Disconnect)?.on_reply_taken(&reply[..len])?;
                Ok(taken + len)
            }
            Piece::Frame { len, content, answers_request } => {
                if answers_request {
                    // Any number of confirmations count as one reply.
                    self.on_replies(b"+OK\r\n", now, output)?;
                }
                output.to_client = content;
                Ok(taken + len)
            }
        }
    }

    #[inline]
    fn on_replies<'r>(
        &mut self,
        bytes: &'r [u8],
        now: Instant,
        output: &mut Output<'r>,
    ) -> Result<usize, Disconnect> {
        let Client { state, resumption, .. } = self;
        let Some(own) = resumption else {
            output.to_client = state.on_replies(bytes)?;
            return Ok(bytes.len());
        };
        let taken = own.on_replies(bytes, state, now, output)?;
        if let Some(mut ended) = resumption.take_if(|own| own.has_ended(state)) {
            ended.leave(state, &mut output.to_server);
        }
        Ok(taken)
    }
}
