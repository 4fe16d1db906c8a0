//! Atomic slot migration: an operator who starts jobs, sometimes cancels them, and never follows
//! them up.

use crate::counter_client::{TAGS, slot_of};
use crate::deployment::{Deployment, Outcome};
use machine::Span;
use sim::SimRng;
use sim::local_client::show;
use wire::value::Value;

/// The longest time between two commands.
pub(crate) const REST: Span = Span::millis(250);
/// The time limit for the last jobs, and for the end of their markers.
const BOUND: Span = Span::secs(90);
/// Each slot with counters also has this many strings, and a set with this many members. They never
/// change, and make the copy take several steps.
const STRINGS: usize = 40;
const MEMBERS: usize = 150;

/// How slots are migrated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Method {
    KeyByKey,
    Atomic,
    /// Two operators use one method each.
    Both,
}

/// Chooses the next command and its server.
pub(crate) fn next_command(d: &Deployment, rng: &mut SimRng) -> Option<(usize, String)> {
    let is_movable = |slot: &u16| !d.shards().contains(slot);
    let first = Some(slot_of(rng.below(TAGS))).filter(is_movable)?;
    let source = d.writer(first)?;
    if rng.one_in(10) {
        return Some((source, "CLUSTER CANCELSLOTMIGRATIONS".into()));
    }
    let other = d.servers[rng.below(d.servers.len())].view.borrow();
    let target = other.primary().or(other.id())?;
    let view = d.view(source);
    let slots = (0..TAGS).map(slot_of).filter(is_movable);
    let slots = slots.filter(|slot| *slot == first || view.owns(*slot) && rng.one_in(3));
    let ranges: String = slots.map(|slot| format!(" {slot} {slot}")).collect();
    Some((source, format!("CLUSTER MIGRATESLOTS SLOTSRANGE{ranges} NODE {target}")))
}

fn string_keys(tag: usize) -> impl Iterator<Item = String> {
    (0..STRINGS).map(move |number| format!("s{number}:{{t{tag}}}"))
}

impl Deployment {
    /// Writes the keys that never change.
    pub(crate) fn write_constant_keys(&mut self) -> Outcome<()> {
        for tag in 0..TAGS {
            let primary = self.writer(slot_of(tag)).ok_or("a slot has no writer")?;
            let pairs: String = string_keys(tag).map(|key| format!(" {key} {key:x<500}")).collect();
            self.expect_ok(primary, &format!("MSET{pairs}"))?;
            let members: String = (0..MEMBERS).map(|number| format!(" m{number}")).collect();
            self.expect_reply(primary, &format!("SADD set:{{t{tag}}}{members}"))?;
        }
        self.run(Span::secs(1))
    }

    /// Waits until no node has a job or a marker. Returns the number of successful exports that the
    /// nodes still list.
    pub(crate) fn await_slot_jobs(&mut self) -> Outcome<u64> {
        let is_idle =
            |d: &Deployment| d.servers.iter().all(|server| !server.view.borrow().has_slot_jobs);
        self.wait("all atomic migrations have ended", BOUND, is_idle)?;
        // The reply to a fault's last command may still be on its way.
        self.run(Span::secs(1))?;
        let mut succeeded = 0;
        for server in 0..self.servers.len() {
            let Value::Array(jobs) = self.expect_reply(server, "CLUSTER GETSLOTMIGRATIONS")? else {
                return Err(format!("server {server} does not list its jobs"));
            };
            for job in &jobs {
                let Value::Array(fields) = job else { continue };
                match (&*show(&fields[3]), &*show(&fields[17])) {
                    ("EXPORT", "success") => succeeded += 1,
                    (_, "success" | "failed" | "cancelled") => {}
                    (_, state) => return Err(format!("a job of server {server} is still {state}")),
                }
            }
        }
        Ok(succeeded)
    }

    /// Checks that only the owner's shard has keys in a slot and, if `is_complete`, that it has all
    /// constant keys. Otherwise a server may have restarted from a file with keys that it has since
    /// migrated, which it keeps because they may be the last copy.
    pub(crate) fn check_constant_keys(&mut self, is_complete: bool) -> Outcome<()> {
        if !is_complete && self.servers.iter().any(|server| server.view.borrow().starts > 1) {
            return Ok(());
        }
        for tag in 0..TAGS {
            let slot = slot_of(tag);
            let primary = self.expect_writer(slot)?;
            let shard = [self.replicas(primary), vec![primary]].concat();
            let keys: String = string_keys(tag).map(|key| format!(" {key}")).collect();
            for server in 0..self.servers.len() {
                if !shard.contains(&server) {
                    self.expect_count(server, &format!("CLUSTER COUNTKEYSINSLOT {slot}"), 0)?;
                } else if is_complete {
                    self.expect_count(server, &format!("EXISTS{keys}"), STRINGS)?;
                    self.expect_count(server, &format!("SCARD set:{{t{tag}}}"), MEMBERS)?;
                }
            }
        }
        Ok(())
    }

    fn expect_count(&mut self, server: usize, words: &str, expected: usize) -> Outcome<()> {
        match show(&self.expect_reply(server, words)?) {
            found if found == expected.to_string() => Ok(()),
            found => Err(format!("{words:.40} at {server} is {found}, not {expected}")),
        }
    }
}
