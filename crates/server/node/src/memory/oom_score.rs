//! `oom-score-adj`: sets the process's priority for the kernel's OOM killer.
//!
//! The score is a file in `/proc`. `relative` adds to its original value and `no` restores that.
//! The score depends on the role, so that replicas can be killed first.

use crate::file_owner::{FileIds, FileOwner};
use config::{Change, Config};
use machine::{ConnId, FileError, FileOp, FileOutput, Level, OpenMode, Out, Ticket};
use std::collections::VecDeque;
use std::sync::Arc;

const PATH: &str = "/proc/self/oom_score_adj";
/// The file holds a number of at most five characters.
const LEN: usize = 64;
/// The kernel's limit on the absolute value.
const MAX_SCORE: i64 = 1000;

/// The original score and the pending updates.
#[derive(Default)]
pub(crate) struct OomScore {
    /// The score before this process changed it.
    base: Option<i64>,
    step: Option<Step>,
    requests: VecDeque<ScoreRequest>,
}

/// A pending update, for a client's CONFIG SET or for the current configuration.
struct ScoreRequest {
    conn: Option<ConnId>,
    changes: Vec<Change>,
}

/// The result of an update.
pub(crate) struct ScoreResult {
    /// The client to reply to.
    pub(crate) conn: Option<ConnId>,
    pub(crate) changes: Vec<Change>,
    pub(crate) done: bool,
}

/// A read or write of the score file in progress: open, access and close are submitted together.
struct Step {
    request: ScoreRequest,
    reads: bool,
    /// It restores the original score.
    last: bool,
    opening: Ticket,
    using: Ticket,
    failed: Option<String>,
}

impl ScoreRequest {
    fn into_result(self, done: bool) -> ScoreResult {
        ScoreResult { conn: self.conn, changes: self.changes, done }
    }
}

impl OomScore {
    /// Schedules an update after a configuration or role change.
    pub(crate) fn refresh(&mut self, config: &Config) {
        if config.process.system.oom.mode != "no" || !self.is_idle() {
            self.requests.push_back(ScoreRequest { conn: None, changes: Vec::new() });
        }
    }

    /// Queues a CONFIG SET that takes effect once the score has been written.
    pub(crate) fn request_change(&mut self, conn: ConnId, changes: Vec<Change>) {
        self.requests.push_back(ScoreRequest { conn: Some(conn), changes });
    }

    /// Whether `config` requires a different score than `old`.
    pub(crate) fn is_wanted(&self, config: &Config, old: &Config) -> bool {
        let rule = &config.process.system.oom;
        *rule != old.process.system.oom && !(rule.mode == "no" && self.is_idle())
    }

    fn is_idle(&self) -> bool {
        self.base.is_none() && self.step.is_none() && self.requests.is_empty()
    }

    /// Starts the next update, if none is running. Returns its result if it needs no I/O.
    pub(crate) fn advance(
        &mut self,
        config: &Config,
        replica: bool,
        ids: &mut FileIds,
        out: &mut Out,
    ) -> Option<ScoreResult> {
        if self.step.is_some() {
            return None;
        }
        let wish = self.requests.pop_front()?;
        let rule = config.with(&wish.changes).process.system.oom;
        let score = match (rule.mode.as_str(), self.base) {
            ("no", None) => return Some(wish.into_result(true)),
            (_, None) => None,
            ("no", base) => base,
            ("absolute", _) => Some(rule.of(replica)),
            (_, Some(base)) => Some(base.saturating_add(rule.of(replica))),
        };
        let file = ids.next();
        let (mode, operation) = match score {
            None => (OpenMode::Read, FileOp::Read { file, len: LEN }),
            Some(score) => {
                let text = format!("{}\n", score.clamp(-MAX_SCORE, MAX_SCORE));
                let data: Arc<[u8]> = Arc::from(text.as_bytes());
                (OpenMode::Append, FileOp::Append { file, range: 0..data.len(), data })
            }
        };
        let opening =
            FileOwner::OomScore.submit(FileOp::Open { file, path: String::from(PATH), mode }, out);
        let using = FileOwner::OomScore.submit(operation, out);
        FileOwner::OomScore.submit(FileOp::Close { file }, out);
        let (reads, last) = (score.is_none(), rule.mode == "no");
        self.step = Some(Step { request: wish, reads, last, opening, using, failed: None });
        None
    }

    /// Handles a completed file operation, if it is on the score file.
    pub(crate) fn step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        out: &mut Out,
    ) -> Option<ScoreResult> {
        let step = self.step.as_mut()?;
        if ticket == step.opening
            && let Err(error) = result
        {
            step.failed = Some(error.text.clone());
        }
        let step = self.step.take_if(|step| step.using == ticket)?;
        let failed = step.failed.or_else(|| result.as_ref().err().map(|error| error.text.clone()));
        match (failed, result) {
            (None, Ok(FileOutput::Bytes(bytes))) if step.reads => {
                let text = String::from_utf8_lossy(bytes);
                self.base = Some(text.trim().parse().unwrap_or(0));
                // The original score is known now, so retry the update.
                self.requests.push_front(step.request);
                None
            }
            (None, _) => {
                self.base = self.base.filter(|_| !step.last);
                Some(step.request.into_result(true))
            }
            (Some(why), _) => {
                let what = if step.reads { "read" } else { "write" };
                out.log(Level::Warning, format_args!("Unable to {what} oom_score_adj: {why}"));
                Some(step.request.into_result(false))
            }
        }
    }

    /// Detaches a closed connection. Its configuration change still takes effect.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        let under_way = self.step.iter_mut().map(|step| &mut step.request);
        for request in
            under_way.chain(&mut self.requests).filter(|request| request.conn == Some(conn))
        {
            request.conn = Some(ConnId(u32::MAX));
        }
    }
}
