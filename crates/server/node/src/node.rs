//! The server's state machine: its components, and the dispatch of events to them.

use crate::blocked::{BlockedClients, Pause, Waits};
use crate::clients::{ClientLimits, ClientLists, Monitors};
use crate::clustering::ClusterState;
use crate::config_rewriter::ConfigRewriter;
use crate::data::Store;
use crate::debug_switches::DebugSwitches;
use crate::failover::Failover;
use crate::file_owner::{FileIds, FileOwner};
use crate::index_waiters::IndexWaiters;
use crate::isolation::Isolation;
use crate::listeners::Listeners;
use crate::long_reads::LongReads;
use crate::long_writes::LongWrites;
use crate::member::OptionalMember;
use crate::memory::{Memory, OomScore};
use crate::migrate::Migrations;
use crate::persistence::Persistence;
use crate::primary::ReplicaLinks;
use crate::proxy_start::{ProxyStart, ProxyStartResult};
use crate::recovery::{DataFile, Recovery, SafetyCopy};
use crate::replays::Replays;
use crate::replica::PrimaryLink;
use crate::replication_stream::{ReplicationStream, new_id};
use crate::request::{CommandDispatch, ParsedInput, specs};
use crate::scripting::Scripting;
use crate::set_aside_files::SetAsideFiles;
use crate::shared_settings::SharedSettings;
use crate::shutdown::Shutdown;
use crate::slot_jobs::{ShardMarkers, SlotClaims, SlotExport, SlotImport, SlotJobs, SlotPause};
use crate::snapshot::Snapshot;
use crate::statistics::{CommandLogs, SlotStats, Statistics};
use crate::turns::Turns;
use crate::usage::Usage;
use crate::user_pacing::UserPacing;
use authority::restart::Mode;
use authority::role::Role;
use config::{Allowed, Config, ConfigSet};
use machine::{
    Action, Address, CloseReason, ConnId, Detail, Event, FileError, FileOutput, Instant, Level,
    Machine, Now, Out, Parsed, Parser, ProcessMetrics, Span, Status, Ticket, TlsInfo,
};
use replication::Target;
use session::acl::AclState;
use session::event_log::EventLog;
use session::tls::Certificates;
use session::{Sessions, Subscriptions, Tracking, gate};
use std::collections::VecDeque;
use store::access::LfuPolicy;
use store::command::Expired;
use store::keyspace::Keyspace;
use store::random::Random;

/// The interval of the periodic tasks.
pub(crate) const CRON_PERIOD: Span = Span::millis(100);

/// The parameters of a new node.
pub struct Setup {
    /// The configuration.
    pub config: Config,
    /// Random bytes, from which the hash seed and generated passwords are derived.
    pub secret: [u8; 16],
    /// `run_id`: forty hexadecimal digits, new for each process.
    pub run_id: String,
    /// The control plane's address, in cluster mode.
    pub control: Address,
    /// The address of the proxy at `proxy-port`, if there is one.
    pub proxy: Option<Address>,
}

/// One server and all its components.
///
/// Send [`Event::Started`] first; the node then asks to listen. Client input arrives as `Received`,
/// and deferred work runs at `TurnEnd`.
pub struct Node {
    pub(crate) config: Config,
    pub(crate) run_id: String,
    pub(crate) random: Random,
    pub(crate) started: Instant,
    pub(crate) metrics: ProcessMetrics,
    /// When the current event-loop iteration began.
    pub(crate) turn_began: Instant,
    pub(crate) next_cron: Instant,

    // Requests.
    pub(crate) specs: Vec<CommandDispatch>,
    pub(crate) sessions: Sessions,
    /// The admission checks that are active for every session, as `gate` bits.
    pub(crate) active_gates: u32,
    /// Moving average of the reply size in bytes. It decides how much of an entry to prefetch.
    pub(crate) average_reply_len: usize,
    pub(crate) statistics: Statistics,
    pub(crate) command_logs: CommandLogs,
    pub(crate) slot_stats: SlotStats,

