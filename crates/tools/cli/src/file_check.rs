//! `holdfast check-rdb` and `holdfast check-aof`: check RDB and AOF files for corruption.
//!
//! Their arguments, output and exit status are those of redis-check-rdb and redis-check-aof.

pub mod aof;
pub mod rdb;
