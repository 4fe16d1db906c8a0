//! Establishes, without changing the target, that it can hold a backup's contents.
//!
//! A server checks a user's permissions, and whether it accepts writes, before a command's
//! arguments. So a *probe*, a command with invalid arguments, shows whether the command would run.

use super::Restore;
use super::contents::{Contents, MIN_BULK_LIMIT, Needs, Owners};
use crate::primaries::{Primaries, Primary};
use crate::progress::Progress;
use crate::replay::Step;
use crate::snapshot::{self, Record};
use crate::{Error, Result, memory};
use client::reply::field;
use client::{Code, ErrorReply};
use store::rdb::VERSION;
use survey::units;
use transfer::peer::Peer;
use transfer::target::{Product, Target, sample_payload};
use wire::slot::slot;

/// The default of `proto-max-bulk-len`.
const DEFAULT_BULK_LIMIT: usize = 512 << 20;
/// The largest value of a client that has sent REPLAY.
const REPLAY_BULK_LIMIT: usize = u32::MAX as usize;
/// The RDB versions of Redis since Valkey was forked from it.
const REDIS_VERSIONS: std::ops::Range<u32> = 12..80;
/// The estimate of the memory may be too low by this percentage.
const MEMORY_UNCERTAINTY: u64 = 50;

const FUNCTION_PROBE: [&[u8]; 3] = [b"FUNCTION", b"LOAD", b""];

/// The checks of one primary.
struct Check<'c> {
    restore: &'c Restore<'c>,
    primary: &'c Primary,
    needs: &'c Needs,
    server: Peer,
    /// A key that the user may write. `None` if the primary gets no key.
    key: Option<Vec<u8>>,
    /// What could not be established.
    warnings: Vec<String>,
}

/// Returns warnings about what could not be established.
pub(super) fn check(
    restore: &Restore,
    contents: &Contents,
    target: &Primaries,
) -> Result<Vec<String>> {
    let mut checks = Vec::new();
    for (primary, needs) in target.all.iter().zip(&contents.needs) {
        let server = Peer::open(&primary.endpoint, restore.connector).map_err(Error::Server)?;
        let mut check = Check { restore, primary, needs, server, key: None, warnings: Vec::new() };
        check.choose_unused_key()?;
        checks.push(check);
    }
    if checks.iter().any(|check| check.key.is_none()) {
        check_each_key(restore, &Owners::new(target), &mut checks)?;
    }
    let mut warnings = Vec::new();
    for mut check in checks {
        check.database(contents.highest_database)?;
        check.commands(contents)?;
        check.versions()?;
        check.value_size()?;
        check.memory()?;
        check.log_commands()?;
        warnings.append(&mut check.warnings);
    }
    Ok(warnings)
}

