//! REPLICAOF, FAILOVER, REPLCONF, PSYNC, SYNC, ROLE and the replication section of INFO.

use crate::comparison::REPORT_OPTION;
use crate::node::Node;
use crate::recovery::REFUSAL_HINT;
use crate::request::RequestContext;
use cluster::message::FailoverCause;
use machine::{Action, Level, Now, SocketOption};
use replication::{Link, PsyncDecision, ReplconfReply, ReplicationId, Target};
use session::{Awaited, Session};
use std::fmt::{Display, Write};
use wire::number;
use wire::reply::Reply;

/// Role changes.
impl Node {
    /// REPLICAOF and SLAVEOF.
    pub(super) fn replicaof(
        &mut self,
        args: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        if self.clustering.is_some() {
            return reply.error("ERR REPLICAOF not allowed in cluster mode.");
        }
        if self.failover.is_on() {
            return reply.error("ERR REPLICAOF not allowed while failing over.");
        }
        if args[1].eq_ignore_ascii_case(b"no") && args[2].eq_ignore_ascii_case(b"one") {
            return self.replicaof_no_one(session, cx);
        }
        let port = number::parse_i64(args[2]).and_then(|port| u16::try_from(port).ok());
        let Some(port) = port else {
            return reply.error("ERR Invalid master port");
        };
        let target = Target { host: String::from_utf8_lossy(args[1]).into_owned(), port };
        if self.primary_link.target() == Some(&target) && self.primary_link.refused().is_none() {
            if !self.primary_link.is_up() && !session.label.name.starts_with("sentinel-") {
                self.recovery.forget_primary();
            }
            cx.out.log(
                Level::Notice,
                format_args!(
                    "REPLICAOF would result into synchronization with the master we are \
                     already connected with. No operation performed."
                ),
            );
            return reply.simple("OK Already connected to specified master");
        }
        if self.is_member() || self.member.is_elected() {
            return reply.error(
                "ERR The deployment assigns the roles. To change the primary, send it FAILOVER",
            );
        }
        reply.ok();
        self.rescue.before_replicaof();
        let is_failover = session.label.name.starts_with("sentinel-") && self.has_shard_data();
        self.replicate_from(target, cx.now, cx.out);
        if is_failover {
            self.protect_shard_data();
        }
    }

    fn replicaof_no_one(&mut self, session: &mut Session, cx: &mut RequestContext<'_>) {
        if self.needs_election() {
            return self.request_election(session, cx);
        }
        Reply::new(cx.buffer, session.protocol).ok();
        if self.primary_link.refused().is_some() {
            self.rescue.guard_next_resync();
        }
        if !session.label.name.starts_with("sentinel-") {
            self.recovery.group_mut().forget_sentinels();
            self.isolation.forget_silent_peers(cx.now.mono);
        }
        self.record_requested_promotion(FailoverCause::Replicaof, cx.now);
        self.promote("user request", cx.now, cx.out);
    }

    /// FAILOVER.
    pub(super) fn failover(
        &mut self,
        words: &[&[u8]],
        session: &Session,
        cx: &mut RequestContext<'_>,
    ) {
        let result = self.begin_failover(words, cx.now, cx.out);
        let mut reply = Reply::new(cx.buffer, session.protocol);
        match result {
            Ok(()) => reply.ok(),
            Err(why) => reply.error(why),
        }
    }

    /// PSYNC FAILOVER: promotes this replica at its primary's request.
    fn psync_failover(
        &mut self,
        args: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) -> Result<(), &'static str> {
        let id = String::from_utf8_lossy(args[1]).into_owned();
        cx.out.log(Level::Warning, format_args!("Failover request received for replid {id}."));
        if self.clustering.is_some() {
            return Err("ERR PSYNC FAILOVER not allowed in cluster mode.");
        }
        if self.role.is_primary() {
            return Err("ERR PSYNC FAILOVER can't be sent to a master.");
        }
        let own_id = self.stream.identity().id;
        if !self.stream.is_synced() || !id.eq_ignore_ascii_case(own_id.as_str()) {
            return Err("ERR PSYNC FAILOVER replid must match my replid.");
        }
        // It would exit before its new role is saved, and both servers would restart as replicas.
        if self.shutdown.is_in_progress() {
            return Err("ERR PSYNC FAILOVER refused: this node is shutting down.");
        }
        if self.needs_election() {
            return self.stand_for_failover(args, session, cx);
        }
        if self
            .replica_links
            .handshake(session)
            .is_some_and(|(_, handshake)| handshake.copy.is_some())
        {
            return Err("ERR PSYNC FAILOVER from a lossless shard that this node is not in.");
        }
        let remote = session.remote();
        self.record_requested_promotion(FailoverCause::Manual, cx.now);
        self.promote(&format!("failover request from '{remote}'"), cx.now, cx.out);
        Ok(())
    }
}

