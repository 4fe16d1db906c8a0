//! Asks a node whether a client's user may send a request that the proxy answers or splits.
//!
//! Only the nodes know the ACL rules, and ACL DRYRUN needs a permission of its own. So a node gets
//! the request as that user, in a form that has no effect, and either replies NOPERM or does not.
//! If no node answers, the request proceeds: the nodes still check everything that touches data.

use super::{Context, Relay};
use crate::relay::commands::rules;
use crate::relay::request::{PendingRequest, Recipient, Request, RequestId};
use wire::command::{self, Command, CommandId, flag};
use wire::request::encode;

/// How a request is checked.
enum Check {
    /// On the shared connection, as it is.
    Verbatim,
    /// On the shared connection, with these arguments for the subcommand, which change nothing.
    Arguments(&'static [&'static [u8]]),
    /// On a connection of its own, because it changes the connection's state.
    Isolated,
}

impl Relay {
    /// Checks a request if no node would otherwise see it whole. Returns `None` if it may proceed,
    /// and otherwise whether it has been taken.
    pub(super) fn authorize(&mut self, request: Request<'_>, cx: &mut Context<'_>) -> Option<bool> {
        let Request { spec, args, .. } = request;
        // The clients of a pool have no users.
        let backend = &self.backends[cx.client.front];
        let reads_own_cursor =
            spec.parent == Some(CommandId::FtCursor) && backend.deployment().is_some();
        let check =
            if reads_own_cursor { Some(Check::Verbatim) } else { check_for(spec, args, cx) };
        let check = check.filter(|_| backend.is_cluster())?;
        if !cx.client.is_answered() {
            return Some(false);
        }
        let client = &mut *cx.client;
        client.checks.is_confirmed = false;
        let shards = backend.shards();
        let turn = client.id.generation as usize + usize::from(client.checks.skipped_nodes);
        let (server, _) = backend.owner(*shards.get(turn % shards.len().max(1))?)?;
        let mut request = Vec::new();
        match check {
            Check::Arguments(rest) => encode(&[&args[..2], rest].concat(), &mut request),
            _ => encode(args, &mut request),
        }
        let mut link = None;
        if let Check::Isolated = check {
            // A transaction keeps the connection on which its MULTI was checked.
            if client.transaction.is_none() && self.links.can_acquire(server, client.login) {
                let id = self.links.acquire(server, client.login, client.id, cx.out);
                client.checks.link = Some(id);
            }
            link = Some(client.checks.link.filter(|link| self.links.get(*link).is_some())?);
        }
        cx.hold(args);
        let id = RequestId { part: cx.client.checks.serial, ..cx.expect() };
        let pending = PendingRequest::query(Recipient::Permission(id), &request, cx.now.mono);
        match link {
            Some(link) => self.links.push(link, pending, &request),
            None => self.links.send(server, cx.client.login, pending, &request, cx.out),
        }
        Some(true)
    }
}

/// Returns `None` for a request that a node checks anyway, or that needs no permission.
fn check_for(spec: &Command, args: &[&[u8]], cx: &Context<'_>) -> Option<Check> {
    use CommandId as Id;
    let transaction = cx.client.transaction.as_ref();
    Some(match spec.id {
        Id::Exec if transaction.is_some_and(|queue| !queue.is_aborted()) => return None,
        Id::Watch if transaction.is_none() => return None,
        Id::Multi | Id::Watch | Id::Readonly | Id::Asking => Check::Isolated,
        // A connection of the new database gets it. A check would affect other clients.
        Id::Select if rules::new_database(spec.id, args, cx.session.db).is_some() => return None,
        Id::ClientSetname => Check::Arguments(&[b""]),
        Id::ClientSetinfo => Check::Arguments(&[b"LIB-NAME", b""]),
        Id::ClientList => Check::Arguments(&[b"ID", b"1"]),
        Id::ClientTracking => Check::Arguments(&[b""]),
        Id::HimportPrepare => Check::Arguments(&[b"", b""]),
        Id::ClientInfo | Id::HimportDiscard | Id::HimportDiscardall => Check::Verbatim,
        Id::ClientCapa => Check::Arguments(&[b"none"]),
        Id::ClientNoEvict | Id::ClientNoTouch => Check::Arguments(&[b"OFF"]),
        Id::Ping | Id::Echo | Id::Select | Id::Readwrite => Check::Verbatim,
        Id::Exec | Id::Discard | Id::Unwatch => Check::Verbatim,
        Id::ClientId | Id::ClientGetname | Id::ClientCaching => Check::Verbatim,
        Id::ClientGetredir | Id::ClientTrackinginfo => Check::Verbatim,
        _ if spec.parent.unwrap_or(spec.id) == Id::Command => Check::Verbatim,
        _ if spec.name == "help" && rules::unsupported_error(spec).is_some() => Check::Verbatim,
        // A node checks the permissions first, and then replies CROSSSLOT.
        _ if is_split_write(spec, args) => Check::Verbatim,
        _ => return None,
    })
}

fn is_split_write(spec: &Command, args: &[&[u8]]) -> bool {
    rules::can_be_split(spec) && spec.flags.has(flag::WRITE) && {
        let (keys, first) = (command::key_positions(spec, args), wire::slot::slot(args[1]));
        keys.iter().any(|key| wire::slot::slot(args[key.index]) != first)
    }
}
