//! A server's part in its deployment: it surveys the peers while it has to, and runs the plan
//! while it is the manager.

mod history;

use crate::declaration::Declaration;
use crate::observation::{ClusterNode, Observation};
use crate::order::Order;
use crate::peers::Peers;
use crate::plan::{self, Next, Step};
use crate::report::Report;
use crate::vote::{self, Vote};
use history::History;
use lossless::{Address, DeploymentId, LinkOptions};
use machine::{ConnId, Event, Instant, Level, Out, Rng, Span, Token};
use std::net::IpAddr;

/// The interval between polls while something is happening, and otherwise.
const FAST_POLL: Span = Span::millis(100);
const SLOW_POLL: Span = Span::secs(1);
/// For how long something counts as happening, and an announcement as current.
const RECENT: Span = Span::secs(3);
/// The longest pause before a step is repeated.
const MAX_BACKOFF: Span = Span::secs(15);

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
    /// replica of which gossip has not told it yet.
    pub is_isolated: bool,
}

/// The state of the deployment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum State {
    /// It is as declared.
    Ok,
    /// The manager is changing it.
    Changing,
    /// The manager waits for a server, or for the operator.
    Waiting,
}

impl State {
    /// The value in INFO.
    pub fn name(self) -> &'static str {
        ["ok", "changing", "waiting"][self as usize]
    }
}

/// What the manager sends with each poll.
#[derive(Clone, Debug)]
pub struct Announcement {
    /// Its own report.
    pub report: Report,
    state: (State, String),
    /// The run ID of the recipient, if that has its place.
    ready: String,
    /// The primary is about to be replaced, so proxy ports should hold their requests.
    pub is_leaving: bool,
}

impl Announcement {
    /// Parses the arguments of DEPLOYMENT REPORT.
    pub fn parse(words: &[&[u8]]) -> Option<Self> {
        let words = words.iter().take(5).map(|word| str::from_utf8(word).ok());
        let [report, state, text, ready, is_leaving] = words.collect::<Option<Vec<_>>>()?[..]
        else {
            return None;
        };
        let all = [State::Ok, State::Changing, State::Waiting];
        let state = (all.into_iter().find(|it| it.name() == state)?, text.into());
        let (report, ready, is_leaving) = (Report::parse(report)?, ready.into(), is_leaving == "1");
        Some(Announcement { report, state, ready, is_leaving })
    }
}

/// The last step, and how often it has been tried.
#[derive(Debug)]
struct Attempt {
    step: Step,
    count: u32,
    sent: Instant,
    is_pending: bool,
    error: Option<String>,
}

/// The state of one server.
#[derive(Debug)]
pub struct Manager {
    declaration: Declaration,
    peers: Peers,
    vote: Vote,
    history: History,
    new_id: DeploymentId,
    /// The last announcement of another server, and when it arrived.
    announcement: Option<(Announcement, Instant)>,
    is_managing: bool,
    is_surveying: bool,
    /// A manager has found this process in its place.
    is_confirmed: bool,
    /// The run IDs that this manager confirms.
    ready: Vec<String>,
    attempt: Option<Attempt>,
    state: (State, String),
    /// The last problem that was logged, and since when the present one exists.
    logged: (String, Instant),
    is_leaving: bool,
    changed_at: Instant,
    due: Instant,
}

