//! The survey: resolves `deployment-peers`, and polls every address for its report.

use crate::comparison::{Findings, Verdict};
use crate::declaration::MAX_PEERS;
use crate::link::{Link, Outcome, Purpose};
use crate::order::Order;
use crate::report::Report;
use crate::settings::{Settings, Stamp};
use lossless::{Address, LinkOptions};
use machine::{Action, ConnId, Event, Instant, Out, Span, Token};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The high bits of the tokens of its lookups and connections.
const TOKENS: u64 = 0x8 << 56;
/// The interval between lookups of a name.
const LOOKUP_PERIOD: Span = Span::millis(500);
/// The pause before an exchange of settings that has changed nothing is repeated.
const MERGE_PERIOD: Span = Span::millis(500);

/// Returns the encoded commands that define a server's search indexes.
pub type IndexCommands<'c> = &'c dyn Fn() -> Vec<Vec<u8>>;

#[derive(Debug, Default)]
pub(crate) struct Peers {
    entries: Vec<Entry>,
    peers: BTreeMap<Address, Peer>,
    options: LinkOptions,
    tokens: u64,
    /// No report from before this time is current.
    outdated_at: Instant,
    local_ip: Option<IpAddr>,
    /// What this server has learnt about the changes that it has missed.
    pub(crate) findings: Findings,
}

/// An entry of `deployment-peers`.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) name: Address,
    /// From the last lookup that found any, so that a DNS outage does not look like scaling in.
    pub(crate) addresses: Vec<Address>,
    /// When a lookup first found nothing, if none has ever found anything.
    pub(crate) unresolved_since: Option<Instant>,
    lookup: Option<Token>,
    next_lookup: Instant,
}

/// One address.
#[derive(Debug, Default)]
pub(crate) struct Peer {
    link: Link,
    /// The last report that it has sent.
    pub(crate) report: Option<Box<Report>>,
    /// Why the last request has failed, and since when all have.
    pub(crate) failure: Option<(String, Instant)>,
    /// When the request was sent that gave the last result.
    pub(crate) answered: Option<Instant>,
    /// When that result arrived.
    pub(crate) received: Instant,
    asked: Option<Instant>,
    /// The stamps of both sides before the last exchange of settings, and its time.
    merged: Option<([Stamp; 2], Instant)>,
    /// The settings that it has sent, until they are taken.
    settings: Option<Settings>,
    /// The result of the last update of its function libraries, until it is taken.
    library_answer: Option<Result<(), String>>,
    /// It has been sent the index definitions since its last report.
    has_been_sent_indexes: bool,
    /// The next poll is due at once, although its report is still current.
    is_poll_wanted: bool,
}

impl Peer {
    /// Its report, unless it has failed since.
    pub(crate) fn current(&self) -> Option<&Report> {
        self.report.as_deref().filter(|_| self.failure.is_none())
    }

    /// Whether its connection is ready for a request.
    pub(crate) fn is_idle(&self) -> bool {
        self.link.is_idle() && self.link.conn().is_some()
    }

    fn due(&self, period: Span, outdated_at: Instant) -> Instant {
        let next = match self.asked {
            _ if self.is_poll_wanted && self.failure.is_none() => outdated_at,
            Some(asked) if asked >= outdated_at || self.failure.is_some() => asked + period,
            _ => outdated_at,
        };
        self.link.deadline().unwrap_or(next)
    }

    /// Records a result. Returns that of an order.
    fn record(&mut self, outcome: Outcome, now: Instant) -> Option<Result<(), String>> {
        match outcome {
            Outcome::Order(result) => return Some(result),
            Outcome::Merge(settings) => {
                // The next report shows what the peer has taken.
                (self.settings, self.asked) = (settings, None);
                return None;
            }
            Outcome::Libraries(result) => {
                self.library_answer = Some(result);
                return None;
            }
            Outcome::Indexes(result) => {
                // After a refusal, the next attempt waits for the regular poll.
                self.is_poll_wanted |= result.is_ok();
                return None;
            }
            Outcome::Report(Ok(report)) => {
                (self.report, self.failure) = (Some(report), None);
                self.has_been_sent_indexes = false;
            }
            Outcome::Report(Err(why)) => {
                self.failure = Some((why, self.failure.as_ref().map_or(now, |failure| failure.1)));
            }
        }
        (self.answered, self.received) = (self.asked, now);
        None
    }
}

