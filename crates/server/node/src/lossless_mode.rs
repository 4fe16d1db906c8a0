//! This node's part in [lossless mode](lossless): its copy, its shard and its witness connections.

mod copy;
mod expiry_window;
mod flight;
mod generation;
mod held_replies;
mod info;
mod keeper_link;
mod replica_work;
mod replicas;
mod requests;
mod upstream;

pub(crate) use copy::Taint;
pub(crate) use generation::{GenerationOrder, GenerationStep};
pub(crate) use held_replies::HeldReplies;
pub(crate) use info::{InfoContext, supersession_reason};
pub(crate) use requests::{Answer, Goal, Request};
pub(crate) use upstream::Upstream;

use crate::file_owner::FileOwner;
use authority::access::WitnessLease;
use authority::mode::{Mode, ModeChange};
use cluster::message::ExternalElection;
use config::Config;
use copy::Provenance;
use keeper_link::KeeperLink;
use lossless::{
    Address, CopyId, DataOffsets, DataTerm, DeploymentId, Disk, Event, Facts, Identity, Links,
    LoadedData, LocalCopy, Member, Membership, Motive, Origin, Protocol, Record, Role, Sickness,
    State, StateFile, Tenure, WitnessRef,
};
use machine::{FileError, FileId, FileOp, FileOutput, Instant, Level, Out, Rng, Span, Ticket};
use replicas::Followers;
use replication::{CopyReport, ReplicationId};
use requests::Requests;

/// How long data commands wait for the lease before they are rejected.
const MAX_DELAY: Span = Span::secs(2);

/// The interval between the steps of a server that is loading or has been superseded.
const IDLE_PERIOD: Span = Span::millis(100);

/// The current replication ID, and the previous one while the AOF may still end with it.
pub(crate) type AofIds = [Option<ReplicationId>; 2];

/// The state of lossless mode. It does nothing on a member that is in no shard and needs none.
pub(crate) struct LosslessMode {
    mode: Mode,
    protocol: Protocol,
    copy: LocalCopy,
    links: Links,
    /// `None` until the node has started.
    file: Option<StateFile>,
    stage: Stage,
    rng: Rng,
    identity: Option<Identity>,
    membership: Option<Membership>,
    /// The deployment's former IDs that are on disk, even while another change is being saved.
    saved_former_ids: Vec<DeploymentId>,
    followers: Followers,
    requests: Requests,
    lease: Lease,
    keeper: KeeperLink,
    /// [`Config::takeover_priority`].
    priority: u32,
    /// Tells this server from a clone, which has the same copy ID.
    process: lossless::ProcessId,
    /// This replica replaces its primary when the lease lapses.
    watches_lease: bool,
    /// No shard is founded before this time.
    founding_barred_until: Instant,
    /// The offset that the copy acknowledges.
    acknowledged: Option<u64>,
    provenance: Provenance,
    /// When the protocol has to be advanced; `None` while it has nothing to do.
    due: Option<Instant>,
    upstream: Upstream,
    /// The record, the problem and the sickness that were last logged.
    logged_record: Option<Record>,
    logged_problem: Option<String>,
    logged_sickness: Option<Sickness>,
    /// What was last reported to the cluster's control plane.
    reported_standing: ExternalElection,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The state file is being read. `is_loaded`: the startup waits only for that.
    Reading {
        is_loaded: bool,
    },
    /// The data is being loaded, so the stored copy ID cannot be checked yet.
    Loading,
    Running,
}

/// The primary's lease, as of the last event that could change it.
#[derive(Default)]
struct Lease {
    is_held: bool,
    /// The end of the lease under which commands were last admitted.
    until: Instant,
    /// Since when it has been needed and missing.
    missing_since: Option<Instant>,
    /// It has been missing for too long for commands to wait.
    has_timed_out: bool,
}

/// The state of the node that the protocol depends on.
#[derive(Clone, Copy)]
pub(crate) struct Situation {
    /// `None` on a primary.
    pub(crate) link: Option<LinkState>,
    pub(crate) is_clustered: bool,
    pub(crate) data: DataOffsets,
    pub(crate) data_term: Option<DataTerm>,
    pub(crate) end: u64,
    pub(crate) last_write: u64,
    pub(crate) join_offset: u64,
    pub(crate) min_replicas: usize,
    pub(crate) has_held_replies: bool,
    pub(crate) needs_shard: bool,
    pub(crate) may_found: bool,
    pub(crate) is_paused: bool,
    pub(crate) runs_script: bool,
    pub(crate) disk: Disk,
}

