//! Lua scripting state: the script cache, function libraries, and the script that has yielded to
//! the event loop.

mod guard;
mod held_keys;
mod libraries;
mod note;
mod run;
mod script_cache;

pub(crate) use guard::{DeferredMessage, ScriptGuard, StopCause};
pub(crate) use held_keys::HeldKeys;
pub(crate) use libraries::{FunctionSizes, Libraries, RestorePolicy};
pub(crate) use note::ScriptNote;
pub(crate) use run::{Callee, PendingTransaction, ScriptRules, ScriptRun, ScriptSessionState};
pub(crate) use script_cache::ScriptSha;

use cluster::message::ToNode;
use machine::{ConnId, Instant};
use script::{Engine, Flags, digest, header};
use script_cache::ScriptCache;
use std::collections::BTreeMap;
use store::table::Hash;
use wire::command::CommandId;

/// The memory of cached scripts in bytes, and their number.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct ScriptSizes {
    pub(crate) vm: usize,
    pub(crate) source: usize,
    pub(crate) count: usize,
}

/// The node's scripts, functions and Lua VMs.
#[derive(Default)]
pub(crate) struct Scripting {
    /// Created with the first script, and taken out while a script runs.
    engine: Option<Box<Engine>>,
    cache: ScriptCache,
    /// `evicted_scripts`.
    evicted: u64,
    /// The last evicted script that the replicas have, until they are told.
    evicted_shared: Option<ScriptSha>,
    /// This server's scripts come from its primary.
    is_replica: bool,
    libraries: Libraries,
    /// The script that has paused.
    run: Option<Box<ScriptRun>>,
    guard: ScriptGuard,
    /// It has exceeded `busy-reply-threshold`, so other clients get `-BUSY`.
    slow: bool,
    /// The error that a script ends with has been counted.
    error_counted: bool,
    /// Control plane messages deferred until the script ends.
    deferred_messages: Vec<ToNode>,
    /// The scripts that the replication stream or the AOF has named, and may call by EVALSHA.
    replicated: BTreeMap<ScriptSha, Vec<u8>>,
}

impl Scripting {
    /// Returns a script's flags, compiling and caching it if `text` is given, or the error reply.
    pub(crate) fn find(
        &mut self,
        name: &ScriptSha,
        text: Option<&[u8]>,
        version: &str,
    ) -> Result<Flags, String> {
        if let Some(flags) = self.cache.touch(name) {
            return Ok(flags);
        }
        let Some(text) = text else {
            return Err(String::from("NOSCRIPT No matching script. Please use EVAL."));
        };
        let engine = engine(&mut self.engine, version)?;
        let flags = self.cache.add(name, text, engine)?;
        if let Some(oldest) = self.cache.excess(self.is_replica) {
            self.evicted += 1;
            self.evicted_shared = self.cache.evict(&oldest, engine).then_some(oldest);
        }
        Ok(flags)
    }

    /// Returns the notes that the replicas need in order to have a cached script.
    pub(crate) fn share(&mut self, name: &ScriptSha) -> impl Iterator<Item = ScriptNote> + use<> {
        self.is_replica = false;
        self.evicted_shared.take().map(ScriptNote::Evict).into_iter().chain(self.cache.share(name))
    }

    /// Whether a request would change the script cache of the replicas.
    pub(crate) fn needs_note(&self, id: CommandId, args: &[&[u8]]) -> bool {
        let is_new = |text, is_pinned| !self.cache.is_shared(digest(text).as_bytes(), is_pinned);
        match id {
            CommandId::Eval | CommandId::EvalRo => is_new(args[1], false),
            CommandId::ScriptLoad => is_new(args[2], true),
            id => id == CommandId::ScriptFlush,
        }
    }

    /// Caches a script of another server. Returns its name, unless it does not compile.
    pub(crate) fn add(&mut self, text: &[u8], is_pinned: bool) -> Option<ScriptSha> {
        let name = ScriptSha::try_from(digest(text).as_bytes()).ok()?;
        if is_pinned {
            self.load(&name, text).ok()?;
        } else {
            self.find(&name, Some(text), crate::REDIS_VERSION).ok()?;
        }
        Some(name)
    }

    /// Applies a note of the primary or of a file.
    pub(crate) fn apply(&mut self, note: ScriptNote) {
        self.is_replica = true;
        match (note, &mut self.engine) {
            (ScriptNote::Add { text, is_pinned }, _) => {
                self.add(&text, is_pinned).and_then(|name| self.cache.share(&name));
            }
            (ScriptNote::Evict(name), Some(engine)) => drop(self.cache.evict(&name, engine)),
            (ScriptNote::Evict(_), None) => {}
            (ScriptNote::Flush, _) => self.flush(),
        }
        self.evicted_shared = None;
    }

