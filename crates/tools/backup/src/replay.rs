//! Writes a backup's snapshots to a target, and turns the log's commands into steps for one that
//! has other shards.

use super::archive::Archive;
use super::command;
use super::manifest::{Manifest, Shard};
use super::progress::Progress;
use super::segment::{Entry, Position};
use super::snapshot::{self, Record, Value};
use super::{Error, Result, clock};
use object_storage::SpillBuffer;
use planner::Slots;
use survey::units;
use transfer::discard::Proof;
use transfer::target::Target;
use wire::command::search::DEFINITIONS_SLOT;
use wire::command::{CommandId, Group, key_positions, uses};
use wire::slot::{SLOTS, slot};

/// Begins the keys in which a mirror or a restore records its progress. They are never copied.
pub(super) const MIRROR_PREFIX: &str = "holdfast-mirror:";

/// What a command of the log does to the target.
pub(super) enum Step<'s> {
    /// A command whose keys are all on the owner of `key`.
    Write { key: &'s [u8], raw: &'s [u8] },
    /// Deletes the keys of these slots in one database, or in all.
    Flush { slots: Slots, database: Option<u32> },
    /// SWAPDB, on a target that is not a cluster.
    Swap,
    /// A FUNCTION subcommand for all primaries, which may be repeated.
    Function(Vec<&'s [u8]>),
    /// A change of the search indexes, which may be repeated.
    Index,
}

pub(super) struct Replay<'r> {
    /// For each slot, the first command that the target lacks.
    pub(super) next: Vec<Position>,
    /// For each slot, the first command that is not wanted. Empty if all are.
    pub(super) end: Vec<Position>,
    /// `--match`.
    pub(super) pattern: Option<&'r [u8]>,
    pub(super) is_cluster: bool,
}

/// The position of each slot's snapshot.
fn positions(manifest: &Manifest) -> Vec<Position> {
    let mut all = vec![Position::default(); SLOTS];
    for shard in &manifest.shards {
        shard.slots.iter().for_each(|slot| all[usize::from(slot)] = shard.position);
    }
    all
}

impl<'r> Replay<'r> {
    /// For a target that has the backup's snapshots.
    pub(super) fn after(manifest: &Manifest, pattern: Option<&'r [u8]>, is_cluster: bool) -> Self {
        Replay { next: positions(manifest), end: Vec::new(), pattern, is_cluster }
    }

    /// Leads from the snapshots of one backup to exactly those of a later one.
    pub(super) fn between(first: &Manifest, last: &Manifest) -> Self {
        Replay { end: positions(last), ..Replay::after(first, None, false) }
    }

    pub(super) fn is_wanted(&self, key: &[u8]) -> bool {
        self.pattern.is_none_or(|pattern| wire::glob::matches(pattern, key))
            && !key.starts_with(MIRROR_PREFIX.as_bytes())
    }

    fn lacks(&self, slot: u16, entry: &Entry<'_>) -> bool {
        self.next[usize::from(slot)] <= entry.position
            && self.end.get(usize::from(slot)).is_none_or(|end| entry.position < *end)
    }

