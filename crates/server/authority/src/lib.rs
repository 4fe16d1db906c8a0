//! Which server may read and write, and whose data counts.
#![no_std]
#![forbid(unsafe_code)]

pub mod restart;
