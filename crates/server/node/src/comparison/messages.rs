//! The primary's notes about a comparison, and the replicas' reports. docs/internals/formats.md has
//! their formats.

use lossless::CopyId;
use std::fmt;
use std::ops::Range;
use store::comparison::{Position, RangeDigest};
use wire::request::encode;

/// The option of REPLCONF with which a replica reports.
pub(crate) const REPORT_OPTION: &[u8] = b"digest";

/// Asks each copy for the digest of a range, at the note's replication offset.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RangeRequest {
    pub(crate) number: u64,
    pub(crate) range: Range<Position>,
    /// The primary's Unix time in milliseconds.
    pub(crate) cutoff: u64,
    pub(crate) lists_keys: bool,
}

/// A copy's answer to a [`RangeRequest`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RangeReport {
    pub(crate) number: u64,
    /// The fingerprint of the copy's hash seed. With another seed, the range has other keys.
    pub(crate) seed: u64,
    pub(crate) digest: RangeDigest,
}

/// Copies that differ.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Difference {
    /// The copies that differ from a majority, and so resync. Empty if there is no majority.
    pub(crate) outvoted: Vec<CopyId>,
    /// The addresses of those copies, or of all. Separated by commas.
    pub(crate) servers: String,
    /// The names of the first keys that differ.
    pub(crate) keys: String,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Note {
    Range(RangeRequest),
    /// This replica resyncs, to take the deployment's hash seed.
    Reseed(CopyId),
    /// The comparison has ended, with or without a difference.
    End(Option<Difference>),
}

impl Note {
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let (kind, rest) = str::from_utf8(text).ok()?.split_once(' ')?;
        match kind {
            "range" => {
                let [number, from, to, cutoff, detail] = rest.split(' ').collect::<Vec<_>>()[..]
                else {
                    return None;
                };
                Some(Note::Range(RangeRequest {
                    number: number.parse().ok()?,
                    range: from.parse().ok()?..to.parse().ok()?,
                    cutoff: cutoff.parse().ok()?,
                    lists_keys: detail == "keys",
                }))
            }
            "reseed" => CopyId::parse(rest).map(Note::Reseed),
            "end" => Some(Note::End(None)),
            "different" if !rest.contains(char::is_control) => {
                let (outvoted, rest) = rest.split_once(' ')?;
                let (servers, keys) = rest.split_once(' ')?;
                let outvoted = outvoted.split(',').filter_map(CopyId::parse).collect();
                let difference =
                    Difference { outvoted, servers: servers.into(), keys: keys.into() };
                Some(Note::End(Some(difference)))
            }
            _ => None,
        }
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Note::Range(RangeRequest { number, range, cutoff, lists_keys }) => {
                let detail = if *lists_keys { "keys" } else { "total" };
                write!(f, "range {number} {} {} {cutoff} {detail}", range.start, range.end)
            }
            Note::Reseed(copy) => write!(f, "reseed {copy}"),
            Note::End(None) => f.write_str("end equal"),
            Note::End(Some(Difference { outvoted, servers, keys })) => {
                let outvoted = Vec::from_iter(outvoted.iter().map(CopyId::to_string)).join(",");
                write!(f, "different {outvoted} {servers} {keys}")
            }
        }
    }
}

/// `REPLCONF digest number seed total count [digest name ...]`.
pub(crate) fn encode_report(RangeReport { number, seed, digest }: &RangeReport) -> Vec<u8> {
    let mut words = vec![b"REPLCONF".to_vec(), REPORT_OPTION.to_vec()];
    let integers = [*number, *seed, digest.total, digest.count];
    words.extend(integers.map(|value| value.to_string().into_bytes()));
    for (digest, name) in &digest.entries {
        words.extend([digest.to_string().into_bytes(), name.clone().into_bytes()]);
    }
    let mut bytes = Vec::new();
    encode(&Vec::from_iter(words.iter()), &mut bytes);
    bytes
}

/// Reads the words after the option.
pub(crate) fn parse_report(words: &[&[u8]]) -> Option<RangeReport> {
    let integer = |word: &[u8]| str::from_utf8(word).ok()?.parse::<u64>().ok();
    let [number, seed, total, count, entries @ ..] = words else { return None };
    let entry = |[digest, name]: &[&[u8]; 2]| {
        let name = str::from_utf8(name).ok().filter(|name| !name.contains(char::is_control))?;
        Some((integer(digest)?, String::from(name)))
    };
    let entries = entries.as_chunks().0.iter().map(entry).collect::<Option<_>>()?;
    let digest = RangeDigest { total: integer(total)?, count: integer(count)?, entries };
    Some(RangeReport { number: integer(number)?, seed: integer(seed)?, digest })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_note_is_read_back() {
        let range = 5..store::comparison::END;
        let request = RangeRequest { number: 7, range, cutoff: 9, lists_keys: true };
        let difference = |outvoted| Difference {
            outvoted,
            servers: "10.0.0.1:6379,[::1]:6379".into(),
            keys: r#""a b", db2 "c""#.into(),
        };
        for note in [
            Note::Range(request),
            Note::Reseed(CopyId(3)),
            Note::End(None),
            Note::End(Some(difference(vec![]))),
            Note::End(Some(difference(vec![CopyId(1), CopyId(2)]))),
        ] {
            assert_eq!(Note::parse(note.to_string().as_bytes()), Some(note));
        }
    }
}