    /// Fails if the command cannot be replayed on this target.
    pub(super) fn steps(
        &self,
        entry: &Entry<'_>,
        mut take: impl FnMut(Step<'_>) -> Result<()>,
    ) -> Result<()> {
        let words = entry.words;
        let spec = command::identify(words).ok_or_else(|| refusal(entry, "is unknown"))?;
        let keys = key_positions(spec, words);
        let Some(first) = keys.first().map(|key| words[key.index]) else {
            return self.keyless_step(spec.id, entry)?.map_or(Ok(()), take);
        };
        let mut written = keys.iter().filter(|key| key.uses & uses::RO == 0);
        if !written.any(|key| {
            self.is_wanted(words[key.index]) && self.lacks(slot(words[key.index]), entry)
        }) {
            return Ok(());
        }
        let fits = |key| self.is_wanted(key) && (!self.is_cluster || slot(key) == slot(first));
        // SORT reads keys that its arguments do not name.
        let is_pattern = |word: &&[u8]| spec.id == CommandId::Sort && word.contains(&b'*');
        let has_hidden_keys =
            (self.is_cluster || self.pattern.is_some()) && words.iter().any(is_pattern);
        if !has_hidden_keys && (keys.len() == 1 || keys.iter().all(|key| fits(words[key.index]))) {
            let converted = with_absolute_expiry(spec.id, entry);
            return take(Step::Write {
                key: first,
                raw: converted.as_deref().unwrap_or(entry.raw),
            });
        }
        for index in keys.iter().map(|key| key.index) {
            let part = split(spec.id, words, index).ok_or_else(|| {
                refusal(entry, "has keys in several slots, or keys that are not restored")
            })?;
            if self.is_wanted(words[index]) && self.lacks(slot(words[index]), entry) {
                let mut raw = SpillBuffer::default();
                command::put(&part, &mut raw);
                take(Step::Write { key: words[index], raw: &raw })?;
            }
        }
        Ok(())
    }

    fn keyless_step<'e>(&self, id: CommandId, entry: &Entry<'e>) -> Result<Option<Step<'e>>> {
        let slots: Slots = entry.slots.iter().filter(|slot| self.lacks(*slot, entry)).collect();
        let words = entry.words;
        let replace: &[u8] = b"REPLACE";
        Ok(Some(match id {
            _ if slots.is_empty() => return Ok(None),
            CommandId::Flushall => Step::Flush { slots, database: None },
            CommandId::Flushdb => Step::Flush { slots, database: Some(entry.database) },
            CommandId::Swapdb if !self.is_cluster && self.pattern.is_none() => Step::Swap,
            CommandId::Swapdb => return Err(refusal(entry, "needs all keys on one server")),
            _ if self.pattern.is_some() => return Ok(None),
            CommandId::FunctionLoad => {
                Step::Function(vec![words[0], words[1], replace, words[words.len() - 1]])
            }
            CommandId::FunctionRestore
                if words.get(3).is_none_or(|word| word.eq_ignore_ascii_case(b"append")) =>
            {
                Step::Function(words.iter().copied().take(3).chain([replace]).collect())
            }
            CommandId::FunctionRestore | CommandId::FunctionDelete | CommandId::FunctionFlush => {
                Step::Function(words.to_vec())
            }
            _ if wire::command::get(id).group != Group::Search => {
                return Err(refusal(entry, "is unknown"));
            }
            // The other shards of a cluster only follow the one that owns the definitions.
            _ if !slots.contains(DEFINITIONS_SLOT) => return Ok(None),
            _ => Step::Index,
        }))
    }

    /// Takes a step without a transaction.
    pub(super) fn apply(
        &self,
        target: &mut Target,
        entry: &Entry<'_>,
        step: Step<'_>,
    ) -> Result<()> {
        let applied = match step {
            Step::Write { key, raw } => target.write(entry.database, key, raw, 1),
            Step::Swap | Step::Index => target.write(0, b"", entry.raw, 1),
            Step::Flush { slots, database } => {
                // These keys were written from the backup, and the source has deleted them too.
                let is_doomed = |key: &[u8]| slots.contains(slot(key)) && self.is_wanted(key);
                target.delete_all(database, is_doomed, &Proof::scratch())
            }
            Step::Function(words) => target.function(&words),
        };
        applied.map_err(Error::Server)
    }

    /// Writes the keys, function libraries and search indexes of a snapshot. Returns how many of
    /// those keys have expired. `is_missing` is asked before each key whether the target needs it.
    pub(super) fn load(
        &self,
        (archive, shard): (&Archive, &Shard),
        target: &mut Target,
        progress: &Progress,
        mut is_missing: impl FnMut(&mut Target, &[u8]) -> Result<bool>,
    ) -> Result<u64> {
        let (now, mut expired) = (clock::system(), 0);
        snapshot::read(archive, shard, progress, |record| {
            let written = match record {
                Record::Key(read, value) if self.is_wanted(read.key) => {
                    let (key, expiry) = ((read.db, read.key), read.expires);
                    expired += u64::from(expiry.is_some_and(|time| time < now));
                    match value {
                        _ if !is_missing(target, read.key)? => Ok(()),
                        Value::Decoded(value) => target.set(key, value, expiry, self.is_cluster),
                        Value::Payload(payload) => target.set_payload(key, payload, expiry),
                    }
                }
                Record::Function(text) if self.pattern.is_none() => target.load_library(text),
                Record::Index(command)
                    if self.pattern.is_none() && shard.slots.contains(DEFINITIONS_SLOT) =>
                {
                    target.write(0, b"", command, 1)
                }
                _ => Ok(()),
            };
            written.map_err(Error::Server)
        })?;
        target.flush().map(|()| expired).map_err(Error::Server)
    }
}

