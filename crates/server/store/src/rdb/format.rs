//! RDB format constants: versions, opcodes and type bytes.

/// The version written, in files and in payloads, unless the data needs a newer one.
pub const VERSION: u32 = 10;

/// Redis's newest version whose types are all known. A later one is read until an unknown type.
pub const NEWEST_KNOWN: u32 = 17;

/// Valkey 9's version. Lower numbers are Redis's, and higher ones Valkey's.
pub(super) const VALKEY: u32 = 80;

/// Valkey's newest version whose types are all known.
pub(super) const NEWEST_VALKEY: u32 = 81;

/// The first version of Redis 8.12.
const REDIS_8_12: u32 = 16;

/// How a file begins that Valkey has compressed as a whole. The format's version and codec follow.
pub(super) const COMPRESSED_SIGNATURE: &[u8] = b"VCS";

/// Whether a version may have types that this release does not know.
pub fn is_future_version(version: u32) -> bool {
    version > NEWEST_KNOWN && !(VALKEY..=NEWEST_VALKEY).contains(&version)
}

/// The name of a type of Redis 8.12 or Valkey 9.2 that Holdfast lacks.
pub(super) fn missing_type(code: u8, version: u32) -> Option<&'static str> {
    match (code, version) {
        (23, NEWEST_VALKEY..) => Some("path hash"),
        (33, REDIS_8_12..VALKEY) => Some("native bitmap"),
        (34 | 35, REDIS_8_12..VALKEY) => Some("set (with expiring members)"),
        (36, REDIS_8_12..VALKEY) => Some("GCRA rate limiter"),
        _ => None,
    }
}

/// Whether an opcode says that BLESS has protected the next key from eviction.
pub(super) fn is_blessing(code: u8, version: u32) -> bool {
    code == 241 && (REDIS_8_12..VALKEY).contains(&version)
}

/// Whether a type or opcode is Redis's alone. Valkey gives these numbers other meanings.
pub(super) fn is_foreign(code: u8, version: u32) -> bool {
    match code {
        code::HASH_TEMPLATE_LISTPACK..=opcode::HASH_TEMPLATE => version >= VALKEY,
        _ => {
            version > VALKEY
                && (code::HASH_EXPIRING_VALKEY + 1..=opcode::HASH_TEMPLATE).contains(&code)
        }
    }
}

/// The first version that ends in a checksum.
pub(super) const CHECKSUM_SINCE: u32 = 5;

/// Opcodes of key metadata and non-key records.
pub(super) mod opcode {
    /// The field names that some hashes share.
    pub(in crate::rdb) const HASH_TEMPLATE: u8 = 242;
    /// Slots that Valkey was importing: a name, how many ranges, and their ends.
    pub(in crate::rdb) const SLOT_IMPORT: u8 = 243;
    /// In Redis's versions: data that a module has attached to the next key.
    pub(in crate::rdb) const KEY_METADATA: u8 = 243;
    /// Three lengths about a cluster slot; only a hint.
    pub(in crate::rdb) const SLOT_INFO: u8 = 244;
    /// The text of a function library.
    pub(in crate::rdb) const FUNCTION: u8 = 245;
    /// A function library as the release candidates of Redis 7.0 wrote it.
    pub(in crate::rdb) const FUNCTION_PRE_RELEASE: u8 = 246;
    /// Data of a module.
    pub(in crate::rdb) const MODULE_AUX: u8 = 247;
    /// The next key's idle time in seconds, as a length.
    pub(in crate::rdb) const IDLE: u8 = 248;
    /// The next key's access frequency, one byte.
    pub(in crate::rdb) const FREQ: u8 = 249;
    /// A name and a value, both strings.
    pub(in crate::rdb) const AUX: u8 = 250;
    /// How many keys, and how many with an expiry, the database holds.
    pub(in crate::rdb) const RESIZE_DB: u8 = 251;
    /// The next key's expiry in Unix milliseconds, eight bytes.
    pub(in crate::rdb) const EXPIRES_MS: u8 = 252;
    /// The next key's expiry in Unix seconds, four bytes.
    pub(in crate::rdb) const EXPIRES_S: u8 = 253;
    /// The database that the following keys belong to.
    pub(in crate::rdb) const SELECT_DB: u8 = 254;
    /// The end.
    pub(in crate::rdb) const END: u8 = 255;
}

/// The two high bits of a length's first byte give its form; other forms are given whole.
pub(super) mod length {
    pub(in crate::rdb) const BITS_14: u8 = 0x40;
    pub(in crate::rdb) const BITS_32: u8 = 0x80;
    pub(in crate::rdb) const BITS_64: u8 = 0x81;
    pub(in crate::rdb) const ENCODED: u8 = 0xC0;
}

/// How a string is written that is not plain.
pub(super) mod encoding {
    pub(in crate::rdb) const INT8: u8 = 0;
    pub(in crate::rdb) const INT16: u8 = 1;
    pub(in crate::rdb) const INT32: u8 = 2;
    pub(in crate::rdb) const LZF: u8 = 3;
}

