//! What a server concludes about its own disk and network.
//!
//! Each server judges only itself. A sick primary asks to be replaced, and a replica does that only
//! if it is healthier (`protocol/replacement.rs`), so a fault of all hosts causes no failover.

mod load;

use crate::rule::Rule;
use load::Load;
use machine::{Instant, Span};
use std::fmt;

/// An operation of the disk that takes longer is slow.
const SLOW_DISK: Span = Span::millis(400);
/// A disk that completes nothing for this long has stalled.
const STALLED_DISK: Span = Span::millis(2500);
/// So many slow waits make a server sick. A wait counts once for each time that it exceeds its
/// limit, but one hiccup is never enough.
const SLOW_WAITS: u32 = 4;
/// The most that one wait counts.
const SINGLE_WAIT: u32 = SLOW_WAITS - 1;
/// Slow waits are forgotten once there has been none for this long.
pub(crate) const MEMORY: Span = Span::secs(10);

/// What is wrong with a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Sickness {
    /// It cannot write a file.
    DiskFailed,
    /// Its disk completes nothing.
    DiskStalled,
    /// Replies repeatedly wait for its disk.
    DiskSlow,
    /// It repeatedly waits for each of a majority of the witnesses.
    NetworkSlow,
}

impl Sickness {
    const ALL: [Sickness; 4] =
        [Sickness::DiskFailed, Sickness::DiskStalled, Sickness::DiskSlow, Sickness::NetworkSlow];

    /// Parses the name that INFO shows.
    pub fn parse(name: &str) -> Option<Self> {
        Sickness::ALL.into_iter().find(|sickness| sickness.to_string() == name)
    }

    /// Whether the disk does not work at all.
    pub fn is_disk_down(self) -> bool {
        matches!(self, Sickness::DiskFailed | Sickness::DiskStalled)
    }

    /// Completes a sentence whose subject is the server, and gives the next step.
    pub fn description(self) -> &'static str {
        match self {
            Sickness::DiskFailed => "cannot write its files. Check its disk and the free space",
            Sickness::DiskStalled => "has a disk that does not respond. Check that disk",
            Sickness::DiskSlow => "has a slow disk. Check that disk, and what else uses it",
            Sickness::NetworkSlow => {
                "reaches the witnesses slowly. Check its network for packet loss and delay"
            }
        }
    }
}

impl fmt::Display for Sickness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Sickness::DiskFailed => "disk-failed",
            Sickness::DiskStalled => "disk-stalled",
            Sickness::DiskSlow => "disk-slow",
            Sickness::NetworkSlow => "network-slow",
        })
    }
}

/// The state of a server's disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct Disk {
    /// The last write of a file has failed.
    pub has_failed: bool,
    /// How long ago the disk last completed a part of what replies wait for.
    pub wait: Span,
}

impl Disk {
    /// Whether replies have waited for a second without progress.
    pub fn is_blocking(self) -> bool {
        self.wait > Span::secs(1)
    }
}

/// How much longer than a healthy server another may take over the network. It grows with
/// `lossless-lease`, by which an operator allows for distant or starved hosts.
pub(crate) fn tolerance(lease: Span) -> Span {
    Span(lease.0 * 3 / 20).max(Span::millis(150))
}

/// A server's recent waits.
#[derive(Clone, Debug, Default)]
pub(crate) struct Health {
    has_failed_disk: bool,
    disk: Waits,
    /// In the order of the record.
    witnesses: Vec<Waits>,
    load: Load,
    observed: Instant,
}

impl Health {
    /// `witnesses`: how long the server has been waiting for the reply of each.
    pub(crate) fn observe(
        &mut self,
        disk: Disk,
        witnesses: &[Span],
        runs_script: bool,
        lease: Span,
        now: Instant,
    ) {
        let elapsed = now.since(std::mem::replace(&mut self.observed, now));
        self.has_failed_disk = disk.has_failed;
        let slow_waits =
            self.disk.observe(disk.wait, elapsed, SLOW_DISK.max(tolerance(lease)), now);
        self.disk.count(slow_waits, now);
        self.load.observe(runs_script, elapsed, now);
        let is_loaded = self.is_loaded();
        self.witnesses.resize_with(witnesses.len(), Waits::default);
        for (waits, wait) in self.witnesses.iter_mut().zip(witnesses) {
            let slow_waits = waits.observe(*wait, elapsed, tolerance(lease), now);
            waits.count(slow_waits.filter(|_| !is_loaded), now);
        }
    }

