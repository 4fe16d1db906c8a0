//! The driver keeps the contract's promises.

mod conformance;
mod connect;
mod process;
mod turns;
