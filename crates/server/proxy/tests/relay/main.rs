//! The relay between clients and scripted mock servers, on virtual time.

mod exactly_once;
mod lanes;
mod pool_migration;
mod pools;
mod requests;
mod retries;
mod rig;
mod shutdown;
mod subscribers;
