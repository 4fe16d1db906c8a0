//! A client's subscriptions to keyspace notifications, which each primary of a cluster sends only
//! for its own keys.
//!
//! The client's first pub/sub connection has all its subscriptions, and its confirmations are
//! forwarded. A request that concerns notifications first goes to the other primaries, one after
//! the other. Of those connections, only the notifications are forwarded.

use crate::subscriber::NOTIFICATION_PREFIXES;
use std::collections::BTreeSet;
use wire::command::CommandId;

/// The notifications that a client has subscribed to.
#[derive(Default)]
pub(crate) struct Notifications {
    channels: BTreeSet<Vec<u8>>,
    patterns: BTreeSet<Vec<u8>>,
    /// The other servers that have got the client's current request.
    asked: BTreeSet<u32>,
    /// The command of that request, and whether it is now at one of those servers.
    current: Option<(CommandId, bool)>,
}

fn is_notification(channel: &[u8]) -> bool {
    NOTIFICATION_PREFIXES.iter().any(|prefix| channel.starts_with(prefix))
}

/// A pattern such as `*` does not count, because each primary would also send every other message.
fn is_for_notifications(pattern: &[u8]) -> bool {
    let literal = session::literal_prefix(pattern);
    let is_shared = |prefix: &&[u8]| literal.starts_with(b"__") && prefix.starts_with(literal);
    is_notification(literal) || NOTIFICATION_PREFIXES.iter().any(is_shared)
}

/// Whether a request subscribes to notifications.
pub(crate) fn subscribes(id: CommandId, names: &[&[u8]]) -> bool {
    match id {
        CommandId::Subscribe => names.iter().any(|name| is_notification(name)),
        CommandId::Psubscribe => names.iter().any(|name| is_for_notifications(name)),
        _ => false,
    }
}

/// Whether a reply of the kind `kind` on another connection than the first is for the client.
pub(crate) fn is_forwarded(reply: &[u8], kind: &[u8]) -> bool {
    let element = |index| crate::relay::merge::elements(reply)?.get(index).copied();
    let channel = match kind {
        b"message" => element(1),
        b"pmessage" => element(2),
        b"subscribe" | b"unsubscribe" | b"psubscribe" | b"punsubscribe" => return false,
        _ => return true,
    };
    channel
        .and_then(|bulk| bulk.splitn(2, |byte| *byte == b'\n').nth(1))
        .is_some_and(is_notification)
}

impl Notifications {
    /// Whether the client has no such subscription.
    pub(crate) fn is_empty(&self) -> bool {
        self.channels.is_empty() && self.patterns.is_empty()
    }

    /// The first of these servers that has not got the current request.
    pub(crate) fn next_server(&self, mut servers: impl Iterator<Item = u32>) -> Option<u32> {
        servers.find(|server| !self.asked.contains(server))
    }

    /// The current request is sent to another server, or else to the client's own.
    pub(crate) fn on_sent(&mut self, id: CommandId, is_other: bool) {
        self.current = Some((id, is_other));
    }

    /// This server has answered it. Returns whether the request has to go on to the next server.
    /// `names` is `None` if it has failed.
    pub(crate) fn on_answered(&mut self, server: u32, names: Option<&[&[u8]]>) -> bool {
        let Some((id, is_other)) = self.current.take() else { return false };
        if is_other {
            self.asked.insert(server);
        } else {
            self.abandon_request();
            if let Some(names) = names {
                self.apply(id, names);
            }
        }
        is_other
    }

    /// The current request is over, or begins again.
    pub(crate) fn abandon_request(&mut self) {
        self.asked.clear();
    }

    fn apply(&mut self, id: CommandId, names: &[&[u8]]) {
        let own = match id {
            CommandId::Subscribe | CommandId::Unsubscribe => &mut self.channels,
            CommandId::Psubscribe | CommandId::Punsubscribe => &mut self.patterns,
            _ => return,
        };
        if matches!(id, CommandId::Subscribe | CommandId::Psubscribe) {
            let names = names.iter().filter(|name| subscribes(id, &[name]));
            own.extend(names.map(|name| name.to_vec()));
        } else if names.is_empty() {
            own.clear();
        } else {
            for name in names {
                own.remove(*name);
            }
        }
    }
}
