//! Tests that the driver implements the contract of crate `machine`.

mod conformance;
mod connect;
mod event_loop;
mod process;
