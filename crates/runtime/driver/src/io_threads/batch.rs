//! What an I/O thread passes to the executor.

use crate::read_batch::FULL;
use crate::stream::AnyStream;
use machine::{ConnId, CpuTime, Parser, Peer, READ_BATCH};
use std::io;
use std::ops::Range;

/// The input of one read pass, and other news. It returns to its thread for reuse.
pub(crate) struct Batch {
    /// The index of that thread.
    pub(super) thread: usize,
    /// The inputs, concatenated.
    pub(super) bytes: Vec<u8>,
    pub(super) segments: Vec<Segment>,
    /// The requests in the segments, if the state machine has a parser.
    pub(super) parser: Option<Box<dyn Parser>>,
    /// These follow the segments.
    pub(super) reports: Vec<Report>,
}

/// Identifies a connection in a batch. The executor may have closed it and reused its ID since.
#[derive(Clone, Copy)]
pub(super) struct Origin {
    pub(super) id: ConnId,
    pub(super) serial: u32,
}

/// The result of one read.
pub(super) struct Segment {
    pub(super) origin: Origin,
    pub(super) range: Range<usize>,
    /// Bytes of output that the thread has disposed of since it last reported that.
    pub(super) written: usize,
}

/// An event in an I/O thread other than input.
pub(super) enum Report {
    /// Answers `Flush`.
    Flushed { origin: Origin, written: usize },
    /// A read has found the end of the input, or an error. `tls_peer` is for the log.
    Ended { origin: Origin, result: io::Result<usize>, tls_peer: Option<Peer> },
    /// Answers `Recall`, with the output that was not written.
    Returned { origin: Origin, stream: AnyStream, unsent: Vec<u8> },
    /// Answers `Sync`.
    Synced,
    /// The thread's CPU time so far.
    Cpu(CpuTime),
}

impl Batch {
    pub(super) fn new(thread: usize, parser: Option<Box<dyn Parser>>) -> Self {
        Batch { thread, bytes: Vec::new(), segments: Vec::new(), parser, reports: Vec::new() }
    }

    pub(super) fn is_full(&self) -> bool {
        self.segments.len() == READ_BATCH || self.bytes.len() >= FULL
    }

    pub(super) fn is_empty(&self) -> bool {
        self.segments.is_empty() && self.reports.is_empty()
    }

    pub(super) fn parse(&mut self) {
        if let Some(parser) = &mut self.parser {
            parser.clear();
            self.segments
                .iter()
                .for_each(|segment| parser.parse(&self.bytes[segment.range.clone()]));
        }
    }

    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.segments.clear();
    }
}
