//! DEBUG LOADAOF: replaces the dataset with the contents of the AOF, so that tests can compare
//! them.

use crate::node::Node;
use crate::persistence::LoadSource;
use authority::discard::Proof;
use machine::{ConnId, Level, Now, Out};
use session::{Awaited, Session};

impl Node {
    /// Schedules a reload for this client. Returns whether there is an AOF.
    pub(crate) fn load_aof(&mut self, session: &mut Session) -> bool {
        let known = !self.files.aof().parts(&self.config.aof).is_empty();
        if known {
            session.waiting.begin(Awaited::Save);
            self.files.reload(session.conn, 0);
        }
        known
    }

    /// Starts the reload, once all pending AOF writes have completed.
    #[cold]
    pub(super) fn begin_reload(&mut self, now: Now, out: &mut Out) {
        self.abort_save(out);
        self.data.clear(&Proof::by_command());
        self.notify_dataset_replaced();
        // The replayed commands are already in the replication stream.
        self.data.effects.record(false);
        if let Some((conn, _)) = self.files.take_reloading() {
            self.files.reload(conn, self.stream.applied_db());
        }
        self.stream.set_applied_db(0);
        let parts = self.files.aof().parts(&self.config.aof);
        let source = LoadSource::Aof { lenient: self.config.aof.load_truncated };
        self.load_files(parts, source, now, out);
    }

    /// Completes the reload and replies to the client.
    pub(super) fn reloaded(&mut self, (conn, db): (ConnId, u32), out: &mut Out) {
        self.stream.set_applied_db(db);
        self.data.effects.record(self.stream.has_backlog() && self.role.is_primary());
        out.log(Level::Notice, format_args!("Append Only File loaded by DEBUG LOADAOF"));
        self.sessions.reply_deferred(conn, Awaited::Save, b"+OK\r\n", out);
    }
}
