//! Merges the shards' parts of an FT command, and answers or repeats the client's held request.

use super::Relay;
use crate::relay::clients::LongReply;
use crate::relay::merge::{ReplyMerger, is_error};
use crate::relay::request::RequestId;
use machine::{Job, Now, Out};
use search::cluster::{self, Merged};
use search::{Budget, Error};
use std::sync::Arc;
use wire::reply::{Protocol, Reply};

/// The steps of [`Budget`] that a merge may take while other clients wait: about a millisecond.
const BRIEF_STEPS: u64 = 50_000;
/// The same on another thread: about 5 s.
const BACKGROUND_STEPS: u64 = 5000 * BRIEF_STEPS;

/// An FT command with the parts of all shards.
struct AnsweredSearch {
    id: RequestId,
    request: Vec<Arc<[u8]>>,
    protocol: Protocol,
    merger: Box<ReplyMerger>,
}

/// What those parts amount to.
pub(super) struct SearchResult {
    id: RequestId,
    protocol: Protocol,
    merged: Result<Merged, Error>,
    reply: Arc<[u8]>,
}

impl AnsweredSearch {
    fn merge(&mut self, steps: u64) -> SearchResult {
        let AnsweredSearch { id, protocol, .. } = *self;
        let replies = self.merger.join_parts();
        if let Some(error) = replies.iter().find(|reply| is_error(reply)) {
            return SearchResult {
                id,
                protocol,
                merged: Ok(Merged::Reply),
                reply: error[..].into(),
            };
        }
        let parts = Vec::from_iter(replies.iter().map(|reply| bulk_contents(reply)));
        let args = Vec::from_iter(self.request[2..].iter().map(|arg| &arg[..]));
        let (mut budget, mut bytes) = (Budget::new(steps), Vec::new());
        let merged =
            cluster::merge(&parts, &args, &mut budget, &mut Reply::new(&mut bytes, protocol));
        SearchResult { id, protocol, merged, reply: bytes.into() }
    }
}

/// Empty for a reply that is not a string.
fn bulk_contents(reply: &[u8]) -> &[u8] {
    let start = memchr::memchr(b'\n', reply).filter(|_| reply.starts_with(b"$"));
    start.and_then(|start| reply[start + 1..].strip_suffix(b"\r\n")).unwrap_or_default()
}

impl Relay {
    /// Merges the FT commands whose parts are complete: at once if that is brief, and otherwise on
    /// another thread.
    #[inline]
    pub(super) fn merge_searches(&mut self, now: Now, out: &mut Out) {
        while let Some((id, merger)) = self.clients.take_answered_search() {
            let Some((client, session)) = self.clients.with_session(id.client) else { continue };
            let Some(request) = client.held.clone() else { continue };
            let mut search = AnsweredSearch { id, request, protocol: session.protocol, merger };
            let result = (!search.merger.has_long_parts()).then(|| search.merge(BRIEF_STEPS));
            match result.filter(|result| !matches!(result.merged, Err(Error::OutOfSteps))) {
                Some(result) => self.finish_search(result, now, out),
                None => {
                    let job = Job::new(move |_| Box::new(search.merge(BACKGROUND_STEPS)));
                    out.offload_job(job.awaited());
                }
            }
        }
    }

    pub(super) fn finish_search(&mut self, result: SearchResult, now: Now, out: &mut Out) {
        let SearchResult { id, protocol, merged, reply } = result;
        let Some(client) = self.clients.get(id.client) else { return };
        let Some(mut request) = client.held.take() else { return };
        let mut encoded = Vec::new();
        let mut own_reply = Reply::new(&mut encoded, protocol);
        match merged {
            Ok(Merged::Reply) => {
                return self.merged_reply(&LongReply { id, bytes: reply }, now, out);
            }
            Ok(Merged::Cursor(cursor, random)) => {
                let owner = (self.links.login(client.login), &*request[1]);
                if let Err(error) =
                    self.cursors.open(owner, (cursor, random), now.mono, &mut own_reply)
                {
                    own_reply.error(&error.to_string());
                }
            }
            Ok(Merged::Inconsistent) => {
                client.replies.take_back();
                client.held = Some(request);
                return self.defer_held(id.client.conn, now, out);
            }
            Ok(step @ (Merged::MayDelete(_) | Merged::Deleted)) => {
                // FT.DROPINDEX with DD continues with the digest, and ends without any option.
                request.truncate(2);
                if let Merged::MayDelete(digest) = step {
                    request.extend([b"DD", digest.to_string().as_bytes()].map(Arc::from));
                }
                client.replies.take_back();
                client.held = Some(request);
                return self.resume(id.client.conn, now, out);
            }
            Err(error) => own_reply.error(&error.to_string()),
        }
        self.deliver(id, &encoded, now, out);
    }
}
