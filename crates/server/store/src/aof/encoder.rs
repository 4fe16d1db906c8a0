//! Encodes a snapshot as commands, for an AOF base file with `aof-use-rdb-preamble no`. This is the
//! only format that Redis before version 4 reads.

use super::checksum::Section;
use crate::functions::Functions;
use crate::hash::ExpiringRef;
use crate::indexes::Definitions;
use crate::intset::Intset;
use crate::list::{Content, List};
use crate::map::Map;
use crate::pack::Pack;
use crate::rdb::{Cursor, Encoded, PIECE};
use crate::snapshot::{Record, Records};
use crate::tree::Chunk;
use crate::value::{BigString, Kind, Large, Packing, View};
use crate::zset::Zset;
use std::sync::Arc;
use wire::number::DoubleBuffer;
use wire::request::{encode, put_count, put_word};

const WHOLE: &str = "a module value is written by one command";

/// Maximum elements per command.
const ELEMENTS: usize = 64;

/// Encodes a snapshot as commands; the counterpart of [`crate::rdb::Encoder`].
pub struct Encoder {
    db: Option<u32>,
    cursor: Cursor,
    adding: CommandBuilder,
    /// Trailing annotation lines.
    last: String,
    /// The bytes so far, if the file has a checksum.
    section: Option<Section>,
}

/// A variadic command under construction.
#[derive(Default)]
struct CommandBuilder {
    elements: usize,
    words: usize,
    bytes: Vec<u8>,
    /// See [`Encoder::for_migration`].
    is_migration: bool,
}

impl Encoder {
    /// Creates an encoder. `last` holds the trailing `#` annotation lines.
    pub fn new(last: String) -> Self {
        let (cursor, adding) = (Cursor::default(), CommandBuilder::default());
        Encoder { db: None, cursor, adding, last, section: None }
    }

    /// Gives the file a checksum, if it has trailing annotations.
    #[must_use]
    pub fn with_checksum(self) -> Self {
        Encoder { section: (!self.last.is_empty()).then(Section::default), ..self }
    }

    /// Creates an encoder for the link of a slot migration. It splits long strings into several
    /// commands, and keeps the pending entries of a stream even if they have been deleted.
    pub fn for_migration() -> Self {
        let adding = CommandBuilder { is_migration: true, ..CommandBuilder::default() };
        Encoder { db: Some(0), adding, ..Encoder::new(String::new()) }
    }

    /// Writes the leading `#` annotation lines and the function libraries.
    pub fn begin(&mut self, lines: &str, functions: &Functions, out: &mut Encoded) {
        if let Some(section) = &mut self.section {
            // The first line promises the last one, so that a truncation is noticed.
            out.tail().extend_from_slice(section.end().as_bytes());
        }
        let start = out.mark();
        out.tail().extend_from_slice(lines.as_bytes());
        for text in functions.texts() {
            encode::<[u8]>(&[b"FUNCTION", b"LOAD", text], out.tail());
        }
        self.add_to_checksum(out.since(start));
    }

    /// Writes the definitions of the indexes, after [`Encoder::begin`].
    pub fn indexes(&mut self, definitions: &Definitions, out: &mut Encoded) {
        let start = out.mark();
        for (_, command) in definitions.commands() {
            out.tail().extend_from_slice(&command);
        }
        self.add_to_checksum(out.since(start));
    }

    /// Encodes about one piece of a batch and returns whether the batch is complete. If not, call
    /// it again with the same batch before any other.
    pub fn records(&mut self, portion: &Records, out: &mut Encoded) -> bool {
        let start = out.mark();
        let is_complete = self.cursor.advance(portion, out, |record, within, out| {
            if self.db != Some(record.db) {
                self.db = Some(record.db);
                encode::<[u8]>(&[b"SELECT", record.db.to_string().as_bytes()], out.tail());
            }
            let left = self.adding.put(record, within, out);
            if let Some(expires) = record.expires.filter(|_| left.is_none()) {
                let expires = expires.to_string();
                encode::<[u8]>(&[b"PEXPIREAT", record.key, expires.as_bytes()], out.tail());
            }
            left
        });
        // Forwarded commands come between the pieces, and expect database 0.
        if self.adding.is_migration && self.db.replace(0) != Some(0) {
            encode(&["SELECT", "0"], out.tail());
        }
        self.add_to_checksum(out.since(start));
        is_complete
    }

    /// Writes the trailing annotations.
    pub fn finish(&mut self, out: &mut Encoded) {
        let Some(section) = &mut self.section else {
            return out.tail().extend_from_slice(self.last.as_bytes());
        };
        section.update(self.last.as_bytes());
        out.tail().extend_from_slice([self.last.as_str(), &section.end()].concat().as_bytes());
    }

