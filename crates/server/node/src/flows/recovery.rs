//! The restart policy in action: startup recovery, the restart record, and copies of data that is
//! about to be replaced.

use crate::blocked::hold;
use crate::node::Node;
use crate::recovery::{DataVersion, FileStatus, Purpose, RecoveryContext, Role, Task};
use authority::restart::{Loss, Mode, Relation, StartupData};
use machine::{FileError, FileOutput, Now, Out, Ticket};
use session::{Session, Topic};
use wire::sentinel::HELLO_CHANNEL;

/// Startup recovery.
impl Node {
    /// How this node is deployed.
    pub(crate) fn restart_mode(&self) -> Mode {
        if self.clustering.is_some() { Mode::Cluster } else { Mode::Standalone }
    }

    /// The saved state has been loaded.
    pub(super) fn begin_recovery(&mut self, now: Now, out: &mut Out) {
        if !self.recovery.is_loading() {
            return;
        }
        self.record_start(now);
        self.stream.forget_own_writes();
        self.protect_inherited_keys(out);
        if self.role.is_replicating() {
            if !self.recovery.starts_as_replica() {
                // It was replaced while it was loading.
                self.record_demotion(None, now, out);
            }
            self.recovery.skip(&self.stream, !self.data.keyspace.is_empty());
            self.defer_to_primary(now, out);
            self.identify_restored_data();
        } else {
            self.begin_role_check(now, out);
            self.recovery.classify(
                &self.stream,
                !self.data.keyspace.is_empty(),
                self.member.is_enrolled(),
                now.mono,
                out,
            );
        }
        self.start_lossless(now, out);
        self.update_record(now, out);
        self.advance_recovery(now, out);
        // A clean or restored primary must end its recovery before a replica is elected for it.
        self.report_replication_state(now, out);
    }

    /// Handles becoming a permanent replica, as opposed to copying back lost writes.
    pub(super) fn defer_to_primary(&mut self, now: Now, out: &mut Out) {
        self.recovery.demote();
        self.pause.hold(hold::RECONNECT, false);
        let (primary, persistent) = (self.primary_link.target(), self.config.is_persistent());
        let relation = primary.and_then(|primary| self.recovery.take_relation(primary, persistent));
        if let Some(relation) = relation.filter(|_| self.stream.is_synced()) {
            self.primary_link.set_relation(relation);
        }
        self.keep_operator_files(now, out);
        self.announce_if_ready(out);
    }

    /// A Holdfast replica may have reported its data with REPLCONF.
    pub(crate) fn replica_introduced(&mut self, session: &Session, now: Now, out: &mut Out) {
        let Some((replica, handshake)) = self.replica_links.handshake(session) else { return };
        if self.recovery.handshake(replica, handshake, now.mono, out) {
            self.replica_links.drop_all(out);
            self.rescue_accepted_writes();
            self.update_record(now, out);
        }
        self.advance_recovery(now, out);
    }

    /// Why a replica must not resync from this primary, if there is a reason.
    pub(crate) fn check_replica(
        &mut self,
        session: &Session,
        now: Now,
        out: &mut Out,
    ) -> Option<Loss> {
        let (replica, handshake) = self.replica_links.handshake(session)?;
        let (own, has_keys) = (self.stream.identity(), !self.data.keyspace.is_empty());
        self.recovery.check_replica(replica, handshake, own, has_keys, now.mono, out)
    }

    /// Takes all steps of the recovery that are due.
    pub(crate) fn advance_recovery(&mut self, now: Now, out: &mut Out) {
        while self.recovery.is_pending() && !self.files.is_loading() && !self.recovery.is_closing()
        {
            let node = RecoveryContext {
                following: &self.primary_link,
                stream: &self.stream,
                has_replica: self.replica_links.has_online_replica(),
                replicas: self.replica_links.replicas().iter().count(),
                rescuing: self.rescue.is_pending(),
                released: self.clustering.as_ref().is_some_and(|cluster| !cluster.is_recovering()),
            };
            match self.recovery.advance(&node, now.mono, out) {
                Task::None => return,
                task => self.carry_out(task, now, out),
            }
        }
    }

    /// The cluster's control plane asks for a copy from the best replica.
    pub(super) fn copy_from_replica(&mut self, now: Now, out: &mut Out) {
        let task = self.recovery.start_copy(now.mono, out);
        self.carry_out(task, now, out);
    }

    fn carry_out(&mut self, task: Task, now: Now, out: &mut Out) {
        match task {
            Task::None => {}
            Task::StartCopy(source) => {
                self.keep_operator_files(now, out);
                self.start_copy(source, now, out);
            }
            Task::EndCopy(why) => self.promote(why, now, out),
            Task::Record => self.update_record(now, out),
            Task::Serve { hold_writes } => {
                self.pause.hold(hold::RECONNECT, hold_writes);
                self.announce_if_ready(out);
            }
            Task::ReleaseWrites => self.pause.hold(hold::RECONNECT, false),
        }
    }
}