/// A replica's link to its primary.
#[derive(Clone, Copy)]
pub(crate) struct LinkState {
    pub(crate) is_up: bool,
    /// The primary has invited this replica to take over.
    pub(crate) is_invited: bool,
}

fn state_path(config: &Config) -> String {
    config.pinned_path(&StateFile::file_name(config.main_port()))
}

fn submit(op: FileOp, out: &mut Out) -> Ticket {
    FileOwner::Lossless.submit(op, out)
}

/// Startup.
impl LosslessMode {
    pub(crate) fn new(seed: u64, process: lossless::ProcessId) -> Self {
        let mut rng = Rng::new(seed);
        LosslessMode {
            mode: Mode::default(),
            protocol: Protocol::new(None, Vec::new(), rng.next_u64()),
            copy: LocalCopy::new(CopyId(rng.next_u64())),
            links: Links::default(),
            file: None,
            stage: Stage::Reading { is_loaded: false },
            rng,
            identity: None,
            membership: None,
            saved_former_ids: Vec::new(),
            followers: Followers::default(),
            requests: Requests::default(),
            lease: Lease::default(),
            keeper: KeeperLink::default(),
            priority: 0,
            process,
            watches_lease: false,
            founding_barred_until: Instant(0),
            acknowledged: None,
            provenance: Provenance::default(),
            due: None,
            upstream: Upstream::default(),
            logged_record: None,
            logged_problem: None,
            logged_sickness: None,
            reported_standing: ExternalElection::default(),
        }
    }

    /// Starts reading the state file.
    pub(crate) fn begin(&mut self, file: FileId, config: &Config, out: &mut Out) {
        self.file = Some(StateFile::open(state_path(config), file, submit, out));
        if config.lossless.on && config.is_declared() {
            self.mode.change(ModeChange::RequireLossless);
        }
    }

    /// Begins on a server that has found no state at its start. `is_loading`: [`Self::start`] is
    /// still to come.
    pub(crate) fn begin_without_file(&mut self, config: &Config, is_loading: bool) {
        self.file = Some(StateFile::empty(state_path(config), submit));
        self.stage = if is_loading { Stage::Loading } else { Stage::Running };
    }

    /// Whether neither the directives nor the state file relate this server to a deployment.
    pub(crate) fn is_unused(&self) -> bool {
        !self.mode.is_declared() && !self.has_stored_state()
    }

    fn has_stored_state(&self) -> bool {
        self.file.as_ref().is_some_and(|file| *file.state() != State::default())
    }

    /// Handles a completed operation on the state file. Returns whether the startup has been
    /// waiting for it.
    ///
    /// # Errors
    /// Why the node must not start.
    pub(crate) fn file_done(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        now: Instant,
        out: &mut Out,
    ) -> Result<bool, String> {
        let Some(file) = &mut self.file else { return Ok(false) };
        let Some(result) = file.file_done(ticket, result, now, out) else {
            self.record_saved_former_ids();
            self.wake();
            return Ok(false);
        };
        result.map_err(|why| format!("Cannot use '{}': {why}", file.path()))?;
        let State { record, forgotten, membership, supersession, .. } = file.state().clone();
        // Without the directives, the process has started only because no shard needs its copy.
        let record = record.filter(|_| self.mode.is_declared());
        self.membership = membership;
        self.record_saved_former_ids();
        self.protocol = Protocol::new(record, forgotten, self.rng.next_u64());
        self.update_enrolment();
        if let Some(cause) = supersession {
            self.mode.change(ModeChange::Supersede(cause));
        }
        Ok(std::mem::replace(&mut self.stage, Stage::Loading) == Stage::Reading { is_loaded: true })
    }

    /// Whether the state file has not been read yet.
    pub(crate) fn is_reading(&self) -> bool {
        matches!(self.stage, Stage::Reading { .. })
    }

