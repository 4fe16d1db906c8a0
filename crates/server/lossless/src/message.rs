//! The requests to a witness and its replies (docs/internals/lossless.md).

use crate::id::{ShardId, Term, WitnessId};
use crate::presence::{Attendance, Presence};
use crate::record::{Record, list};
use machine::Span;
use std::fmt;
use std::ops::RangeInclusive;

/// The duration of a lease whose request states none, and the longest that a primary relies on.
pub const LEASE: Span = Span::secs(1);
/// The durations that a request may state, in milliseconds. An election must outlast a lease.
pub const LEASE_RANGE_MS: RangeInclusive<u64> = 100..=3000;

/// Precedes the sender's presence at the end of a request.
const FROM: &str = "FROM";
/// Precedes the attendance at the end of a reply.
const ATTENDANCE: &str = " | ";

/// `REPLCONF WITNESS shard ...`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Request {
    /// Looks for an enabled shard that names one of these servers.
    Find {
        /// The servers' [names](crate::Identity::name).
        names: Vec<String>,
        /// Shards to ignore.
        except: Vec<ShardId>,
    },
    /// Reads the record.
    Get(ShardId),
    /// Asks the witness to reject lower terms from now on.
    Promise(ShardId, Term),
    /// Stores a record, and asks for a lease of this duration.
    Store(Record, Span),
    /// Asks for a lease of this duration.
    Lease(ShardId, Term, Span),
    /// Ends the leases that were granted over this connection.
    Release(ShardId),
}

/// A witness's state for a shard, after a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reply {
    /// The witness.
    pub witness: WitnessId,
    /// The request was accepted.
    pub is_accepted: bool,
    /// The highest term that it has promised.
    pub promised: Term,
    /// The time until the last lease that it has granted ends.
    pub lease_left: Span,
    /// Its newest record.
    pub record: Option<Record>,
    /// The answer to a request that has stated its sender's presence.
    pub(crate) attendance: Option<Attendance>,
}

impl Request {
    /// The shard that it is about, unless it looks for one.
    pub fn shard(&self) -> Option<ShardId> {
        match self {
            Request::Find { .. } => None,
            Request::Store(record, _) => Some(record.shard),
            Request::Get(shard)
            | Request::Promise(shard, _)
            | Request::Lease(shard, ..)
            | Request::Release(shard) => Some(*shard),
        }
    }

    /// The term and the duration of the lease that it asks for.
    pub(crate) fn lease(&self) -> Option<(Term, Span)> {
        match self {
            Request::Store(record, duration) => Some((record.term, *duration)),
            Request::Lease(_, term, duration) => Some((*term, *duration)),
            _ => None,
        }
    }

    /// The whole command.
    pub(crate) fn words(&self, presence: Option<&Presence>) -> Vec<String> {
        let (name, arguments) = match self {
            Request::Find { names, except } => ("FIND", vec![list(names), list(except)]),
            Request::Get(_) => ("GET", vec![]),
            Request::Promise(_, term) => ("PROMISE", vec![term.to_string()]),
            Request::Store(record, _) => ("STORE", vec![record.to_string()]),
            Request::Lease(_, term, _) => ("LEASE", vec![term.to_string()]),
            Request::Release(_) => ("RELEASE", vec![]),
        };
        let shard = list(self.shard().as_slice());
        let head = ["REPLCONF", "WITNESS", &shard, name].map(String::from);
        let mut words = [head.to_vec(), arguments].concat();
        if let Some((_, duration)) = self.lease()
            && duration != LEASE
        {
            words.push(duration.as_millis().to_string());
        }
        if let Some(presence) = presence {
            words.extend([FROM.into(), presence.to_string()]);
        }
        words
    }

    /// Parses the arguments after `REPLCONF WITNESS`, with the presence that they may end with.
    pub fn parse_with_presence(words: &[&[u8]]) -> Option<(Self, Option<Presence>)> {
        match words {
            [request @ .., from, presence] if *from == FROM.as_bytes() => {
                let presence = Presence::parse(str::from_utf8(presence).ok()?)?;
                Some((Request::parse(request)?, Some(presence)))
            }
            _ => Some((Request::parse(words)?, None)),
        }
    }

