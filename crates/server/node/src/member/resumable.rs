//! The requests of a resumable connection: they are counted, their replies are logged, and an error
//! that a failover causes closes the connection instead. See docs/internals/exactly-once.md.

use crate::node::Node;
use crate::reply_table::Record;
use crate::request::{CommandRejection, RequestContext};
use lossless::Tenure;
use machine::{Instant, Now, Splice};
use session::{Awaited, ReplyRecorder, Session, gate};
use std::borrow::Cow;
use wire::command::{self, Command, CommandId};
use wire::number::parse_u64;
use wire::reply::Reply;
use wire::resumable::{Frame, Notice, UNKNOWN_OUTCOME, is_plain_read};

const NO_LOG: &str = "ERR Only a resumable connection to a lossless primary has a reply log";
/// A cluster's proxy asks again after this error, here or at the next primary.
const NOT_SERVING: &str = "CLUSTERDOWN The cluster is down";

/// What has become of a request of a resumable connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// It has had an effect, has a reply that stands, or goes on.
    Accepted,
    /// Admission has rejected it, or a write of its script, before it had any effect. So the proxy
    /// may send it again.
    Unavailable,
}

impl Outcome {
    #[inline]
    fn take(session: &mut Session, has_written: bool) -> Self {
        let resumable = session.resumable.as_mut();
        let was_unavailable = resumable.is_some_and(|own| std::mem::take(&mut own.was_unavailable));
        if was_unavailable && !has_written && !session.waiting.is_for(Awaited::Script) {
            Outcome::Unavailable
        } else {
            Outcome::Accepted
        }
    }
}

/// Requests.
impl Node {
    /// Counts a request that has arrived. Returns false for a notice, which it applies.
    #[inline]
    pub(crate) fn count_request(
        &mut self,
        session: &mut Session,
        args: &[&[u8]],
        cx: &mut RequestContext<'_>,
    ) -> bool {
        let now = cx.now;
        match (Notice::parse(args), session.recorder()) {
            (None, recorder) => {
                if let Some(recorder) = recorder {
                    recorder.begin_request();
                }
                return true;
            }
            (Some(Notice::BreakWatch), _) => session.transaction.is_watch_broken = true,
            (Some(Notice::Received(request)), Some(recorder)) => recorder.on_received(request),
            (Some(Notice::LogReads(is_on)), Some(recorder)) => recorder.logs_reads = is_on,
            (Some(Notice::EndLog), _) => self.end_reply_log(session, now.mono),
            (Some(Notice::Leave), _) => {
                self.end_reply_log(session, now.mono);
                session.resumable = None;
            }
            (Some(Notice::FrameMessages), _) => {
                session.resumable.get_or_insert_default().wants_frames = true;
            }
            (Some(Notice::CatchUp(position)), _) => self.catch_up(position, session, cx),
            (Some(_), None) => {}
        }
        false
    }

