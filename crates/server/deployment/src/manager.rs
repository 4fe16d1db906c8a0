//! A server's part in its deployment: it surveys the peers while it has to, and runs the plan
//! while it is the manager.

mod announcement;
mod attempt;
pub(crate) mod history;
mod pollers;

pub use announcement::{Announcement, State, Status};

use crate::declaration::Declaration;
use crate::departure::Reliance;
use crate::libraries::LibraryUpdate;
use crate::observation::{ClusterNode, Observation};
use crate::order::Order;
use crate::peers::{IndexCommands, Peer, Peers};
use crate::plan::{self, Next, Step};
use crate::report::Report;
use crate::settings::Settings;
use crate::settings::quorum::{Quorum, TRUST_TIME};
use crate::vote::{self, Vote};
use attempt::Attempt;
use history::History;
use lossless::{Address, DeploymentId, LinkOptions};
use machine::{ConnId, Event, Instant, Level, Out, Rng, Span, Token};
use std::net::IpAddr;

/// The interval between polls while something is happening, and otherwise.
const FAST_POLL: Span = Span::millis(100);
const SLOW_POLL: Span = Span::secs(1);
/// The first interval while a client waits for the reports. It grows with the time of waiting.
const URGENT_POLL: Span = Span::millis(10);
/// For how long something counts as happening, and an announcement as current.
const RECENT: Span = Span::secs(3);
/// How long the first survey may delay the verification of the users. Only DNS can take longer.
const FIRST_SURVEY: Span = Span::secs(2);
const SUPERSEDED: &str = "This server has been superseded. See lossless_reason in INFO replication";

/// What the server knows about itself.
#[derive(Clone, Copy)]
pub struct Situation<'s> {
    /// Its report.
    pub own: &'s Report,
    /// The other nodes of its cluster.
    pub cluster: &'s [ClusterNode],
    /// Further addresses at which members may be.
    pub others: &'s [Address],
    /// It has lost contact with its witnesses or its cluster, which may have moved. Or it has a
    /// replica that gossip has not introduced yet.
    pub is_isolated: bool,
    /// It has function libraries to send to other shards.
    pub has_library_update: bool,
    /// Present if it owns the definitions of its cluster's search indexes.
    pub index_commands: Option<IndexCommands<'s>>,
    /// Its settings.
    pub settings: &'s Settings,
    /// A client waits for a change of the settings, or for their verification.
    pub is_urgent: bool,
    /// It is about to disconnect the clients of its proxy port.
    pub wants_pop_hold: bool,
}

/// The state of one server.
#[derive(Debug)]
pub struct Manager {
    declaration: Declaration,
    peers: Peers,
    vote: Vote,
    history: History,
    /// The servers that have polled this one.
    pub pollers: pollers::Pollers,
    /// The ID of a deployment that this server founds.
    new_id: DeploymentId,
    /// The last announcement of another server, and when it arrived.
    announcement: Option<(Announcement, Instant)>,
    is_managing: bool,
    is_surveying: bool,
    /// A manager has found this process to be ready.
    is_confirmed: bool,
    /// The run IDs of the processes that this manager has found to be ready.
    ready: Vec<String>,
    attempt: Option<Attempt>,
    status: Status,
    status_since: Instant,
    /// The last problem that was logged, until the deployment is as declared.
    logged_problem: Option<String>,
    is_leaving: bool,
    /// How many peers were missing from the last complete survey.
    absent: Option<usize>,
    /// Until then this server has every confirmed revocation. `None`: it has never been sure.
    trusted_until: Option<Instant>,
    /// When a restarted member stops waiting for its first survey; `None` once it has ended.
    first_survey_deadline: Option<Instant>,
    /// Since when clients have been waiting for reports.
    urgent_since: Option<Instant>,
    /// When something last happened.
    changed_at: Instant,
    due: Instant,
}

