//! Constants shared by servers and Sentinels.

use alloc::format;
use alloc::string::String;

/// Sentinels subscribe to this channel on every server that they monitor.
pub const HELLO_CHANNEL: &str = "__sentinel__:hello";

/// A Holdfast server publishes this there, to its own subscribers only, before it exits on request.
/// Redis Sentinels ignore it, as it is no hello message.
pub const SHUTDOWN_NOTICE: &str = "shutdown";

/// Published in the same way by a server that the witnesses have just elected.
pub const ELECTION_NOTICE: &str = "elected";

/// Published in the same way when a server joins or leaves a lossless shard or its in-sync set.
pub const STANDING_NOTICE: &str = "lossless";

/// The argument of the PING that a Sentinel keeps sending to the primary on that connection. From
/// its absence, the primary learns that it may be replaced.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Heartbeat {
    /// The number of Sentinels that monitor the primary.
    pub voters: u8,
    /// How many of them have to agree on a failover.
    pub votes_needed: u8,
}

impl Heartbeat {
    /// Parses the argument of a PING. Later releases may add words.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let words = str::from_utf8(text.strip_prefix(b"heartbeat ")?).ok()?.split(' ');
        let mut numbers = words.map(|word| word.parse().ok());
        Some(Heartbeat { voters: numbers.next()??, votes_needed: numbers.next()?? })
    }
}

impl core::fmt::Display for Heartbeat {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "heartbeat {} {}", self.voters, self.votes_needed)
    }
}

/// Published like [`SHUTDOWN_NOTICE`] by a primary that shuts down with FAILOVER, followed by the
/// start of the ID of the Sentinel that is to replace it. A deployment's primary publishes it
/// without an ID before it hands its role over.
pub const FAILOVER_NOTICE: &str = "failover ";

/// The client name of the Sentinel with this ID, on its Pub/Sub connection or on the other one.
pub fn client_name(id: &str, is_pubsub: bool) -> String {
    let kind = if is_pubsub { "pubsub" } else { "cmd" };
    format!("sentinel-{}-{kind}", id.get(..8).unwrap_or_default())
}

/// Begins the first client name that a Sentinel sets on a connection, and ends with the ID that it
/// expects there: a server's group ID, or another Sentinel's ID. A Holdfast process with another ID
/// closes the connection. Every Sentinel may send CLIENT SETNAME, even to a server that is loading.
pub const EXPECTATION: &str = "sentinel-expects-";

/// The ID in a CLIENT SETNAME that is an [`EXPECTATION`].
pub fn expected_id<'a>(id: crate::command::CommandId, args: &[&'a [u8]]) -> Option<&'a [u8]> {
    let name = args.get(2).filter(|_| id == crate::command::CommandId::ClientSetname)?;
    name.strip_prefix(EXPECTATION.as_bytes())
}
