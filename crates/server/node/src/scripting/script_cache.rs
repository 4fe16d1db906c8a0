//! The script cache, keyed by SHA-1 digest.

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
    /// The number of its last use.
    used: u64,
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
        self.scripts
            .insert(*name, CachedScript { script, flags, text, pinned: false, used: self.uses });
        self.evictable.push(*name);
        Ok(flags)
    }

    /// Evicts the least recently used EVAL script if there are too many. Returns whether it did.
    pub(super) fn trim(&mut self, engine: &mut Engine) -> bool {
        let last_use = |at: &usize| self.scripts.get(&self.evictable[*at]).map(|entry| entry.used);
        if self.evictable.len() > MAX_EVAL_SCRIPTS
            && let Some(oldest) = (0..self.evictable.len()).min_by_key(last_use)
            && let Some(entry) = self.scripts.remove(&self.evictable.swap_remove(oldest))
        {
            self.bytes -= entry.text.len();
            engine.forget(entry.script);
            return true;
        }
        false
    }

    /// Exempts a script from eviction, for SCRIPT LOAD.
    pub(super) fn keep(&mut self, name: &ScriptSha) {
        if let Some(entry) = self.scripts.get_mut(name).filter(|entry| !entry.pinned) {
            entry.pinned = true;
            self.evictable.retain(|called| called != name);
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn len(&self) -> usize {
        self.scripts.len()
    }
}