    /// Lets `run` execute a client's request, or the rest of it, whose reply begins at `start`.
    #[inline]
    pub(crate) fn run_logged(
        &mut self,
        (spec, start): (Option<&Command>, usize),
        session: &mut Session,
        cx: &mut RequestContext<'_>,
        run: impl FnOnce(&mut Self, &mut Session, &mut RequestContext<'_>),
    ) {
        if session.resumable.is_none() {
            return run(self, session, cx);
        }
        // The proxy has not learnt of the new primary yet, and its client expects current data.
        let uses_data = |spec: &Command| self.specs[spec.id as usize].demands & gate::DATA != 0;
        if self.role.is_replica() && self.hides_failovers() && spec.is_some_and(uses_data) {
            return retire(session);
        }
        let outer =
            self.stream.begin_request(session.recorder().is_some() && self.role.is_primary());
        run(self, session, cx);
        let has_written = self.stream.end_request(outer);
        if Outcome::take(session, has_written) == Outcome::Unavailable
            && self.expects_to_be_available(cx.now)
        {
            self.discard_reply(start, cx);
            return retire(session);
        }
        let reply = |max_len| whole_reply(cx.buffer, start, &self.data.splices, max_len);
        record(spec, session, has_written, reply);
    }

    /// Whether the proxies expect a closed connection instead of the errors of a failover. A
    /// cluster's proxy retries after errors, and its clients share their connections.
    #[inline]
    pub(super) fn hides_failovers(&self) -> bool {
        self.clustering.is_none() && self.is_member()
    }

    /// Whether a rejected request is likely to succeed soon, here or on the next primary.
    #[cold]
    fn expects_to_be_available(&self, now: Now) -> bool {
        self.clustering.is_none()
            && self.rejects_data_commands(now)
            && self.member.get().retirements.expects_failover(now.mono)
            && !self.config.clients.standby
    }

    pub(crate) fn rejects_data_commands(&self, now: Now) -> bool {
        self.active_gates & (gate::WRITE | gate::DATA | gate::LOADED) != 0
            || self.member.get().held.is_stuck()
            || !self.has_current_users(now)
    }

    /// Moves the replies that have to be replicated with a client's writes to the table.
    #[inline]
    pub(crate) fn flush_reply_log(&mut self, session: &mut Session) {
        if let Some(recorder) = session.recorder() {
            let (id, now) = (recorder.id, self.turn_began);
            recorder.flush(|received, run| {
                self.member
                    .get_mut()
                    .reply_table
                    .record(Record::Replies { id, received, run }, now);
            });
        }
    }

    /// A session has authenticated. A cluster's proxy repeats AUTH to test a client's password.
    pub(super) fn end_log_of_other_user(&mut self, session: &mut Session, now: Instant) {
        let Some(id) = session.recorder().map(|recorder| recorder.id) else { return };
        if self.clustering.is_none()
            || !self.member.get().reply_table.is_open(id, session.user().name())
        {
            self.end_reply_log(session, now);
        }
    }

    /// Discards a connection's log, because the proxy has no use for it or the user has changed.
    fn end_reply_log(&mut self, session: &mut Session, now: Instant) {
        if let Some(recorder) = session.resumable.as_mut().and_then(|own| own.recorder.take()) {
            self.member.get_mut().reply_table.record(Record::End { id: recorder.id }, now);
        }
    }
}

/// `DEPLOYMENT REPLIES OPEN | FETCH id received`.
impl Node {
    pub(super) fn reply_log_command(
        &mut self,
        words: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        if let Err(error) = self.run_reply_log_command(words, session, cx) {
            Reply::new(cx.buffer, session.protocol).error(error.report_to(session));
        }
    }

    fn run_reply_log_command(
        &mut self,
        words: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) -> Result<(), CommandRejection> {
        self.check_reply_log_gates(
            session,
            gate::AUTH | gate::LOADED | gate::DATA | gate::HEALTHY,
        )?;
        let is_cluster = self.clustering.is_some();
        if !self.is_member() || session.resumable.is_none() && !is_cluster {
            return Err(CommandRejection::Error(NO_LOG.into()));
        } else if is_cluster && self.member.is_enrolled() && !self.is_serving_primary() {
            return Err(CommandRejection::Error(NOT_SERVING.into()));
        } else if !is_cluster && !self.role.is_primary() {
            // The proxy is about to learn of the new primary.
            retire(session);
            return Ok(());
        } else if self.member.held().is_none() {
            return Err(CommandRejection::Error(NO_LOG.into()));
        }
        let numbers: Option<Vec<u64>> = words[1..].iter().map(|word| parse_u64(word)).collect();
        match (words[0].to_ascii_lowercase().as_slice(), numbers.as_deref()) {
            (b"open", Some([])) => self.open_reply_log(session, cx),
            (b"fetch", Some(&[id, received])) => self.fetch_replies(id, received, session, cx)?,
            _ => return Err(CommandRejection::Error("ERR syntax error".into())),
        }
        Ok(())
    }

    pub(super) fn is_serving_primary(&self) -> bool {
        self.role.is_primary() && self.member.is_serving()
    }

    fn check_reply_log_gates(&self, session: &Session, gates: u32) -> Result<(), CommandRejection> {
        self.check_gates(command::get(CommandId::DeploymentReplies), session, gates)
    }

    fn open_reply_log(&mut self, session: &mut Session, cx: &mut RequestContext<'_>) {
        self.end_reply_log(session, cx.now.mono);
        let id = self.random.number() >> 1;
        self.stream.begin_group();
        self.member
            .get_mut()
            .reply_table
            .record(Record::Open { id, user: session.user().name() }, cx.now.mono);
        let recorder = ReplyRecorder::new(id, self.clustering.is_some());
        session.resumable.get_or_insert_default().recorder = Some(recorder);
        // WAIT has to cover what the client has written on its earlier connections.
        session.written.offset = Some(self.stream.end());
        self.member.get_mut().held.await_commit(false, session);
        Reply::new(cx.buffer, session.protocol).integer(id as i64);
    }

