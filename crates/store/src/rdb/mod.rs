//! The saved form: Redis's RDB format.
//!
//! [`Encoder`] makes it of a snapshot's portions, [`Reader`] takes it apart wherever the bytes
//! happen to be cut, and [`Loader`] puts what was read into a keyspace. [`payload`] is the form of
//! a single value that DUMP and RESTORE exchange. What is read is in the form at once in which the
//! keyspace holds it, by its [`Settings`]. Everything written is version [`VERSION`], which
//! Redis 7.0 and all later ones read.
//!
//! Nothing here knows a file, a socket or a clock.

mod batch;
mod build;
pub mod crc64;
mod cursor;
mod encoded;
mod encoder;
mod error;
mod format;
mod load;
pub mod lzf;
pub mod payload;
mod reader;
mod stream_node;
mod text;
mod write;
mod ziplist;

pub use batch::{Batch, KeyRead, Read};
pub use build::Fault;
pub(crate) use cursor::Cursor;
pub use encoded::{Encoded, Piece};
pub use encoder::{Encoder, Options, PIECE, Sizes, Usage};
pub use error::{Error, ErrorKind};
pub use format::{NEWEST_READABLE, VERSION};
pub use load::{LoadError, LoadOptions, Loader};
pub use reader::{
    Checksum, Doing, Item, KeyItem, Limits, Loaded, Reader, Settings, Stopped, is_snapshot,
};
