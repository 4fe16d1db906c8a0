//! What a primary tells its proxy about a client whose socket it returns before a failover.

use alloc::string::ToString;
use alloc::vec::Vec;
use machine::Span;
use wire::number::parse_u64;
use wire::request::encode;
use wire::value::{self, Value};

/// The state of that client, as requests. It precedes the client's unread input.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ReturnedClient {
    /// The requests that give another server the client's state. The client needs no reply.
    pub answered: Vec<Vec<u8>>,
    /// The request that the client waits for, which has not run. It may be empty.
    pub unanswered: Vec<u8>,
    /// For how long the client has waited for it.
    pub waited: Span,
}

impl ReturnedClient {
    /// Encodes it as an array of strings.
    pub fn encode(&self) -> Vec<u8> {
        let (waited, mut bytes) = (self.waited.0.to_string(), Vec::new());
        let first = [waited.as_bytes(), &self.unanswered].into_iter();
        encode(&Vec::from_iter(first.chain(self.answered.iter().map(Vec::as_slice))), &mut bytes);
        bytes
    }

    /// Decodes it from the start of `bytes`, and returns its length too.
    pub fn decode(bytes: &[u8]) -> Option<(Self, usize)> {
        let (value, len) = value::decode(bytes).ok()??;
        let mut words = value.items().iter().filter_map(Value::as_bytes);
        let (waited, unanswered) = (Span(parse_u64(words.next()?)?), words.next()?.to_vec());
        Some((ReturnedClient { answered: words.map(Vec::from).collect(), unanswered, waited }, len))
    }
}