/// Inputs.
impl Manager {
    /// Creates the state of a process that has just started. `random` may become the deployment ID.
    pub fn new(random: u64) -> Self {
        Manager {
            declaration: Declaration::default(),
            peers: Peers::default(),
            vote: Vote::default(),
            history: History::default(),
            new_id: DeploymentId(random),
            announcement: None,
            is_managing: false,
            is_surveying: false,
            is_confirmed: false,
            ready: Vec::new(),
            attempt: None,
            status: Status::new(State::Changing, "Looking for the peers"),
            status_since: Instant(0),
            logged_problem: None,
            is_leaving: false,
            absent: None,
            pollers: pollers::Pollers::default(),
            trusted_until: None,
            first_survey_deadline: None,
            urgent_since: None,
            changed_at: Instant(0),
            due: Instant(0),
        }
    }

    /// Applies the directives.
    pub fn configure(&mut self, declaration: Declaration, options: LinkOptions) {
        self.peers.configure(&declaration.peers, options);
        self.declaration = declaration;
        self.wake();
    }

    /// Has [`Manager::advance`] called at once.
    pub fn wake(&mut self) {
        self.due = Instant(0);
    }

    /// This server has found a deployment ID in its state file. A recovery may have given it up
    /// meanwhile, so it asks every peer about that ID before it relies on a majority.
    pub fn resume(&mut self, now: Instant, out: &mut Out) {
        self.first_survey_deadline = Some(now + FIRST_SURVEY);
        self.peers.stop(out);
        self.wake();
    }

    /// This server no longer has its deployment ID. A deployment that it founds later must not get
    /// the same ID.
    pub fn leave(&mut self) {
        self.new_id = DeploymentId(Rng::new(self.new_id.0).next_u64());
        (self.announcement, self.trusted_until) = (None, None);
        self.peers.take_settings();
        self.wake();
    }

    /// Takes the settings that members have sent.
    pub fn take_settings(&mut self) -> Vec<Settings> {
        self.peers.take_settings()
    }

    /// Closes all connections, because the directives have been removed.
    pub fn stop(&mut self, out: &mut Out) {
        self.peers.stop(out);
    }

    /// Whether a token is that of a lookup or connection of the survey.
    pub fn owns_token(token: Token) -> bool {
        Peers::owns_token(token)
    }

    /// Whether a connection is one of the survey.
    pub fn owns(&self, conn: ConnId) -> bool {
        self.peers.owns(conn)
    }

    /// Handles an event of such a lookup or connection.
    pub fn handle(&mut self, event: &Event<'_>, now: Instant, out: &mut Out) {
        if let Some(result) = self.peers.handle(event, now, out) {
            self.on_order_result(result, now);
        }
        // Many replies arrive together, and one plan suffices for them.
        self.due = self.due.min(now + Span::millis(1));
    }

    /// Takes an announcement, unless it is this server's own or of another deployment. Returns
    /// whether it has been taken.
    pub fn on_announcement(
        &mut self,
        announcement: Announcement,
        own: &Report,
        now: Instant,
    ) -> bool {
        let sender = &announcement.report;
        if sender.run == own.run || !own.shares_deployment(sender) || own.is_superseded {
            return false;
        }
        self.pollers.record(&sender.node, &sender.run, now);
        if announcement.ready == own.run {
            self.is_confirmed = true;
        }
        let is_covered = own.shared.settings.covers(sender.shared.settings)
            && (sender.lossless.shard.is_some() || own.is_empty_spare())
            && !self.may_be_superseded();
        if let Some(left) = announcement.trusted_until.checked_sub(own.clock).filter(|_| is_covered)
        {
            let until = now + Span::millis(left.min(TRUST_TIME.as_millis()));
            self.trusted_until = self.trusted_until.max(Some(until));
        }
        self.announcement = Some((announcement, now));
        self.wake();
        true
    }

    /// Announces to all peers at once whether this primary is about to be replaced.
    pub fn set_leaving(&mut self, is_leaving: bool, now: Instant) {
        self.is_leaving = is_leaving;
        self.poll_now(now);
    }

    /// Polls all peers at once. The survey is incomplete until they have answered.
    pub fn poll_now(&mut self, now: Instant) {
        self.peers.refresh(now);
        self.wake();
    }

