//! What the control plane does on an event, across its components.
//!
//! Only these modules refer to [`Cluster`](crate::Cluster). They pass each component what it needs,
//! and send the packets and messages that follow from its answer.

mod addresses;
mod admission;
mod announce;
mod atomic_migration;
mod claims;
mod commands;
mod cron;
mod detection;
mod election;
mod extensions;
mod given_up;
mod gossip;
mod handshake;
mod lease;
mod links;
mod links_reply;
mod manual_failover;
mod pubsub;
mod receive;
mod recovery;
mod replica_migration;
mod role;
mod setslot;
mod storage;
mod succession;
mod topology;
mod transport;
