//! The Sentinel's role as a witness for shards in lossless mode.

use crate::acl::submit;
use crate::clients::RequestContext;
use crate::sentinel::{Sentinel, ServerConfig};
use lossless::WitnessService;
use machine::{FileError, FileId, FileOutput, Now, Out, Rng, Ticket};
use session::{Awaited, Session};
use std::path::Path;

/// The ID under which the witness's file is open. The event history has 2.
const FILE: FileId = FileId(3);

/// Creates the witness, whose file is in the directory of the event history.
pub(crate) fn new_witness(config: &ServerConfig, seed: u64) -> WitnessService {
    let history = Path::new(config.history_path.as_deref().unwrap_or_default());
    let path = history.with_file_name(WitnessService::file_name(config.port));
    WitnessService::new(path.display().to_string(), FILE, submit, Rng::new(!seed).next_u64())
}

impl Sentinel {
    /// REPLCONF WITNESS.
    pub(crate) fn witness_request(
        &mut self,
        args: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        match self.state.witness.request(
            (session.conn, lossless::Access::Full),
            args,
            cx.now.mono,
            cx.out,
        ) {
            Some(reply) => cx.buffer.extend_from_slice(reply.as_bytes()),
            None => session.waiting.begin(Awaited::WitnessFile),
        }
    }

    /// Sends the replies that have waited for this file operation.
    pub(crate) fn witness_file_done(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        now: Now,
        out: &mut Out,
    ) {
        for (conn, reply) in self.state.witness.file_done(ticket, result, now, out) {
            self.sessions.reply_deferred(conn, Awaited::WitnessFile, reply.as_bytes(), out);
        }
    }
}
