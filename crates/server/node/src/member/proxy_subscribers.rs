//! Lets a replica set's proxy continue its subscribers on the next primary, without a missing or a
//! repeated message. See docs/internals/exactly-once.md.

use super::resumable::retire;
use crate::message_history::Demand;
use crate::node::Node;
use crate::request::RequestContext;
use crate::stream_note::StreamNote;
use machine::{Instant, Out};
use session::{Session, Topic};
use wire::reply::Reply;
use wire::resumable::{Frame, FrameKind};

const NO_HISTORY: &str = "ERR This server does not have the messages after that position";
/// A subscriber gets a message once for each matching pattern, so this may exceed the history.
const MAX_MISSED_LEN: usize = 8 << 20;

impl Node {
    #[inline]
    fn may_lead_message_history(&self) -> bool {
        self.member.held().is_some()
            && self.role.is_primary()
            && self.hides_failovers()
            && !self.member.awaits_first_term()
    }

    #[inline]
    fn leads_message_history(&self) -> bool {
        self.may_lead_message_history() && self.member.get().reply_table.messages().is_on()
    }

    /// The position for a frame. A script that holds everything may have messages that are not
    /// replicated yet.
    pub(crate) fn message_position(&self) -> u64 {
        let is_known = self.leads_message_history() && !self.scripting.holds_everything();
        if is_known { self.member.get().reply_table.messages().position() } else { 0 }
    }

    /// Begins, continues or ends the history, and sends the replicas its position if that is due.
    #[inline]
    fn lead_message_history(&mut self, now: Instant) {
        let history = self.member.get().reply_table.messages();
        let is_settled =
            history.is_own() && !history.is_on() && self.subscriptions.framed_count() == 0;
        if !is_settled && self.may_lead_message_history() && !self.pause.stops_stream() {
            self.update_message_history(now);
        }
    }

    fn update_message_history(&mut self, now: Instant) {
        let is_stuck = self.member.get().held.is_stuck();
        // SUBSCRIBE and PUBLISH would wait for a note that cannot be committed.
        if !self.member.get().reply_table.messages().is_on()
            && (is_stuck || !self.is_serving_primary())
        {
            return;
        }
        let demand = match self.subscriptions.framed_count() {
            _ if is_stuck && !self.member.get().retirements.expects_failover(now) => {
                Demand::Impossible
            }
            0 => Demand::NoSubscriber,
            _ => Demand::Subscribers,
        };
        let state = (demand, self.replica_links.replicas().joins());
        let history = self.member.get_mut().reply_table.messages_mut();
        if let Some(note) = history.lead(state, || self.random.number(), now) {
            self.stream.queue_message(&[b"PING", &StreamNote::Messages(&note).argument()]);
            self.stream.begin_group();
            self.member.get_mut().held.record_history_note();
            self.commit_messages();
        }
    }

    /// Makes the queued messages part of this iteration's commit, and their delivery wait for it.
    /// So the next primary has every message that a subscriber or a publisher has seen.
    pub(crate) fn commit_messages(&mut self) {
        if self.stream.has_messages() && self.leads_message_history() {
            self.stream.begin_group();
            self.member.get_mut().held.hold_messages();
        }
    }

    /// Replicates a client's PUBLISH or SPUBLISH and adds it to the history. Returns false if this
    /// server leads none.
    #[inline]
    pub(crate) fn keep_message(&mut self, topic: Topic, args: &[&[u8]], now: Instant) -> bool {
        if self.member.is_absent() {
            return false;
        }
        self.lead_message_history(now);
        let is_kept = self.leads_message_history();
        if is_kept {
            self.member.get_mut().reply_table.messages_mut().push(topic, args[1], args[2]);
            self.stream.queue_message(args);
            self.commit_messages();
        }
        is_kept
    }

    /// Runs at the end of an event-loop iteration, after its messages have been sent.
    #[inline]
    pub(crate) fn advance_message_history(&mut self, now: Instant, out: &mut Out) {
        if self.member.is_absent() {
            return;
        }
        self.lead_message_history(now);
        let subscribers = self.subscriptions.framed_count();
        if self.member.get_mut().reply_table.messages_mut().take_refresh(subscribers)
            && self.role.is_primary()
        {
            let barriers = self.message_barriers();
            self.subscriptions.send_position(&self.sessions, &self.delivery(&barriers), out);
        }
    }

    /// Puts the confirmations at `start` into a frame, if the client's proxy has asked for that.
    pub(crate) fn frame_confirmations(
        &mut self,
        start: usize,
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        if session.resumable.as_ref().is_some_and(|own| own.wants_frames)
            && session.transaction.running.is_none()
        {
            self.subscriptions.frame_messages(session);
            self.lead_message_history(cx.now.mono);
            self.frame(FrameKind::Confirmations, start, session, cx);
        }
    }

    fn frame(
        &mut self,
        kind: FrameKind,
        start: usize,
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let (position, len) = (self.message_position(), cx.buffer.len() - start);
        cx.buffer.splice(start..start, Frame { kind, position, len }.encode());
        if position != 0 {
            self.member.get().held.await_messages(session);
        }
    }

    /// Sends a subscriber, which has just subscribed again, its messages after a position.
    #[cold]
    pub(super) fn catch_up(
        &mut self,
        position: u64,
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        if !self.is_serving_primary() {
            return retire(session);
        }
        // The proxy discards what precedes this reply.
        self.send_messages(Some((session, cx.buffer)), cx.out);
        let start = cx.buffer.len();
        let has_subscribed = session.push.subscribed.is_some();
        let missed = has_subscribed
            .then(|| self.member.get().reply_table.messages().after(position))
            .flatten();
        let is_complete = missed.is_some_and(|mut missed| {
            missed.all(|message| {
                self.subscriptions.encode_for(session, message, cx.buffer);
                cx.buffer.len() - start <= MAX_MISSED_LEN
            })
        });
        if is_complete {
            self.frame(FrameKind::Missed, start, session, cx);
        } else {
            self.discard_reply(start, cx);
            Reply::new(cx.buffer, session.protocol).error(NO_HISTORY);
        }
    }
}