    /// Whether the data is still being loaded.
    pub(crate) fn is_loading(&self) -> bool {
        self.stage == Stage::Loading
    }

    /// Tells the witnesses that this copy is being loaded, so that a candidate waits for it. A
    /// server that is superseded meanwhile saves that instead.
    pub(crate) fn announce_loading(&mut self, is_damaged: bool, now: Instant, out: &mut Out) {
        let supersession = self.mode.supersession();
        if supersession.is_none() {
            self.protocol.announce_loading(self.identity.as_ref(), self.copy.id(), is_damaged, now);
        } else if let Some(file) = &mut self.file {
            // The rest of the file describes the data, and must not change until that is loaded.
            file.save(State { supersession, ..file.state().clone() }, now, out);
            self.protocol.disconnect();
        }
        self.links.advance(&mut self.protocol, now, out);
        self.due = Some(now + IDLE_PERIOD);
    }

    /// The data is loaded. Returns whether the startup has to wait for the state file.
    pub(crate) fn delays_startup(&mut self) -> bool {
        if self.is_reading() {
            self.stage = Stage::Reading { is_loaded: true };
        }
        self.is_reading()
    }

    /// Whether a durable copy was stored with this replication ID.
    pub(crate) fn was_stored_with(&self, id: ReplicationId) -> bool {
        self.file.as_ref().is_some_and(|file| {
            file.state().replication_ids.iter().any(|stored| stored == id.as_str())
        })
    }

    /// Resumes the stored copy if it is the one that was loaded.
    pub(crate) fn start(&mut self, data: LoadedData, out: &mut Out) {
        let stored = self.file.as_ref().and_then(|file| file.state().copy);
        let is_resumed = stored.is_some_and(|stored| self.copy.resume(stored, data));
        if let Some(file) = self.file.as_ref().filter(|_| is_resumed) {
            self.provenance.origin = Origin::new(file.state());
            self.protocol.doubt_copy();
        }
        self.stage = Stage::Running;
        if self.is_enrolled() && !is_resumed {
            let text = "Lossless mode: the loaded data may lack acknowledged writes, so this node \
                        is out of sync until it has replicated from an in-sync copy";
            out.log(Level::Notice, format_args!("{text}"));
        }
        if self.is_enrolled() || stored.is_some() {
            self.wake();
        }
    }

    /// Applies the configuration.
    pub(crate) fn configure(&mut self, config: &Config) {
        self.protocol.configure(config.lossless.addresses());
        self.protocol.set_lease(Span::millis(config.lossless.lease));
        self.links.configure(config.witness_link_options());
        self.priority = config.takeover_priority();
        if self.mode.is_lossless()
            && let Some(record) = self.upstream.take_declined()
        {
            self.learn(record);
        }
        if self.mode.is_lossless() {
            self.wake();
        }
    }
}

/// State queries.
impl LosslessMode {
    #[inline]
    pub(crate) fn mode(&self) -> Mode {
        self.mode
    }

    /// Whether the node is in a shard.
    #[inline]
    pub(crate) fn is_enrolled(&self) -> bool {
        self.protocol.record().is_some()
    }

    /// Whether it is in one, or is looking for one.
    pub(crate) fn is_engaged(&self) -> bool {
        self.is_enrolled() || self.protocol.electing().is_some()
    }

    /// The deployment that the node has joined.
    pub(crate) fn membership(&self) -> Option<&Membership> {
        self.membership.as_ref()
    }

    pub(crate) fn protocol(&self) -> &Protocol {
        &self.protocol
    }

    pub(crate) fn tenure(&self) -> Option<&Tenure> {
        self.protocol.tenure()
    }

    pub(crate) fn copy_id(&self) -> CopyId {
        self.copy.id()
    }

    /// Whether this node's copy is in the in-sync set, as far as it knows.
    pub(crate) fn is_in_sync(&self) -> bool {
        self.protocol.is_listed(self.copy.id())
    }

    /// See [`Protocol::current_witnesses`].
    pub(crate) fn current_witnesses(&self, now: Instant) -> &[WitnessRef] {
        self.protocol.current_witnesses(self.copy.id(), now)
    }