    /// This server's index definitions have changed, and those of its peers may have too.
    pub fn on_index_change(&mut self) {
        self.peers.poll_again();
        self.wake();
    }

    fn on_order_result(&mut self, result: Result<(), String>, now: Instant) {
        if let Some(attempt) = &mut self.attempt {
            attempt.on_result(result);
        }
        self.peers.refresh(now);
        self.changed_at = now;
    }
}

/// The connections of the survey also carry the updates of the function libraries.
impl Manager {
    /// Whether the connection to this address is ready for an update.
    pub fn is_link_idle(&self, to: &Address) -> bool {
        self.peers.get(to).is_some_and(Peer::is_idle)
    }

    /// Sends an update over such a connection.
    pub fn send_libraries(
        &mut self,
        to: &Address,
        update: LibraryUpdate,
        now: Instant,
        out: &mut Out,
    ) {
        self.peers.order(to, &Order::Libraries(Box::new(update)), now, out);
    }

    /// Takes the results of the updates. An error is the rest of a sentence about the address.
    pub fn take_library_answers(&mut self) -> Vec<(Address, Result<(), String>)> {
        self.peers.take_library_answers()
    }
}

/// State queries.
impl Manager {
    /// When [`Manager::advance`] has to be called.
    pub fn deadline(&self) -> Instant {
        self.due
    }

    /// Whether this server runs the plan.
    pub fn is_managing(&self) -> bool {
        self.is_managing
    }

    /// Whether a manager has found this process to be ready.
    pub fn is_confirmed(&self) -> bool {
        self.is_confirmed
    }

    /// Whether every peer has answered since the last change, or has failed.
    pub fn is_surveyed(&self) -> bool {
        self.is_surveying && self.peers.is_complete()
    }

    /// Whether every peer answers.
    pub fn reaches_all_peers(&self) -> bool {
        self.is_surveyed() && self.absent == Some(0)
    }

    /// Whether a majority of the peers answers, even if this server is not counted among them.
    pub fn reaches_most_peers(&self) -> bool {
        let others = self.reports().count();
        self.is_surveyed() && self.absent.is_some_and(|absent| absent == 0 || others > absent + 1)
    }

    /// Whether this server has every confirmed revocation.
    pub fn is_verified(&self, now: Instant) -> bool {
        self.trusted_until.is_some_and(|until| now < until)
    }

    /// Whether it has been so at any time.
    pub fn has_been_verified(&self) -> bool {
        self.trusted_until.is_some()
    }

    /// A peer that rejects all credentials of this server, which may thus have been revoked.
    pub fn rejected_by(&self) -> Option<&Address> {
        self.peers.rejecting()
    }

    /// Whether a peer has been found to be in a later generation of this server's deployment.
    pub fn has_found_successor(&self) -> bool {
        self.peers.findings.is_superseded()
    }

    /// See [`crate::report::Shared::may_be_superseded`].
    pub fn may_be_superseded(&self) -> bool {
        self.first_survey_deadline.is_some() || self.has_found_successor()
    }

    /// The members, for decisions about the settings.
    pub fn quorum<'q>(
        &'q self,
        own: &'q Report,
        cluster: &[ClusterNode],
        now: Instant,
    ) -> Quorum<'q> {
        let reports = self.peers.iter().filter_map(|(_, peer)| peer.current().zip(peer.answered));
        Quorum::new((own, now), reports, self.absent.filter(|_| self.is_surveyed()), cluster)
    }

    /// The node that this server votes for.
    pub fn vote(&self) -> Option<&str> {
        self.vote.get()
    }

    /// This host's address as the peers see it.
    pub fn local_ip(&self) -> Option<IpAddr> {
        self.peers.local_ip()
    }

    /// The current reports, each with the address at which it was polled.
    pub fn all_reports(&self) -> impl Iterator<Item = (&Address, &Report)> + Clone {
        self.peers.iter().filter_map(|(address, peer)| Some((address, peer.current()?)))
    }

    /// The same without the servers that have been superseded.
    pub fn reports(&self) -> impl Iterator<Item = (&Address, &Report)> + Clone {
        self.all_reports().filter(|(_, report)| !report.is_superseded)
    }

    /// The report of another server that is the manager.
    pub fn announced(&self, now: Instant) -> Option<&Report> {
        self.recent_announcement(now).map(|announcement| &announcement.report)
    }

    /// The status of the deployment, according to its manager if that is known.
    pub fn status(&self, now: Instant) -> &Status {
        self.recent_announcement(now).map_or(&self.status, |announcement| &announcement.status)
    }

    fn recent_announcement(&self, now: Instant) -> Option<&Announcement> {
        let (announcement, arrived) = self.announcement.as_ref()?;
        (now.since(*arrived) < RECENT && !self.is_managing).then_some(announcement)
    }
}