/// Commands that replicas send.
impl Node {
    /// REPLCONF.
    pub(super) fn replconf(
        &mut self,
        args: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        match args {
            // UPGRADE(0.4): its in-sync replicas send their record.
            [_, b"shard", _] => return Reply::new(cx.buffer, session.protocol).ok(),
            [_, REPORT_OPTION, words @ ..] if session.modes.replica => {
                return self.take_digest_report(session.conn, words);
            }
            [_, b"primary-id", id] => return self.verify_node_id(id, session, cx),
            [_, b"group", id] => {
                if self.verify_group(id, session, cx) {
                    Reply::new(cx.buffer, session.protocol).simple(&self.group_reply());
                }
                return;
            }
            _ => {}
        }
        let answer = self.replica_links.replconf(session.conn, &args[1..], cx.now.mono);
        let mut reply = Reply::new(cx.buffer, session.protocol);
        match answer {
            ReplconfReply::Ok => match self.member.record_text() {
                Some(record) if args.get(1) == Some(&&b"copy"[..]) => reply.simple(&record),
                _ => reply.ok(),
            },
            ReplconfReply::Error(text) => reply.error(&text),
            // Only this node's primary may send GETACK, which is handled where its stream is
            // applied.
            ReplconfReply::NoReply | ReplconfReply::Acknowledge => {}
        }
        self.replica_introduced(session, cx.now, cx.out);
    }

    /// REPLCONF PRIMARY-ID. The rest of a handshake that is meant for another node must not run,
    /// because this node would act on what it reports.
    fn verify_node_id(&self, id: &[u8], session: &mut Session, cx: &mut RequestContext<'_>) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        let member = self.member.node_id().map(Some);
        match self
            .clustering
            .as_ref()
            .map(|cluster| cluster.topology().map(|topology| topology.me().id))
            .or(member)
        {
            Some(Some(own)) if own.0 == id => return reply.ok(),
            Some(Some(own)) => reply.error(&format!("ERR This node has the ID {own}")),
            Some(None) => reply.error("LOADING this node has not read its ID yet"),
            None if self.config.is_declared() => reply.error("ERR This node has not joined yet"),
            None => reply.error("ERR This instance has cluster support disabled"),
        }
        session.closing = true;
    }

    /// REPLAY.
    pub(super) fn begin_replay(
        &mut self,
        job: &[u8],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        match (job.to_ascii_lowercase().as_slice(), self.config.clients.standby) {
            (b"restore", false) => {}
            (b"mirror", true) => self.replays.set_mirror(Some(session.conn), cx.out),
            (b"restore", true) => return reply.error("ERR This server is a standby"),
            (b"mirror", false) => return reply.error("ERR This server is not a standby"),
            _ => return reply.error("ERR syntax error"),
        }
        self.replays.add(session.conn);
        (session.modes.import_source, session.modes.replays) = (true, true);
        reply.ok();
    }

    /// PSYNC: accepts a partial resync, or queues the replica for a full one.
    pub(super) fn psync(
        &mut self,
        args: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        if self.replica_links.is_attached(session.conn) {
            // Already a replica: a reply would corrupt its stream.
            return;
        }
        let word = args.get(3).filter(|word| word.eq_ignore_ascii_case(b"failover"));
        if word.is_some()
            && let Err(why) = self.psync_failover(args, session, cx)
        {
            return Reply::new(cx.buffer, session.protocol).error(why);
        }
        if session.waiting.is_for(Awaited::Witnesses) {
            return;
        }
        if let Some(why) = self.sync_rejection(session, cx) {
            return Reply::new(cx.buffer, session.protocol).error(&why);
        }
        if let Some(loss) = self.check_replica(session, cx.now, cx.out) {
            self.update_record(cx.now, cx.out);
            return Reply::new(cx.buffer, session.protocol).error(&replication::loss_error(loss));
        }
        let replica_name = self.replica_links.name(session);
        cx.out.log(Level::Notice, format_args!("Replica {replica_name} asks for synchronization"));
        let Some(next) = number::parse_i64(args[2]) else {
            cx.out.log(
                Level::Warning,
                format_args!(
                    "Replica {replica_name} asks for synchronization but with a wrong offset"
                ),
            );
            let text = "ERR value is not an integer or out of range";
            return Reply::new(cx.buffer, session.protocol).error(text);
        };
        // PSYNC names the next byte it wants, counted from one.
        let next = next.checked_sub(1).and_then(|next| u64::try_from(next).ok());
        let asked = ReplicationId::parse(args[1]).zip(next);
        let placed = self.attach_replica(session, cx);
        let resume_from = asked.filter(|_| placed);
        match self.replica_links.psync(session.conn, resume_from, &self.stream, cx.now.mono) {
            PsyncDecision::Continue => {
                let id = self.stream.identity().id;
                let line = if self.replica_links.supports_psync2(session.conn) {
                    format!("+CONTINUE {id}\r\n")
                } else {
                    String::from("+CONTINUE\r\n")
                };
                cx.buffer.extend_from_slice(line.as_bytes());
                cx.out.log(
                    Level::Notice,
                    format_args!("Partial resynchronization request from {replica_name} accepted."),
                );
            }
            PsyncDecision::Full if args[1] != b"?" => {
                self.replica_links.refused_partial(&replica_name, asked, &self.stream, cx.out);
            }
            PsyncDecision::Full => {}
        }
    }

