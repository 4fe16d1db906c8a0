//! The primary's progress through one comparison, and its verdict on each range.

use super::messages::{Difference, RangeReport, RangeRequest};
use lossless::{CopyId, Member};
use machine::{Instant, Span};
use std::collections::{BTreeMap, BTreeSet};
use store::comparison::{END, Position, RangeDigest};

/// After a range, the primary rests this many times as long as its digest has taken.
const REST_FACTOR: u64 = 60;
const MAX_REST: Span = Span::secs(60);
/// How much longer than the primary a replica may take. The range is then asked for again.
const REPORT_TIMEOUT: Span = Span::secs(10);
/// The rest after a range for which the copies have had different hash seeds.
const RESEED_REST: Span = Span::secs(5);
/// A copy resyncs for its hash seed only in an in-sync set of this size, so that two copies remain.
const RESEED_COPIES: usize = 3;
/// A difference names this many keys.
const NAMED_KEYS: usize = 5;

/// One comparison of all keys.
#[derive(Default)]
pub(super) struct Round {
    position: Position,
    /// The keys before that position.
    keys: u64,
    /// The next range has differed, and is compared again, key by key. A transient fault of one
    /// computation therefore discards no copy.
    lists_keys: bool,
    rests_until: Instant,
    open: Option<OpenRange>,
    /// The servers that have not reported the last range in time, or have had a seed of their own.
    awaited: Vec<String>,
    /// The replicas that have been told to resync. That happens once, because a resync with
    /// `repl-diskless-load swapdb` keeps the seed.
    reseeded: BTreeSet<String>,
}

/// A range whose digests are being collected.
struct OpenRange {
    number: u64,
    end: Position,
    began: Instant,
    /// The time that the primary's own digest has taken.
    own_time: Option<Span>,
    reports: BTreeMap<CopyId, RangeReport>,
}

/// What the primary knows about its shard.
pub(crate) struct Shard<'s> {
    /// The in-sync set.
    pub(crate) members: &'s [Member],
    pub(crate) primary: CopyId,
    /// The fingerprint of the deployment's hash seed.
    pub(crate) seed: Option<u64>,
}

/// What the primary does next.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Step {
    Wait,
    /// It asks for the range that begins there.
    Request {
        from: Position,
        lists_keys: bool,
    },
    /// That copy, which may be its own, has to be replaced to take the deployment's hash seed.
    Reseed(CopyId),
    End(Option<Difference>),
}

impl Round {
    pub(super) fn keys(&self) -> u64 {
        self.keys
    }

    pub(super) fn awaited(&self) -> &[String] {
        &self.awaited
    }

    pub(super) fn on_request(&mut self, request: &RangeRequest, now: Instant) {
        self.open = Some(OpenRange {
            number: request.number,
            end: request.range.end,
            began: now,
            own_time: None,
            reports: BTreeMap::new(),
        });
    }

    pub(super) fn on_report(&mut self, copy: CopyId, report: RangeReport) {
        if let Some(open) = self.open.as_mut().filter(|open| open.number == report.number) {
            open.reports.insert(copy, report);
        }
    }

    /// The primary's own digest is complete.
    pub(super) fn on_own_digest(&mut self, now: Instant) {
        if let Some(open) = &mut self.open {
            let time = now.since(open.began);
            open.own_time = Some(time);
            self.rests_until = open.began + Span(time.0.saturating_mul(REST_FACTOR)).min(MAX_REST);
        }
    }

    /// Judges the open range once all copies of the in-sync set have reported.
    pub(super) fn advance(&mut self, shard: &Shard<'_>, now: Instant) -> Step {
        let members = shard.members;
        if let Some(open) = &self.open {
            let silent = members.iter().filter(|member| !open.reports.contains_key(&member.copy));
            let silent = Vec::from_iter(silent.map(address));
            let is_late = |own: Span| now > open.began + own + own + REPORT_TIMEOUT;
            if !silent.is_empty() && !open.own_time.is_some_and(is_late) {
                return Step::Wait;
            }
            self.awaited = silent;
        }
        let is_complete = self.awaited.is_empty() && members.len() > 1;
        if let Some(open) = self.open.take().filter(|_| is_complete) {
            let seed = |member: &Member| open.reports[&member.copy].seed;
            if members.iter().any(|member| seed(member) != seed(&members[0])) {
                let lacking = members.iter().filter(|member| Some(seed(member)) != shard.seed);
                return self.reseed(&Vec::from_iter(lacking), shard, now);
            }
            match judge(members, &open.reports) {
                Some(difference) if self.lists_keys => return Step::End(Some(difference)),
                Some(_) => self.lists_keys = true,
                None if open.end == END => return Step::End(None),
                None => {
                    self.keys += open.reports[&members[0].copy].digest.count;
                    self.position = open.end;
                    self.lists_keys = false;
                }
            }
        }
        if now < self.rests_until || members.len() < 2 {
            return Step::Wait;
        }
        Step::Request { from: self.position, lists_keys: self.lists_keys }
    }

    /// Picks one of the copies that lack the deployment's seed, and the primary's last. The next
    /// pick needs a report of the whole in-sync set again, so no two copies resync at a time.
    fn reseed(&mut self, lacking: &[&Member], shard: &Shard<'_>, now: Instant) -> Step {
        self.awaited = lacking.iter().copied().map(address).collect();
        self.rests_until = now + RESEED_REST;
        if shard.seed.is_none() || shard.members.len() < RESEED_COPIES {
            return Step::Wait;
        }
        match lacking.iter().find(|member| member.copy != shard.primary) {
            None => Step::Reseed(shard.primary),
            Some(replica) if self.reseeded.insert(address(replica)) => Step::Reseed(replica.copy),
            Some(_) => Step::Wait,
        }
    }
}

fn address(member: &Member) -> String {
    member.identity.address.to_string()
}

/// Compares the reports of the in-sync set. Only more than half of that set can outvote a copy.
fn judge(members: &[Member], reports: &BTreeMap<CopyId, RangeReport>) -> Option<Difference> {
    let total = |member: &Member| reports[&member.copy].digest.total;
    let votes =
        |member: &Member| members.iter().filter(|other| total(other) == total(member)).count();
    if votes(members.first()?) == members.len() {
        return None;
    }
    let has_majority = members.iter().any(|member| 2 * votes(member) > members.len());
    let suspects = members.iter().filter(|member| 2 * votes(member) <= members.len());
    let servers = suspects.clone().map(address);
    Some(Difference {
        outvoted: suspects.filter(|_| has_majority).map(|member| member.copy).collect(),
        servers: Vec::from_iter(servers).join(","),
        keys: differing_keys(members.iter().map(|member| &reports[&member.copy].digest)),
    })
}

/// The names of the first entries that not all reports have.
fn differing_keys<'r>(reports: impl ExactSizeIterator<Item = &'r RangeDigest>) -> String {
    let (copies, mut counts) = (reports.len(), BTreeMap::<_, usize>::new());
    for entry in reports.flat_map(|report| &report.entries) {
        *counts.entry(entry).or_default() += 1;
    }
    let differing = counts.into_iter().filter(|(_, count)| *count != copies);
    let names = BTreeSet::from_iter(differing.map(|((_, name), _)| name.as_str()));
    let shown = Vec::from_iter(names.iter().copied().take(NAMED_KEYS)).join(", ");
    match names.len().saturating_sub(NAMED_KEYS) {
        0 => shown,
        rest => format!("{shown} and at least {rest} more"),
    }
}