    /// Whether the copy acknowledges nothing and is unlikely to do so soon, as on a full disk. It
    /// cannot be elected, even if it is in sync.
    pub(crate) fn is_unable_to_stand(&self) -> bool {
        self.acknowledged.is_none()
            && self.tenure().is_none()
            && (self.cannot_save() || self.lease.has_timed_out)
    }

    /// Whether this replica may lack writes that lossless mode has acknowledged.
    pub(crate) fn is_out_of_sync(&self) -> bool {
        if self.is_enrolled() { !self.is_in_sync() } else { self.upstream.has_declined() }
    }

    /// Whether the record's primary has this node's name, though perhaps another copy.
    pub(crate) fn is_named_primary(&self) -> bool {
        let primary = self.protocol.record().map(|record| record.primary().identity.name());
        primary.is_some() && primary == self.identity.as_ref().map(Identity::name)
    }

    /// Whether the record has a copy other than this node's.
    pub(crate) fn has_other_copy(&self) -> bool {
        self.protocol
            .record()
            .is_some_and(|record| record.members.len() > 1 || !self.is_named_primary())
    }

    /// Whether the witnesses report that another server is serving the shard.
    pub(crate) fn is_served_by_other(&self, now: Instant) -> bool {
        let is_served = |identity| self.protocol.is_served_by_other(identity, self.copy.id(), now);
        self.identity.as_ref().is_some_and(is_served)
    }

    /// The node's standing, for the cluster's control plane.
    pub(crate) fn standing(&self) -> ExternalElection {
        match self.is_enrolled() {
            _ if self.mode.supersession().is_some() => ExternalElection::Ineligible,
            false if self.upstream.has_declined() => ExternalElection::Ineligible,
            false => ExternalElection::Off,
            true if self.is_in_sync() => ExternalElection::Eligible,
            true => ExternalElection::Ineligible,
        }
    }

    /// Whether the standing has changed since the last call.
    pub(crate) fn take_standing_change(&mut self) -> bool {
        let standing = self.standing();
        std::mem::replace(&mut self.reported_standing, standing) != standing
    }

    /// The state of the lease, on a node that needs it.
    #[inline]
    pub(crate) fn lease(&self) -> WitnessLease {
        match self.lease {
            Lease { is_held: true, .. } => WitnessLease::Held,
            Lease { has_timed_out: true, .. } => WitnessLease::Missing,
            _ => WitnessLease::Awaited,
        }
    }

    /// Whether the node holds the lease.
    #[inline]
    pub(crate) fn is_serving(&self) -> bool {
        self.lease.is_held
    }

    /// Whether the lease has been missing for so long that commands are rejected, not delayed.
    pub(crate) fn has_timed_out(&self) -> bool {
        self.lease.has_timed_out
    }

    /// Whether the lease under which commands were last admitted is still valid.
    pub(crate) fn covers(&self, now: Instant) -> bool {
        now < self.lease.until
    }

    pub(crate) fn upstream(&self) -> &Upstream {
        &self.upstream
    }

    pub(crate) fn upstream_mut(&mut self) -> &mut Upstream {
        &mut self.upstream
    }