    fn add_to_checksum<'a>(&mut self, pieces: impl Iterator<Item = &'a [u8]>) {
        let Some(section) = &mut self.section else { return };
        for piece in pieces {
            section.update(piece);
        }
    }
}

/// The command that adds elements to a collection.
fn name(kind: Kind) -> &'static [u8] {
    match kind {
        Kind::String => b"SET",
        Kind::List => b"RPUSH",
        Kind::Set => b"SADD",
        Kind::Zset => b"ZADD",
        Kind::Hash => b"HMSET",
        Kind::Stream => b"XADD",
        Kind::Module => unreachable!("{WHOLE}"),
    }
}

impl CommandBuilder {
    /// Encodes a value, resuming at `from`. Returns the position to resume at if incomplete.
    fn put(&mut self, record: &Record<'_>, from: Option<u64>, out: &mut Encoded) -> Option<u64> {
        let key = record.key;
        match record.value {
            View::Int(n) => {
                encode::<[u8]>(
                    &[b"SET", key, itoa::Buffer::new().format(n).as_bytes()],
                    out.tail(),
                );
            }
            View::Bytes(text) => encode::<[u8]>(&[b"SET", key, text], out.tail()),
            View::Big(big) if self.is_migration => return put_part(key, big, from, out),
            View::Big(big) if big.is_huge() => return put_huge(key, big, from, out),
            View::Big(big) => put_big(&[b"SET", key], big, out),
            View::Packed(packing, bytes) => self.packed(key, packing, bytes, out),
            View::Large(Large::Module(value)) => {
                let (name, argument) = value.module_type().create_command;
                let words = [name.as_bytes(), key, argument.as_bytes(), &value.save()];
                encode::<[u8]>(&words, out.tail());
            }
            View::Large(large) => {
                let end = out.len() + PIECE;
                let mut at = from.unwrap_or(0);
                while out.len() < end {
                    at = self.some(key, large, at, out)?;
                }
                return Some(at);
            }
        }
        None
    }

    fn packed(&mut self, key: &[u8], packing: Packing, bytes: &[u8], out: &mut Encoded) {
        let to = (name(packing.kind()), key);
        match packing {
            Packing::Integers => {
                for n in Intset::new(bytes).iter() {
                    self.element(&[itoa::Buffer::new().format(n).as_bytes()], to, out);
                }
            }
            Packing::List | Packing::Set => {
                for element in Pack::new(bytes).iter() {
                    element.with(|text| self.element(&[text], to, out));
                }
            }
            Packing::ExpiringHash => {
                self.expiring_fields(ExpiringRef::packed(bytes), 0, to, out);
            }
            Packing::Hash | Packing::Zset => {
                let mut elements = Pack::new(bytes).iter();
                while let (Some(member), Some(its)) = (elements.next(), elements.next()) {
                    let (member, its) = (member.to_vec(), its.to_vec());
                    let hash = packing == Packing::Hash;
                    let pair = if hash { [&member, &its] } else { [&its, &member] };
                    self.element(&pair.map(Vec::as_slice), to, out);
                }
            }
        }
        self.end(to, out);
    }

    /// Encodes a few elements from position `at` and returns the next position.
    fn some(&mut self, key: &[u8], large: &Large, at: u64, out: &mut Encoded) -> Option<u64> {
        let to = (name(large.kind()), key);
        let next = match large {
            Large::List(list) => self.part(list, at, to, out),
            Large::Set(map) => {
                self.leaf(map, at, |adding, key, _, _| adding.element(&[key], to, out))
            }
            Large::Hash(map) => self.leaf(map, at, |adding, field, value, shared| match shared {
                Some(shared) => {
                    put_big(&[to.0, to.1, field], &BigString::Shared(Arc::clone(shared)), out);
                }
                None => adding.element(&[field, value], to, out),
            }),
            Large::ExpiringHash(map) => self.expiring_fields(ExpiringRef::Map(map), at, to, out),
            Large::Zset(zset) => self.members(zset, at, to, out),
            Large::Module(_) => unreachable!("{WHOLE}"),
            Large::Stream(stream) => {
                let end = out.len() + PIECE;
                stream.visit_parts(at, |part| {
                    let is_deleted =
                        self.is_migration && super::stream::is_deleted(&stream.log, &part);
                    super::stream::put(key, &stream.log, part, is_deleted, out.tail());
                    out.len() < end
                })
            }
        };
        self.end(to, out);
        next
    }

