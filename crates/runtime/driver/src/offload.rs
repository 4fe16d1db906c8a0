//! Worker threads for offloaded jobs, child processes and DNS lookups.

use crate::affinity::{self, Group};
use crate::allocator::{counted, purging};
use crate::children::{self, ChildOptions, ChildProcesses, NOT_STARTED};
use crate::notifications::{Notification, Notifier};
use crate::resolver::Resolver;
use crate::scheduling::{Throttle, lower_priority};
use machine::{Job, Ticket, Token};
use std::io;
use std::sync::mpsc::{Sender, channel};
use std::thread;

/// Aborts the process when a thread panics, so that it never runs with a thread missing.
pub(crate) struct AbortOnPanic;

impl Drop for AbortOnPanic {
    fn drop(&mut self) {
        if thread::panicking() {
            std::process::abort();
        }
    }
}

type Jobs = Sender<(Ticket, Job)>;

/// The threads that run offloaded jobs, each in order.
pub(crate) struct Offload {
    notifier: Notifier,
    /// The low-priority thread.
    usual: Jobs,
    /// The thread for awaited jobs, started on first use.
    awaited: Option<Jobs>,
    pub(crate) programs: ChildProcesses,
    resolver: Resolver,
}

impl Offload {
    pub(crate) fn new(notifier: Notifier, children: ChildOptions) -> io::Result<Self> {
        let usual = start("jobs", true, notifier.clone())?;
        let (programs, resolver) = (ChildProcesses::new(children), Resolver::default());
        Ok(Offload { notifier, usual, awaited: None, programs, resolver })
    }

    pub(crate) fn run(&mut self, ticket: Ticket, job: Job) {
        if job.is_awaited() && self.awaited.is_none() {
            self.awaited = start("loads", false, self.notifier.clone()).ok();
        }
        let jobs = self.awaited.as_ref().filter(|_| job.is_awaited()).unwrap_or(&self.usual);
        jobs.send((ticket, job)).expect("the thread lives as long as this end");
    }

    /// Spawns a child process.
    pub(crate) fn start(&self, ticket: Ticket, words: Vec<String>) {
        if self.programs.run(ticket, words, self.notifier.clone()).is_err() {
            self.notifier.send(Notification::Program(ticket, NOT_STARTED));
        }
    }

    /// Resolves a host name.
    pub(crate) fn resolve(&self, token: Token, host: String) {
        self.resolver.resolve(token, host, &self.notifier);
    }

    /// Checks whether `path` is executable.
    pub(crate) fn probe(&self, ticket: Ticket, path: String) {
        if children::probe(ticket, path, self.notifier.clone()).is_err() {
            self.notifier.send(Notification::Program(ticket, NOT_STARTED));
        }
    }
}

fn start(name: &str, courteous: bool, notifier: Notifier) -> io::Result<Jobs> {
    let (sender, receiver) = channel::<(Ticket, Job)>();
    thread::Builder::new().name(name.into()).spawn(move || {
        let _guard = AbortOnPanic;
        affinity::join(Group::Snapshot);
        if courteous {
            lower_priority(10);
        }
        counted(|| {
            for (ticket, job) in receiver {
                let mut pauses = Throttle::new();
                let result = purging(|| job.run(&mut || pauses.pause()));
                notifier.send(Notification::JobDone(ticket, result));
            }
        });
    })?;
    Ok(sender)
}