    fn fetch_replies(
        &mut self,
        id: u64,
        received: u64,
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) -> Result<(), CommandRejection> {
        let user = session.user().name();
        if self.member.get().reply_table.is_open(id, user) {
            // Requests that are delayed on the old connection must not run after this answer.
            for old in self.sessions.iter_mut() {
                if old.recorder().is_some_and(|recorder| recorder.id == id) {
                    retire(old);
                    cx.out.close(old.conn);
                }
            }
        }
        let replies = self.member.get().reply_table.fetch(id, user, received);
        let replies = replies.ok_or_else(|| CommandRejection::Error(UNKNOWN_OUTCOME.into()))?;
        // The replies acknowledge writes. And a reserve may return with writes that this primary
        // lacks, until it has acknowledged one.
        let is_write = !replies.is_empty()
            || self.member.get().lossless.tenure().is_some_and(Tenure::has_reserve);
        self.check_reply_log_gates(session, if is_write { gate::WRITE } else { 0 })?;
        Reply::new(cx.buffer, session.protocol).bulk(replies);
        self.member.get_mut().held.await_commit(is_write, session);
        Ok(())
    }
}

/// Ends a connection. If it is resumable, its proxy continues the client on another one.
pub(super) fn retire(session: &mut Session) {
    session.closing = true;
    if let Some(resumable) = &mut session.resumable {
        resumable.is_retired = true;
    }
}

/// Gives a session's recorder what a request has replied. That is `None` if it is too long.
#[inline]
fn record<'r>(
    spec: Option<&Command>,
    session: &mut Session,
    has_written: bool,
    reply: impl FnOnce(usize) -> Option<Cow<'r, [u8]>>,
) {
    let (waiting, is_queueing) = (session.waiting, session.transaction.queue.is_some());
    let Some(recorder) = session.recorder() else { return };
    // A second run would return the next rows, and the client would miss these.
    let has_written = has_written
        || spec.is_some_and(|spec| spec.parent.unwrap_or(spec.id) == CommandId::FtCursor);
    if !has_written && !recorder.logs_reads && !is_queueing && spec.is_some_and(is_plain_read) {
        return;
    }
    // A log ends up in files, so it gets no reply that may have a password.
    let family = spec.map(|spec| spec.parent.unwrap_or(spec.id));
    let is_secret =
        recorder.omits_transaction || matches!(family, Some(CommandId::Config | CommandId::Acl));
    recorder.omits_transaction = is_secret && is_queueing;
    let reply = reply(recorder.max_reply_len(has_written));
    let reply = reply.as_deref().and_then(Frame::plain_reply);
    let is_pending = reply.is_some_and(<[u8]>::is_empty);
    let reply = reply.filter(|_| !is_secret);
    if waiting.is_for(Awaited::Script) {
        recorder.add_part(reply);
    } else if !is_pending {
        recorder.finish(reply, has_written);
    } else if has_written
        && !waiting.is_for(Awaited::Elements)
        && !waiting.is_for(Awaited::LongRead)
        && !waiting.is_for(Awaited::LongWrite)
    {
        // Those three have only expired a key, and are logged when they reply. Any other command
        // has had its effect, and replies later.
        recorder.finish(None, true);
    }
}

/// The reply at `start` with its large values, unless it is too long for a log.
#[inline]
fn whole_reply<'b>(
    buffer: &'b [u8],
    start: usize,
    splices: &[Splice],
    max_len: usize,
) -> Option<Cow<'b, [u8]>> {
    let splices = &splices[splices.partition_point(|splice| splice.at <= start)..];
    if splices.is_empty() {
        return buffer.get(start..).map(Cow::Borrowed);
    }
    let len = buffer.len() - start + splices.iter().map(|splice| splice.range.len()).sum::<usize>();
    let (mut reply, mut at) = ((len <= max_len).then(|| Vec::with_capacity(len))?, start);
    for splice in splices {
        reply.extend_from_slice(&buffer[at..splice.at]);
        reply.extend_from_slice(&splice.bytes[splice.range.clone()]);
        at = splice.at;
    }
    reply.extend_from_slice(&buffer[at..]);
    Some(Cow::Owned(reply))
}