    /// The notes that give another server all cached scripts.
    pub(crate) fn notes(&self) -> impl Iterator<Item = ScriptNote> {
        self.cache.notes()
    }

    /// Returns the flags of the script or function that a request calls, if it is known.
    pub(crate) fn flags(&self, id: CommandId, args: &[&[u8]]) -> Option<Flags> {
        use CommandId::{Eval, EvalRo, Evalsha, EvalshaRo, Fcall, FcallRo};
        let called = args.get(1)?;
        match id {
            Eval | EvalRo => header(called).map(|header| header.flags).ok(),
            Evalsha | EvalshaRo => self.cache.flags(called),
            Fcall | FcallRo => self.libraries.find(called).map(|function| function.flags),
            _ => None,
        }
    }

    /// Caches a script for SCRIPT LOAD. It is never evicted, and displaces no other script.
    pub(crate) fn load(&mut self, name: &ScriptSha, text: &[u8]) -> Result<(), String> {
        if self.cache.touch(name).is_none() {
            self.cache.add(name, text, engine(&mut self.engine, crate::REDIS_VERSION)?)?;
        }
        self.cache.keep(name);
        Ok(())
    }

    /// Keeps a script of the replication stream or the AOF. SCRIPT FLUSH does not remove it.
    pub(crate) fn keep_replicated(&mut self, name: ScriptSha, text: &[u8]) {
        self.replicated.entry(name).or_insert_with(|| text.to_vec());
    }

    /// The texts of those scripts.
    pub(crate) fn replicated(&self) -> impl Iterator<Item = &[u8]> {
        self.replicated.values().map(Vec::as_slice)
    }

    /// Prepares a call of one of those scripts.
    pub(crate) fn replicated_callee(&mut self, name: &ScriptSha) -> Option<Callee> {
        let text = self.replicated.get(name).filter(|_| !self.cache.has(name)).cloned();
        self.find(name, text.as_deref(), crate::REDIS_VERSION).ok()?;
        self.callee(name)
    }

    /// Whether a script is cached.
    pub(crate) fn has_script(&self, name: &[u8]) -> bool {
        self.cache.has(name)
    }

    /// The source of a cached script.
    pub(crate) fn text(&self, name: &[u8]) -> Option<&[u8]> {
        self.cache.text(name)
    }

    /// Forgets all scripts.
    pub(crate) fn flush(&mut self) {
        self.cache = ScriptCache::default();
        // Dropping the VM also frees whatever the scripts left in it.
        self.engine = None;
    }

    /// Prepares a call of a cached script.
    pub(crate) fn callee(&self, name: &ScriptSha) -> Option<Callee> {
        let script = self.cache.script(name)?;
        let name = String::from_utf8_lossy(name).into_owned();
        Some(Callee { name, script, function: false })
    }

    /// The memory of both Lua VMs in bytes, much of which may be garbage.
    pub(crate) fn vm_bytes(&self) -> usize {
        self.engine.as_ref().map_or(0, |engine| engine.memory()) + self.libraries.vm_bytes()
    }

    /// The function libraries.
    pub(crate) fn libraries(&mut self) -> &mut Libraries {
        &mut self.libraries
    }

    /// Takes the Lua VM for scripts or for functions, to run one.
    pub(crate) fn take_engine(&mut self, functions: bool) -> Option<Box<Engine>> {
        self.engine_of(functions).take()
    }

    /// Puts the VM back.
    pub(crate) fn put_back(&mut self, engine: Box<Engine>) {
        let functions = engine.is_for_functions();
        *self.engine_of(functions) = Some(engine);
    }

    fn engine_of(&mut self, functions: bool) -> &mut Option<Box<Engine>> {
        if functions { self.libraries.engine() } else { &mut self.engine }
    }

    /// Keeps the script that has paused.
    pub(crate) fn pause(&mut self, run: Box<ScriptRun>) {
        self.run = Some(run);
    }

    /// Takes the script that has paused.
    pub(crate) fn take_paused(&mut self) -> Option<Box<ScriptRun>> {
        self.run.take()
    }

    /// The script that has paused.
    pub(crate) fn paused(&self) -> Option<&ScriptRun> {
        self.run.as_deref()
    }

