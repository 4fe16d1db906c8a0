//! The script cache, keyed by SHA-1 digest.

use super::ScriptNote;
use script::{Engine, Flags, Script, header};
use std::collections::BTreeMap;

/// A SHA-1 digest as 40 lowercase hexadecimal digits.
pub(crate) type ScriptSha = [u8; 40];

/// The number of EVAL scripts above which the least recently used is evicted. Applications that
/// embed values in their scripts create a new one with each call.
const MAX_EVAL_SCRIPTS: usize = 500;

#[derive(Default)]
pub(super) struct ScriptCache {
    scripts: BTreeMap<ScriptSha, CachedScript>,
    /// The scripts added by EVAL, which may be evicted.
    evictable: Vec<ScriptSha>,
    /// Counts the uses of all scripts.
    uses: u64,
    bytes: usize,
}

struct CachedScript {
    script: Script,
    flags: Flags,
    text: Box<[u8]>,
    /// It was added by SCRIPT LOAD and is never evicted.
    pinned: bool,
    /// The replicas have it too.
    is_shared: bool,
    /// The number of its last use.
    used: u64,
}

impl CachedScript {
    fn note(&self) -> ScriptNote {
        ScriptNote::Add { text: self.text.to_vec(), is_pinned: self.pinned }
    }
}

impl ScriptCache {
    /// Marks a script as used and returns its flags.
    pub(super) fn touch(&mut self, name: &ScriptSha) -> Option<Flags> {
        let entry = self.scripts.get_mut(name)?;
        self.uses += 1;
        entry.used = self.uses;
        Some(entry.flags)
    }

    pub(super) fn script(&self, name: &ScriptSha) -> Option<Script> {
        self.scripts.get(name).map(|entry| entry.script)
    }

    pub(super) fn flags(&self, name: &[u8]) -> Option<Flags> {
        self.find(name).map(|entry| entry.flags)
    }

    pub(super) fn text(&self, name: &[u8]) -> Option<&[u8]> {
        self.find(name).map(|entry| &*entry.text)
    }

    fn find(&self, name: &[u8]) -> Option<&CachedScript> {
        self.scripts.get(&ScriptSha::try_from(name.to_ascii_lowercase()).ok()?)
    }

    pub(super) fn has(&self, name: &[u8]) -> bool {
        self.flags(name).is_some()
    }

    /// Compiles and caches a script, or returns the error reply.
    pub(super) fn add(
        &mut self,
        name: &ScriptSha,
        text: &[u8],
        engine: &mut Engine,
    ) -> Result<Flags, String> {
        let header = header(text).map_err(|why| format!("ERR {why}"))?;
        let script = engine
            .compile(&text[header.len..])
            .map_err(|why| format!("ERR Error compiling script (new function): {why}"))?;
        let (flags, text) = (header.flags, Box::<[u8]>::from(text));
        self.bytes += text.len();
        self.uses += 1;
        self.scripts.insert(
            *name,
            CachedScript { script, flags, text, pinned: false, is_shared: false, used: self.uses },
        );
        self.evictable.push(*name);
        Ok(flags)
    }

    /// The least recently used EVAL script, if there are too many. If `spares_shared`, it is one
    /// that only this server has, as long as there are such.
    pub(super) fn excess(&self, spares_shared: bool) -> Option<ScriptSha> {
        let rank = |name: &&ScriptSha| {
            self.scripts.get(*name).map(|entry| (spares_shared && entry.is_shared, entry.used))
        };
        // The newest is about to run.
        let (_, older) =
            self.evictable.split_last().filter(|_| self.evictable.len() > MAX_EVAL_SCRIPTS)?;
        older.iter().min_by_key(rank).copied()
    }

    /// Removes an EVAL script. Returns whether the replicas have it.
    pub(super) fn evict(&mut self, name: &ScriptSha, engine: &mut Engine) -> bool {
        let Some(at) = self.evictable.iter().position(|known| known == name) else { return false };
        let Some(entry) = self.scripts.remove(&self.evictable.remove(at)) else { return false };
        self.bytes -= entry.text.len();
        engine.forget(entry.script);
        entry.is_shared
    }

    /// Exempts a script from eviction, for SCRIPT LOAD. The replicas have to learn of that.
    pub(super) fn keep(&mut self, name: &ScriptSha) {
        if let Some(entry) = self.scripts.get_mut(name).filter(|entry| !entry.pinned) {
            (entry.pinned, entry.is_shared) = (true, false);
            self.evictable.retain(|called| called != name);
        }
    }

    /// Whether the replicas have a script, and it is pinned if it `must_be_pinned`.
    pub(super) fn is_shared(&self, name: &[u8], must_be_pinned: bool) -> bool {
        self.find(name).is_some_and(|entry| entry.is_shared && (entry.pinned || !must_be_pinned))
    }

    /// Records that the replicas have a script. Returns their note, unless they had it before.
    pub(super) fn share(&mut self, name: &ScriptSha) -> Option<ScriptNote> {
        let entry = self.scripts.get_mut(name).filter(|entry| !entry.is_shared)?;
        entry.is_shared = true;
        Some(entry.note())
    }

    /// The notes that give another server these scripts, the least recently used first.
    pub(super) fn notes(&self) -> impl Iterator<Item = ScriptNote> {
        let mut entries: Vec<&CachedScript> = self.scripts.values().collect();
        entries.sort_unstable_by_key(|entry| entry.used);
        entries.into_iter().map(CachedScript::note)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn len(&self) -> usize {
        self.scripts.len()
    }
}
