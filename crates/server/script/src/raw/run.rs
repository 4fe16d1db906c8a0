//! Starts and resumes scripts on a dedicated Lua thread.

use super::call::{bytes, push_bytes};
use super::shared::Shared;
use super::{Outcome, budget, to_reply};
use mlua::{Function, IntoLua, Lua, Result, ffi};
use std::cell::Cell;
use std::ffi::{CStr, c_int};
use wire::reply::{Protocol, Reply};

/// The Lua thread that runs scripts. It belongs to one VM and must be dropped before it.
pub(crate) struct Runner {
    /// Kept alive by the VM's registry.
    thread: *mut ffi::lua_State,
    /// Registry reference of the wrapper function that runs scripts.
    run: c_int,
    /// Registry references of `KEYS` and `ARGV`. Scripts resolve these once at load time, so the
    /// tables are reused.
    globals: [c_int; 2],
}

/// The keys and arguments of a script invocation.
#[derive(Clone, Copy)]
pub(crate) struct ScriptArgs<'g> {
    pub(crate) keys: &'g [&'g [u8]],
    pub(crate) args: &'g [&'g [u8]],
    /// Pass them as globals instead of parameters.
    pub(crate) global: bool,
}

impl Runner {
    /// Creates the thread. The globals of `lua` must still be writable, and `shared` must outlive
    /// the VM. `run` calls a script and returns `true` and its result, or `false` and its error.
    pub(crate) fn new(lua: &Lua, run: &Function, shared: &Shared) -> Result<Self> {
        let run = registry_ref(lua, run)?;
        let global = |name| {
            let table = lua.create_table()?;
            lua.globals().raw_set(name, &table)?;
            registry_ref(lua, &table)
        };
        let globals = [global("KEYS")?, global("ARGV")?];
        let mut thread = std::ptr::null_mut();
        // SAFETY: the new thread stays in the registry for as long as the VM lives.
        unsafe {
            lua.exec_raw::<()>((), |state| {
                thread = ffi::lua_newthread(state);
                ffi::lua_ref(state, -1);
                ffi::lua_settop(state, 0);
                budget::install(state, shared);
            })?;
        }
        Ok(Runner { thread, run, globals })
    }

    /// Starts the script in `begins` (a registry reference), or resumes the paused one if `None`.
    pub(crate) fn run(
        &mut self,
        lua: &Lua,
        begins: Option<(c_int, ScriptArgs<'_>)>,
        ending: &mut ResultWriter<'_, '_>,
    ) -> Outcome {
        let thread = self.thread;
        let (mut outcome, mut clean) = (Outcome::Done, false);
        // SAFETY: the thread is idle or paused, and errors are caught by `exec_raw`.
        let ran = unsafe {
            lua.exec_raw::<()>((), |state| {
                let count = begins.map_or(0, |(script, given)| self.load(script, given));
                outcome = match ffi::lua_resume_(thread, state, count) {
                    ffi::LUA_OK => {
                        let outcome = ending.write(thread);
                        ffi::lua_settop(thread, 0);
                        clean = true;
                        outcome
                    }
                    ffi::LUA_YIELD => Outcome::Paused,
                    _ => ending.write_error(thread),
                };
            })
        };
        if let Err(error) = ran {
            ending.fail(error.to_string().as_bytes());
            outcome = Outcome::Done;
        }
        if outcome != Outcome::Paused && !clean {
            self.reset(lua);
        }
        outcome
    }

    /// Pushes a script and its inputs on the thread. Returns the wrapper's argument count.
    ///
    /// # Safety
    ///
    /// The thread is idle, and the caller catches out-of-memory errors.
    unsafe fn load(&self, script: c_int, given: ScriptArgs<'_>) -> c_int {
        let (thread, registry) = (self.thread, ffi::LUA_REGISTRYINDEX);
        let mut count = 1;
        // SAFETY: guaranteed by the caller; the registry references were created by `new`.
        unsafe {
            ffi::lua_rawcheckstack(thread, 8);
            ffi::lua_rawgeti_(thread, registry, self.run);
            ffi::lua_rawgeti_(thread, registry, script);
            for (table, items) in self.globals.into_iter().zip([given.keys, given.args]) {
                if given.global {
                    ffi::lua_rawgeti_(thread, registry, table);
                    ffi::lua_cleartable(thread, -1);
                    ffi::lua_pushnil(thread);
                    ffi::lua_setmetatable(thread, -2);
                    fill(thread, items);
                    ffi::lua_settop(thread, -2);
                } else {
                    ffi::lua_createtable(thread, items.len() as c_int, 0);
                    fill(thread, items);
                    count += 1;
                }
            }
        }
        count
    }

    /// Resets the thread, discarding any paused script.
    pub(crate) fn reset(&mut self, lua: &Lua) {
        let thread = self.thread;
        // SAFETY: nothing runs on the thread now.
        let cleared = unsafe { lua.exec_raw::<()>((), |_| ffi::lua_resetthread(thread)) };
        debug_assert!(cleared.is_ok());
    }
}

/// Writes a finished script's result or error as a reply.
pub(crate) struct ResultWriter<'e, 'r> {
    /// Its name in errors.
    pub(crate) name: &'e str,
    /// The protocol that the script has selected.
    pub(crate) protocol: &'e Cell<Protocol>,
    pub(crate) reply: &'e mut Reply<'r>,
}

impl ResultWriter<'_, '_> {
    /// Writes what the script gave back, or its error.
    unsafe fn write(&mut self, thread: *mut ffi::lua_State) -> Outcome {
        // SAFETY: the wrapper returns a success flag and the script's results, of which only the
        // first is used.
        unsafe {
            ffi::lua_settop(thread, 2);
            if ffi::lua_toboolean(thread, -2) != 0 {
                let counted =
                    ffi::lua_type(thread, -1) == ffi::LUA_TTABLE && is_counted_error(thread);
                to_reply::write(thread, self.protocol.get(), self.reply);
                return if counted { Outcome::Failed } else { Outcome::Done };
            }
            self.write_error(thread)
        }
    }

