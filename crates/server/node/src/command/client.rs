//! MONITOR, and the CLIENT subcommands that need server state.

use crate::clients::{ClientList, ClientLists, client_stats, kind};
use crate::node::Node;
use crate::request::RequestContext;
use machine::{ConnId, Now, Out, Span};
use replication::Target;
use session::{ClientFilter, ClientStats, Session, describe};
use wire::command::CommandId;
use wire::number;
use wire::reply::Reply;
use wire::request::encode;

/// Client counts for INFO.
#[derive(Default)]
pub(super) struct ClientCounts {
    /// Without replicas.
    pub(super) connected: usize,
    /// Blocked clients, and those of them that have a timeout.
    pub(super) blocked: usize,
    pub(super) timed: usize,
    /// Clients that watch keys, and the number of watched keys.
    pub(super) watching: usize,
    pub(super) watched: usize,
    /// Clients with subscriptions.
    pub(super) subscribed: usize,
    /// The largest query buffer, in bytes.
    pub(super) largest_input: usize,
}

impl Node {
    /// Counts the clients, including the caller, whose session is out of the table.
    pub(super) fn count_clients(&self, asking: Option<&Session>) -> ClientCounts {
        let (waiting, bounded) = self.waits.count();
        let replicas = self.replica_links.replicas().readers().count();
        let (blocked, timed) = self.blocking.count();
        let mut census = ClientCounts {
            connected: self.sessions.len().saturating_sub(replicas).max(asking.iter().len()),
            blocked: waiting
                + self.pause.waiting()
                + self.migrations.waiting()
                + self.slot_pause.waiting()
                + self.shutdown.waiting()
                + blocked,
            timed: bounded + timed,
            ..ClientCounts::default()
        };
        for session in self.sessions.iter().chain(asking) {
            census.subscribed += usize::from(session.push.subscribed.is_some());
            let watched = session.transaction.watched.len();
            census.watching += usize::from(watched > 0);
            census.watched += watched;
            let input = session.decoder.held_bytes();
            census.largest_input = census.largest_input.max(input);
        }
        census
    }

