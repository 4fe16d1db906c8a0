//! The clients that wait for changes of the settings. Those that wait together share one version.

use super::SharedSettings;
use super::edit::{Edit, error, load_error};
use config::Config;
use deployment::{Entry, Key, Progress, Proposal, Quorum, Settings, Version, escape};
use machine::{ConnId, Instant};

/// A client and its reply. The connection is `None` once it has closed.
type Answer = (Option<ConnId>, Vec<u8>);

/// The edits that are not confirmed yet.
#[derive(Default)]
pub(crate) struct Changes {
    /// Each edit, and its client unless that has disconnected or this server has made the edit.
    queued: Vec<(Option<ConnId>, Edit)>,
    proposal: Option<Proposal>,
    /// The replies to the edits that the proposal has written.
    written: Vec<Answer>,
    /// What those edits have written, and in which version.
    updates: (Version, Vec<(Key, Option<Entry>)>),
}

/// The length of an entry in the text of the settings, at most.
fn text_len((key, entry): &(Key, Option<Entry>)) -> usize {
    let value = |entry: &Entry| escape(entry.value.as_deref().unwrap_or_default()).len();
    entry.as_ref().map_or(0, |entry| 100 + escape(key.name()).len() + value(entry))
}

/// The reply to an edit that is not written.
fn refusal(conn: Option<ConnId>, edit: &Edit, reply: Vec<u8>) -> Vec<u8> {
    if conn.is_some() && edit.is_applied_here() { load_error(&reply) } else { reply }
}

impl Changes {
    pub(crate) fn push(&mut self, conn: Option<ConnId>, edit: Edit) {
        self.queued.push((conn, edit));
    }

    /// A client has disconnected. An edit that is not written yet is discarded, or it could undo
    /// one that the client has sent over its next connection.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.queued.retain(|(own, edit)| *own != Some(conn) || edit.is_applied_here());
        let queued = self.queued.iter_mut().map(|(own, _)| own);
        for own in queued.chain(self.written.iter_mut().map(|(own, _)| own)) {
            own.take_if(|own| *own == conn);
        }
    }

    /// Whether this client's edit has taken effect on this server, and waits for its confirmation.
    pub(crate) fn has_written(&self, conn: ConnId) -> bool {
        self.written.iter().any(|(own, _)| *own == Some(conn))
            || self.queued.iter().any(|(own, edit)| *own == Some(conn) && edit.is_applied_here())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queued.is_empty() && self.proposal.is_none()
    }

    /// Whether a client waits for the reports of the other servers.
    pub(crate) fn needs_reports(&self) -> bool {
        self.proposal.as_ref().map_or(!self.queued.is_empty(), Proposal::needs_reports)
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.proposal.as_ref().map(Proposal::deadline)
    }

    /// Takes the next step. Returns the replies that are due.
    pub(crate) fn advance(
        &mut self,
        (shared, config): (&mut SharedSettings, &Config),
        quorum: &Quorum<'_>,
        nonce: u64,
        now: Instant,
    ) -> Vec<Answer> {
        let Some(proposal) = &mut self.proposal else {
            self.proposal = Some(shared.change(|settings| Proposal::begin(settings, nonce, now)));
            return Vec::new();
        };
        match shared.change(|settings| proposal.advance(settings, quorum, now)) {
            Progress::Wait => Vec::new(),
            Progress::Write(version) if !self.written.is_empty() => {
                proposal.on_written(false, now);
                self.write_again(shared, version);
                Vec::new()
            }
            Progress::Write(version) => self.write((shared, config), version, quorum, now),
            Progress::Confirmed => {
                self.proposal = None;
                std::mem::take(&mut self.written)
            }
            Progress::Failed(why) => self.fail(&why, self.written.is_empty()),
        }
    }

    /// Ends the proposal with an error, which the queued edits get too if `includes_queued`.
    pub(crate) fn fail(&mut self, why: &str, includes_queued: bool) -> Vec<Answer> {
        self.proposal = None;
        let queued = self.queued.extract_if(.., |_| includes_queued);
        let queued = queued.map(|(conn, edit)| (conn, refusal(conn, &edit, error(why))));
        self.written.drain(..).map(|(conn, _)| (conn, error(why))).chain(queued).collect()
    }

    /// Writes the edits that another server's change has overtaken. If that change has set the same
    /// user or directive, it counts as the later one.
    fn write_again(&mut self, shared: &mut SharedSettings, version: Version) {
        let (earlier, mut updates) = std::mem::take(&mut self.updates);
        let entries = shared.settings.entries();
        updates.retain(|(key, _)| entries.get(key).is_none_or(|entry| entry.version <= earlier));
        for entry in updates.iter_mut().filter_map(|(_, entry)| entry.as_mut()) {
            entry.version = version;
        }
        self.updates = (version, updates.clone());
        shared.change(|settings| settings.write(updates));
    }

    /// Writes the queued edits. Returns the replies to those that are refused.
    fn write(
        &mut self,
        (shared, config): (&mut SharedSettings, &Config),
        version: Version,
        quorum: &Quorum<'_>,
        now: Instant,
    ) -> Vec<Answer> {
        let (mut config, mut len) = (config.clone(), shared.settings.to_string().len());
        let (mut updates, mut refused, mut revokes_access) = (Vec::new(), Vec::new(), false);
        for (conn, edit) in std::mem::take(&mut self.queued) {
            let edited = edit.evaluate((shared, &config), version, quorum).and_then(|edited| {
                let added: usize = edited.updates.iter().map(text_len).sum();
                // Deleting a user must be possible when the settings are full.
                let is_deletion = |(_, entry): &(Key, Option<Entry>)| {
                    entry.as_ref().is_none_or(|entry| entry.value.is_none())
                };
                let margin =
                    if edited.updates.iter().all(is_deletion) { 0 } else { Settings::MAX_LEN / 8 };
                if added > 0 && len + added + margin > Settings::MAX_LEN {
                    return Err(error(
                        "ERR The deployment's settings are full. See DEPLOYMENT SETTINGS LIST",
                    ));
                }
                len += added;
                Ok(edited)
            });
            match edited {
                Ok(edited) => {
                    (config, revokes_access) =
                        (edited.config, revokes_access || edited.revokes_access);
                    updates.extend(edited.updates);
                    self.written.push((conn, edited.reply));
                }
                Err(reply) => refused.push((conn, refusal(conn, &edit, reply))),
            }
        }
        self.proposal.take_if(|_| self.written.is_empty());
        if let Some(proposal) = &mut self.proposal {
            self.updates = (version, updates.clone());
            shared.change(|settings| settings.write(updates));
            proposal.on_written(revokes_access, now);
        }
        refused
    }
}
