//! DUMP and RESTORE payloads: a type byte, the RDB value, a two-byte version and an eight-byte
//! checksum, both little-endian.

use super::build::CollectionError;
use super::crc64::{self, Crc64};
use super::encoded::Encoded;
use super::encoder::{PIECE, SUMMED};
use super::error::{Error, ErrorKind};
use super::format::{VERSION, code, is_foreign, missing_type, opcode, type_name};
use super::lzf::Compressor;
use super::module_id::ModuleId;
use super::reader::{Fields, Limits, Loaded, Settings, Target, ValueDecoder};
use super::text::{put_length, put_text};
use super::vendor::{Format, Vendor};
use super::write::{ValueWriter, put_value, type_of};
use crate::functions::Functions;
use crate::hash::ExpiringRef;
use crate::value::View;
use std::fmt;

/// Redis 8 omits the checksum in this way, as when it migrates slots.
const NO_CHECKSUM: [u8; 8] = [0; 8];
/// Version and checksum, in bytes.
const FOOTER: usize = 2 + 8;

/// Why a payload is rejected.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PayloadError {
    /// The footer is missing, the version is unsupported, or the checksum is wrong.
    VersionOrChecksum,
    /// The footer is valid but the value is not.
    Format(Error),
}

/// Makes a payload; long values are shared, not copied. With a compressor, strings of more than 20
/// bytes up to 64 KiB are compressed where that saves something. The format is Redis's.
pub fn encode(value: View<'_>, compressor: Option<&mut Compressor>) -> Encoded {
    encode_with_pauses(value, Vendor::Redis, compressor, &mut || {})
}

/// Like [`encode`], in the format of `vendor`, calling `pause` periodically.
pub fn encode_with_pauses(
    value: View<'_>,
    vendor: Vendor,
    compressor: Option<&mut Compressor>,
    pause: &mut dyn FnMut(),
) -> Encoded {
    let mut out = Encoded::default();
    out.tail().push(type_of(value, vendor));
    let mut tools = ValueWriter { compressor, scratch: Vec::new(), vendor };
    let mut left = put_value(value, None, PIECE, &mut tools, &mut out);
    while left.is_some() {
        pause();
        left = put_value(value, left, PIECE, &mut tools, &mut out);
    }
    let extensions = value.tracking().map(|tracking| tracking.extension.into()).unwrap_or_default();
    seal(out, Format { extensions, vendor }.version(), pause)
}

/// Makes a version 10 payload of a hash, without the expiries of its fields.
pub(crate) fn encode_without_expiries(hash: ExpiringRef<'_>) -> Encoded {
    let mut out = Encoded::default();
    out.tail().push(code::HASH);
    put_length(hash.len() as u64, out.tail());
    hash.each(|field, value| {
        for element in [field, value.element] {
            element.with(|text| put_text(text, None, out.tail()));
        }
    });
    seal(out, VERSION, &mut || {})
}

/// Whether every version of Redis since 7.0, Valkey and Holdfast accepts a valid payload. Some
/// reject a newer RDB version, or a missing checksum.
pub(crate) fn is_portable(payload: &[u8]) -> bool {
    let is_newer = verified(payload, true).is_some_and(|(_, version)| version > VERSION);
    !is_newer && !payload.ends_with(&NO_CHECKSUM)
}

/// Appends the footer.
fn seal(mut out: Encoded, version: u32, pause: &mut dyn FnMut()) -> Encoded {
    out.tail().extend_from_slice(&(version as u16).to_le_bytes());
    let mut crc = Crc64::new();
    for piece in out.pieces().flat_map(|piece| piece.chunks(SUMMED)) {
        crc.update(piece);
        pause();
    }
    out.tail().extend_from_slice(&crc.value().to_le_bytes());
    out
}

/// Reads a payload, which must hold one value and nothing else.
///
/// # Errors
/// When version, checksum or value are wrong, the type is not supported, or there is no element.
pub fn decode(payload: &[u8], settings: &Settings) -> Result<Loaded, PayloadError> {
    let body = verified(payload, settings.thresholds.rdb.skip_checksums);
    let body = body.filter(|(_, version)| settings.thresholds.rdb.accepts(*version));
    let (body, version) = body.ok_or(PayloadError::VersionOrChecksum)?;
    let mut rest = body;
    value(&mut rest, version, settings).map_err(|kind| {
        PayloadError::Format(Error { kind, offset: (body.len() - rest.len()) as u64 })
    })
}

