//! Finds the nodes of a deployment, and keeps the latest reading of each.

use crate::deployment::Deployment;
use crate::probe::{self, Access, Outcome};
use crate::topology::{self, Sample};
use client::{Address, Error};
use std::collections::BTreeMap;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};

/// The most addresses that are read: a cluster has at most about 1000 nodes.
const MAX_NODES: usize = 2000;
/// How long an unreachable node stays listed after the last node that named it.
const RETENTION: Duration = Duration::from_secs(600);

/// Reads a deployment repeatedly. After the first survey it does not depend on the seed.
pub struct Surveyor {
    seed: Address,
    access: Access,
    samples: BTreeMap<Address, Sample>,
    probes: BTreeMap<Address, ProbeHandle>,
    outcomes: (Sender<Outcome>, Receiver<Outcome>),
}

struct ProbeHandle {
    requests: Sender<()>,
    is_busy: bool,
    /// When the node last replied or was named by another.
    last_known: Instant,
}

impl Surveyor {
    /// Connects to no node yet.
    pub fn new(seed: Address, access: Access) -> Self {
        let (samples, probes) = (BTreeMap::new(), BTreeMap::new());
        Surveyor { seed, access, samples, probes, outcomes: mpsc::channel() }
    }

    /// Reads all nodes at once, and those that they name. A node that takes longer than `wait`
    /// keeps its previous reading, and its reply counts for the next survey.
    pub fn survey(&mut self, wait: Duration) -> Deployment {
        let deadline = Instant::now() + wait;
        while let Ok(outcome) = self.outcomes.1.try_recv() {
            self.record(outcome);
        }
        for probe in self.probes.values_mut().filter(|probe| !probe.is_busy) {
            probe.is_busy = probe.requests.send(()).is_ok();
        }
        self.add(self.seed.clone());
        loop {
            let is_complete = self.collect(deadline);
            let count = self.probes.len();
            for address in topology::named(&self.seed, &self.samples) {
                self.add(address);
            }
            if !is_complete || self.probes.len() == count {
                break;
            }
        }
        self.probes.retain(|_, probe| probe.last_known.elapsed() < RETENTION);
        self.samples.retain(|address, _| self.probes.contains_key(address));
        self.mark_replaced_primaries();
        topology::assemble(&self.seed, &self.samples)
    }

    /// A stalled primary would otherwise look healthy next to its successor until its timeout.
    fn mark_replaced_primaries(&mut self) {
        for (address, _) in self.probes.iter().filter(|(_, probe)| probe.is_busy) {
            let latest = self.samples.get(address).and_then(|sample| sample.latest.as_deref());
            if latest.is_some_and(|reading| topology::is_replaced(reading, &self.samples))
                && let Some(sample) = self.samples.get_mut(address)
            {
                sample.error.get_or_insert_with(|| "No reply since it was replaced".into());
            }
        }
    }

    /// Reads the seed, even if the other nodes of its cluster do not list it.
    pub fn read_seed(mut self) -> crate::Node {
        self.survey(crate::SURVEY_TIMEOUT);
        topology::node(&self.seed, &self.samples)
    }

    /// Starts to read an address, unless it is known.
    fn add(&mut self, address: Address) {
        if let Some(probe) = self.probes.get_mut(&address) {
            probe.last_known = Instant::now();
        } else if self.probes.len() < MAX_NODES {
            // Without a thread, the node is shown as not read yet.
            let started =
                probe::spawn(address.clone(), self.access.clone(), self.outcomes.0.clone());
            let Ok(requests) = started else { return };
            let is_busy = requests.send(()).is_ok();
            self.probes
                .insert(address, ProbeHandle { requests, is_busy, last_known: Instant::now() });
        }
    }

    /// Returns whether all requests were answered in time.
    fn collect(&mut self, deadline: Instant) -> bool {
        while self.probes.values().any(|probe| probe.is_busy) {
            match self.outcomes.1.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok(outcome) => self.record(outcome),
                Err(_) => return false,
            }
        }
        true
    }

    fn record(&mut self, Outcome { address, ip, reading }: Outcome) {
        let Some(probe) = self.probes.get_mut(&address) else { return };
        probe.is_busy = false;
        let sample = self.samples.entry(address).or_default();
        sample.ip = ip.or(sample.ip);
        sample.error = reading.as_ref().err().map(|error| self.access.explain(error));
        sample.is_rejecting = matches!(reading, Err(Error::Reply(..)));
        if let Ok(reading) = reading {
            // A node that has left its cluster is forgotten although it replies.
            if reading.cluster_nodes.is_empty() {
                probe.last_known = Instant::now();
            }
            sample.latest = Some(reading);
        }
    }
}