/// The highest database that a command uses.
pub(super) fn highest_database(entry: &Entry<'_>) -> u32 {
    databases(entry).fold(0, u32::max)
}

/// The selected database of a command, and those that its arguments name.
pub(super) fn databases(entry: &Entry<'_>) -> impl Iterator<Item = u32> {
    let words = entry.words;
    let is = |index: usize, name: &str| words[index].eq_ignore_ascii_case(name.as_bytes());
    let indexes = match words.len() {
        3 if is(0, "move") => 2..3,
        3 if is(0, "swapdb") => 1..3,
        len @ 5.. if is(0, "copy") => 4..len,
        _ => 0..0,
    };
    indexes.filter_map(move |index| command::number(words, index)).chain([entry.database])
}

fn refusal(entry: &Entry<'_>, why: &str) -> Error {
    Error::Refused(format!(
        "the {} of {} {why}, so it cannot be replayed on this target. Use a single server or \
         replica set as the target, with all keys",
        command::name(entry.words),
        units::exact_date(entry.time)
    ))
}

/// Servers before Redis 7 replicate a TTL, which counts from the time of the command.
fn with_absolute_expiry(id: CommandId, entry: &Entry<'_>) -> Option<SpillBuffer> {
    let words = entry.words;
    let is = |index: usize, name: &str| words[index].eq_ignore_ascii_case(name.as_bytes());
    let (index, unit) = match id {
        CommandId::Expire | CommandId::Setex => (2, 1000),
        CommandId::Pexpire | CommandId::Psetex => (2, 1),
        CommandId::Set => (3..words.len())
            .find(|index| is(*index, "ex") || is(*index, "px"))
            .map(|index| (index + 1, if is(index, "ex") { 1000 } else { 1 }))?,
        CommandId::Restore if !is(2, "0") && !(4..words.len()).any(|index| is(index, "absttl")) => {
            (2, 1)
        }
        _ => return None,
    };
    let ttl = command::number::<i64>(words, index)?.saturating_mul(unit);
    // The times in a mirror's log may be ahead of the system's.
    let written = entry.time.saturating_sub(clock::ahead());
    let time = ttl.saturating_add_unsigned(written).max(1).to_string();
    let (mut new, mut raw) = (words.to_vec(), SpillBuffer::default());
    new[index] = time.as_bytes();
    match id {
        CommandId::Set => new[index - 1] = b"PXAT",
        CommandId::Restore => new.push(b"ABSTTL"),
        CommandId::Expire | CommandId::Pexpire => new[0] = b"PEXPIREAT",
        _ => new = vec![b"SET", new[1], new.get(3)?, b"PXAT", new[2]],
    }
    command::put(&new, &mut raw);
    Some(raw)
}

