//! The pub/sub and client-side caching workload (`--listeners`).
//!
//! These clients have their own RNGs, but their traffic still shifts the timing of everything else,
//! so they run only on request.

mod cacher;
mod line;
mod listener;
mod record;
mod speaker;

pub(crate) use line::{Line, News};
#[cfg(test)]
pub(crate) use record::Ear;
pub(crate) use record::{Channel, Record, Sound, Tally, What};

use crate::deployment::Deployment;
use crate::raiser::TAGS;
use cacher::Cacher;
use listener::Listener;
use machine::Machine;
use sim::Chance;
use speaker::Speaker;
use std::cell::RefCell;
use std::rc::Rc;

/// Number of non-sharded channels.
pub(crate) const PLAIN: usize = 4;
/// Number of shard channel subscribers. Each server also has one subscriber to plain channels.
const OF_SHARDS: usize = 6;
const SPEAKERS: usize = 2;
const CACHERS: usize = 3;

impl Deployment {
    /// Starts the subscribers, publishers and caching clients.
    pub(crate) fn invite(&mut self, seed: u64) {
        let record: Rc<RefCell<Record>> = Rc::default();
        let mut chance = Chance::new(seed ^ 0x6c69_7374_656e);
        let (servers, raisers) = (self.servers.len(), self.clients.len());
        for home in 0..servers {
            let wish = (0..PLAIN).map(|tag| Channel { sharded: false, tag }).collect();
            let listener = Listener::new(home, Some(home), wish, servers, &mut chance, &record);
            self.seat(home, listener);
        }
        for number in servers..servers + OF_SHARDS {
            let tag = chance.between(0, TAGS as u64) as usize;
            let wish = vec![Channel { sharded: true, tag }];
            let listener = Listener::new(number, None, wish, servers, &mut chance, &record);
            self.seat(number, listener);
        }
        for number in 0..SPEAKERS {
            self.seat(number, Speaker::new(servers, &mut chance, &record));
        }
        for number in 0..CACHERS {
            self.seat(number, Cacher::new(number, (servers, raisers), &mut chance, &record));
        }
        self.record = Some(record);
    }

    /// Starts a client on one of the clients' hosts.
    pub(crate) fn seat(&mut self, number: usize, client: impl Machine + 'static) {
        let host = self.clients[number % self.clients.len()];
        let mut client = Some(client);
        self.world
            .start(host, move |_| Box::new(client.take().expect("clients' hosts do not fail")));
    }
}