/// Whether the target takes every value and function that this program can read, so that the
/// snapshots need not be decoded for the checks.
pub(super) fn accepts_anything(restore: &Restore, target: &Primaries) -> Result<bool> {
    for primary in &target.all {
        let info = &primary.reading.info;
        let is_same_release = info.product() == ("Holdfast", env!("CARGO_PKG_VERSION"));
        // A cluster takes no search index, and the snapshots of a cluster have none.
        let may_reject_index = restore.replay.is_cluster && restore.manifest.shards.len() == 1;
        if !restore.replays || !is_same_release || may_reject_index || memory::limit(info).is_some()
        {
            return Ok(false);
        }
        let mut server = Peer::open(&primary.endpoint, restore.connector).map_err(Error::Server)?;
        for words in [&restore_probe(b"holdfast-probe")[..], &FUNCTION_PROBE] {
            let code = error_of(&mut server, words)?.map(|reply| reply.code());
            if matches!(code, Some(Code::NoPerm | Code::UnknownCommand)) {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

const INDEX_IN_MANUAL_CLUSTER: &str = "the backup has a search index, and a manual cluster cannot \
    have one. Restore into a deployment, or restore only the keys with --match '*'";

/// Fails unless FLUSHALL and FUNCTION FLUSH would run on all primaries.
pub(super) fn check_flush(restore: &Restore, target: &Primaries) -> Result<()> {
    for primary in &target.all {
        let mut server = Peer::open(&primary.endpoint, restore.connector).map_err(Error::Server)?;
        probe(&mut server, &[b"FLUSHALL", b"INVALID"])?;
        if supports_functions(primary) {
            probe(&mut server, &[b"FUNCTION", b"FLUSH", b"INVALID"])?;
        }
    }
    Ok(())
}

/// Whether it is as recent as Redis 7.0, which also introduced [`VERSION`].
fn supports_functions(primary: &Primary) -> bool {
    primary.reading.info.field("number_of_libraries").is_some()
}

/// For a user that may write only some keys.
fn check_each_key(restore: &Restore, owners: &Owners, checks: &mut [Check]) -> Result<()> {
    let mut check_key = |key: &[u8]| {
        let check = &mut checks[owners.index(key)];
        check.key.get_or_insert_with(|| key.to_vec());
        probe(&mut check.server, &set_probe(key))
    };
    let progress = Progress::new("Checking", restore.manifest.keys());
    for shard in &restore.manifest.shards {
        snapshot::read(restore.archive, shard, &progress, |record| match record {
            Record::Key(read, _) if restore.replay.is_wanted(read.key) => check_key(read.key),
            _ => Ok(()),
        })?;
    }
    restore.steps(|_, step| match step {
        Step::Write { key, .. } => check_key(key),
        _ => Ok(()),
    })?;
    Ok(())
}

fn set_probe(key: &[u8]) -> [&[u8]; 5] {
    [b"SET", key, b"", b"NX", b"XX"]
}

fn restore_probe(key: &[u8]) -> [&[u8]; 5] {
    [b"RESTORE", key, b"0", b"", b"INVALID"]
}

fn error_of(server: &mut Peer, words: &[&[u8]]) -> Result<Option<ErrorReply>> {
    Ok(ErrorReply::of(&server.call(words).map_err(Error::Server)?))
}

/// The target is emptied first, so a lack of memory before that means nothing.
fn is_out_of_memory(reply: &ErrorReply) -> bool {
    reply.to_string().starts_with("OOM ")
}

fn probe(server: &mut Peer, words: &[&[u8]]) -> Result<()> {
    let Some(reply) = error_of(server, words)? else { return Ok(()) };
    let is_invalid = reply.to_string().starts_with("ERR ") && reply.code() != Code::UnknownCommand;
    if is_invalid || is_out_of_memory(&reply) {
        return Ok(());
    }
    Err(refusal(server, format_args!("it does not accept {}: {reply}", words[0].escape_ascii())))
}

fn refusal(server: &Peer, why: impl std::fmt::Display) -> Error {
    let why = server.error_text(why);
    Error::Refused(format!("{}. Nothing was changed", why.trim_end_matches('.')))
}

impl Check<'_> {
    /// Finds none if the user may write only some keys.
    fn choose_unused_key(&mut self) -> Result<()> {
        let random = getrandom::u64().map_err(Error::refused)?;
        let mut keys = (0u64..).map(|number| format!("holdfast-probe:{random:x}:{number}"));
        let key = keys.find(|key| self.primary.slots.contains(slot(key.as_bytes())));
        let key = key.expect("a primary has a slot").into_bytes();
        let reply = error_of(&mut self.server, &set_probe(&key))?;
        if reply.is_none_or(|reply| reply.code() != Code::NoPerm) {
            if self.deletes_keys() {
                probe(&mut self.server, &[b"UNLINK", &key])?;
            }
            self.key = Some(key);
        }
        Ok(())
    }

    fn deletes_keys(&self) -> bool {
        self.restore.options.replace && self.restore.options.pattern.is_some()
    }

    fn database(&mut self, database: u32) -> Result<()> {
        if database == 0 {
            return Ok(());
        }
        match error_of(&mut self.server, &[b"SELECT", database.to_string().as_bytes()])? {
            None => Ok(()),
            Some(reply) => Err(refusal(
                &self.server,
                format_args!(
                    "the backup has keys in database {database}, which the target cannot select: \
                     {reply}. Raise its 'databases', or in a cluster 'cluster-databases'"
                ),
            )),
        }
    }

    fn commands(&mut self, contents: &Contents) -> Result<()> {
        if let Some(key) = &self.key {
            probe(&mut self.server, &set_probe(key))?;
            if !self.restore.replay.is_cluster {
                probe(&mut self.server, &[b"MSET", key, b"", key])?;
            }
            if !self.needs.versions.is_empty() {
                probe(&mut self.server, &restore_probe(key))?;
            }
        }
        if contents.has_functions {
            probe(&mut self.server, &FUNCTION_PROBE)?;
        }
        if contents.has_documents {
            // Without a key, it is an error that needs no permission.
            probe(&mut self.server, &[b"JSON.TYPE"])?;
        }
        if contents.has_indexes {
            probe(&mut self.server, &[b"FT._CREATEIFNX"])?;
            let modules = self.server.query_text(&["INFO", "modules"]).map_err(Error::Server)?;
            if self.restore.replay.is_cluster && !modules.contains("name=search,") {
                return Err(refusal(&self.server, INDEX_IN_MANUAL_CLUSTER));
            }
        }
        if self.deletes_keys() || contents.has_flushes {
            probe(&mut self.server, &[b"SCAN", b"INVALID"])?;
        }
        probe(&mut self.server, &[b"WAIT", b"INVALID", b"0"])
    }

    /// RESTORE checks the payload of a key that has expired, and does not create it.
    fn versions(&mut self) -> Result<()> {
        let info = &self.primary.reading.info;
        let Some(key) = &self.key else { return Ok(()) };
        for (version, example) in &self.needs.versions {
            let (product, release) = info.product();
            let key_needs = format!(
                "the key \"{}\" needs RDB version {version}",
                client::table::readable(example)
            );
            let advice = "Use another target, or leave such keys out with --match";
            // Valkey may accept Redis's version, but not the type that needs it.
            if Product::of(info) == Product::Valkey && REDIS_VERSIONS.contains(version) {
                let why = format!("{key_needs}, which only Redis and Holdfast read. {advice}");
                return Err(refusal(&self.server, why));
            }
            let words: [&[u8]; 5] = [b"RESTORE", key, b"1", &sample_payload(*version), b"ABSTTL"];
            let Some(reply) = error_of(&mut self.server, &words)? else { continue };
            let is_unchecked = is_out_of_memory(&reply) || reply.code() == Code::BusyKey;
            let is_common = *version <= VERSION && supports_functions(self.primary);
            if is_unchecked && (is_common || Product::of(info) == Product::Holdfast) {
                continue;
            }
            let why =
                format!("{key_needs}, to which {product} {release} replies '{reply}'. {advice}");
            return Err(refusal(&self.server, why));
        }
        Ok(())
    }

    fn value_size(&mut self) -> Result<()> {
        let (size, key) = &self.needs.largest;
        if *size < MIN_BULK_LIMIT {
            return Ok(());
        }
        for name in ["proto-max-bulk-len", "client-query-buffer-limit"] {
            let limit =
                if self.restore.replays { REPLAY_BULK_LIMIT } else { self.bulk_limit(name)? };
            if *size > limit {
                let why = format!(
                    "the key \"{}\" has {size} bytes, and the limit is {limit}. Raise {name}, or \
                     leave the key out with --match",
                    client::table::readable(key)
                );
                return Err(refusal(&self.server, why));
            }
        }
        Ok(())
    }

    fn bulk_limit(&mut self, name: &str) -> Result<usize> {
        let reply = self.server.call(&["CONFIG", "GET", name]).map_err(Error::Server)?;
        if let Some(limit) = field(&reply, name).and_then(|limit| limit.parse().ok()) {
            return Ok(limit);
        }
        let size = self.needs.largest.0;
        self.warn(format!("{name} must be at least {size}, and CONFIG GET does not show it"));
        Ok(DEFAULT_BULK_LIMIT)
    }

    fn memory(&mut self) -> Result<()> {
        let info = &self.primary.reading.info;
        let Some(limit) = memory::limit(info) else { return Ok(()) };
        let needed = self.remaining_memory()? + self.needs.memory;
        let sizes = format!(
            "the data needs about {} of memory, and its maxmemory is {}",
            units::size(needed),
            units::size(limit)
        );
        if needed > limit && !self.restore.options.ignore_maxmemory {
            let why = format!("{sizes}. Raise that, or add --ignore-maxmemory to accept evictions");
            return Err(refusal(&self.server, why));
        }
        if needed + self.needs.memory / 100 * MEMORY_UNCERTAINTY > limit {
            self.warn(format!("{sizes}, which may not be enough"));
        }
        Ok(())
    }

    /// The memory that stays in use when the keys to replace have been deleted.
    fn remaining_memory(&mut self) -> Result<u64> {
        let info = &self.primary.reading.info;
        let used = memory::in_use(info);
        let empty = info.number("used_memory_startup").map_or(0, |startup| startup.min(used));
        let keys: u64 = info.databases().map(|database| database.keys).sum();
        if !self.deletes_keys() || keys == 0 {
            return Ok(empty);
        }
        let shard = std::iter::once((self.primary.endpoint.clone(), &self.primary.slots));
        let matching = Target::open("restore", shard, self.restore.connector)
            .and_then(|mut target| target.count(|key| self.restore.replay.is_wanted(key)));
        let kept = keys.saturating_sub(matching.map_err(Error::Server)?);
        Ok(empty + ((used - empty) as f64 * kept as f64 / keys as f64) as u64)
    }

    /// A server checks a command when it is queued. Closing the connection discards the queue.
    fn log_commands(&mut self) -> Result<()> {
        if self.needs.commands.is_empty() {
            return Ok(());
        }
        if error_of(&mut self.server, &[b"MULTI"])?.is_some() {
            self.warn(
                "without MULTI, the user's permissions for the log's commands are unknown".into(),
            );
            return Ok(());
        }
        for (name, raw) in &self.needs.commands {
            self.server.send(raw).map_err(Error::Server)?;
            let reply = ErrorReply::of(&self.server.receive().map_err(Error::Server)?);
            if let Some(reply) = reply.filter(|reply| !is_out_of_memory(reply)) {
                let name = name.to_uppercase();
                return Err(refusal(
                    &self.server,
                    format_args!("it does not accept {name}: {reply}"),
                ));
            }
        }
        Ok(())
    }

    fn warn(&mut self, text: String) {
        self.warnings.push(self.server.error_text(text));
    }
}