    // Clients.
    pub(crate) listeners: Listeners,
    pub(crate) certificates: Certificates<ConfigSet>,
    pub(crate) acl: AclState,
    pub(crate) pause: Pause,
    pub(crate) waits: Waits,
    pub(crate) blocking: BlockedClients,
    pub(crate) limits: ClientLimits,
    pub(crate) listings: ClientLists,
    pub(crate) long_reads: LongReads,
    pub(crate) long_writes: LongWrites,
    pub(crate) index_waiters: IndexWaiters,
    pub(crate) turns: Turns,
    pub(crate) usage: Usage,
    pub(crate) user_pacing: UserPacing,
    /// The IDs of the sessions that were [accepted beyond `maxclients`](gate::PROVISIONAL), oldest
    /// first. Some may have ended or been admitted since.
    pub(crate) provisional: VecDeque<u64>,
    pub(crate) monitors: Monitors,
    pub(crate) replays: Replays,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) tracking: Tracking,
    /// The ID of the client whose request runs or ran last; 0 during background work.
    pub(crate) current_client: u64,
    pub(crate) switches: DebugSwitches,
    pub(crate) rewriting: ConfigRewriter,
    pub(crate) scripting: Scripting,

    // Data.
    pub(crate) data: Store,
    /// The hash seed that applies while neither a directive nor a deployment has one.
    pub(crate) own_hash_seed: String,
    pub(crate) memory: Memory,
    pub(crate) oom: OomScore,
    pub(crate) snapshot: Snapshot,
    pub(crate) files: Persistence,
    pub(crate) file_ids: FileIds,
    pub(crate) set_aside_files: SetAsideFiles,
    pub(crate) shutdown: Shutdown,

    // Replication and cluster.
    /// Changed only in `flows/role.rs`.
    pub(crate) role: Role,
    pub(crate) stream: ReplicationStream,
    pub(crate) replica_links: ReplicaLinks,
    pub(crate) primary_link: PrimaryLink,
    pub(crate) failover: Failover,
    pub(crate) isolation: Isolation,
    pub(crate) recovery: Recovery,
    pub(crate) rescue: SafetyCopy,
    pub(crate) migrations: Migrations,
    pub(crate) event_log: EventLog,
    pub(crate) proxy_start: ProxyStart,
    /// The settings that a deployment has set over the files. A server that leaves keeps them.
    pub(crate) shared: SharedSettings,
    /// In a deployment only.
    pub(crate) member: OptionalMember,
    /// In cluster mode only.
    pub(crate) clustering: Option<ClusterState>,

    // Atomic slot migration.
    pub(crate) slot_jobs: SlotJobs,
    pub(crate) slot_markers: ShardMarkers,
    pub(crate) slot_export: Option<Box<SlotExport>>,
    pub(crate) slot_import: Option<Box<SlotImport>>,
    pub(crate) slot_claims: SlotClaims,
    pub(crate) slot_pause: SlotPause,
}

/// The most units of active expiry per cycle. One unit examines twenty keys.
pub(crate) const EXPIRE_UNITS: u32 = 16;

/// A seed from the run id, which is random.
fn seed(run_id: &str) -> u64 {
    run_id.bytes().fold(0, |seed: u64, byte| seed.rotate_left(5) ^ u64::from(byte))
}

fn new_store(setup: &Setup, seed: u64) -> Store {
    let clustered = setup.config.cluster.enabled;
    let databases = if clustered { setup.config.cluster_databases } else { setup.config.databases };
    Store::new(Keyspace::new(databases, clustered, setup.secret), LfuPolicy::new(!seed))
}

impl Node {
    /// Creates a node that has not started yet.
    pub fn new(setup: Setup) -> Self {
        let (clustered, seed) = (setup.config.cluster.enabled, seed(&setup.run_id));
        let mut node =
            Node::assemble(setup, clustered, seed, Random::new(seed), FileIds::default());
        node.follow_hash_seed();
        node
    }

