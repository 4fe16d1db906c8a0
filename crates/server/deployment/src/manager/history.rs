//! When servers have come and gone, so that the manager does not chase one that flaps.

use crate::observation::Observation;
use crate::report::Report;
use machine::{Instant, Span};
use std::collections::BTreeMap;

/// How long all servers must have stayed after one has come or gone. It doubles whenever the same
/// server goes again.
const CALM: Span = Span::secs(5);
const MAX_DOUBLINGS: u32 = 6;
/// A server that has stayed, or stayed away, for this long starts afresh.
const MEMORY: Span = Span::secs(600);

#[derive(Debug, Default)]
pub(crate) struct History {
    /// By node ID.
    nodes: BTreeMap<String, Presence>,
    calm_at: Instant,
    /// When each server last reported that it had slots, by node ID. Only the recent ones are kept.
    primaries: BTreeMap<String, Instant>,
}

#[derive(Debug)]
struct Presence {
    /// Its run ID, while it answers.
    run: Option<String>,
    since: Instant,
    departures: u32,
}

impl History {
    pub(crate) fn observe(&mut self, seen: &Observation<'_>, now: Instant) {
        let mut runs: BTreeMap<&String, &String> = BTreeMap::new();
        for Report { node, run, .. } in seen.nodes.iter().map(|node| node.report) {
            // A clone that answers beside its original is no restart of the original.
            let is_known = self.nodes.get(node).is_some_and(|seen| seen.run.as_ref() == Some(run));
            if is_known || !runs.contains_key(node) {
                runs.insert(node, run);
            }
        }
        let known = seen.cluster.iter().map(|(node, _)| &node.id);
        for id in known.clone().chain(runs.keys().copied()) {
            if !self.nodes.contains_key(id) {
                self.nodes.insert(id.clone(), Presence { run: None, since: now, departures: 0 });
            }
        }
        self.nodes.retain(|id, node| {
            let (run, is_old) = (runs.get(id).copied(), now.since(node.since) > MEMORY);
            node.departures *= u32::from(!is_old);
            if node.run.as_ref() != run {
                node.departures += u32::from(node.run.is_some());
                (node.run, node.since) = (run.cloned(), now);
                let doublings = node.departures.saturating_sub(1).min(MAX_DOUBLINGS);
                self.calm_at = self.calm_at.max(now + Span(CALM.0 << doublings));
            }
            run.is_some() || !is_old || known.clone().any(|known| known == id)
        });
        self.primaries.retain(|_, seen_at| now.since(*seen_at) < CALM);
        let primaries = seen.nodes.iter().filter(|node| !node.cluster.slots.is_empty());
        self.primaries.extend(primaries.map(|node| (node.node.clone(), now)));
    }

    /// The IDs of the cluster nodes that are primaries, or have just been.
    pub(crate) fn recent_primaries(&self) -> Vec<String> {
        self.primaries.keys().cloned().collect()
    }

    pub(crate) fn is_calm(&self, now: Instant) -> bool {
        now >= self.calm_at
    }

    pub(crate) fn has_been_calm(&self, duration: Span, now: Instant) -> bool {
        self.is_calm(now) && now.since(self.calm_at) >= duration
    }

    /// For how long a node has not answered this manager.
    pub(crate) fn silence(&self, id: &str, now: Instant) -> Span {
        let absent = self.nodes.get(id).filter(|node| node.run.is_none());
        absent.map_or(Span(0), |node| now.since(node.since))
    }
}