/// Surveying and planning.
impl Manager {
    /// Polls, plans and sends what is due. Returns the description of a step that has begun.
    pub fn advance(
        &mut self,
        situation: Situation<'_>,
        now: Instant,
        out: &mut Out,
    ) -> Option<String> {
        let own = situation.own;
        self.vote.begin(now);
        self.peers.findings.update(own);
        let has_manager = own.activity.is_leader || self.announced(now).is_some();
        let is_settled = has_manager && self.is_confirmed && !own.is_superseded;
        let is_settled = is_settled && self.is_verified(now) && !situation.is_urgent;
        let is_settled = is_settled && !situation.has_library_update;
        // Only the manager of a healthy cluster polls, or the traffic would be quadratic.
        self.is_surveying = !own.directives.shape.is_cluster
            || own.activity.is_leader
            || situation.is_isolated
            || !is_settled;
        if !self.is_surveying {
            self.stop_surveying(now, out);
            return None;
        }
        if own.activity.is_leader && !self.is_managing {
            self.is_managing = true;
            self.changed_at = now;
            self.peers.refresh(now);
        }
        self.peers.select(situation.others, |peer| own.shares_deployment(peer), out);
        if !own.activity.is_leader && !self.has_all_votes(own, now) {
            self.is_managing = false;
        }
        // Before any order, so that a new member has the hash seed when it gets data.
        self.peers.merge(own, situation.settings, now, out);
        let mut begun = None;
        if self.peers.is_complete() {
            let next = self.plan(situation, now);
            begun = self.carry_out(next, now, out);
        }
        // After the plan, whose orders must not wait for a client that keeps changing the indexes.
        if let Some(commands) = situation.index_commands {
            self.peers.share_indexes(own, commands, now, out);
        }
        self.verify_users(situation, now);
        self.urgent_since = situation.is_urgent.then(|| self.urgent_since.unwrap_or(now));
        let period = self.poll_period(has_manager, now);
        self.poll(situation, period, now, out);
        self.log_problem(now, out);
        begun
    }

    /// Extends the trust in this server's users, unless a recovery may have given it up.
    fn verify_users(&mut self, situation: Situation<'_>, now: Instant) {
        if let Some(deadline) = self.first_survey_deadline {
            self.peers.compare_reports();
            if self.peers.is_complete() || deadline <= now {
                self.first_survey_deadline = None;
            }
        }
        if self.may_be_superseded() {
            self.trusted_until = self.trusted_until.min(Some(now));
        } else {
            let verified_at = self.quorum(situation.own, situation.cluster, now).verified_at();
            self.trusted_until = self.trusted_until.max(verified_at.map(|at| at + TRUST_TIME));
        }
    }

    fn stop_surveying(&mut self, now: Instant, out: &mut Out) {
        self.peers.stop(out);
        self.vote.update(None, now);
        self.is_managing = false;
        self.history = History::default();
        self.due = now + SLOW_POLL;
    }

