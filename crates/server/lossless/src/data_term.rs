//! The term to which a server's data belongs.
//!
//! Replication offsets of different terms are not comparable: a replaced primary may have a higher
//! offset than its successor, but none of the successor's writes. A primary therefore writes its
//! term into the replication stream before any write of that term, and snapshots store it. Of two
//! copies, that with the later term has every acknowledged write of the other.

use crate::id::{ShardId, Term};
use crate::record::Record;
use std::fmt;

/// The last term that began in a replication stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DataTerm {
    shard: ShardId,
    term: Term,
}

impl DataTerm {
    /// The term of a record.
    pub fn of(record: &Record) -> Self {
        DataTerm { shard: record.shard, term: record.term }
    }

    /// Parses its own text form or that of a record, which begins with the same words.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let mut words = str::from_utf8(text).ok()?.split(' ');
        Some(DataTerm { shard: ShardId::parse(words.next()?)?, term: Term::parse(words.next()?)? })
    }

    /// The term, if it is one of this shard.
    pub fn in_shard(self, shard: ShardId) -> Option<Term> {
        (self.shard == shard).then_some(self.term)
    }
}

impl fmt::Display for DataTerm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.shard, self.term)
    }
}