/// State queries.
impl Peers {
    pub(crate) fn owns_token(token: Token) -> bool {
        token.0 >> 56 == TOKENS >> 56
    }

    pub(crate) fn owns(&self, conn: ConnId) -> bool {
        self.peers.values().any(|peer| peer.link.conn() == Some(conn))
    }

    pub(crate) fn entries(&self) -> &[Entry] {
        &self.entries
    }

    pub(crate) fn get(&self, address: &Address) -> Option<&Peer> {
        self.peers.get(address)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Address, &Peer)> + Clone {
        self.peers.iter()
    }

    /// The first peer that rejects all credentials of this server.
    pub(crate) fn rejecting(&self) -> Option<&Address> {
        self.iter().find(|(_, peer)| peer.link.rejects_all(&self.options)).map(|(at, _)| at)
    }

    /// This host's address on the connections, preferably not a loopback address.
    pub(crate) fn local_ip(&self) -> Option<IpAddr> {
        self.local_ip
    }

    /// Whether every name has been looked up, and every address has either failed or reported
    /// since the last [`Peers::refresh`].
    pub(crate) fn is_complete(&self) -> bool {
        let is_known =
            |entry: &Entry| !entry.addresses.is_empty() || entry.unresolved_since.is_some();
        let has_answered = |peer: &Peer| {
            peer.failure.is_some() || peer.answered.is_some_and(|at| at >= self.outdated_at)
        };
        let mut addresses = self.entries.iter().flat_map(|entry| &entry.addresses);
        self.entries.iter().all(is_known)
            && addresses.all(|address| self.peers.contains_key(address))
            && self.peers.values().all(has_answered)
    }

    /// When [`Peers::advance`] has something to do.
    pub(crate) fn deadline(&self, period: Span) -> Option<Instant> {
        let lookups = self
            .entries
            .iter()
            .filter(|entry| entry.lookup.is_none())
            .map(|entry| entry.next_lookup);
        lookups.chain(self.peers.values().map(|peer| peer.due(period, self.outdated_at))).min()
    }
}

/// Polling.
impl Peers {
    pub(crate) fn configure(&mut self, names: &[Address], options: LinkOptions) {
        self.options = options;
        let mut old = std::mem::take(&mut self.entries);
        for name in names {
            let is_ip = name.host().parse::<IpAddr>().is_ok();
            self.entries.push(match old.iter().position(|entry| entry.name == *name) {
                Some(index) => old.swap_remove(index),
                None => Entry {
                    name: name.clone(),
                    addresses: is_ip.then(|| name.clone()).into_iter().collect(),
                    unresolved_since: None,
                    lookup: None,
                    next_lookup: Instant(if is_ip { u64::MAX } else { 0 }),
                },
            });
        }
    }

    /// Has every address that answers polled again at once.
    pub(crate) fn refresh(&mut self, now: Instant) {
        // No earlier request counts, even one with this very time or, if the caller's time is from
        // the start of the event-loop iteration, with a later one.
        let asked = self.peers.values().filter_map(|peer| peer.asked);
        self.outdated_at = asked.fold(now, Instant::max) + Span(1);
    }

    /// The same, but the present reports stay current.
    pub(crate) fn poll_again(&mut self) {
        self.peers.values_mut().for_each(|peer| peer.is_poll_wanted = true);
    }

    /// Closes all connections, and forgets the reports.
    pub(crate) fn stop(&mut self, out: &mut Out) {
        let peers = std::mem::take(&mut self.peers).into_values();
        peers.filter_map(|peer| peer.link.conn()).for_each(|conn| out.close(conn));
    }

