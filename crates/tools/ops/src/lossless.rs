//! `holdfast lossless`: enables, disables, shows and recovers lossless mode in a deployment.
//!
//! A [`Manager`] surveys the deployment as `doctor` does, and changes each shard with CONFIG SET on
//! its primary. Every operation can be repeated, and then does only what is still missing.
//! `holdfast up` and `holdfast cluster` use it too.

mod command;
mod error;
mod manager;
mod recovery;
mod server;
mod trust;
pub mod witnesses;

pub use command::{Options, run};
pub use error::Error;
pub use manager::{Manager, Settings};
pub use server::save_configuration;
