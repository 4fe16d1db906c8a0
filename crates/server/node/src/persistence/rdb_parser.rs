//! Parses RDB data on a background thread while the event loop inserts earlier items.
//!
//! ```text
//! chunks ─job─► items ─end of iteration─► keyspace
//! ```

use machine::{AnyMessage, Job, Out, Ticket};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use store::rdb::{Batch, Reader, Settings};

/// The background parsing jobs for one RDB file.
pub(super) struct RdbParser {
    /// Shared by the jobs, which run in order.
    reader: Arc<Mutex<Reader>>,
    /// One job per chunk, with its result once finished.
    jobs: VecDeque<(Ticket, Option<Parsed>)>,
    /// Whether commands may follow in the same file.
    is_preamble: bool,
}

/// A part of a file.
pub(super) struct Chunk {
    pub(super) bytes: Vec<u8>,
    /// The file ends with it.
    pub(super) last: bool,
}

/// The result of parsing a chunk.
pub(super) struct Parsed {
    pub(super) items: Batch,
    /// The AOF commands that follow the end of the RDB preamble.
    pub(super) rest: Option<Vec<u8>>,
    pub(super) last: bool,
    pub(super) error: Option<store::rdb::Error>,
    pub(super) miscounted_streams: u64,
}

impl RdbParser {
    pub(super) fn new(settings: Settings, leads: bool) -> Self {
        let reader = Arc::new(Mutex::new(Reader::new(settings)));
        RdbParser { reader, jobs: VecDeque::new(), is_preamble: leads }
    }

    /// Returns the number of chunks submitted and not yet taken.
    pub(super) fn waiting(&self) -> usize {
        self.jobs.len()
    }

    /// Submits the next chunk of the file.
    pub(super) fn add(&mut self, chunk: Chunk, out: &mut Out) {
        let (reader, leads) = (Arc::clone(&self.reader), self.is_preamble);
        let job = Job::new(move |_| {
            let mut reader = reader.lock().unwrap_or_else(PoisonError::into_inner);
            Box::new(parse(&mut reader, chunk, leads))
        });
        self.jobs.push_back((out.offload_job(job.awaited()), None));
    }

    /// Handles a finished job. Returns the result if it belongs to another component.
    pub(super) fn done(&mut self, ticket: Ticket, result: AnyMessage) -> Option<AnyMessage> {
        let Some((_, parsed)) = self.jobs.iter_mut().find(|(job, _)| *job == ticket) else {
            return Some(result);
        };
        *parsed = result.downcast::<Parsed>().ok().map(|parsed| *parsed);
        None
    }

    /// Whether [`RdbParser::take`] has a result.
    pub(super) fn is_ready(&self) -> bool {
        let first = self.jobs.front().and_then(|(_, parsed)| parsed.as_ref());
        // The bytes after the preamble must be reassembled from all jobs.
        let whole = || self.jobs.iter().all(|(_, parsed)| parsed.is_some());
        first.is_some_and(|first| first.rest.is_none() || whole())
    }

    /// Takes the oldest result.
    pub(super) fn take(&mut self) -> Option<Parsed> {
        let mut parsed = self.jobs.pop_front()?.1?;
        if let Some(rest) = &mut parsed.rest {
            for after in self.jobs.drain(..).filter_map(|(_, after)| after) {
                rest.extend(after.rest.unwrap_or_default());
                parsed.last |= after.last;
            }
        }
        Some(parsed)
    }
}

fn parse(reader: &mut Reader, chunk: Chunk, leads: bool) -> Parsed {
    let Chunk { bytes, last } = chunk;
    let (mut items, mut left) = (Batch::with_room(bytes.len()), &bytes[..]);
    let mut flaw = reader.read(&mut left, &mut items).err();
    let ends = leads && !left.is_empty();
    if flaw.is_none() && (last || ends) {
        flaw = reader.finish().err();
    }
    let rest = (ends && flaw.is_none()).then(|| left.to_vec());
    Parsed { items, rest, last, error: flaw, miscounted_streams: reader.take_miscounted_streams() }
}
