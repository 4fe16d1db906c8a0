//! DEBUG LOADAOF: the append-only file takes the place of the data that it was written from, so
//! that a test can compare them.

use crate::files::Source;
use crate::node::Node;
use front::{Awaited, Session};
use machine::{ConnId, Level, Now, Out};

impl Node {
    /// A client asks for it; whether there is a file.
    pub(crate) fn load_aof(&mut self, session: &mut Session) -> bool {
        let known = !self.files.aof().parts(&self.config.aof).is_empty();
        if known {
            session.waiting.begin(Awaited::Save);
            self.files.reload(session.conn, 0);
        }
        known
    }

    /// The file has all that was written, and nothing is written any more.
    #[cold]
    pub(super) fn begin_reload(&mut self, now: Now, out: &mut Out) {
        self.give_up_save(out);
        self.data.clear();
        self.tell_replaced();
        // What is repeated is in the stream already.
        self.data.effects.record(false);
        if let Some((conn, _)) = self.files.take_reloading() {
            self.files.reload(conn, self.stream.followed_db());
        }
        self.stream.follow_db(0);
        let parts = self.files.aof().parts(&self.config.aof);
        let source = Source::Log { lenient: self.config.aof.load_truncated };
        self.load_files(parts, source, now, out);
    }

    /// All of it is there.
    pub(super) fn reloaded(&mut self, (conn, db): (ConnId, u32), out: &mut Out) {
        self.stream.follow_db(db);
        self.data.effects.record(self.stream.is_kept() && !self.following.is_on());
        out.log(Level::Notice, format_args!("Append Only File loaded by DEBUG LOADAOF"));
        self.sessions.answer_late(conn, Awaited::Save, b"+OK\r\n", out);
    }
}
