//! The event history of a server or Sentinel: starts, role changes and failovers.
//!
//! The history is served from memory. Its file only carries it across restarts, so nothing waits
//! for the file, and no file error has any effect other than a warning.

mod entry;
mod file;
#[cfg(test)]
mod tests;

pub use entry::Entry;

use file::HistoryFile;
use machine::{FileError, FileId, FileOp, FileOutput, Instant, Out, Ticket};
use std::collections::BTreeMap;
use wire::number::parse_i64;
use wire::reply::Reply;

/// The most events that are kept.
const CAPACITY: usize = 128;

/// Submits a file operation so that its completion reaches [`EventLog::file_done`].
type Submit = fn(FileOp, &mut Out) -> Ticket;

/// The name of the history file of the process on this port.
pub fn file_name(port: u16) -> String {
    format!("events-{port}.log")
}

/// The event history.
#[derive(Debug, Default)]
pub struct EventLog {
    /// Oldest first.
    entries: Vec<Entry>,
    /// The entries that have not been passed to the file yet.
    unsaved: Vec<Entry>,
    file: Option<HistoryFile>,
}

impl EventLog {
    /// Starts to read the history of earlier processes. Without this call it is kept in memory.
    pub fn open(&mut self, path: String, id: FileId, submit: Submit, out: &mut Out) {
        self.file = Some(HistoryFile::open(path, id, submit, out));
    }

    /// Adds an event. It reaches the file with the next [`EventLog::save`].
    pub fn record(&mut self, entry: Entry) {
        push(&mut self.unsaved, entry.clone());
        push(&mut self.entries, entry);
    }

    /// Writes new events to the file, and replaces the file if that is due. Call it periodically.
    pub fn save(&mut self, now: Instant, out: &mut Out) {
        if let Some(file) = self.file.as_mut().filter(|file| file.is_loaded()) {
            file.save(&self.entries, &std::mem::take(&mut self.unsaved), now, out);
        }
    }

    /// Moves the file at the next [`EventLog::save`], if this is not its path.
    pub fn set_path(&mut self, path: String) {
        if let Some(file) = &mut self.file {
            file.set_path(path);
        }
    }

    /// Handles the completion of a file operation. Another owner's is ignored.
    pub fn file_done(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        now: Instant,
        out: &mut Out,
    ) {
        let file = self.file.as_mut();
        if let Some(earlier) = file.and_then(|file| file.step(ticket, result, now, out)) {
            for entry in earlier.into_iter().chain(std::mem::take(&mut self.entries)) {
                push(&mut self.entries, entry);
            }
        }
    }

    /// EVENTLOG GET. `words` are the arguments after the subcommand.
    pub fn get(&self, words: &[&[u8]], reply: &mut Reply<'_>) {
        let count = match words {
            [] => CAPACITY,
            [word] => match parse_i64(word) {
                Some(-1) => CAPACITY,
                Some(count @ 0..) => count as usize,
                _ => return reply.error("ERR count should be greater than or equal to -1"),
            },
            _ => return reply.error("ERR syntax error"),
        };
        reply.array(count.min(self.entries.len()));
        self.entries.iter().rev().take(count).for_each(|entry| entry.reply(reply));
    }
}

/// Appends an entry. A full history drops the oldest entry of its most frequent event, so that a
/// restart loop or a series of failed elections does not displace the last failovers.
fn push(entries: &mut Vec<Entry>, entry: Entry) {
    entries.push(entry);
    if entries.len() <= CAPACITY {
        return;
    }
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for entry in entries.iter() {
        *counts.entry(entry.event()).or_default() += 1;
    }
    let most = counts.values().max();
    let oldest = entries.iter().position(|entry| counts.get(entry.event()) == most);
    entries.remove(oldest.unwrap_or(0));
}
