//! Which server may read and write, and whose data counts.
//!
//! | module | question |
//! |---|---|
//! | [`role`] | Is this server a primary, and how may that change? |
//! | [`access`] | May it read or write now? |
//! | [`restart`] | Whose data counts after a primary has restarted? |
#![no_std]
#![forbid(unsafe_code)]

pub mod access;
pub mod restart;
pub mod role;