    /// When [`LosslessMode::advance`] has to be called.
    #[inline]
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.due
            .filter(|_| self.stage == Stage::Running || (self.is_loading() && self.is_enrolled()))
    }

    /// Has the protocol advanced at the end of this event-loop iteration.
    pub(crate) fn wake(&mut self) {
        self.due = Some(Instant(0));
    }

    /// What a replica reports with an acknowledgement. The record has the IDs of listed nodes.
    pub(crate) fn copy_report(&self) -> CopyReport {
        let mut members = self.protocol.record().into_iter().flat_map(|record| &record.members);
        let is_listed = members
            .any(|member| member.copy == self.copy.id() && member.identity.node_id.is_some());
        let report = self.handshake_report();
        CopyReport { node_id: report.node_id.filter(|_| !is_listed), ..report }
    }

    /// What it reports on a new link, whose primary may have removed this copy from the record.
    pub(crate) fn handshake_report(&self) -> CopyReport {
        let node_id = self.identity.as_ref().and_then(|identity| identity.node_id.as_ref());
        // It then stands last, and is the last choice for a handover.
        let is_sick = self.priority != 0 && self.protocol.sickness().is_some();
        CopyReport {
            id: self.copy.id().0,
            offset: self.acknowledged.filter(|_| self.protocol.may_acknowledge()),
            node_id: node_id.and_then(|id| id.as_bytes().try_into().ok()),
            priority: if is_sick { u32::MAX } else { self.priority },
            process: Some(self.process.0),
        }
    }

    /// Whether a replica whose link has been down since `since` may accept a full resync.
    pub(crate) fn may_discard(&self, is_clustered: bool, since: Instant) -> bool {
        let primary = is_clustered.then_some(self.upstream.name());
        let is_idle = self.protocol.electing().is_none() && self.tenure().is_none();
        is_idle && !self.copy.may_be_listed()
            || self.protocol.may_discard(self.copy.id(), primary, since)
    }

    /// The first replica in the set that `accepts` accepts.
    pub(crate) fn find_replica(&self, accepts: impl Fn(&Address) -> bool) -> Option<&Address> {
        let replicas = self.tenure()?.record().members[1..].iter();
        let connected = replicas.filter(|member| self.followers.is_connected(member.copy));
        connected.map(|member: &Member| &member.identity.address).find(|address| accepts(address))
    }

    /// This host's address as the witnesses see it.
    pub(crate) fn local_ip(&self) -> Option<std::net::IpAddr> {
        self.links.local_ip()
    }
}

/// Changes of the copy and of the role.
impl LosslessMode {
    /// Sets how the other members know this node.
    pub(crate) fn set_identity(&mut self, identity: Option<Identity>) {
        self.identity = identity;
    }

    /// Sets the witnesses for a shard that this node may found.
    pub(crate) fn set_witnesses(&mut self, witnesses: Vec<Address>) {
        self.protocol.configure(witnesses);
    }

    /// Joins or leaves a deployment.
    pub(crate) fn set_membership(&mut self, membership: Option<Membership>) {
        (self.membership, self.saved_former_ids) = (membership, Vec::new());
        self.wake();
    }

    /// The membership, to change it.
    pub(crate) fn membership_mut(&mut self) -> Option<&mut Membership> {
        self.wake();
        self.membership.as_mut()
    }

    pub(crate) fn change_mode(&mut self, change: ModeChange) {
        self.mode.change(change);
    }

    /// The protocol may have taken or dropped its record.
    fn update_enrolment(&mut self) {
        let change = if self.is_enrolled() { ModeChange::Enroll } else { ModeChange::LeaveShard };
        self.mode.change(change);
    }

    /// Sets the addresses at which to look for a witness that has moved.
    pub(crate) fn search_at(&mut self, candidates: Vec<Address>) {
        self.protocol.search_at(candidates);
    }

    /// Sets whether this replica may stand by itself when the lease lapses.
    pub(crate) fn allow_takeover(&mut self, is_allowed: bool) {
        self.watches_lease = is_allowed && self.priority != 0;
    }

    /// Keeps this node from founding a shard for a while.
    pub(crate) fn bar_founding(&mut self, until: Instant) {
        self.founding_barred_until = until;
    }

    pub(crate) fn is_founding_barred(&self, now: Instant) -> bool {
        now < self.founding_barred_until
    }

    /// Ends this node's tenure or election.
    pub(crate) fn step_down(&mut self) {
        self.protocol.step_down();
        self.lease.is_held = false;
        if self.due.is_some() {
            self.wake();
        }
    }

    /// Starts an election, unless one is running for the same reason.
    pub(crate) fn stand(&mut self, motive: Motive, now: Instant) {
        if self.mode.supersession().is_some() {
            return;
        }
        if matches!(motive, Motive::Takeover { .. } | Motive::Empty)
            && (self.is_tainted() || self.may_be_cloned())
        {
            self.renew_copy();
        }
        if self.protocol.electing() != Some(motive) {
            self.protocol.stand(motive, now);
        }
        self.lease.is_held = false;
        self.wake();
    }

    /// See [`Protocol::yield_to_rivals`].
    pub(crate) fn yield_to_rivals(&mut self) {
        self.protocol.yield_to_rivals();
    }

    /// The tenure, to request a change.
    pub(crate) fn tenure_mut(&mut self) -> Option<&mut Tenure> {
        if self.is_enrolled() {
            self.wake();
        }
        self.protocol.tenure_mut()
    }

