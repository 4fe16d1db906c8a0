//! Finds out whether a deployment serves all its keys without this server.

use crate::declaration::Declaration;
use crate::peers::Peers;
use crate::report::Report;
use lossless::{DeploymentId, LinkOptions};
use machine::{Event, Instant, Out, Span};
use planner::Slots;

const POLL: Span = Span::millis(200);

/// Polls `deployment-peers` for a server that is not running yet.
#[derive(Debug)]
pub struct ServiceWatch {
    name: String,
    id: Option<DeploymentId>,
    peers: Peers,
}

impl ServiceWatch {
    /// `id` is that of the deployment which the server has joined, if it still knows that.
    pub fn new(declaration: Declaration, id: Option<DeploymentId>, options: LinkOptions) -> Self {
        let mut peers = Peers::default();
        peers.configure(&declaration.peers, options);
        ServiceWatch { name: declaration.name, id, peers }
    }

    /// Handles any event, and starts the lookups and polls that are due.
    pub fn handle(&mut self, event: &Event<'_>, now: Instant, out: &mut Out) {
        self.peers.handle(event, now, out);
        self.peers.select(&[], |_| false, out);
        self.peers.advance(POLL, |_| vec!["DEPLOYMENT".into(), "REPORT".into()], now, out);
    }

    /// When [`ServiceWatch::handle`] has to be called.
    pub fn deadline(&self) -> Option<Instant> {
        self.peers.deadline(POLL)
    }

    /// Whether a primary with a lease serves the replica set, or each slot of the cluster.
    pub fn is_served(&self) -> bool {
        let reports = self.peers.iter().filter_map(|(_, peer)| peer.current());
        let mut served = Slots::default();
        for primary in reports.filter(|report| report.lossless.is_serving && self.is_member(report))
        {
            let slots = if primary.directives.shape.is_cluster {
                &primary.cluster.slots
            } else {
                &Slots::all()
            };
            served = served.union(slots);
        }
        served == Slots::all()
    }

    /// A phrase about each peer, for the log.
    pub fn describe_peers(&self) -> Vec<String> {
        let unresolved = self.peers.entries().iter().filter(|entry| entry.addresses.is_empty());
        let mut phrases: Vec<String> =
            unresolved.map(|entry| format!("{} does not resolve", entry.name.host())).collect();
        for (address, peer) in self.peers.iter() {
            let state = match (&peer.failure, peer.current()) {
                (Some((why, _)), _) => why,
                (None, None) => "has not answered yet",
                (None, Some(report)) if !self.is_member(report) => "is not in this deployment",
                (None, Some(report)) if report.lossless.is_serving => "is serving",
                (None, Some(_)) => "is not a serving primary",
            };
            phrases.push(format!("{address} {state}"));
        }
        phrases
    }

    fn is_member(&self, peer: &Report) -> bool {
        match self.id {
            Some(id) => peer.deployment == Some(id) || peer.former_ids.contains(&id),
            None => peer.deployment.is_some() && peer.name == self.name,
        }
    }
}