    /// Runs a CLIENT subcommand that needs server state.
    pub(super) fn client_command(
        &mut self,
        id: CommandId,
        session: &mut Session,
        args: &[&[u8]],
        cx: &mut RequestContext<'_>,
    ) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        let (databases, acl) = (self.data.keyspace.databases(), &self.config.admission.acl);
        match id {
            CommandId::ClientInfo => {
                let stats = self.own_client_stats(session, args, reply.position(), cx);
                let mut text = Vec::new();
                session::client_info(session, &stats, cx.now.mono, &mut text);
                Reply::new(cx.buffer, session.protocol).verbatim(*b"txt", &text);
            }
            CommandId::ClientList => self.client_list(session, args, cx),
            CommandId::ClientKill => match ClientFilter::parse_kill(&args[2..], databases, acl) {
                Ok(filter) => {
                    let killed = self.kill(&filter, session, cx);
                    let mut reply = Reply::new(cx.buffer, session.protocol);
                    match (args.len(), killed) {
                        (3, 0) => reply.error("ERR No such client"),
                        (3, _) => reply.ok(),
                        _ => reply.integer(killed),
                    }
                }
                Err(error) => reply.error(&error),
            },
            CommandId::ClientImportSource => self.import_source(args[2], session, &mut reply),
            CommandId::ClientPause => self.begin_pause(args, cx.now, &mut reply),
            CommandId::ClientTracking => {
                match session::track(&args[2..], session, &self.sessions, &mut self.tracking) {
                    Ok(()) => {
                        self.tracking.bind_redirect_target(session, &mut self.sessions);
                        reply.ok();
                    }
                    Err(error) => reply.error(&error),
                }
            }
            CommandId::ClientUnpause => {
                self.pause.end();
                reply.ok();
            }
            _ => self.unblock(&args[2..], &mut reply, cx.out),
        }
    }

    /// Returns the statistics of the calling session, whose output buffer of `buffered` bytes is
    /// borrowed.
    fn own_client_stats(
        &self,
        session: &Session,
        args: &[&[u8]],
        buffered: usize,
        cx: &RequestContext<'_>,
    ) -> ClientStats {
        let mut framed = Vec::new();
        encode(args, &mut framed);
        let kind = kind(session, &self.replica_links);
        let mut stats = client_stats(session, kind, cx.out);
        stats.request = (framed.len(), args.iter().map(|arg| arg.len()).sum());
        stats.output.0 = buffered;
        stats.held += buffered;
        stats.dirty = self.has_changed(session, cx.now);
        stats
    }

    /// Closes the clients that match the filter, and returns their number.
    fn kill(
        &mut self,
        filter: &ClientFilter,
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) -> i64 {
        let now = cx.now.mono;
        let mut killed = 0;
        let matches = |client: &Session| {
            let stats = client_stats(client, kind(client, &self.replica_links), cx.out);
            filter.matches(client, &stats, now)
        };
        if filter.includes_caller && matches(session) {
            // The caller gets its reply first.
            session.closing = true;
            killed += 1;
        }
        let takes = |other: &&Session| filter.may_match(other) && !other.closing && matches(other);
        let others: Vec<ConnId> = self.sessions.iter().filter(takes).map(|s| s.conn).collect();
        for conn in others {
            killed += 1;
            // Its postponed request must not run if the pause ends before the connection closes.
            self.pause.forget(conn);
            self.sessions.disconnect(conn, cx.out);
        }
        if self.matches_primary_link(filter) {
            killed += 1;
            self.drop_link(cx.now, cx.out);
        }
        killed
    }

    /// Whether the filter matches the link to the primary, by type or address.
    fn matches_primary_link(&self, filter: &ClientFilter) -> bool {
        let target = self.primary_link.target().filter(|_| self.primary_link.conn().is_some());
        let Some(Target { host, port }) = target else { return false };
        filter.matches_primary_link(&format!("{host}:{port}"))
    }

    /// CLIENT IMPORT-SOURCE.
    fn import_source(&self, word: &[u8], session: &mut Session, reply: &mut Reply<'_>) {
        session.modes.import_source = match word.to_ascii_lowercase().as_slice() {
            b"off" => false,
            _ if !self.config.clients.import_mode => {
                return reply.error("ERR Server is not in import mode");
            }
            b"on" => true,
            _ => return reply.error("ERR syntax error"),
        };
        reply.ok();
    }

    /// CLIENT UNBLOCK.
    fn unblock(&mut self, words: &[&[u8]], reply: &mut Reply<'_>, out: &mut Out) {
        let mut failing = false;
        if let Some(reason) = words.get(1) {
            failing = match reason.to_ascii_lowercase().as_slice() {
                b"timeout" => false,
                b"error" => true,
                _ => {
                    let text = "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR";
                    return reply.error(text);
                }
            };
        }
        let Some(id) = number::parse_i64(words[0]) else {
            return reply.error("ERR value is not an integer or out of range");
        };
        let conn = self.sessions.iter().find(|other| other.id as i64 == id).map(|s| s.conn);
        let done = conn.is_some_and(|conn| {
            self.end_wait(conn, failing, out) || self.end_block(conn, failing, out)
        });
        reply.integer(i64::from(done));
    }

    fn end_block(&mut self, conn: ConnId, failing: bool, out: &mut Out) -> bool {
        let error: &[u8] = b"-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n";
        let answering = (&mut self.sessions, &mut self.statistics);
        self.blocking.unblock(conn, failing.then_some(error), answering, out)
    }

    /// CLIENT PAUSE.
    fn begin_pause(&mut self, args: &[&[u8]], now: Now, reply: &mut Reply<'_>) {
        let words = &args[2..];
        let mut all = true;
        if let [_, mode, rest @ ..] = words {
            all = match mode.to_ascii_lowercase().as_slice() {
                b"write" if rest.is_empty() => false,
                b"all" if rest.is_empty() => true,
                _ if !rest.is_empty() => {
                    let name = String::from_utf8_lossy(args[1]);
                    return reply.error(&format!(
                        "ERR unknown subcommand or wrong number of arguments for '{name}'. Try \
                         CLIENT HELP."
                    ));
                }
                _ => return reply.error("ERR CLIENT PAUSE mode must be WRITE or ALL"),
            };
        }
        let Some(millis) = number::parse_i64(words[0]) else {
            return reply.error("ERR timeout is not an integer or out of range");
        };
        let Ok(millis) = u64::try_from(millis) else {
            return reply.error("ERR timeout is negative");
        };
        // Clamped so that the deadline cannot overflow.
        self.pause.begin(Span::millis(millis.min(u64::MAX / 4_000_000)), all, now.mono);
        reply.ok();
    }

    /// CLIENT LIST.
    fn client_list(&mut self, session: &mut Session, args: &[&[u8]], cx: &mut RequestContext<'_>) {
        let (databases, acl) = (self.data.keyspace.databases(), &self.config.admission.acl);
        let filter = match ClientFilter::parse_list(&args[2..], databases, acl) {
            Ok(filter) => filter,
            Err(error) => return Reply::new(cx.buffer, session.protocol).error(&error),
        };
        let mut own = Vec::new();
        let now = cx.now.mono;
        let stats = self.own_client_stats(session, args, cx.buffer.len(), cx);
        if filter.includes_caller && filter.matches(session, &stats, now) {
            describe(session, &stats, now, &mut own);
        }
        let text = if filter.ids.is_some() {
            self.list_ids(&filter, session, &own, cx)
        } else {
            let listing = ClientList::new(session, filter, own, self.sessions.last_id());
            // A transaction must complete in one event-loop iteration.
            if !ClientLists::is_short(&self.sessions) && session.transaction.running.is_none() {
                return self.listings.begin(listing, session, cx.out);
            }
            listing.complete(&self.sessions, &self.replica_links, now, cx.out)
        };
        Reply::new(cx.buffer, session.protocol).verbatim(*b"txt", &text);
    }

    /// Returns the CLIENT LIST lines for the filter's IDs, in the given order.
    fn list_ids(
        &self,
        filter: &ClientFilter,
        session: &Session,
        own: &[u8],
        cx: &RequestContext<'_>,
    ) -> Vec<u8> {
        let mut text = Vec::new();
        for id in filter.ids.iter().flatten() {
            if *id == session.id {
                text.extend_from_slice(own);
            } else if let Some(other) = self.sessions.by_id(*id).filter(|other| !other.closing) {
                let stats = client_stats(other, kind(other, &self.replica_links), cx.out);
                if filter.matches(other, &stats, cx.now.mono) {
                    describe(other, &stats, cx.now.mono, &mut text);
                }
            }
        }
        text
    }

    /// MONITOR.
    pub(super) fn monitor(&mut self, session: &mut Session, cx: &mut RequestContext<'_>) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        if session.transaction.running.is_some() {
            return reply.error("ERR MONITOR isn't allowed for DENY BLOCKING client");
        }
        if session.modes.monitor || self.replica_links.is_attached(session.conn) {
            return;
        }
        session.modes.monitor = true;
        session.set_gates();
        self.monitors.add(session.conn);
        reply.ok();
    }
}
