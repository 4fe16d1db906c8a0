//! A monitored group: a primary, its replicas, and the peer Sentinels that monitor it.

use crate::address::Address;
use crate::backoff::Attempt;
use crate::failover::{Failover, FailoverStage};
use crate::old_primary::Replaced;
use crate::server::{Role, Server, Since};
use crate::server_info::{LosslessInfo, ServerInfo};
use machine::{Instant, Span};
use std::collections::BTreeMap;
use wire::request::encode;

/// The settings of a group, from sentinel.conf and SENTINEL SET.
#[derive(Clone, Debug)]
pub(crate) struct GroupSettings {
    /// `down-after-milliseconds`.
    pub(crate) down_after: Span,
    /// `master-reboot-down-after-period`; zero ignores restarts of the primary.
    pub(crate) reboot_down_after: Span,
    /// `down-when-refused`: a primary whose process has exited is down at once.
    pub(crate) down_when_refused: bool,
    /// `proxy-port`: the port that forwards clients to the primary; 0 disables it.
    pub(crate) proxy_port: u16,
    pub(crate) failover_timeout: Span,
    pub(crate) parallel_syncs: usize,
    /// `auth-user` and `auth-pass`; may be empty.
    pub(crate) login: Credentials,
    /// `rename-command`: new names, keyed by the original name in upper case.
    pub(crate) renamed: BTreeMap<String, String>,
    /// Run for every warning-level event.
    pub(crate) notification_script: String,
    /// Run when the primary changes.
    pub(crate) reconfig_script: String,
}

impl Default for GroupSettings {
    fn default() -> Self {
        GroupSettings {
            down_after: Span::secs(30),
            reboot_down_after: Span(0),
            down_when_refused: true,
            proxy_port: 0,
            failover_timeout: Span::secs(180),
            parallel_syncs: 1,
            login: Credentials::default(),
            renamed: BTreeMap::new(),
            notification_script: String::new(),
            reconfig_script: String::new(),
        }
    }
}

impl GroupSettings {
    /// The name of a command after `rename-command`.
    pub(crate) fn name<'a>(&'a self, command: &'a str) -> &'a str {
        self.renamed.get(command).map_or(command, String::as_str)
    }
}

/// A username and password, as arbitrary bytes.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct Credentials {
    pub(crate) user: Vec<u8>,
    pub(crate) password: Vec<u8>,
}

impl Credentials {
    /// Encodes an AUTH command, named `auth`. Returns false if there is no password.
    pub(crate) fn encode(&self, auth: &str, into: &mut Vec<u8>) -> bool {
        let words = [auth.as_bytes(), &self.user, &self.password];
        match (self.password.is_empty(), self.user.is_empty()) {
            (true, _) => return false,
            (false, true) => encode::<[u8]>(&[words[0], words[2]], into),
            (false, false) => encode::<[u8]>(&words, into),
        }
        true
    }
}

/// A server of a group.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Member {
    Primary,
    /// By its key in [`Group::replicas`], which stays when its address changes.
    Replica(String),
}

/// A peer Sentinel's state for one group. Its link is shared by all groups.
#[derive(Clone, Debug)]
pub(crate) struct PeerState {
    /// Subjectively down (SDOWN).
    pub(crate) sdown: Since,
    /// When the last hello was sent to it; `None` forces one now.
    pub(crate) hello_sent: Option<Instant>,
    /// When its last hello arrived.
    pub(crate) hello_received: Instant,
    /// It reports the primary as down.
    pub(crate) primary_down: bool,
    /// When it last answered IS-MASTER-DOWN-BY-ADDR.
    pub(crate) answered: Instant,
    /// The leader that it voted for, and the epoch.
    pub(crate) vote: Option<(String, u64)>,
    /// This process has received a hello from it.
    pub(crate) has_sent_hello: bool,
    /// The peers that it may have replaced: they were missing when it joined, and still are.
    pub(crate) predecessors: Vec<String>,
}

impl PeerState {
    pub(crate) fn new(now: Instant) -> Self {
        PeerState {
            sdown: Since::default(),
            hello_sent: Some(now),
            hello_received: now,
            primary_down: false,
            answered: now,
            vote: None,
            has_sent_hello: false,
            predecessors: Vec::new(),
        }
    }
}

