//! Batches consecutive replies to the same client.

use machine::{ConnId, Out};

/// Holds the output buffer of the current client. Nothing else may write to it until the flush.
#[derive(Default)]
pub(super) struct ReplyWriter {
    conn: Option<ConnId>,
    buffer: Vec<u8>,
    before: usize,
}

impl ReplyWriter {
    /// Returns the client's output buffer, flushing the previous client's.
    #[inline]
    pub(super) fn buffer_for(&mut self, conn: ConnId, out: &mut Out) -> &mut Vec<u8> {
        if self.conn != Some(conn) {
            self.flush(out);
            self.buffer = out.take_reply(conn);
            self.before = self.buffer.len();
            self.conn = Some(conn);
        }
        &mut self.buffer
    }

    /// Hands the buffer back to be sent.
    #[inline]
    pub(super) fn flush(&mut self, out: &mut Out) {
        if let Some(conn) = self.conn.take() {
            out.put_reply(conn, std::mem::take(&mut self.buffer), self.before);
        }
    }
}
