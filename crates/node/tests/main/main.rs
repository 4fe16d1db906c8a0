//! Whole servers on virtual time: clients, replication, and what faults do.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "tests need not be pure")]

mod blocking;
mod busy;
mod cases;
mod clients;
mod deployment;
mod disks;
mod faults;
mod functions;
mod handover;
mod listeners;
mod logs;
mod memory;
mod migrate;
mod policy;
mod pressure;
mod restarts;
mod returns;
mod scripts;
mod streams;
mod swarm;
mod syncs;