/// Encodes function libraries for FUNCTION DUMP: RDB records and the same footer.
pub fn encode_functions(functions: &Functions) -> Vec<u8> {
    let mut compressor = Compressor::new();
    let mut out = Vec::new();
    for text in functions.texts() {
        out.push(opcode::FUNCTION);
        put_text(text, Some(&mut compressor), &mut out);
    }
    out.extend_from_slice(&(VERSION as u16).to_le_bytes());
    let checksum = crc64::checksum(&out);
    out.extend_from_slice(&checksum.to_le_bytes());
    out
}

/// Labels a FUNCTION DUMP payload as version 10, which both vendors accept. Its records are the
/// same in all versions.
pub fn functions_in_version_10(payload: &[u8]) -> Vec<u8> {
    let mut out = Encoded::default();
    out.tail().extend_from_slice(&payload[..payload.len().saturating_sub(FOOTER)]);
    seal(out, VERSION, &mut || {}).to_vec()
}

/// Decodes a FUNCTION DUMP payload into library sources, or returns the error text.
pub fn functions(payload: &[u8]) -> Result<Vec<Vec<u8>>, &'static str> {
    let (mut rest, _) =
        verified(payload, false).ok_or("DUMP payload version or checksum are wrong")?;
    let mut texts = Vec::new();
    while let Some((code, tail)) = rest.split_first() {
        if *code != opcode::FUNCTION {
            return Err("given type is not a function");
        }
        rest = tail;
        let text = Fields::new(Limits::default()).text(Target::Bytes, &mut rest);
        let text = text.ok().flatten().ok_or("failed loading the given functions payload")?;
        texts.push(text.into_bytes());
    }
    Ok(texts)
}

/// Verifies the footer and returns the body and the version.
fn verified(payload: &[u8], skip_checksum: bool) -> Option<(&[u8], u32)> {
    let (summed, checksum) = payload.split_last_chunk::<8>()?;
    let (body, version) = summed.split_last_chunk::<2>()?;
    debug_assert_eq!(body.len() + FOOTER, payload.len());
    let version = u32::from(u16::from_le_bytes(*version));
    let right = || crc64::checksum(summed) == u64::from_le_bytes(*checksum);
    (version > 0 && (skip_checksum || *checksum == NO_CHECKSUM || right()))
        .then_some((body, version))
}

fn value(rest: &mut &[u8], version: u32, settings: &Settings) -> Result<Loaded, ErrorKind> {
    let (&code, tail) = rest.split_first().ok_or(ErrorKind::Truncated)?;
    *rest = tail;
    let unsupported = |type_name| ErrorKind::UnsupportedType { type_name, key: Vec::new() };
    if let Some(name) = missing_type(code, version) {
        return Err(unsupported(name.into()));
    } else if is_foreign(code, version) {
        return Err(ErrorKind::unknown(code, version));
    }
    let mut fields = Fields::new(settings.limits);
    let mut value = if code == code::MODULE {
        let id = ModuleId(fields.number(rest)?.ok_or(ErrorKind::Truncated)?);
        ValueDecoder::for_module(id).ok_or_else(|| unsupported(id.describe()))?
    } else {
        let name = type_name(code).ok_or(ErrorKind::unknown(code, version))?;
        ValueDecoder::new(code, version).ok_or_else(|| unsupported(name.into()))?
    };
    let value = value.next(&mut fields, settings, rest)?.ok_or(ErrorKind::Truncated)?;
    if !rest.is_empty() {
        return Err(ErrorKind::TrailingBytes);
    }
    match value {
        Loaded::Empty(_) => Err(CollectionError::Empty.of_type(code)),
        _ if fields.miscounted_streams > 0 => Err(CollectionError::Summary.of_type(code)),
        value => Ok(value),
    }
}

impl fmt::Display for PayloadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PayloadError::VersionOrChecksum => write!(f, "payload version or checksum are wrong"),
            PayloadError::Format(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for PayloadError {}