/// A monitored primary with its replicas, peer Sentinels and failover state.
#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) name: String,
    pub(crate) quorum: usize,
    pub(crate) settings: GroupSettings,
    pub(crate) config_epoch: u64,
    /// This Sentinel's vote: the leader and the epoch. Only the epoch is saved.
    pub(crate) vote: (Option<String>, u64),
    pub(crate) primary: Server,
    /// Objectively down (ODOWN): a quorum of Sentinels agrees.
    pub(crate) odown: Since,
    pub(crate) replicas: BTreeMap<String, Server>,
    pub(crate) peers: BTreeMap<String, PeerState>,
    pub(crate) failover: Option<Failover>,
    pub(crate) attempt: Option<Attempt>,
    pub(crate) replaced: Option<Replaced>,
    /// In lossless mode, the shard and the last term in which the primary was seen to serve.
    pub(crate) shard: Option<LosslessInfo>,
    /// The [group ID](crate::group_id) that its servers must have.
    pub(crate) id: Option<String>,
}

impl Group {
    pub(crate) fn new(name: &str, address: Address, quorum: usize, now: Instant) -> Self {
        Group {
            name: name.into(),
            quorum,
            settings: GroupSettings::default(),
            config_epoch: 0,
            vote: (None, 0),
            primary: Server::new(address, Role::Primary, now),
            odown: Since::default(),
            replicas: BTreeMap::new(),
            peers: BTreeMap::new(),
            failover: None,
            attempt: None,
            replaced: None,
            shard: None,
            id: None,
        }
    }

    /// The primary's address for clients: that of the promoted replica once it has taken over.
    pub(crate) fn address(&self) -> &Address {
        let decided = self.failover.as_ref().is_some_and(Failover::is_decided);
        let promoted = self.promoted().filter(|_| decided);
        promoted.map_or(&self.primary.address, |promoted| &promoted.address)
    }

    /// The number of Sentinels, including this one.
    pub(crate) fn voters(&self) -> usize {
        self.peers.len() + 1
    }

    /// All servers.
    pub(crate) fn members(&self) -> Vec<Member> {
        let replicas = self.replicas.keys().cloned().map(Member::Replica);
        std::iter::once(Member::Primary).chain(replicas).collect()
    }

    /// The primary and the replicas.
    pub(crate) fn servers(&self) -> impl Iterator<Item = &Server> {
        std::iter::once(&self.primary).chain(self.replicas.values())
    }

    /// The primary and the replicas, mutably.
    pub(crate) fn servers_mut(&mut self) -> impl Iterator<Item = &mut Server> {
        std::iter::once(&mut self.primary).chain(self.replicas.values_mut())
    }

    /// A server, if it is still one of the group.
    pub(crate) fn server(&self, member: &Member) -> Option<&Server> {
        match member {
            Member::Primary => Some(&self.primary),
            Member::Replica(word) => self.replicas.get(word),
        }
    }

    /// The group's settings and a mutable reference to one of its servers.
    pub(crate) fn settings_and_server(
        &mut self,
        member: &Member,
    ) -> Option<(&GroupSettings, &mut Server)> {
        let server = match member {
            Member::Primary => &mut self.primary,
            Member::Replica(word) => self.replicas.get_mut(word)?,
        };
        Some((&self.settings, server))
    }

    /// Adds a replica and returns its key, unless there is one at that address.
    pub(crate) fn add_replica(&mut self, address: Address, now: Instant) -> Option<String> {
        if self.replicas.values().any(|server| server.address.is_same(&address)) {
            return None;
        }
        let mut key = address.host_port(true);
        // The replica that was added under this key may have moved to another address.
        while self.replicas.contains_key(&key) {
            key.push('+');
        }
        self.replicas.insert(key.clone(), Server::new(address, Role::Replica, now));
        Some(key)
    }

    /// The replica chosen by the failover in progress.
    pub(crate) fn promoted(&self) -> Option<&Server> {
        self.replicas.get(self.failover.as_ref()?.promoted.as_ref()?)
    }

    /// Whether an outage or failover stage began recently enough to justify fast polling.
    pub(crate) fn is_urgent(&self, now: Instant) -> bool {
        // A lossless primary may have crashed. Replacing it too soon could not lose a write.
        let Server { link, info, sdown, .. } = &self.primary;
        let closed = link.closed_by_peer.filter(|_| link.is_down() && info.lossless.is_some());
        let since = match &self.failover {
            Some(failover) => Some(failover.since),
            None => sdown.now.or(closed),
        };
        since.is_some_and(|since| now.since(since) < Span::secs(3))
    }

    /// Whether all reachable Sentinels, and a majority, have sent a hello since then. Any failover
    /// would have been announced by one of them.
    pub(crate) fn all_hellos_since(&self, since: Instant) -> bool {
        let mut well = self.peers.values().filter(|peer| peer.sdown.now.is_none());
        let count = 1 + well.clone().count();
        count > self.voters() / 2 && well.all(|peer| peer.hello_received > since)
    }

