//! Completes the requests of a lost link from its reply log. See docs/internals/exactly-once.md.

use super::Relay;
use super::failures::Outcome;
use super::redirect::OUTCOME_UNKNOWN;
use super::replies::is_handshake_error;
use crate::relay::links::{Link, LinkId, Refusal};
use crate::relay::request::{ClientId, PendingRequest, Recipient};
use crate::resumption::bulk_content;
use machine::{ConnId, Now, Out};
use std::collections::{BTreeMap, BTreeSet};
use wire::reply_scanner::ReplyScanner;
use wire::resumable::{OMITTED_REPLY, UNKNOWN_OUTCOME};

impl Relay {
    /// Lets the reattaching links ask the current primaries, and ends those that have to give up.
    pub(super) fn advance_reattachments(&mut self, now: Now, out: &mut Out) {
        if !self.links.take_reattachment_check(now.mono) {
            return;
        }
        // Only a proxy with one frontend knows a deployment.
        let backend = &self.backends[0];
        let owner = |slot| backend.owner(slot).map(|(server, _)| server);
        for id in self.links.advance_reattachments(owner, &backend.all_primaries(), now.mono, out) {
            self.end_link(id, Outcome::Unknown(None), now, out);
        }
    }

    /// Takes a node's replies to the handshake of a reattaching link. The last is that to FETCH.
    #[cold]
    pub(super) fn reattachment_replies(
        &mut self,
        id: LinkId,
        bytes: &[u8],
        now: Now,
        out: &mut Out,
    ) {
        let mut at = 0;
        while let Some(link) = self.links.get_mut(id).filter(|link| link.is_in_handshake()) {
            let reply = match link.scanner().find(&bytes[at..]) {
                Ok(Some(len)) => &bytes[at..at + len],
                Ok(None) => return out.consumed(at),
                Err(_) => {
                    self.lost(id, None, now, out);
                    break;
                }
            };
            at += reply.len();
            match bulk_content(reply).filter(|_| link.ends_handshake()) {
                Some(replies) => self.complete_link(id, replies, now, out),
                None if reply[0] == b'>' => {}
                None if link.ends_handshake() || is_handshake_error(reply) => {
                    self.on_fetch_refused(id, reply, now, out);
                }
                None => self.links.greeted(id, out),
            }
        }
        out.consumed(bytes.len());
    }

    fn on_fetch_refused(&mut self, id: LinkId, error: &[u8], now: Now, out: &mut Out) {
        let Some(&Link { server, front, .. }) = self.links.get(id) else { return };
        if error.starts_with(b"-WRONGPASS") {
            return self.end_link(id, Outcome::Unknown(None), now, out);
        }
        // A node that has slots may have restarted, and is then about to be replaced.
        let has_no_slots = self.backends[front].is_primary(server) == Some(false);
        let is_replica =
            self.backends[front].deployment().is_some_and(|own| own.is_replica(server));
        let refusal = if error[1..].starts_with(UNKNOWN_OUTCOME.as_bytes()) {
            Refusal::NoLog
        } else if has_no_slots && (is_replica || error.starts_with(b"-ERR ")) {
            Refusal::NotPrimary
        } else {
            Refusal::Transient
        };
        self.backends[front].refresh_soon(now.mono);
        self.links.end_attempt(id, refusal, now.mono, out);
    }

    /// Answers the requests that have run with their logged replies, and retries the others.
    fn complete_link(&mut self, id: LinkId, log: &[u8], now: Now, out: &mut Out) {
        self.links.disconnect(id, out);
        let Some(link @ &Link { front, login, .. }) = self.links.get(id) else { return };
        let logged = replies_by_request(link, log);
        let writes = link.pending().iter().zip(0..logged.len()).filter(|(own, _)| own.writes);
        let last_writes: BTreeMap<ConnId, usize> =
            writes.filter_map(|(own, index)| Some((client_of(own)?.conn, index))).collect();
        // Once a read is repeated, an older reply must not follow it.
        let mut repeating = BTreeSet::new();
        for (index, replies) in logged.into_iter().enumerate() {
            let Some(link) = self.links.get_mut(id) else { break };
            let conn = link.pending().front().and_then(client_of).map(|client| client.conn);
            if let Some(replies) =
                replies.filter(|_| conn.is_none_or(|own| !repeating.contains(&own)))
            {
                for reply in replies {
                    self.reply(id, reply, now, out);
                }
                self.clients.flush(out);
            } else if let Some(mut request) = link.take_lost(now.mono) {
                request.is_in_doubt |= conn.and_then(|own| last_writes.get(&own)) >= Some(&index);
                repeating.extend(conn.filter(|_| !request.is_in_doubt));
                self.retry_or_fail((id, front, login), request, OUTCOME_UNKNOWN, now, out);
            }
        }
        self.outcomes.resumed += 1;
        self.end_link(id, Outcome::NotRun, now, out);
    }
}

fn client_of(pending: &PendingRequest) -> Option<ClientId> {
    if let Recipient::Client(id) = pending.recipient { Some(id.client) } else { None }
}

/// For each request of a link that has run: its replies, unless the log lacks one of them.
fn replies_by_request<'l>(link: &Link, mut log: &'l [u8]) -> Vec<Option<Vec<&'l [u8]>>> {
    let mut replies = std::iter::from_fn(|| {
        let len = ReplyScanner::default().find(log).ok()??;
        log.split_off(..len)
    });
    let of_request = |pending: &PendingRequest| {
        let count = 1 + pending.skip_replies as usize;
        let own = Vec::from_iter(replies.by_ref().take(count));
        (!own.is_empty())
            .then(|| (own.len() == count && !own.contains(&OMITTED_REPLY)).then_some(own))
    };
    link.pending().iter().map_while(of_request).collect()
}
