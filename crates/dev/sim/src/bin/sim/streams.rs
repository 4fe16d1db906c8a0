//! The streams workload (`--streams`): producers, readers and consumer groups.
//!
//! Like the pub/sub clients, these have their own RNGs and run only on request.

mod client;
mod replies;
mod role;

pub(crate) use replies::{Id, id, ids, items};

use crate::deployment::Deployment;
use crate::invariants::Deliveries;
use client::StreamClient;
use role::{Role, Step};
use sim::SimRng;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

/// So many streams are in use.
pub(crate) const STREAMS: usize = 4;
/// The groups of each.
pub(crate) const GROUPS: [&str; 2] = ["pair", "alone"];
/// The first step of each client of a stream: a reader, three consumers and a producer.
const CLIENTS: [Step; 5] = [
    Step::Read,
    Step::Create(GROUPS[0]),
    Step::Create(GROUPS[0]),
    Step::Create(GROUPS[1]),
    Step::Add,
];

/// A stream's name. It lies in a slot of counters, which operators move.
pub(crate) fn key(stream: usize) -> String {
    format!("stream:{{t{stream}}}")
}

/// The state of one stream's clients, for the invariant checkers.
#[derive(Default)]
pub(crate) struct StreamRecord {
    pub(crate) deliveries: Deliveries,
    /// At which server each of its readers is blocked, if it is.
    pub(crate) blocked: BTreeMap<usize, Option<usize>>,
}

impl Deployment {
    /// Starts the producers and readers.
    pub(crate) fn start_stream_clients(&mut self, seed: u64) {
        let mut rng = SimRng::new(seed ^ 0x7374_7265_616d);
        for stream in 0..STREAMS {
            let record: Rc<RefCell<StreamRecord>> = Rc::default();
            record.borrow_mut().deliveries.strict = self.invariants.acknowledged.strict;
            for (number, step) in CLIENTS.into_iter().enumerate() {
                let role = Role::new(step, stream, number, Rc::clone(&record));
                let client = StreamClient::new(role, self.servers.len(), &self.journal);
                self.start_client(stream + number, client, rng.next_u64());
            }
            self.streams.push(record);
        }
    }

    /// Does what TCP's keepalive would, which the network lacks: a blocked reader sends nothing,
    /// and would never learn that this server's machine has crashed.
    pub(crate) fn keep_alive(&mut self, server: usize) {
        if !self.streams.is_empty() {
            for client in &self.clients {
                self.world.reset(self.servers[server].host, *client);
            }
        }
    }
}
