//! A snapshot is read on another thread, while the node puts into the keyspace what was read
//! before.
//!
//! ```text
//! chunks ─job─► items ─turn's end─► keyspace
//! ```

use machine::{Job, Letter, Out, Ticket};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use store::rdb::{Batch, Reader, Settings};

/// A snapshot that is being read.
pub(super) struct Parsing {
    /// Jobs run one after another: each finds it as the one before has left it.
    reader: Arc<Mutex<Reader>>,
    /// A chunk's job, and what came of it.
    jobs: VecDeque<(Ticket, Option<Parsed>)>,
    /// Whether commands may follow in the same file.
    leads: bool,
}

/// A part of a file.
pub(super) struct Chunk {
    pub(super) bytes: Vec<u8>,
    /// The file ends with it.
    pub(super) last: bool,
}

/// What was made of one.
pub(super) struct Parsed {
    pub(super) items: Batch,
    /// The snapshot has ended, and commands begin here.
    pub(super) rest: Option<Vec<u8>>,
    pub(super) last: bool,
    pub(super) flaw: Option<String>,
    pub(super) miscounted_streams: u64,
}

impl Parsing {
    pub(super) fn new(settings: Settings, leads: bool) -> Self {
        let reader = Arc::new(Mutex::new(Reader::new(settings)));
        Parsing { reader, jobs: VecDeque::new(), leads }
    }

    /// How many chunks are here.
    pub(super) fn waiting(&self) -> usize {
        self.jobs.len()
    }

    /// The next chunk of the file.
    pub(super) fn add(&mut self, chunk: Chunk, out: &mut Out) {
        let (reader, leads) = (Arc::clone(&self.reader), self.leads);
        let job = Job::new(move |_| {
            let mut reader = reader.lock().unwrap_or_else(PoisonError::into_inner);
            Box::new(parse(&mut reader, chunk, leads))
        });
        self.jobs.push_back((out.offload_job(job.awaited()), None));
    }

    /// Takes the end of a job, if it is one of these.
    pub(super) fn done(&mut self, ticket: Ticket, result: Letter) -> Option<Letter> {
        let Some((_, parsed)) = self.jobs.iter_mut().find(|(job, _)| *job == ticket) else {
            return Some(result);
        };
        *parsed = result.downcast::<Parsed>().ok().map(|parsed| *parsed);
        None
    }

    /// Whether [`Parsing::take`] has something to give.
    pub(super) fn is_ready(&self) -> bool {
        let first = self.jobs.front().and_then(|(_, parsed)| parsed.as_ref());
        // What follows the snapshot has to be put together again.
        let whole = || self.jobs.iter().all(|(_, parsed)| parsed.is_some());
        first.is_some_and(|first| first.rest.is_none() || whole())
    }

    /// What has been read first.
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
    let mut flaw = reader.read(&mut left, &mut items).err().map(|error| error.to_string());
    let ends = leads && !left.is_empty();
    if flaw.is_none() && (last || ends) {
        flaw = reader.finish().err().map(|error| error.to_string());
    }
    let rest = (ends && flaw.is_none()).then(|| left.to_vec());
    Parsed { items, rest, last, flaw, miscounted_streams: reader.take_miscounted_streams() }
}