    fn assemble(
        setup: Setup,
        clustered: bool,
        seed: u64,
        mut random: Random,
        mut file_ids: FileIds,
    ) -> Self {
        let forwarder = setup.proxy.filter(|_| !clustered);
        // A client keeps its connection in a failover, and its old ID must not be another client's
        // on the new primary. The IDs stay exact as the numbers of JavaScript.
        let first_ids =
            if setup.config.is_replica_set() { Random::new(seed).number() >> 44 << 32 } else { 0 };
        let sessions = Sessions::with_ids_after(first_ids);
        Node {
            data: new_store(&setup, seed),
            stream: ReplicationStream::new(new_id(&mut random)),
            own_hash_seed: crate::hash_seed::derive(&setup.secret),
            member: OptionalMember::new(&setup.config, forwarder, seed, &mut file_ids),
            rewriting: ConfigRewriter::new(&setup.config),
            shared: SharedSettings::new(&setup.config),
            config: setup.config,
            run_id: setup.run_id,
            random,
            started: Instant::default(),
            metrics: ProcessMetrics::default(),
            set_aside_files: SetAsideFiles::default(),
            turn_began: Instant::default(),
            next_cron: Instant::default(),
            specs: specs(),
            sessions,
            active_gates: 0,
            average_reply_len: 0,
            statistics: Statistics::new(1),
            command_logs: CommandLogs::default(),
            slot_stats: SlotStats::default(),
            listeners: Listeners::default(),
            certificates: Certificates::default(),
            acl: AclState::new(&setup.secret, |op, out| FileOwner::AclFile.submit(op, out)),
            pause: Pause::default(),
            waits: Waits::default(),
            blocking: BlockedClients::default(),
            limits: ClientLimits::default(),
            listings: ClientLists::default(),
            long_reads: LongReads::default(),
            long_writes: LongWrites::default(),
            index_waiters: IndexWaiters::default(),
            turns: Turns::default(),
            usage: Usage::default(),
            user_pacing: UserPacing::default(),
            monitors: Monitors::default(),
            replays: Replays::default(),
            subscriptions: Subscriptions::default(),
            tracking: Tracking::default(),
            current_client: 0,
            switches: DebugSwitches::default(),
            scripting: Scripting::default(),
            memory: Memory::default(),
            oom: OomScore::default(),
            snapshot: Snapshot::default(),
            files: Persistence::default(),
            file_ids,
            shutdown: Shutdown::new(setup.proxy),
            role: Role::default(),
            replica_links: ReplicaLinks::default(),
            primary_link: PrimaryLink::default(),
            failover: Failover::default(),
            isolation: Isolation::default(),
            recovery: Recovery::new(if clustered { Mode::Cluster } else { Mode::Standalone }),
            rescue: SafetyCopy::default(),
            migrations: Migrations::default(),
            event_log: EventLog::default(),
            provisional: VecDeque::new(),
            proxy_start: ProxyStart::new(setup.proxy.is_some()),
            clustering: clustered.then(|| ClusterState::new(setup.control, setup.proxy)),
            slot_jobs: SlotJobs::default(),
            slot_markers: ShardMarkers::default(),
            slot_export: None,
            slot_import: None,
            slot_claims: SlotClaims::default(),
            slot_pause: SlotPause::default(),
        }
    }

    /// Records the certificates that the driver has loaded for the configuration.
    #[must_use]
    pub fn with_certificates(mut self, info: Option<TlsInfo>) -> Self {
        if let Some((settings, info)) = self.config.tls.settings().zip(info) {
            self.certificates = Certificates::loaded(settings, info);
        }
        self
    }

    /// Sets the deployment's settings, which have been applied to the configuration.
    #[must_use]
    pub fn with_settings(mut self, settings: SharedSettings) -> Self {
        self.shared = settings;
        self.follow_hash_seed();
        self
    }

    /// The configuration in force.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Sets the address of the process's [`LeaseKeeper`](lossless::LeaseKeeper).
    #[must_use]
    pub fn with_lease_keeper(mut self, address: Address) -> Self {
        self.member.set_keeper(address);
        self
    }

    /// Sets the address of the machine that handles [`StartProxy`](crate::StartProxy).
    #[must_use]
    pub fn with_proxy_starter(mut self, address: Address) -> Self {
        self.proxy_start.set_starter(address);
        self
    }

    /// Sets the name of the host, by which a deployment orders its servers.
    #[must_use]
    pub fn with_hostname(mut self, name: &str) -> Self {
        self.member.set_hostname(name);
        self
    }

    /// Loads this file at startup, instead of the one that `appendonly` names.
    #[must_use]
    pub fn with_startup_file(mut self, file: Option<DataFile>) -> Self {
        self.files.set_startup_file(file);
        self
    }

