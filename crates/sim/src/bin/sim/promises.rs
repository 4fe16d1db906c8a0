//! The invariants of a cluster, one per module, each checked from outside the servers.

mod acknowledged;
mod caches;
mod channels;
mod deliveries;
mod equality;
mod files;
mod groups;
mod offsets;
mod order;
mod owners;
mod reach;
mod readers;
mod seen;
mod service;
mod shards;
mod writers;

pub(crate) use acknowledged::Acknowledged;
pub(crate) use caches::caches_are_right;
pub(crate) use deliveries::Deliveries;
pub(crate) use equality::replicas_are_equal;
pub(crate) use files::files_are_closed;
pub(crate) use groups::streams_are_equal;
pub(crate) use reach::everybody_hears;
pub(crate) use readers::readers_are_served;
pub(crate) use service::every_slot_is_served;

use crate::audience::Record;
use crate::deployment::{Outcome, Server};
use crate::plain::complaint;
use crate::raiser::Journal;
use channels::Channels;
use offsets::Offsets;
use order::Order;
use owners::Owners;
use seen::Seen;
use shards::Shards;
use writers::Writers;

/// The checkers that run continuously.
#[derive(Default)]
pub(crate) struct Promises {
    pub(crate) acknowledged: Acknowledged,
    pub(crate) offsets: Offsets,
    pub(crate) seen: Seen,
    owners: Owners,
    writers: Writers,
    order: Order,
    channels: Channels,
    shards: Shards,
    /// How much of the journal has been read: answers to writes, about disks, and through proxies.
    read: (usize, usize, usize),
}

impl Promises {
    /// Checks the nodes' slot ownership and leases.
    pub(crate) fn look(&mut self, time: u64, servers: &[Server]) -> Outcome<()> {
        self.owners.look(servers)?;
        self.writers.look(time, servers)
    }

    /// Checks the new replies in the clients' journal.
    pub(crate) fn read(&mut self, journal: &Journal) -> Outcome<()> {
        for ack in &journal.acks[self.read.0..] {
            self.writers.answered(ack)?;
            self.acknowledged.answered(ack, journal)?;
        }
        for kept in &journal.kept[self.read.1..] {
            self.acknowledged.kept((kept.client, kept.tag), kept.value);
        }
        for ack in &journal.plain[self.read.2..] {
            self.acknowledged.answered(ack, journal)?;
        }
        complaint(journal)?;
        self.read = (journal.acks.len(), journal.kept.len(), journal.plain.len());
        if self.seen.strict {
            self.seen.look(&journal.acks, &journal.looks)?;
        }
        Ok(())
    }

    /// Checks the new push messages against the nodes' cluster views.
    pub(crate) fn listen(
        &mut self,
        time: u64,
        servers: &[Server],
        record: &mut Record,
    ) -> Outcome<()> {
        self.shards.look(time, servers);
        for sound in std::mem::take(&mut record.sounds) {
            self.order.heard(&sound, record)?;
            self.channels.heard(&sound, record)?;
            self.shards.heard(&sound, record)?;
        }
        Ok(())
    }

    /// Checks a server's reply to INFO.
    pub(crate) fn heard(&mut self, server: usize, info: &str) -> Outcome<()> {
        self.offsets.heard(server, info)
    }
}
