//! The invariants of a cluster, one per module, each checked from outside the servers.

mod acknowledged;
mod availability;
mod blocked_readers;
mod caches;
mod channels;
mod comparisons;
mod durable_reads;
mod event_history;
mod linearizability;
mod message_delivery;
mod message_order;
mod offsets;
mod open_files;
mod replica_equality;
mod shard_channels;
mod single_writer;
mod slot_owners;
mod stream_delivery;
mod stream_equality;

pub(crate) use acknowledged::Acknowledged;
pub(crate) use availability::every_slot_is_served;
pub(crate) use blocked_readers::readers_are_served;
pub(crate) use caches::check_caches;
pub(crate) use comparisons::{COMPARE_OFTEN, CORRUPTED_KEY, check_comparisons, findings};
pub(crate) use durable_reads::{DurableReads, Observation};
pub(crate) use event_history::{check_history, promotions_are_recorded};
pub(crate) use linearizability::{History, Tags};
pub(crate) use message_delivery::check_message_delivery;
pub(crate) use open_files::files_are_closed;
pub(crate) use replica_equality::replicas_are_equal;
pub(crate) use stream_delivery::Deliveries;
pub(crate) use stream_equality::streams_are_equal;

use crate::counter_client::Journal;
use crate::deployment::{Outcome, Server};
use crate::pubsub::PubSubRecord;
use channels::Channels;
use message_order::MessageOrder;
use offsets::Offsets;
use shard_channels::ShardChannels;
use single_writer::SingleWriter;
use slot_owners::SlotOwners;

/// The checkers that run continuously.
#[derive(Default)]
pub(crate) struct Invariants {
    pub(crate) acknowledged: Acknowledged,
    pub(crate) offsets: Offsets,
    pub(crate) seen: DurableReads,
    owners: SlotOwners,
    writers: SingleWriter,
    order: MessageOrder,
    channels: Channels,
    shards: ShardChannels,
    /// How much of the journal has been read: answers to writes, about disks, and through proxies.
    read: (usize, usize, usize),
}

impl Invariants {
    /// Checks the nodes' slot ownership and leases.
    pub(crate) fn check_views(&mut self, time: u64, servers: &[Server]) -> Outcome<()> {
        self.owners.check(servers)?;
        self.writers.check(time, servers)
    }

    /// Checks the new replies in the clients' journal.
    pub(crate) fn check_journal(&mut self, journal: &Journal) -> Outcome<()> {
        for ack in &journal.acks[self.read.0..] {
            self.writers.on_ack(ack)?;
            self.acknowledged.on_ack(ack, journal)?;
        }
        for kept in &journal.fsynced[self.read.1..] {
            self.acknowledged.on_fsynced((kept.client, kept.tag), kept.value);
        }
        for ack in &journal.proxy_acks[self.read.2..] {
            self.acknowledged.on_ack(ack, journal)?;
        }
        journal.check()?;
        self.read = (journal.acks.len(), journal.fsynced.len(), journal.proxy_acks.len());
        if self.seen.strict {
            self.seen.check(&journal.acks, &journal.reads)?;
        }
        Ok(())
    }

    /// Checks the new push messages against the nodes' cluster views.
    pub(crate) fn check_pushes(
        &mut self,
        time: u64,
        servers: &[Server],
        record: &mut PubSubRecord,
    ) -> Outcome<()> {
        self.shards.update_owners(time, servers);
        for push in std::mem::take(&mut record.pushes) {
            self.order.on_push(&push, record)?;
            self.channels.on_push(&push, record)?;
            self.shards.on_push(&push, record)?;
        }
        Ok(())
    }
}
