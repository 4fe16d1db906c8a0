//! Passes each reply to its recipient, and acts on the answers to the proxy's own requests.

use super::Relay;
use crate::relay::commands::UnknownCommand;
use crate::relay::links::LinkId;
use crate::relay::merge::{QUEUED, is_denial, is_error};
use crate::relay::migrations::Step;

use crate::relay::request::{Recipient, RequestId};
use machine::{Level, Now, Out};
use wire::reply::{Protocol, Reply};

impl Relay {
    /// Passes a reply received on `link` to its recipient. An `Err` is the error for a request
    /// whose connection was lost.
    pub(super) fn route_reply(
        &mut self,
        recipient: Recipient,
        link: LinkId,
        result: Result<&[u8], &[u8]>,
        now: Now,
        out: &mut Out,
    ) {
        let (Ok(text) | Err(text)) = result;
        let reply = result.unwrap_or_default();
        match recipient {
            Recipient::Client(id) => self.deliver(id, text, now, out),
            Recipient::Auth(id) if result.is_ok() => {
                if let Some(reply) = self.login_reply(id.client, reply, now) {
                    self.deliver(id, &reply, now, out);
                }
            }
            Recipient::Auth(id) | Recipient::Lookup(id) => self.looked_up(id, text, now, out),
            Recipient::Verify(id) => self.verified(link, id, reply, now, out),
            Recipient::Permission(id) => self.permission_checked(id, reply, now, out),
            Recipient::Queued(id) => self.queued_checked(id, reply, now, out),
            Recipient::Discard if reply == b"+OK\r\n" => self.links.release(link, now.mono),
            // The user may lack the permission for DISCARD.
            Recipient::Discard => self.links.close([link], out),
            // Keys may have changed before the node began to track them.
            Recipient::Tracking(id) => self.invalidate(id, None, out),
            Recipient::Probe(node, step) => {
                let front = self.links.front(node);
                let probes = self.probes.entry(front).or_default();
                if let Some(must_close) = probes.record(node, step, result.ok()) {
                    self.links.close(must_close.then_some(link), out);
                    self.advance_probes(front, now, out);
                }
            }
            Recipient::SlotMap(server) => {
                if let Some(cluster) = self.backends[self.links.front(server)].cluster_mut() {
                    cluster.slots_received(server, reply, &mut self.links, now.mono, out);
                }
            }
            Recipient::PopHold if is_error(reply) => {
                let error = String::from_utf8_lossy(reply[1..].trim_ascii_end());
                out.log(Level::Warning, format_args!("A primary answers: {error}"));
            }
            Recipient::PopHold => {}
            Recipient::Migration(front) => self.marker_reply(front, text, now.mono, out),
        }
    }

    /// Handles the COMMAND INFO reply: dispatches the held request again, or rejects it.
    #[cold]
    fn looked_up(&mut self, id: RequestId, reply: &[u8], now: Now, out: &mut Out) {
        let Some(client) = self.clients.get(id.client) else { return };
        let Some(held) = client.held.take() else { return };
        if let Some(command) = UnknownCommand::read(reply) {
            self.commands.insert(client.front, &held[0], command);
            client.held = Some(held);
            client.replies.take_back();
            return self.resume(id.client.conn, now, out);
        }
        if is_error(reply) && !reply.starts_with(b"-ERR unknown") {
            return self.deliver(id, reply, now, out);
        }
        let args: Vec<&[u8]> = held.iter().map(|arg| &arg[..]).collect();
        let mut error = Vec::new();
        Reply::new(&mut error, Protocol::Resp2).error(&session::unknown_command(&args));
        self.deliver(id, &error, now, out);
    }

    /// Dispatches the held request again, with the node's verdict. An empty `reply` means that the
    /// connection was lost.
    #[cold]
    fn permission_checked(&mut self, id: RequestId, reply: &[u8], now: Now, out: &mut Out) {
        let client = self.clients.get(id.client).filter(|client| client.checks.serial == id.part);
        let Some(client) = client else { return };
        client.end_check();
        client.checks.repeats = 0;
        client.checks.is_confirmed = !reply.is_empty() && !is_error(reply);
        // After a password change, only new connections fail. If MULTI failed for that reason, its
        // commands would run on the shared connection, outside the transaction.
        let is_logged_out = client.checks.link.is_none() && reply.starts_with(b"-WRONGPASS ");
        client.checks.verdict = Some(if is_denial(reply) || is_logged_out {
            Err(String::from_utf8_lossy(reply[1..].trim_ascii_end()).into_owned())
        } else {
            Ok(())
        });
        // Commands that are sent over the connection later would run unless it is inside MULTI.
        if client.transaction.is_none() && reply != b"+OK\r\n" {
            self.links.close(client.checks.link.take(), out);
        }
        self.resume(id.client.conn, now, out);
        // Only a transaction keeps the connection.
        let Some(client) = self.clients.get(id.client) else { return };
        if client.transaction.is_none() {
            self.links.close(client.checks.link.take(), out);
        }
    }

    /// Redirects and the node's own condition do not count: another node may run the transaction.
    #[cold]
    fn queued_checked(&mut self, id: RequestId, reply: &[u8], now: Now, out: &mut Out) {
        if (is_denial(reply) || reply.starts_with(b"-ERR "))
            && let Some(client) = self.clients.get(id.client)
            && let Some(transaction) = &mut client.transaction
        {
            transaction.abort();
            return self.deliver(id, reply, now, out);
        }
        self.deliver(id, QUEUED, now, out);
    }

    /// Ends a round of probes that is over, and starts the next one if it is due.
    pub(super) fn advance_probes(&mut self, front: u16, now: Now, out: &mut Out) {
        let Some(probes) = self.probes.get_mut(&front) else { return };
        let backend = &mut self.backends[front];
        for conn in probes.end_round(&mut self.clients, backend, now.mono, out).unwrap_or_default()
        {
            self.resume(conn, now, out);
        }
        if let Some(probes) = self.probes.get_mut(&front)
            && probes.is_round_due(now.mono)
            && let Some(cluster) = self.backends[front].cluster_mut()
        {
            let nodes = cluster.primaries(&mut self.links);
            let (sessions, renames) = (self.clients.sessions(), self.frontends.renames(front));
            probes.start_round(nodes, sessions, renames, &mut self.links, now.mono, out);
        }
    }

    /// Advances all migrations of pools.
    pub(super) fn advance_migrations(&mut self, now: Now, out: &mut Out) {
        for front in self.migrations.in_progress() {
            match self.migrations.advance(front, &mut self.clients, &self.links, now.mono, out) {
                Some(Step::ConfirmHold(id)) => self.deliver(id, b"+OK\r\n", now, out),
                Some(Step::Query { requests, skipped }) => {
                    let recipient = Recipient::Migration(front);
                    self.query_markers(front, recipient, &requests, skipped, now.mono, out);
                }
                None => {}
            }
        }
    }
}
