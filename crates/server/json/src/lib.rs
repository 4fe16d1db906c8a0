//! JSON documents, Redis's two path syntaxes and the `JSON.*` commands.
//!
//! The crate has no I/O, and every result depends only on a document's content and the arguments.
//! A write that succeeded on the primary therefore succeeds on its replicas.
//! `docs/internals/json.md` describes the representation.
#![forbid(unsafe_code)]

mod cbor;
mod command;
mod document;
mod error;
pub mod limits;
mod node;
mod number;
mod parse;
mod path;
#[cfg(test)]
mod tests;
mod text;
mod value;

pub use command::{Read, Write, mget, read, read_cost, set, write};
pub use document::Document;
pub use error::Error;
pub use node::{Elements, Members, Node, View};
pub use path::Path;
