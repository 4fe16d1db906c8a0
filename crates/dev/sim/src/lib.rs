//! Deterministic simulation: whole deployments on virtual time, in one thread, from one seed.
//!
//! A [`World`] holds state machines on named hosts, a network of ordered byte streams that can be
//! partitioned, stalled and reset, and disks that may lose unsynced data. Events are ordered by
//! (time, sequence) and all randomness comes from the seed, so the same seed gives the same
//! transcript, byte for byte.
//!
//! A host's kernel outlives its processes: after [`World::kill`], data already sent still arrives,
//! followed by EOF. Only [`World::crash`] takes the kernel down too.
#![forbid(unsafe_code)]

mod actions;
mod clock;
mod core;
mod disk;
mod events;
mod file_queues;
mod input;
pub mod local_client;
mod network;
mod output;
mod process;
mod queue;
mod rng;
#[cfg(test)]
mod tests;
mod transcript;
mod world;

pub use core::InboundPolicy;
pub use network::Link;
pub use rng::SimRng;
pub use transcript::Entry;
pub use world::{HostId, World};
