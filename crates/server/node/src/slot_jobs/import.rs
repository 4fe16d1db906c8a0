//! The target's running job: the state of the copy, and its acknowledgements.

use super::link_command;
use crate::replica::StreamDecoder;
use cluster::markers::Job;
use machine::{Action, ConnId, Instant, Out, Span};
use std::collections::VecDeque;
use std::sync::Arc;
use wire::number::parse_u64;

/// A link that has nothing to acknowledge repeats its last offset this often.
const KEEPALIVE: Span = Span::millis(500);

/// The request with which a source opens a link.
pub(crate) struct Offer {
    pub(crate) job: Job,
    /// The source has written GIVE, so the slots are not served until the target has them.
    pub(crate) is_given: bool,
    /// The memory that the slots take on the source, in bytes.
    pub(crate) size: u64,
    /// The source is in lossless mode, so the target must be.
    pub(crate) is_lossless: bool,
    /// The target is to delete any keys that it has in the slots.
    pub(crate) replaces: bool,
}

impl Offer {
    /// The whole request.
    pub(crate) fn words(&self) -> Vec<String> {
        let kind = if self.is_given { "RESUME" } else { "OFFER" };
        let (job, size) = (self.job.to_string(), self.size.to_string());
        let options = [self.is_lossless.then_some("LOSSLESS"), self.replaces.then_some("REPLACE")];
        let words = ["CLUSTER", "SYNCSLOTS", kind, &job, &size].into_iter();
        words.chain(options.into_iter().flatten()).map(String::from).collect()
    }

    /// Parses the arguments after `CLUSTER SYNCSLOTS`.
    pub(crate) fn parse(words: &[&[u8]]) -> Option<Offer> {
        let [kind @ (b"OFFER" | b"RESUME"), job, size, options @ ..] = words else { return None };
        let job = Job::parse(str::from_utf8(job).ok()?)?;
        let (is_lossless, replaces) =
            (options.contains(&&b"LOSSLESS"[..]), options.contains(&&b"REPLACE"[..]));
        Some(Offer {
            job,
            is_given: *kind == b"RESUME",
            size: parse_u64(size)?,
            is_lossless,
            replaces,
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Copying,
    /// Every key has arrived, up to this replication offset.
    Copied(u64),
    /// The source has been told that the cutover may begin.
    Ready,
    /// The copy has been read up to GIVE.
    Complete,
    /// GIVE is committed, so TAKE is due.
    Granted,
}

/// The job that this node is receiving.
pub(crate) struct SlotImport {
    job: Job,
    is_given: bool,
    stage: Stage,
    /// [`MigrationState::flushes`](store::keyspace::MigrationState::flushes) at the start.
    flushes: u64,
    link: Option<Link>,
    began: Instant,
    heard: Instant,
    /// The database that the link has selected.
    db: u32,
    /// The source code of the source's function libraries, if it has sent them.
    libraries: Option<Vec<Vec<u8>>>,
    /// The commands that define the source's search indexes. It sends nothing if it has none.
    indexes: Vec<Vec<u8>>,
    has_new_indexes: bool,
}

/// The source's connection.
struct Link {
    conn: ConnId,
    decoder: StreamDecoder,
    /// Bytes that have been applied, that a commit covers, and that were acknowledged.
    received: u64,
    covered: u64,
    acknowledged: u64,
    /// The pending commits, with the bytes that each covers.
    commits: VecDeque<(u64, u64)>,
    replied: Instant,
    /// Its input is not being read.
    is_stalled: bool,
}

impl SlotImport {
    pub(crate) fn db(&self) -> u32 {
        self.db
    }

    pub(crate) fn select(&mut self, db: u32) {
        self.db = db;
    }

    pub(crate) fn new(offer: Offer, flushes: u64, now: Instant) -> Self {
        let Offer { job, is_given, .. } = offer;
        let stage = Stage::Copying;
        SlotImport {
            job,
            is_given,
            stage,
            flushes,
            link: None,
            began: now,
            heard: now,
            db: 0,
            libraries: None,
            indexes: Vec::new(),
            has_new_indexes: false,
        }
    }

    pub(crate) fn age(&self, now: Instant) -> Span {
        now.since(self.began)
    }

    pub(crate) fn job(&self) -> &Job {
        &self.job
    }

    pub(crate) fn libraries(&self) -> Option<&[Vec<u8>]> {
        self.libraries.as_deref()
    }

    pub(crate) fn indexes(&self) -> &[Vec<u8>] {
        &self.indexes
    }

    /// The same, if the source has sent them since the last call.
    pub(crate) fn take_new_indexes(&mut self) -> Option<Vec<Vec<u8>>> {
        std::mem::take(&mut self.has_new_indexes).then(|| self.indexes.clone())
    }

    pub(crate) fn is_complete(&self) -> bool {
        matches!(self.stage, Stage::Complete | Stage::Granted)
    }

    pub(crate) fn is_granted(&self) -> bool {
        self.stage == Stage::Granted
    }

    /// Whether the source has stopped serving the slots.
    pub(crate) fn is_given(&self) -> bool {
        self.is_given || self.is_complete()
    }

    /// The `state` in CLUSTER GETSLOTMIGRATIONS.
    pub(crate) fn state(&self) -> &'static str {
        match self.stage {
            Stage::Copying => "receiving-snapshot",
            Stage::Copied(_) | Stage::Ready => "waiting-for-paused",
            Stage::Complete | Stage::Granted => "failover-requested",
        }
    }

    /// Returns why the copy is of no more use, if so. A complete one may outlive its link, because
    /// the source's successor can confirm it.
    pub(crate) fn check(
        &self,
        flushes: u64,
        timeout: Span,
        now: Instant,
    ) -> Result<(), &'static str> {
        let is_stalled = self.link.as_ref().is_some_and(|link| link.is_stalled);
        if flushes != self.flushes {
            Err("ERR Data was flushed")
        } else if self.link.is_none() && !self.is_complete() {
            Err("ERR The source closed the connection")
        } else if now.since(self.heard) > timeout && !is_stalled {
            Err("ERR The source does not respond")
        } else {
            Ok(())
        }
    }

    /// Applies the arguments of a `CLUSTER SYNCSLOTS` on the link. `offset` is this node's
    /// replication offset. Returns whether they are valid.
    pub(crate) fn on_control(&mut self, words: &[&[u8]], offset: u64) -> bool {
        self.stage = match (self.stage, words) {
            (stage, [link_command::ACK]) => stage,
            (stage, [link_command::LIBRARIES, dump]) => {
                let Ok(texts) = store::rdb::payload::functions(dump) else { return false };
                self.libraries = Some(texts);
                stage
            }
            (stage, [link_command::INDEXES, commands @ ..]) => {
                self.indexes = commands.iter().map(|command| command.to_vec()).collect();
                self.has_new_indexes = true;
                stage
            }
            (Stage::Copying, [link_command::COPIED]) => Stage::Copied(offset),
            (Stage::Copied(_) | Stage::Ready, [link_command::LAST]) => Stage::Complete,
            (Stage::Complete, [link_command::GIVEN, epoch]) => {
                let Some(epoch) = parse_u64(epoch) else { return false };
                self.job.epoch = epoch;
                Stage::Granted
            }
            _ => return false,
        };
        true
    }

    /// The replication offset that must be on disk before [`SlotImport::report_ready`].
    pub(crate) fn copied_at(&self) -> Option<u64> {
        if let Stage::Copied(offset) = self.stage { Some(offset) } else { None }
    }

    pub(crate) fn report_ready(&mut self, out: &mut Out) {
        self.stage = Stage::Ready;
        if let Some(link) = &self.link {
            out.queue(link.conn, b"+READY\r\n");
        }
    }
}

/// The link.
impl SlotImport {
    pub(crate) fn attach(&mut self, conn: ConnId, now: Instant) {
        self.heard = now;
        self.link = Some(Link {
            conn,
            decoder: StreamDecoder::default(),
            received: 0,
            covered: 0,
            acknowledged: 0,
            commits: VecDeque::new(),
            replied: now,
            is_stalled: false,
        });
    }

