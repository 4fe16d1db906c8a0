//! Converts a command's reply to a Lua value.

use super::call::push_bytes;
use mlua::ffi;
use std::ffi::CStr;
use wire::number;

/// Pushes a reply.
///
/// # Safety
/// `state` is a running thread, whose caller catches errors.
pub(super) unsafe fn push(state: *mut ffi::lua_State, reply: &[u8]) {
    // SAFETY: guaranteed by the caller.
    unsafe { Reader { rest: reply }.push(state) };
}

/// Pushes an error table. `counted` marks an error that is already counted in the error statistics.
///
/// # Safety
///
/// As for [`push`].
pub(super) unsafe fn push_error(state: *mut ffi::lua_State, text: &[u8], counted: bool) {
    // SAFETY: guaranteed by the caller.
    unsafe {
        push_field(state, c"err", text);
        if counted {
            ffi::lua_pushboolean(state, 1);
            ffi::lua_rawsetfield(state, -2, c"ignore_error_stats_update".as_ptr());
        }
    }
}

/// Pushes a table with one field.
///
/// # Safety
/// As for [`push`].
unsafe fn push_field(state: *mut ffi::lua_State, name: &CStr, text: &[u8]) {
    // SAFETY: guaranteed by the caller.
    unsafe {
        ffi::lua_createtable(state, 0, 1);
        push_bytes(state, text);
        ffi::lua_rawsetfield(state, -2, name.as_ptr());
    }
}

/// Reads a reply written by this server, which is therefore complete and of bounded depth.
struct Reader<'r> {
    rest: &'r [u8],
}

impl<'r> Reader<'r> {
    /// The rest of the line.
    fn line(&mut self) -> &'r [u8] {
        let end = self.rest.windows(2).position(|pair| pair == b"\r\n").unwrap_or(self.rest.len());
        let (line, rest) = self.rest.split_at(end);
        self.rest = rest.get(2..).unwrap_or_default();
        line
    }

    /// A length or a number.
    fn integer(&mut self) -> i64 {
        number::parse_i64(self.line()).unwrap_or_default()
    }

    /// Reads `len` bytes and skips the line ending.
    fn bulk(&mut self, len: i64) -> &'r [u8] {
        let (bulk, rest) = self.rest.split_at((len as usize).min(self.rest.len()));
        self.rest = rest.get(2..).unwrap_or_default();
        bulk
    }

    unsafe fn push(&mut self, state: *mut ffi::lua_State) {
        let Some((kind, rest)) = self.rest.split_first() else { return };
        self.rest = rest;
        // SAFETY: as for `push` above.
        unsafe {
            ffi::luaL_checkstack(state, 8, c"reply nests too deep".as_ptr());
            match kind {
                b'+' => push_field(state, c"ok", self.line()),
                b'-' => push_error(state, self.line(), true),
                b':' => ffi::lua_pushnumber(state, self.integer() as f64),
                b'$' => match self.integer() {
                    -1 => ffi::lua_pushboolean(state, 0),
                    len => push_bytes(state, self.bulk(len)),
                },
                b'*' => match self.integer() {
                    -1 => ffi::lua_pushboolean(state, 0),
                    len => self.array(state, len),
                },
                b'_' => {
                    self.line();
                    ffi::lua_pushnil(state);
                }
                b'#' => ffi::lua_pushboolean(state, i32::from(self.line() == b"t")),
                _ => self.push_rare(*kind, state),
            }
        }
    }

    unsafe fn array(&mut self, state: *mut ffi::lua_State, len: i64) {
        // SAFETY: as for `push` above.
        unsafe {
            ffi::lua_createtable(state, i32::try_from(len).unwrap_or(0), 0);
            for index in 1..=len as i32 {
                self.push(state);
                ffi::lua_rawseti_(state, -2, index);
            }
        }
    }

    /// Pushes a RESP3-only type.
    unsafe fn push_rare(&mut self, kind: u8, state: *mut ffi::lua_State) {
        // SAFETY: as for `push` above.
        unsafe {
            match kind {
                b',' => {
                    ffi::lua_createtable(state, 0, 1);
                    let value = number::parse_f64(self.line()).unwrap_or(f64::NAN);
                    ffi::lua_pushnumber(state, value);
                    ffi::lua_rawsetfield(state, -2, c"double".as_ptr());
                }
                b'(' => push_field(state, c"big_number", self.line()),
                b'=' => {
                    let len = self.integer();
                    let (format, text) = self.bulk(len).split_at_checked(4).unwrap_or_default();
                    ffi::lua_createtable(state, 0, 1);
                    push_field(state, c"string", text);
                    push_bytes(state, format.get(..3).unwrap_or_default());
                    ffi::lua_rawsetfield(state, -2, c"format".as_ptr());
                    ffi::lua_rawsetfield(state, -2, c"verbatim_string".as_ptr());
                }
                b'%' | b'~' => self.pairs(kind == b'%', state),
                b'|' => {
                    // Attributes are hidden from scripts.
                    for _ in 0..self.integer() * 2 {
                        self.push(state);
                        ffi::lua_settop(state, -2);
                    }
                    self.push(state);
                }
                b'>' => {
                    let len = self.integer();
                    self.array(state, len);
                }
                _ => ffi::lua_pushnil(state),
            }
        }
    }

    /// Pushes a map, or a set as a table whose values are `true`.
    unsafe fn pairs(&mut self, map: bool, state: *mut ffi::lua_State) {
        let len = self.integer();
        // SAFETY: as for `push` above. No command returns a null key.
        unsafe {
            ffi::lua_createtable(state, 0, 1);
            ffi::lua_createtable(state, 0, i32::try_from(len).unwrap_or(0));
            for _ in 0..len {
                self.push(state);
                if map {
                    self.push(state);
                } else {
                    ffi::lua_pushboolean(state, 1);
                }
                ffi::lua_rawset(state, -3);
            }
            let name = if map { c"map" } else { c"set" };
            ffi::lua_rawsetfield(state, -2, name.as_ptr());
        }
    }
}
