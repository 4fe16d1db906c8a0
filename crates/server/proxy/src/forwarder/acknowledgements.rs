//! Acknowledges the logged replies of clients that send no further request, so that the servers can
//! free them. A busy client's next request carries the acknowledgement, which saves a packet.

use super::Forwarder;
use crate::pairs::End;
use machine::{ConnId, Instant, Out, Span};
use std::collections::BTreeSet;
use wire::resumable::MAX_IDLE_LOG_LEN;

/// How long an acknowledgement waits for the client's next request.
const DELAY: Span = Span::millis(20);
/// Together, these limit what the delay keeps in the servers' memory to 4 MiB.
const MAX_DELAYED_LEN: usize = 16 << 10;
const MAX_DELAYED_CLIENTS: usize = 256;

/// The clients whose replies are acknowledged at the deadline, unless a request has done that.
#[derive(Default)]
pub(super) struct DelayedAcknowledgements {
    clients: BTreeSet<ConnId>,
    deadline: Option<Instant>,
}

impl DelayedAcknowledgements {
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadline
    }
}

impl Forwarder {
    /// The servers keep `len` bytes of replies that this client has got.
    #[inline]
    pub(super) fn acknowledge_soon(
        &mut self,
        conn: ConnId,
        len: usize,
        now: Instant,
        out: &mut Out,
    ) {
        let delayed = &mut self.acknowledgements;
        if len <= MAX_IDLE_LOG_LEN {
            return;
        } else if len > MAX_DELAYED_LEN || delayed.clients.len() >= MAX_DELAYED_CLIENTS {
            return self.acknowledge(conn, out);
        }
        delayed.clients.insert(conn);
        delayed.deadline.get_or_insert(now + DELAY);
    }

    pub(super) fn send_due_acknowledgements(&mut self, now: Instant, out: &mut Out) {
        if self.acknowledgements.deadline.is_some_and(|deadline| deadline <= now) {
            for conn in std::mem::take(&mut self.acknowledgements).clients {
                self.acknowledge(conn, out);
            }
        }
    }

    fn acknowledge(&mut self, conn: ConnId, out: &mut Out) {
        if let Some(End { other, client: Some(client), finished: false }) = self.pairs.end_mut(conn)
            && client.unacknowledged_len() > MAX_IDLE_LOG_LEN
            && let Some(resumption) = &mut client.resumption
        {
            let mut notice = Vec::new();
            resumption.acknowledge(&client.state, &mut notice);
            out.queue(*other, &notice);
        }
    }
}