    /// Sets when the next observation is due, so that a late one shows the server's load.
    pub(crate) fn expect_observation(&mut self, due: Instant) {
        self.load.expect_step(due);
    }

    /// Whether the waits for the witnesses say nothing about the network.
    fn is_loaded(&self) -> bool {
        self.load.is_high() && Rule::Load.applies()
    }

    /// One bad host or link affects only one witness. If most are slow, this server is to blame,
    /// also if packet loss does not delay them at the same time.
    fn are_most_witnesses(&self, is_slow: impl Fn(&Waits) -> bool) -> bool {
        2 * self.witnesses.iter().filter(|waits| is_slow(waits)).count() > self.witnesses.len()
    }

    pub(crate) fn sickness(&self) -> Option<Sickness> {
        self.sickness_within(MEMORY)
    }

    /// Ignores the resources whose last slow wait is longer ago than `age`.
    pub(crate) fn sickness_within(&self, age: Span) -> Option<Sickness> {
        let is_slow = |waits: &Waits, count| {
            waits.count >= count && self.observed.since(waits.last_slow) <= age
        };
        // Packet loss can hold up one connection for seconds, which is only a single wait.
        let has_slow_network = self.are_most_witnesses(|waits| is_slow(waits, SINGLE_WAIT))
            && self.witnesses.iter().any(|waits| waits.count >= SLOW_WAITS);
        let findings = [
            (self.has_failed_disk, Sickness::DiskFailed),
            (self.disk.weight > 0 && self.disk.current > STALLED_DISK, Sickness::DiskStalled),
            (is_slow(&self.disk, SLOW_WAITS), Sickness::DiskSlow),
            (has_slow_network, Sickness::NetworkSlow),
        ];
        findings.into_iter().find_map(|(applies, sickness)| applies.then_some(sickness))
    }

    /// Whether this server would serve better than a primary with that sickness.
    pub(crate) fn is_better_than(&self, primary: Sickness) -> bool {
        if primary.is_disk_down() {
            !self.sickness().is_some_and(Sickness::is_disk_down)
        } else {
            let has_waited = self.are_most_witnesses(|waits| waits.count > 0);
            !self.has_failed_disk && self.disk.count == 0 && !has_waited && !self.is_loaded()
        }
    }

    /// Whether the witnesses have just been slow, so that a late replica may not be to blame.
    pub(crate) fn doubts_network(&self, now: Instant) -> bool {
        self.are_most_witnesses(|waits| {
            waits.last_seen_slow.is_some_and(|seen| now.since(seen) < Span::secs(1))
        })
    }

    /// Whether a wait is in progress that may turn out to be slow.
    pub(crate) fn is_waiting(&self) -> bool {
        let may_count = |waits: &Waits| waits.is_suspect && waits.weight < SINGLE_WAIT;
        self.disk.is_suspect || self.witnesses.iter().any(may_count)
    }
}

/// Counts the slow waits for one resource.
#[derive(Clone, Debug, Default)]
struct Waits {
    /// The length of the wait in progress.
    current: Span,
    /// That wait has lasted for a third of the limit.
    is_suspect: bool,
    /// How often it has been counted.
    weight: u32,
    count: u32,
    /// When a wait that counts was last slow, and when any was.
    last_slow: Instant,
    last_seen_slow: Option<Instant>,
}

impl Waits {
    /// A wait is slow only if it was suspect at the previous observation and has gone on since. The
    /// server reads all completions in between, so its own long command is not taken for a wait.
    /// If the wait is slow, returns how much more it weighs than before.
    fn observe(&mut self, wait: Span, elapsed: Span, limit: Span, now: Instant) -> Option<u32> {
        let goes_on = self.is_suspect && wait.0 >= self.current.0 + elapsed.0;
        let weight =
            if goes_on { (wait.0 / limit.0).min(u64::from(SINGLE_WAIT)) as u32 } else { 0 };
        let added = (weight > 0).then(|| weight.saturating_sub(self.weight));
        if weight > 0 {
            self.last_seen_slow = Some(now);
        }
        self.current = wait;
        self.is_suspect = wait.0 > limit.0 / 3;
        self.weight = weight;
        added
    }

