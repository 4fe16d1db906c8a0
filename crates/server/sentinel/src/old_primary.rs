//! A primary that comes back during or just after its failover.
//!
//! | when it is back | what the leader does |
//! |---|---|
//! | before a replica is told to take over | cancels the failover |
//! | before the promotion is announced, and it serves all the data | undoes the promotion |
//! | before the promotion is announced, and it is loading or lacks data | pauses and demotes it |
//! | after the announcement | demotes it at once |
//!
//! Until the announcement clients are sent to the old primary and write nowhere else, so undoing
//! the promotion loses nothing.

use crate::address::Address;
use crate::events::Subject;
use crate::failover::{FailoverStage, send_replicaof};
use crate::group::{Group, Member};
use crate::link::Request;
use crate::manual_failover::ManualFailover;
use crate::pause::{self, Pause};
use crate::sentinel::Sentinel;
use crate::server::Role;
use crate::server_info::Dataset;
use machine::{Instant, Level, Out, Span};

const PRIMARY_IS_BACK: &str = "-failover-abort-master-is-back";
/// How long the announcement of a promotion may wait for the old primary's state.
const VERIFY_TIMEOUT: Span = Span::secs(1);
/// How long after the announcement the leader watches the old primary closely.
const DEMOTION_WINDOW: Span = Span::secs(10);
/// How soon a server that could not be demoted yet is told again.
const DEMOTION_RETRY: Span = Span::secs(1);

/// The primary that this Sentinel has just replaced, until it is a replica.
#[derive(Clone, Debug)]
pub(crate) struct Replaced {
    address: Address,
    epoch: u64,
    until: Instant,
    /// When it was last told to replicate from the new primary.
    last_sent: Option<Instant>,
    /// This Sentinel has paused its writes.
    paused: bool,
}

impl Sentinel {
    /// Cancels an automatic failover that has changed nothing yet, if the primary is up again.
    pub(crate) fn cancel_if_primary_is_back(&mut self, group: &mut Group, out: &mut Out) {
        let can_cancel = group.failover.as_ref().is_some_and(|failover| {
            let early =
                [FailoverStage::WaitStart, FailoverStage::SelectReplica, FailoverStage::Promote];
            !failover.forced && early.contains(&failover.stage)
        });
        if can_cancel && group.primary.sdown.now.is_none() {
            self.abort_failover(group, PRIMARY_IS_BACK, out);
        }
    }

    /// The chosen replica reports that it is a primary.
    pub(crate) fn replica_took_over(&mut self, group: &mut Group, now: Instant, out: &mut Out) {
        // The witnesses have fenced the old primary, so there is nothing to verify or undo.
        if group.promoted().is_some_and(|server| server.info.lossless.is_some()) {
            return self.promoted(group, now, out);
        }
        let Some(failover) = &mut group.failover else { return };
        if failover.manual == ManualFailover::Drained && pause::may_have_ended(failover.since, now)
        {
            return self.undo_promotion(group, "-failover-abort-slave-timeout", out);
        }
        if failover.forced || !failover.primary_unreachable {
            return self.promoted(group, now, out);
        }
        failover.enter(FailoverStage::Verify, now);
        if group.primary.link.has_exited() {
            // Only a connection attempt that begins now proves that it is still down.
            group.primary.link.reconnect(&mut self.connections, out);
        }
        self.timer.wake(now);
    }

    /// Announces the promotion or undoes it, once the old primary's state is known.
    pub(crate) fn verify_promotion(&mut self, group: &mut Group, now: Instant, out: &mut Out) {
        let Some(failover) = &group.failover else { return };
        let (since, pause, primary) = (failover.since, failover.pause, &group.primary);
        let is_down = if primary.link.has_exited() {
            primary.link.was_refused_since(since)
        } else {
            primary.sdown.now.is_some()
        };
        if is_down || now.since(since) > VERIFY_TIMEOUT {
            return self.promoted(group, now, out);
        }
        if pause == Pause::No {
            return group.pause_primary(out);
        }
        let Some(promoted) = group.promoted().filter(|_| group.has_report_since_pause()) else {
            return;
        };
        let serves = primary.role == Role::Primary && !primary.info.dataset.loading;
        let is_complete = contains(&primary.info.dataset, &promoted.info.dataset);
        if serves && is_complete && !primary.is_same_process(promoted) {
            self.undo_promotion(group, PRIMARY_IS_BACK, out);
        } else {
            self.promoted(group, now, out);
        }
    }

