//! Notification and client reconfiguration scripts: queued, retried if they exit with status 1 or
//! by a signal, and killed on timeout.

use crate::periods::Periods;
use crate::sentinel::Sentinel;
use machine::{Action, ChildStatus, Instant, Level, Out, Span, Ticket};
use std::collections::VecDeque;

/// The maximum numbers of queued and of running scripts.
const MAX_QUEUED: usize = 256;
const MAX_RUNNING: usize = 16;
/// The maximum number of attempts per script.
const MAX_TRIES: u32 = 10;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum State {
    /// Waiting to run, not before this time if one is given.
    Scheduled(Option<Instant>),
    Running {
        ticket: Ticket,
        pid: u32,
        since: Instant,
    },
}

/// One invocation of a script.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Script {
    /// Its path, and its arguments.
    pub(crate) words: Vec<String>,
    pub(crate) state: State,
    pub(crate) tries: u32,
}

impl Script {
    fn runs_as(&self, ticket: Ticket) -> bool {
        matches!(self.state, State::Running { ticket: own, .. } if own == ticket)
    }
}

/// The queued and running scripts, oldest first.
#[derive(Default, Debug)]
pub(crate) struct Scripts(pub(crate) VecDeque<Script>);

impl Scripts {
    /// Queues a script.
    pub(crate) fn push(&mut self, words: Vec<String>) {
        self.0.push_back(Script { words, state: State::Scheduled(None), tries: 0 });
        if self.0.len() > MAX_QUEUED {
            let oldest = self.0.iter().position(|s| matches!(s.state, State::Scheduled(_)));
            oldest.map(|index| self.0.remove(index));
        }
    }

    pub(crate) fn running(&self) -> usize {
        self.0.iter().filter(|script| matches!(script.state, State::Running { .. })).count()
    }

    /// Runs what is due.
    pub(crate) fn start(&mut self, now: Instant, out: &mut Out) {
        let free = MAX_RUNNING.saturating_sub(self.running());
        let is_due = |script: &&mut Script| match script.state {
            State::Scheduled(at) => at.is_none_or(|at| at <= now),
            State::Running { .. } => false,
        };
        for script in self.0.iter_mut().filter(is_due).take(free) {
            let ticket = out.ticket();
            script.state = State::Running { ticket, pid: 0, since: now };
            script.tries += 1;
            out.act(Action::Spawn { ticket, words: script.words.clone() });
        }
    }

    /// Handles a script's exit. Returns the event text if it has failed and will not be retried.
    fn end(
        &mut self,
        ticket: Ticket,
        status: i32,
        signal: i32,
        retry: Span,
        now: Instant,
    ) -> Option<String> {
        let index = self.0.iter().position(|script| script.runs_as(ticket))?;
        let script = &mut self.0[index];
        if (signal != 0 || status == 1) && script.tries < MAX_TRIES {
            // Each pause is twice the one before.
            let pause = Span(retry.0.saturating_mul(1 << (script.tries - 1)));
            script.state = State::Scheduled(Some(now + pause));
            return None;
        }
        let script = self.0.remove(index)?;
        let failed = signal != 0 || status != 0;
        failed.then(|| format!("{} {signal} {status}", script.words[0]))
    }
}

impl Sentinel {
    /// Starts the scripts that are due, and kills those that have timed out.
    pub(crate) fn run_scripts(&mut self, now: Instant, out: &mut Out) {
        self.scripts.start(now, out);
        let limit = self.periods.script_runtime;
        let is_late = |script: &&Script| match script.state {
            State::Running { since, .. } => now.since(since) > limit,
            State::Scheduled(_) => false,
        };
        let late: Vec<Script> = self.scripts.0.iter().filter(is_late).cloned().collect();
        for Script { words, state, .. } in late {
            if let State::Running { ticket, pid, .. } = state {
                self.publish_event(
                    Level::Warning,
                    "-script-timeout",
                    &format!("{} {pid}", words[0]),
                    out,
                );
                out.act(Action::Kill { ticket });
            }
        }
    }

    /// Handles the start or exit of a script.
    pub(crate) fn handle_script_event(
        &mut self,
        ticket: Ticket,
        course: ChildStatus,
        now: Instant,
        out: &mut Out,
    ) {
        if let ChildStatus::Ended { status, .. } = course
            && self.script_checked(ticket, status == 0, out)
        {
            return;
        }
        match course {
            ChildStatus::Begun { pid: begun } => {
                for script in &mut self.scripts.0 {
                    if let State::Running { ticket: own, pid, .. } = &mut script.state
                        && *own == ticket
                    {
                        *pid = begun;
                    }
                }
                self.publish_event(Level::Debug, "+script-child", &begun.to_string(), out);
            }
            ChildStatus::Ended { status, signal } => {
                let Periods { script_retry, .. } = self.periods;
                let failed = self.scripts.end(ticket, status, signal, script_retry, now);
                if let Some(text) = failed {
                    self.publish_event(Level::Warning, "-script-error", &text, out);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use machine::Stopwatch;

    const RETRY: Span = Span::secs(30);

    fn at(secs: u64) -> Instant {
        Instant(0) + Span::secs(secs)
    }

    /// Starts what is due, and the ticket of the only one that runs.
    fn run(scripts: &mut Scripts, now: Instant, out: &mut Out) -> Option<Ticket> {
        scripts.start(now, out);
        match scripts.0.front()?.state {
            State::Running { ticket, .. } => Some(ticket),
            State::Scheduled(_) => None,
        }
    }

    #[test]
    fn a_script_that_exits_with_1_is_retried_with_backoff() {
        let (mut scripts, mut out) = (Scripts::default(), Out::new(Stopwatch::Virtual(0)));
        scripts.push(vec!["/notify".into(), "+sdown".into()]);
        let mut now = at(0);
        for pause in [30, 60, 120, 240, 480, 960, 1920, 3840, 7680] {
            let ticket = run(&mut scripts, now, &mut out).expect("it runs");
            assert_eq!(scripts.end(ticket, 1, 0, RETRY, now), None);
            assert_eq!(run(&mut scripts, now + Span::secs(pause - 1), &mut out), None);
            now = now + Span::secs(pause);
        }
        let last = run(&mut scripts, now, &mut out).expect("it runs");
        assert_eq!(scripts.end(last, 0, 9, RETRY, now).as_deref(), Some("/notify 9 0"));
        assert!(scripts.0.is_empty());
    }

    #[test]
    fn a_few_run_at_once_and_the_oldest_that_wait_are_dropped() {
        let (mut scripts, mut out) = (Scripts::default(), Out::new(Stopwatch::Virtual(0)));
        for number in 0..300 {
            scripts.push(vec![number.to_string()]);
            scripts.start(at(0), &mut out);
        }
        assert_eq!((scripts.running(), scripts.0.len()), (MAX_RUNNING, MAX_QUEUED));
        assert_eq!(scripts.0[MAX_RUNNING].words, ["60"]);
        let ticket = run(&mut scripts, at(0), &mut out).expect("it runs");
        assert_eq!(scripts.end(ticket, 0, 0, RETRY, at(0)), None);
        scripts.start(at(0), &mut out);
        assert_eq!((scripts.running(), scripts.0.len()), (MAX_RUNNING, MAX_QUEUED - 1));
    }
}