    /// SYNC: a full sync for clients that predate PSYNC.
    pub(super) fn sync(&mut self, session: &mut Session, cx: &mut RequestContext<'_>) {
        if self.replica_links.is_attached(session.conn) {
            return;
        }
        if let Some(why) = self.sync_rejection(session, cx) {
            return Reply::new(cx.buffer, session.protocol).error(&why);
        }
        let replica_name = self.replica_links.name(session);
        cx.out.log(Level::Notice, format_args!("Replica {replica_name} asks for synchronization"));
        self.attach_replica(session, cx);
        self.replica_links.sync(session.conn, cx.now.mono);
    }

    /// Returns the error reply if this node cannot serve a sync now.
    fn sync_rejection(&self, session: &Session, cx: &RequestContext<'_>) -> Option<String> {
        let handshake = self.replica_links.handshake(session);
        if handshake.is_some_and(|(_, handshake)| handshake.is_from_older_release()) {
            return Some(format!("ERR The replica {}", wire::release::TOO_OLD));
        }
        let recovering = self.clustering.as_ref().is_some_and(|cluster| cluster.is_recovering());
        let is_unelected = self.needs_witness_lease() && !self.member.is_elected();
        if (is_unelected || self.has_outdated_role()) && self.invites_replicas() {
            return Some(replication::COPY_LOST.into());
        }
        if recovering || self.recovery.is_undecided() || is_unelected {
            return Some(
                "LOADING this primary does not know yet whether its data is current".into(),
            );
        }
        if self.failover.is_on() {
            return Some("NOMASTERLINK Can't SYNC while failing over".into());
        }
        let linked = self.role.is_primary() || self.primary_link.is_up();
        // A restarted primary copies back its lost writes while the link to it is down.
        if !linked && !self.replica_links.is_recovering_primary(session.conn) {
            return Some(replication::NO_PRIMARY_LINK.into());
        }
        // Pending replies would be mistaken for part of the snapshot.
        if !cx.buffer.is_empty() || cx.out.queued(session.conn) > 0 {
            return Some("ERR SYNC and PSYNC are invalid with pending output".into());
        }
        let endless = self.replica_links.wants_filter_without_eof(session.conn);
        endless.then(|| "ERR Filtered replica requires EOF capability".into())
    }

    /// Creates the backlog and marks the connection as a replica's. Returns whether the dataset
    /// already belonged to the replication ID.
    fn attach_replica(&mut self, session: &mut Session, cx: &mut RequestContext<'_>) -> bool {
        self.ensure_backlog();
        session.modes.replica = true;
        session.set_gates();
        cx.out.set_first(session.conn, true);
        if self.config.repl.disable_nodelay {
            cx.out.act(Action::SetSocketOption { conn: session.conn, option: SocketOption::Nagle });
        }
        cx.out.hold_writes(true);
        if self.member.is_enrolled() {
            self.member.wake_shard();
        }
        self.stream.mark_synced()
    }
}

/// ROLE and INFO.
impl Node {
    /// ROLE.
    pub(super) fn role(&self, reply: &mut Reply<'_>) {
        let end = self.stream.end() as i64;
        if let Some(link) = self.primary_link.link() {
            reply.array(5);
            reply.bulk(b"slave");
            reply.bulk(link.target().host.as_bytes());
            reply.integer(i64::from(link.target().port));
            reply.bulk(link.state_name().as_bytes());
            return reply.integer(if self.stream.is_synced() { end } else { -1 });
        }
        reply.array(3);
        reply.bulk(b"master");
        reply.integer(end);
        self.replica_links.reply_role(&self.sessions, reply);
    }