    /// Counts the result of an observation.
    fn count(&mut self, added: Option<u32>, now: Instant) {
        if let Some(added) = added {
            self.count = self.count.saturating_add(added);
            self.last_slow = now;
        } else if now.since(self.last_slow) > MEMORY {
            self.count = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::LEASE;

    /// Observes, at this interval, a disk whose operations take these times. All in milliseconds.
    fn after(operations: &[u64], interval: u64) -> Health {
        let mut health = Health::default();
        for duration in operations {
            for wait in (interval..=*duration).step_by(interval as usize) {
                let disk = Disk { has_failed: false, wait: Span::millis(wait) };
                health.observe(disk, &[], false, LEASE, health.observed + Span::millis(interval));
            }
        }
        health
    }

    #[test]
    fn a_disk_is_sick_after_repeated_slow_operations_or_one_stall() {
        assert_eq!(after(&[300; 50], 20).sickness(), None);
        assert_eq!(after(&[2000], 20).sickness(), None);
        assert_eq!(after(&[500; 3], 20).sickness(), None);
        assert_eq!(after(&[2000, 500], 20).sickness(), Some(Sickness::DiskSlow));
        assert_eq!(after(&[500; 4], 20).sickness(), Some(Sickness::DiskSlow));
        assert_eq!(after(&[3000], 20).sickness(), Some(Sickness::DiskStalled));
    }

    #[test]
    fn a_disk_recovers_after_ten_seconds_without_a_slow_operation() {
        for (quick, sickness) in [(450, Some(Sickness::DiskSlow)), (550, None)] {
            let operations = [vec![500; 4], vec![20; quick]].concat();
            assert_eq!(after(&operations, 20).sickness(), sickness);
        }
    }

    #[test]
    fn the_network_is_slow_only_if_most_witnesses_are_although_not_at_once() {
        for (slow, sickness) in
            [([1; 8], None), ([1, 2, 1, 2, 1, 2, 1, 2], Some(Sickness::NetworkSlow))]
        {
            let mut health = Health::default();
            for (witness, wait) in
                slow.into_iter().flat_map(|slow| (1..=10).map(move |step| (slow, 20 * step)))
            {
                let mut waits = [Span(0); 3];
                waits[witness] = Span::millis(wait);
                health.observe(
                    Disk::default(),
                    &waits,
                    false,
                    LEASE,
                    health.observed + Span::millis(20),
                );
            }
            assert_eq!(health.sickness(), sickness);
        }
    }

    /// Observes a server every 20 ms while all witnesses take 300 ms to reply.
    fn wait_for_witnesses(health: &mut Health) {
        for wait in (20..=300).step_by(20).chain([0]) {
            let now = health.observed + Span::millis(20);
            health.expect_observation(now);
            health.observe(Disk::default(), &[Span::millis(wait); 3], false, LEASE, now);
        }
    }

    #[test]
    fn witnesses_that_apply_this_servers_work_are_not_taken_for_a_slow_network() {
        for (removed, runs_script) in
            [None, Some(Rule::Load)].into_iter().flat_map(|rule| [(rule, false), (rule, true)])
        {
            crate::rule::REMOVED.set(removed);
            let mut health = Health::default();
            for _ in 0..5 {
                // A long command delays the observation, and a script does not.
                let now = health.observed + Span::millis(200);
                health.expect_observation(if runs_script { now } else { health.observed });
                health.observe(Disk::default(), &[Span(0); 3], runs_script, LEASE, now);
                wait_for_witnesses(&mut health);
            }
            assert_eq!(health.sickness(), removed.map(|_| Sickness::NetworkSlow));
            assert!(health.doubts_network(health.observed));
            assert!(!health.is_better_than(Sickness::NetworkSlow));
            // The same waits count once the work has ended.
            for _ in 0..5 {
                wait_for_witnesses(&mut health);
            }
            assert_eq!(health.sickness(), Some(Sickness::NetworkSlow));
        }
    }

    #[test]
    fn long_commands_are_not_taken_for_a_slow_disk() {
        assert_eq!(after(&[5000; 10], 5000).sickness(), None);
    }

    #[test]
    fn a_server_with_one_slow_wait_is_better_only_than_one_whose_disk_is_down() {
        let health = after(&[500], 20);
        assert!(health.is_better_than(Sickness::DiskFailed));
        assert!(!health.is_better_than(Sickness::DiskSlow));
        assert!(!after(&[3000], 20).is_better_than(Sickness::DiskFailed));
    }
}
