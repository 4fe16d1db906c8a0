//! Everything that only a member of a deployment has and does.
//!
//! A server that works as Redis does has no [`Member`]. It gets one when it meets a deployment:
//! by the `deployment-*` directives, by a state file, or by a record in its primary's replication
//! stream. A server that leaves its deployment keeps the component until it exits.
//!
//! The state is private to this module. The rest of the node has two ways in, and both work on
//! every server:
//!
//! - The methods of [`OptionalMember`] in `interface.rs`, which answer for an asynchronous server
//!   if there is no member.
//! - The `pub(crate)` methods of [`Node`] in the other files. Each of them either checks for the
//!   member first, or states the condition under which it is called.

mod comparison;
mod departure;
mod deployment_command;
mod generation;
mod hooks;
mod indexes;
mod interface;
mod libraries;
mod lossless_command;
mod membership;
mod pop_hold;
mod proxied_command;
mod proxy_subscribers;
mod replica_reads;
mod replica_set;
mod reply_logs;
mod report;
mod resumable;
mod sentinel_command;
mod settings;
mod shard;
mod shard_replica;
mod shard_requests;
mod shard_roles;
mod situation;
mod users;
mod witness_links;

pub(crate) use crate::lossless_mode::Taint;

use crate::comparison::Comparison;
use crate::file_owner::{FileIds, FileOwner};
use crate::index_digest::IndexDigest;
use crate::lossless_mode::{HeldReplies, LosslessMode};
use crate::member_profile::MemberProfile;
use crate::node::Node;
use crate::proxy_route::ProxyRoute;
use crate::replica_reads::ReplicaReads;
use crate::reply_table::ReplyTable;
use crate::retirements::Retirements;
use crate::shared_libraries::SharedLibraries;
use crate::shared_settings::{Changes, TrustCode, UserHandover, Verification};
use config::Config;
use deployment::{Manager, Reliance};
use lossless::WitnessService;
use machine::{Address, Instant, Out, Rng};

/// A node's [`Member`], if it has one.
pub(crate) struct OptionalMember {
    member: Option<Box<Member>>,
    setup: MemberSetup,
}

/// What a server keeps in order to become a member without a restart.
#[derive(Default)]
struct MemberSetup {
    seed: u64,
    /// The name of the host, by which a deployment orders its servers.
    hostname: String,
    /// The process's [`LeaseKeeper`](lossless::LeaseKeeper).
    keeper: Option<Address>,
    /// The proxy of a replica set's `proxy-port`.
    forwarder: Option<Address>,
    /// How this replica's data has changed other than by replication.
    taint: Option<Taint>,
}

/// The components of a member.
struct Member {
    profile: MemberProfile,
    manager: Manager,
    /// The last statement of a stopping primary that counts on this server, and when it arrived.
    reliance: Option<(Reliance, Instant)>,

    // Lossless mode.
    lossless: LosslessMode,
    /// When the witnesses last reported that another server held the lease.
    other_lease_seen: Option<Instant>,
    held: HeldReplies,
    witness: WitnessService,
    replica_reads: ReplicaReads,
    comparison: Comparison,

    // Proxies and their clients.
    proxy_route: ProxyRoute,
    reply_table: ReplyTable,
    retirements: Retirements,

    // Shared settings, users, functions and index definitions.
    changes: Changes,
    user_handover: UserHandover,
    verification: Verification,
    trust_code: TrustCode,
    libraries: SharedLibraries,
    indexes: IndexDigest,
}

impl OptionalMember {
    /// Returns the member of a starting server, which has yet to read its state file.
    pub(crate) fn new(
        config: &Config,
        forwarder: Option<Address>,
        seed: u64,
        file_ids: &mut FileIds,
    ) -> Self {
        let setup = MemberSetup { seed, forwarder, ..MemberSetup::default() };
        OptionalMember { member: Some(Member::new(&setup, config, file_ids)), setup }
    }

    pub(crate) fn set_hostname(&mut self, name: &str) {
        self.setup.hostname = name.into();
    }

    pub(crate) fn set_keeper(&mut self, keeper: Address) {
        self.setup.keeper = Some(keeper);
    }

    /// Whether the server has met no deployment.
    #[inline]
    pub(crate) fn is_absent(&self) -> bool {
        self.member.is_none()
    }

    #[inline]
    fn get(&self) -> &Member {
        self.member.as_ref().expect("only a member runs this flow")
    }

    #[inline]
    fn get_mut(&mut self) -> &mut Member {
        self.member.as_mut().expect("only a member runs this flow")
    }
}

impl Member {
    fn new(setup: &MemberSetup, config: &Config, file_ids: &mut FileIds) -> Box<Self> {
        let seed = setup.seed;
        let process = lossless::ProcessId(seed);
        let path = config.pinned_path(&WitnessService::file_name(config.main_port()));
        let submit = |op, out: &mut Out| FileOwner::Witness.submit(op, out);
        Box::new(Member {
            profile: MemberProfile::new(seed.rotate_left(29)),
            manager: Manager::new(Rng::new(seed.rotate_left(41)).next_u64()),
            reliance: None,
            lossless: LosslessMode::new(seed.rotate_left(17), process),
            other_lease_seen: None,
            held: HeldReplies::default(),
            witness: WitnessService::new(path, file_ids.next(), submit, Rng::new(!seed).next_u64()),
            replica_reads: ReplicaReads::new(process),
            comparison: Comparison::new(Rng::new(seed.rotate_left(53)).next_u64()),
            proxy_route: ProxyRoute::new(setup.forwarder),
            reply_table: ReplyTable::default(),
            retirements: Retirements::default(),
            changes: Changes::default(),
            user_handover: UserHandover::default(),
            verification: Verification::default(),
            trust_code: TrustCode::new(config),
            libraries: SharedLibraries::default(),
            indexes: IndexDigest::default(),
        })
    }

    /// Applies the configuration to the components that connect to other servers.
    fn configure(&mut self, config: &Config) {
        self.lossless.configure(config);
        self.replica_reads.configure(config.witness_link_options());
    }
}

/// The two changes of a server's kind.
impl Node {
    /// Drops the member of a starting server whose state file and directives have no use for it.
    fn drop_unused_member(&mut self) {
        if self.member.get().lossless.is_unused() {
            self.member.member = None;
        }
    }

    /// Gives a running server a member, unless it has one. Its state file is known to be empty.
    fn ensure_member(&mut self) {
        if !self.member.is_absent() {
            return;
        }
        let mut member = Member::new(&self.member.setup, &self.config, &mut self.file_ids);
        member.lossless.begin_without_file(&self.config, self.recovery.is_loading());
        if let Some(cause) = self.member.setup.taint.take() {
            member.lossless.taint(cause);
        }
        if let Some(target) = self.primary_link.target().filter(|_| self.role.is_replica()) {
            let node_id = self.primary_link.expected_id().map(|id| id.to_string());
            let name = shard_replica::primary_name(target, node_id.as_deref());
            member.lossless.upstream_mut().follow(name, false);
        }
        member.configure(&self.config);
        self.member.member = Some(member);
    }
}