    fn start(&mut self, now: Now, out: &mut Out) {
        self.started = now.mono;
        self.set_log_level(out);
        self.configure_driver(None, out);
        self.statistics.set_rate(out.ticks_per_second());
        self.set_slow_ticks();
        self.memory.start(Memory::used(&self.data.keyspace, out));
        self.apply_memory_config(true, out);
        // Replies are held until the end of the iteration, when the lease is checked again.
        out.hold_writes(self.clustering.is_some());
        self.warn_about_repl_timeout(out);
        self.certificates.log_warnings(now, out);
        self.recovery.begin(self.file_ids.next(), &self.config, out);
        self.open_history(out);
        self.load_saved(now, out);
        self.start_member(out);
        // A member's role is in its state file.
        if !self.config.is_replica_set() {
            self.apply_replicaof(now, out);
        }
        for warning in self.config.warnings(&Config::default()) {
            out.log(Level::Warning, format_args!("{warning}"));
        }
        self.adjust_oom(out);
        // In cluster mode, listening starts when the first topology tells the node its identity.
        if self.clustering.is_none() {
            self.listeners.listen(&self.config, out);
        }
    }

    /// Starts as the replica that `replicaof` makes this node.
    pub(crate) fn apply_replicaof(&mut self, now: Now, out: &mut Out) {
        if let Some((host, port)) = self.config.replicaof.clone().rsplit_once(' ') {
            let target = Target { host: host.into(), port: port.parse().unwrap_or(0) };
            self.recovery.start_as_replica();
            self.replicate_from(target, now, out);
        }
    }

    /// Warns if `repl-timeout` would expire between two replication PINGs.
    fn warn_about_repl_timeout(&self, out: &mut Out) {
        let (timeout, period) = (self.config.repl_timeout, self.config.repl_ping_period);
        if timeout <= period {
            out.log(
                Level::Warning,
                format_args!(
                    "repl-timeout ({timeout}) is not larger than repl-ping-replica-period \
                     ({period}): idle replication links will time out. Increase repl-timeout"
                ),
            );
        }
    }

    /// Logs the startup banner once the PID is known. Redis's test suite waits for `PID:`.
    fn log_banner(&self, out: &mut Out) {
        let mode = if self.clustering.is_some() { "cluster" } else { "standalone" };
        out.log(
            Level::Notice,
            format_args!(
                "Holdfast {} (as Redis {}), {mode} mode. Port: {}. PID: {}.",
                env!("CARGO_PKG_VERSION"),
                crate::REDIS_VERSION,
                self.config.main_port(),
                self.metrics.pid
            ),
        );
    }

    /// Reports readiness once, when the server is listening and has finished loading.
    pub(crate) fn announce_if_ready(&mut self, out: &mut Out) {
        let whole = !self.files.is_loading() && !self.recovery.blocks_clients();
        if whole && self.listeners.announce() {
            self.report_unowned_keys(out);
            out.act(Action::Ready);
        }
    }

    fn turn_end(&mut self, units: u32, now: Now, out: &mut Out) {
        self.current_client = 0;
        self.turns.advance(&mut self.sessions, now.mono, out);
        self.advance_lossless(now, out);
        self.finish_migrations(now, out);
        self.run_paced(now, out);
        if self.advance_script(now, out) {
            return self.busy_turn_end(units, now, out);
        }
        self.advance_deployment(now, out);
        self.advance_role_check(now, out);
        self.advance_acl_file(now, out);
        self.advance_long_write(now, out);
        self.advance_indexes(units, now, out);
        self.run_postponed(now, out);
        if self.scripting.paused().is_some() {
            // A postponed script has begun, and no snapshot may have its first writes.
            return self.busy_turn_end(units, now, out);
        }
        self.advance_load(now, out);
        if self.rescue.is_pending() {
            self.advance_rescue(now, out);
        }
        self.start_sync(now, out);
        self.advance_files(now, out);
        self.advance_snapshot(units, now, out);
        if units > 0 && !self.snapshot.is_running() {
            self.expire(units.min(EXPIRE_UNITS), now, out);
        }
        self.enforce_maxmemory(units, now, out);
        self.defragment(units, now, out);
        if self.blocking.is_ready() && !self.files.is_loading() {
            // Keys changed without a command: through expiry, MIGRATE or a full sync.
            self.serve_waiters(now, out);
        }
        self.advance_listing(units, now, out);
        self.advance_key_listing(units, now, out);
        if let Some(clustering) = &mut self.clustering {
            clustering.check_lease(self.turn_began, now.mono, out);
            self.advance_slot_migration(units, now, out);
        }
        self.advance_recovery(now, out);
        self.end_short_load(out);
        if self.replica_links.take_attached() {
            self.update_record(now, out);
        }
        self.send_push_messages(out);
        self.advance_message_history(now.mono, out);
        self.pass_on_writes(now, out);
        self.check_failover(now, out);
        self.check_shutdown(now, out);
        if self.config.repl.min_replicas > 0 {
            self.count_good_replicas(now);
        }
        self.replica_links.log_shortage(self.role.is_primary(), &self.config.repl, out);
        if self.clustering.as_mut().is_some_and(ClusterState::take_report_due) {
            self.refresh_replication_state(now, out);
        }
        self.memory.free(&mut self.data.keyspace, out);
    }

