//! Runs one CLUSTER MIGRATESLOTS job on a source, and classifies how it has ended.

use super::console::Console;
use super::executor::Progress;
use super::session::{Session, refused};
use crate::cluster::error::{Error, Result};
use client::Code;
use client::reply::field;
use planner::{Address, Node, Slots};
use std::time::{Duration, Instant};
use transfer::discard::Proof;
use wire::value::Value;

/// The longest interval between two polls of a job.
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a job may stay in its cutover before the tool stops waiting for it.
const CUTOVER_TIMEOUT: Duration = Duration::from_secs(60);

/// How a job has ended.
pub(super) enum Outcome {
    Moved,
    /// These nodes can migrate slots only key by key, for this reason.
    Unsupported(String),
    /// Another attempt may succeed. The slots may have moved nevertheless.
    Failed(String),
}

/// An export in the reply to CLUSTER GETSLOTMIGRATIONS.
struct Export {
    slot_ranges: String,
    state: String,
    message: String,
}

impl Export {
    fn is_running(&self) -> bool {
        !matches!(&*self.state, "success" | "failed" | "cancelled")
    }
}

/// A node's exports, newest first.
fn exports(session: &mut Session, node: &Address) -> Result<Vec<Export>> {
    let reply = session.call(node, &[b"CLUSTER", b"GETSLOTMIGRATIONS"], None)?;
    let Value::Array(jobs) = &reply else { return Err(refused(node, &reply)) };
    let export = |job: &Value| {
        field(job, "operation").filter(|operation| operation == "EXPORT")?;
        let [slot_ranges, state, message] =
            ["slot_ranges", "state", "message"].map(|name| field(job, name).unwrap_or_default());
        Some(Export { slot_ranges, state, message })
    };
    Ok(jobs.iter().filter_map(export).collect())
}

/// Whether a node is migrating slots, or is about to.
pub(super) fn is_exporting(session: &mut Session, node: &Address) -> Result<bool> {
    Ok(exports(session, node)?.iter().any(Export::is_running))
}

/// The migration of some slots between two primaries.
pub(super) struct Job<'j> {
    pub(super) from: &'j Node,
    pub(super) to: &'j Node,
    pub(super) slots: &'j Slots,
    /// With a proof, the target deletes any keys that it has in the slots.
    pub(super) replace: Option<Proof>,
}

impl Job<'_> {
    /// Starts the job and waits for its end. An interruption cancels it.
    pub(super) fn run(
        &self,
        session: &mut Session,
        console: &Console,
        progress: &Progress,
    ) -> Result<Outcome> {
        match self.start(session) {
            Ok(()) => self.wait(session, console, progress),
            Err(Error::Request(client::Error::Reply(_, reply))) => {
                let why = reply.to_string();
                let is_missing = ["unknown subcommand", "key by key"];
                if reply.code() == Code::NoPerm || is_missing.iter().any(|text| why.contains(text))
                {
                    Ok(Outcome::Unsupported(why))
                } else {
                    Ok(Outcome::Failed(why))
                }
            }
            Err(error) => Err(error),
        }
    }

    fn start(&self, session: &mut Session) -> Result<()> {
        let source = self.from.address();
        // A job that the tool could not follow must not start.
        exports(session, &source)?;
        let ends = self.slots.runs().iter().flat_map(|(first, last)| [first, last]);
        let ends: Vec<String> = ends.map(u16::to_string).collect();
        let mut words = vec!["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE"];
        words.extend(ends.iter().map(String::as_str).chain(["NODE", &self.to.id]));
        words.extend(self.replace.is_some().then_some("REPLACE"));
        session.query_text(&source, &words).map(drop)
    }

    fn wait(
        &self,
        session: &mut Session,
        console: &Console,
        progress: &Progress,
    ) -> Result<Outcome> {
        let source = self.from.address();
        let ranges = self.slots.runs().iter().map(|(first, last)| format!("{first}-{last}"));
        let ranges = ranges.collect::<Vec<_>>().join(" ");
        let (started, mut cutover, mut shown) = (Instant::now(), None, String::new());
        loop {
            std::thread::sleep((started.elapsed() / 10).min(MAX_POLL_INTERVAL));
            if progress.is_interrupted() {
                // An error reply means that the job has just ended.
                session.call(&source, &[b"CLUSTER", b"CANCELSLOTMIGRATIONS"], None)?;
            }
            let found =
                exports(session, &source)?.into_iter().find(|export| export.slot_ranges == ranges);
            let Some(export) = found else {
                return Ok(Outcome::Failed("the source no longer lists the job".into()));
            };
            if !export.is_running() {
                return self.outcome(export, progress);
            }
            if export.message != shown && started.elapsed() > Duration::from_secs(1) {
                shown = export.message;
                if !shown.is_empty() {
                    console.note(&format!("*** The migration is waiting: {shown}"));
                }
            }
            if export.state == "failover-granted"
                && cutover.get_or_insert_with(Instant::now).elapsed() > CUTOVER_TIMEOUT
            {
                return Err(self.unclaimed());
            }
        }
    }

    fn outcome(&self, export: Export, progress: &Progress) -> Result<Outcome> {
        let reply = export.message.split_once(" replied: ").map(|(_, reply)| reply);
        match (&*export.state, reply.and_then(|reply| reply.split(' ').next())) {
            ("success", _) => Ok(Outcome::Moved),
            ("cancelled", _) => {
                progress.check_interrupted()?;
                Err(Error::finding(
                    "[ERR] CLUSTER CANCELSLOTMIGRATIONS has cancelled the migration.",
                ))
            }
            (_, Some("BUSYKEY")) => Err(Error::Finding(format!(
                "[ERR] Node {} has keys in slots {}, which it does not own, probably from an old \
                 file. Use --cluster-replace to delete them, or fix \
                 --cluster-search-multiple-owners to move them to the owner.",
                self.to,
                self.slots.plain()
            ))),
            // MIGRATE uses the tool's credentials.
            (_, Some("NOAUTH" | "WRONGPASS" | "NOPERM")) => {
                Ok(Outcome::Unsupported(export.message))
            }
            (_, Some("OOM")) => Err(Error::Finding(format!(
                "[ERR] Node {} has no room for slots {}, and has evicted nothing. Raise its \
                 maxmemory, or use --cluster-key-by-key to let it evict keys.",
                self.to,
                self.slots.plain()
            ))),
            _ => Ok(Outcome::Failed(export.message)),
        }
    }

    fn unclaimed(&self) -> Error {
        Error::Finding(format!(
            "[ERR] Node {} has not claimed slots {}, which are not served meanwhile. The migration \
             completes when that node or a successor is available. If its shard is lost, remove \
             its nodes with CLUSTER FORGET: {} then takes the slots back.",
            self.to,
            self.slots.plain(),
            self.from
        ))
    }
}