    fn undo_promotion(&mut self, group: &mut Group, event: &str, out: &mut Out) {
        let key = group.failover.as_ref().and_then(|failover| failover.promoted.clone());
        self.abort_failover(group, event, out);
        let (primary, names) = (group.primary.address.clone(), self.settings.announce_names);
        let member = Member::Replica(key.unwrap_or_default());
        // Without a link it is converted later, like any other server with the wrong role.
        if let Some((settings, server)) = group.settings_and_server(&member)
            && send_replicaof(
                settings,
                server,
                Some((primary.announced_host(names), primary.port)),
                out,
            )
        {
            self.event(
                Level::Notice,
                "+convert-to-slave",
                group,
                Subject::Server(&member),
                "",
                out,
            );
        }
    }

    /// The promotion is being announced: the old primary must accept no more writes.
    pub(crate) fn begin_demotion(&mut self, group: &mut Group, now: Instant, out: &mut Out) {
        let Some(failover) = &group.failover else { return };
        let (epoch, paused) = (failover.epoch, failover.pause != Pause::No);
        let (address, until) = (group.primary.address.clone(), now + DEMOTION_WINDOW);
        group.replaced = Some(Replaced { address, epoch, until, last_sent: None, paused });
        // After FAILOVER it is a replica already, but its clients have to be disconnected.
        if paused {
            self.demote(group, &Member::Primary, now, out);
        }
    }

    /// A server has sent its INFO: continues its demotion if it is the replaced primary.
    pub(crate) fn continue_demotion(
        &mut self,
        group: &mut Group,
        member: &Member,
        now: Instant,
        out: &mut Out,
    ) {
        let (Some(replaced), Some(server)) = (&group.replaced, group.server(member)) else {
            return;
        };
        if !group.is_being_demoted(member, now) {
            return;
        }
        // A later failover may have made it the primary again.
        let is_current = replaced.epoch == self.settings.epoch;
        let loading = server.info.dataset.loading;
        // Commands on an earlier connection may never have been sent.
        let last_sent = replaced.last_sent.filter(|at| *at > server.link.since());
        let holds_clients = replaced.paused && last_sent.is_none();
        if !is_current || server.role == Role::Replica && !loading && !holds_clients {
            let paused = group.replaced.take().is_some_and(|replaced| replaced.paused);
            if let Some((settings, server)) = group.settings_and_server(member).filter(|_| paused) {
                pause::resume(settings, server, out);
            }
        } else if last_sent.is_none_or(|at| now.since(at) >= DEMOTION_RETRY) {
            self.demote(group, member, now, out);
        }
    }

    fn demote(&mut self, group: &mut Group, member: &Member, now: Instant, out: &mut Out) {
        let new = group.promoted().unwrap_or(&group.primary);
        let Some(old) = group.server(member) else { return };
        if new.sdown.now.is_some() || new.is_same_process(old) {
            return;
        }
        let (to, names) = (new.address.clone(), self.settings.announce_names);
        let Some((settings, server)) = group.settings_and_server(member) else { return };
        // A loading server rejects REPLICAOF, and would accept writes as soon as it has loaded.
        let paused = server.info.dataset.loading && pause::request(settings, server, out);
        let was_primary = server.role == Role::Primary && *member != Member::Primary;
        if !send_replicaof(settings, server, Some((to.announced_host(names), to.port)), out) {
            return;
        }
        server.corrected = Some(now);
        if let Some(replaced) = &mut group.replaced {
            (replaced.last_sent, replaced.paused) = (Some(now), replaced.paused || paused);
        }
        if was_primary {
            self.event(Level::Notice, "+convert-to-slave", group, Subject::Server(member), "", out);
        }
    }
}

impl Group {
    /// Whether the old primary is still paused, and its link is in use for ending that.
    pub(crate) fn is_releasing_old_primary(&self) -> bool {
        let link = &self.primary.link;
        let is_paused = self.replaced.as_ref().is_some_and(|replaced| replaced.paused);
        link.is_connected() && (is_paused || link.awaits(&Request::Resume))
    }

    /// Whether this is the primary that was just replaced, and it is not known to be a replica.
    pub(crate) fn is_being_demoted(&self, member: &Member, now: Instant) -> bool {
        let (Some(replaced), Some(server)) = (&self.replaced, self.server(member)) else {
            return false;
        };
        now < replaced.until
            && server.address.is_same(&replaced.address)
            && !self.address().is_same(&replaced.address)
    }
}

/// Whether the old primary has everything that the replica had when it was promoted.
fn contains(primary: &Dataset, promoted: &Dataset) -> bool {
    match &promoted.previous {
        // The process has not restarted.
        Some((id, _)) if *id == primary.id => true,
        Some((id, offset)) if primary.previous.as_ref().is_some_and(|(own, _)| own == id) => {
            primary.previous.as_ref().is_some_and(|(_, own)| own >= offset)
        }
        // An append-only file does not record the replication ID.
        _ => primary.keys >= promoted.keys,
    }
}
