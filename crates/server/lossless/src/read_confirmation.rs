//! The request with which a replica has its reads confirmed, and the primary's reply.
//!
//! See docs/internals/replica-reads.md.

use crate::id::{CopyId, ProcessId};
use std::fmt;

const OPTION: &str = "CONFIRM-READS";

/// Whether the words of a REPLCONF are that request.
pub fn is_confirmation_request(args: &[&[u8]]) -> bool {
    args.get(1).is_some_and(|word| word.eq_ignore_ascii_case(OPTION.as_bytes()))
}

/// What a primary states under its lease, once everything that it has written is committed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Confirmation {
    /// The primary's replication ID.
    pub replication_id: String,
    /// The highest offset that may have been committed before the replica had it.
    pub needed_offset: u64,
    /// The primary's Unix time in microseconds.
    pub clock: u64,
}

impl Confirmation {
    /// The reply of a server that cannot state this now.
    pub const LATER: &str = "later";

    /// The request of the replica that has this copy.
    pub fn request(copy: CopyId, process: ProcessId) -> Vec<String> {
        vec!["REPLCONF".into(), OPTION.into(), format!("{copy}@{process}")]
    }

    /// The copy and the process that such a request names.
    pub fn requester(args: &[&[u8]]) -> Option<(CopyId, ProcessId)> {
        let [_, _, replica] = args else { return None };
        let (copy, process) = str::from_utf8(replica).ok()?.split_once('@')?;
        CopyId::parse(copy).zip(ProcessId::parse(process))
    }

    /// Reads the reply. A later release may append words.
    pub fn parse(text: &str) -> Option<Self> {
        let mut words = text.split(' ');
        Some(Confirmation {
            replication_id: words.next()?.into(),
            needed_offset: words.next()?.parse().ok()?,
            clock: words.next()?.parse().ok()?,
        })
    }
}

impl fmt::Display for Confirmation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.replication_id, self.needed_offset, self.clock)
    }
}
