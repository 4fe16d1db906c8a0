//! The file operations of ACL LOAD and ACL SAVE, which run one at a time and in order.

use super::Acl;
use crate::session::{Awaited, Sessions};
use machine::{ConnId, FileError, FileId, FileOp, FileOutput, Level, OpenMode, Out, Ticket};
use std::collections::VecDeque;
use wire::reply::{Protocol, Reply};
use wire::text_file::{MAX_BYTES, TOO_LARGE};

const SAVE_FAILED: &str = "There was an error trying to save the ACLs. Please check the server \
    logs for more information";

/// Submits a file operation so that its completion reaches [`FileQueue::file_done`].
type Submit = fn(FileOp, &mut Out) -> Ticket;

/// An operation on `aclfile`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileRequest {
    /// ACL LOAD.
    Load,
    /// ACL SAVE.
    Save,
}

enum Stage {
    Queued,
    Opening(Ticket),
    /// With the number of bytes requested, which is more than the file should have.
    Reading(Ticket, usize),
    Writing(Ticket),
    /// The bytes that were read, or the error's cause.
    Done(Result<Vec<u8>, String>),
}

struct Job {
    request: FileRequest,
    /// The client that waits for [`Awaited::Rewrite`], if any.
    conn: Option<ConnId>,
    file: FileId,
    stage: Stage,
}

/// The pending operations on `aclfile`.
pub struct FileQueue {
    jobs: VecDeque<Job>,
    submit: Submit,
}

impl FileQueue {
    pub(super) fn new(submit: Submit) -> Self {
        FileQueue { jobs: VecDeque::new(), submit }
    }

    /// Whether there is nothing to [advance](FileQueue::advance).
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    /// Queues an operation, which may use the ID `file`.
    pub fn push(&mut self, request: FileRequest, conn: Option<ConnId>, file: FileId) {
        let is_same = |last: &Job| last.request == request && matches!(last.stage, Stage::Queued);
        if conn.is_some() || !self.jobs.back().is_some_and(is_same) {
            self.jobs.push_back(Job { request, conn, file, stage: Stage::Queued });
        }
    }

    /// Forgets a closed connection, whose ID may be reused.
    pub fn forget(&mut self, conn: ConnId) {
        for job in &mut self.jobs {
            job.conn.take_if(|own| *own == conn);
        }
    }

    /// Handles the completion of a file operation. Another owner's is ignored.
    pub fn file_done(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        out: &mut Out,
    ) {
        let Some(Job { file, stage, .. }) = self.jobs.front_mut() else { return };
        let file = *file;
        match *stage {
            Stage::Opening(own) | Stage::Writing(own) if own == ticket => {}
            Stage::Reading(own, _) if own == ticket => {
                (self.submit)(FileOp::Close { file }, out);
            }
            _ => return,
        }
        *stage = match (&*stage, result) {
            (_, Err(error)) => Stage::Done(Err(error.text.clone())),
            (_, Ok(FileOutput::Opened { len })) if *len > MAX_BYTES => {
                (self.submit)(FileOp::Close { file }, out);
                Stage::Done(Err(TOO_LARGE.into()))
            }
            (_, Ok(FileOutput::Opened { len })) => {
                let len = *len as usize + 1;
                Stage::Reading((self.submit)(FileOp::Read { file, len }, out), len)
            }
            // A truncated line could lack the rule that restricts its user.
            (Stage::Reading(_, len), Ok(FileOutput::Bytes(bytes))) if bytes.len() >= *len => {
                Stage::Done(Err("the file is being written".into()))
            }
            (_, Ok(FileOutput::Bytes(bytes))) => Stage::Done(Ok(bytes.clone())),
            (Stage::Writing(_), Ok(_)) => Stage::Done(Ok(Vec::new())),
            (_, Ok(_)) => Stage::Done(Err("unreadable".into())),
        };
    }

    /// Whether [`FileQueue::advance`] has something to do.
    #[inline]
    pub fn is_due(&self) -> bool {
        self.jobs.front().is_some_and(|job| matches!(job.stage, Stage::Queued | Stage::Done(_)))
    }

    /// Completes a finished operation, which may replace the users, and starts the next.
    pub fn advance(&mut self, acl: &mut Acl, out: &mut Out) -> Option<Completion> {
        let mut completion = None;
        if let Some(Job { request, conn, stage: Stage::Done(result), .. }) =
            self.jobs.pop_front_if(|job| matches!(job.stage, Stage::Done(_)))
        {
            let result = complete(request, result, acl, out);
            completion = Some(Completion { conn, request, result });
        }
        if let Some(job @ Job { stage: Stage::Queued, .. }) = self.jobs.front_mut() {
            let (file, path) = (job.file, acl.file.clone());
            job.stage = match job.request {
                FileRequest::Load => {
                    let open = FileOp::Open { file, path, mode: OpenMode::Read };
                    Stage::Opening((self.submit)(open, out))
                }
                FileRequest::Save => {
                    Stage::Writing((self.submit)(FileOp::Replace { path, data: acl.dump() }, out))
                }
            };
        }
        completion
    }
}

/// An operation that has ended, and whose client has yet to get its reply.
#[must_use]
pub struct Completion {
    /// The client that waits for [`Awaited::Rewrite`], if any.
    pub conn: Option<ConnId>,
    request: FileRequest,
    result: Result<(), String>,
}

impl Completion {
    /// Whether the file and the users are the same now.
    pub fn is_ok(&self) -> bool {
        self.result.is_ok()
    }

    /// Whether the users have been replaced. The caller has to
    /// [update the sessions](Acl::update_sessions) after the reply.
    pub fn has_loaded(&self) -> bool {
        self.request == FileRequest::Load && self.is_ok()
    }

    /// Replies to the client, even if it has just deleted its own user from `acl`.
    pub fn reply(self, acl: &Acl, sessions: &mut Sessions, out: &mut Out) {
        let Some(conn) = self.conn else { return };
        let mut encoded = Vec::new();
        let mut reply = Reply::new(&mut encoded, Protocol::Resp2);
        match self.result {
            Ok(()) => reply.ok(),
            Err(why) => reply.error(&format!("ERR {why}")),
        }
        sessions.reply_deferred(conn, Awaited::Rewrite, &encoded, out);
        if let Some(session) = sessions.get_mut(conn)
            && !acl.update_session(session)
        {
            session.closing = true;
            out.close_after_flush(conn);
        }
    }
}

/// Applies the result of an operation. An error is the text for the client.
fn complete(
    request: FileRequest,
    result: Result<Vec<u8>, String>,
    acl: &mut Acl,
    out: &mut Out,
) -> Result<(), String> {
    let path = &acl.file;
    match (request, result) {
        (FileRequest::Load, Ok(text)) => acl.load(&text),
        (FileRequest::Load, Err(why)) => {
            Err(format!("Error loading ACLs, opening file '{path}': {why}"))
        }
        (FileRequest::Save, Ok(_)) => Ok(()),
        (FileRequest::Save, Err(why)) => {
            out.log(Level::Warning, format_args!("ACL SAVE cannot replace '{path}': {why}"));
            Err(SAVE_FAILED.into())
        }
    }
}
