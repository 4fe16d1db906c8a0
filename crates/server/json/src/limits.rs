//! The limits on documents, paths and replies.
//!
//! The *size* of a value depends only on its content: a string counts its bytes and up to 3 more,
//! a number 2 to 13 bytes, `null` and a boolean 1, and an array or object 4 plus its content.

/// The most arrays and objects that may enclose each other.
pub const MAX_DEPTH: usize = 128;

/// The depth that stored data may have. Redis does not check the depth after a nested write.
pub const MAX_STORED_DEPTH: usize = 256;

/// The largest size of a document, and of the values in one reply.
pub const MAX_SIZE: usize = 512 << 20;

/// The longest path, in bytes.
pub const MAX_PATH_LEN: usize = 64 << 10;

/// The most filters, parentheses and negations that may enclose each other in a path.
pub const MAX_FILTER_DEPTH: usize = 16;

/// The most regular expressions in a path.
pub const MAX_PATTERNS: usize = 32;

/// The most values that a path may match.
pub const MAX_MATCHES: usize = 4 << 20;

/// The steps that the paths of a command may take in any document. A step visits one value.
pub const BASE_STEPS: usize = 1 << 20;

/// The further steps for each byte of the document's size.
pub const STEPS_PER_BYTE: usize = 8;