    /// Recounts the replicas for `min-replicas-to-write`. In lossless mode only in-sync ones count.
    pub(crate) fn count_good_replicas(&mut self, now: Now) {
        let in_sync =
            self.member.responsive_replicas(now.mono).filter(|_| !self.awaits_first_replica());
        self.replica_links.count_good(&self.config.repl, in_sync, now.mono);
    }

    /// Runs the timers that are due.
    fn wake(&mut self, now: Now, out: &mut Out) {
        self.tick_link(now, out);
        self.files.tick(&self.config, now.mono, out);
        self.primary_link.tick_snapshot(&self.config.rdb, now.mono, out);
        self.pause.tick(now.mono);
        let answering = (&mut self.sessions, &mut self.statistics);
        self.blocking.unblock_timed_out(now.mono, answering, out);
        self.migrations.tick(&self.data.keyspace, now, out);
        if self.next_cron <= now.mono && !self.switches.no_cron && self.scripting.paused().is_none()
        {
            self.cron(now, out);
        }
    }

    fn closed(&mut self, conn: ConnId, why: CloseReason, now: Now, out: &mut Out) {
        if self.primary_link.is_link(conn) {
            return self.link_closed(why, now, out);
        }
        if self.migrations.owns(conn) {
            return self.migrations.closed(conn, &self.data.keyspace, now, out);
        }
        self.client_closed(conn, why, now, out);
    }

    fn drained(&mut self, conn: ConnId, now: Now, out: &mut Out) {
        self.replica_links.drained(conn, out);
        self.migrations.drained(conn, &self.data.keyspace, now, out);
    }

    /// Recomputes the active admission checks from the node's state, so code that changes the state
    /// need not update them. Runs after every event except client input, after every server
    /// command, and before a postponed request.
    pub(crate) fn update_gates(&mut self) {
        let replica = self.role.is_replicating();
        let misconf =
            self.files.is_misconfigured(&self.config) || self.files.aof().write_error().is_some();
        self.replica_links.set_needed(self.replicas_to_admit_writes());
        let lonely =
            !replica && (self.replica_links.lacks_replicas() || self.isolation.is_cut_off());
        let unsound = match (misconf, lonely || self.config.clients.standby) {
            (true, _) => gate::WRITE | gate::HEALTHY,
            (false, true) => gate::WRITE,
            (false, false) => 0,
        };
        let access = self.update_access_gates();
        let paused = self.pause.is_on();
        let special = paused || self.migrations.may_delay() || !self.monitors.is_empty();
        let special = special
            || self.long_writes.is_on()
            || self.member.is_handing_over()
            || self.member.holds_pops()
            || self.confirms_reads()
            || self.notifies_overwrites()
            || self.is_importing()
            || self.slot_pause.is_on()
            || self.is_exporting_within_slot()
            || self.sessions.has_redirect_clients && self.redirect_target().is_some();
        let special = if special { gate::ALL } else { 0 };
        let open = self.config.admission.debug_command == Allowed::Yes;
        let protected = if open { 0 } else { gate::PROTECTED };
        let deployment = if self.member.mode().is_declared() { gate::DEPLOYMENT } else { 0 };
        self.active_gates = deployment
            | protected
            | self.loading_gates()
            | unsound
            | access
            | self.memory_gate()
            | special;
        if replica {
            // Only for the AOF: a replica's own writes are not in the replication stream.
            self.data.effects.record(!self.config.replica.read_only && self.config.aof.on);
        }
        let hides = self.pause.stops_stream() || replica || self.is_importing();
        self.data.expired = if hides { Expired::Hide } else { Expired::Delete };
        self.data.counters.is_exact_copy = self.member.mode().is_lossless();
        self.data.counters.primary_is_like_valkey = self.primary_link.is_like_valkey();
        self.data.counters.defers_expiry = self.is_importing();
        self.update_key_event_filter();
    }

    /// Whether this is a primary that neither expires nor evicts keys, because a tool writes them.
    pub(crate) fn is_importing(&self) -> bool {
        let clients = &self.config.clients;
        (clients.import_mode || clients.standby || self.replays.is_active())
            && self.role.is_primary()
    }

