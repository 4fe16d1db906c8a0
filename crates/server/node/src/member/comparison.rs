//! Compares the copies of a shard range by range, and replaces a copy that differs from a majority.
//!
//! See docs/internals/comparison.md.

use super::Member;
use crate::clustering::takeover_request;
use crate::comparison::{Difference, Note, RangeRequest, Shard, Step, encode_report, parse_report};
use crate::hash_seed;
use crate::lossless_mode::Taint;
use crate::node::Node;
use crate::recovery::Purpose;
use crate::request::RequestContext;
use crate::stream_note::StreamNote;
use authority::access::Operation;
use lossless::CopyId;
use machine::{AnyMessage, ConnId, Level, Now, Out};
use session::Session;
use session::event_log::Entry;
use store::comparison::{CapturedRange, Position};
use wire::reply::Reply;

const NOT_PRIMARY: &str = "ERR Only the primary of a deployment's shard compares its copies";
const OWN_SEED: &str = "Asking for a failover, because this primary has loaded its keys without \
    the deployment's hash seed, and so cannot be compared with its replicas";
const ONE_COPY: &str = "ERR This shard has no in-sync replica to compare with";

/// The primary.
impl Node {
    /// LOSSLESS COMPARE. Replies with the number of comparisons that have ended before this one.
    pub(crate) fn lossless_compare(&mut self, session: &Session, cx: &mut RequestContext<'_>) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        if !self.role.is_primary() || !self.member.is_elected() {
            return reply.error(NOT_PRIMARY);
        } else if self.member.copy_count() < 2 {
            return reply.error(ONE_COPY);
        }
        let comparison = &mut self.member.get_mut().comparison;
        comparison.begin();
        reply.integer(comparison.completed() as i64);
    }

    /// Takes the next step. Cron calls this, and so no script has writes outside the replication
    /// stream.
    pub(super) fn tick_comparison(&mut self, now: Now, out: &mut Out) {
        if !self.member.is_enrolled() {
            return;
        }
        let may_write_note = self.member.is_elected() && self.may(Operation::Expire);
        let Member { comparison, lossless, .. } = self.member.get_mut();
        if comparison.is_outvoted(lossless.copy_id()) {
            return self.replace_outvoted_copy(now, out);
        }
        let interval = self.config.deployment.compare_interval;
        comparison.follow_schedule(self.role.is_primary(), interval, now.mono);
        let Some(tenure) = lossless.tenure().filter(|_| may_write_note) else { return };
        let primary = lossless.copy_id();
        let seed = self.shared.get().hash_seed().map(|seed| hash_seed::hasher(seed).fingerprint());
        let shard = Shard { members: &tenure.record().members, primary, seed };
        match comparison.advance(&shard, now.mono) {
            Step::Wait => {}
            Step::Request { from, lists_keys } => self.request_range(from, lists_keys, now, out),
            Step::Reseed(copy) if copy == primary => {
                if self.request_handover(now, out) {
                    out.log(Level::Notice, format_args!("{OWN_SEED}"));
                }
            }
            Step::Reseed(copy) => self.append_comparison_note(&Note::Reseed(copy)),
            Step::End(mut difference) => {
                if let Some(Difference { outvoted, .. }) = &mut difference
                    && self.stream.has_omitted_writes()
                {
                    // The application would otherwise cause a failover in each comparison.
                    outvoted.retain(|copy| *copy != primary);
                }
                self.append_comparison_note(&Note::End(difference.clone()));
                self.end_comparison(difference, now, out);
            }
        }
    }

    fn request_range(&mut self, from: Position, lists_keys: bool, now: Now, out: &mut Out) {
        let (captured, to) = CapturedRange::starting_at(&self.data.keyspace, from);
        let request = RangeRequest {
            number: self.member.get_mut().comparison.next_number(),
            range: from..to,
            cutoff: now.wall.millis(),
            lists_keys,
        };
        let id = self.stream.identity().id;
        self.member.get_mut().comparison.digest((&request, captured), id, now.mono, out);
        self.append_comparison_note(&Note::Range(request));
    }

    fn append_comparison_note(&mut self, note: &Note) {
        self.end_write_group();
        self.stream.append_raw(&StreamNote::Compare(note.to_string().as_bytes()).command());
    }

    /// `REPLCONF digest`, which has no reply.
    pub(crate) fn take_digest_report(&mut self, conn: ConnId, words: &[&[u8]]) {
        let copy = self.replica_links.replicas().get(conn).and_then(|link| link.handshake.copy);
        if let Some((copy, report)) = copy.zip(parse_report(words))
            && let Some(member) = &mut self.member.member
        {
            member.comparison.on_report(CopyId(copy.id), report);
        }
    }
}

