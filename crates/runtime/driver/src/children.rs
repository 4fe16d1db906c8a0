//! Child processes that a machine runs, each waited for by a thread.

use crate::notifications::{Notification, Notifier};
use crate::offload::AbortOnPanic;
use crate::sys;
use machine::{ChildStatus, Ticket};
use rustix::fs::{Access, access};
use rustix::io::retry_on_intr;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, WaitOptions};
use rustix::process::{kill_process, waitid, waitpid};
use std::collections::BTreeMap;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

/// The status reported when spawning fails.
pub(crate) const NOT_STARTED: ChildStatus = ChildStatus::Ended { status: 2, signal: 0 };

/// How a driver treats child processes.
#[derive(Clone, Copy, Default)]
pub struct ChildOptions {
    /// Environment variables that children do not inherit.
    pub private_variables: &'static [&'static str],
    /// Whether to also reap children that the driver did not start. A process with PID 1 inherits
    /// every orphan of its container.
    pub reap_orphans: bool,
}

/// The running programs; no PID: it is being started. A program is reaped and removed under one
/// lock, so a PID in the table cannot belong to another process.
type Running = BTreeMap<Ticket, Option<Pid>>;

/// Spawns, kills and reaps a driver's child processes.
#[derive(Clone)]
pub(crate) struct ChildProcesses {
    running: Arc<Mutex<Running>>,
    options: ChildOptions,
}

impl ChildProcesses {
    pub(crate) fn new(options: ChildOptions) -> Self {
        ChildProcesses { running: Arc::default(), options }
    }

    /// Spawns a child process and reports its start and exit.
    pub(crate) fn run(
        &self,
        ticket: Ticket,
        words: Vec<String>,
        notifier: Notifier,
    ) -> io::Result<()> {
        let programs = self.clone();
        thread::Builder::new().name("program".into()).spawn(move || {
            let _guard = AbortOnPanic;
            programs.running().insert(ticket, None);
            let status = programs.watch(ticket, &words, &notifier).unwrap_or_else(|| {
                programs.running().remove(&ticket);
                NOT_STARTED
            });
            notifier.send(Notification::Program(ticket, status));
        })?;
        Ok(())
    }

    fn watch(&self, ticket: Ticket, words: &[String], notifier: &Notifier) -> Option<ChildStatus> {
        let (path, args) = words.split_first()?;
        // A path without a slash names a file in the working directory, not one on PATH.
        let mut command = Command::new(Path::new(".").join(path));
        for name in self.options.private_variables {
            command.env_remove(name);
        }
        let mut child = command.args(args).stdin(Stdio::null()).spawn().ok()?;
        let pid = Pid::from_child(&child);
        self.running().insert(ticket, Some(pid));
        notifier.send(Notification::Program(ticket, ChildStatus::Begun { pid: child.id() }));
        let exited = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        retry_on_intr(|| waitid(WaitId::Pid(pid), exited)).ok()?;
        let mut running = self.running();
        running.remove(&ticket);
        child.wait().ok().map(ended)
    }

    /// Kills a child process.
    pub(crate) fn kill(&self, ticket: Ticket) {
        if let Some(Some(pid)) = self.running().get(&ticket) {
            // It may have exited just now, which is reported.
            let _ = kill_process(*pid, Signal::KILL);
        }
    }

    /// Reaps the children that have exited and that no thread waits for, if the options ask for it.
    pub(crate) fn reap_orphans(&self) {
        if !self.options.reap_orphans {
            return;
        }
        let running = self.running();
        while let Some(pid) = sys::exited_child() {
            let is_awaited = running.values().any(|own| own.is_none_or(|own| own == pid));
            if is_awaited || waitpid(Some(pid), WaitOptions::NOHANG).is_err() {
                return;
            }
        }
    }

    fn running(&self) -> MutexGuard<'_, Running> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Checks whether `path` is executable, on a new thread so that a hung file system blocks nothing
/// else.
pub(crate) fn probe(ticket: Ticket, path: String, notifier: Notifier) -> io::Result<()> {
    thread::Builder::new().name("probe".into()).spawn(move || {
        let _guard = AbortOnPanic;
        let status = i32::from(access(path.as_str(), Access::EXEC_OK).is_err());
        notifier.send(Notification::Program(ticket, ChildStatus::Ended { status, signal: 0 }));
    })?;
    Ok(())
}

fn ended(status: ExitStatus) -> ChildStatus {
    ChildStatus::Ended { status: status.code().unwrap_or(0), signal: status.signal().unwrap_or(0) }
}