    /// Returns the replication section of INFO, as `name:value` lines.
    pub(super) fn replication_section(&self, now: Now) -> String {
        let mut text = String::new();
        let mut line = |name: &str, value: &dyn Display| {
            // Writing to a String cannot fail.
            let _ = write!(text, "{name}:{value}\r\n");
        };
        match self.primary_link.link() {
            None => line("role", &"master"),
            Some(link) => self.link_lines(link, now, &mut line),
        }
        line("connected_slaves", &self.replica_links.replicas().iter().count());
        if self.config.repl.min_replicas > 0 && self.config.repl.max_lag > 0 {
            line("min_slaves_good_slaves", &self.replica_links.good());
        }
        let replicas = self.replica_links.info_lines(&self.sessions, now.mono);
        for replica in replicas.lines() {
            if let Some((name, value)) = replica.split_once(':') {
                line(name, &value);
            }
        }
        if self.config.clients.standby {
            line("standby", &1);
        }
        self.recovery.info(&mut line);
        if let Some(id) = self.group_id() {
            line("sentinel_group", &format_args!("{id:016x}"));
        }
        self.lossless_fields(now.mono, &mut line);
        line("master_failover_state", &self.failover.name());
        line("master_replid", &self.stream.identity().id);
        match self.stream.identity().previous {
            Some((id, upto)) => {
                line("master_replid2", &id);
                line("master_repl_offset", &self.stream.end());
                line("second_repl_offset", &(upto + 1));
            }
            None => {
                line("master_replid2", &"0000000000000000000000000000000000000000");
                line("master_repl_offset", &self.stream.end());
                line("second_repl_offset", &-1);
            }
        }
        let backlog = self.stream.backlog();
        line("repl_backlog_active", &u8::from(backlog.is_some()));
        line("repl_backlog_size", &self.config.repl_backlog_size);
        let first = backlog.map_or(0, |backlog| backlog.start() + 1);
        let length = backlog.map_or(0, |backlog| backlog.end() - backlog.start());
        line("repl_backlog_first_byte_offset", &first);
        line("repl_backlog_histlen", &length);
        // Only while a backup can reach further back than a replica.
        let earlier = self.stream.earlier_ids();
        if let Some(start) = backlog.map(|backlog| backlog.history_start() + 1)
            && (start < first || earlier.count() > 1)
        {
            line("repl_history_first_byte_offset", &start);
            line("repl_history_ids", earlier);
        }
        text
    }
    /// Writes the INFO fields about the link to the primary.
    fn link_lines(&self, link: &Link, now: Now, line: &mut dyn FnMut(&str, &dyn Display)) {
        let up = link.is_streaming();
        line("role", &"slave");
        line("master_host", &wire::words::one_line(&link.target().host));
        line("master_port", &link.target().port);
        line("master_link_status", &if up { "up" } else { "down" });
        let last_io_seconds = now.mono.since(link.last_io()).as_millis() / 1000;
        line("master_last_io_seconds_ago", &if up { last_io_seconds as i64 } else { -1 });
        line("master_sync_in_progress", &u8::from(link.is_syncing()));
        let paused = self.primary_link.paused() as u64;
        line("slave_read_repl_offset", &(self.stream.end() + paused));
        line("slave_repl_offset", &self.stream.confirmed());
        if let Some(progress) = link.progress() {
            let total = progress.total.unwrap_or(0);
            line("master_sync_total_bytes", &total);
            line("master_sync_read_bytes", &progress.read);
            line("master_sync_left_bytes", &(total as i64 - progress.read as i64));
            let percent = progress.read as f64 * 100.0 / total.max(1) as f64;
            let percent = if total > 0 { percent } else { 0.0 };
            line("master_sync_perc", &format_args!("{percent:.2}"));
            line("master_sync_last_io_seconds_ago", &last_io_seconds);
        }
        if let Some(since) = link.down_since() {
            let seconds = now.mono.since(since).as_millis() / 1000;
            line("master_link_down_since_seconds", &seconds);
        }
        if let Some(loss) = self.primary_link.refused() {
            line("master_refused", &loss.name());
            if self.clustering.is_none() {
                line("master_refused_hint", &REFUSAL_HINT);
            }
        }
        if let Some(why) = self.primary_link.unreadable() {
            line("master_sync_error", &why);
        }
        if self.stream.has_diverged() {
            line("master_diverged", &1);
        }
        let is_out_of_sync = self.member.is_out_of_sync();
        line("slave_priority", &if is_out_of_sync { 0 } else { self.config.repl.priority });
        line("slave_read_only", &u8::from(self.config.replica.read_only));
        line("replica_announced", &u8::from(self.config.repl.announced));
    }
}
