//! The pub/sub and client-side caching workload (`--pubsub`).
//!
//! These clients have their own RNGs, but their traffic still shifts the timing of everything else,
//! so they run only on request.

mod caching_client;
mod connection;
mod publisher;
mod record;
mod subscriber;

pub(crate) use connection::{Connection, ConnectionEvent};
#[cfg(test)]
pub(crate) use record::SubscriberConn;
pub(crate) use record::{Channel, PubSubRecord, PubSubStats, PushKind, ReceivedPush};

use crate::counter_client::TAGS;
use crate::deployment::Deployment;
use caching_client::CachingClient;
use machine::Machine;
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
        let (servers, raisers) = (self.servers.len(), self.clients.len());
        for home in 0..servers {
            let channels = (0..PLAIN_CHANNELS).map(|tag| Channel { sharded: false, tag }).collect();
            let subscriber =
                Subscriber::new(home, Some(home), channels, servers, &mut rng, &record);
            self.start_client(home, subscriber);
        }
        for number in servers..servers + SHARD_SUBSCRIBERS {
            let tag = rng.between(0, TAGS as u64) as usize;
            let channels = vec![Channel { sharded: true, tag }];
            let subscriber = Subscriber::new(number, None, channels, servers, &mut rng, &record);
            self.start_client(number, subscriber);
        }
        for number in 0..PUBLISHERS {
            self.start_client(number, Publisher::new(servers, &mut rng, &record));
        }
        for number in 0..CACHING_CLIENTS {
            self.start_client(
                number,
                CachingClient::new(number, (servers, raisers), &mut rng, &record),
            );
        }
        self.record = Some(record);
    }

    /// Starts a client on one of the clients' hosts.
    pub(crate) fn start_client(&mut self, number: usize, client: impl Machine + 'static) {
        let host = self.clients[number % self.clients.len()];
        let mut client = Some(client);
        self.world
            .start(host, move |_| Box::new(client.take().expect("clients' hosts do not fail")));
    }
}