    /// The guard of the running or paused script.
    #[inline]
    pub(crate) fn guard(&self) -> &ScriptGuard {
        &self.guard
    }

    /// The same, mutably.
    #[inline]
    pub(crate) fn guard_mut(&mut self) -> &mut ScriptGuard {
        &mut self.guard
    }

    /// Whether a script has paused, and no other client may use any key.
    #[inline]
    pub(crate) fn holds_everything(&self) -> bool {
        self.run.is_some() && !self.guard.admits_others()
    }

    /// Whether a script has paused, and other clients must not use the key with this hash.
    pub(crate) fn holds(&self, key: Hash) -> bool {
        self.holds_everything() || self.guard.held().has(key)
    }

    /// Stores the rest of the transaction that contains the paused script.
    pub(crate) fn keep_rest(&mut self, rest: PendingTransaction) {
        if let Some(run) = &mut self.run {
            run.rest = Some(rest);
        }
    }

    /// Records that the script returns a command's error that has already been counted.
    pub(crate) fn set_error_counted(&mut self, counted: bool) {
        self.error_counted = counted;
    }

    /// Returns and clears that flag.
    pub(crate) fn take_error_counted(&mut self) -> bool {
        std::mem::take(&mut self.error_counted)
    }

    /// Defers a control plane message until the script has ended. It may take slots or the role
    /// away, so the other clients have to wait too.
    pub(crate) fn defer_message(&mut self, message: ToNode) {
        if self.guard.is_on() {
            self.guard.held_mut().add_all();
        }
        self.deferred_messages.push(message);
    }

    /// Takes the deferred messages.
    pub(crate) fn take_deferred_messages(&mut self) -> Vec<ToNode> {
        std::mem::take(&mut self.deferred_messages)
    }

    /// Returns the paused script mutably.
    pub(crate) fn paused_mut(&mut self) -> Option<&mut ScriptRun> {
        self.run.as_deref_mut()
    }

    /// Makes the paused script end with an error.
    pub(crate) fn kill(&mut self) {
        let functions = self.run.as_ref().is_some_and(|run| run.callee.function);
        if let Some(engine) = self.engine_of(functions) {
            engine.kill();
        }
    }

    /// Sets whether a script has exceeded `busy-reply-threshold`.
    pub(crate) fn set_slow(&mut self, slow: bool) {
        self.slow = slow;
    }

    /// Whether a script has exceeded `busy-reply-threshold`. Once it is being undone, requests wait
    /// again, so that the command after SCRIPT KILL runs before the next script.
    pub(crate) fn is_slow(&self) -> bool {
        self.slow && self.guard.stop_cause().is_none()
    }

    /// Whether the paused script belongs to this client. A closed connection's ID may have been
    /// reused.
    pub(crate) fn is_of(&self, conn: ConnId) -> bool {
        self.run.as_ref().is_some_and(|run| run.conn == conn && run.orphan.is_none())
    }

    /// Returns when the paused script exceeds the busy threshold, given in milliseconds (0: never).
    pub(crate) fn deadline(&self, timeout: u64) -> Option<Instant> {
        let is_pending = !self.slow && timeout > 0 && self.guard.stop_cause().is_none();
        let run = self.run.as_ref().filter(|_| is_pending)?;
        Some(run.began.mono + machine::Span::millis(timeout))
    }

    /// How many EVAL scripts have been evicted from the cache.
    pub(crate) fn evicted(&self) -> u64 {
        self.evicted
    }

    /// Resets the counters, for CONFIG RESETSTAT.
    pub(crate) fn reset_counters(&mut self) {
        self.guard.reset_stopped();
        self.evicted = 0;
    }

    /// Returns the memory used by function libraries.
    pub(crate) fn function_sizes(&self) -> FunctionSizes {
        self.libraries.sizes()
    }

    /// Returns the memory used by cached scripts.
    pub(crate) fn sizes(&self) -> ScriptSizes {
        let machine = self.engine.as_ref().map_or(0, |engine| engine.memory());
        ScriptSizes { vm: machine, source: self.cache.bytes(), count: self.cache.len() }
    }
}

fn engine<'e>(
    engine: &'e mut Option<Box<Engine>>,
    version: &str,
) -> Result<&'e mut Engine, String> {
    if engine.is_none() {
        *engine = Some(Box::new(Engine::new(version).map_err(|why| format!("ERR {why}"))?));
    }
    engine.as_deref_mut().ok_or_else(|| String::from("ERR a script is already running"))
}
