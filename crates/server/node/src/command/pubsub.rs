//! Pub/sub commands: PUBLISH, SUBSCRIBE, PUBSUB and their variants.

use crate::node::Node;
use crate::request::{CommandRejection, RequestContext};
use cluster::message::Message;
use machine::{Now, Out, OutputBarrier};
use session::{Delivery, Session, Topic};
use wire::command::CommandId;
use wire::reply::Reply;
use wire::sentinel::HELLO_CHANNEL;

/// The subscribers of a replica set are on its primary, and this may be the former primary.
const NOT_PUBLISHED: &str = "READONLY You can't publish on a replica, because the subscribers of \
    the primary would miss the message. Connect to a proxy port or to the primary";
/// A cluster's proxy retries after this error. It may already have sent the same request to the new
/// primary, if a partition has delayed this one.
const NOT_RELAYED: &str = "CLUSTERDOWN The cluster is down";

/// Returns the kind of subscription, and whether the command subscribes.
fn subscription(id: CommandId) -> Option<(Topic, bool)> {
    Some(match id {
        CommandId::Subscribe => (Topic::Channel, true),
        CommandId::Psubscribe => (Topic::Pattern, true),
        CommandId::Ssubscribe => (Topic::Shard, true),
        CommandId::Unsubscribe => (Topic::Channel, false),
        CommandId::Punsubscribe => (Topic::Pattern, false),
        CommandId::Sunsubscribe => (Topic::Shard, false),
        _ => return None,
    })
}

impl Node {
    /// PUBLISH and SPUBLISH.
    pub(crate) fn publish(
        &mut self,
        id: CommandId,
        args: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let topic = if id == CommandId::Spublish { Topic::Shard } else { Topic::Channel };
        let (channel, message) = (args[1], args[2]);
        if channel == HELLO_CHANNEL.as_bytes() {
            if session.label.name.starts_with("sentinel-") {
                self.note_hello(message, cx.now);
            }
        } else if let Some(error) = self.refusal_of_message(session) {
            let rejection = CommandRejection::Unavailable(error.into());
            return Reply::new(cx.buffer, session.protocol).error(rejection.report_to(session));
        }
        let reached = if self.scripting.guard().is_running() {
            self.scripting.guard_mut().defer(Some(topic), channel, message);
            self.subscriptions.count_receivers(topic, channel)
        } else {
            self.deliver_published(topic, args, session, cx.now, cx.out)
        };
        Reply::new(cx.buffer, session.protocol).integer(reached as i64);
    }

    /// Why a replica of a deployment does not take this client's message.
    fn refusal_of_message(&self, session: &Session) -> Option<&'static str> {
        if !self.role.is_replica() || !self.is_member() {
            None
        } else if self.clustering.is_none() {
            Some(NOT_PUBLISHED)
        } else {
            session.resumable.is_some().then_some(NOT_RELAYED)
        }
    }

    /// Passes the message of such a request to the subscribers and the other servers. Returns the
    /// number of local receivers.
    pub(crate) fn deliver_published(
        &mut self,
        topic: Topic,
        args: &[&[u8]],
        session: &mut Session,
        now: Now,
        out: &mut Out,
    ) -> usize {
        let (channel, message) = (args[1], args[2]);
        // A logged message is delivered only once its reply is committed, so it is never repeated.
        self.stream.on_effect();
        let is_in_history = self.keep_message(topic, args, now.mono);
        let is_kept = is_in_history || session.recorder().is_some();
        let batch = self.member.held_mut().and_then(|held| held.record_message(is_kept, session));
        let reached = self.subscriptions.publish(topic, channel, message, batch.is_some());
        match &mut self.clustering {
            Some(clustering) => {
                let (channel, message) = (channel.into(), message.into());
                let message = Message { sharded: topic == Topic::Shard, channel, message };
                clustering.publish(message, batch, session, out);
            }
            None if is_in_history => {}
            // A message published on a replica reaches only that replica's subscribers.
            None if self.role.is_replicating() || self.replica_links.replicas().is_empty() => {}
            None => self.stream.queue_message(args),
        }
        reached
    }

    /// Runs a subscribe or unsubscribe command. Returns false for any other command.
    pub(super) fn subscription_command(
        &mut self,
        id: CommandId,
        args: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) -> bool {
        let Some((topic, begins)) = subscription(id) else { return false };
        let start = cx.buffer.len();
        let mut reply = Reply::new(cx.buffer, session.protocol);
        if session.transaction.running.is_some() && id == CommandId::Ssubscribe {
            reply.error("ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client");
        } else if begins {
            self.subscriptions.subscribe(topic, &args[1..], session, &mut reply);
        } else {
            self.subscriptions.unsubscribe(topic, &args[1..], session, &mut reply);
        }
        self.frame_confirmations(start, session, cx);
        true
    }

    /// Delivers pending messages. Those for the calling client go into its borrowed buffer.
    #[cold]
    pub(crate) fn send_messages(&mut self, own: Option<(&Session, &mut Vec<u8>)>, out: &mut Out) {
        // The batch in which a slow script has published ended without its messages.
        self.commit_messages();
        let barriers = self.message_barriers();
        let delivery = self.delivery(&barriers);
        let own = own.map(|(session, buffer)| (session.id, buffer));
        for conn in self.subscriptions.send(&self.sessions, own, &delivery, out) {
            self.check_output(conn, out);
        }
    }

    /// Messages that reveal a write wait until it is on disk, and committed.
    pub(crate) fn message_barriers(&self) -> [Option<OutputBarrier>; 2] {
        let synced = self.files.aof().unsynced_batch(&self.stream).map(OutputBarrier::Offset);
        [synced, self.member.held().and_then(|held| held.barrier())]
    }

    pub(crate) fn delivery<'d>(&self, barriers: &'d [Option<OutputBarrier>]) -> Delivery<'d> {
        let limit = self.config.clients.output.pubsub.hard;
        Delivery { barriers, limit, position: self.message_position() }
    }

    /// PUBSUB.
    pub(super) fn pubsub(&self, id: CommandId, words: &[&[u8]], reply: &mut Reply<'_>) {
        let topic = match id {
            CommandId::PubsubShardchannels | CommandId::PubsubShardnumsub => Topic::Shard,
            _ => Topic::Channel,
        };
        match (id, words) {
            (CommandId::PubsubNumpat, _) => {
                reply.integer(self.subscriptions.counts()[Topic::Pattern as usize] as i64);
            }
            (CommandId::PubsubNumsub | CommandId::PubsubShardnumsub, names) => {
                reply.array(2 * names.len());
                for name in names {
                    reply.bulk(name);
                    reply.integer(self.subscriptions.subscriber_count(topic, name) as i64);
                }
            }
            (_, [] | [_]) => {
                let names: Vec<&[u8]> =
                    self.subscriptions.names(topic, words.first().copied()).collect();
                reply.bulks(names.iter());
            }
            _ => {
                let name = wire::command::get(id).name;
                reply.error(&format!(
                    "ERR unknown subcommand or wrong number of arguments for '{name}'. Try PUBSUB \
                     HELP."
                ));
            }
        }
    }
}