    /// Parses such arguments without a presence.
    pub fn parse(words: &[&[u8]]) -> Option<Self> {
        let words = words.iter().map(|word| str::from_utf8(word).ok());
        let words = words.take(5).collect::<Option<Vec<&str>>>()?;
        let [shard, name, arguments @ ..] = &words[..] else { return None };
        let shard = ShardId::parse(shard);
        let request = match (name.to_ascii_uppercase().as_str(), arguments) {
            ("FIND", [names, except]) => Request::Find {
                names: names.split(',').take(2).map(String::from).collect(),
                except: except.split(',').take(64).filter_map(ShardId::parse).collect(),
            },
            ("GET", []) => Request::Get(shard?),
            ("PROMISE", [term]) => Request::Promise(shard?, Term::parse(term)?),
            ("STORE", [record, rest @ ..]) => {
                Request::Store(Record::parse(record)?, parse_duration(rest)?)
            }
            ("LEASE", [term, rest @ ..]) => {
                Request::Lease(shard?, Term::parse(term)?, parse_duration(rest)?)
            }
            ("RELEASE", []) => Request::Release(shard?),
            _ => return None,
        };
        (request.shard() == shard).then_some(request)
    }
}

fn parse_duration(words: &[&str]) -> Option<Span> {
    match words {
        [] => Some(LEASE),
        [millis] => millis
            .parse()
            .ok()
            .filter(|duration| LEASE_RANGE_MS.contains(duration))
            .map(Span::millis),
        _ => None,
    }
}

impl Reply {
    /// Parses the text of the status reply.
    pub fn parse(text: &str) -> Option<Self> {
        let (text, attendance) = match text.split_once(ATTENDANCE) {
            Some((text, attendance)) => (text, Some(Attendance::parse(attendance)?)),
            None => (text, None),
        };
        let mut words = text.splitn(5, ' ');
        Some(Reply {
            attendance,
            witness: WitnessId::parse(words.next()?)?,
            is_accepted: words.next()? == "ok",
            promised: Term::parse(words.next()?)?,
            lease_left: Span::micros(words.next()?.parse().ok()?),
            record: match words.next() {
                Some(text) => Some(Record::parse(text)?),
                None => None,
            },
        })
    }
}

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = if self.is_accepted { "ok" } else { "rejected" };
        // Rounded up: zero means that the lease has ended.
        let micros = self.lease_left.0.div_ceil(1000);
        write!(f, "{} {verdict} {} {micros}", self.witness, self.promised)?;
        self.record.iter().try_for_each(|record| write!(f, " {record}"))?;
        self.attendance.iter().try_for_each(|attendance| write!(f, "{ATTENDANCE}{attendance}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_and_replies_survive_their_text_form() {
        let record = Record::parse("a 1.2 0 on 1@h:1 5@w:1 -").unwrap();
        let (shard, term) = (record.shard, record.term);
        let presence = Presence::parse("[::1]:2/f/1/electable/3/70/1");
        for request in [
            Request::Find { names: vec!["h:1".into(), "ab".into()], except: vec![shard] },
            Request::Find { names: vec!["h:1".into()], except: vec![] },
            Request::Get(shard),
            Request::Promise(shard, term),
            Request::Store(record.clone(), LEASE),
            Request::Store(record.clone(), Span::millis(300)),
            Request::Lease(shard, term, LEASE),
            Request::Lease(shard, term, Span::secs(3)),
            Request::Release(shard),
        ] {
            let words = request.words(presence.as_ref());
            let words: Vec<&[u8]> = words[2..].iter().map(String::as_bytes).collect();
            assert_eq!(Request::parse_with_presence(&words), Some((request, presence.clone())));
        }
        for (is_accepted, record) in [(true, Some(record)), (false, None)] {
            let (witness, lease_left) = (WitnessId(5), Span::millis(7));
            let attendance = Attendance::parse("suspected ab/f/1/loading/0/0/1");
            let (promised, attendance) = (term, attendance.filter(|_| is_accepted));
            let reply = Reply { witness, is_accepted, promised, lease_left, record, attendance };
            assert_eq!(Reply::parse(&reply.to_string()), Some(reply));
        }
    }

    #[test]
    fn a_duration_is_stated_only_if_it_is_unusual_and_accepted_only_within_its_range() {
        let (shard, term) = (ShardId(0xa), Term::parse("1.2").unwrap());
        let count = |millis| Request::Lease(shard, term, Span::millis(millis)).words(None).len();
        assert_eq!([1000, 300].map(count), [5, 6]);
        for duration in ["99", "3001", "-1", "1s", "300 300"] {
            let words = ["a", "LEASE", "1.2"].into_iter().chain(duration.split(' '));
            assert_eq!(Request::parse(&words.map(str::as_bytes).collect::<Vec<_>>()), None);
        }
    }
}