    /// Sends a last reply line. The source closes the connection, since a close with unread input
    /// could discard the line.
    pub(crate) fn detach(&mut self, line: &str, out: &mut Out) {
        self.resume(Instant(0), out);
        if let Some(link) = self.link.take() {
            out.queue(link.conn, format!("{line}\r\n").as_bytes());
        }
    }

    /// A client has disconnected.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.link.take_if(|link| link.conn == conn);
    }

    pub(crate) fn is_link(&self, conn: ConnId) -> bool {
        self.link.as_ref().is_some_and(|link| link.conn == conn)
    }

    pub(crate) fn stall(&mut self, out: &mut Out) {
        if let Some(link) = &mut self.link {
            link.is_stalled = true;
            out.act(Action::PauseReads { conn: link.conn });
        }
    }

    pub(crate) fn resume(&mut self, now: Instant, out: &mut Out) {
        if let Some(link) = self.link.as_mut().filter(|link| link.is_stalled) {
            (link.is_stalled, self.heard) = (false, self.heard.max(now));
            out.act(Action::ResumeReads { conn: link.conn });
        }
    }

    /// Lends the decoder, until [`SlotImport::applied`].
    pub(crate) fn take_decoder(&mut self) -> StreamDecoder {
        self.link.as_mut().map(|link| std::mem::take(&mut link.decoder)).unwrap_or_default()
    }

    pub(crate) fn applied(&mut self, decoder: StreamDecoder, bytes: usize, now: Instant) {
        self.heard = now;
        if let Some(link) = &mut self.link {
            (link.decoder, link.received) = (decoder, link.received + bytes as u64);
        }
    }

    /// Supplies a large argument.
    pub(crate) fn body(&mut self, body: Arc<[u8]>) {
        if let Some(link) = &mut self.link {
            link.received += body.len() as u64;
            link.decoder.assemble(body);
        }
    }

    /// Has new input covered by the commit that `request` returns.
    pub(crate) fn cover(&mut self, request: impl FnOnce() -> u64) {
        if let Some(link) = self.link.as_mut().filter(|link| link.covered < link.received) {
            link.covered = link.received;
            link.commits.push_back((request(), link.received));
        }
    }

    /// Acknowledges the input whose commits have ended, as far as `is_ended` says.
    pub(crate) fn acknowledge(
        &mut self,
        is_ended: impl Fn(u64) -> bool,
        now: Instant,
        out: &mut Out,
    ) {
        let Some(link) = &mut self.link else { return };
        let before = link.acknowledged;
        while let Some((_, bytes)) = link.commits.pop_front_if(|(commit, _)| is_ended(*commit)) {
            link.acknowledged = bytes;
        }
        if link.acknowledged > before || now.since(link.replied) >= KEEPALIVE {
            link.replied = now;
            out.queue(link.conn, format!(":{}\r\n", link.acknowledged).as_bytes());
        }
    }
}
