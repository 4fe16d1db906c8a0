//! RDB decoding errors.

use super::build::CollectionError;
use super::format::{NEWEST_KNOWN, NEWEST_VALKEY, VALKEY, is_future_version};
use std::fmt;

/// An RDB decoding error and its offset.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Error {
    /// What is wrong.
    pub kind: ErrorKind,
    /// Bytes consumed when the error was detected.
    pub offset: u64,
}

/// The kind of an RDB decoding error.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ErrorKind {
    /// The data is truncated.
    Truncated,
    /// The RDB signature is missing.
    BadMagic,
    /// The RDB version is unsupported.
    Version(u32),
    /// A length is impossible, too large, or missing.
    BadLength,
    /// A string is encoded in an unknown way.
    BadEncoding(u8),
    /// A compressed string does not decompress to its length.
    BadLzf,
    /// The checksum is wrong.
    Checksum {
        /// The computed checksum.
        expected: u64,
        /// The stored checksum.
        got: u64,
    },
    /// A key has an unsupported type.
    UnsupportedType {
        /// The type's name.
        type_name: String,
        /// The key; empty in a payload.
        key: Vec<u8>,
    },
    /// A collection is damaged.
    BadCollection {
        /// The type's name.
        type_name: &'static str,
        /// The defect.
        fault: CollectionError,
        /// The key; empty in a payload.
        key: Vec<u8>,
    },
    /// A function library in the form of a pre-release of Redis 7.0.
    UnsupportedFunction,
    /// A module has attached data to a key.
    UnsupportedKeyMetadata,
    /// BLESS has protected a key from eviction.
    BlessedKey,
    /// Valkey has compressed the whole file with this codec.
    Compressed(&'static str),
    /// A byte is neither a value type nor an opcode.
    UnknownOpcode(u8),
    /// The same, in a version that is newer than this release.
    FutureType {
        /// The RDB version.
        version: u32,
        /// The type or opcode.
        code: u8,
    },
    /// Bytes follow where the end should be.
    TrailingBytes,
}

impl ErrorKind {
    pub(super) fn unknown(code: u8, version: u32) -> Self {
        if is_future_version(version) {
            ErrorKind::FutureType { version, code }
        } else {
            ErrorKind::UnknownOpcode(code)
        }
    }

    /// Whether the data is valid for another server, as opposed to corrupt.
    pub fn is_unsupported(&self) -> bool {
        use ErrorKind::{UnsupportedFunction, UnsupportedKeyMetadata, UnsupportedType, Version};
        matches!(
            self,
            Version(_)
                | Self::FutureType { .. }
                | UnsupportedType { .. }
                | UnsupportedFunction
                | UnsupportedKeyMetadata
                | Self::BlessedKey
                | Self::Compressed(_)
        )
    }
}

impl fmt::Display for ErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ErrorKind::Truncated => write!(f, "unexpected end of RDB data"),
            ErrorKind::BadMagic => write!(f, "not an RDB file: wrong signature"),
            ErrorKind::Version(version) => {
                write!(
                    f,
                    "unsupported RDB version {version}; supported: 1 to {NEWEST_KNOWN} and \
                     Valkey's {VALKEY} to {NEWEST_VALKEY}"
                )
            }
            ErrorKind::BadLength => write!(f, "invalid or oversized length field"),
            ErrorKind::BadEncoding(code) => write!(f, "unknown string encoding {code}"),
            ErrorKind::BadLzf => write!(f, "corrupt LZF-compressed string"),
            ErrorKind::Checksum { expected, got } => {
                write!(f, "CRC error: stored checksum {got:016x}, computed {expected:016x}")
            }
            ErrorKind::UnsupportedType { type_name, key } => {
                write!(f, "key \"{}\" has an unsupported type: {type_name}", key.escape_ascii())
            }
            ErrorKind::BadCollection { type_name, fault, key } => {
                write!(f, "cannot load {type_name} at key \"{}\": {fault}", key.escape_ascii())
            }
            ErrorKind::UnsupportedFunction => {
                write!(f, "unsupported function library format from a Redis 7.0 pre-release")
            }
            ErrorKind::UnsupportedKeyMetadata => {
                write!(f, "a key has metadata of a module, and modules are not supported")
            }
            ErrorKind::BlessedKey => write!(
                f,
                "a key has BLESS NO-EVICT, which is not supported; find such keys with BLESS SCAN, \
                 and run BLESS CLEAR"
            ),
            ErrorKind::Compressed(codec) => write!(
                f,
                "the file is compressed with {codec}, which is not supported; set 'rdbcompression \
                 yes' in Valkey, and run SAVE or BGREWRITEAOF"
            ),
            ErrorKind::UnknownOpcode(code) => {
                write!(f, "unknown RDB type or opcode {code}")
            }
            ErrorKind::FutureType { version, code } => {
                write!(f, "RDB version {version} has the type or opcode {code}, which is unknown")
            }
            ErrorKind::TrailingBytes => write!(f, "unexpected bytes after the value"),
        }
    }
}

impl fmt::Display for CollectionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            CollectionError::Encoding => "corrupt encoding",
            CollectionError::Duplicate => "duplicate element",
            CollectionError::Odd => "incomplete last pair",
            CollectionError::Score => "a score is not a number",
            CollectionError::Node => "unknown quicklist node type",
            CollectionError::Empty => "the collection is empty",
            CollectionError::Summary => "the stored length or last ID does not match the entries",
            CollectionError::Pending => {
                "the pending entries of a group and its consumers do not match"
            }
            CollectionError::Expiry => "the expiry of a field is out of range",
            CollectionError::Template => "its template is invalid, missing or of another size",
            CollectionError::Idempotency => "invalid idempotent IDs or limits",
        })
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (at byte {})", self.kind, self.offset)
    }
}

impl std::error::Error for Error {}
