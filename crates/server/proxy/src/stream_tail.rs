//! Replaces the IDs `$` and `+` of a blocking XREAD by explicit ones. On another server, they would
//! skip the entries that were added during a failover or a slot migration.
//!
//! The proxy asks for the last entry of each stream. That query is an XREAD too, so it needs no
//! further permission. A stream has no entry between its last one and the ID that `$` stands for.

use crate::client_state::arguments;
use std::collections::BTreeMap;
use wire::request::encode;
use wire::value::{self, Value};

/// A blocking XREAD with an ID that depends on the end of its stream.
pub(crate) struct TailRead<'r> {
    words: Vec<&'r [u8]>,
    /// The index of the first key among the words, and the number of keys.
    first_key: usize,
    key_count: usize,
}

impl<'r> TailRead<'r> {
    /// Parses the request with which these bytes begin, if it is one and complete.
    pub(crate) fn parse(request: &'r [u8]) -> Option<Self> {
        let words = arguments(request).filter(|words| words[0].eq_ignore_ascii_case(b"xread"))?;
        // Each option has one argument.
        let position = |name: &[u8]| {
            (1..words.len()).step_by(2).find(|at| words[*at].eq_ignore_ascii_case(name))
        };
        let first_key = position(b"streams")? + 1;
        let blocks = position(b"block").is_some_and(|at| at < first_key);
        let is_balanced = (words.len() - first_key).is_multiple_of(2);
        let read = TailRead { key_count: (words.len() - first_key) / 2, words, first_key };
        (blocks && is_balanced && read.relative_ids().next().is_some()).then_some(read)
    }

    /// The index of each such ID among the words, with its key.
    fn relative_ids(&self) -> impl Iterator<Item = (usize, &'r [u8])> {
        let ids = self.first_key + self.key_count..self.words.len();
        let relative = ids.filter(|at| matches!(self.words[*at], b"$" | b"+"));
        relative.map(|at| (at, self.words[at - self.key_count]))
    }

    /// Whether a request is one with the ID `$`, so that another server would return none of the
    /// entries that were added meanwhile.
    pub(crate) fn skips_entries(request: &[u8]) -> bool {
        let read = TailRead::parse(request);
        read.is_some_and(|read| read.relative_ids().any(|(at, _)| read.words[at] == b"$"))
    }

    /// The request for the last entries.
    pub(crate) fn query(&self) -> Vec<u8> {
        let mut words: Vec<&[u8]> = vec![self.words[0], b"STREAMS"];
        words.extend(self.relative_ids().map(|(_, key)| key));
        words.extend(self.relative_ids().map(|_| &b"+"[..]));
        let mut request = Vec::new();
        encode(&words, &mut request);
        request
    }

    /// The XREAD with the IDs from the reply to [`Self::query`], unless that is an error.
    pub(crate) fn with_ids(&self, reply: &[u8]) -> Option<Vec<u8>> {
        let (reply, _) = value::decode(reply).ok()??;
        let streams: Vec<(&Value, &Value)> = match &reply {
            Value::Null => Vec::new(),
            Value::Map(streams) => streams.iter().map(|(key, entries)| (key, entries)).collect(),
            Value::Array(streams) => {
                let pairs = streams.iter().filter_map(|stream| stream.items().as_array());
                pairs.map(|[key, entries]| (key, entries)).collect()
            }
            _ => return None,
        };
        let mut last_ids = BTreeMap::new();
        for (key, entries) in streams {
            last_ids.insert(key.as_bytes()?, entries.items().last()?.items().first()?.as_bytes()?);
        }
        let mut words = self.words.clone();
        for (at, key) in self.relative_ids() {
            words[at] = match last_ids.get(key) {
                None => b"0-0",
                Some(id) if words[at] == b"$" => id,
                // With `+`, the request returns that entry and does not block.
                Some(_) => continue,
            };
        }
        let mut request = Vec::new();
        encode(&words, &mut request);
        Some(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(line: &str) -> Vec<u8> {
        let mut bytes = Vec::new();
        encode(&Vec::from_iter(line.split(' ')), &mut bytes);
        bytes
    }

    #[test]
    fn only_the_ids_of_a_blocking_xread_count() {
        for line in [
            "XREAD STREAMS s $",
            "XREAD STREAMS block s $ $",
            "XREAD BLOCK 0 STREAMS $ 7",
            "XREAD BLOCK 0 STREAMS a b $",
            "XREAD BLOCK 0 STREAMS",
            "XREAD BLOCK $",
            "BLPOP block 0 streams s $",
        ] {
            assert!(TailRead::parse(&request(line)).is_none(), "{line}");
        }
    }

    #[test]
    fn the_last_entries_become_the_ids_in_both_protocols() {
        let bytes = request("xread COUNT 5 block 0 STREAMS a b c d e $ 7 $ + +");
        let read = TailRead::parse(&bytes).expect("a tail read");
        assert_eq!(read.query(), request("xread STREAMS a c d e + + + +"));
        let stream = |key| format!("$1\r\n{key}\r\n*1\r\n*2\r\n$3\r\n5-1\r\n*2\r\n+f\r\n+v\r\n");
        let (a, d) = (stream("a"), stream("d"));
        for reply in [format!("*2\r\n*2\r\n{a}*2\r\n{d}"), format!("%2\r\n{a}{d}")] {
            let expected = request("xread COUNT 5 block 0 STREAMS a b c d e 5-1 7 0-0 + 0-0");
            assert_eq!(read.with_ids(reply.as_bytes()), Some(expected));
        }
        assert_eq!(read.with_ids(b"-WRONGTYPE\r\n"), None);
    }
}