    /// Encodes the list chunk that holds index `at`.
    fn part(&mut self, list: &List, at: u64, to: To<'_>, out: &mut Encoded) -> Option<u64> {
        let part = list.parts_from(at as usize).next()?;
        part.read(|content| match content {
            Content::Pack(pack) => pack.iter().for_each(|element| {
                element.with(|text| self.element(&[text], to, out));
            }),
            Content::Plain(text) => {
                put_big(&[to.0, to.1], &BigString::Shared(Arc::clone(text)), out)
            }
        });
        let next = at + part.len() as u64;
        (next < list.len() as u64).then_some(next)
    }

    fn leaf(
        &mut self,
        map: &Map,
        position: u64,
        mut each: impl FnMut(&mut Self, &[u8], &[u8], Option<&Arc<[u8]>>),
    ) -> Option<u64> {
        let next = map.scan(position, |item| each(self, item.key, item.value, item.shared));
        (next != 0).then_some(next)
    }

    /// Fields of a hash, each with an expiry followed by HPEXPIREAT, which both vendors read.
    fn expiring_fields(
        &mut self,
        hash: ExpiringRef<'_>,
        position: u64,
        to: To<'_>,
        out: &mut Encoded,
    ) -> Option<u64> {
        let mut expiries = Vec::new();
        let next = hash.scan(position, |field, value| {
            field.with(|field| {
                match value.shared {
                    Some(shared) => {
                        put_big(&[to.0, to.1, field], &BigString::Shared(Arc::clone(shared)), out);
                    }
                    None => value.element.with(|value| self.element(&[field, value], to, out)),
                }
                if let Some(at) = value.expires.map(|at| at.to_string()) {
                    let words = [b"HPEXPIREAT", to.1, at.as_bytes(), b"FIELDS", b"1", field];
                    encode::<[u8]>(&words, &mut expiries);
                }
            });
        });
        self.end(to, out);
        out.tail().append(&mut expiries);
        (next != 0).then_some(next)
    }

    /// Members of a sorted set, from the lowest score up.
    fn members(&mut self, zset: &Zset, at: u64, to: To<'_>, out: &mut Encoded) -> Option<u64> {
        let start = at as usize;
        let end = zset.len().min(start + ELEMENTS);
        zset.range(start..end, false, |member, score| {
            self.element(&[DoubleBuffer::new().format(score), member], to, out);
        });
        (end < zset.len()).then_some(end as u64)
    }

    /// Adds an element of one or two arguments.
    fn element(&mut self, words: &[&[u8]], to: To<'_>, out: &mut Encoded) {
        for word in words {
            put_word(word, &mut self.bytes);
        }
        self.words += words.len();
        self.elements += 1;
        if self.elements == ELEMENTS {
            self.end(to, out);
        }
    }

    /// Writes the pending command, if any.
    fn end(&mut self, (name, key): To<'_>, out: &mut Encoded) {
        if self.elements > 0 {
            put_count(2 + self.words, out.tail());
            put_word(name, out.tail());
            put_word(key, out.tail());
            out.tail().append(&mut self.bytes);
        }
        (self.elements, self.words) = (0, 0);
    }
}

/// A command's name, and its key.
type To<'a> = (&'static [u8], &'a [u8]);

/// Writes a command whose long last argument is shared instead of copied.
fn put_big(words: &[&[u8]], big: &BigString, out: &mut Encoded) {
    put_head(words, big.len(), out);
    big.runs().into_iter().for_each(|run| out.share(run));
    out.tail().extend_from_slice(b"\r\n");
}

/// Writes one part of the SET of a huge string, and returns where the next begins.
fn put_huge(key: &[u8], big: &BigString, from: Option<u64>, out: &mut Encoded) -> Option<u64> {
    if from.is_none() {
        put_head(&[b"SET", key], big.len(), out);
    }
    let (part, next) = big.part_at(from.unwrap_or(0));
    out.share(part);
    if next.is_none() {
        out.tail().extend_from_slice(b"\r\n");
    }
    next
}

/// Writes one part of a long string as a complete command, and returns where the next begins.
fn put_part(key: &[u8], big: &BigString, from: Option<u64>, out: &mut Encoded) -> Option<u64> {
    let (part, next) = big.part_at(from.unwrap_or(0));
    put_head(&[if from.is_none() { b"SET" } else { b"APPEND" }, key], part.len, out);
    out.share(part);
    out.tail().extend_from_slice(b"\r\n");
    next
}

/// Writes a command up to the bytes of its long last argument.
fn put_head(words: &[&[u8]], len: usize, out: &mut Encoded) {
    put_count(words.len() + 1, out.tail());
    for word in words {
        put_word(word, out.tail());
    }
    out.tail().extend_from_slice(format!("${len}\r\n").as_bytes());
}