/// What precedes each number or string of a module's data.
pub(super) mod module {
    pub(in crate::rdb) const END: u64 = 0;
    pub(in crate::rdb) const SIGNED: u64 = 1;
    pub(in crate::rdb) const UNSIGNED: u64 = 2;
    pub(in crate::rdb) const FLOAT: u64 = 3;
    pub(in crate::rdb) const DOUBLE: u64 = 4;
    pub(in crate::rdb) const STRING: u64 = 5;
}

/// Value type bytes.
pub(super) mod code {
    pub(in crate::rdb) const STRING: u8 = 0;
    pub(in crate::rdb) const LIST: u8 = 1;
    pub(in crate::rdb) const SET: u8 = 2;
    /// With scores as text.
    pub(in crate::rdb) const ZSET: u8 = 3;
    pub(in crate::rdb) const HASH: u8 = 4;
    /// With binary scores.
    pub(in crate::rdb) const ZSET_2: u8 = 5;
    /// Loaded only for the types of [`crate::module`].
    pub(in crate::rdb) const MODULE: u8 = 7;
    pub(in crate::rdb) const HASH_ZIPMAP: u8 = 9;
    pub(in crate::rdb) const LIST_ZIPLIST: u8 = 10;
    pub(in crate::rdb) const SET_INTSET: u8 = 11;
    pub(in crate::rdb) const ZSET_ZIPLIST: u8 = 12;
    pub(in crate::rdb) const HASH_ZIPLIST: u8 = 13;
    /// Nodes are ziplists.
    pub(in crate::rdb) const LIST_QUICKLIST: u8 = 14;
    /// Only read, as is the third form.
    pub(in crate::rdb) const STREAM: u8 = 15;
    pub(in crate::rdb) const HASH_LISTPACK: u8 = 16;
    pub(in crate::rdb) const ZSET_LISTPACK: u8 = 17;
    /// Nodes say what they are: see [`super::node`].
    pub(in crate::rdb) const LIST_QUICKLIST_2: u8 = 18;
    pub(in crate::rdb) const STREAM_2: u8 = 19;
    /// Only read: version 10 does not have it.
    pub(in crate::rdb) const SET_LISTPACK: u8 = 20;
    pub(in crate::rdb) const STREAM_3: u8 = 21;
    /// In Redis's versions, the pre-release form of [`HASH_EXPIRING`].
    pub(in crate::rdb) const HASH_EXPIRING_VALKEY: u8 = 22;
    pub(in crate::rdb) const HASH_LISTPACK_EXPIRING_PRE_RELEASE: u8 = 23;
    pub(in crate::rdb) const HASH_EXPIRING: u8 = 24;
    /// Only read.
    pub(in crate::rdb) const HASH_LISTPACK_EXPIRING: u8 = 25;
    /// With idempotent IDs; only read.
    pub(in crate::rdb) const STREAM_4: u8 = 26;
    /// Also with released entries.
    pub(in crate::rdb) const STREAM_5: u8 = 27;
    /// Only read, as are the next three.
    pub(in crate::rdb) const HASH_TEMPLATE_LISTPACK: u8 = 29;
    pub(in crate::rdb) const HASH_TEMPLATE_LISTPACK_REF: u8 = 30;
    pub(in crate::rdb) const HASH_TEMPLATE_ARRAY: u8 = 31;
    pub(in crate::rdb) const HASH_TEMPLATE_ARRAY_REF: u8 = 32;
}

/// Container types of quicklist nodes.
pub(super) mod node {
    /// A single element.
    pub(in crate::rdb) const PLAIN: u64 = 1;
    /// A listpack.
    pub(in crate::rdb) const PACKED: u64 = 2;
}

/// The name of a value's type and encoding; `None` for a byte that is none in any version read.
pub(super) fn type_name(number: u8) -> Option<&'static str> {
    Some(match number {
        code::STRING => "string",
        1 => "list",
        2 => "set",
        3 => "sorted set (scores as text)",
        4 => "hash",
        5 => "sorted set",
        6 => "module value (pre-release)",
        7 => "module value",
        9 => "hash (zipmap)",
        10 => "list (ziplist)",
        11 => "set (intset)",
        12 => "sorted set (ziplist)",
        13 => "hash (ziplist)",
        14 => "list (quicklist of ziplists)",
        15 => "stream",
        16 => "hash (listpack)",
        17 => "sorted set (listpack)",
        18 => "list (quicklist)",
        19 => "stream (of Redis 7.0)",
        20 => "set (listpack)",
        21 => "stream (of Redis 7.2)",
        22..=25 => "hash (with expiring fields)",
        26 => "stream (of Redis 8.6)",
        27 => "stream (of Redis 8.8)",
        28 => "array",
        29..=32 | opcode::HASH_TEMPLATE => "hash (with a template)",
        _ => return None,
    })
}