    /// Takes the record of the primary whose replication stream this node is applying.
    pub(crate) fn learn(&mut self, record: Record) {
        self.upstream.on_record();
        if self.protocol.learn(record) {
            self.renew_id();
        }
        self.update_enrolment();
        self.wake();
    }

    /// Takes a record from the replication stream, if this node is in a deployment. One that has
    /// left the shard by LOSSLESS FORGET waits until the manager admits it again.
    pub(crate) fn offer(&mut self, record: Record) {
        let has_left = self.protocol.forgotten().contains(&record.shard) && !self.is_enrolled();
        if !self.mode.is_declared() || has_left && !self.mode.is_lossless() {
            self.upstream.decline(Some(record));
        } else {
            self.learn(record);
        }
    }

    /// Leaves the shard without asking the witnesses.
    pub(crate) fn forget(&mut self) {
        self.protocol.forget();
        self.update_enrolment();
        self.lease.is_held = false;
        self.wake();
    }

    /// Stores the copy ID for the next process. The restart record must be written after this.
    pub(crate) fn shut_down(&mut self, ids: AofIds, now: Instant, out: &mut Out) {
        let term = self.protocol.record().map(|record| record.term);
        let origin = &self.provenance.origin;
        // A clean shutdown must not vouch for a snapshot. A durable copy keeps its ID without one.
        let may_be_snapshot = self.protocol.is_unconfirmed()
            && self.copy.is_durable()
            && origin.shutdown_term() != term;
        let is_valid = !self.is_tainted() && origin.may_record_shutdown(term) && !may_be_snapshot;
        if self.is_engaged() && self.stage == Stage::Running && is_valid {
            self.copy.shut_down();
            self.save(ids, now, out);
        }
    }

    /// Lets the next save of the state file begin at once, even if the last one has just failed.
    pub(crate) fn end_save_pause(&mut self) {
        if let Some(file) = &mut self.file {
            file.end_pause();
        }
    }

    /// Whether the last write of the state file has failed.
    pub(crate) fn cannot_save(&self) -> bool {
        self.file.as_ref().is_some_and(|file| file.error().is_some())
    }

    /// Whether the state file is being written.
    pub(crate) fn is_writing(&self) -> bool {
        self.file.as_ref().is_some_and(StateFile::is_busy)
    }
}

/// Driving the protocol.
impl LosslessMode {
    /// Passes an event of a witness connection to its handler.
    pub(crate) fn on_link_event(&mut self, event: machine::Event<'_>, now: Instant, out: &mut Out) {
        self.links.handle(event, &mut self.protocol, now, out);
        self.check_lease(now);
        self.wake();
    }

    /// Whether an event belongs to a connection to a witness.
    pub(crate) fn owns(&self, event: &machine::Event<'_>) -> bool {
        self.links.owns_event(event)
    }

    /// Takes the next step of the protocol.
    pub(crate) fn advance(&mut self, situation: &Situation, now: Instant) -> Option<Event> {
        self.acknowledge(situation);
        let (protocol, facts) = self.facts(situation);
        let event = protocol.advance(&facts, now);
        self.update_enrolment();
        // The step after an event is taken in the next iteration.
        let is_repeated = matches!(event, Some(Event::Replaced(_)) | None);
        self.due = Some(if is_repeated { now + self.period(situation, now) } else { now });
        self.check_lease(now);
        event
    }

    /// Skips a step of the protocol.
    pub(crate) fn postpone(&mut self, now: Instant) {
        self.due = Some(now + Span::millis(10));
    }

    /// Advances the committed offset.
    pub(crate) fn commit(&mut self, situation: &Situation, now: Instant) {
        self.acknowledge(situation);
        let (protocol, facts) = self.facts(situation);
        protocol.commit(&facts, now);
        self.due = self.due.map(|due| due.min(now + self.period(situation, now)));
    }

    /// Updates the offset that the copy acknowledges.
    pub(crate) fn acknowledge(&mut self, situation: &Situation) {
        let is_electing = self.protocol.electing().is_some();
        // A new replica would otherwise need the witnesses' consent for its first full resync.
        let has_copy = situation.link.is_none_or(|link| link.is_up) || self.copy.may_be_listed();
        let is_needed = is_electing || self.is_enrolled() && has_copy;
        let is_valid = self.provenance.is_valid(situation.link.is_some_and(|link| link.is_up));
        let applied = situation.data.applied.filter(|_| is_needed && is_valid);
        self.acknowledged = self.copy.acknowledge(DataOffsets { applied, ..situation.data });
    }

