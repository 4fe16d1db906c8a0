//! Which server may read and write, and whose data counts.
//!
//! | module | question |
//! |---|---|
//! | [`role`] | Is this server a primary, and how may that change? |
//! | [`mode`] | What does it need before it may serve: a lease, a shard, or nothing? |
//! | [`access`] | May it read or write now? |
//! | [`capacity`] | Has a replica the memory to replace it? |
//! | [`commit`] | Which of its writes do the replicas have? |
//! | [`discard`] | May it discard keys? |
//! | [`restart`] | Whose data counts after a primary has restarted? |
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

pub mod access;
pub mod capacity;
pub mod commit;
pub mod discard;
pub mod mode;
pub mod restart;
pub mod role;
