//! The scripting engine: sets up the Luau VM, and compiles and runs scripts.

use crate::Outcome;
use crate::host::{Host, Propagation};
use crate::library::{self, error_message, reword};
use crate::raw::{self, ResultWriter, Runner, ScriptArgs, Shared};
use crate::source;
use machine::Level;
use mlua::chunk::Compiler;
use mlua::{Function, Lua, LuaString, Result, Table, Value};
use sha1::{Digest, Sha1};
use std::cell::{Cell, OnceCell};
use std::rc::Rc;
use wire::reply::{Protocol, Reply};

/// The global names of the API table: Redis's and Valkey's.
pub(crate) const API_NAMES: [&str; 2] = ["redis", "server"];

/// Memory limit of the VM in bytes, shared by all its scripts.
pub(crate) const MAX_MEMORY: usize = 1 << 30;

/// A sandboxed Luau VM that runs one script at a time. The field order is the required drop order.
pub struct Engine {
    runner: Runner,
    /// `register.luau`, once a library has needed it. Compiling it costs more than a small library.
    pub(crate) register: OnceCell<Function>,
    pub(crate) lua: Lua,
    pub(crate) shared: Rc<Shared>,
    /// The protocol that the running script has selected with `redis.setresp`.
    protocol: Rc<Cell<Protocol>>,
    pub(crate) compiler: Compiler,
    /// It runs functions, which receive keys and arguments as parameters instead of globals.
    functions: bool,
}

/// Handle of a compiled script, valid until [`Engine::forget`].
#[derive(Clone, Copy, Debug)]
pub struct Script(pub(crate) std::ffi::c_int);

/// The inputs of one script invocation.
#[derive(Clone, Copy, Debug)]
pub struct Call<'c> {
    /// Its name in errors.
    pub name: &'c str,
    /// `KEYS`.
    pub keys: &'c [&'c [u8]],
    /// `ARGV`.
    pub args: &'c [&'c [u8]],
}

impl Engine {
    /// Creates an engine for EVAL scripts. `version` is reported as `redis.REDIS_VERSION`.
    pub fn new(version: &str) -> std::result::Result<Self, String> {
        Engine::make(version).map_err(|error| error.to_string())
    }

    /// Creates an engine for FCALL functions.
    pub fn for_functions(version: &str) -> std::result::Result<Self, String> {
        let engine = Engine { functions: true, ..Engine::new(version)? };
        let globals = engine.lua.globals();
        globals.set_readonly(false);
        for name in ["KEYS", "ARGV"] {
            globals.raw_remove(name).map_err(|error| error.to_string())?;
        }
        globals.set_readonly(true);
        Ok(engine)
    }

    /// Returns whether this engine runs functions.
    pub fn is_for_functions(&self) -> bool {
        self.functions
    }

    fn make(version: &str) -> Result<Self> {
        let lua = Lua::new();
        let shared = Rc::new(Shared::default());
        let spoken = Rc::new(Cell::new(Protocol::default()));
        let globals = lua.globals();
        let info: Function = globals.get::<Table>("debug")?.get("info")?;
        let yieldable: Function = globals.get::<Table>("coroutine")?.get("isyieldable")?;
        let hidden = library::open(&lua)?;
        let api = constants(&lua, version, &shared)?;
        API_NAMES.iter().try_for_each(|name| globals.set(*name, &api))?;
        let native = native(&lua, &shared, &spoken)?;
        let prelude = lua.load(include_str!("prelude.luau")).set_name("=redis");
        let (missing, run): (Function, Function) = prelude.call((native, info, yieldable))?;
        let runner = Runner::new(&lua, &run, &shared)?;
        let metatable = lua.create_table()?;
        metatable.set("__index", missing)?;
        hidden.set_metatable(Some(metatable))?;
        make_readonly(&globals)?;
        if let Some(strings) = lua.type_metatable::<LuaString>() {
            make_readonly(&strings)?;
        }
        globals.set_safeenv(true);
        lua.set_memory_limit(MAX_MEMORY)?;
        let compiler = Compiler::new()
            .set_optimization_level(1)
            .set_debug_level(1)
            // These builtins would bypass the checks of `raw::positions`.
            .set_disabled_builtins(["string.sub", "string.byte"])
            // Their fields are looked up each time.
            .set_mutable_globals(["KEYS", "ARGV"]);
        let register = OnceCell::new();
        Ok(Engine { runner, register, lua, shared, protocol: spoken, compiler, functions: false })
    }

