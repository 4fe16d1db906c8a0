//! Renews a primary's lease while its command thread is busy.
//!
//! The keeper has its own thread and connections. Its grants only keep replicas from standing: the
//! primary serves under the grants that it has received itself, so no safety rule depends on this.

use crate::address::Address;
use crate::id::{ShardId, Term};
use crate::links::{LinkOptions, Links, Requester};
use crate::message::{Reply, Request};
use crate::views::{View, Views, renewal_period};
use machine::{Event, Instant, Machine, Now, Out, Span};

/// How often an active keeper checks what is due.
const TICK: Span = Span::millis(10);

/// A primary's last renewal of its lease.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Renewal {
    pub(crate) shard: ShardId,
    pub(crate) term: Term,
    pub(crate) witnesses: Vec<Address>,
    pub(crate) duration: Span,
    /// When a majority was asked.
    pub(crate) at: Instant,
}

/// The message to a [`LeaseKeeper`]. It replaces the previous one.
#[derive(Clone, Debug)]
pub enum Instruction {
    /// Renew this lease once half of it has passed.
    Keep {
        /// The lease.
        renewal: Renewal,
        /// After so long without another instruction, the primary counts as hung.
        timeout: Span,
        /// How to connect.
        options: LinkOptions,
    },
    /// The server is no longer the primary.
    Stop,
}

/// The state machine that follows [`Instruction`]s.
#[derive(Debug, Default)]
pub struct LeaseKeeper {
    links: Links,
    lease: KeptLease,
    due: Option<Instant>,
}

#[derive(Debug, Default)]
struct KeptLease {
    /// The last renewal by the primary, and when to give up.
    kept: Option<(Renewal, Instant)>,
    views: Views,
}

impl KeptLease {
    /// Starts or ends the renewals. Returns when to be called again.
    fn advance(&mut self, now: Instant) -> Option<Instant> {
        self.kept.take_if(|(_, end)| *end <= now);
        let start =
            self.kept.as_ref().map(|(renewal, _)| renewal.at + Span(renewal.duration.0 / 2));
        let active = self.kept.as_ref().filter(|_| start <= Some(now));
        // Closing a connection releases its grant.
        self.views
            .set_contacts(active.map_or(Vec::new(), |(renewal, _)| renewal.witnesses.clone()));
        start.map(|start| start.max(now + TICK))
    }
}

impl Requester for KeptLease {
    fn contacts(&self) -> impl Iterator<Item = &Address> {
        self.views.0.keys()
    }

    fn next_request(&mut self, address: &Address, now: Instant) -> Option<Request> {
        let (Renewal { shard, term, duration, .. }, _) = self.kept.as_ref()?;
        let view = self.views.0.get_mut(address).filter(|view| view.pending.is_none())?;
        let request = match view.needs_release {
            // The witness has promised a higher term to a candidate, which waits for this.
            true => Request::Release(*shard),
            false if view.is_due(renewal_period(*duration), now) => {
                Request::Lease(*shard, *term, *duration)
            }
            false => return None,
        };
        Some(view.send(request, now))
    }

    fn on_reply(&mut self, address: &Address, reply: Reply, now: Instant) {
        if let Some(view) = self.views.0.get_mut(address)
            && let Some(request) = view.pending.take()
        {
            view.record_reply(&request, reply, now);
        }
    }

    fn on_disconnect(&mut self, address: &Address) {
        if let Some(view) = self.views.0.get_mut(address) {
            *view = View::default();
        }
    }
}

impl Machine for LeaseKeeper {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        match event {
            Event::Message { message, .. } => match message.downcast().map(|boxed| *boxed) {
                Ok(Instruction::Keep { renewal, timeout, options }) => {
                    self.links.configure(options);
                    let end = renewal.at + timeout;
                    self.lease.kept = Some((renewal, end));
                }
                Ok(Instruction::Stop) => self.lease.kept = None,
                Err(_) => {}
            },
            event => self.links.handle(event, &mut self.lease, now.mono, out),
        }
        self.due = self.lease.advance(now.mono);
        self.links.advance(&mut self.lease, now.mono, out);
    }

    fn deadline(&self) -> Option<Instant> {
        self.due
    }
}