    /// Makes the declared addresses and `others` the ones to poll. One that is no longer declared
    /// stays while `is_member` accepts its report, because it may have data to move.
    pub(crate) fn select(
        &mut self,
        others: &[Address],
        is_member: impl Fn(&Report) -> bool,
        out: &mut Out,
    ) {
        let declared = self.entries.iter().flat_map(|entry| &entry.addresses);
        let mut wanted: Vec<&Address> = declared.chain(others).collect();
        wanted.sort_unstable();
        let is_unwanted = |address: &Address, peer: &mut Peer| {
            wanted.binary_search(&address).is_err() && !peer.current().is_some_and(&is_member)
        };
        let removed = self.peers.extract_if(.., is_unwanted);
        removed.filter_map(|(_, peer)| peer.link.conn()).for_each(|conn| out.close(conn));
        for address in wanted {
            if !self.peers.contains_key(address) {
                self.peers.insert(address.clone(), Peer::default());
            }
        }
    }

    /// Starts the lookups and polls that are due. Returns the result of a timed-out order.
    pub(crate) fn advance(
        &mut self,
        period: Span,
        request: impl Fn(&Peer) -> Vec<String>,
        now: Instant,
        out: &mut Out,
    ) -> Option<Result<(), String>> {
        for entry in self
            .entries
            .iter_mut()
            .filter(|entry| entry.lookup.is_none() && entry.next_lookup <= now)
        {
            self.tokens += 1;
            let token = *entry.lookup.insert(Token(TOKENS | self.tokens));
            out.act(Action::Resolve { token, host: entry.name.host().into() });
        }
        let mut result = None;
        for (address, peer) in &mut self.peers {
            if peer.due(period, self.outdated_at) > now {
                continue;
            } else if peer.link.is_idle() {
                self.tokens += 1;
                let to = (address, &self.options, Token(TOKENS | self.tokens));
                let words = request(peer);
                peer.link.poll((&words, self.findings.deployment()), to, now, out);
                (peer.asked, peer.is_poll_wanted) = (Some(now), false);
            } else {
                let outcome = peer.link.fail("does not answer".into(), out);
                result = peer.record(outcome, now).or(result);
            }
        }
        result
    }

    /// Sends an order. Returns whether the connection was ready for it.
    pub(crate) fn order(
        &mut self,
        to: &Address,
        order: &Order,
        now: Instant,
        out: &mut Out,
    ) -> bool {
        let Some(peer) = self.peers.get_mut(to) else { return false };
        let clock = peer.current().map_or(0, |report| report.clock);
        let mut words = vec!["DEPLOYMENT".into(), "ORDER".into(), clock.to_string()];
        words.extend(order.words());
        let purpose = match order {
            Order::Libraries(_) => Purpose::Libraries,
            Order::Indexes(_) => Purpose::Indexes,
            _ => Purpose::Order,
        };
        peer.link.send(purpose, &words, now, out)
    }

    /// Sends the index definitions to each serving primary that has reported other ones, once for
    /// each such report.
    pub(crate) fn share_indexes(
        &mut self,
        own: &Report,
        commands: IndexCommands<'_>,
        now: Instant,
        out: &mut Out,
    ) {
        let digest = &own.search.index_digest;
        let is_outdated = |peer: &Report| {
            own.shares_deployment(peer)
                && peer.node != own.node
                && peer.lossless.is_serving
                && !peer.cluster.slots.is_empty()
                && peer.search.index_digest.is_some()
                && peer.search.index_digest != *digest
        };
        let mut outdated = Vec::new();
        for (address, peer) in &mut self.peers {
            if peer.is_idle()
                && !peer.has_been_sent_indexes
                && peer.current().is_some_and(is_outdated)
            {
                peer.has_been_sent_indexes = true;
                outdated.push(address.clone());
            }
        }
        if !outdated.is_empty() {
            let order = Order::Indexes(commands());
            for address in &outdated {
                self.order(address, &order, now, out);
            }
        }
    }

    /// Takes the answers to updates of the function libraries.
    pub(crate) fn take_library_answers(&mut self) -> Vec<(Address, Result<(), String>)> {
        let peers = self.peers.iter_mut();
        peers.filter_map(|(at, peer)| Some((at.clone(), peer.library_answer.take()?))).collect()
    }

