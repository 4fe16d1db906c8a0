//! The pub/sub and client-side caching workload (`--pubsub`).
//!
//! These clients have their own RNGs, but their traffic still shifts the timing of everything else,
//! so they run only on request.

mod caching_client;
mod publisher;
mod record;
mod subscriber;

#[cfg(test)]
pub(crate) use record::SubscriberConn;
pub(crate) use record::{Channel, PubSubRecord, PubSubStats, PushKind, ReceivedPush};

use crate::client::{self, Client};
use crate::counter_client::TAGS;
use crate::deployment::Deployment;
use caching_client::CachingClient;
use publisher::Publisher;
use sim::SimRng;
use std::cell::RefCell;
use std::rc::Rc;
use subscriber::Subscriber;

/// Number of non-sharded channels.
pub(crate) const PLAIN_CHANNELS: usize = 4;
/// Number of shard channel subscribers. Each server also has one subscriber to plain channels.
const SHARD_SUBSCRIBERS: usize = 6;
const PUBLISHERS: usize = 2;
const CACHING_CLIENTS: usize = 3;

impl Deployment {
    /// Starts the subscribers, publishers and caching clients.
    pub(crate) fn start_pubsub_clients(&mut self, seed: u64) {
        let record: Rc<RefCell<PubSubRecord>> = Rc::default();
        let mut rng = SimRng::new(seed ^ 0x6c69_7374_656e);
        let servers = self.servers.len();
        for number in 0..servers + SHARD_SUBSCRIBERS {
            let channels = if number < servers {
                (0..PLAIN_CHANNELS).map(|tag| Channel { sharded: false, tag }).collect()
            } else {
                vec![Channel { sharded: true, tag: rng.below(TAGS) }]
            };
            let client = Subscriber::new(number, channels, servers, rng.one_in(2), &record);
            self.start_client(number, client, rng.next_u64());
        }
        for number in 0..PUBLISHERS {
            self.start_client(number, Publisher::new(servers, &record), rng.next_u64());
        }
        for number in 0..CACHING_CLIENTS {
            let client = CachingClient::new(number, self, &record);
            self.start_client(number, client, rng.next_u64());
        }
        self.record = Some(record);
    }

    /// Starts a client on one of the clients' hosts.
    pub(crate) fn start_client(&mut self, number: usize, client: impl Client, seed: u64) {
        let host = self.clients[number % self.clients.len()];
        let mut machine = Some(client::machine(client, seed));
        self.world.start(host, move |_| machine.take().expect("clients' hosts do not fail"));
    }
}
