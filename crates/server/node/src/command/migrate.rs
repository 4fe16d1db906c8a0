//! MIGRATE: starts the transfer, and deletes the keys once the target has them.

use crate::clustering::ClusterState;
use crate::migrate::{MigrateJob, MigrateOptions, MigrateResult};
use crate::node::Node;
use crate::request::RequestContext;
use authority::access::{Condition, Operation, Verdict};
use machine::{ConnId, Now, Out};
use session::{Awaited, Session};
use std::sync::Arc;
use store::events::Event;
use wire::command::CommandId;
use wire::reply::Reply;

const CLUSTER_DOWN: &str = "-CLUSTERDOWN The cluster is down";
const DEMOTED: &str =
    "-UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)";

impl Node {
    /// MIGRATE.
    pub(super) fn migrate(
        &mut self,
        args: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let (mut words, keys) = match MigrateOptions::read(args) {
            Ok(read) => read,
            Err(error) => return Reply::new(cx.buffer, session.protocol).error(error),
        };
        if session.transaction.running.is_some() {
            // Its reply would arrive too late to be part of EXEC's.
            let error = if session.modes.script {
                "ERR MIGRATE is not allowed in scripts"
            } else {
                "ERR Command not allowed inside a transaction"
            };
            return Reply::new(cx.buffer, session.protocol).error(error);
        }
        let keys: Vec<Vec<u8>> =
            keys.into_iter().filter(|key| self.key_exists(session.db, key, cx)).collect();
        if keys.is_empty() {
            return Reply::new(cx.buffer, session.protocol).simple("NOKEY");
        }
        words.vendor = self.config.memory.thresholds.rdb.vendor;
        words.tls = self.config.tls.cluster;
        session.waiting.begin(Awaited::MigrateTarget);
        let job = MigrateJob::new(session.conn, words, session.db, keys);
        self.migrations.begin(job, &self.data.keyspace, cx.now, cx.out);
    }

    /// Whether a key exists. The lookup counts as a read.
    fn key_exists(&mut self, db: u32, key: &[u8], cx: &RequestContext<'_>) -> bool {
        let (db_slot, hash) = (self.data.db_slot(db, key), self.data.keyspace.hash(key));
        self.data
            .at(db_slot, cx.now, cx.stamp, &self.config.memory.thresholds)
            .read(hash, key)
            .is_some()
    }

    /// Completes finished migrations and runs the requests that waited for their keys.
    pub(crate) fn finish_migrations(&mut self, now: Now, out: &mut Out) {
        if !self.may(Operation::WriteSlot(now.mono)) {
            // A successor may have migrated these keys since, and the target have newer values.
            self.migrations.abort_all(CLUSTER_DOWN, out);
        }
        while !self.pause.is_on()
            && let Some(arrival) = self.migrations.take_result()
        {
            self.finish_migration(arrival, now, out);
        }
        for held in self.migrations.take_held() {
            self.run_held(&held, Awaited::Keys, now, out);
        }
    }

    /// Deletes the migrated keys and replies to the client.
    fn finish_migration(&mut self, arrival: MigrateResult, now: Now, out: &mut Out) {
        let MigrateResult { client: requester, mut reply, db, moved } = arrival;
        if !moved.is_empty() {
            match self.verdict(Operation::DeleteMigrated(now.mono)) {
                Verdict::Allow => self.remove_moved(db, &moved, requester),
                Verdict::Reject(Condition::Primary) => reply = DEMOTED.into(),
                Verdict::Reject(_) | Verdict::Delay => reply = CLUSTER_DOWN.into(),
            }
        }
        if reply.starts_with('-') {
            self.statistics.failed(CommandId::Migrate, reply.as_bytes());
        }
        reply += "\r\n";
        if let Some(requester) = requester {
            self.sessions.reply_deferred(requester, Awaited::MigrateTarget, reply.as_bytes(), out);
        }
    }

    fn remove_moved(&mut self, db: u32, moved: &[Arc<[u8]>], requester: Option<ConnId>) {
        let mut removed: Vec<&[u8]> = vec![b"DEL"];
        for key in moved {
            let (db_slot, hash) = (self.data.db_slot(db, key), self.data.keyspace.hash(key));
            let edit = self.data.keyspace.edit_existing(db_slot, hash, key);
            if edit.is_some_and(|mut edit| edit.remove()) {
                self.data.effects.notify(Event::DEL, db, key);
                removed.push(key);
            }
        }
        if removed.len() == 1 {
            return;
        }
        self.data.effects.command(removed.len() as u64 - 1, &removed);
        self.commit(db, &[], &[]);
        let batch =
            if self.files.aof().is_on() { self.files.aof_mut().record_write(None) } else { 0 };
        let commit = self.clustering.as_mut().map_or(0, ClusterState::keys_migrated);
        let lossless = self.member.record_change();
        if let Some(session) = requester.and_then(|requester| self.sessions.get_mut(requester)) {
            let written = &mut session.written;
            (written.offset, written.batch) = (Some(self.stream.end()), batch);
            (written.commit, written.lossless) = (commit, lossless);
            if let Some(clustering) = &mut self.clustering {
                clustering.note_writer(session.conn);
            }
        }
    }
}
