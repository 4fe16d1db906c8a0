//! Passes on the values that are too large to decode, as DUMP payloads in parts. Only their
//! structure and the file's checksum are verified.

use super::super::crc64::Crc64;
use super::fields::STEP;
use super::{Item, Reader, Settings, ValueDecoder};

pub(super) struct Oversized {
    /// The most bytes that are held for a value.
    limit: usize,
    /// The bytes of the current value that have not been passed on.
    bytes: Vec<u8>,
    /// Of those that have. `None` while the value is being decoded.
    crc: Option<Crc64>,
}

impl Reader {
    /// Creates a reader that holds about `limit` bytes of a value at most, if its input comes in
    /// small pieces. A larger value becomes [`Item::PayloadPart`]s and an [`Item::Oversized`].
    pub fn bounded(settings: Settings, limit: usize) -> Self {
        let oversized = Oversized { limit, bytes: Vec::new(), crc: None };
        Reader { oversized: Some(oversized), ..Reader::new(settings) }
    }

    /// Keeps the bytes that an incomplete value has consumed, and stops decoding a large one.
    pub(super) fn keep_bytes(&mut self, consumed: &[u8], value: &mut ValueDecoder) {
        let oversized = self.oversized.as_mut().filter(|_| !value.needs_file());
        let Some(Oversized { limit, bytes, crc }) = oversized else { return };
        if bytes.is_empty() && crc.is_none() {
            bytes.push(self.code);
        }
        bytes.extend_from_slice(consumed);
        let is_skipped = self.fields.skip_longer_than(STEP.max(*limit));
        if is_skipped || value.held().max(bytes.len()) > *limit {
            crc.get_or_insert_with(Crc64::new);
            value.discard();
        }
    }

    pub(super) fn take_payload_part(&mut self) -> Option<Item> {
        let Oversized { bytes, crc, .. } = self.oversized.as_mut()?;
        crc.as_mut().filter(|_| !bytes.is_empty())?.update(bytes);
        Some(Item::PayloadPart(std::mem::take(bytes)))
    }

    /// Ends a value, and returns the last part of its payload if it is oversized.
    pub(super) fn finish_payload(&mut self, consumed: &[u8]) -> Option<Vec<u8>> {
        let Oversized { bytes, crc, .. } = self.oversized.as_mut()?;
        let (mut part, mut crc) = (std::mem::take(bytes), crc.take()?);
        part.extend_from_slice(consumed);
        part.extend_from_slice(&(self.version as u16).to_le_bytes());
        crc.update(&part);
        part.extend_from_slice(&crc.value().to_le_bytes());
        Some(part)
    }
}