    /// Returns the admission checks that apply while loading.
    fn loading_gates(&self) -> u32 {
        let settled = if self.may_replace_dataset() { gate::SETTLED } else { 0 };
        settled | if self.is_loading() { gate::LOADED } else { 0 }
    }

    /// Whether clients have to wait for data.
    pub(crate) fn is_loading(&self) -> bool {
        let aside = self.primary_link.diskless_load_state() == Some(false);
        self.files.is_loading() || aside || self.recovery.blocks_clients()
    }

    /// Whether the dataset may be replaced soon.
    pub(crate) fn may_replace_dataset(&self) -> bool {
        self.is_loading() || self.primary_link.diskless_load_state().is_some()
    }

    /// Returns the admission check for `maxmemory`, if it applies.
    fn memory_gate(&self) -> u32 {
        let copying = self.role.is_replicating() && self.config.memory.replica_ignores;
        let idle = self.config.memory.limit == 0 || self.files.is_loading() || copying;
        if idle { 0 } else { gate::MEMORY }
    }

    /// Hands the completion of a file operation to the part that has submitted it.
    fn file_done(
        &mut self,
        ticket: Ticket,
        result: Result<FileOutput, FileError>,
        now: Now,
        out: &mut Out,
    ) {
        let result = &result;
        match FileOwner::of(ticket) {
            FileOwner::Unawaited => {}
            // A starting server drops an unused member while its state file is being closed.
            FileOwner::Lossless | FileOwner::Witness | FileOwner::TrustCode
                if self.member.is_absent() => {}
            FileOwner::ConfigRewrite => self.rewrite_step(ticket, result, out),
            FileOwner::AclFile => self.acl.files.file_done(ticket, result, out),
            FileOwner::OomScore => self.oom_step(ticket, result, out),
            FileOwner::DirectoryTrial => self.trial_step(ticket, result, out),
            FileOwner::Loading => self.load_step(ticket, result, now, out),
            FileOwner::Aof => self.on_aof_file_done(ticket, result, now, out),
            FileOwner::Recovery => self.recovery_step(ticket, result, now, out),
            FileOwner::EventLog => self.event_log.file_done(ticket, result, now.mono, out),
            FileOwner::Lossless => self.state_file_done(ticket, result, now, out),
            FileOwner::Witness => self.witness_file_done(ticket, result, now, out),
            FileOwner::Settings => {
                self.shared.file_done(ticket, result, now.mono, out);
                self.member.wake_manager();
            }
            FileOwner::TrustCode => self.trust_code_file_done(ticket, result, now, out),
            FileOwner::Rescue => self.rescue.step(ticket, result, out),
            FileOwner::EmptyDump => self.on_empty_dump_done(ticket, result, now, out),
            FileOwner::Snapshot => self.save_step(ticket, result, now, out),
            FileOwner::IncomingSync => self.incoming_step(ticket, result, now, out),
            FileOwner::OutgoingSync => {
                if let Some(bytes) = self.replica_links.file_step(ticket, result, out) {
                    self.statistics.traffic.repl_output += bytes;
                    self.advance_files(now, out);
                }
            }
        }
    }

    fn take_vitals(&mut self, process_metrics: &ProcessMetrics, out: &mut Out) {
        let peak = &mut self.statistics.memory_peak;
        *peak = process_metrics.memory_allocated.max(*peak);
        let first = self.metrics.pid == 0 && process_metrics.pid != 0;
        self.metrics = process_metrics.clone();
        self.memory.reported();
        if first {
            self.log_banner(out);
        }
    }
}

impl Machine for Node {
    fn prefetch(&self, inputs: &[(ConnId, &[u8])]) -> u32 {
        self.prefetch_requests(inputs)
    }

    fn parser(&self) -> Option<Box<dyn Parser>> {
        Some(Box::new(self.new_parser()))
    }

    fn prefetch_parsed(&self, inputs: &[(ConnId, &[u8])], parser: &dyn Parser) -> u32 {
        parser.downcast().map_or(!0, |parser| self.prefetch_inputs(inputs, parser))
    }

