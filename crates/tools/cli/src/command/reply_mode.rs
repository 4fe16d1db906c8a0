//! Classifies commands by how their replies are read and printed.

/// How a command is printed, and when it is over.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReplyMode {
    /// One reply.
    Plain,
    /// One reply of human-readable text with its own line endings.
    Text,
    /// Lines until the connection ends.
    Monitor,
    /// Messages until the connection ends.
    Subscription,
    /// The replication stream.
    Sync,
    /// The end of the connection is a success.
    Shutdown,
}

impl ReplyMode {
    pub(super) fn of(words: &[&[u8]]) -> Self {
        let word = |at: usize| words.get(at).map(|word| word.to_ascii_lowercase());
        let (first, second) = (word(0).unwrap_or_default(), word(1).unwrap_or_default());
        let text = match &first[..] {
            b"monitor" => return ReplyMode::Monitor,
            b"subscribe" | b"psubscribe" | b"ssubscribe" => return ReplyMode::Subscription,
            b"sync" | b"psync" => return ReplyMode::Sync,
            b"shutdown" => return ReplyMode::Shutdown,
            b"info" | b"lolwut" => true,
            b"debug" => {
                matches!(&second[..], b"htstats" | b"htstats-key" | b"client-eviction")
            }
            b"memory" => matches!(&second[..], b"malloc-stats" | b"doctor"),
            b"cluster" => words.len() == 2 && matches!(&second[..], b"nodes" | b"info"),
            b"client" => matches!(&second[..], b"list" | b"info"),
            b"latency" => {
                (words.len() == 3 && second == b"graph")
                    || (words.len() == 2 && second == b"doctor")
            }
            b"proxy" => second == b"info",
            _ => false,
        };
        if text { ReplyMode::Text } else { ReplyMode::Plain }
    }
}