    fn poll_period(&self, has_manager: bool, now: Instant) -> Span {
        let is_calm = has_manager && self.is_confirmed && now.since(self.changed_at) >= RECENT;
        if is_calm && self.urgent_since.is_none() {
            return SLOW_POLL;
        }
        let peers = self.peers.iter().count().min(250) as u64;
        let urgent = self.urgent_since.map(|since| Span::millis(now.since(since).as_millis() / 2));
        urgent
            .map_or(FAST_POLL, |period| period.clamp(URGENT_POLL, FAST_POLL))
            .max(Span::millis(2 * peers))
    }

    /// Whether every peer that answers has lately voted for this server.
    fn has_all_votes(&self, own: &Report, now: Instant) -> bool {
        let answers =
            self.peers.iter().filter_map(|(_, peer)| Some((peer.current()?, peer.answered?)));
        let mut voters =
            answers.filter(|(peer, _)| peer.name == own.name || own.shares_deployment(peer));
        let is_valid = |asked| now.since(asked) < vote::VALIDITY;
        self.vote.get() == Some(&own.node)
            && voters
                .all(|(peer, asked)| peer.activity.vote == own.activity.vote && is_valid(asked))
    }

    fn plan(&mut self, situation: Situation<'_>, now: Instant) -> Option<Next> {
        let own = situation.own;
        if own.is_superseded {
            self.vote.update(None, now);
            self.announcement = None;
            return Some(Next::Problem(SUPERSEDED.into()));
        }
        let silences =
            situation.cluster.iter().map(|node| (node, self.history.silence(&node.id, now)));
        let mut seen = Observation {
            declaration: &self.declaration,
            own,
            deployment: None,
            nodes: Vec::new(),
            absent: Vec::new(),
            cluster: silences.collect(),
            is_calm: false,
            is_stable: false,
            recent_primaries: Vec::new(),
            new_id: self.new_id,
        };
        seen.add_peers(&self.peers, now);
        self.absent = Some(seen.absent.len());
        self.history.observe(&seen, now);
        seen.is_calm = self.history.is_calm(now);
        seen.is_stable = self.history.has_been_calm(self.declaration.replace_after, now);
        seen.recent_primaries = self.history.recent_primaries();
        self.vote.update(plan::candidate(&seen).filter(|_| !own.activity.is_leader), now);
        self.is_managing =
            own.activity.is_leader || (own.activity.vote.is_some() && self.has_all_votes(own, now));
        if self.announced(now).is_some() {
            return None;
        }
        if seen.find(&own.node).is_none() && seen.absent.is_empty() {
            return Some(Next::Problem("This server is not in deployment-peers".into()));
        }
        let ready = if self.is_managing { plan::ready(&seen) } else { Vec::new() };
        let has_leader = self.is_managing || seen.nodes.iter().any(|node| node.activity.is_leader);
        let next = match (plan::next(&seen), seen.absent.first()) {
            // No server takes the step, because a manager without a lease needs that peer's vote.
            (Some(Next::Step(_)), Some(peer)) if !has_leader => {
                Some(Next::Problem(peer.why.clone()))
            }
            (next, _) => next,
        };
        if ready.contains(&own.run) {
            self.is_confirmed = true;
        }
        if ready.iter().any(|run| !self.ready.contains(run)) {
            self.changed_at = now;
        }
        self.ready = ready;
        next
    }

    /// Returns the description of a step that has begun.
    fn carry_out(&mut self, next: Option<Next>, now: Instant, out: &mut Out) -> Option<String> {
        if self.attempt.as_ref().is_some_and(|attempt| attempt.is_pending(now)) {
            return None;
        }
        let status = match next {
            Some(Next::Step(step)) if self.is_managing => return self.take_step(step, now, out),
            None if self.is_managing => Status::new(State::Ok, ""),
            Some(Next::Problem(text)) => Status::new(State::Waiting, text),
            Some(Next::Wait(text)) => Status::new(State::Changing, text),
            None | Some(Next::Step(_)) => Status::new(State::Changing, "Waiting for the manager"),
        };
        self.set_status(status, now);
        None
    }

    fn set_status(&mut self, status: Status, now: Instant) {
        if status != self.status {
            self.status = status;
            self.status_since = now;
            self.changed_at = now;
        }
    }