    /// Compiles a script, or returns the compiler's error message.
    pub fn compile(&mut self, text: &[u8]) -> std::result::Result<Script, String> {
        let compiler = self.compiler.clone();
        let function =
            source::compile(&self.lua, text, "@user_script", |chunk| chunk.set_compiler(compiler))?;
        raw::registry_ref(&self.lua, &function).map(Script).map_err(|error| error_message(&error))
    }

    /// Frees a compiled script.
    pub fn forget(&mut self, script: Script) {
        raw::registry_unref(&self.lua, script.0);
    }

    /// Starts a script. Its reply is written when it finishes.
    pub fn start(
        &mut self,
        script: &Script,
        call: Call<'_>,
        host: &mut dyn Host,
        reply: &mut Reply<'_>,
    ) -> Outcome {
        self.protocol.set(Protocol::Resp2);
        self.shared.budget.set_killed(None);
        let given = ScriptArgs { keys: call.keys, args: call.args, global: !self.functions };
        self.run(Some((script.0, given)), call.name, host, reply)
    }

    /// Resumes the paused script.
    pub fn resume(&mut self, name: &str, host: &mut dyn Host, reply: &mut Reply<'_>) -> Outcome {
        self.run(None, name, host, reply)
    }

    fn run(
        &mut self,
        begins: Option<(i32, ScriptArgs<'_>)>,
        name: &str,
        host: &mut dyn Host,
        reply: &mut Reply<'_>,
    ) -> Outcome {
        self.shared.budget.begin();
        if begins.is_none() {
            self.shared.budget.expect_slow_steps();
        }
        let Engine { runner, lua, shared, protocol: spoken, .. } = self;
        let mut ending = ResultWriter { name, protocol: spoken, reply };
        let outcome = shared.lend(host, || runner.run(lua, begins, &mut ending));
        if outcome != Outcome::Paused && lua.used_memory() > MAX_MEMORY / 2 {
            // Free memory for the next script. Whatever is still referenced stays.
            drop(lua.gc_collect());
        }
        outcome
    }

    /// Makes the paused script fail when it is resumed, even if it catches errors.
    pub fn kill(&mut self) {
        self.shared.budget.set_killed(Some(if self.functions {
            "Script killed by user with FUNCTION KILL..."
        } else {
            "Script killed by user with SCRIPT KILL..."
        }));
    }

    /// Discards the paused script.
    pub fn abandon(&mut self) {
        self.runner.reset(&self.lua);
    }

    /// Returns the VM's memory usage in bytes.
    pub fn memory(&self) -> usize {
        self.lua.used_memory()
    }
}

/// Makes a table, and all tables reachable from it, read-only.
fn make_readonly(table: &Table) -> Result<()> {
    if table.is_readonly() {
        return Ok(());
    }
    table.set_readonly(true);
    for pair in table.pairs::<Value, Value>() {
        let (name, value) = pair?;
        // A script may modify its own `KEYS` and `ARGV`.
        let given = matches!(&name, Value::String(name) if *name == "KEYS" || *name == "ARGV");
        if let Value::Table(inner) = value
            && !given
        {
            make_readonly(&inner)?;
        }
    }
    table.metatable().map_or(Ok(()), |metatable| make_readonly(&metatable))
}

/// Builds the `redis` table, without the functions that the prelude adds.
fn constants(lua: &Lua, version: &str, shared: &Shared) -> Result<Table> {
    let redis = lua.create_table()?;
    let (call, pcall) = raw::commands(lua, shared)?;
    redis.set("call", call)?;
    redis.set("pcall", pcall)?;
    redis.set("SERVER_NAME", "holdfast")?;
    for (name, version) in [("REDIS_VERSION", version), ("VALKEY_VERSION", wire::VALKEY_VERSION)] {
        let parts = version.split('.').map(|part| part.parse().unwrap_or(0));
        redis.set(name, version)?;
        redis.set(format!("{name}_NUM"), parts.fold(0, |all: u32, part: u32| all << 8 | part))?;
    }
    let levels = ["LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"];
    let passed = ["REPL_NONE", "REPL_AOF", "REPL_REPLICA", "REPL_ALL"];
    for names in [levels, passed] {
        for (number, name) in names.into_iter().enumerate() {
            redis.set(name, number)?;
        }
    }
    redis.set("REPL_SLAVE", 2)?;
    Ok(redis)
}

/// Builds the table of native helper functions for the prelude.
fn native(lua: &Lua, shared: &Rc<Shared>, spoken: &Rc<Cell<Protocol>>) -> Result<Table> {
    let native = lua.create_table()?;
    let text = |_: &Lua, error: Value| Ok(error.as_error().map(error_message));
    native.set("plain", lua.create_function(text)?)?;
    let words = |_: &Lua, text: LuaString| Ok(text.to_str().ok().and_then(|text| reword(&text)));
    native.set("reword", lua.create_function(words)?)?;
    let sha1hex = |_: &Lua, text: LuaString| Ok(digest(&text.as_bytes()));
    native.set("sha1hex", lua.create_function(sha1hex)?)?;
    let error_text =
        |lua: &Lua, text: LuaString| lua.create_string(with_error_code(&text.as_bytes()));
    native.set("error_text", lua.create_function(error_text)?)?;
    let state = shared.clone();
    native.set("paused", lua.create_function(move |_, ()| Ok(state.budget.is_paused()))?)?;
    let state = shared.clone();
    let pin = move |_: &Lua, change: i32| {
        state.budget.pin(change);
        Ok(())
    };
    native.set("pin", lua.create_function(pin)?)?;
    let state = shared.clone();
    let log = move |_: &Lua, (level, text): (usize, LuaString)| {
        state.budget.charge();
        let level = [Level::Debug, Level::Verbose, Level::Notice, Level::Warning][level.min(3)];
        state.with_host(|host| host.log(level, &text.as_bytes()));
        Ok(())
    };
    native.set("log", lua.create_function(log)?)?;
    let (state, spoken) = (shared.clone(), spoken.clone());
    let setresp = move |_: &Lua, version: u8| {
        let protocol = if version == 3 { Protocol::Resp3 } else { Protocol::Resp2 };
        spoken.set(protocol);
        state.with_host(|host| host.set_protocol(protocol));
        Ok(())
    };
    native.set("setresp", lua.create_function(setresp)?)?;
    let state = shared.clone();
    let set_repl = move |_: &Lua, (file, replicas): (bool, bool)| {
        state.with_host(|host| host.set_propagation(Propagation { aof: file, replicas }));
        Ok(())
    };
    native.set("set_repl", lua.create_function(set_repl)?)?;
    let state = shared.clone();
    let may_run = move |_: &Lua, words: Vec<LuaString>| {
        let words: Vec<_> = words.iter().map(LuaString::as_bytes).collect();
        let words: Vec<&[u8]> = words.iter().map(|word| &word[..]).collect();
        Ok(state.with_host(|host| host.may_run(&words)).flatten())
    };
    native.set("may_run", lua.create_function(may_run)?)?;
    Ok(native)
}

/// Returns the SHA-1 of a script in hexadecimal, as used by EVALSHA.
pub fn digest(text: &[u8]) -> String {
    base16ct::lower::encode_string(&Sha1::digest(text))
}

/// Normalizes an error message: strips a leading `-`, and prefixes `ERR` if it is a single word.
fn with_error_code(text: &[u8]) -> Vec<u8> {
    let text = text.strip_prefix(b"-").unwrap_or(text);
    let (code, rest) = match text.iter().position(|byte| *byte == b' ') {
        Some(space) => text.split_at(space + 1),
        None => (&b"ERR "[..], text),
    };
    let is_break = |byte: &u8| matches!(byte, b'\r' | b'\n');
    let start = rest.iter().position(|byte| !is_break(byte)).unwrap_or(rest.len());
    let end = rest.iter().rposition(|byte| !is_break(byte)).map_or(start, |end| end + 1);
    [code, &rest[start..end]].concat()
}
