//! The requests that wait for a search index to be built, updated or free.

use crate::delayed_request::DelayedRequest;
use machine::ConnId;
use std::collections::VecDeque;
use store::indexes::IndexWait;
use store::keyspace::Keyspace;

/// In their order of arrival.
#[derive(Default)]
pub(crate) struct IndexWaiters {
    queue: VecDeque<(IndexWait, DelayedRequest)>,
    /// One of them is running again.
    is_resuming: bool,
}

impl IndexWaiters {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// A request that has to wait again keeps its place.
    pub(crate) fn add(&mut self, wait: IndexWait, request: DelayedRequest) {
        if self.is_resuming {
            self.queue.push_front((wait, request));
        } else {
            self.queue.push_back((wait, request));
        }
    }

    /// Whether a long query of this index would start before requests that have arrived earlier.
    pub(crate) fn would_be_overtaken(&self, index: &[u8]) -> bool {
        !self.is_resuming && self.queue.iter().any(|(wait, _)| wait.index == index)
    }

    /// Takes the first request that can run. It counts as resuming until the next call.
    pub(crate) fn resume_next(&mut self, keyspace: &mut Keyspace) -> Option<DelayedRequest> {
        let first = self.queue.iter().position(|(wait, _)| keyspace.is_index_ready(wait));
        self.is_resuming = first.is_some();
        Some(self.queue.remove(first?)?.1)
    }

    pub(crate) fn end_resuming(&mut self) {
        self.is_resuming = false;
    }

    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.queue.retain(|(_, request)| request.conn != conn);
    }
}