/// Inputs.
impl Manager {
    /// Creates the state of a process that has just started. `random` may become the deployment ID.
    pub fn new(random: u64) -> Self {
        let now = Instant(0);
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
            state: (State::Changing, "Looking for the peers".into()),
            logged: (String::new(), now),
            is_leaving: false,
            changed_at: now,
            due: now,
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

    /// This server has left its deployment. One that it founds later must not have the same ID.
    pub fn leave(&mut self) {
        self.new_id = DeploymentId(Rng::new(self.new_id.0).next_u64());
        self.announcement = None;
        self.wake();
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
        let result = self.peers.handle(event, now, out);
        result.into_iter().for_each(|result| self.on_order_result(result, now));
        // Many replies arrive together, and one plan suffices for them.
        self.due = self.due.min(now + Span::millis(1));
    }

    /// Takes an announcement, unless it is this server's own or of another deployment.
    pub fn on_announcement(
        &mut self,
        announcement: Announcement,
        own: &Report,
        now: Instant,
    ) -> bool {
        let sender = &announcement.report;
        if sender.run == own.run || own.deployment.is_none() || sender.deployment != own.deployment
        {
            return false;
        }
        self.is_confirmed |= announcement.ready == own.run;
        self.announcement = Some((announcement, now));
        self.wake();
        true
    }

    /// Tells all peers at once whether this primary is about to be replaced.
    pub fn set_leaving(&mut self, is_leaving: bool, now: Instant) {
        self.is_leaving = is_leaving;
        self.peers.refresh(now);
        self.wake();
    }

    fn on_order_result(&mut self, result: Result<(), String>, now: Instant) {
        if let Some(attempt) = &mut self.attempt {
            (attempt.is_pending, attempt.error) = (false, result.err());
        }
        self.peers.refresh(now);
        self.changed_at = now;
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

    /// Whether a manager has found this process in its place.
    pub fn is_confirmed(&self) -> bool {
        self.is_confirmed
    }

    /// Whether every peer has answered the last change, or failed.
    pub fn is_surveyed(&self) -> bool {
        self.is_surveying && self.peers.is_complete()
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
    pub fn reports(&self) -> impl Iterator<Item = (&Address, &Report)> + Clone {
        self.peers.iter().filter_map(|(address, peer)| Some((address, peer.current()?)))
    }

    /// The report of another server that is the manager.
    pub fn announced(&self, now: Instant) -> Option<&Report> {
        self.recent_announcement(now).map(|announcement| &announcement.report)
    }

    /// The state, and a sentence about any but [`State::Ok`].
    pub fn state(&self, now: Instant) -> (State, &str) {
        let (state, text) = self.recent_announcement(now).map_or(&self.state, |it| &it.state);
        (*state, text)
    }

    fn recent_announcement(&self, now: Instant) -> Option<&Announcement> {
        let recent = self.announcement.as_ref().filter(|(_, at)| now.since(*at) < RECENT);
        recent.filter(|_| !self.is_managing).map(|(announcement, _)| announcement)
    }
}

/// Surveying and planning.
impl Manager {
    /// Polls, plans and sends what is due. Returns the description of a step that has begun.
    pub fn advance(&mut self, it: Situation<'_>, now: Instant, out: &mut Out) -> Option<String> {
        self.vote.begin(now);
        let has_manager = it.own.is_leader || self.announced(now).is_some();
        // Only the manager of a healthy cluster polls, or the traffic would be quadratic.
        self.is_surveying = !it.own.shape.is_cluster
            || it.own.is_leader
            || it.is_isolated
            || !(has_manager && self.is_confirmed);
        if it.own.is_leader && !self.is_managing {
            (self.is_managing, self.changed_at) = (true, now);
            self.peers.refresh(now);
        }
        if !self.is_surveying {
            self.peers.stop(out);
            self.vote.update(None, now);
            (self.is_managing, self.history, self.due) =
                (false, History::default(), now + SLOW_POLL);
            return None;
        }
        let is_member =
            |peer: &Report| peer.deployment.is_some() && peer.deployment == it.own.deployment;
        self.peers.select(it.others, is_member, out);
        self.is_managing &= it.own.is_leader || self.has_all_votes(it.own, now);
        let next = self.peers.is_complete().then(|| self.plan(it, now));
        let begun = next.and_then(|next| self.carry_out(next, now, out));
        let is_eventful = !has_manager || !self.is_confirmed || now.since(self.changed_at) < RECENT;
        let crowded = Span::millis(2 * self.peers.iter().count().min(250) as u64);
        self.poll(it.own, if is_eventful { FAST_POLL.max(crowded) } else { SLOW_POLL }, now, out);
        self.log_problem(now, out);
        begun
    }

    fn has_all_votes(&self, own: &Report, now: Instant) -> bool {
        let answering = self.peers.iter().filter_map(|(_, it)| Some((it.current()?, it.answered?)));
        let mut voters = answering.filter(|(report, _)| report.name == own.name);
        self.vote.get() == Some(&own.node)
            && voters.all(|(it, asked)| it.vote == own.vote && now.since(asked) < vote::VALIDITY)
    }

    fn plan(&mut self, it: Situation<'_>, now: Instant) -> Option<Next> {
        let mut seen = Observation {
            declaration: &self.declaration,
            own: it.own,
            deployment: None,
            nodes: Vec::new(),
            absent: Vec::new(),
            cluster: it
                .cluster
                .iter()
                .map(|node| (node, self.history.silence(&node.id, now)))
                .collect(),
            is_calm: false,
            new_id: self.new_id,
        };
        seen.add_peers(&self.peers, now);
        self.history.observe(&seen, now);
        seen.is_calm = self.history.is_calm(now);
        self.vote.update(plan::candidate(&seen).filter(|_| !it.own.is_leader), now);
        self.is_managing =
            it.own.is_leader || it.own.vote.is_some() && self.has_all_votes(it.own, now);
        if self.announced(now).is_some() {
            return None;
        } else if seen.find(&it.own.node).is_none() && seen.absent.is_empty() {
            return Some(Next::Problem("This server is not in deployment-peers".into()));
        }
        let ready = if self.is_managing { plan::ready(&seen) } else { Vec::new() };
        self.is_confirmed |= ready.contains(&it.own.run);
        let has_leader = self.is_managing || seen.nodes.iter().any(|node| node.is_leader);
        let next = match (plan::next(&seen), seen.absent.first()) {
            // No server takes the step, because a manager without a lease needs that peer's vote.
            (Some(Next::Step(_)), Some(peer)) if !has_leader => {
                Some(Next::Problem(peer.why.clone()))
            }
            (next, _) => next,
        };
        if ready.iter().any(|run| !self.ready.contains(run)) {
            self.changed_at = now;
        }
        self.ready = ready;
        next
    }

    fn carry_out(&mut self, next: Option<Next>, now: Instant, out: &mut Out) -> Option<String> {
        let (state, begun) = match next {
            _ if self
                .attempt
                .as_ref()
                .is_some_and(|it| it.is_pending && now.since(it.sent) < MAX_BACKOFF) =>
            {
                return None;
            }
            None if self.is_managing => ((State::Ok, String::new()), None),
            Some(Next::Problem(text)) => ((State::Waiting, text), None),
            Some(Next::Wait(text)) => ((State::Changing, text), None),
            Some(Next::Step(step)) if self.is_managing => self.take_step(step, now, out),
            _ => ((State::Changing, "Waiting for the manager".into()), None),
        };
        if state != self.state {
            (self.state, self.changed_at, self.logged.1) = (state, now, now);
        }
        begun
    }

    /// Sends an order. One that has had no effect is repeated after a growing pause.
    fn take_step(
        &mut self,
        step: Step,
        now: Instant,
        out: &mut Out,
    ) -> ((State, String), Option<String>) {
        let is_same =
            |it: &&Attempt| it.step == step && now.since(it.sent) < Span(2 * MAX_BACKOFF.0);
        let earlier = self.attempt.as_ref().filter(is_same);
        let count = earlier.map_or(0, |attempt| attempt.count);
        let state = match earlier.filter(|_| count > 3).map(|attempt| attempt.error.as_deref()) {
            Some(Some(why)) => {
                (State::Waiting, format!("{} has failed: {} {why}", step.text, step.to))
            }
            Some(None) => (
                State::Waiting,
                format!("{} has had no effect. See the log of {}", step.text, step.to),
            ),
            None => (State::Changing, step.text.clone()),
        };
        let pause = Span(FAST_POLL.0 << count.min(8)).min(MAX_BACKOFF);
        if earlier.is_some_and(|attempt| now.since(attempt.sent) < pause) {
            return (state, None);
        }
        let clock =
            self.peers.get(&step.to).and_then(|peer| peer.current()).map_or(0, |it| it.clock);
        let head = ["DEPLOYMENT".into(), "ORDER".into(), clock.to_string()];
        if !self.peers.order(&step.to, &[&head[..], &step.order.words()].concat(), now, out) {
            return (state, None);
        }
        let is_notable = count == 0 && !matches!(step.order, Order::Balanced(_));
        let begun = is_notable.then(|| step.text.clone());
        self.attempt =
            Some(Attempt { step, count: count + 1, sent: now, is_pending: true, error: None });
        (state, begun)
    }

    fn poll(&mut self, own: &Report, period: Span, now: Instant, out: &mut Out) {
        let request = |last: Option<&Report>| {
            let mut words = vec!["DEPLOYMENT".into(), "REPORT".into()];
            // Only a member learns anything about this deployment.
            if let Some(peer) =
                last.filter(|it| self.is_managing && it.deployment == own.deployment)
            {
                let ready = self.ready.iter().find(|run| **run == peer.run).cloned();
                let (state, text) = (self.state.0.name().into(), self.state.1.clone());
                let is_leaving = u8::from(self.is_leaving).to_string();
                words.extend([own.to_string(), state, text, ready.unwrap_or_default(), is_leaving]);
            }
            words
        };
        let result = self.peers.advance(period, request, now, out);
        result.into_iter().for_each(|result| self.on_order_result(result, now));
        self.due = self.peers.deadline(period).map_or(now + period, |due| due.min(now + period));
    }

    /// Logs a problem once it has outlasted a restart of a peer.
    fn log_problem(&mut self, now: Instant, out: &mut Out) {
        let ((state, text), (logged, since)) = (&self.state, &mut self.logged);
        if *state == State::Waiting && text != logged && now.since(*since) >= SLOW_POLL {
            logged.clone_from(text);
            out.log(Level::Warning, format_args!("Deployment '{}': {text}", self.declaration.name));
        } else if *state == State::Ok && !std::mem::take(logged).is_empty() {
            out.log(
                Level::Notice,
                format_args!("Deployment '{}' is as declared", self.declaration.name),
            );
        }
    }
}
