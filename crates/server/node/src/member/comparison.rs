//! Compares the copies of a shard range by range, and replaces a copy that differs from a majority.
//!
//! See docs/internals/comparison.md.

use super::Member;
use crate::clustering::takeover_request;
use crate::comparison::{Difference, Flaw, Note, RangeRequest, Step, encode_report, parse_report};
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
const LOST_SEED: &str = "This server has loaded its keys without the deployment's hash seed, \
    because its settings file was damaged. It resyncs to take that seed";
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
        // With fewer copies, a resync would leave the shard without a second one.
        let needs_seed = self.has_lost_hash_seed() && self.member.copy_count() > 2;
        let Member { comparison, lossless, .. } = self.member.get_mut();
        if needs_seed && comparison.on_own_hash_seed(lossless.copy_id(), now.mono) {
            out.log(Level::Notice, format_args!("{LOST_SEED}"));
        }
        match comparison.flaw(lossless.copy_id()) {
            Some(flaw) if flaw == Flaw::Outvoted || needs_seed => {
                return self.replace_copy(flaw, now, out);
            }
            _ => {}
        }
        let interval = self.config.deployment.compare_interval;
        comparison.follow_schedule(self.role.is_primary(), interval, now.mono);
        let Some(tenure) = lossless.tenure().filter(|_| may_write_note) else { return };
        match comparison.advance(&tenure.record().members, now.mono) {
            Step::Wait => {}
            Step::Request { from, lists_keys } => self.request_range(from, lists_keys, now, out),
            Step::End(mut difference) => {
                if let Some(Difference { outvoted, .. }) = &mut difference
                    && self.stream.has_omitted_writes()
                {
                    // The application would otherwise cause a failover in each comparison.
                    outvoted.retain(|copy| *copy != lossless.copy_id());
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
            seed: self.data.keyspace.hasher().fingerprint(),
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
        if let Some((copy, (number, digest))) = copy.zip(parse_report(words))
            && let Some(member) = &mut self.member.member
        {
            member.comparison.on_report(number, CopyId(copy.id), digest);
        }
    }
}

/// Every copy.
impl Node {
    /// Applies a note of the primary.
    pub(crate) fn apply_comparison_note(&mut self, text: &[u8], now: Now, out: &mut Out) {
        match Note::parse(text).filter(|_| self.member.is_enrolled()) {
            Some(Note::Range(request)) => {
                let (keyspace, comparison) = (&self.data.keyspace, &self.member.get().comparison);
                // With another seed, the range has other keys.
                if !comparison.is_digesting() && request.seed == keyspace.hasher().fingerprint() {
                    let captured = CapturedRange::of(keyspace, request.range.clone());
                    let id = self.stream.identity().id;
                    self.member.get_mut().comparison.digest(
                        (&request, captured),
                        id,
                        now.mono,
                        out,
                    );
                }
            }
            Some(Note::End(difference)) => self.end_comparison(difference, now, out),
            None => {}
        }
    }

    pub(super) fn on_range_digested(&mut self, result: AnyMessage, now: Now, out: &mut Out) {
        let Member { comparison, lossless, .. } = self.member.get_mut();
        let Some((job, digest)) = comparison.finish_digest(result, now.mono) else { return };
        if self.role.is_primary() {
            comparison.on_report(job.number, lossless.copy_id(), digest);
        } else if let Some(conn) = self.primary_link.conn()
            && self.primary_link.is_up()
            && job.replication_id == self.stream.identity().id
        {
            out.queue_owned(conn, encode_report(job.number, &digest));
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

    /// A replica resyncs, and saves its data if that differs. A primary first hands its role over.
    fn replace_copy(&mut self, flaw: Flaw, now: Now, out: &mut Out) {
        if self.role.is_replica() && self.primary_link.is_up() && !self.failover.is_on() {
            if flaw == Flaw::Outvoted {
                self.rescue.request(Purpose::Outvoted);
            }
            self.member.taint();
            self.member.wake_shard();
        } else if self.may(Operation::Expire)
            && self.member.get_mut().comparison.take_due_handover(now.mono)
        {
            self.request_handover(now, out);
        }
    }

    fn request_handover(&mut self, now: Now, out: &mut Out) {
        if let Some(clustering) = &self.clustering {
            let record = self.member.record();
            let is_out_of_sync = |id: &str| !record.is_some_and(|record| record.names(id));
            let (links, memory) = (&self.replica_links, self.memory_use());
            if let Some(id) = clustering.successor(links, &self.sessions, memory, is_out_of_sync) {
                self.stream.append_raw(&takeover_request(id));
            }
        } else if let Some(successor) = self.successor(|_| !self.member.is_handing_over()) {
            self.hand_over(successor, now, out);
        }
    }
}