    /// Exchanges settings with the members that have other ones.
    pub(crate) fn merge(&mut self, own: &Report, settings: &Settings, now: Instant, out: &mut Out) {
        let Some(deployment) = own.deployment.filter(|_| !own.is_superseded) else { return };
        let mut words = None;
        for peer in self.peers.values_mut().filter(|peer| peer.link.is_idle()) {
            let is_member = |peer: &&Report| {
                own.shares_deployment(peer) && !peer.is_superseded && peer.run != own.run
            };
            let Some(stamp) = peer.current().filter(is_member).map(|peer| peer.shared.settings)
            else {
                continue;
            };
            let stamps = [stamp, settings.stamp()];
            let is_repeated =
                peer.merged.is_some_and(|(last, at)| last == stamps && now < at + MERGE_PERIOD);
            if stamp != settings.stamp() && !is_repeated && peer.asked.is_some() {
                let words = words.get_or_insert_with(|| {
                    [
                        "DEPLOYMENT".into(),
                        "MERGE".into(),
                        deployment.to_string(),
                        settings.to_string(),
                    ]
                });
                peer.link.send(Purpose::Merge, words, now, out);
                peer.merged = Some((stamps, now));
            }
        }
    }

    /// Takes the current reports as verdicts.
    pub(crate) fn compare_reports(&mut self) {
        let Some(deployment) = self.findings.deployment() else { return };
        let reports = self.peers.values().filter_map(Peer::current);
        for report in reports.filter(|report| !report.is_superseded) {
            self.findings.record(deployment, Verdict::of(report, deployment));
        }
    }

    /// Takes the settings that members have sent.
    pub(crate) fn take_settings(&mut self) -> Vec<Settings> {
        self.peers.values_mut().filter_map(|peer| peer.settings.take()).collect()
    }

    /// Handles an event of a lookup or connection. Returns the result of an order.
    pub(crate) fn handle(
        &mut self,
        event: &Event<'_>,
        now: Instant,
        out: &mut Out,
    ) -> Option<Result<(), String>> {
        if let Event::Resolved { token, addresses } = *event
            && let Some(entry) = self.entries.iter_mut().find(|entry| entry.lookup == Some(token))
        {
            entry.resolved(addresses, now);
            return None;
        }
        let is_for = |link: &Link| match *event {
            Event::Received { conn, .. } | Event::Closed { conn, .. } => link.conn() == Some(conn),
            Event::Connected { token, .. }
            | Event::ConnectFailed { token, .. }
            | Event::Resolved { token, .. } => link.token() == Some(token),
            _ => false,
        };
        let Some(peer) = self.peers.values_mut().find(|peer| is_for(&peer.link)) else {
            if let Event::Connected { conn, .. } = *event {
                out.close(conn);
            }
            return None;
        };
        let outcome = peer.link.handle(event, &mut self.findings, out);
        if self.local_ip.is_none_or(|ip| ip.is_loopback()) {
            self.local_ip = peer.link.local_ip().or(self.local_ip);
        }
        peer.record(outcome?, now)
    }
}

impl Entry {
    fn resolved(&mut self, found: &[IpAddr], now: Instant) {
        (self.lookup, self.next_lookup) = (None, now + LOOKUP_PERIOD);
        let address = |ip: &IpAddr| Address::new(&ip.to_canonical().to_string(), self.name.port());
        let mut addresses: Vec<Address> =
            found.iter().take(MAX_PEERS).filter_map(address).collect();
        addresses.sort_unstable();
        addresses.dedup();
        if !addresses.is_empty() {
            (self.addresses, self.unresolved_since) = (addresses, None);
        } else if self.addresses.is_empty() {
            self.unresolved_since.get_or_insert(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_answer_to_a_request_from_before_a_refresh_does_not_count() {
        let (mut peers, asked) = (Peers::default(), Some(Instant(10)));
        let address = Address::new("10.0.0.1", 6379).expect("an address");
        peers.peers.insert(address, Peer { asked, answered: asked, ..Peer::default() });
        assert!(peers.is_complete());
        peers.refresh(Instant(5));
        assert!(!peers.is_complete());
    }
}
