//! What a member of a deployment checks before a request: whether it may trust the client's user,
//! and whether it may answer a proxy's read.

use crate::node::Node;
use crate::request::{Call, CommandRejection, RequestContext};
use crate::shared_settings::is_own_user;
use deployment::Report;
use machine::{Level, Now, Out};
use session::acl::DEFAULT_USER;
use session::{Awaited, Session, gate};
use wire::command::{Command, CommandId, Group};
use wire::proxied::{NOT_IN_SYNC, REJECTED_BY_PEERS, UNVERIFIED_USERS, USERS_VERIFIED};

/// The length of the code for DEPLOYMENT SETTINGS TRUST, in hexadecimal digits.
const TRUST_CODE_DIGITS: usize = 32;

/// The user as which a request authenticates, and its password, if it does.
pub(super) fn credentials<'a>(id: CommandId, args: &[&'a [u8]]) -> Option<[&'a [u8]; 2]> {
    match (id, args) {
        (CommandId::Auth, [_, password]) => Some([DEFAULT_USER, password]),
        (CommandId::Auth, [_, user, password]) => Some([user, password]),
        (CommandId::Hello, _) => {
            session::hello_options(args).filter_map(|option| option[1..].try_into().ok()).last()
        }
        _ => None,
    }
}

fn login_user<'a>(id: CommandId, args: &[&'a [u8]]) -> Option<&'a [u8]> {
    credentials(id, args).map(|[user, _]| user)
}

/// Whether a request is needed to verify the users, or to find out why that fails.
fn is_diagnostic(spec: &Command, args: &[&[u8]]) -> bool {
    use CommandId as Id;
    matches!(spec.id, Id::Auth | Id::Hello | Id::Reset | Id::Quit | Id::Ping | Id::Info | Id::Role)
        || matches!(spec.id, Id::DeploymentReport | Id::DeploymentMerge | Id::DeploymentProxied)
        || spec.id == Id::DeploymentCompare
        || spec.id == Id::Replconf && lossless::is_witness_request(args)
}

/// Whether a command is one that clients and tools send first, and reveals no data or secret.
fn is_discovery(spec: &Command) -> bool {
    use CommandId as Id;
    matches!(spec.id, Id::ClientSetname | Id::ClientSetinfo | Id::Select | Id::EventlogGet)
        || matches!(spec.id, Id::ClusterInfo | Id::ClusterNodes | Id::ClusterGetslotmigrations)
        || matches!(spec.id, Id::ClusterSlots | Id::ClusterShards | Id::ClusterMyid)
        || spec.id == Id::DeploymentRoute
        || spec.group == Group::Sentinel && spec.id != Id::SentinelFailover
}

/// Whether a command inspects or ends a script that makes the server reply with BUSY.
fn is_script_remedy(spec: &Command) -> bool {
    use CommandId as Id;
    matches!(spec.id, Id::ScriptKill | Id::FunctionKill | Id::FunctionStats | Id::Shutdown)
}

/// Whether a request is DEPLOYMENT SETTINGS TRUST.
fn is_trust(spec: &Command, args: &[&[u8]]) -> bool {
    spec.id == CommandId::DeploymentSettings
        && matches!(args, [_, _, action, ..] if action.eq_ignore_ascii_case(b"trust"))
}

/// Whether a request is a SHUTDOWN that keeps the data.
fn is_safe_shutdown(spec: &Command, args: &[&[u8]], is_persistent: bool) -> bool {
    spec.id == CommandId::Shutdown
        && match args {
            [_] => is_persistent,
            [_, option] => option.eq_ignore_ascii_case(b"save"),
            _ => false,
        }
}

impl Node {
    /// Whether this server has every revocation that its deployment has confirmed.
    pub(super) fn has_current_users(&self, now: Now) -> bool {
        !self.member.mode().is_declared() || self.member.get().manager.is_verified(now.mono)
    }

