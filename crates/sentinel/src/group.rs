//! A primary, its replicas, and the other Sentinels that watch it.

use crate::address::Address;
use crate::backoff::Attempt;
use crate::failover::{Failover, Stage};
use crate::info::Report;
use crate::old_primary::Replaced;
use crate::server::{Role, Server, Since};
use machine::{Instant, Span};
use std::collections::BTreeMap;
use wire::request::encode;

/// What holds for all servers of a group.
#[derive(Clone, Debug)]
pub(crate) struct Terms {
    /// Silence for so long is being down.
    pub(crate) down_after: Span,
    /// The same after the primary's process was another one; zero: it does not matter.
    pub(crate) reboot_down_after: Span,
    /// A primary whose process has ended is down at once.
    pub(crate) down_when_refused: bool,
    /// Where plain clients find the primary; 0: nowhere.
    pub(crate) proxy_port: u16,
    pub(crate) failover_timeout: Span,
    pub(crate) parallel_syncs: usize,
    /// What to log in with; empty: nothing.
    pub(crate) login: Login,
    /// Other names of commands, by their own in capitals.
    pub(crate) renamed: BTreeMap<String, String>,
    /// Called for every event that is a warning.
    pub(crate) notification_script: String,
    /// Called when clients have to go elsewhere.
    pub(crate) reconfig_script: String,
}

impl Default for Terms {
    fn default() -> Self {
        Terms {
            down_after: Span::secs(30),
            reboot_down_after: Span(0),
            down_when_refused: true,
            proxy_port: 0,
            failover_timeout: Span::secs(180),
            parallel_syncs: 1,
            login: Login::default(),
            renamed: BTreeMap::new(),
            notification_script: String::new(),
            reconfig_script: String::new(),
        }
    }
}

impl Terms {
    /// How a command is called at these servers.
    pub(crate) fn name<'a>(&'a self, command: &'a str) -> &'a str {
        self.renamed.get(command).map_or(command, String::as_str)
    }
}

/// A name and a password, of any bytes.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct Login {
    pub(crate) user: Vec<u8>,
    pub(crate) password: Vec<u8>,
}

impl Login {
    /// The command that says them, if there is a password; `auth`: what it is called.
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

/// Another Sentinel, as far as it is about this group. Its link is shared by all groups.
#[derive(Clone, Debug)]
pub(crate) struct Fellow {
    /// Down for us.
    pub(crate) down: Since,
    /// When we last said hello to it; none: it is time to.
    pub(crate) greeted: Option<Instant>,
    /// When it was last heard on the channel.
    pub(crate) heard: Instant,
    /// It takes the primary for down.
    pub(crate) primary_down: bool,
    /// When it last said whether it does.
    pub(crate) answered: Instant,
    /// Whom it wants to lead, in which epoch.
    pub(crate) vote: Option<(String, u64)>,
}

impl Fellow {
    pub(crate) fn new(now: Instant) -> Self {
        Fellow {
            down: Since::default(),
            greeted: Some(now),
            heard: now,
            primary_down: false,
            answered: now,
            vote: None,
        }
    }
}

/// See the module's documentation.
#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) name: String,
    pub(crate) quorum: usize,
    pub(crate) terms: Terms,
    pub(crate) config_epoch: u64,
    /// Whom we want to lead, and in which epoch we said so. The leader is not kept over a restart.
    pub(crate) vote: (Option<String>, u64),
    pub(crate) primary: Server,
    /// Down for as many Sentinels as the quorum wants.
    pub(crate) lost: Since,
    pub(crate) replicas: BTreeMap<String, Server>,
    pub(crate) fellows: BTreeMap<String, Fellow>,
    pub(crate) failover: Option<Failover>,
    pub(crate) attempt: Option<Attempt>,
    pub(crate) replaced: Option<Replaced>,
}

impl Group {
    pub(crate) fn new(name: &str, address: Address, quorum: usize, now: Instant) -> Self {
        Group {
            name: name.into(),
            quorum,
            terms: Terms::default(),
            config_epoch: 0,
            vote: (None, 0),
            primary: Server::new(address, Role::Primary, now),
            lost: Since::default(),
            replicas: BTreeMap::new(),
            fellows: BTreeMap::new(),
            failover: None,
            attempt: None,
            replaced: None,
        }
    }

    /// Where clients find the primary: at the promoted replica once that has taken over.
    pub(crate) fn address(&self) -> &Address {
        let decided = self.failover.as_ref().is_some_and(Failover::is_decided);
        let promoted = self.promoted().filter(|_| decided);
        promoted.map_or(&self.primary.address, |promoted| &promoted.address)
    }