    fn facts(&mut self, situation: &Situation) -> (&mut Protocol, Facts<'_>) {
        let primary = self.upstream.name();
        let facts = Facts {
            identity: self.identity.as_ref(),
            copy: self.copy.id(),
            final_term: self.provenance.origin.final_term(),
            shutdown_term: self.provenance.origin.shutdown_term(),
            data_term: situation.data_term,
            is_clustered: situation.is_clustered,
            is_managed: self.membership.is_some(),
            role: match situation.link {
                Some(LinkState { is_up: is_linked, is_invited }) => Role::Replica {
                    primary,
                    is_linked,
                    is_invited,
                    watches_lease: self.watches_lease,
                },
                None => Role::Primary,
            },
            acknowledged: self.acknowledged,
            end: situation.end,
            last_write: situation.last_write,
            is_electable: self.priority != 0,
            replicas: self.followers.progress(),
            join_offset: situation.join_offset,
            min_replicas: situation.min_replicas,
            has_held_replies: situation.has_held_replies,
            needs_shard: situation.needs_shard,
            may_found: situation.may_found,
            is_paused: situation.is_paused,
            runs_script: situation.runs_script,
            disk: situation.disk,
        };
        (&mut self.protocol, facts)
    }

    /// Recomputes whether the lease is held.
    pub(crate) fn check_lease(&mut self, now: Instant) {
        let until = self.protocol.lease_until().filter(|until| now < *until);
        self.lease.is_held = until.is_some();
        self.lease.until = until.unwrap_or(self.lease.until);
    }

    /// Tracks how long a primary that needs the lease has been without it.
    pub(crate) fn time_missing_lease(&mut self, is_needed: bool, now: Instant) {
        let lease = &mut self.lease;
        lease.missing_since =
            (is_needed && !lease.is_held).then(|| lease.missing_since.unwrap_or(now));
        lease.has_timed_out =
            lease.missing_since.is_some_and(|since| now.since(since) >= MAX_DELAY);
    }

    /// Saves the state and sends the requests that are due.
    pub(crate) fn flush(&mut self, ids: AofIds, now: Instant, out: &mut Out) {
        let is_wanted = self.mode.is_lossless() || self.mode.is_declared();
        self.links.advance(&mut self.protocol, now, out);
        let is_engaged = self.is_engaged();
        if is_engaged
            || self.has_stored_state()
            || self.membership.is_some()
            || self.mode.supersession().is_some()
        {
            self.save(ids, now, out);
        }
        let is_saved = self.file.as_ref().is_some_and(StateFile::is_saved);
        if !is_engaged && !is_wanted && is_saved && self.requests.is_empty() && !self.owes_note() {
            self.due = None;
        }
    }

    fn save(&mut self, ids: AofIds, now: Instant, out: &mut Out) {
        let is_engaged = self.is_engaged();
        let Some(file) = &mut self.file else { return };
        // Until the copy ID is known to be this node's, the file keeps naming who stored it.
        let stored_by = self.provenance.origin.stored_by().map(String::from);
        let server = stored_by.or_else(|| self.identity.as_ref().map(Identity::name));
        let copy = self.copy.to_store().filter(|_| is_engaged);
        let ids = ids.into_iter().flatten().filter(|_| copy.is_some_and(|copy| copy.is_durable));
        let state = State {
            record: self.protocol.record().cloned(),
            copy,
            server: server.filter(|_| copy.is_some()),
            replication_ids: ids.map(|id| id.to_string()).collect(),
            forgotten: self.protocol.forgotten().to_vec(),
            membership: self.membership.clone(),
            supersession: self.mode.supersession(),
        };
        file.save(state, now, out);
        if file.is_saved() && is_engaged {
            self.copy.on_saved();
        }
    }

    fn period(&self, situation: &Situation, now: Instant) -> Span {
        self.protocol.poll_period(situation.has_held_replies, now)
    }
}
