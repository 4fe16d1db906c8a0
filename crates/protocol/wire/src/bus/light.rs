//! Light packets, which have a 16-byte header without sender information. Valkey 8 and later use
//! them for pub/sub messages to nodes that set [`flag::LIGHT`](super::flag::LIGHT).

use super::decode::{body_of, u16_at};
use super::encode::{put, put_body};
use super::{Body, BusError, SIGNATURE, VERSION, at, kind};
use alloc::vec::Vec;

/// Length of the light header.
pub(super) const HEAD: usize = 16;

/// The bit in the type field that marks a light packet.
pub(super) const MARK: u16 = 1 << 15;

/// Returns whether a packet has a light header.
pub fn is_light(packet: &[u8]) -> bool {
    packet.len() >= HEAD && u16_at(packet, at::KIND) & MARK != 0
}

/// Appends a light packet. `body` must be a pub/sub message.
pub fn encode_light(body: &Body, out: &mut Vec<u8>) {
    let start = out.len();
    out.resize(start + HEAD, 0);
    let (kind, ..) = put_body(body, out);
    let length = u32::try_from(out.len() - start).unwrap_or(u32::MAX);
    let head = &mut out[start..];
    put(head, 0, SIGNATURE);
    put(head, at::LENGTH, &length.to_be_bytes());
    put(head, at::VERSION, &VERSION.to_be_bytes());
    put(head, at::KIND, &(kind | MARK).to_be_bytes());
}

/// Decodes a light packet, as delimited by [`frame`](super::frame).
///
/// # Errors
///
/// If the version is unsupported, or the packet is not a valid pub/sub message.
pub fn decode_light(bytes: &[u8]) -> Result<Body, BusError> {
    let version = u16_at(bytes, at::VERSION);
    if version != VERSION {
        return Err(BusError::Version(version));
    }
    let kind = u16_at(bytes, at::KIND) & !MARK;
    let (kind::PUBLISH | kind::PUBLISH_SHARD, Some(data)) = (kind, bytes.get(HEAD..)) else {
        return Err(BusError::Mismatch { kind, length: bytes.len() as u32 });
    };
    body_of(kind, data, bytes.len())
}
