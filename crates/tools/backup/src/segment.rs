//! A file of the log, and its format (docs/internals/formats.md).
//!
//! The log has the writes of all shards in one sequence, in which those to each slot keep their
//! order. A *generation* is a run of segments without a gap.

use super::command::{self, Malformed};
use super::encryption::Keys;
use super::manifest::{Invalid, MISSING_FIELD, check_format, format_for};
use client::json;
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use object_storage::SpillBuffer;
use planner::Slots;
use serde::{Deserialize, Serialize};
use std::io::{self, Read, Write};

/// The pseudo-command that gives the time, database and slots of the following commands.
const CONTEXT: &str = "@";

/// The place of a command in the log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(from = "[u64; 2]", into = "[u64; 2]")]
pub(super) struct Position {
    pub(super) segment: u64,
    pub(super) index: u64,
}

/// The first line of a segment. Earlier releases do not write the fields that have a default.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Header {
    /// Random, and the same in all segments of a location.
    pub(super) log: u32,
    pub(super) number: u64,
    /// The number of the generation's first segment.
    pub(super) generation: u64,
    /// The log is complete and valid up to this time, in Unix milliseconds. A later command counts
    /// only once another segment's `end` covers it.
    pub(super) end: u64,
    /// The latest time of any command up to this segment.
    #[serde(default)]
    pub(super) latest: u64,
    /// For how many milliseconds the log has been written, by a clock that cannot be set.
    #[serde(default)]
    pub(super) uptime: u64,
    /// The sum of [`memory::in_use`](super::memory::in_use) over all primaries.
    #[serde(default)]
    pub(super) memory: u64,
    /// How many keys the primaries had at the cursors, if each has been polled exactly there.
    pub(super) keys: Option<u64>,
    /// The public keys to which the commands are encrypted, if they are.
    #[serde(default)]
    pub(super) recipients: Vec<String>,
    /// The time and name of each command that has emptied or replaced a database. Earlier releases,
    /// whose commands are never encrypted, do not write them.
    #[serde(default)]
    pub(super) events: Vec<(u64, String)>,
    pub(super) cursors: Vec<Cursor>,
    pub(super) transfers: Vec<Transfer>,
}

/// How far a shard's replication stream has been read.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(from = "StoredCursor", into = "StoredCursor")]
pub(super) struct Cursor {
    pub(super) replid: String,
    pub(super) offset: u64,
    /// How many bytes before that offset have added nothing to the log, as pub/sub messages do. The
    /// next primary may lack them.
    pub(super) idle_bytes: u64,
    /// `None` if reading began after the last SELECT.
    pub(super) database: Option<u32>,
    /// The slots that the shard owns at that offset.
    pub(super) slots: Slots,
}

/// Slots that one shard has given away in an atomic migration, and no other has taken yet.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Transfer {
    pub(super) job: String,
    pub(super) slots: Slots,
    pub(super) time: u64,
}

#[derive(Serialize)]
struct VersionedHeader<'h> {
    format: u64,
    #[serde(flatten)]
    header: &'h Header,
}

/// A [`Cursor`] in a file, where earlier releases require a number as the database.
#[derive(Serialize, Deserialize)]
struct StoredCursor {
    replid: String,
    offset: u64,
    #[serde(default)]
    idle: u64,
    slots: Slots,
    database: u32,
    /// `None` if an earlier release wrote the segment. Its `database` is always valid.
    selected: Option<bool>,
}

impl From<Cursor> for StoredCursor {
    fn from(Cursor { replid, offset, idle_bytes, database, slots }: Cursor) -> Self {
        let (database, selected) = (database.unwrap_or(0), Some(database.is_some()));
        StoredCursor { replid, offset, idle: idle_bytes, slots, database, selected }
    }
}

impl From<StoredCursor> for Cursor {
    fn from(stored: StoredCursor) -> Self {
        let StoredCursor { replid, offset, idle, slots, database, selected } = stored;
        let database = selected.unwrap_or(true).then_some(database);
        Cursor { replid, offset, idle_bytes: idle, database, slots }
    }
}

impl From<Position> for [u64; 2] {
    fn from(Position { segment, index }: Position) -> Self {
        [segment, index]
    }
}

impl From<[u64; 2]> for Position {
    fn from([segment, index]: [u64; 2]) -> Self {
        Position { segment, index }
    }
}

/// The commands of a segment that is being filled.
#[derive(Default)]
pub(super) struct Body {
    pub(super) bytes: SpillBuffer,
    pub(super) count: u64,
    context: Option<(u64, u32)>,
}

impl Body {
    /// A command without keys has the `slots` of its shard.
    pub(super) fn push(&mut self, time: u64, database: u32, slots: Option<&Slots>, raw: &[u8]) {
        if self.context.replace((time, database)) != Some((time, database)) || slots.is_some() {
            let mut words = vec![CONTEXT.into(), time.to_string(), database.to_string()];
            words.extend(slots.map(json::compact));
            command::put(&words, &mut self.bytes);
        }
        self.bytes.extend_from_slice(raw);
        self.count += 1;
    }

