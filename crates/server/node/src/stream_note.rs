//! The notes of a primary to its replicas and its AOF. Each travels as the argument of a PING,
//! which Redis and Valkey ignore. docs/internals/formats.md has the format of each payload.

use lossless::ReplacementRequest;
use wire::request::encode;

/// [`StreamNote::BeginGroup`] as a command, for the path of every write.
pub(crate) const BEGIN_GROUP: &[u8] = b"*2\r\n$4\r\nPING\r\n$5\r\ngroup\r\n";
/// Begins the argument of [`StreamNote::EndGroup`].
pub(crate) const END_GROUP_PREFIX: &[u8] = b"replies\n";
/// Begins the text of a script note, also in a snapshot.
pub(crate) const SCRIPT_PREFIX: &[u8] = b"holdfast:script ";

const GROUP: &[u8] = b"group";
const LOSSLESS: &[u8] = b"lossless ";
const TAKEOVER: &[u8] = b"failover ";
const MESSAGES: &[u8] = b"messages ";
const RENAMED: &[u8] = b"renamed ";
const MIGRATION: &[u8] = b"migration ";
const SLOTS: &[u8] = b"slots ";
const LONG_WRITE: &[u8] = b"long-write ";
const COMPARE: &[u8] = b"compare ";

/// One note, with the payload that its component reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StreamNote<'n> {
    /// Precedes writes whose replies are logged for a proxy.
    BeginGroup,
    /// Ends a group, with the changes of the reply table.
    EndGroup(&'n [u8]),
    /// The shard's record or term, or `-` if the primary has left its shard.
    Lossless(&'n [u8]),
    /// A sick primary asks to be replaced.
    ReplacePrimary(ReplacementRequest),
    /// Asks the cluster replica with this node ID to take over.
    Takeover(&'n [u8]),
    /// The position of the message history.
    Messages(&'n [u8]),
    /// Names the next command: `USUAL NEW`.
    Renamed(&'n [u8]),
    /// Markers of an atomic slot migration.
    Migration(&'n [u8]),
    /// The states of open slots.
    Slots(&'n [u8]),
    /// Announces a long write: its database and request in RESP. Empty when the write has ended.
    LongWrite(&'n [u8]),
    /// A step of the comparison of the copies.
    Compare(&'n [u8]),
    /// A change of the script cache, including [`SCRIPT_PREFIX`].
    Script(&'n [u8]),
}

impl<'n> StreamNote<'n> {
    /// Reads the words of a PING. Returns `None` for a heartbeat or an unknown note.
    #[inline]
    pub(crate) fn parse(ping: &[&'n [u8]]) -> Option<Self> {
        Some(match *ping.get(1)? {
            GROUP => Self::BeginGroup,
            text if let Some(rest) = text.strip_prefix(END_GROUP_PREFIX) => Self::EndGroup(rest),
            text if let Some(rest) = text.strip_prefix(LOSSLESS) => Self::Lossless(rest),
            text if let Some(rest) = text.strip_prefix(TAKEOVER) => Self::Takeover(rest),
            text if let Some(rest) = text.strip_prefix(MESSAGES) => Self::Messages(rest),
            text if let Some(rest) = text.strip_prefix(RENAMED) => Self::Renamed(rest),
            text if let Some(rest) = text.strip_prefix(MIGRATION) => Self::Migration(rest),
            text if let Some(rest) = text.strip_prefix(SLOTS) => Self::Slots(rest),
            text if let Some(rest) = text.strip_prefix(LONG_WRITE) => Self::LongWrite(rest),
            text if let Some(rest) = text.strip_prefix(COMPARE) => Self::Compare(rest),
            text if text.starts_with(SCRIPT_PREFIX) => Self::Script(text),
            text => Self::ReplacePrimary(ReplacementRequest::parse(str::from_utf8(text).ok()?)?),
        })
    }

    /// The argument of the PING.
    pub(crate) fn argument(self) -> Vec<u8> {
        match self {
            Self::BeginGroup => GROUP.to_vec(),
            Self::EndGroup(payload) => [END_GROUP_PREFIX, payload].concat(),
            Self::Lossless(payload) => [LOSSLESS, payload].concat(),
            Self::ReplacePrimary(request) => request.to_string().into_bytes(),
            Self::Takeover(payload) => [TAKEOVER, payload].concat(),
            Self::Messages(payload) => [MESSAGES, payload].concat(),
            Self::Renamed(payload) => [RENAMED, payload].concat(),
            Self::Migration(payload) => [MIGRATION, payload].concat(),
            Self::Slots(payload) => [SLOTS, payload].concat(),
            Self::LongWrite(payload) => [LONG_WRITE, payload].concat(),
            Self::Compare(payload) => [COMPARE, payload].concat(),
            Self::Script(text) => text.to_vec(),
        }
    }

    /// The encoded PING.
    pub(crate) fn command(self) -> Vec<u8> {
        let mut command = Vec::new();
        encode::<[u8]>(&[b"PING", &self.argument()], &mut command);
        command
    }

    /// Whether the note only encloses writes, and so does not count as a command.
    pub(crate) fn is_group_boundary(self) -> bool {
        matches!(self, Self::BeginGroup | Self::EndGroup(_))
    }

    /// Whether an open group ends here. No primary writes its record inside one of its own groups.
    pub(crate) fn closes_group(self) -> bool {
        self.is_group_boundary() || matches!(self, Self::Lossless(_))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REQUEST: &str = "replace-primary 3.ab disk-failed";

    /// The previous release has to read the same arguments.
    #[test]
    fn each_note_keeps_its_bytes() {
        let request = ReplacementRequest::parse(REQUEST).expect("a request");
        for (note, argument) in [
            (StreamNote::BeginGroup, "group"),
            (StreamNote::EndGroup(b"end 8 0\n"), "replies\nend 8 0\n"),
            (StreamNote::Lossless(b"-"), "lossless -"),
            (StreamNote::ReplacePrimary(request), REQUEST),
            (StreamNote::Takeover(b"a1"), "failover a1"),
            (StreamNote::Messages(b"8 20"), "messages 8 20"),
            (StreamNote::Renamed(b"set put"), "renamed set put"),
            (StreamNote::Migration(b"x"), "migration x"),
            (StreamNote::Slots(b"x"), "slots x"),
            (StreamNote::LongWrite(b"x"), "long-write x"),
            (StreamNote::Script(b"holdfast:script flush"), "holdfast:script flush"),
        ] {
            assert_eq!(note.argument(), argument.as_bytes());
            assert_eq!(StreamNote::parse(&[b"PING", argument.as_bytes()]), Some(note));
        }
        assert_eq!(StreamNote::BeginGroup.command(), BEGIN_GROUP);
    }

    #[test]
    fn a_heartbeat_and_an_unknown_note_are_no_notes() {
        assert_eq!(StreamNote::parse(&[b"PING"]), None);
        for argument in [&b"groups"[..], b"lossless", b"future 1", b"\xff"] {
            assert_eq!(StreamNote::parse(&[b"PING", argument]), None);
        }
    }
}