    /// How many Sentinels there are, with us.
    pub(crate) fn voters(&self) -> usize {
        self.fellows.len() + 1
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

    /// The same, for changing.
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

    /// The same for changing, and what holds for it.
    pub(crate) fn parts(&mut self, member: &Member) -> Option<(&Terms, &mut Server)> {
        let server = match member {
            Member::Primary => &mut self.primary,
            Member::Replica(word) => self.replicas.get_mut(word)?,
        };
        Some((&self.terms, server))
    }

    /// Adds a replica, unless there is one at its address; its key.
    pub(crate) fn add_replica(&mut self, address: Address, now: Instant) -> Option<String> {
        if self.replicas.values().any(|server| server.address.is_same(&address)) {
            return None;
        }
        let mut key = address.word(true);
        // The replica that was added under this key may have moved to another address.
        while self.replicas.contains_key(&key) {
            key.push('+');
        }
        self.replicas.insert(key.clone(), Server::new(address, Role::Replica, now));
        Some(key)
    }

    /// The replica that is to be the primary, or is it already.
    pub(crate) fn promoted(&self) -> Option<&Server> {
        self.replicas.get(self.failover.as_ref()?.promoted.as_ref()?)
    }

    /// Whether clients wait for what is done about this group, and it is not known to last.
    pub(crate) fn presses(&self, now: Instant) -> bool {
        let since = match &self.failover {
            Some(failover) => Some(failover.since),
            None => self.primary.down.now,
        };
        since.is_some_and(|since| now.since(since) < Span::secs(3))
    }

    /// Whether every Sentinel that is well has said hello since then, and these are a majority.
    /// Whoever has led a failover, or voted in one, is among them, and would have told us.
    pub(crate) fn all_greeted_since(&self, since: Instant) -> bool {
        let mut well = self.fellows.values().filter(|fellow| fellow.down.now.is_none());
        let count = 1 + well.clone().count();
        count > self.voters() / 2 && well.all(|fellow| fellow.heard > since)
    }

    /// Whether the primary has lost data that it does not recover by itself, and a Holdfast replica
    /// that has the data refuses to resync.
    pub(crate) fn is_refused(&self) -> bool {
        if self.primary.refreshed.is_none() || self.primary.says.dataset.is_authoritative {
            return false;
        }
        let refuses = |server: &Server| {
            server.says.refuses
                && server.down.now.is_none()
                && server.follows(&self.primary.address)
        };
        self.replicas.values().any(refuses)
    }

    /// What a server said of itself before this is too old, if clients wait for what it says.
    pub(crate) fn news_since(&self, member: &Member, now: Instant) -> Option<Instant> {
        if self.is_being_demoted(member, now) {
            return Some(now);
        }
        let Some(failover) = &self.failover else {
            // Whether a primary that came back has everything is seen by its replicas.
            let is_back = now.since(self.primary.link.since()) < Span::secs(5);
            return is_back.then_some(now - Span::millis(200));
        };
        match (failover.stage, member) {
            (Stage::WaitStart | Stage::SelectReplica, _) => Some(failover.began),
            (Stage::Promote | Stage::WaitPromotion | Stage::Verify, Member::Primary) => Some(now),
            (Stage::WaitPromotion, Member::Replica(word)) => {
                (failover.promoted.as_ref() == Some(word)).then_some(now)
            }
            // Until all follow, whoever asks for the servers is still told of the old primary.
            (Stage::Reconfigure, Member::Replica(_)) if self.presses(now) => Some(now),
            _ => None,
        }
    }

    /// Whether replicas are still to say how far they are, since a failover began. That is waited
    /// for, but not long; longer for those that were never heard, since we have just started.
    pub(crate) fn awaits_news(&self, now: Instant) -> bool {
        let Some(failover) = &self.failover else { return false };
        let is_due = |server: &Server| {
            let silent = server.link.is_down() || server.down.now.is_some();
            !silent && server.refreshed.is_none_or(|at| at < failover.began)
        };
        let is_new = |server: &Server| {
            server.refreshed.is_none() && now.since(server.role_since) < Span::secs(3)
        };
        let soon = now.since(failover.since) < Span::millis(500);
        self.replicas.values().any(|server| is_new(server) || soon && is_due(server))
    }

    /// Whether a server has started without a key, and has not been given any, while others had
    /// some when they were last heard: they may come back.
    pub(crate) fn is_emptied(&self, says: &Report) -> bool {
        let strayed = says.role == Some(Role::Primary);
        // What clients have written to it since is no reason to give up the rest.
        let emptied = (says.unlinked || strayed) && !says.filled
            || strayed && says.dataset.previous.is_none();
        emptied && self.servers().any(|server| server.says.filled)
    }

    /// Whether this is the new primary of a failover that is not quite over.
    pub(crate) fn is_promoted(&self, member: &Member) -> bool {
        let decided = self.failover.as_ref().filter(|failover| failover.is_decided());
        let word = decided.and_then(|failover| failover.promoted.as_ref());
        matches!(member, Member::Replica(replica) if Some(replica) == word)
    }

    /// Whether the primary is one, says so, and is well.
    pub(crate) fn is_sane(&self, info: Span, now: Instant) -> bool {
        let primary = &self.primary;
        let heard = primary.refreshed.is_some_and(|at| now.since(at) < Span(info.0 * 2));
        let down = primary.down.now.is_some() || self.lost.now.is_some();
        primary.role == Role::Primary && heard && !down
    }

    /// Has our greeting go to everybody at once.
    pub(crate) fn hurry_hello(&mut self) {
        self.primary.greeted = None;
        self.replicas.values_mut().for_each(|server| server.greeted = None);
        self.fellows.values_mut().for_each(|fellow| fellow.greeted = None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_started_without_data_is_empty_if_others_have_some() {
        let mut group = Group::new("db", Address::new("10.0.0.1", 1), 2, Instant(0));
        let word = group.add_replica(Address::new("10.0.0.2", 1), Instant(0));
        let started = Report { unlinked: true, ..Report::default() };
        let back = Report { role: Some(Role::Primary), ..Report::default() };
        assert!(!group.is_emptied(&started) && !group.is_emptied(&back));
        let other = word.and_then(|word| group.replicas.get_mut(&word)).expect("a replica");
        other.says.filled = true;
        assert!(group.is_emptied(&started) && group.is_emptied(&back));
        // Who has had a link has what its primary had, or what its file has.
        assert!(!group.is_emptied(&Report::default()));
        assert!(!group.is_emptied(&Report { filled: true, ..started }));
    }
}