/// Every copy.
impl Node {
    /// Applies a note of the primary.
    pub(crate) fn apply_comparison_note(&mut self, text: &[u8], now: Now, out: &mut Out) {
        match Note::parse(text).filter(|_| self.member.is_enrolled()) {
            Some(Note::Range(request)) if !self.member.get().comparison.is_digesting() => {
                let captured = CapturedRange::of(&self.data.keyspace, request.range.clone());
                let id = self.stream.identity().id;
                self.member.get_mut().comparison.digest((&request, captured), id, now.mono, out);
            }
            Some(Note::Reseed(copy)) if copy == self.member.get().lossless.copy_id() => {
                self.member.taint(Taint::OwnHashSeed);
                self.member.wake_shard();
            }
            Some(Note::End(difference)) => self.end_comparison(difference, now, out),
            _ => {}
        }
    }

    pub(super) fn on_range_digested(&mut self, result: AnyMessage, now: Now, out: &mut Out) {
        let Member { comparison, lossless, .. } = self.member.get_mut();
        let Some((report, id)) = comparison.finish_digest(result, now.mono) else { return };
        if self.role.is_primary() {
            comparison.on_report(lossless.copy_id(), report);
        } else if let Some(conn) = self.primary_link.conn()
            && self.primary_link.is_up()
            && id == self.stream.identity().id
        {
            out.queue_owned(conn, encode_report(&report));
        }
    }

    fn end_comparison(&mut self, difference: Option<Difference>, now: Now, out: &mut Out) {
        if let Some(Difference { outvoted, servers, keys }) = &difference {
            let (event, next) = if outvoted.is_empty() {
                ("copies-differ", "No majority agrees, so all copies are kept. Run holdfast doctor")
            } else {
                ("copy-outvoted", "That copy is saved to a file and resyncs. Check its host")
            };
            let text = format_args!("The data of {servers} differs from other copies in {keys}");
            out.log(Level::Warning, format_args!("{text}. {next}"));
            let entry = Entry::new(event, now).with("servers", servers).with("keys", keys);
            self.event_log.record(entry);
            self.save_history(now, out);
        }
        let Member { comparison, lossless, .. } = self.member.get_mut();
        comparison.on_end(difference, lossless.copy_id(), now);
    }

    /// A replica saves its data and resyncs. A primary first hands its role over.
    fn replace_outvoted_copy(&mut self, now: Now, out: &mut Out) {
        if self.role.is_replica() && self.primary_link.is_up() && !self.failover.is_on() {
            self.rescue.request(Purpose::Outvoted);
            self.member.taint(Taint::Outvoted);
            self.member.wake_shard();
        } else if self.may(Operation::Expire)
            && self.member.get_mut().comparison.take_due_handover(now.mono)
        {
            self.request_handover(now, out);
        }
    }

    /// Returns whether there is a successor.
    fn request_handover(&mut self, now: Now, out: &mut Out) -> bool {
        if let Some(clustering) = &self.clustering {
            let record = self.member.record();
            let is_out_of_sync = |id: &str| !record.is_some_and(|record| record.names(id));
            let (links, memory) = (&self.replica_links, self.memory_use());
            let successor = clustering.successor(links, &self.sessions, memory, is_out_of_sync);
            let Some(id) = successor else { return false };
            self.stream.append_raw(&takeover_request(id));
        } else {
            let successor = self.successor(|_| !self.member.is_handing_over());
            let Some(successor) = successor else { return false };
            self.hand_over(successor, now, out);
        }
        true
    }
}
