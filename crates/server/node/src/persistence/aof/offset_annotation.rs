//! The AOF annotation that records the replication ID and offset of the commands that follow.
//!
//! The format is `#HISTORY:<replication id, or ?> <offset> <database>`. Redis ignores lines that
//! begin with `#`. Up to the next such line, every following byte of the file is a byte of the
//! replication stream, except for other annotations.

use crate::lossless_mode::LosslessMode;
use crate::repl_info::SavedReplInfo;
use crate::replication_stream::ReplicationStream;
use replication::ReplicationId;
use wire::number;
use wire::request::encode;

const PREFIX: &[u8] = b"#HISTORY:";
/// Begins the line with the length of the previous incremental file, which shows its truncation.
const PREVIOUS: &str = "#PREVIOUS:";
/// Begins the line with the total length of the commands in all earlier files.
const EARLIER: &str = "#EARLIER:";

/// What a `#HISTORY` annotation states.
#[derive(Clone, Copy)]
pub(super) struct Position {
    id: Option<ReplicationId>,
    pub(super) offset: u64,
    db: u32,
}

impl Position {
    /// The position at this offset of the replication stream.
    pub(super) fn at(stream: &ReplicationStream, offset: u64, db: u32) -> Self {
        Position { id: stream.can_partial_resync().then(|| stream.identity().id), offset, db }
    }

    /// Formats the annotation.
    pub(super) fn line(&self) -> String {
        let id = self.id.map_or_else(|| String::from("?"), |id| id.to_string());
        format!("#HISTORY:{id} {} {}\r\n", self.offset, self.db)
    }
}

/// Returns the trailer of a base file in command format. It carries the replication ID, offset and
/// term that an RDB file has in its AUX fields.
pub(crate) fn base_trailer(stream: &ReplicationStream, replica: bool) -> String {
    let db = if replica { stream.applied_db() } else { stream.db() };
    let repl_position = match stream.can_partial_resync() && stream.has_backlog() {
        true => Position::at(stream, stream.end(), db).line(),
        false if stream.confirmed() == 0 => return String::new(),
        false => format!("#HISTORY:? {} {db}\r\n", stream.confirmed()),
    };
    let mut commands = stream.term().iter().flat_map(LosslessMode::note).collect();
    encode::<[u8]>(&[b"SELECT", db.to_string().as_bytes()], &mut commands);
    String::from_utf8_lossy(&commands).into_owned() + &repl_position
}

/// Parses the words of an annotation. Returns `None` for any other line.
pub(crate) fn parse(words: &[&[u8]]) -> Option<SavedReplInfo> {
    let [name, position, db] = words else { return None };
    let id = ReplicationId::parse(name.strip_prefix(PREFIX)?);
    let db = number::parse_u64(db).and_then(|db| u32::try_from(db).ok());
    Some(SavedReplInfo::new(id, number::parse_u64(position)?, db?))
}

/// Formats the line that begins the incremental file after one of `len` bytes.
pub(super) fn previous_line(len: u64) -> String {
    format!("{PREVIOUS}{len}\r\n")
}

/// Parses the words of that line. Returns `None` for any other line.
pub(crate) fn parse_previous(words: &[&[u8]]) -> Option<u64> {
    number::parse_u64(words.first()?.strip_prefix(PREVIOUS.as_bytes())?)
}

/// Formats the line which states that the earlier files have `len` bytes of commands.
pub(super) fn earlier_line(len: u64) -> String {
    format!("{EARLIER}{len}\r\n")
}

/// Parses the words of that line. Returns `None` for any other line.
pub(crate) fn parse_earlier(words: &[&[u8]]) -> Option<u64> {
    number::parse_u64(words.first()?.strip_prefix(EARLIER.as_bytes())?)
}
