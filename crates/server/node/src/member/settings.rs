//! The deployment's settings: merging, applying and changing them, and the hash seed.

use super::Member;
use crate::node::Node;
use crate::shared_settings::{Applied, Edit, UserHandover};
use deployment::{ClusterNode, Key, Report, Settings};
use machine::{ConnId, Level, Now, Out};
use session::event_log::Entry;
use session::{Awaited, gate};

/// The most events for one change. A new server gets all settings at once.
const MAX_EVENTS: usize = 20;

impl Node {
    /// Whether this server has the settings of its deployment, so that it can change them. A new
    /// member gets them with its first exchange.
    pub(crate) fn has_deployment_settings(&self) -> bool {
        self.is_member() && self.shared.get().hash_seed().is_some()
    }

    /// Whether a change on the client port stays on this server. An operator who repairs a server
    /// without its peers cannot wait for a majority.
    pub(crate) fn is_on_its_own(&self) -> bool {
        !self.member.is_absent()
            && (self.member.get().verification.is_trusted() || self.is_own_witness())
    }

    /// Creates the first version of the settings, with this server's hash seed.
    pub(super) fn begin_settings(&mut self) {
        if self.shared.get().hash_seed().is_none() {
            let (seed, nonce) = (self.hash_seed().to_owned(), self.random.number());
            self.shared.change(|settings| settings.begin(seed, nonce));
            self.member.wake_manager();
        }
    }

    /// Begins the settings if no member has any, as in directories that release 0.3 has written.
    pub(super) fn begin_missing_settings(
        &mut self,
        own: &Report,
        cluster: &[ClusterNode],
        now: Now,
    ) {
        if own.activity.is_leader && self.shared.get().hash_seed().is_none() {
            let quorum = self.member.get().manager.quorum(own, cluster, now.mono);
            if !quorum.has_silent_member()
                && quorum.members().all(|member| member.shared.settings == own.shared.settings)
            {
                self.begin_settings();
            }
        }
    }

    /// Takes what is later in a member's settings.
    pub(super) fn merge_settings(&mut self, settings: Settings) {
        if self.is_member() && !self.is_superseded() {
            self.shared.merge(settings);
            self.member.wake_manager();
        }
    }

    /// Applies and saves what has changed.
    pub(crate) fn apply_settings(&mut self, now: Now, out: &mut Out) {
        self.shared.save(now.mono, out);
        if !self.shared.needs_applying() {
            return;
        }
        let mut config = self.config.clone();
        let changes = self.shared.apply(&mut config, self.may_replace_dataset());
        if changes.is_empty() {
            return;
        }
        let possible = config.max_clients_within(config.clients.possible);
        let possible = u32::try_from(possible).unwrap_or(u32::MAX);
        let limit = possible.max(self.config.admission.max_clients);
        config.admission.max_clients = config.admission.max_clients.min(limit);
        self.apply_config(config, out);
        self.apply_users(None, out);
        // These may have authenticated with a password that had been revoked by then.
        let users: Vec<&[u8]> = changes
            .iter()
            .filter(|change| matches!(change.key, Key::User(_)))
            .map(|change| change.key.name())
            .collect();
        let unverified = self.sessions.iter().filter(|session| {
            session.closed_gates & gate::VERIFIED != 0 && users.contains(&session.user().name())
        });
        for conn in unverified.map(|session| session.conn).collect::<Vec<ConnId>>() {
            self.disconnect_user(conn, out);
        }
        self.record_settings(&changes, now, out);
    }

    fn record_settings(&mut self, changes: &[Applied], now: Now, out: &mut Out) {
        let version = self.shared.get().stamp().version.number;
        for warning in changes.iter().filter_map(Applied::warning) {
            out.log(Level::Warning, format_args!("{warning}"));
        }
        let made = changes.iter().filter(|change| change.error.is_none());
        for Applied { key, action, .. } in made.take(MAX_EVENTS) {
            out.log(
                Level::Notice,
                format_args!("Deployment settings, version {version}: {key} {action}"),
            );
            let directive = if let Key::Directive(name) = key { config::find(name) } else { None };
            let value = directive.map(|directive| self.config.value(directive));
            let entry = Entry::new("settings-changed", now)
                .with("version", version)
                .with(key.kind(), String::from_utf8_lossy(key.name()))
                .with("action", action)
                .with_some("value", value.as_deref().map(String::from_utf8_lossy));
            self.event_log.record(entry);
        }
        self.save_history(now, out);
    }

    /// Turns this server's users into settings if another server's files have none.
    pub(super) fn hand_over_users(&mut self, own: &mut Report, now: Now, out: &mut Out) {
        if self.shared.unshared_users(&self.config).next().is_none() {
            self.member.get_mut().user_handover = UserHandover::default();
            return;
        }
        let Member { manager, user_handover, .. } = self.member.get_mut();
        let peers = manager.reports().map(|(_, peer)| peer);
        let is_due = user_handover.is_due(own, manager.announced(now.mono), peers, now.mono);
        if is_due && self.has_deployment_settings() {
            let text = "Sharing this server's users as settings, because the files of \
                        another server have none";
            out.log(Level::Notice, format_args!("{text}"));
            self.member
                .get_mut()
                .changes
                .push(None, Edit::Share(self.shared.unshared_users(&self.config).collect()));
        }
        own.shared.is_sharing_users = self.member.get().user_handover.is_first_attempt()
            && !self.member.get().changes.is_empty();
    }

    /// Advances the changes that clients wait for.
    pub(super) fn advance_changes(
        &mut self,
        own: &Report,
        cluster: &[ClusterNode],
        now: Now,
        out: &mut Out,
    ) {
        if self.member.get().changes.is_empty() {
            return;
        } else if !self.is_member() || self.is_superseded() {
            return self.abandon_changes(out);
        }
        let (before, nonce) = (self.shared.get().stamp(), self.random.number());
        let Member { manager, changes, .. } = self.member.get_mut();
        let quorum = manager.quorum(own, cluster, now.mono);
        let answers = changes.advance((&mut self.shared, &self.config), &quorum, nonce, now.mono);
        if self.shared.get().stamp() != before || !answers.is_empty() {
            self.member.wake_manager();
        }
        self.answer_changes(answers, out);
    }

    /// Fails the pending changes, because this server is no longer a member.
    pub(super) fn abandon_changes(&mut self, out: &mut Out) {
        let why = "ERR This server has left its deployment. The change may have taken effect";
        let answers = self.member.get_mut().changes.fail(why, true);
        self.answer_changes(answers, out);
    }

    fn answer_changes(&mut self, answers: Vec<(Option<ConnId>, Vec<u8>)>, out: &mut Out) {
        for (conn, reply) in answers {
            let Some(conn) = conn else {
                if let Some(error) = reply.strip_prefix(b"-ERR ") {
                    let error = String::from_utf8_lossy(error.trim_ascii_end());
                    out.log(
                        Level::Warning,
                        format_args!("A change of the settings has failed: {error}"),
                    );
                }
                continue;
            };
            self.sessions.reply_deferred(conn, Awaited::Settings, &reply, out);
            // The client has deleted its own user.
            if self.sessions.get(conn).is_some_and(|session| session.closing) {
                out.close_after_flush(conn);
            }
        }
    }
}