/// The restart record.
impl Node {
    /// Brings the restart record up to date.
    pub(crate) fn update_record(&mut self, now: Now, out: &mut Out) {
        let role = match self.primary_link.target() {
            Some(primary) => Role::Replica(self.primary_link.is_up().then(|| primary.clone())),
            None => Role::Primary {
                connected: self.replica_links.recovery_sources(&self.sessions),
                monitored: self
                    .subscriptions
                    .subscriber_count(Topic::Channel, HELLO_CHANNEL.as_bytes())
                    > 0,
            },
        };
        if self.config.is_declared() {
            let status = FileStatus {
                is_aof_on: self.files.aof().is_on(),
                is_up_to_date: !self.member.is_enrolled() || self.member.is_in_sync(),
            };
            self.recovery.note_files(status, &self.config);
        }
        self.recovery.update_record(self.stream.identity(), role, &self.config, now.mono, out);
        if self.recovery.has_record() {
            self.save_history(now, out);
        }
    }

    /// Handles the completion of a file operation on the restart record.
    pub(crate) fn recovery_step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        now: Now,
        out: &mut Out,
    ) {
        if !self.recovery.file_step(ticket, result, out) {
            return;
        }
        if !self.files.aof().is_on() {
            self.recovery.aof_failed();
        }
        self.update_record(now, out);
        self.exit_if_recorded(now, out);
    }
}

/// Copies of data that is about to be replaced.
impl Node {
    /// A primary that started without data is about to get that of its replicas.
    pub(crate) fn rescue_accepted_writes(&mut self) {
        if self.data.has_data() {
            self.rescue.request(Purpose::AcceptedWrites);
        }
    }

    pub(crate) fn data_version(&self) -> DataVersion {
        DataVersion { id: self.stream.identity().id, last_write: self.stream.last_write_offset() }
    }

    /// Whether this server's data is that of its shard or Sentinel group, and is worth protecting
    /// from a primary that has lost its own.
    pub(crate) fn has_shard_data(&self) -> bool {
        if self.has_served_as_primary() {
            // Without persistence, a file is left over from a full sync and may be of any age.
            let may_have_file = self.recovery.is_loading() || self.recovery.loaded().is_some();
            return self.config.is_persistent() || !may_have_file;
        }
        let relation = self.primary_link.relation(&self.config);
        matches!(relation, Relation::Live | Relation::Stored | Relation::Repointed)
    }

    /// A Sentinel or the cluster, and not the operator, has just given another primary to a server
    /// that [has the shard's data](Node::has_shard_data).
    pub(crate) fn protect_shard_data(&mut self) {
        self.primary_link.set_relation(Relation::Repointed);
        self.identify_restored_data();
    }

    /// Puts the keys of a backup that has no replication ID under this process's own ID. A primary
    /// that has lost its files could not copy them otherwise.
    fn identify_restored_data(&mut self) {
        let is_repointed = self.primary_link.relation(&self.config) == Relation::Repointed;
        let is_restored = self.recovery.startup_data() == StartupData::Restored;
        if is_repointed && is_restored && !self.stream.was_synced() {
            self.stream.mark_synced();
        }
    }

    /// Replication would overwrite files that the operator has put in place.
    fn keep_operator_files(&mut self, now: Now, out: &mut Out) {
        let (dump, aof) = self.recovery.take_external();
        if dump {
            self.rescue.keep_dump(&self.config, now, out);
        }
        // An AOF is appended to, so a second name would not preserve it.
        if aof && !self.data.keyspace.is_empty() {
            self.rescue.request(Purpose::OperatorAof);
        }
    }

    /// Starts a requested rescue save once no other snapshot is running.
    pub(crate) fn advance_rescue(&mut self, now: Now, out: &mut Out) {
        if self.snapshot.is_running() || self.files.is_loading() || self.recovery.is_closing() {
            return;
        }
        if self.rescue.is_pending() && !self.data.has_data() {
            self.rescue.on_empty_dataset();
        }
        if let Some(path) = self.rescue.start(self.data_version(), &self.config, now) {
            let temporary = self.config.temporary_dump("", self.metrics.pid);
            let form = self.rdb_format(false, now);
            self.start_file(temporary, path, form, now, out);
        }
    }

    /// Handles the completion of a rescue save.
    pub(super) fn rescue_saved(&mut self, now: Now, out: &mut Out) {
        match self.rescue.saved(&self.config, out) {
            Some(Purpose::LateReplica) => self.primary_link.accept_loss(now.mono),
            Some(
                Purpose::Overruled
                | Purpose::Demoted
                | Purpose::DemotedByOperator
                | Purpose::Outvoted,
            ) => {
                self.primary_link.retry_now(now.mono);
            }
            _ => {}
        }
        if self.primary_link.may_switch() {
            self.switch_data(now, out);
        }
        self.tick_link(now, out);
    }
}
