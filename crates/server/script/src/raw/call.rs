//! `redis.call` and `redis.pcall`: converts Lua arguments to a command and runs it.

use super::from_reply;
use super::shared::Shared;
use mlua::{Function, Lua, Result, ffi};
use std::ffi::c_int;

/// Creates `redis.call` and `redis.pcall`.
pub(crate) fn commands(lua: &Lua, shared: &Shared) -> Result<(Function, Function)> {
    let data = std::ptr::from_ref(shared).cast_mut();
    // SAFETY: both closures capture the address of `shared`, which outlives the VM.
    unsafe {
        lua.exec_raw((), |state| {
            ffi::lua_pushlightuserdata(state, data.cast());
            ffi::lua_pushcclosured(state, call, c"call".as_ptr(), 1);
            ffi::lua_pushlightuserdata(state, data.cast());
            ffi::lua_pushcclosured(state, pcall, c"pcall".as_ptr(), 1);
        })
    }
}

unsafe extern "C-unwind" fn call(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: called by the VM.
    unsafe {
        if run(state) {
            ffi::lua_error(state);
        }
    }
    1
}

unsafe extern "C-unwind" fn pcall(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: called by the VM.
    unsafe { run(state) };
    1
}

/// Runs the command on the stack and replaces it with its result. Returns whether that is an error.
///
/// # Safety
///
/// `state` is running `call` or `pcall`.
unsafe fn run(state: *mut ffi::lua_State) -> bool {
    // SAFETY: the upvalue was set by `commands`. Arguments stay on the stack until the command has
    // run, and the reply is in a Rust buffer.
    unsafe {
        let upvalue = ffi::lua_touserdata(state, ffi::lua_upvalueindex(1));
        let shared = &*upvalue.cast_const().cast::<Shared>();
        shared.budget.charge();
        let mut numbers = Vec::new();
        let Some(args) = arguments(state, &mut numbers) else { return true };
        // If a Lua error unwinds this frame, the buffer is dropped.
        let mut reply = shared.reply.take();
        reply.clear();
        if shared.with_host(|host| host.call(&args, &mut reply)).is_none() {
            push_error(state, "redis.call/pcall can only be called inside a script invocation");
            return true;
        }
        shared.budget.ask_host_soon();
        ffi::lua_settop(state, 0);
        from_reply::push(state, &reply);
        let failed = reply.first() == Some(&b'-');
        if reply.capacity() <= 64 << 10 {
            shared.reply.replace(reply);
        }
        failed
    }
}

/// Returns the arguments on the stack. If they are missing or invalid, pushes an error instead.
///
/// # Safety
///
/// `state` is a running thread whose stack is unchanged while the arguments are used.
unsafe fn arguments(state: *mut ffi::lua_State, numbers: &mut Vec<Vec<u8>>) -> Option<Vec<&[u8]>> {
    // SAFETY: guaranteed by the caller; the VM does not move strings.
    unsafe {
        let count = ffi::lua_gettop(state);
        if count == 0 {
            push_error(state, "Please specify at least one argument for this redis lib call");
            return None;
        }
        let kind = |index| ffi::lua_type(state, index);
        for index in (1..=count).filter(|index| kind(*index) == ffi::LUA_TNUMBER) {
            let mut text = Vec::new();
            write_argument(ffi::lua_tonumber(state, index), &mut text);
            numbers.push(text);
        }
        let mut numbers = numbers.iter();
        let mut args = Vec::with_capacity(count as usize);
        for index in 1..=count {
            args.push(match kind(index) {
                ffi::LUA_TNUMBER => numbers.next()?,
                ffi::LUA_TSTRING => bytes(state, index),
                _ => {
                    push_error(
                        state,
                        "Lua redis lib command arguments must be strings or integers",
                    );
                    return None;
                }
            });
        }
        Some(args)
    }
}

/// A number as an argument of a command, as Redis 7.2 writes it: an integer with all its digits,
/// any other with as few as identify it.
fn write_argument(number: f64, text: &mut Vec<u8>) {
    if number.abs() <= (i64::MAX / 2) as f64 && number.trunc() == number {
        wire::number::write_i64(number as i64, text);
    } else if number.is_nan() {
        super::number::write(number, 17, text);
    } else {
        wire::number::write_f64(number, text);
    }
}

/// The bytes of a string on the stack.
///
/// # Safety
/// There is a string, and it stays there while they are used.
pub(super) unsafe fn bytes<'a>(state: *mut ffi::lua_State, index: c_int) -> &'a [u8] {
    let mut len = 0;
    // SAFETY: guaranteed by the caller.
    unsafe {
        let text = ffi::lua_tolstring(state, index, &raw mut len);
        std::slice::from_raw_parts(text.cast(), len)
    }
}

/// Pushes a string.
///
/// # Safety
/// `state` has room for it; errors of memory are caught outside.
#[inline]
pub(super) unsafe fn push_bytes(state: *mut ffi::lua_State, bytes: &[u8]) {
    // SAFETY: guaranteed by the caller.
    unsafe { ffi::lua_pushlstring_(state, bytes.as_ptr().cast(), bytes.len()) };
}

/// Pushes an error table with the generic `ERR` code.
///
/// # Safety
///
/// As for [`push_bytes`].
unsafe fn push_error(state: *mut ffi::lua_State, text: &str) {
    // SAFETY: guaranteed by the caller.
    unsafe { from_reply::push_error(state, format!("ERR {text}").as_bytes(), false) };
}

/// Raises a Lua error with this message.
///
/// # Safety
///
/// `state` is the running thread.
pub(super) unsafe fn raise(state: *mut ffi::lua_State, text: &str) {
    // SAFETY: guaranteed by the caller. An interrupt may come when the stack is full.
    unsafe {
        ffi::lua_rawcheckstack(state, 4);
        push_error(state, text);
        ffi::lua_error(state);
    }
}
