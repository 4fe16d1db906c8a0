//! Accounts for snapshot buffers that are queued for several replicas.
//!
//! The output queues share these buffers, so none of them owns the memory. They are counted once
//! here and dropped when no queue refers to them.

use std::collections::VecDeque;
use std::sync::Arc;

/// Snapshot buffers shared by several replicas' output queues.
#[derive(Default)]
pub(super) struct SharedBuffers {
    /// In the order in which they are sent.
    shared: VecDeque<Arc<[u8]>>,
    bytes: usize,
}

impl SharedBuffers {
    /// Registers a buffer that is queued for several replicas.
    pub(super) fn add(&mut self, bytes: &Arc<[u8]>) {
        // Consecutive pages may share one buffer.
        if self.shared.back().is_none_or(|last| !Arc::ptr_eq(last, bytes)) {
            self.bytes += bytes.len();
            self.shared.push_back(Arc::clone(bytes));
        }
    }

    /// Drops the buffers that have been sent to all replicas.
    pub(super) fn retire(&mut self) {
        while let Some(sent) = self.shared.pop_front_if(|bytes| Arc::strong_count(bytes) == 1) {
            self.bytes -= sent.len();
        }
    }

    /// Returns the memory used, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}