    /// The same, or there is no deployment yet that could have revoked anything.
    fn trusts_users(&self, now: Now) -> bool {
        let has_other_users = || {
            let name = &self.config.deployment.name;
            self.shared.get().has_users()
                || !self.member.get().manager.reaches_most_peers()
                || self
                    .member
                    .get()
                    .manager
                    .reports()
                    .any(|(_, peer)| peer.shared.overrides_users && peer.name == *name)
        };
        self.has_current_users(now)
            || self.member.get().verification.is_trusted()
            || !self.may_be_member() && (self.serves_until_adopted() || !has_other_users())
            || self.is_unfinished_founder()
    }

    /// Whether this server has restarted between its adoption and the founding of its shard. It has
    /// admitted no other member, and has to obey the order that repeats the adoption.
    fn is_unfinished_founder(&self) -> bool {
        if !self.is_member() || self.member.is_enrolled() || !self.data.has_data() {
            return false;
        }
        let manager = &self.member.get().manager;
        let mut members = manager.reports().filter(|(_, peer)| peer.deployment.is_some());
        manager.reaches_all_peers() && members.all(|(_, peer)| peer.run == self.run_id)
    }

    /// Whether this server is a member, or has not read the file that tells.
    fn may_be_member(&self) -> bool {
        self.is_member() || self.member.is_reading()
    }

    /// Whether this server may have been removed before the servers' own user was changed.
    fn is_rejected_member(&self) -> bool {
        self.is_member() && self.member.get().manager.rejected_by().is_some()
    }

    /// Whether this server doubts the servers' own user too. An empty spare that is no witness has
    /// nothing to protect, and has to obey the manager before it can verify its users. An empty
    /// primary is protected, or the protection would begin in the middle of its first transaction.
    fn is_protected(&self) -> bool {
        let may_be_in_shard = self.member.is_enrolled() || self.member.is_reading();
        let may_be_witness = self.member.get().witness.has_replicated_shard()
            || self.member.get().witness.is_reading();
        self.may_be_member()
            && (may_be_in_shard
                || may_be_witness
                || self.data.has_data()
                || self.files.is_loading())
    }

    /// Whether the session's user may have been revoked without this server's knowledge.
    pub(crate) fn doubts(&self, session: &Session, now: Now) -> bool {
        session.closed_gates & gate::VERIFIED != 0
            && (!session.modes.is_own_user || self.is_rejected_member() || self.is_protected())
            && !self.trusts_users(now)
    }

    /// Whether such a session is refused a request. That includes a recovery, which would make this
    /// server's users the current ones.
    pub(crate) fn refuses_unverified(
        &self,
        session: &Session,
        spec: &Command,
        args: &[&[u8]],
    ) -> bool {
        // Only a removed server can have a revoked password of this user, and it should be stopped.
        let may_stop = is_safe_shutdown(spec, args, self.config.is_persistent());
        let is_allowed = is_diagnostic(spec, args)
            || is_discovery(spec) && !self.shared.may_override_users()
            || session.modes.is_own_user && may_stop
            // An interrupted `lossless disable` needs more than LOSSLESS FORGET to finish. Allowing
            // all commands adds no power: after LOSSLESS FORGET, the server trusts all its users.
            || session.modes.is_own_user && self.is_being_dissolved()
            // The server cannot verify its users before the script has ended.
            || self.scripting.paused().is_some() && is_script_remedy(spec)
            || is_trust(spec, args);
        !is_allowed
    }

    /// Whether the operator has paused the deployment, and is taking its servers out one by one.
    /// The last ones have no majority, but a peer that has left still accepts their credentials.
    fn is_being_dissolved(&self) -> bool {
        let own = &self.config.deployment;
        let has_left = |peer: &Report| {
            peer.name == own.name
                && peer.directives.is_paused
                && peer.deployment.is_none()
                && !peer.activity.is_starting
        };
        own.is_paused && self.member.get().manager.reports().any(|(_, peer)| has_left(peer))
    }

