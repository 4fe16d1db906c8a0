//! A change of the script cache, as the replication stream and snapshots carry it.
//!
//! In the stream it is the argument of a PING, which Redis ignores.

use super::ScriptSha;
use crate::stream_note::SCRIPT_PREFIX;
use wire::words;

/// A change of the script cache.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum ScriptNote {
    /// A script is cached. SCRIPT LOAD has pinned it, or else it may be evicted.
    Add { text: Vec<u8>, is_pinned: bool },
    /// A script is evicted.
    Evict(ScriptSha),
    /// SCRIPT FLUSH.
    Flush,
}

impl ScriptNote {
    /// Parses the text form.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let mut words = words::split(text.strip_prefix(SCRIPT_PREFIX)?).ok()?.into_iter();
        Some(match (&words.next()?[..], words.next()) {
            (b"load", Some(text)) => ScriptNote::Add { text, is_pinned: true },
            (b"eval", Some(text)) => ScriptNote::Add { text, is_pinned: false },
            (b"evict", Some(name)) => ScriptNote::Evict(name.try_into().ok()?),
            (b"flush", None) => ScriptNote::Flush,
            _ => return None,
        })
    }

    /// The text form, which is printable ASCII.
    pub(crate) fn to_text(&self) -> String {
        let (action, argument): (&[u8], _) = match self {
            ScriptNote::Add { text, is_pinned: true } => (b"load ", Some(&text[..])),
            ScriptNote::Add { text, is_pinned: false } => (b"eval ", Some(&text[..])),
            ScriptNote::Evict(name) => (b"evict ", Some(&name[..])),
            ScriptNote::Flush => (b"flush", None),
        };
        let mut text = [SCRIPT_PREFIX, action].concat();
        if let Some(argument) = argument {
            words::quote(argument, &mut text);
        }
        String::from_utf8_lossy(&text).into_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Format 1, as the commit "deployment: Share settings and users among the servers" writes it.
    #[test]
    fn notes_keep_their_text_form() {
        let add = |is_pinned| ScriptNote::Add { text: b"return \"\xff\0\"\n".into(), is_pinned };
        for (note, text) in [
            (add(true), r#"holdfast:script load "return \"\xff\x00\"\n""#.to_owned()),
            (add(false), r#"holdfast:script eval "return \"\xff\x00\"\n""#.to_owned()),
            (
                ScriptNote::Evict([b'a'; 40]),
                format!("holdfast:script evict \"{}\"", "a".repeat(40)),
            ),
            (ScriptNote::Flush, "holdfast:script flush".to_owned()),
        ] {
            assert_eq!(note.to_text(), text);
            assert_eq!(ScriptNote::parse(text.as_bytes()), Some(note));
        }
    }
}
