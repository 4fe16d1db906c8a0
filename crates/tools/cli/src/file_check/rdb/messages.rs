//! redis-check-rdb's type names and error messages.

use store::rdb::{CollectionError, ErrorKind, ReadLocation, ReadPhase};

pub(super) const NOT_SUMMED: &str =
    "RDB file was saved with checksum disabled: no check performed.";

pub(super) fn doing(phase: ReadPhase) -> &'static str {
    match phase {
        ReadPhase::Start => "start",
        ReadPhase::Type => "read-type",
        ReadPhase::Expiry => "read-expire",
        ReadPhase::Key => "read-key",
        ReadPhase::Value => "read-object-value",
        ReadPhase::Checksum => "check-sum",
        ReadPhase::Length => "read-len",
        ReadPhase::Aux => "read-aux",
        ReadPhase::ModuleAux => "read-module-aux",
        ReadPhase::Function => "read-functions",
    }
}

/// The name of a type code. Codes from 19 on use the names of versions after Redis 7.0.
pub(super) fn type_name(code: u8) -> &'static str {
    match code {
        0 => "string",
        1 => "list-linked",
        2 => "set-hashtable",
        3 => "zset-v1",
        4 => "hash-hashtable",
        5 => "zset-v2",
        6 | 7 => "module-value",
        9 => "hash-zipmap",
        10 => "list-ziplist",
        11 => "set-intset",
        12 => "zset-ziplist",
        13 => "hash-ziplist",
        14 => "quicklist",
        15 => "stream",
        16 => "hash-listpack",
        17 => "zset-listpack",
        18 => "quicklist-v2",
        19 => "stream-v2",
        20 => "set-listpack",
        21 => "stream-v3",
        22 | 24 => "hash-hashtable-md",
        23 | 25 => "hash-listpack-md",
        26 => "stream-v4",
        27 => "stream-v5",
        28 => "array",
        _ => "unknown",
    }
}

/// The part of a string that Redis prints: up to the first NUL.
pub(super) fn shown(text: &[u8]) -> &[u8] {
    text.split(|byte| *byte == 0).next().unwrap_or_default()
}

/// What is wrong where the reader stopped.
pub(super) fn reason(kind: &ErrorKind, stopped: &ReadLocation<'_>) -> String {
    match kind {
        ErrorKind::Truncated if stopped.phase == ReadPhase::Function => {
            String::from("Failed loading library, Failed loading library payload")
        }
        ErrorKind::Truncated => String::from("Unexpected EOF reading RDB file"),
        ErrorKind::BadMagic => String::from("Wrong signature trying to load DB from file"),
        ErrorKind::Version(version) => format!("Can't handle RDB format version {version}"),
        ErrorKind::Checksum { .. } => String::from("RDB CRC error"),
        ErrorKind::UnknownOpcode(code) => format!("Invalid object type: {code}"),
        ErrorKind::FutureType { .. } | ErrorKind::BlessedKey | ErrorKind::Compressed(_) => {
            kind.to_string()
        }
        ErrorKind::UnsupportedFunction => {
            String::from("Failed loading library, it has the form of a pre-release of Redis 7.0")
        }
        ErrorKind::BadLzf => inside("Invalid LZF compressed string"),
        ErrorKind::BadEncoding(code) => inside(&format!("Unknown RDB string encoding type {code}")),
        ErrorKind::BadCollection { fault, .. } => {
            inside(&collection(*fault, stopped.code.unwrap_or_default()))
        }
        ErrorKind::UnsupportedType { type_name, .. } => {
            format!("Cannot check a value of type {type_name}: Holdfast does not support it")
        }
        ErrorKind::BadLength | ErrorKind::TrailingBytes | ErrorKind::UnsupportedKeyMetadata => {
            inside(&kind.to_string())
        }
    }
}

/// Formats an error from value decoding. Redis also prints a source line number.
fn inside(reason: &str) -> String {
    format!("Internal error in RDB reading -> {reason}")
}

fn collection(fault: CollectionError, code: u8) -> String {
    let text = match (fault, code) {
        (CollectionError::Duplicate, 2) => "Duplicate set members detected",
        (CollectionError::Duplicate, 3 | 5) => "Duplicate zset fields detected",
        (CollectionError::Duplicate, 4) => "Duplicate hash fields detected",
        (CollectionError::Score, 3 | 5) => "Zset with NAN score detected",
        (CollectionError::Empty, _) => "There is no element",
        (CollectionError::Expiry, _) => "Hash field has an invalid expire time",
        (CollectionError::Idempotency, _) => "Stream IDMP entries loading failed.",
        (CollectionError::Summary, _) => "Stream length inconsistent with rax entries",
        (CollectionError::Pending, _) => "Consumer entry not found in group global PEL",
        (CollectionError::Node, _) => "Quicklist integrity check failed.",
        _ => return format!("{} integrity check failed.", packed(code)),
    };
    String::from(text)
}

/// What holds the elements of a type.
fn packed(code: u8) -> &'static str {
    match code {
        9 => "Zipmap",
        10 => "List ziplist",
        11 => "Intset",
        12 => "Zset ziplist",
        13 => "Hash ziplist",
        14 => "Ziplist",
        15 | 19 | 21 | 26 | 27 => "Stream listpack",
        16 => "Hash listpack",
        17 => "Zset listpack",
        18 => "Listpack",
        20 => "Set listpack",
        _ => "Value",
    }
}