    /// Runs DEPLOYMENT SETTINGS TRUST, and returns its reply. A client whose password may be
    /// revoked needs the code.
    ///
    /// # Errors
    /// Where the code is, or why the command does not apply.
    pub(super) fn trust_users(
        &mut self,
        code: Option<&[u8]>,
        session: &Session,
        now: Now,
        out: &mut Out,
    ) -> Result<&'static str, String> {
        if !self.member.mode().is_declared() {
            return Err("ERR This server is in no deployment, so it always trusts its users".into());
        } else if session.modes.is_proxied {
            return Err("ERR TRUST applies to one server. Send it to a client port".into());
        } else if self.has_current_users(now) {
            return Ok(USERS_VERIFIED);
        } else if self.member.get().verification.is_trusted() {
            return Ok("OK");
        }
        self.member.wake_manager();
        let has_code = code.is_some_and(|code| self.member.get_mut().trust_code.redeem(code));
        if !has_code && (self.is_protected() || self.doubts(session, now)) {
            self.member.get_mut().trust_code.prepare(|| self.acl.random_digits(TRUST_CODE_DIGITS));
            return Err(self.member.get_mut().trust_code.demand());
        }
        self.member.get_mut().verification.set_trusted(true);
        let text = "This server accepts its users without a majority, as requested by";
        out.log(Level::Warning, format_args!("{text} the client at {}", session.remote()));
        Ok("OK")
    }

    /// Writes that code. A protected server does so in advance, because its disk may fail later.
    pub(super) fn save_trust_code(&mut self, now: Now, out: &mut Out) {
        if self.is_member() && self.is_protected() {
            self.member.get_mut().trust_code.prepare(|| self.acl.random_digits(TRUST_CODE_DIGITS));
        }
        self.member.get_mut().trust_code.save(now.mono, out);
    }

    /// A session has got its user.
    pub(crate) fn note_login(&mut self, session: &mut Session, now: Now) {
        self.end_log_of_other_user(session, now.mono);
        let is_unverified = !self.has_current_users(now) && session.is_authenticated();
        session.modes.is_own_user = is_own_user(&self.config, session.user().name());
        session.set_closed(gate::VERIFIED, is_unverified);
        if is_unverified {
            self.member.get_mut().verification.add_session();
        }
    }

    /// Accepts the sessions that have authenticated meanwhile, once the users are current. Those
    /// whose user has changed are disconnected by then.
    pub(super) fn verify_sessions(&mut self, now: Now) {
        if self.has_current_users(now) && self.member.get_mut().verification.on_verified() {
            for session in self.sessions.iter_mut() {
                session.set_closed(gate::VERIFIED, false);
            }
        }
    }

    /// Runs the requests that have waited for that, or for too long.
    #[inline]
    pub(super) fn run_verified(&mut self, now: Now, out: &mut Out) {
        let deadline = self.member.get().verification.deadline();
        if deadline.is_some_and(|deadline| deadline <= now.mono || self.trusts_users(now)) {
            for held in self.member.get_mut().verification.take_waiting() {
                self.run_held(&held, Awaited::Verification, now, out);
            }
        }
    }

    /// Postpones or rejects a request that this member may not run now. Returns whether it did.
    pub(crate) fn hold_for_deployment(
        &mut self,
        spec: &'static Command,
        session: &mut Session,
        call: &Call<'_>,
        cx: &mut RequestContext<'_>,
    ) -> bool {
        let (args, now) = (call.request.args, cx.now);
        let is_doubted = !is_diagnostic(spec, args) && self.doubts(session, now);
        let is_early_login = login_user(spec.id, args)
            .is_some_and(|user| !self.trusts_users(now) && !is_own_user(&self.config, user));
        if is_doubted && self.await_busy_replicas(session, call, cx) {
            return true;
        }
        if (is_doubted || is_early_login)
            && self.scripting.paused().is_none()
            && self.member.get_mut().verification.may_wait(now.mono)
        {
            let held = self.keep(spec, session, call, Awaited::Verification);
            self.member.get_mut().verification.postpone(held);
            self.member.wake_manager();
            return true;
        }
        let error = if is_doubted && self.refuses_unverified(session, spec, args) {
            if self.is_rejected_member() { REJECTED_BY_PEERS } else { UNVERIFIED_USERS }
        } else if session.modes.needs_in_sync
            && self.specs[spec.id as usize].demands & (gate::DATA | gate::KEYSPACE) != 0
            && self.role.is_replicating()
            && !self.is_in_sync_replica(now.mono)
        {
            NOT_IN_SYNC
        } else {
            return false;
        };
        self.refuse(session, call, &CommandRejection::Unavailable(error.into()), cx);
        true
    }
}
