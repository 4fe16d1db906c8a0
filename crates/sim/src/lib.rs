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
mod chance;
mod core;
pub mod desk;
mod disk;
mod emit;
mod events;
mod filing;
mod intake;
mod network;
mod process;
mod queue;
#[cfg(test)]
mod tests;
mod transcript;
mod world;

pub use chance::Chance;
pub use core::Door;
pub use network::Link;
pub use transcript::Entry;
pub use world::{HostId, World};
