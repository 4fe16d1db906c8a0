//! Positions in strings as Lua 5.1 reads them.
//!
//! Luau converts a position to 32 bits, so `('abc'):sub(1, 9999999999)` is empty, and it finds
//! nothing after the end of a string. These functions bring positions into range and then run
//! Luau's own on the same stack.

use mlua::{Function, Lua, Result, Table, ffi};
use std::ffi::c_int;

/// Replaces the functions of the string library that take positions.
pub(crate) fn clamp_positions(lua: &Lua, string: &Table) -> Result<()> {
    let functions: [(_, ffi::lua_CFunction); 4] =
        [(c"sub", range), (c"byte", range), (c"find", search), (c"match", search)];
    for (name, wrapper) in functions {
        let original: Function = string.raw_get(&*name.to_string_lossy())?;
        // SAFETY: the original is the only value on the stack, and becomes the upvalue.
        let wrapper: Function = unsafe {
            lua.exec_raw(original, |state| ffi::lua_pushcclosured(state, wrapper, name.as_ptr(), 1))
        }?;
        string.raw_set(&*name.to_string_lossy(), wrapper)?;
    }
    Ok(())
}

/// `sub` and `byte`.
unsafe extern "C-unwind" fn range(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: called by the VM.
    unsafe {
        clamp(state, 2, f64::from(c_int::MAX - 1));
        clamp(state, 3, f64::from(c_int::MAX - 1));
        run_original(state)
    }
}

/// `find` and `match`.
unsafe extern "C-unwind" fn search(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: called by the VM; the length of a number is that of its text.
    unsafe {
        if ffi::lua_gettop(state) >= 3 && ffi::lua_isstring(state, 1) != 0 {
            clamp(state, 3, super::call::bytes(state, 1).len() as f64 + 1.0);
        }
        run_original(state)
    }
}

/// Brings the argument at `index` into range, if it is a number.
///
/// # Safety
/// `state` runs a function, which has room for one more value.
unsafe fn clamp(state: *mut ffi::lua_State, index: c_int, most: f64) {
    let mut is_number = 0;
    // SAFETY: guaranteed by the caller; an index beyond the arguments is no number.
    unsafe {
        let position = ffi::lua_tonumberx(state, index, &raw mut is_number);
        let least = f64::from(c_int::MIN / 2);
        if is_number != 0 && !(least..=most).contains(&position) {
            // Lua converts a value outside the 64-bit range to the lowest integer.
            let is_high = position > most && position < i64::MAX as f64;
            ffi::lua_pushnumber(state, if is_high { most } else { least });
            ffi::lua_replace(state, index);
        }
    }
}

/// # Safety
/// `state` runs one of the functions above, whose originals have no upvalues of their own.
unsafe fn run_original(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: guaranteed by the caller.
    unsafe { ffi::lua_tocfunction(state, ffi::lua_upvalueindex(1)).map_or(0, |run| run(state)) }
}
