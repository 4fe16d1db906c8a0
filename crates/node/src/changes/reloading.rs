//! DEBUG LOADAOF: replaces the dataset with the contents of the AOF, so that tests can compare
//! them.

use crate::files::Source;
use crate::node::Node;
use front::{Awaited, Session};
use machine::{ConnId, Level, Now, Out};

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
        self.give_up_save(out);
        self.data.clear();
        self.tell_replaced();
        // The replayed commands are already in the replication stream.
        self.data.effects.record(false);
        if let Some((conn, _)) = self.files.take_reloading() {
            self.files.reload(conn, self.stream.followed_db());
        }
        self.stream.follow_db(0);
        let parts = self.files.aof().parts(&self.config.aof);
        let source = Source::Log { lenient: self.config.aof.load_truncated };
        self.load_files(parts, source, now, out);
    }

    /// Completes the reload and replies to the client.
    pub(super) fn reloaded(&mut self, (conn, db): (ConnId, u32), out: &mut Out) {
        self.stream.follow_db(db);
        self.data.effects.record(self.stream.is_kept() && !self.following.is_on());
        out.log(Level::Notice, format_args!("Append Only File loaded by DEBUG LOADAOF"));
        self.sessions.answer_late(conn, Awaited::Save, b"+OK\r\n", out);
    }
}
