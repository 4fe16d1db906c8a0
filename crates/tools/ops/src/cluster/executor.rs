//! Executes a plan's steps against the nodes, and shows progress.

use super::SERVING_TIMEOUT;
use super::arguments::Options;
use super::console::Console;
use super::session::{Session, refused};
use crate::cluster::error::{Error, Result};
use client::{Code, ErrorReply, retry};
use planner::{Address, KeyConflict, Slots, Step, text};
use std::slice;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use transfer::discard::Proof;
use wire::value::Value;

/// How many rounds may move no key before the slot's migration is aborted.
const MAX_IDLE_ROUNDS: u32 = 1000;

/// Executes steps.
pub(super) struct Executor<'a> {
    pub(super) session: &'a mut Session,
    pub(super) console: &'a Console,
    pub(super) options: &'a Options,
    /// The number of keys migrated.
    pub(super) keys: u64,
    /// Print a dot for each migrated key.
    pub(super) dots: bool,
    /// Keys left on a node that does not serve them, because the owner has a different value.
    pub(super) left: &'a mut Vec<String>,
}

impl Executor<'_> {
    /// Runs the steps, stopping at the first failure.
    pub(super) fn run(&mut self, steps: &[Step]) -> Result<()> {
        steps.iter().try_for_each(|step| self.step(step))
    }

    /// Records that keys have been migrated.
    pub(super) fn count_keys(&mut self, count: usize) {
        self.keys += count as u64;
        if self.dots {
            self.console.part(&".".repeat(count));
        }
    }

    fn step(&mut self, step: &Step) -> Result<()> {
        match step {
            Step::Print(line) => self.console.line(line),
            Step::Command(node, words) | Step::Try(node, words) => {
                let words: Vec<&str> = words.iter().map(String::as_str).collect();
                match self.session.query_text(node, &words) {
                    // The command may be unnecessary, or the node gone; other nodes get it too.
                    Err(_) if matches!(step, Step::Try(..)) => {}
                    // The node never knew the one that it is to forget.
                    Err(error) if words[1] == "FORGET" && error.is(Code::UnknownNode) => {}
                    result => drop(result?),
                }
            }
            Step::Transaction(node, commands) => self.session.transaction(node, commands)?,
            Step::Pipeline { node, commands, must } => {
                let result = self.session.all(node, commands);
                if *must {
                    result?;
                }
            }
            Step::MoveKeys { slot, from, to, twice: KeyConflict::Target }
                if !self.options.transfer.replace =>
            {
                self.in_databases(from, |executor| executor.move_stray_keys(*slot, from, to))?;
            }
            Step::MoveKeys { slot, from, to, twice } => {
                self.in_databases(from, |executor| executor.move_keys(*slot, from, to, *twice))?;
            }
        }
        Ok(())
    }

    fn move_keys(
        &mut self,
        slot: u16,
        from: &Address,
        to: &Address,
        twice: KeyConflict,
    ) -> Result<()> {
        let pipeline = self.options.transfer.pipeline.to_string();
        let mut idle = 0;
        loop {
            let keys = self.keys_in_slot(from, slot, &pipeline)?;
            if keys.is_empty() {
                return Ok(());
            }
            // A node that has just joined does not serve for a moment.
            let attempt = || self.migrate(&keys, from, to, twice);
            if retry(SERVING_TIMEOUT, attempt, |error| error.is(Code::ClusterDown))? {
                self.count_keys(keys.len());
                idle = 0;
                continue;
            }
            // The keys expired or were deleted between the two commands.
            idle += 1;
            if idle > MAX_IDLE_ROUNDS {
                let at = text(from);
                return Err(format!("slot {slot} of {at} has keys that cannot be moved").into());
            }
        }
    }

    /// Migrates unserved keys to the slot's owner. A key that the owner has with a different value
    /// stays where it is, and is reported at the end.
    fn move_stray_keys(&mut self, slot: u16, from: &Address, to: &Address) -> Result<()> {
        let count =
            self.session.query_text(from, &["CLUSTER", "COUNTKEYSINSLOT", &slot.to_string()])?;
        let keys = self.keys_in_slot(from, slot, &count)?;
        for some in keys.chunks(self.options.transfer.pipeline) {
            match self.migrate_once(some, from, to, None) {
                Err(error) if error.is(Code::BusyKey) => {
                    self.delete_equal_copies(some, from, to)?
                }
                result => drop(result?),
            }
            self.count_keys(some.len());
        }
        Ok(())
    }

    /// Runs `work` in each database in which a node has keys.
    fn in_databases(
        &mut self,
        node: &Address,
        work: impl Fn(&mut Self) -> Result<()>,
    ) -> Result<()> {
        for database in self.session.databases(node)? {
            self.session.database = database;
            let result = work(self);
            self.session.database = 0;
            result?;
        }
        Ok(())
    }

    fn keys_in_slot(&mut self, node: &Address, slot: u16, count: &str) -> Result<Vec<Vec<u8>>> {
        let slot = slot.to_string();
        let words = ["CLUSTER", "GETKEYSINSLOT", &slot, count];
        let reply = self.session.call(node, &words.map(str::as_bytes), None)?;
        let Value::Array(items) = reply else { return Err(refused(node, &reply)) };
        let key = |item| match item {
            Value::Bulk(key) => Ok(key),
            other => Err(refused(node, &other)),
        };
        items.into_iter().map(key).collect()
    }

    /// Deletes the source's copy of each key whose value equals the owner's.
    fn delete_equal_copies(
        &mut self,
        keys: &[Vec<u8>],
        from: &Address,
        to: &Address,
    ) -> Result<()> {
        for key in keys {
            match self.compare(key, from, to)? {
                Comparison::NotOnSource => {}
                // The owner's copy has gone since, or MIGRATE has failed for another reason.
                Comparison::OnlyOnSource => {
                    self.migrate_once(slice::from_ref(key), from, to, None)?;
                }
                Comparison::Equal(proof) => self.delete(from, key, &proof)?,
                Comparison::Different => {
                    self.left.push(format!("{} at {}", key_name(key), text(from)));
                }
            }
        }
        Ok(())
    }

    fn delete(&mut self, node: &Address, key: &[u8], _proof: &Proof) -> Result<()> {
        self.session.query_text(node, &["ASKING"])?;
        match self.session.call(node, &[b"DEL", key], None)? {
            Value::Integer(_) => Ok(()),
            other => Err(refused(node, &other)),
        }
    }

    /// Migrates keys, and returns whether any existed. Keys already on the target are left from an
    /// interrupted migration. They are replaced if the source wins, if the values are equal, or
    /// with `--cluster-replace`.
    fn migrate(
        &mut self,
        keys: &[Vec<u8>],
        from: &Address,
        to: &Address,
        twice: KeyConflict,
    ) -> Result<bool> {
        let requested = Proof::requested(self.options.transfer.replace);
        match self.migrate_once(keys, from, to, requested.as_ref()) {
            Err(error) if error.is(Code::BusyKey) => {}
            result => return result,
        }
        self.console.line("\n*** Target key exists");
        self.console.line("*** Checking key values on both nodes...");
        let (mut different, mut proof) = (Vec::new(), None);
        for key in keys {
            match self.compare(key, from, to)? {
                Comparison::NotOnSource | Comparison::OnlyOnSource => {}
                Comparison::Equal(equal) => proof = Some(equal),
                Comparison::Different => different.push(key.clone()),
            }
        }
        if !different.is_empty() {
            let found = conflicts(&different, from, to);
            if twice != KeyConflict::Source {
                return Err(Error::Finding(format!(
                    "{found}Please fix the above key(s) manually and try again or relaunch the \
                     command \nwith --cluster-replace option to force key overriding."
                )));
            }
            self.console.line(format!(
                "{found}[WARNING] The source's values, which clients were served, replace the \
                 target's."
            ));
            proof = Some(Proof::superseded());
        }
        self.console.line("*** Replacing target keys...");
        self.migrate_once(keys, from, to, proof.as_ref())
    }

    /// Sends one MIGRATE, with REPLACE if there is a proof for the target's keys. Returns whether
    /// the source had any of the keys.
    fn migrate_once(
        &mut self,
        keys: &[Vec<u8>],
        from: &Address,
        to: &Address,
        replace: Option<&Proof>,
    ) -> Result<bool> {
        let to = self.session.announced(to);
        let transfer = &self.options.transfer;
        let (port, timeout) = (to.1.to_string(), transfer.timeout_ms.to_string());
        let db = self.session.database.to_string();
        let mut words: Vec<&[u8]> = vec![
            b"MIGRATE",
            to.0.as_bytes(),
            port.as_bytes(),
            b"",
            db.as_bytes(),
            timeout.as_bytes(),
        ];
        if replace.is_some() {
            words.push(b"REPLACE");
        }
        words.extend(self.options.access.for_migrate());
        words.push(b"KEYS");
        words.extend(keys.iter().map(Vec::as_slice));
        match self.session.call(from, &words, Some(transfer.reply_timeout()))? {
            Value::Simple(text) => Ok(text != b"NOKEY"),
            other => Err(refused(from, &other)),
        }
    }

    fn compare(&mut self, key: &[u8], from: &Address, to: &Address) -> Result<Comparison> {
        let Some(source) = self.dump(from, key)? else { return Ok(Comparison::NotOnSource) };
        let Some(target) = self.dump(to, key)? else { return Ok(Comparison::OnlyOnSource) };
        Ok(Proof::identical(&source, &target).map_or(Comparison::Different, Comparison::Equal))
    }

    /// The serialized value of a key, if the node has that key.
    fn dump(&mut self, node: &Address, key: &[u8]) -> Result<Option<Vec<u8>>> {
        // The node may not own the slot.
        self.session.query_text(node, &["ASKING"])?;
        let reply = self.session.call_for_data(node, &[b"DUMP", key], None)?;
        match (ErrorReply::of(&reply), reply) {
            (_, Value::Bulk(value)) => Ok(Some(value)),
            (_, Value::Null) => Ok(None),
            // This key was migrated before another one failed.
            (Some(error), _) if error.code() == Code::Ask => Ok(None),
            (Some(error), _) => Err(Error::Finding(format!("*** Value check failed! {error}"))),
            (None, other) => Err(refused(node, &other)),
        }
    }
}

