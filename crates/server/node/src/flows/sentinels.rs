//! A server's identity under Sentinels: its group ID, which keeps two deployments apart when one
//! gets an address of the other, and the check of its role after a restart.

use crate::blocked::hold;
use crate::node::Node;
use crate::recovery::{GroupId, parse_group_id};
use crate::request::RequestContext;
use machine::{ConnId, Level, Now, Out, Span};
use replication::{Link, ReplicaState};
use session::{Session, Topic};
use std::net::IpAddr;
use wire::reply::Reply;
use wire::sentinel::HELLO_CHANNEL;

/// How long a primary that has no group ID waits for a Sentinel or replica to present one.
const ID_WAIT: Span = Span::secs(3);
/// After this long without a hello message, the Sentinels count as removed.
const FORGET_AFTER: Span = Span::secs(60);

/// The group ID.
impl Node {
    pub(crate) fn group_id(&self) -> Option<GroupId> {
        self.recovery.group()?.id().filter(|_| !self.is_member())
    }

    /// Checks the ID that a Sentinel or replica expects. Returns false, after an error reply, if it
    /// is another group's: the rest of the connection's requests are meant for another server.
    pub(crate) fn verify_group(
        &mut self,
        id: &[u8],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) -> bool {
        let Some(id) = parse_group_id(id).filter(|_| !self.is_member()) else { return true };
        let error = match self.recovery.group() {
            None => "LOADING this server has not read its group ID yet",
            Some(group) if !group.admits(id) => {
                "WRONGGROUP This server is in another Sentinel setup"
            }
            Some(group) => {
                // A replica that has not reached its primary yet gets the ID from there.
                if group.id().is_none() && (!self.role.is_replica() || self.primary_link.is_up()) {
                    self.set_group(Some(id), cx.out);
                }
                session.modes.expected_group = Some(id);
                return true;
            }
        };
        Reply::new(cx.buffer, session.protocol).error(error);
        session.closing = true;
        false
    }

    /// The CLIENT SETNAME with which a Sentinel states that ID.
    #[cold]
    pub(crate) fn answer_expectation(
        &mut self,
        id: &[u8],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        if self.verify_group(id, session, cx) {
            Reply::new(cx.buffer, session.protocol).ok();
        }
    }

    fn set_group(&mut self, id: Option<GroupId>, out: &mut Out) {
        self.recovery.group_mut().set_id(id);
        let group = self.recovery.group();
        let is_foreign = |session: &&Session| {
            session.modes.expected_group.zip(group).is_some_and(|(id, group)| !group.admits(id))
        };
        let foreign = self.sessions.iter().filter(is_foreign);
        for conn in foreign.map(|session| session.conn).collect::<Vec<ConnId>>() {
            self.sessions.disconnect(conn, out);
        }
    }

    /// The argument of REPLCONF GROUP. Only a name or address that has worked before is suspect: a
    /// new one leads where the operator wants it to.
    pub(crate) fn expected_group(&self) -> Option<String> {
        let target = self
            .primary_link
            .target()
            .filter(|_| self.clustering.is_none() && !self.is_member())?;
        let is_suspect = self.recovery.last_primary() == Some(target);
        Some(self.group_id().filter(|_| is_suspect).map_or("-".into(), |id| format!("{id:016x}")))
    }

    /// The reply to REPLCONF GROUP: the ID, or else the one that this server would create.
    pub(crate) fn group_reply(&self) -> String {
        match (self.group_id(), self.proposed_group()) {
            (Some(id), _) => format!("{id:016x}"),
            (None, Some(id)) => format!("OK {id:016x}"),
            (None, None) => "OK".into(),
        }
    }

    /// A primary may be cut off just after it has created the ID. Its successor then creates the
    /// same one, so that the two still recognize each other.
    fn proposed_group(&self) -> Option<GroupId> {
        let own = || parse_group_id(self.run_id.as_bytes().last_chunk::<16>()?);
        self.recovery.inherited_group().or_else(own)
    }

    /// A replica takes its primary's ID, or loses its own if the primary has none.
    pub(crate) fn adopt_group(&mut self, out: &mut Out) {
        if let Some(reply) =
            self.primary_link.link().and_then(Link::group).filter(|_| !self.role.is_copying())
        {
            self.recovery.inherit_group(reply.strip_prefix(b"+OK ").and_then(parse_group_id));
            self.set_group(reply.strip_prefix(b"+").and_then(parse_group_id), out);
        }
    }

    /// Gives a new deployment its ID, and forgets Sentinels that have gone. Called from cron.
    pub(crate) fn maintain_group(&mut self, now: Now, out: &mut Out) {
        if self.recovery.is_undecided() || self.clustering.is_some() {
            return;
        } else if self.recovery.role_check().silence(now.mono, self.started) > FORGET_AFTER {
            self.recovery.group_mut().forget_sentinels();
        }
        if self.role.is_primary() && self.recovery.group_mut().watch().is_none() {
            // A replica that was detached without Sentinels is the start of another deployment.
            self.recovery.inherit_group(None);
        }
        let is_established = self.role.is_primary()
            && now.mono.since(self.started) > ID_WAIT
            && self.replica_links.has_online_replica();
        if self.group_id().is_none()
            && is_established
            && !self.is_member()
            && self.sentinels().next().is_some()
        {
            self.set_group(self.proposed_group(), out);
        }
    }
}