    /// Whether the primary has lost data that it does not recover by itself, and a Holdfast replica
    /// that has the data refuses to resync.
    pub(crate) fn is_refused(&self) -> bool {
        if self.primary.refreshed.is_none() || self.primary.info.dataset.is_authoritative {
            return false;
        }
        let refuses = |server: &Server| {
            server.info.refuses
                && server.sdown.now.is_none()
                && server.replicates_from(&self.primary.address)
        };
        self.replicas.values().any(refuses)
    }

    /// If clients are waiting on this server's state, the time before which its INFO is stale.
    pub(crate) fn info_needed_since(&self, member: &Member, now: Instant) -> Option<Instant> {
        if self.is_being_demoted(member, now) {
            return Some(now);
        }
        let Some(failover) = &self.failover else {
            // The replicas' INFO shows whether a primary that came back has all its data.
            let is_back = now.since(self.primary.link.since()) < Span::secs(5);
            return is_back.then_some(now - Span::millis(200));
        };
        match (failover.stage, member) {
            (FailoverStage::WaitStart | FailoverStage::SelectReplica, _) => Some(failover.began),
            (
                FailoverStage::Promote | FailoverStage::WaitPromotion | FailoverStage::Verify,
                Member::Primary,
            ) => Some(now),
            (FailoverStage::WaitPromotion, Member::Replica(word)) => {
                (failover.promoted.as_ref() == Some(word)).then_some(now)
            }
            // Until all replicas are reconfigured, SENTINEL MASTER still shows the old primary.
            (FailoverStage::Reconfigure, Member::Replica(_)) if self.is_urgent(now) => Some(now),
            _ => None,
        }
    }

    /// Whether to wait briefly for replicas to report their offsets since the failover began. The
    /// wait is longer for replicas that have never reported, as after a Sentinel restart.
    pub(crate) fn awaits_replica_info(&self, now: Instant) -> bool {
        let Some(failover) = &self.failover else { return false };
        let is_due = |server: &Server| {
            let silent = server.link.is_down() || server.sdown.now.is_some();
            !silent && server.refreshed.is_none_or(|at| at < failover.began)
        };
        let is_new = |server: &Server| {
            server.refreshed.is_none() && now.since(server.role_since) < Span::secs(3)
        };
        let soon = now.since(failover.since) < Span::millis(500);
        self.replicas.values().any(|server| is_new(server) || soon && is_due(server))
    }

    /// Whether a server restarted empty and has not synced, while others, which may come back, had
    /// keys when last seen.
    pub(crate) fn is_emptied(&self, info: &ServerInfo) -> bool {
        let strayed = info.role == Some(Role::Primary);
        // Writes that it has accepted since do not justify discarding the others' data.
        let emptied = (info.never_synced || strayed) && !info.dataset.has_keys
            || strayed && info.dataset.previous.is_none();
        emptied && self.servers().any(|server| server.info.dataset.has_keys)
    }

    /// Whether this is the promoted replica of a failover that has not ended yet.
    pub(crate) fn is_promoted(&self, member: &Member) -> bool {
        let decided = self.failover.as_ref().filter(|failover| failover.is_decided());
        let word = decided.and_then(|failover| failover.promoted.as_ref());
        matches!(member, Member::Replica(replica) if Some(replica) == word)
    }

    /// Whether the primary is up and has recently reported the primary role.
    pub(crate) fn is_sane(&self, info: Span, now: Instant) -> bool {
        let primary = &self.primary;
        let is_fresh = primary.refreshed.is_some_and(|at| now.since(at) < Span(info.0 * 2));
        let down = primary.sdown.now.is_some() || self.odown.now.is_some();
        primary.role == Role::Primary && is_fresh && !down
    }

    /// Makes a hello due at once for all servers and peers.
    pub(crate) fn hurry_hello(&mut self) {
        self.primary.hello_published = None;
        self.replicas.values_mut().for_each(|server| server.hello_published = None);
        self.peers.values_mut().for_each(|peer| peer.hello_sent = None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_started_without_data_is_empty_if_others_have_keys() {
        let mut group = Group::new("db", Address::new("10.0.0.1", 1), 2, Instant(0));
        let word = group.add_replica(Address::new("10.0.0.2", 1), Instant(0));
        let started = ServerInfo { never_synced: true, ..ServerInfo::default() };
        let back = ServerInfo { role: Some(Role::Primary), ..ServerInfo::default() };
        assert!(!group.is_emptied(&started) && !group.is_emptied(&back));
        let other = word.and_then(|word| group.replicas.get_mut(&word)).expect("a replica");
        other.info.dataset.has_keys = true;
        assert!(group.is_emptied(&started) && group.is_emptied(&back));
        // Who has had a link has what its primary had, or what its file has.
        assert!(!group.is_emptied(&ServerInfo::default()));
        let mut filled = started;
        filled.dataset.has_keys = true;
        assert!(!group.is_emptied(&filled));
    }
}