    /// Sends an order, unless it has been sent too recently. Returns the description of a new step.
    fn take_step(&mut self, step: Step, now: Instant, out: &mut Out) -> Option<String> {
        let earlier = self.attempt.as_ref().filter(|attempt| attempt.is_repeated_by(&step, now));
        let status =
            earlier.map_or_else(|| Status::new(State::Changing, &step.text), Attempt::status);
        let is_due = earlier.is_none_or(|attempt| attempt.may_repeat(now));
        let is_notable = earlier.is_none() && !matches!(step.order, Order::Balanced(_));
        let attempt = Attempt::new(step.clone(), earlier, now);
        self.set_status(status, now);
        if !is_due || !self.peers.order(&step.to, &step.order, now, out) {
            return None;
        }
        self.attempt = Some(attempt);
        is_notable.then_some(step.text)
    }

    fn poll(&mut self, situation: Situation<'_>, period: Span, now: Instant, out: &mut Out) {
        let own = situation.own;
        let request = |polled: &Peer| {
            let mut words = vec!["DEPLOYMENT".into(), "REPORT".into()];
            // Only a member learns anything about this deployment.
            if let Some(peer) = polled.current()
                && self.is_managing
                && peer.deployment == own.deployment
            {
                let ready = if self.ready.contains(&peer.run) { &peer.run } else { "" };
                // The peer has read its clock before its report arrived.
                let left = self.trusted_until.filter(|until| *until > polled.received);
                let until = left.map_or(0, |until| {
                    peer.clock.saturating_add(until.since(polled.received).as_millis())
                });
                words.extend(Announcement::words(own, &self.status, ready, self.is_leaving, until));
                return words;
            } else if situation.wants_pop_hold {
                words.push(wire::proxied::HOLD_POPS.into());
            } else if let Some(reliance) = Reliance::of(own) {
                words.extend(reliance.words());
            }
            words.extend(pollers::Pollers::option(own));
            words
        };
        if let Some(result) = self.peers.advance(period, request, now, out) {
            self.on_order_result(result, now);
        }
        let next_poll = now + period;
        self.due = self.peers.deadline(period).map_or(next_poll, |due| due.min(next_poll));
    }

    /// Logs a problem once it has outlasted a restart of a peer.
    fn log_problem(&mut self, now: Instant, out: &mut Out) {
        let (name, Status { state, text }) = (&self.declaration.name, &self.status);
        let is_new = self.logged_problem.as_ref() != Some(text);
        if *state == State::Waiting && is_new && now.since(self.status_since) >= SLOW_POLL {
            out.log(Level::Warning, format_args!("Deployment '{name}': {text}"));
            self.logged_problem = Some(text.clone());
        } else if *state == State::Ok && self.logged_problem.take().is_some() {
            out.log(Level::Notice, format_args!("Deployment '{name}' is as declared"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report;

    #[test]
    fn a_spare_cannot_announce_that_the_users_of_a_survivor_are_current() {
        let member = |run: &str| Report {
            node: run.into(),
            run: run.into(),
            deployment: Some(DeploymentId(1)),
            shared: report::Shared { settings: Settings::default().stamp(), ..Default::default() },
            ..Report::default()
        };
        let own = Report {
            lossless: report::Lossless { shard: Some(lossless::ShardId(1)), ..Default::default() },
            ..member("a")
        };
        for shard in [None, own.lossless.shard] {
            let sender = Report {
                lossless: report::Lossless { shard, ..Default::default() },
                as_witness: report::AsWitness { has_records: true, ..Default::default() },
                ..member("b")
            };
            let status = Status::new(State::Ok, "");
            let words = Vec::from_iter(Announcement::words(&sender, &status, "", false, 1000));
            let words = Vec::from_iter(words.iter().map(String::as_bytes));
            let mut manager = Manager::new(1);
            manager.on_announcement(Announcement::parse(&words).expect("valid"), &own, Instant(0));
            assert_eq!(manager.is_verified(Instant(0)), shard.is_some());
        }
    }
}
