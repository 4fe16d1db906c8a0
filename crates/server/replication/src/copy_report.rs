//! What a replica tells its primary in lossless mode: `ID:OFFSET:[NODE-ID]:PRIORITY:PROCESS`.
//!
//! It follows `REPLCONF COPY` in the handshake, and `COPY` at the end of each `REPLCONF ACK`.
//! Each report stands alone, because a link can be older than the deployment.

use core::fmt;

/// A replica's copy of the data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CopyReport {
    /// The copy ID.
    pub id: u64,
    /// The offset that the copy acknowledges, which may be below the applied one; `-` if none.
    pub offset: Option<u64>,
    /// The cluster node ID. It is left out once the primary has it in its record.
    pub node_id: Option<[u8; 40]>,
    /// `replica-priority`, or 0 if the replica must not take over.
    pub priority: u32,
    /// The random number of its process. A replica of release 0.4.0 reports none.
    pub process: Option<u64>,
}

const DEFAULT_PRIORITY: u32 = 100;

impl CopyReport {
    pub(crate) fn parse(word: &[u8]) -> Option<Self> {
        let mut parts = core::str::from_utf8(word).ok()?.split(':');
        Some(CopyReport {
            id: u64::from_str_radix(parts.next()?, 16).ok()?,
            offset: parts.next()?.parse().ok(),
            node_id: parts.next().and_then(|id| id.as_bytes().try_into().ok()),
            priority: parts.next().and_then(|text| text.parse().ok()).unwrap_or(DEFAULT_PRIORITY),
            process: parts.next().and_then(|text| u64::from_str_radix(text, 16).ok()),
        })
    }
}

impl fmt::Display for CopyReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.offset {
            Some(offset) => write!(f, "{:x}:{offset}", self.id)?,
            None => write!(f, "{:x}:-", self.id)?,
        }
        let node_id = self.node_id.as_ref().and_then(|id| core::str::from_utf8(id).ok());
        write!(f, ":{}:{}", node_id.unwrap_or_default(), self.priority)?;
        self.process.map_or(Ok(()), |process| write!(f, ":{process:x}"))
    }
}

/// The reply to PSYNC of a primary that has lost its copy. An in-sync replica then replaces it.
/// ` at HOST:PORT` follows if the primary knows its own address.
pub const COPY_LOST: &str = "LOADING this primary is not in its shard's in-sync set";

/// The error with which a replica rejects PSYNC while its own link is down.
pub const NO_PRIMARY_LINK: &str = "NOMASTERLINK Can't SYNC while not connected with my master";
