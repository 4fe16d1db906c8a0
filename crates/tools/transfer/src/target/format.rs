//! The DUMP payloads that a server accepts.
//!
//! Redis and Valkey reject any payload whose version is newer than theirs, whatever its value is,
//! and have different formats for field expiries.

use client::info::Info;
use object_storage::SpillBuffer;
use store::rdb::{Settings, VERSION, Vendor, crc64, payload};
use store::value::{Kind, View};

/// The last type byte that [`VERSION`] has.
const LAST_COMMON_TYPE: u8 = 19;
/// The version and the checksum.
const FOOTER: usize = 2 + 8;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
/// A server's vendor, which decides the payloads that it reads.
pub enum Product {
    /// Payloads for it are never converted.
    Holdfast,
    /// Redis, or an unknown server.
    Redis,
    /// Has its own format for hashes whose fields expire.
    Valkey,
}

impl Product {
    /// The vendor that INFO names.
    pub fn of(info: &Info) -> Self {
        match info.product().0 {
            "Holdfast" => Product::Holdfast,
            "Valkey" => Product::Valkey,
            _ => Product::Redis,
        }
    }

    /// A payload in the oldest version that holds the value.
    pub fn encode(self, value: View<'_>) -> Vec<u8> {
        // Valkey's format would silently drop a stream's idempotent IDs.
        let is_valkey = self == Product::Valkey && value.kind() == Kind::Hash;
        let vendor = if is_valkey { Vendor::Valkey } else { Vendor::Redis };
        payload::encode_with_pauses(value, vendor, None, &mut || {}).to_vec()
    }

    /// The same for a payload in the version of any server. It is decoded only if its type is
    /// newer than [`VERSION`]. `None` if it needs no change.
    pub fn convert(self, dump: &[u8]) -> Result<Option<SpillBuffer>, String> {
        if self == Product::Holdfast || payload_version(dump) <= VERSION {
            return Ok(None);
        }
        let mut converted = SpillBuffer::default();
        if dump[0] <= LAST_COMMON_TYPE {
            seal(&dump[..dump.len() - FOOTER], VERSION, &mut converted);
        } else {
            let mut secret = [0; 16];
            getrandom::fill(&mut secret).map_err(|error| error.to_string())?;
            let value = payload::decode(dump, &Settings::detached(secret));
            let value = value.map_err(|error| format!("a value cannot be decoded: {error}"))?;
            converted.extend_from_slice(&self.encode(value.view().ok_or("a value is empty")?));
        }
        Ok(Some(converted))
    }
}

/// The RDB version of a payload, or 0 if it is too short to have one.
pub fn payload_version(dump: &[u8]) -> u32 {
    dump.last_chunk::<FOOTER>()
        .map_or(0, |footer| u16::from_le_bytes([footer[0], footer[1]]).into())
}

/// The payload of an empty string, with which a server shows whether it accepts a version.
pub fn sample_payload(version: u32) -> SpillBuffer {
    let mut dump = SpillBuffer::default();
    seal(&[0, 0], version, &mut dump);
    dump
}

fn seal(value: &[u8], version: u32, dump: &mut SpillBuffer) {
    dump.extend_from_slice(value);
    dump.extend_from_slice(&(version as u16).to_le_bytes());
    dump.extend_from_slice(&crc64::checksum(dump).to_le_bytes());
}
