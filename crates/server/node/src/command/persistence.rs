//! SAVE, BGSAVE, BGREWRITEAOF and SHUTDOWN.

use crate::flows::ExitTiming;
use crate::node::Node;
use crate::persistence::aof::RewriteStatus;
use crate::request::RequestContext;
use crate::shutdown::{SHUTDOWN_FAILED, ShutdownOptions};
use machine::{Level, Now, Out};
use session::{Awaited, Session};
use wire::reply::Reply;

impl Node {
    /// BGSAVE. Inside a transaction it starts at the end of the event-loop iteration.
    pub(super) fn bgsave(
        &mut self,
        words: &[&[u8]],
        session: &Session,
        now: Now,
        out: &mut Out,
        reply: &mut Reply<'_>,
    ) {
        let schedule = match words {
            [] => false,
            [word] if word.eq_ignore_ascii_case(b"schedule") => true,
            [word] if word.eq_ignore_ascii_case(b"cancel") => return self.cancel_save(out, reply),
            _ => return reply.error("ERR syntax error"),
        };
        let inside = session.transaction.running.is_some();
        if !self.snapshot.is_running() && !inside {
            self.start_save(now, out);
            return reply.simple("Background saving started");
        }
        if self.snapshot.is_base() && !schedule && !inside {
            return reply.error(
                "ERR Another child process is active (AOF?): can't BGSAVE right now. Use BGSAVE \
                 SCHEDULE in order to schedule a BGSAVE whenever possible.",
            );
        }
        if self.snapshot.is_running() && !schedule && !inside {
            return reply.error("ERR Background save already in progress");
        }
        self.files.schedule();
        reply.simple("Background saving scheduled");
    }

    /// BGSAVE CANCEL. A shutdown's final save and a safety copy are not the operator's to cancel.
    fn cancel_save(&mut self, out: &mut Out, reply: &mut Reply<'_>) {
        if self.snapshot.is_save() && !self.rescue.is_running() && !self.shutdown.is_saving() {
            let text = "Background saving will be aborted due to user request";
            out.log(Level::Notice, format_args!("{text}"));
            self.abort_save(out);
            self.replica_links.drop_awaiting_file(out);
            reply.simple("Background saving cancelled");
        } else if self.files.unschedule() {
            reply.simple("Scheduled background saving cancelled");
        } else {
            reply.error("ERR Background saving is currently not in progress or scheduled");
        }
    }

    /// BGREWRITEAOF. It starts at the end of the event-loop iteration, or after a running snapshot.
    pub(super) fn bgrewriteaof(&mut self, session: &Session, now: Now, reply: &mut Reply<'_>) {
        if self.rewrite_progress(now) == RewriteStatus::Running {
            let text = "ERR Background append only file rewriting already in progress";
            return reply.error(text);
        }
        self.files.aof_mut().schedule_rewrite();
        let waits = self.snapshot.is_running() || session.transaction.running.is_some();
        reply.simple(if waits {
            "Background append only file rewriting scheduled"
        } else {
            "Background append only file rewriting started"
        });
    }

    /// SAVE. It blocks only the calling client.
    pub(super) fn save(
        &mut self,
        session: &mut Session,
        now: Now,
        out: &mut Out,
        reply: &mut Reply<'_>,
    ) {
        if self.snapshot.is_running() {
            return reply.error("ERR Background save already in progress");
        }
        self.start_save(now, out);
        session.waiting.begin(Awaited::Save);
        self.files.wait(session.conn);
    }

    /// SHUTDOWN. On success there is no reply.
    pub(super) fn shutdown(
        &mut self,
        words: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        if let [word] = words
            && word.eq_ignore_ascii_case(b"abort")
        {
            let aborted = self.abort_shutdown(cx.out);
            let mut reply = Reply::new(cx.buffer, session.protocol);
            return if aborted { reply.ok() } else { reply.error("ERR No shutdown in progress.") };
        }
        let Some(exit) = ShutdownOptions::parse(words) else {
            return Reply::new(cx.buffer, session.protocol).error("ERR syntax error");
        };
        if exit.failover && self.clustering.is_none() {
            let why = "ERR SHUTDOWN FAILOVER is only supported in cluster mode.";
            return Reply::new(cx.buffer, session.protocol).error(why);
        }
        if self.scripting.is_slow() && exit.save != Some(false) {
            let busy = self.busy_error();
            return Reply::new(cx.buffer, session.protocol).error(busy);
        }
        match self.shut_down(exit, cx.now, cx.out) {
            ExitTiming::Now => session.closing = true,
            ExitTiming::Never => cx.buffer.extend_from_slice(SHUTDOWN_FAILED),
            ExitTiming::Later => {
                session.waiting.begin(Awaited::Save);
                self.shutdown.wait(session.conn);
            }
        }
    }
}
