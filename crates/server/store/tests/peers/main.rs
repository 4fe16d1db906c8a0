//! The store compared with a real Redis. `cargo xtask test` runs these; `cargo test` does not.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "tests need not be pure")]

mod conformance;
mod differential;
mod field_expiry;
mod rdb;
mod streams;
#[path = "../support/mod.rs"]
mod support;