/// How a key on the source of a migration relates to the target.
enum Comparison {
    NotOnSource,
    OnlyOnSource,
    Equal(Proof),
    Different,
}

/// Lists the keys that have different values at both ends.
fn conflicts(keys: &[Vec<u8>], from: &Address, to: &Address) -> String {
    let mut lines = format!(
        "*** Found {} key(s) in both source node and target node having different values.\n    \
         Source node: {}\n    Target node: {}\n    Keys(s):\n",
        keys.len(),
        text(from),
        text(to)
    );
    lines.extend(keys.iter().map(|key| format!("    - {}\n", key_name(key))));
    lines
}

/// A key as text on one line.
fn key_name(key: &[u8]) -> String {
    let mut name = String::new();
    for character in String::from_utf8_lossy(key).chars() {
        if character.is_control() {
            name.extend(character.escape_default());
        } else {
            name.push(character);
        }
    }
    name
}

/// Returns a flag set by SIGINT or SIGTERM, so that the current batch finishes or is cancelled,
/// and no new one starts. A second signal exits at once.
pub(crate) fn interruption() -> Result<Arc<AtomicBool>> {
    let stop = Arc::new(AtomicBool::new(false));
    for signal in [signal_hook::consts::SIGINT, signal_hook::consts::SIGTERM] {
        signal_hook::flag::register_conditional_default(signal, Arc::clone(&stop))
            .and_then(|_| signal_hook::flag::register(signal, Arc::clone(&stop)))
            .map_err(|error| error.to_string())?;
    }
    Ok(stop)
}

