//! Manual failover (FAILOVER): a primary swaps roles with a replica that has caught up.
//!
//! ```text
//! none ─FAILOVER─► writes paused ─replica caught up─► replicating from the target (PSYNC FAILOVER)
//!   ▲                 │ timeout or ABORT                 │ accepted, rejected or ABORT
//!   └─────────────────┴──────────────◄───────────────────┘
//! ```

use crate::primary::ReplicaLinks;
use authority::capacity::MemoryUse;
use machine::{Instant, Level, Out, Span};
use replication::Target;
use session::Sessions;
use wire::number;

/// The phase of a manual failover.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Phase {
    #[default]
    None,
    Waiting,
    InProgress,
}

/// The state of a manual failover.
#[derive(Default)]
pub(crate) struct Failover {
    phase: Phase,
    /// The replica to promote. `None`: the first one to catch up.
    target: Option<Target>,
    began: Option<Instant>,
    until: Option<Instant>,
    /// On timeout, fail over anyway.
    force: bool,
    /// How often PSYNC FAILOVER was sent. If the target is already a primary on a retry, the first
    /// attempt may have promoted it.
    asked: u32,
    /// The target has become a primary, so a plain PSYNC is used from now on.
    target_promoted: bool,
}

/// The node's next step in a failover.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum FailoverStep {
    /// Nothing for now.
    Wait,
    /// Replicate from this replica and ask it to become a primary.
    Demote(Target),
    /// Abort the failover for this reason.
    Abort(&'static str),
}

const NOT_A_NUMBER: &str = "ERR value is not an integer or out of range";

/// The options of FAILOVER.
#[derive(Default)]
pub(crate) struct FailoverOptions<'a> {
    target: Option<(&'a [u8], i64)>,
    timeout: Option<u64>,
    force: bool,
}

impl<'a> FailoverOptions<'a> {
    /// Parses the arguments after the command name.
    pub(crate) fn parse(words: &[&'a [u8]]) -> Result<Self, &'static str> {
        let mut request = FailoverOptions::default();
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let left = words.len();
            match word.to_ascii_lowercase().as_slice() {
                b"timeout" if left >= 1 && request.timeout.is_none() => {
                    let millis = words.next().and_then(|word| number::parse_i64(word));
                    let millis = millis.ok_or(NOT_A_NUMBER)?;
                    let millis = u64::try_from(millis).ok().filter(|millis| *millis > 0);
                    request.timeout =
                        Some(millis.ok_or("ERR FAILOVER timeout must be greater than 0")?);
                }
                b"to" if left >= 2 && request.target.is_none() => {
                    let host = words.next().copied().unwrap_or_default();
                    let port = words.next().and_then(|word| number::parse_i64(word));
                    let port = port.ok_or(NOT_A_NUMBER)?;
                    request.target = Some((host, port));
                }
                b"force" if !request.force => request.force = true,
                _ => return Err("ERR syntax error"),
            }
        }
        Ok(request)
    }

    /// Whether the replica at this address may be the target.
    pub(crate) fn allows(&self, host: &str, port: u16) -> bool {
        self.target.is_none_or(|target| target == (host.as_bytes(), port.into()))
    }

    /// Names the target.
    pub(crate) fn set_target(&mut self, host: &'a str, port: u16) {
        self.target = Some((host.as_bytes(), port.into()));
    }
}

impl Failover {
    /// Whether a failover is in progress.
    pub(crate) fn is_on(&self) -> bool {
        self.phase != Phase::None
    }

    /// `master_failover_state`.
    pub(crate) fn name(&self) -> &'static str {
        match self.phase {
            Phase::None => "no-failover",
            Phase::Waiting => "waiting-for-sync",
            Phase::InProgress => "failover-in-progress",
        }
    }

    /// Whether the next PSYNC must ask the target to become a primary.
    pub(crate) fn requests_promotion(&self) -> bool {
        self.phase == Phase::InProgress && !self.target_promoted
    }

