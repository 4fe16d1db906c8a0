//! Function libraries (FUNCTION LOAD): scripts that register functions while they load.
//!
//! All functions of a library share one table of globals. During loading it contains only a reduced
//! `redis` table, and afterwards the same globals as scripts have. Luau resolves members of globals
//! at load time, and uses the results only while the table is marked safe, which makes functions as
//! fast as scripts.

use crate::engine::{API_NAMES, Engine, Script};
use crate::library::error_message;
use crate::raw::{self, Shared};
use crate::{Flags, Host, Propagation};
use machine::Level;
use mlua::{Function as LuaFunction, Lua, LuaString, Result, Table, Value};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use wire::reply::Protocol;
use wire::words;

/// The members of `redis` available during loading, in addition to `register_function`.
const LOAD_TIME_MEMBERS: [&str; 10] = [
    "log",
    "LOG_DEBUG",
    "LOG_VERBOSE",
    "LOG_NOTICE",
    "LOG_WARNING",
    "REDIS_VERSION",
    "REDIS_VERSION_NUM",
    "SERVER_NAME",
    "VALKEY_VERSION",
    "VALKEY_VERSION_NUM",
];

const BAD_NAME: &str = "Library names can only contain letters, numbers, or underscores(_) and \
                        must be at least one character long";

/// A function registered by a library.
#[derive(Clone, Debug)]
pub struct Function {
    /// Its name, which is matched case-insensitively.
    pub name: String,
    /// The optional description.
    pub description: Option<Vec<u8>>,
    /// The declared flags.
    pub flags: Flags,
    /// The compiled function.
    pub script: Script,
}

/// A library's shebang line, such as `#!lua name=shop`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LibraryHeader {
    /// The library's name.
    pub name: String,
    /// The line's length without its line break.
    pub len: usize,
}

/// Parses a library's shebang line.
pub fn library_header(text: &[u8]) -> std::result::Result<LibraryHeader, String> {
    if !text.starts_with(b"#!") {
        return Err("Missing library metadata".into());
    }
    let len = text.iter().position(|byte| *byte == b'\n').ok_or("Invalid library metadata")?;
    let parts = words::split(&text[..len]).map_err(|_| "Invalid library metadata")?;
    let (engine, options) = parts.split_first().ok_or("Invalid library metadata")?;
    let mut name = None;
    for option in options {
        match option.split_at_checked(5) {
            Some((key, _)) if key.eq_ignore_ascii_case(b"name=") && name.is_some() => {
                return Err("Invalid metadata value, name argument was given multiple times".into());
            }
            Some((key, value)) if key.eq_ignore_ascii_case(b"name=") => name = Some(value),
            _ => {
                let option = String::from_utf8_lossy(option);
                return Err(format!("Invalid metadata value given: {option}"));
            }
        }
    }
    let name = word(name.ok_or("Library name was not given")?).ok_or(BAD_NAME)?;
    let engine = engine.get(2..).unwrap_or_default();
    if !engine.eq_ignore_ascii_case(b"lua") {
        return Err(format!("Engine '{}' not found", String::from_utf8_lossy(engine)));
    }
    Ok(LibraryHeader { name, len })
}

/// Returns the name if it is valid for a library or function.
fn word(name: &[u8]) -> Option<String> {
    let right = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
    let right = !name.is_empty() && name.iter().all(right);
    right.then(|| String::from_utf8_lossy(name).into_owned())
}

/// The functions registered so far; `None` once loading has finished.
type Registered = Rc<RefCell<Option<Register>>>;

#[derive(Default)]
struct Register {
    functions: Vec<(Function, LuaFunction)>,
    /// Their lowercase names.
    names: BTreeSet<String>,
}

impl Engine {
    /// Runs a library's code (without its shebang line) and returns the functions that it
    /// registers, or an error message. `log` receives its `redis.log` output.
    pub fn load(
        &mut self,
        text: &[u8],
        log: &mut dyn FnMut(Level, &[u8]),
    ) -> std::result::Result<Vec<Function>, String> {
        let registered: Registered = Rc::new(RefCell::new(Some(Register::default())));
        let loaded = self.run_library(text, &registered, log);
        // Later calls through a saved reference to `register_function` fail.
        let functions = registered.take().unwrap_or_default().functions;
        loaded.unwrap_or_else(|error| Err(error_message(&error)))?;
        let mut kept = Vec::with_capacity(functions.len());
        for (mut function, callback) in functions {
            match raw::registry_ref(&self.lua, &callback) {
                Ok(number) => function.script = Script(number),
                Err(error) => {
                    self.unload(kept);
                    return Err(error_message(&error));
                }
            }
            kept.push(function);
        }
        if kept.is_empty() {
            return Err("No functions registered".into());
        }
        Ok(kept)
    }