/// The progress of a slot migration.
pub(super) struct Progress {
    stop: Arc<AtomicBool>,
    total: usize,
    pub(super) done: usize,
    began: Instant,
    last_redraw: Option<Instant>,
}

impl Progress {
    pub(super) fn new(console: &Console, total: usize) -> Result<Self> {
        let stop = console
            .observer
            .as_ref()
            .map_or_else(interruption, |observer| Ok(observer.stop_flag()))?;
        if let Some(observer) = &console.observer {
            observer.progress(0, total);
        }
        Ok(Progress { stop, total, done: 0, began: Instant::now(), last_redraw: None })
    }

    /// Sets the number of slots to move, and starts the clock.
    pub(super) fn begin(&mut self, console: &Console, total: usize) {
        (self.total, self.began) = (total, Instant::now());
        if let Some(observer) = &console.observer {
            observer.progress(0, total);
        }
    }

    pub(super) fn is_interrupted(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Fails if the operator has interrupted the migration.
    pub(super) fn check_interrupted(&self) -> Result<()> {
        if !self.is_interrupted() {
            return Ok(());
        }
        Err(Error::Other(format!(
            "*** Interrupted: {} of {} slots were moved, and none is open. {} slots remain to be \
             moved: repeat a rebalance as it is, and a reshard with that number of slots.",
            self.done,
            self.total,
            self.total - self.done
        )))
    }

    /// Adds to an error which slots may be left open, and how to repair them.
    pub(super) fn stopped(&self, error: Error, slots: &Slots) -> Error {
        let (which, were, them) = match slots.len() {
            1 => ("Slot", "was not migrated completely", "it"),
            _ => ("Slots", "were not migrated completely", "them"),
        };
        error.followed_by(format!(
            "\n[ERR] {which} {} {were} and may be open: {} of {} slots are at their new \
             owner. 'fix' completes {them}.",
            slots.plain(),
            self.done,
            self.total
        ))
    }

    /// Adds to an error of an atomic migration how far the tool has come.
    pub(super) fn failed(&self, error: Error) -> Error {
        if self.is_interrupted() {
            return error;
        }
        let (done, total) = (self.done, self.total);
        error.followed_by(format!("\n*** {done} of {total} slots were moved, and none is open."))
    }

    /// Counts migrated slots, and redraws the progress bar on a terminal.
    pub(super) fn step(&mut self, console: &Console, slots: usize, keys: u64) {
        self.done += slots;
        if let Some(observer) = &console.observer {
            return observer.progress(self.done, self.total);
        }
        let now = Instant::now();
        let recent = self.last_redraw.is_some_and(|at| now - at < Duration::from_millis(100));
        if !console.can_draw_progress() || (recent && self.done < self.total) {
            return;
        }
        self.last_redraw = Some(now);
        console.part(&self.bar(keys, now - self.began));
    }

    fn bar(&self, keys: u64, took: Duration) -> String {
        let rate = self.done as f64 / took.as_secs_f64().max(0.001);
        let left = (self.total - self.done.min(self.total)) as f64 / rate.max(0.001);
        let speed = match self.done {
            0 => String::new(),
            _ => format!(", {rate:.0} slots/s, {left:.0} s left"),
        };
        let end = if self.done >= self.total { "\n" } else { "" };
        format!(
            "\r{} {}/{} slots, {keys} keys{speed}  {end}",
            client::table::bar(self.done, self.total),
            self.done,
            self.total
        )
    }
}
