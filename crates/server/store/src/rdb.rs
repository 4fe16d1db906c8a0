//! Redis's RDB format.
//!
//! [`Encoder`] encodes snapshot batches, [`Reader`] decodes input split at any byte, and [`Loader`]
//! inserts the result into a keyspace. [`payload`] is the single-value format of DUMP and RESTORE.
//! Values are decoded directly into their in-memory encoding according to [`Settings`]. Output is
//! version [`VERSION`], which Redis 7.0 and later read, unless the data needs more: see [`Format`].
//!
//! This module does no I/O and reads no clock.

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
mod module_id;
pub mod payload;
mod reader;
mod stream_node;
mod text;
mod vendor;
mod write;
mod ziplist;

pub use batch::{Batch, KeyRead, Read};
pub use build::CollectionError;
pub(crate) use cursor::Cursor;
pub use encoded::{Encoded, Piece};
pub use encoder::{Encoder, Options, PIECE, Sizes, Usage};
pub use error::{Error, ErrorKind};
pub use format::{NEWEST_KNOWN, VERSION, is_future_version};
pub use load::{LoadError, LoadOptions, Loader};
pub use reader::{
    Checksum, Item, KeyItem, Limits, Loaded, ReadLocation, ReadPhase, Reader, Settings, is_snapshot,
};
pub use vendor::{Format, Vendor};
