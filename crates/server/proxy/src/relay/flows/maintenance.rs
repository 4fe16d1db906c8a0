//! Sends maintenance notifications before a stop, and waits for their clients to leave.

use super::{Context, Relay};
use crate::maintenance::{Maintenance, Recipient, reads_only_replies};
use crate::relay::clients::client::Client;
use crate::relay::frontends::Frontends;
use machine::{ConnId, Instant, Out, Peer};
use session::Session;
use wire::command::CommandId;
use wire::maintenance::Notifications;
use wire::reply::Protocol;

impl Relay {
    /// Answers a request if it is CLIENT MAINT_NOTIFICATIONS, and this proxy may send those.
    pub(super) fn set_notifications(&self, args: &[&[u8]], cx: &mut Context<'_>) -> bool {
        let may_notify =
            self.shutdown.moves_clients() || self.backends[cx.client.front].deployment().is_some();
        may_notify && cx.session.set_notifications(args) && cx.reply(b"+OK\r\n")
    }

    pub(super) fn advance_maintenance(&mut self, now: Instant, out: &mut Out) {
        let Some(maintenance) = self.shutdown.maintenance().filter(|own| own.deadline() <= now)
        else {
            return;
        };
        let sessions = self.clients.sessions().iter();
        let conns = sessions.filter(|own| own.modes.notifications != Notifications::Off);
        let conns: Vec<ConnId> = conns.map(|session| session.conn).collect();
        for conn in &conns {
            if let Some(id) = self.clients.at(*conn).map(|client| client.id)
                && let Some((client, session)) = self.clients.with_session(id)
            {
                notify(maintenance, &self.frontends, (client, session), now, out);
            }
        }
        self.shutdown.on_clients_checked(conns.len(), now, out);
    }

    /// Notifies a client that has just sent requests, if that is due.
    #[inline]
    pub(super) fn notify_before_reply(&self, cx: &mut Context<'_>) {
        if let Some(maintenance) = self.shutdown.maintenance() {
            notify(maintenance, &self.frontends, (cx.client, cx.session), cx.now.mono, cx.out);
        }
    }
}

#[cold]
fn notify(
    maintenance: &Maintenance,
    frontends: &Frontends,
    (client, session): (&mut Client, &Session),
    now: Instant,
    out: &mut Out,
) {
    let Peer::Tcp { local, .. } = session.peer else { return };
    let recipient = Recipient {
        connected_at: session.activity.since,
        notified_at: client.notified_at,
        wanted: session.modes.notifications,
        is_not_reading: reads_only_replies(session.label.library[0].as_bytes())
            && client.replies.is_empty(),
        port: local.port(),
        is_read_port: frontends.is_read_port(&session.peer),
    };
    let awaits_exec = session.activity.last == Some(CommandId::Exec) && !client.replies.is_empty();
    let is_in_transaction = client.transaction.is_some() || client.watched.is_some() || awaits_exec;
    if !is_in_transaction
        && session.protocol == Protocol::Resp3
        && let Some(message) = maintenance.notification(&recipient, now)
    {
        client.notified_at = Some(now);
        out.queue(session.conn, &message);
    }
}
