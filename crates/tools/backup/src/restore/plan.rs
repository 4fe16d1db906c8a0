//! Prints what a restore will do.

use super::Restore;
use super::contents::Contents;
use crate::manifest::Manifest;
use crate::primaries::Primaries;
use crate::timeline::Continuation;
use client::table::plural;
use survey::{name, units};

/// A log without a segment for this many milliseconds was not being written.
const MAX_PAUSE: u64 = 15_000;
/// The most FLUSHALL, FLUSHDB and SWAPDB commands that the plan names.
const MAX_EVENTS: usize = 10;

impl Restore<'_> {
    pub(super) fn print_plan(&self, contents: &Contents, primaries: &Primaries) {
        let Manifest { source, shards, .. } = &self.manifest;
        let of = (!source.is_empty()).then(|| format!(" of '{}'", source.escape_debug()));
        let (time, keys) = (self.manifest.time(), plural(self.manifest.keys(), "key"));
        let (date, count) = (units::date(time), plural(shards.len() as u64, "shard"));
        println!("Backup{}: {date}, {keys} in {count}, verified.", of.unwrap_or_default());
        let spread = time - shards.iter().map(|shard| shard.time).min().unwrap_or(time);
        match self.log {
            Continuation::Until(until) if until > contents.log.checked_until + MAX_PAUSE => {
                println!(
                    "The log was interrupted, so the data may be as old as {}.",
                    units::date(contents.log.checked_until)
                )
            }
            Continuation::Until(until) => {
                println!("The log continues it up to {}.", units::exact_date(until));
            }
            Continuation::Missing => {
                println!("Warning: its log is missing, so no later write is restored.");
            }
            Continuation::None if shards.len() > 1 => {
                println!("Its shards were saved within {} of each other.", units::duration(spread));
            }
            Continuation::None => {}
        }
        let addresses: Vec<_> =
            primaries.all.iter().map(|primary| name(&primary.address)).collect();
        let first = if self.continues {
            "continue the interrupted restore, and ".into()
        } else if primaries.is_empty() {
            String::new()
        } else if self.options.pattern.is_some() {
            "delete the target's keys that match, and ".into()
        } else {
            let keys = plural(primaries.keys(), "key");
            format!("delete the target's {keys} and its functions, and ")
        };
        println!("Plan: {first}write {} to {}.", contents.describe(), addresses.join(", "));
        println!("{}", self.options.wanted.describe(&self.manifest));
        for (time, name) in contents.events.iter().rev().take(MAX_EVENTS).rev() {
            let (date, before) = (units::exact_date(*time), units::exact_date(time - 1));
            println!(
                "Warning: the log replays the {name} of {date}. --time '{before}' stops before it."
            );
        }
        if let earlier @ 1.. = contents.events.len().saturating_sub(MAX_EVENTS) {
            println!("It also replays {earlier} earlier ones. See holdfast backup list --events.");
        }
    }
}
