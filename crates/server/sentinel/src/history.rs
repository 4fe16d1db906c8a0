//! Records the failovers that this Sentinel leads in its event history.

use crate::failover::Failover;
use crate::group::Group;
use crate::sentinel::Sentinel;
use machine::{FileId, Instant, Now, Out};
use session::event_log::{Entry, EventLog};

/// The ID under which the history's file is open. sentinel.conf has 0, and `aclfile` 1.
const FILE: FileId = FileId(2);

/// The event history, with the time of the current call for new events.
#[derive(Debug, Default)]
pub(crate) struct History {
    pub(crate) log: EventLog,
    pub(crate) now: Now,
}

/// What led to a failover. Most of it is no longer known when the failover ends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Circumstances {
    cause: &'static str,
    /// When the primary was last known to be alive or, in a manual failover, to accept writes.
    pub(crate) last_contact: Option<Instant>,
    /// The votes for this Sentinel when it was elected, and how many it needed.
    pub(crate) votes: Option<(usize, usize)>,
}

impl Circumstances {
    /// Those of a failover that starts now.
    pub(crate) fn of(group: &Group, is_manual: bool) -> Self {
        let (primary, link) = (&group.primary, &group.primary.link);
        let replied = link.was_ever_connected().then_some(link.last_ok_reply);
        let restarted =
            group.is_refused() || primary.rebooted.is_some() || primary.demoted_at_start;
        let (cause, last_contact) = if link.has_exited() {
            ("crash", replied.max(link.closed_by_peer))
        } else if restarted && link.is_connected() {
            // Later replies came from the new process.
            ("restart", link.closed_by_peer)
        } else {
            ("timeout", replied)
        };
        Circumstances { cause: if is_manual { "manual" } else { cause }, last_contact, votes: None }
    }
}

impl Sentinel {
    /// Starts to read the events of earlier processes.
    pub(crate) fn open_history(&mut self, out: &mut Out) {
        if let Some(path) = self.server_config.history_path.clone() {
            self.state.history.log.open(path, FILE, |op, out| out.file(op), out);
        }
    }

    /// The promotion of the chosen replica is being announced.
    pub(crate) fn record_failover(&mut self, group: &Group) {
        let Some(Failover { epoch, circumstances, .. }) = &group.failover else { return };
        let new_primary = group.address().host_port(self.settings.announce_names);
        let (votes, quorum) = circumstances.votes.unzip();
        let entry = self.entry("failover", group).with("new-primary", new_primary);
        let entry = entry
            .with("cause", circumstances.cause)
            .with_last_contact(circumstances.last_contact, self.state.history.now)
            .with("epoch", epoch)
            .with_some("votes", votes)
            .with_some("quorum", quorum);
        self.state.history.log.record(entry);
    }

    /// A failover ends with this `-failover-abort-*` event.
    pub(crate) fn record_abort(&mut self, group: &Group, event: &str) {
        let reason = match event.trim_start_matches("-failover-abort-") {
            "not-elected" => "too few Sentinels voted for this one",
            "no-good-slave" => "no replica was eligible",
            "slave-timeout" => "the chosen replica was not promoted in time",
            "master-is-back" => "the primary came back",
            other => other,
        };
        let entry = self.entry("failover-aborted", group).with("reason", reason);
        self.state.history.log.record(entry);
    }

    fn entry(&self, event: &str, group: &Group) -> Entry {
        let old_primary = group.primary.address.host_port(self.settings.announce_names);
        let entry = Entry::new(event, self.state.history.now);
        entry.with("name", &group.name).with("old-primary", old_primary)
    }
}