/// The part of a command that concerns the key at `index`. It has been replicated, so any
/// condition has held.
fn split<'w>(id: CommandId, words: &[&'w [u8]], index: usize) -> Option<Vec<&'w [u8]>> {
    let set = || Some(vec![&b"SET"[..], words[index], words.get(index + 1)?]);
    match id {
        CommandId::Del | CommandId::Unlink => Some(vec![words[0], words[index]]),
        CommandId::Mset | CommandId::Msetnx => set(),
        CommandId::JsonMset => Some([&[&b"JSON.SET"[..]], words.get(index..index + 3)?].concat()),
        CommandId::Msetex => {
            let options = words.get(2 + 2 * usize::from(command::number::<u16>(words, 1)?)..)?;
            let is_condition =
                |word: &[u8]| word.eq_ignore_ascii_case(b"nx") || word.eq_ignore_ascii_case(b"xx");
            Some(
                set()?
                    .into_iter()
                    .chain(options.iter().copied().filter(|word| !is_condition(word)))
                    .collect(),
            )
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The commands that a target gets for `line`.
    fn replay(line: &str, pattern: Option<&str>, is_cluster: bool) -> Option<String> {
        let (words, mut raw) =
            (line.split(' ').map(str::as_bytes).collect::<Vec<_>>(), SpillBuffer::default());
        command::put(&words, &mut raw);
        let (position, slots) = (Position::default(), Slots::all());
        let entry =
            Entry { position, time: 5, database: 0, slots: &slots, words: &words, raw: &raw };
        let (next, pattern) = (vec![position; SLOTS], pattern.map(str::as_bytes));
        let replay = Replay { next, end: Vec::new(), pattern, is_cluster };
        let mut lines = Vec::new();
        let taken = replay.steps(&entry, |step| {
            let mut words = Vec::new();
            match step {
                Step::Write { raw, .. } => drop(command::parse(raw, &mut words)),
                Step::Function(all) => words = all,
                Step::Index => words.push(b"index"),
                Step::Flush { .. } | Step::Swap => words.push(b"other"),
            }
            lines.push(words.join(&b' ').escape_ascii().to_string());
            Ok(())
        });
        taken.ok().map(|()| lines.join(";"))
    }

    #[test]
    fn a_command_is_split_or_refused_if_its_keys_are_apart() {
        for (line, pattern, is_cluster, expected) in [
            ("RENAME a b", None, false, Some("RENAME a b")),
            ("RENAME {a}1 {a}2", None, true, Some("RENAME {a}1 {a}2")),
            ("RENAME a b", None, true, None),
            ("RENAME a b", Some("a"), false, None),
            ("RENAME a b", Some("c"), false, Some("")),
            ("SUNIONSTORE a b", Some("b"), false, Some("")),
            ("SORT {a}1 BY w* STORE {a}2", None, true, None),
            ("MSETNX a 1 b 2", None, true, Some("SET a 1;SET b 2")),
            ("MSETEX 2 a 1 b 2 NX PXAT 9", None, true, Some("SET a 1 PXAT 9;SET b 2 PXAT 9")),
            ("DEL a b holdfast-mirror:1", Some("[bh]*"), false, Some("DEL b")),
            ("SET a px NX EX 2", None, false, Some("SET a px NX PXAT 2005")),
            ("PSETEX a 2 v", None, false, Some("SET a v PXAT 7")),
            ("EXPIRE a 2", None, false, Some("PEXPIREAT a 2005")),
            ("RESTORE a 2 v REPLACE", None, false, Some("RESTORE a 7 v REPLACE ABSTTL")),
            ("RESTORE a 0 v", None, false, Some("RESTORE a 0 v")),
            ("MOVE a 1", None, true, Some("MOVE a 1")),
            ("SWAPDB 0 1", None, true, None),
            ("FUNCTION LOAD code", None, true, Some("FUNCTION LOAD REPLACE code")),
            ("FUNCTION FLUSH", Some("a"), true, Some("")),
            ("JSON.MSET a $ 1 b $ 2", None, true, Some("JSON.SET a $ 1;JSON.SET b $ 2")),
            ("FT._DROPINDEXIFX books", None, false, Some("index")),
            ("FT._DROPINDEXIFX books", None, true, Some("index")),
            ("FT._DROPINDEXIFX books", Some("*"), true, Some("")),
        ] {
            assert_eq!(replay(line, pattern, is_cluster).as_deref(), expected, "{line}");
        }
    }
}