    /// Frees functions.
    pub fn unload(&mut self, functions: impl IntoIterator<Item = Function>) {
        for function in functions {
            self.forget(function.script);
        }
    }

    fn run_library(
        &self,
        text: &[u8],
        registered: &Registered,
        log: &mut dyn FnMut(Level, &[u8]),
    ) -> Result<std::result::Result<(), String>> {
        // The setup code below also counts against the budget.
        self.shared.budget.begin_loading();
        let lua = &self.lua;
        let globals = lua.create_table()?;
        globals.set_metatable(lua.globals().metatable())?;
        let (compiler, environment) = (self.compiler.clone(), globals.clone());
        let library = crate::source::compile(lua, text, "@user_function", |chunk| {
            chunk.set_compiler(compiler).set_environment(environment)
        });
        let library = match library {
            Ok(library) => library,
            Err(error) => return Ok(Err(format!("Error compiling function: {error}"))),
        };
        let source = match self.register.get() {
            Some(source) => source,
            None => {
                let source = lua.load(include_str!("register.luau")).set_name("=redis");
                let source = source.into_function()?;
                self.register.get_or_init(|| source)
            }
        };
        let (register, run): (LuaFunction, LuaFunction) =
            source.call(register(lua, registered, &self.shared)?)?;
        let api = load_time_api(lua, register)?;
        API_NAMES.iter().try_for_each(|name| globals.raw_set(*name, &api))?;
        globals.set_readonly(true);
        let why: Option<LuaString> = self.shared.lend(&mut Log(log), || run.call(library))?;
        if let Some(why) = why {
            return Ok(Err(format!("Error registering functions: {}", why.to_string_lossy())));
        }
        globals.set_readonly(false);
        for pair in lua.globals().pairs::<LuaString, Value>() {
            let (name, value) = pair?;
            globals.raw_set(name, value)?;
        }
        globals.set_readonly(true);
        globals.set_safeenv(true);
        Ok(Ok(()))
    }
}

/// Builds the `redis` table that is available during loading.
fn load_time_api(lua: &Lua, register: LuaFunction) -> Result<Table> {
    let redis = lua.create_table()?;
    let scripts: Table = lua.globals().raw_get("redis")?;
    for name in LOAD_TIME_MEMBERS {
        redis.raw_set(name, scripts.raw_get::<Value>(name)?)?;
    }
    redis.raw_set("register_function", register)?;
    redis.set_metatable(lua.globals().metatable())?;
    redis.set_readonly(true);
    Ok(redis)
}

/// Creates the native side of `register_function`, which returns an error message or nil.
fn register(lua: &Lua, registered: &Registered, shared: &Rc<Shared>) -> Result<LuaFunction> {
    type Given = (LuaString, LuaFunction, Option<LuaString>, Vec<LuaString>);
    let (registered, shared) = (registered.clone(), shared.clone());
    lua.create_function(move |_, (name, callback, description, names): Given| {
        shared.budget.charge();
        let mut registered = registered.borrow_mut();
        let Some(register) = registered.as_mut() else {
            return Ok(Some("redis.register_function can only be called on FUNCTION LOAD command"));
        };
        let mut flags = Flags { declared: true, ..Flags::default() };
        if !names.iter().all(|name| flags.set(&name.as_bytes().to_ascii_lowercase())) {
            return Ok(Some("unknown flag given"));
        }
        let Some(name) = word(&name.as_bytes()) else { return Ok(Some(BAD_NAME)) };
        if !register.names.insert(name.to_ascii_lowercase()) {
            return Ok(Some("Function already exists in the library"));
        }
        let description = description.map(|text| text.as_bytes().to_vec());
        let function = Function { name, description, flags, script: Script(0) };
        register.functions.push((function, callback));
        Ok(None)
    })
}

/// The [`Host`] during library loading, which supports only logging.
struct Log<'l>(&'l mut dyn FnMut(Level, &[u8]));

impl Host for Log<'_> {
    fn call(&mut self, _: &[&[u8]], reply: &mut Vec<u8>) {
        reply.extend_from_slice(b"-ERR redis.call/pcall can only be called inside a function\r\n");
    }

    fn set_protocol(&mut self, _: Protocol) {}

    fn set_propagation(&mut self, _: Propagation) {}

    fn may_run(&mut self, _: &[&[u8]]) -> Option<bool> {
        None
    }

    fn log(&mut self, level: Level, text: &[u8]) {
        (self.0)(level, text);
    }
}