/// Writes while the Sentinels may replace this primary.
impl Node {
    /// Checks whether this primary is [cut off](crate::isolation). Called from cron.
    pub(crate) fn check_isolation(&mut self, now: Now, out: &mut Out) {
        if !self.role.is_primary() || self.needs_witness_lease() {
            self.isolation.reset();
        } else if !self.recovery.role_check().is_on() {
            let replicas = self.replica_links.replicas().iter().map(|(_, replica)| replica);
            let online = replicas.filter(|replica| replica.stage == ReplicaState::Online);
            let replica_heard = online.map(|replica| replica.last_seen).max();
            let mut isolation = std::mem::take(&mut self.isolation);
            isolation.check(self.sentinels(), replica_heard, now.mono, out);
            self.isolation = isolation;
        }
        // Until then, the record has to keep describing the previous process.
        if !self.recovery.is_loading() && !self.recovery.role_check().is_on() {
            self.recovery.group_mut().set_electorate(self.isolation.electorate());
        }
    }
}

/// The role after a restart.
impl Node {
    /// Remembers a Sentinel that has published a hello message on this server.
    pub(crate) fn note_hello(&mut self, hello: &[u8], now: Now) {
        if let Ok(hello) = str::from_utf8(hello)
            && !self.recovery.is_loading()
        {
            self.recovery.role_check_mut().on_hello(now.mono);
            self.recovery.group_mut().on_hello(hello, &self.run_id);
        }
    }

    /// The data of a server that starts as a primary is loaded.
    pub(super) fn begin_role_check(&mut self, now: Now, out: &mut Out) {
        // A copy of the directory is meant to be a server of its own, and witnesses know better.
        let is_exempt = self.recovery.is_copied() || self.member.is_enrolled() || self.is_member();
        if let Some(watch) = self.recovery.group_mut().watch().filter(|_| !is_exempt).cloned() {
            let was_replica = self.recovery.last_primary().is_some();
            self.recovery.role_check_mut().begin(
                watch,
                was_replica,
                &self.config.witness_link_options(),
                now.mono,
                out,
            );
            self.pause.hold(hold::ROLE, true);
        }
        if let Some(saved) = self.recovery.group_mut().electorate().filter(|_| !is_exempt).cloned()
        {
            let was_shut_down = self.recovery.was_shut_down() == Some(true);
            self.isolation.inherit(saved, was_shut_down, now.mono);
            self.check_isolation(now, out);
        }
    }

    /// Whether Sentinels know this server by that address.
    fn is_own_address(&self, address: &replication::Target) -> bool {
        let mut sources = self.recovery.role_check().sources().iter();
        address.port == self.config.announced_replication_port()
            && (address.host == self.config.repl.announce_ip
                || sources.any(|source| self.reachable_ip(*source) == address.host))
    }

    #[inline]
    pub(crate) fn advance_role_check(&mut self, now: Now, out: &mut Out) {
        if !self.recovery.role_check().is_on() {
            return;
        }
        let Some(finding) = self.recovery.role_check_mut().finish(now.mono, out) else { return };
        self.pause.hold(hold::ROLE, false);
        let is_primary = !self.role.is_replica() && !self.member.is_elected();
        // The Sentinels may have the run ID of a process that could not save its restart record.
        let successor = finding.successor.filter(|address| !self.is_own_address(address));
        if let Some(primary) = successor.filter(|_| is_primary && !self.recovery.is_closing()) {
            let text = format_args!(
                "This server is configured as a primary, but its Sentinels have made {}:{} the \
                 primary: replicating from it",
                primary.host, primary.port
            );
            out.log(Level::Warning, text);
            self.rescue.before_replicaof();
            let has_shard_data = self.has_shard_data();
            self.replicate_from(primary, now, out);
            if has_shard_data {
                self.protect_shard_data();
            }
        }
        finding.reached.iter().for_each(|sentinel| self.isolation.on_reached(sentinel));
        self.check_isolation(now, out);
        self.update_gates();
    }
}

/// Connections.
impl Node {
    pub(crate) fn is_monitored_by_sentinels(&self) -> bool {
        self.subscriptions.subscriber_count(Topic::Channel, HELLO_CHANNEL.as_bytes()) > 0
    }

    /// The Sentinels' connections to the hello channel.
    pub(crate) fn sentinels(&self) -> impl Iterator<Item = &Session> {
        let subscribers = self.subscriptions.subscribers(HELLO_CHANNEL.as_bytes());
        let sessions = subscribers.filter_map(|id| self.sessions.by_id(id));
        sessions.filter(|session| session.label.name.starts_with("sentinel-"))
    }

    /// The source address of an outgoing connection, unless the node does not listen on it.
    pub(crate) fn reachable_ip(&self, source: IpAddr) -> String {
        let bound = self.config.bind.split_whitespace().map(|word| word.trim_start_matches('-'));
        let covers_source = |word: &str| {
            word.ends_with('*')
                || word.parse().is_ok_and(|ip: IpAddr| ip == source || ip.is_unspecified())
        };
        let is_remote = |word: &&str| !word.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let preferred = bound.clone().find(is_remote).or(bound.clone().next());
        match preferred {
            Some(host) if !bound.clone().any(covers_source) => host.into(),
            _ => source.to_string(),
        }
    }
}
