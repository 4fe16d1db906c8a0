//! Which witnesses a server contacts, and what it asks them.

use super::{Activity, FAST_POLL, Protocol};
use crate::address::Address;
use crate::election::Election;
use crate::id::ShardId;
use crate::links::Requester;
use crate::message::{Reply, Request};
use crate::presence::Presence;
use crate::tenure::Tenure;
use crate::views::View;
use machine::{Instant, Span};

/// How many addresses are searched for a missing witness at a time, and for how long.
const SEARCH_WIDTH: usize = 16;
const SEARCH_TIME: Span = Span::secs(1);

impl Protocol {
    /// The addresses that the records, the operator or the configuration name.
    fn named_addresses(&self) -> Vec<&Address> {
        let mut named: Vec<&Address> = match &self.activity {
            Activity::Leading(tenure) => tenure.witnesses().collect(),
            _ => self.known_witnesses().map(|witness| &witness.address).collect(),
        };
        named.extend(self.election().iter().flat_map(|election| election.witnesses()));
        named
    }

    pub(super) fn update_contacts(&mut self, now: Instant) {
        let mut needed = self.named_addresses();
        let moved = self.known_witnesses().filter(|witness| {
            self.views.at(&witness.address).is_none_or(|answer| answer.reply.witness != witness.id)
        });
        needed.extend(
            moved.flat_map(|witness| self.views.find(witness.id)).map(|(address, _)| address),
        );
        if self.missing_witnesses().next().is_some() {
            let mut batches = self.candidates.chunks(SEARCH_WIDTH);
            let turn = (now.0 / SEARCH_TIME.0) as usize % batches.len().max(1);
            needed.extend(batches.nth(turn).unwrap_or_default());
        }
        needed.sort_unstable();
        needed.dedup();
        if !needed.iter().copied().eq(self.contacts()) {
            self.views.set_contacts(needed.into_iter().cloned().collect());
        }
    }

    /// The shard that requests are about.
    fn shard(&self) -> Option<ShardId> {
        let founding = self.election().and_then(Election::storing);
        self.record.as_ref().or(founding).map(|record| record.shard)
    }
}

impl Requester for Protocol {
    fn contacts(&self) -> impl Iterator<Item = &Address> {
        self.views.0.keys()
    }

    fn is_named(&self, address: &Address) -> bool {
        self.named_addresses().contains(&address)
    }

    fn presence(&self) -> Option<&Presence> {
        self.presence.as_ref()
    }

    fn next_request(&mut self, address: &Address, now: Instant) -> Option<Request> {
        let view = self.views.0.get(address).filter(|view| view.pending.is_none())?;
        let request = match (&self.activity, self.shard()) {
            (_, Some(shard)) if view.needs_release => Request::Release(shard),
            // Only a witness of the shard may be asked to store anything about it.
            (Activity::Electing(_), Some(shard))
                if !self.known_witnesses().any(|witness| Some(witness.id) == view.witness()) =>
            {
                Request::Get(view.is_due(FAST_POLL, now).then_some(shard)?)
            }
            (Activity::Electing(election), _) => election.request(view, now)?,
            (Activity::Leading(tenure), _) => tenure.request(address, view, now)?,
            (Activity::Watching, shard) => {
                let has_ended = self.watched_end(view).is_some_and(|end| end <= now);
                Request::Get(shard.filter(|_| has_ended || view.is_due(self.poll, now))?)
            }
        };
        Some(self.views.0.get_mut(address)?.send(request, now))
    }

    fn on_reply(&mut self, address: &Address, reply: Reply, now: Instant) {
        let shard = self.shard();
        let term =
            self.tenure().map(Tenure::record).or(self.election().and_then(Election::storing));
        let term = term.map(|record| record.term);
        let Some(view) = self.views.0.get_mut(address) else { return };
        if let Some(request) = view.pending.take().filter(|request| request.shard() == shard) {
            view.record_reply(&request, reply, now);
            if view.grant.is_some_and(|grant| Some(grant.term) != term) {
                view.give_up_grant();
            }
        }
    }

    fn on_disconnect(&mut self, address: &Address) {
        if let Some(view) = self.views.0.get_mut(address) {
            *view = View::default();
        }
    }
}
