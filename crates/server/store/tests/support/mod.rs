//! Fixtures that the tests with and without other programs share.
#![allow(dead_code, reason = "each test binary uses some of the fields and methods")]

pub(crate) mod field_expiry;
pub(crate) mod harness;
pub(crate) mod lists;
pub(crate) mod peer;
pub(crate) mod rdb;
pub(crate) mod script;
pub(crate) mod streams;
pub(crate) mod zset;
