//! A replica's requests for confirmations. One is in flight at a time, for all earlier reads.

use lossless::{Address, Confirmation, Conversation, CopyId, ProcessId};
use machine::Instant;

/// A request that has been sent.
#[derive(Clone, Copy)]
pub(super) struct Question {
    /// The last batch of reads that had run before.
    pub(super) batch: u64,
    pub(super) asked_at: Instant,
}

/// The reply to it.
pub(super) enum Answer {
    Confirmed(Confirmation),
    /// The server is not serving as the primary.
    Later,
    // UPGRADE(0.4): its primaries confirm nothing, so their replicas answer as that release does.
    Unsupported,
}

/// The replica's end of the connection.
pub(super) struct Exchange {
    /// The server to be connected to.
    pub(super) primary: Option<Address>,
    /// What this replica has reported in the handshake of its replication link.
    pub(super) process: ProcessId,
    /// The request to send as soon as the connection is free.
    pub(super) wanted: Option<(CopyId, u64)>,
    pub(super) sent: Option<Question>,
    pub(super) answered: Option<(Question, Answer)>,
}

impl Exchange {
    pub(super) fn new(process: ProcessId) -> Self {
        Exchange { primary: None, process, wanted: None, sent: None, answered: None }
    }
}

impl Conversation for Exchange {
    fn peers(&self) -> impl Iterator<Item = &Address> {
        self.primary.iter()
    }

    fn is_expected(&self, _: &Address) -> bool {
        // The replication link logs that the primary is gone.
        false
    }

    fn next_words(&mut self, _: &Address, now: Instant) -> Option<Vec<String>> {
        let (copy, batch) = self.wanted.take()?;
        self.sent = Some(Question { batch, asked_at: now });
        Some(Confirmation::request(copy, self.process))
    }

    fn on_line(&mut self, _: &Address, line: &str, _: Instant) -> bool {
        let answer = match line.strip_prefix('+') {
            Some(Confirmation::LATER) => Answer::Later,
            Some(text) if let Some(confirmation) = Confirmation::parse(text) => {
                Answer::Confirmed(confirmation)
            }
            None if line.starts_with("-ERR Unrecognized REPLCONF option") => Answer::Unsupported,
            _ => return false,
        };
        self.answered = self.sent.take().map(|question| (question, answer));
        true
    }

    fn on_closed(&mut self, _: &Address) {
        self.sent = None;
    }
}
