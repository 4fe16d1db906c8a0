//! `holdfast lossless`: turns servers into a deployment and back, and shows and recovers shards.
//!
//! A [`Conversion`] surveys the servers as `doctor` does. To enable lossless mode, it sends them
//! the `deployment-*` directives, and their manager does the rest. Every operation can be repeated,
//! and then does only what is still missing. `holdfast cluster create` uses it too.

mod command;
mod compare;
mod conversion;
mod declaration;
mod disable;
mod enable;
mod error;
mod recovery;
pub(crate) mod server;
mod trust;

pub use command::{Options, run};
pub use conversion::Conversion;
pub(crate) use declaration::ServerCounts;
pub use enable::{Settings, parse_witnesses};
pub use error::Error;