    /// Writes the error at the top.
    unsafe fn write_error(&mut self, thread: *mut ffi::lua_State) -> Outcome {
        // SAFETY: the thread has ended.
        unsafe {
            if ffi::lua_type(thread, -1) != ffi::LUA_TTABLE {
                let text = ffi::lua_type(thread, -1) == ffi::LUA_TSTRING;
                // When memory is exhausted, even the error handler cannot run.
                let full = ffi::lua_totalbytes(thread, -1) > crate::engine::MAX_MEMORY / 4 * 3;
                self.fail(match (full, text) {
                    (true, _) => b"not enough memory",
                    (_, true) => bytes(thread, -1),
                    (..) => b"execution failure",
                });
                return Outcome::Done;
            }
            let mut text = string(thread, c"err").unwrap_or_else(|| b"ERR unknown error".to_vec());
            if let (Some(source), Some(line)) = (string(thread, c"source"), string(thread, c"line"))
            {
                text.extend_from_slice(format!(" script: {}, on ", self.name).as_bytes());
                text.extend_from_slice(&[&source[..], b":", &line, b"."].concat());
            }
            self.reply.error_bytes(&text);
            if is_counted_error(thread) { Outcome::Failed } else { Outcome::Done }
        }
    }

    fn fail(&mut self, why: &[u8]) {
        let start = format!("ERR Error running script {}, ", self.name);
        let why = &why[..why.len().min(100)];
        self.reply.error_bytes(&[start.as_bytes(), why].concat());
    }
}

/// Whether the table at the top is the error of a command, which has been counted.
unsafe fn is_counted_error(state: *mut ffi::lua_State) -> bool {
    // SAFETY: there is a table.
    unsafe {
        let error = ffi::lua_rawgetfield(state, -1, c"err".as_ptr()) == ffi::LUA_TSTRING;
        let kind = ffi::lua_rawgetfield(state, -2, c"ignore_error_stats_update".as_ptr());
        let counted = kind == ffi::LUA_TBOOLEAN && ffi::lua_toboolean(state, -1) != 0;
        ffi::lua_settop(state, -3);
        error && counted
    }
}

/// The text of a field of the table at the top, if it has one.
unsafe fn string(state: *mut ffi::lua_State, name: &CStr) -> Option<Vec<u8>> {
    // SAFETY: there is a table; `lua_tolstring` may write a number as text in place.
    unsafe {
        ffi::lua_rawgetfield(state, -1, name.as_ptr());
        let text = (ffi::lua_isstring(state, -1) != 0).then(|| bytes(state, -1).to_vec());
        ffi::lua_settop(state, -2);
        text
    }
}

/// Puts strings into the table at the top.
unsafe fn fill(state: *mut ffi::lua_State, items: &[&[u8]]) {
    // SAFETY: as in `load`.
    unsafe {
        for (index, item) in items.iter().enumerate() {
            push_bytes(state, item);
            ffi::lua_rawseti_(state, -2, index as c_int + 1);
        }
    }
}

/// Stores a value in the registry and returns its reference.
pub(crate) fn registry_ref(lua: &Lua, value: impl IntoLua) -> Result<c_int> {
    let mut number = 0;
    // SAFETY: it is the only value on the stack.
    unsafe { lua.exec_raw::<()>(value, |state| number = ffi::lua_ref(state, 1))? };
    Ok(number)
}

/// Releases a reference returned by [`registry_ref`].
pub(crate) fn registry_unref(lua: &Lua, number: c_int) {
    // SAFETY: the number came from `registry_ref`.
    let done = unsafe {
        lua.exec_raw::<()>((), |state| {
            ffi::lua_unref(state, number);
        })
    };
    debug_assert!(done.is_ok());
}
