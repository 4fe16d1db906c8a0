//! The script cache, keyed by SHA-1 digest.

use script::{Engine, Flags, Script, header};
use std::collections::BTreeMap;

/// A SHA-1 digest as 40 lowercase hexadecimal digits.
pub(crate) type Name = [u8; 40];

/// The number of EVAL scripts above which the least recently used is evicted. Applications that
/// embed values in their scripts create a new one with each call.
const CALLED: usize = 500;

#[derive(Default)]
pub(super) struct Known {
    scripts: BTreeMap<Name, Row>,
    /// The scripts added by EVAL, which may be evicted.
    called: Vec<Name>,
    /// Counts the uses of all scripts.
    uses: u64,
    bytes: usize,
}

struct Row {
    script: Script,
    flags: Flags,
    len: usize,
    /// It was added by SCRIPT LOAD and is never evicted.
    kept: bool,
    /// The number of its last use.
    used: u64,
}

impl Known {
    /// Marks a script as used and returns its flags.
    pub(super) fn touch(&mut self, name: &Name) -> Option<Flags> {
        let row = self.scripts.get_mut(name)?;
        self.uses += 1;
        row.used = self.uses;
        Some(row.flags)
    }

    pub(super) fn script(&self, name: &Name) -> Option<Script> {
        self.scripts.get(name).map(|row| row.script)
    }

    pub(super) fn flags(&self, name: &[u8]) -> Option<Flags> {
        let name = <Name>::try_from(name.to_ascii_lowercase()).ok()?;
        self.scripts.get(&name).map(|row| row.flags)
    }

    pub(super) fn has(&self, name: &[u8]) -> bool {
        self.flags(name).is_some()
    }

    /// Compiles and caches a script, or returns the error reply.
    pub(super) fn add(
        &mut self,
        name: &Name,
        text: &[u8],
        engine: &mut Engine,
    ) -> Result<Flags, String> {
        let header = header(text).map_err(|why| format!("ERR {why}"))?;
        let script = engine
            .compile(&text[header.len..])
            .map_err(|why| format!("ERR Error compiling script (new function): {why}"))?;
        let (flags, len) = (header.flags, text.len());
        self.uses += 1;
        self.scripts.insert(*name, Row { script, flags, len, kept: false, used: self.uses });
        self.called.push(*name);
        self.bytes += len;
        Ok(flags)
    }

    /// Evicts the least recently used EVAL script if there are too many.
    pub(super) fn trim(&mut self, engine: &mut Engine) {
        let last_use = |at: &usize| self.scripts.get(&self.called[*at]).map(|row| row.used);
        if self.called.len() > CALLED
            && let Some(oldest) = (0..self.called.len()).min_by_key(last_use)
            && let Some(row) = self.scripts.remove(&self.called.swap_remove(oldest))
        {
            self.bytes -= row.len;
            engine.forget(row.script);
        }
    }

    /// Exempts a script from eviction, for SCRIPT LOAD.
    pub(super) fn keep(&mut self, name: &Name) {
        if let Some(row) = self.scripts.get_mut(name).filter(|row| !row.kept) {
            row.kept = true;
            self.called.retain(|called| called != name);
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn len(&self) -> usize {
        self.scripts.len()
    }
}
