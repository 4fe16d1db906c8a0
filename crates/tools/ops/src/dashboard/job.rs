//! Plans that wait for confirmation, and the one action that is running.

use crate::cluster::Observer;
use crate::dashboard::action::{Action, ActionError};
use crate::dashboard::lock;
use serde::Serialize;
use serde_json::Value;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use survey::{Access, Deployment};

/// How many unconfirmed plans are kept.
const MAX_PROPOSALS: usize = 16;
/// How many of the last lines of a job are kept.
const MAX_LINES: usize = 200;

pub(crate) struct Jobs {
    access: Access,
    last_id: AtomicU64,
    proposals: Mutex<VecDeque<Proposal>>,
    /// The running job, or the last.
    current: Mutex<Option<Job>>,
}

/// A plan as the operator saw it.
struct Proposal {
    id: u64,
    action: Action,
    lines: Vec<String>,
}

struct Job {
    id: u64,
    title: String,
    output: Arc<Output>,
    thread: JoinHandle<()>,
}

/// Collects what an action reports.
#[derive(Default)]
pub(crate) struct Output {
    record: Mutex<Record>,
    stop: Arc<AtomicBool>,
}

#[derive(Default)]
struct Record {
    lines: VecDeque<String>,
    /// The text after the last newline.
    partial: String,
    done: usize,
    total: usize,
    result: Value,
    /// Set when the job has ended.
    has_succeeded: Option<bool>,
}

/// The reply to `/api/plan`.
#[derive(Serialize)]
pub(crate) struct PlanJson {
    id: u64,
    title: String,
    lines: Vec<String>,
}

/// The `job` of `/api/state`.
#[derive(Serialize)]
pub(crate) struct JobJson {
    id: u64,
    title: String,
    state: &'static str,
    done: usize,
    total: usize,
    lines: VecDeque<String>,
}

impl Jobs {
    pub(crate) fn new(access: Access) -> Self {
        let (proposals, current) = (Mutex::default(), Mutex::default());
        Jobs { access, last_id: AtomicU64::new(0), proposals, current }
    }

    /// Plans an action, and returns the plan with the ID that confirms it.
    pub(crate) fn plan(
        &self,
        action: Action,
        deployment: &Deployment,
    ) -> Result<PlanJson, ActionError> {
        if lock(&self.current).as_ref().is_some_and(Job::is_running) {
            return Err(ActionError::Busy);
        }
        let plan = action.plan(deployment, &self.access)?;
        let id = self.last_id.fetch_add(1, Ordering::Relaxed) + 1;
        let reply = PlanJson { id, title: plan.title, lines: plan.lines.clone() };
        let mut proposals = lock(&self.proposals);
        proposals.truncate(MAX_PROPOSALS - 1);
        proposals.push_front(Proposal { id, action, lines: plan.lines });
        Ok(reply)
    }

    /// Starts a confirmed plan, once, and only if planning it again gives the same plan.
    pub(crate) fn run(&self, id: u64, deployment: &Deployment) -> Result<(), ActionError> {
        let proposal = {
            let mut proposals = lock(&self.proposals);
            let index = proposals.iter().position(|proposal| proposal.id == id);
            index.and_then(|index| proposals.remove(index)).ok_or(ActionError::Outdated)?
        };
        let plan = proposal.action.plan(deployment, &self.access)?;
        if plan.lines != proposal.lines {
            return Err(ActionError::Outdated);
        }
        let mut current = lock(&self.current);
        if current.as_ref().is_some_and(Job::is_running) {
            return Err(ActionError::Busy);
        }
        let (title, output) = (plan.title.clone(), Arc::new(Output::default()));
        let (access, shared) = (self.access.clone(), Arc::clone(&output));
        let work = move || shared.finish(plan.run(&access, &shared));
        let thread = std::thread::Builder::new().name("job".into()).spawn(work)?;
        *current = Some(Job { id, title, output, thread });
        Ok(())
    }

    pub(crate) fn status(&self) -> Option<JobJson> {
        let current = lock(&self.current);
        let Job { id, title, output, .. } = current.as_ref()?;
        let Record { lines, done, total, has_succeeded, .. } = &*lock(&output.record);
        let state =
            has_succeeded.map_or("running", |succeeded| if succeeded { "done" } else { "failed" });
        Some(JobJson {
            id: *id,
            title: title.clone(),
            state,
            done: *done,
            total: *total,
            lines: lines.clone(),
        })
    }

    /// Lets a migration finish its batch, so that it leaves no slot open.
    pub(crate) fn stop(&self) {
        let Some(job) = lock(&self.current).take().filter(Job::is_running) else { return };
        job.output.stop.store(true, Ordering::Relaxed);
        println!("Stopping '{}'...", job.title);
        if job.thread.join().is_ok() {
            println!("{}", job.output.lines().pop().unwrap_or_default());
        }
    }
}

impl Job {
    fn is_running(&self) -> bool {
        lock(&self.output.record).has_succeeded.is_none()
    }
}

impl Output {
    /// The complete lines, without the empty ones.
    pub(crate) fn lines(&self) -> Vec<String> {
        lock(&self.record).lines.iter().cloned().collect()
    }

    pub(crate) fn take_result(&self) -> Value {
        lock(&self.record).result.take()
    }

    fn finish(&self, result: Result<(), ActionError>) {
        match &result {
            Ok(()) => self.output("\nDone.\n"),
            Err(error) => self.output(&format!("\n{error}\n")),
        }
        lock(&self.record).has_succeeded = Some(result.is_ok());
    }
}

impl Observer for Output {
    fn output(&self, text: &str) {
        let record = &mut *lock(&self.record);
        for piece in text.split_inclusive('\n') {
            record.partial += piece.trim_end_matches('\n');
            if piece.ends_with('\n') && !record.partial.is_empty() {
                if record.lines.len() == MAX_LINES {
                    record.lines.pop_front();
                }
                record.lines.push_back(std::mem::take(&mut record.partial));
            }
        }
    }

    fn progress(&self, done: usize, total: usize) {
        let mut record = lock(&self.record);
        (record.done, record.total) = (done, total);
    }

    fn result(&self, json: Value) {
        lock(&self.record).result = json;
    }

    fn stop_flag(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.stop)
    }
}
