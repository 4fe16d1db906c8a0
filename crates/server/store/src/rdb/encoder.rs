//! Encodes a snapshot as an RDB file.

use super::crc64::Crc64;
use super::cursor::Cursor;
use super::encoded::{Encoded, Mark};
use super::format::opcode;
use super::lzf::Compressor;
use super::text::{put_length, put_text};
use super::vendor::Format;
use super::write::{ValueWriter, put_value, type_of};
use crate::access::AccessClock;
use crate::functions::Functions;
use crate::indexes::{DEFINITION_FIELD, Definitions};
use crate::snapshot::{Record, Records};
use std::collections::BTreeSet;

/// Approximate output bytes per encoding step. Kept small because a state machine's thread may wait
/// for one step.
pub const PIECE: usize = 8 << 10;

/// Bytes added to the checksum between pauses.
pub(super) const SUMMED: usize = 64 << 10;

/// RDB encoding options.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Options {
    /// Compress strings of more than 20 bytes, up to 64 KiB, where that saves something
    /// (`rdbcompression`).
    pub compress: bool,
    /// End with a checksum instead of eight zero bytes (`rdbchecksum`).
    pub checksum: bool,
    /// Which access metadata to write.
    pub usage: Usage,
}

/// The access metadata written per key, according to the eviction policy.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Usage {
    /// Nothing.
    #[default]
    Nothing,
    /// LRU idle time as of this clock.
    Idle(AccessClock),
    /// LFU counter as of this clock, with this `lfu-decay-time`.
    Frequency(AccessClock, u32),
}

/// A database's key counts at the start of the snapshot, written as a size hint.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sizes {
    /// Database number.
    pub db: u32,
    /// Keys.
    pub keys: u64,
    /// Keys with an expiry.
    pub volatile: u64,
}

/// Encodes a snapshot's batches, in capture order, as one RDB file. It can move between jobs.
pub struct Encoder {
    format: Format,
    compressor: Option<Compressor>,
    crc: Option<Crc64>,
    db: Option<u32>,
    /// Databases whose sizes have been written.
    sized: BTreeSet<u32>,
    usage: Usage,
    cursor: Cursor,
    scratch: Vec<u8>,
}

impl Encoder {
    /// Creates an encoder for data that uses no other extensions than those of `format`.
    pub fn new(options: Options, format: Format) -> Self {
        Encoder {
            format,
            compressor: options.compress.then(Compressor::new),
            crc: options.checksum.then(Crc64::new),
            db: None,
            sized: BTreeSet::new(),
            usage: options.usage,
            cursor: Cursor::default(),
            scratch: Vec::new(),
        }
    }

    /// Writes the header, the auxiliary fields (readers ignore unknown names) and the function
    /// libraries.
    pub fn begin(&mut self, aux: &[(&str, &str)], functions: &Functions, out: &mut Encoded) {
        let mark = out.mark();
        out.tail().extend_from_slice(self.format.signature().as_bytes());
        for (name, value) in aux {
            out.tail().push(opcode::AUX);
            put_text(name.as_bytes(), None, out.tail());
            put_text(value.as_bytes(), None, out.tail());
        }
        for text in functions.texts() {
            out.tail().push(opcode::FUNCTION);
            put_text(text, self.compressor.as_mut(), out.tail());
        }
        self.sum(mark, out, &mut || {});
    }

    /// Writes the definitions of the indexes, after [`Encoder::begin`].
    pub fn indexes(&mut self, definitions: &Definitions, out: &mut Encoded) {
        let mark = out.mark();
        for (_, command) in definitions.commands() {
            out.tail().push(opcode::AUX);
            put_text(DEFINITION_FIELD.as_bytes(), None, out.tail());
            put_text(&command, None, out.tail());
        }
        self.sum(mark, out, &mut || {});
    }

    /// Encodes about [`PIECE`] bytes of a batch and returns whether the batch is complete. If not,
    /// call it again with the same batch before any other. `sizes` is used when a database first
    /// appears. Calls `pause` while checksumming long strings.
    pub fn records(
        &mut self,
        portion: &Records,
        sizes: &[Sizes],
        out: &mut Encoded,
        pause: &mut dyn FnMut(),
    ) -> bool {
        let mark = out.mark();
        let scratch = std::mem::take(&mut self.scratch);
        let mut tools = ValueWriter {
            compressor: self.compressor.as_mut(),
            scratch,
            vendor: self.format.vendor,
        };
        let done = self.cursor.advance(portion, out, |record, within, out| {
            if within.is_none() {
                if self.db != Some(record.db) {
                    self.db = Some(record.db);
                    let first = self.sized.insert(record.db);
                    let sizes = sizes.iter().find(|sizes| first && sizes.db == record.db);
                    put_database(record.db, sizes, out.tail());
                }
                put_head(record, self.usage, &mut tools, out.tail());
            }
            put_value(record.value, within, PIECE, &mut tools, out)
        });
        self.scratch = tools.scratch;
        self.sum(mark, out, pause);
        done
    }

    /// Writes the EOF opcode and the checksum.
    pub fn finish(&mut self, out: &mut Encoded) {
        let mark = out.mark();
        out.tail().push(opcode::END);
        self.sum(mark, out, &mut || {});
        let checksum = self.crc.as_ref().map_or(0, Crc64::value);
        out.tail().extend_from_slice(&checksum.to_le_bytes());
    }

    /// Adds the output since `mark` to the checksum.
    fn sum(&mut self, mark: Mark, out: &Encoded, pause: &mut dyn FnMut()) {
        let Some(crc) = &mut self.crc else { return };
        for piece in out.since(mark).flat_map(|run| run.chunks(SUMMED)) {
            crc.update(piece);
            pause();
        }
    }
}

fn put_database(db: u32, sizes: Option<&Sizes>, out: &mut Vec<u8>) {
    out.push(opcode::SELECT_DB);
    put_length(u64::from(db), out);
    if let Some(sizes) = sizes {
        out.push(opcode::RESIZE_DB);
        put_length(sizes.keys, out);
        put_length(sizes.volatile, out);
    }
}

/// Writes a record's metadata, type byte and key.
fn put_head(record: &Record<'_>, usage: Usage, tools: &mut ValueWriter<'_>, out: &mut Vec<u8>) {
    if let Some(expires) = record.expires {
        out.push(opcode::EXPIRES_MS);
        out.extend_from_slice(&expires.to_le_bytes());
    }
    match usage {
        Usage::Nothing => {}
        Usage::Idle(now) => {
            out.push(opcode::IDLE);
            put_length(u64::from(now.idle(record.access)), out);
        }
        Usage::Frequency(now, decay) => {
            out.extend([opcode::FREQ, now.frequency(record.access, decay)]);
        }
    }
    out.push(type_of(record.value, tools.vendor));
    put_text(record.key, tools.compressor.as_deref_mut(), out);
}