    /// Only the commands are encrypted, so that the log can be continued and listed without a key.
    pub(super) fn encode(&self, header: &Header, keys: &Keys) -> io::Result<SpillBuffer> {
        let is_encrypted = !header.recipients.is_empty();
        let level = if is_encrypted { Compression::none() } else { Compression::fast() };
        let mut file = GzEncoder::new(SpillBuffer::default(), level);
        let header = VersionedHeader { format: format_for(&header.recipients), header };
        file.write_all((json::compact(&header) + "\n").as_bytes())?;
        if is_encrypted {
            let mut commands = GzEncoder::new(keys.encrypt(&mut file)?, Compression::fast());
            commands.write_all(&self.bytes)?;
            commands.finish()?.finish()?;
        } else {
            file.write_all(&self.bytes)?;
        }
        file.finish()
    }
}

fn decompress(file: impl Read) -> io::Result<SpillBuffer> {
    let mut bytes = SpillBuffer::default();
    io::copy(&mut GzDecoder::new(file), &mut bytes).map_err(|error| match error.kind() {
        // The decoder's errors. The others are the store's, and may pass.
        io::ErrorKind::InvalidInput | io::ErrorKind::UnexpectedEof => {
            Invalid::Damaged("invalid gzip").into()
        }
        _ => error,
    })?;
    Ok(bytes)
}

/// A segment that has been read, and whose checksum is right. Its commands may be encrypted.
pub(super) struct StoredSegment(Segment);

/// A segment whose commands can be read.
pub(super) struct Segment {
    pub(super) header: Header,
    bytes: SpillBuffer,
    body_start: usize,
}

/// One command of the log.
pub(super) struct Entry<'e> {
    pub(super) position: Position,
    pub(super) time: u64,
    pub(super) database: u32,
    /// Meaningful only for a command without keys.
    pub(super) slots: &'e Slots,
    pub(super) words: &'e [&'e [u8]],
    pub(super) raw: &'e [u8],
}

impl StoredSegment {
    pub(super) fn read(file: impl Read, number: u64) -> io::Result<Self> {
        let damaged = |why| io::Error::from(Invalid::Damaged(why));
        let bytes = decompress(file)?;
        let end = bytes.iter().position(|byte| *byte == b'\n').ok_or(damaged("no header"))?;
        check_format(&bytes[..end])?;
        match serde_json::from_slice::<Header>(&bytes[..end]).map_err(|_| MISSING_FIELD)? {
            header if header.number != number => Err(damaged("it has another number")),
            header => Ok(StoredSegment(Segment { header, bytes, body_start: end + 1 })),
        }
    }

    pub(super) fn header(&self) -> &Header {
        &self.0.header
    }

    pub(super) fn decrypt(self, keys: &Keys) -> io::Result<Segment> {
        let StoredSegment(segment) = self;
        if segment.header.recipients.is_empty() {
            return Ok(segment);
        }
        let commands = &segment.bytes[segment.body_start..];
        let bytes = decompress(keys.decrypt(commands, &segment.header.recipients)?)?;
        Ok(Segment { header: segment.header, bytes, body_start: 0 })
    }
}

impl Segment {
    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn for_each<E: From<Malformed>>(
        &self,
        mut take: impl FnMut(&Entry<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let (mut rest, mut words) = (&self.bytes[self.body_start..], Vec::new());
        let (mut time, mut database, mut slots) = (0, 0, Slots::default());
        let mut position = Position { segment: self.header.number, index: 0 };
        while !rest.is_empty() {
            let raw;
            (raw, rest) = rest.split_at(command::parse(rest, &mut words)?.ok_or(Malformed)?);
            if words[0] != CONTEXT.as_bytes() {
                take(&Entry { position, time, database, slots: &slots, words: &words, raw })?;
                position.index += 1;
                continue;
            }
            (time, database) =
                command::number(&words, 1).zip(command::number(&words, 2)).ok_or(Malformed)?;
            if let Some(text) = words.get(3) {
                slots = serde_json::from_slice(text).map_err(|_| Malformed)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_of_the_first_format_gets_defaults_and_is_written_with_all_fields() {
        let first = r#"{"format":1,"log":2,"number":3,"generation":1,"end":4,
            "cursors":[{"replid":"a","offset":5,"database":6,"slots":[[0,7]]}],
            "transfers":[{"job":"b","slots":[[8,8]],"time":9}]}"#;
        let current = concat!(
            r#"{"format":1,"log":2,"number":3,"generation":1,"end":4,"latest":0,"uptime":0,"#,
            r#""memory":0,"keys":null,"recipients":[],"events":[],"cursors":[{"replid":"a","#,
            r#""offset":5,"idle":0,"slots":[[0,7]],"database":6,"selected":true}],"#,
            r#""transfers":[{"job":"b","slots":[[8,8]],"time":9}]}"#,
        );
        let parse = |text: &str| serde_json::from_str::<Header>(text).ok();
        let header = &parse(first).unwrap();
        assert_eq!(json::compact(&VersionedHeader { format: 1, header }), current);
        let unselected = parse(&current.replace("true", "false")).unwrap();
        assert_eq!(unselected.cursors[0].database, None);
        assert_eq!(parse(&current.replace("[0,7]", "[7,0]")), None);
    }
}