    fn receive_parsed(
        &mut self,
        now: Now,
        input: (ConnId, &[u8]),
        parsed: Parsed<'_>,
        out: &mut Out,
    ) {
        let (conn, bytes) = input;
        if self.primary_link.is_link(conn) {
            self.handle(now, Event::Received { conn, bytes }, out)
        } else {
            self.received(
                conn,
                bytes,
                ParsedInput::of(parsed, self.data.keyspace.hasher()),
                now,
                out,
            )
        }
    }

    #[inline]
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        match event {
            Event::Received { conn, bytes } if self.primary_link.is_link(conn) => {
                self.statistics.traffic.reads += 1;
                self.link_received(bytes, now, out);
            }
            Event::Received { conn, bytes } => {
                return self.received(conn, bytes, ParsedInput::default(), now, out);
            }
            Event::TurnEnd { units } => self.turn_end(units, now, out),
            event if self.member.owns(&event) => self.on_member_event(event, now, out),
            event if self.recovery.role_check().owns(&event) => {
                self.recovery.role_check_mut().handle(&event, &self.run_id, out);
            }
            event if self.primary_link.index_query().owns(&event) => {
                self.primary_link.index_query_mut().handle(&event, out);
            }
            event if self.is_export_event(&event) => self.on_export_event(event, now, out),
            Event::Body { conn, body } => self.body(conn, body),
            Event::Accepted { conn, peer, listener: at } => self.accepted(conn, peer, at, now, out),
            Event::Closed { conn, why } => self.closed(conn, why, now, out),
            Event::Started => self.start(now, out),
            Event::Listening { token, .. } => {
                let listened = self.listeners.on_listening(token, &self.config, out);
                self.handle_listen_outcome(listened, out);
            }
            Event::ListenFailed { token, why } => {
                let listened = self.listeners.failed(token, why, &self.config, out);
                self.handle_listen_outcome(listened, out);
            }
            Event::ProcessMetrics(process_metrics) => self.take_vitals(process_metrics, out),
            Event::Signal(signal) => self.signal(signal, now, out),
            Event::FileDone { ticket, result } => self.file_done(ticket, result, now, out),
            Event::JobDone { ticket, result } if self.long_reads.awaits(ticket) => {
                self.finish_long_read(result, now, out);
            }
            Event::JobDone { ticket, result } if self.long_writes.awaits(ticket) => {
                self.finish_long_write(ticket, result, now, out);
            }
            Event::JobDone { ticket, result } => self.job_done(ticket, result, now, out),
            Event::Wake => self.wake(now, out),
            Event::Connected { conn, token, .. } if Migrations::owns_token(token) => {
                self.migrations.connected(token, conn, &self.data.keyspace, now, out);
            }
            Event::ConnectFailed { token, why } if Migrations::owns_token(token) => {
                self.migrations.connect_failed(token, why);
            }
            Event::Resolved { token, addresses } if Migrations::owns_token(token) => {
                self.migrations.resolved(token, addresses, now, out);
            }
            Event::Resolved { token, addresses } if self.listeners.owns_token(token) => {
                let listened = self.listeners.resolved(token, addresses, &self.config, out);
                self.handle_listen_outcome(listened, out);
            }
            Event::Connected { conn, token, .. } => {
                self.primary_link.connected(token, conn, now.mono, out);
            }
            Event::ConnectFailed { token, why } => {
                self.primary_link.connect_failed(token, why, now.mono, out);
            }
            Event::Resolved { token, addresses } => {
                self.primary_link.resolved(token, addresses, now.mono, out);
            }
            // Other output that waited for buffer space resumes at the end of the iteration.
            Event::Drained { conn } => self.drained(conn, now, out),
            Event::Message { message, .. } if message.is::<connector::ClientsMoved>() => {
                self.shutdown.on_clients_moved(now.mono);
            }
            Event::Message { message, .. } if message.is::<ProxyStartResult>() => {
                if let Ok(result) = message.downcast() {
                    self.on_proxy_started(*result, out);
                }
            }
            Event::Message { message, .. } => match message.downcast::<SetAsideFiles>() {
                Ok(files) => self.set_aside_files = *files,
                Err(message) => self.on_control_message(message, now, out),
            },
            // Both are sent only on request, and the node never requests them.
            Event::HalfClosed { .. } | Event::Program { .. } => {}
        }
        self.assert_role();
        self.sync_markers(now, out);
        self.update_gates();
    }

    fn status(&mut self, now: Now, detail: Detail, out: &mut Out) -> Status {
        self.report_status(now, detail, out)
    }

    fn deadline(&self) -> Option<Instant> {
        self.next_deadline()
    }
}