    /// Returns the deadline for the target to catch up.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.until.filter(|_| self.phase == Phase::Waiting)
    }

    /// Starts a failover on a primary.
    ///
    /// # Errors
    /// The error reply for the client.
    pub(crate) fn begin(
        &mut self,
        request: &FailoverOptions<'_>,
        replica_links: &ReplicaLinks,
        sessions: &Sessions,
        now: Instant,
        out: &mut Out,
    ) -> Result<(), &'static str> {
        if replica_links.replicas().is_empty() {
            return Err("ERR FAILOVER requires connected replicas.");
        }
        if request.force && (request.timeout.is_none() || request.target.is_none()) {
            return Err("ERR FAILOVER with force option requires both a timeout and target HOST \
                        and IP.");
        }
        let target = match request.target {
            Some((host, port)) => {
                let found = replica_links.find(&String::from_utf8_lossy(host), port, sessions);
                let Some((target, online)) = found else {
                    return Err("ERR FAILOVER target HOST and PORT is not a replica.");
                };
                if !online {
                    return Err("ERR FAILOVER target replica is not online.");
                }
                let Target { host, port } = &target;
                out.log(Level::Notice, format_args!("FAILOVER requested to {host}:{port}."));
                Some(target)
            }
            None => {
                out.log(Level::Notice, format_args!("FAILOVER requested to any replica."));
                None
            }
        };
        // Clamped so that the deadline cannot overflow.
        let until =
            request.timeout.map(|millis| now + Span::millis(millis.min(u64::MAX / 4_000_000)));
        let (phase, force) = (Phase::Waiting, request.force);
        *self = Failover { phase, target, began: Some(now), until, force, ..Failover::default() };
        Ok(())
    }

    /// Checks whether the target has caught up or the timeout has expired. Called after each
    /// event-loop iteration.
    pub(crate) fn check(
        &mut self,
        end: u64,
        memory: MemoryUse,
        replica_links: &ReplicaLinks,
        sessions: &Sessions,
        now: Instant,
        out: &mut Out,
    ) -> FailoverStep {
        if self.phase != Phase::Waiting {
            return FailoverStep::Wait;
        }
        let target = if self.until.is_some_and(|until| until <= now) {
            let Some(target) = self.target.clone().filter(|_| self.force) else {
                return FailoverStep::Abort("Replica never caught up before timeout");
            };
            let Target { host, port } = &target;
            out.log(
                Level::Notice,
                format_args!("FAILOVER to {host}:{port} time out exceeded, failing over."),
            );
            target
        } else {
            let whole = replica_links.find_caught_up(end, self.target.as_ref(), memory, sessions);
            let Some(target) = whole else { return FailoverStep::Wait };
            let Target { host, port } = &target;
            out.log(
                Level::Notice,
                format_args!("Failover target {host}:{port} is synced, failing over."),
            );
            target
        };
        self.phase = Phase::InProgress;
        self.target = Some(target.clone());
        FailoverStep::Demote(target)
    }

    /// Aborts the failover. Returns whether this node was already demoted and must be promoted
    /// again.
    pub(crate) fn abort(&mut self, why: &str, out: &mut Out) -> bool {
        let to = match &self.target {
            Some(Target { host, port }) => format!("{host}:{port}"),
            None => String::from("any replica"),
        };
        out.log(Level::Notice, format_args!("FAILOVER to {to} aborted: {why}"));
        std::mem::take(self).phase == Phase::InProgress
    }

    /// Records that PSYNC FAILOVER was sent.
    pub(crate) fn record_psync_sent(&mut self) {
        self.asked += u32::from(self.phase == Phase::InProgress);
    }

    /// Handles a rejected PSYNC. `primary`: the target rejected it because it is already a primary.
    pub(crate) fn rejected(&mut self, primary: bool) -> FailoverStep {
        if self.phase != Phase::InProgress {
            return FailoverStep::Wait;
        }
        if self.target_promoted || (primary && self.asked > 1) {
            // The target's first reply was lost. Promoting this node again would create two
            // primaries.
            self.target_promoted = true;
            return FailoverStep::Wait;
        }
        FailoverStep::Abort("Failover target rejected psync request")
    }

    /// When writes were paused.
    pub(crate) fn began(&self) -> Option<Instant> {
        self.began
    }

    /// Handles an accepted PSYNC. Returns whether that completes a failover.
    pub(crate) fn done(&mut self) -> bool {
        let handing = self.phase == Phase::InProgress;
        if handing {
            *self = Failover::default();
        }
        handing
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn handing(asked: u32) -> Failover {
        Failover { phase: Phase::InProgress, asked, ..Failover::default() }
    }

    #[test]
    fn a_target_promoted_by_an_earlier_psync_becomes_the_primary() {
        let mut failover = handing(1);
        assert!(matches!(failover.rejected(true), FailoverStep::Abort(_)), "it was one before");
        let mut failover = handing(1);
        failover.record_psync_sent();
        assert_eq!(failover.rejected(true), FailoverStep::Wait, "its first answer was lost");
        assert!(!failover.requests_promotion() && failover.done() && !failover.is_on());
    }

    #[test]
    fn options_may_come_in_any_order_once() {
        let parse = |line: &'static str| {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            FailoverOptions::parse(&words)
                .map(|request| (request.target, request.timeout, request.force))
        };
        let whole = Ok((Some((&b"h"[..], 7)), Some(5), true));
        assert_eq!(parse("FORCE timeout 5 to h 7"), whole);
        assert_eq!(parse("to h 7 timeout 5 force"), whole);
        assert_eq!(parse("to h"), Err("ERR syntax error"));
        assert_eq!(parse("timeout 0"), Err("ERR FAILOVER timeout must be greater than 0"));
    }
}
