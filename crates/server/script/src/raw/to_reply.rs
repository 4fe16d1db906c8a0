//! Converts a script's return value to a reply.

use super::call::bytes;
use mlua::ffi;
use std::ffi::{CStr, c_int};
use wire::reply::{CRLF, Protocol, Reply};

/// Maximum table nesting, as limited by Redis's Lua stack.
const MAX_DEPTH: usize = 7995;

/// A partly written table, which is on the Lua stack.
enum Table {
    /// The next index, and the last one.
    Array(c_int, c_int),
    /// The iterator position, and whether the value of the last written key is on the stack.
    Map(c_int, bool),
    /// The iterator position.
    Set(c_int),
}

/// Pops the top value and writes it. `protocol` is the script's protocol (`redis.setresp`), which
/// determines how booleans are converted.
///
/// # Safety
///
/// `state` has a value on its stack, and the caller catches Lua errors.
pub(super) unsafe fn write(state: *mut ffi::lua_State, protocol: Protocol, reply: &mut Reply<'_>) {
    let mut open: Vec<Table> = Vec::new();
    // SAFETY: the stack is grown for each table and one of its entries.
    unsafe {
        loop {
            ffi::luaL_checkstack(state, 8, c"value nests too deep".as_ptr());
            match one(state, protocol, reply) {
                Some(_) if open.len() >= MAX_DEPTH => {
                    ffi::lua_settop(state, -2);
                    reply.error("ERR reached lua stack limit");
                }
                Some(table) => {
                    begin(state, &table, reply);
                    open.push(table);
                }
                None => ffi::lua_settop(state, -2),
            }
            while let Some(table) = open.last_mut() {
                if next(state, table) {
                    break;
                }
                ffi::lua_settop(state, -2);
                open.pop();
            }
            if open.is_empty() {
                return;
            }
        }
    }
}

/// Writes the top value, or returns it as a table if it is an aggregate.
unsafe fn one(
    state: *mut ffi::lua_State,
    protocol: Protocol,
    reply: &mut Reply<'_>,
) -> Option<Table> {
    // SAFETY: as for `write`.
    unsafe {
        match ffi::lua_type(state, -1) {
            ffi::LUA_TSTRING => reply.bulk(bytes(state, -1)),
            ffi::LUA_TNUMBER => reply.integer(whole(ffi::lua_tonumber(state, -1))),
            ffi::LUA_TBOOLEAN => match (ffi::lua_toboolean(state, -1) != 0, protocol) {
                (false, Protocol::Resp2) => reply.null(),
                (true, Protocol::Resp2) => reply.integer(1),
                (value, Protocol::Resp3) => reply.boolean(value),
            },
            ffi::LUA_TTABLE => return table(state, reply),
            _ => reply.null(),
        }
    }
    None
}

/// Casts to `i64` as C does on x86-64.
fn whole(number: f64) -> i64 {
    let fits = number >= i64::MIN as f64 && number < i64::MAX as f64;
    if fits { number as i64 } else { i64::MIN }
}

/// Writes a table that represents a scalar, or returns it if it is an aggregate.
unsafe fn table(state: *mut ffi::lua_State, reply: &mut Reply<'_>) -> Option<Table> {
    // SAFETY: as for `write`.
    unsafe {
        match named(state, reply) {
            Named::Written => return None,
            Named::Table(table) => return Some(table),
            Named::Not => {}
        }
        let (len, mut end) = (ffi::lua_objlen_(state, -1), 0);
        while end < len && ffi::lua_rawgeti_(state, -1, end + 1) != ffi::LUA_TNIL {
            ffi::lua_settop(state, -2);
            end += 1;
        }
        if end < len {
            ffi::lua_settop(state, -2);
        }
        Some(Table::Array(1, end))
    }
}

enum Named {
    Written,
    /// The inner `map` or `set` table has replaced the outer one on the stack.
    Table(Table),
    Not,
}

/// Checks for the special fields (`err`, `ok`, `double` and others) in Redis's order.
unsafe fn named(state: *mut ffi::lua_State, reply: &mut Reply<'_>) -> Named {
    // SAFETY: as for `write`. `field` has left the value at the top.
    unsafe {
        if field(state, c"err", ffi::LUA_TSTRING) {
            let text = bytes(state, -1);
            let end = text.iter().rposition(|byte| !matches!(byte, b'\r' | b'\n'));
            reply.error_bytes(&text[..end.map_or(0, |end| end + 1)]);
        } else if field(state, c"ok", ffi::LUA_TSTRING) {
            line(b'+', bytes(state, -1), reply);
        } else if field(state, c"double", ffi::LUA_TNUMBER) {
            reply.double(ffi::lua_tonumber(state, -1));
        } else if field(state, c"big_number", ffi::LUA_TSTRING) {
            let text = String::from_utf8_lossy(bytes(state, -1)).replace(['\r', '\n'], " ");
            reply.big_number(&text);
        } else if field(state, c"verbatim_string", ffi::LUA_TTABLE) {
            if !verbatim(state, reply) {
                ffi::lua_settop(state, -2);
                return Named::Not;
            }
        } else if field(state, c"map", ffi::LUA_TTABLE) {
            ffi::lua_remove(state, -2);
            return Named::Table(Table::Map(0, false));
        } else if field(state, c"set", ffi::LUA_TTABLE) {
            ffi::lua_remove(state, -2);
            return Named::Table(Table::Set(0));
        } else {
            return Named::Not;
        }
        ffi::lua_settop(state, -2);
    }
    Named::Written
}

/// Pushes the field of a table, if it is of this kind.
unsafe fn field(state: *mut ffi::lua_State, name: &CStr, kind: c_int) -> bool {
    // SAFETY: as for `write`.
    unsafe {
        let found = ffi::lua_rawgetfield(state, -1, name.as_ptr()) == kind;
        if !found {
            ffi::lua_settop(state, -2);
        }
        found
    }
}

/// Writes a single-line reply, truncated at the first NUL as in C.
fn line(kind: u8, text: &[u8], reply: &mut Reply<'_>) {
    let text = text.split(|byte| *byte == 0).next().unwrap_or_default();
    let text: Vec<u8> =
        text.iter().map(|&b| if matches!(b, b'\r' | b'\n') { b' ' } else { b }).collect();
    reply.raw(&[kind]);
    reply.raw(&text);
    reply.raw(CRLF);
}

/// Writes a verbatim string. Returns false if `format` or `string` is missing.
unsafe fn verbatim(state: *mut ffi::lua_State, reply: &mut Reply<'_>) -> bool {
    // SAFETY: as for `write`.
    unsafe {
        if !field(state, c"format", ffi::LUA_TSTRING) {
            return false;
        }
        let mut format = *b"txt";
        let given = bytes(state, -1);
        let len = given.len().min(3);
        format[..len].copy_from_slice(&given[..len]);
        ffi::lua_settop(state, -2);
        if !field(state, c"string", ffi::LUA_TSTRING) {
            return false;
        }
        reply.verbatim(format, bytes(state, -1));
        ffi::lua_settop(state, -2);
        true
    }
}

/// Writes an aggregate's header.
unsafe fn begin(state: *mut ffi::lua_State, table: &Table, reply: &mut Reply<'_>) {
    // SAFETY: as for `write`.
    let entries = || unsafe {
        let (mut count, mut at) = (0, 0);
        loop {
            at = ffi::lua_rawiter(state, -1, at);
            if at < 0 {
                return count;
            }
            ffi::lua_settop(state, -3);
            count += 1;
        }
    };
    match table {
        Table::Array(_, end) => reply.array(*end as usize),
        Table::Map(..) => reply.map(entries()),
        Table::Set(_) => reply.set(entries()),
    }
}

/// Pushes the next element of the top table. Returns false at the end.
unsafe fn next(state: *mut ffi::lua_State, table: &mut Table) -> bool {
    // SAFETY: as for `write`.
    unsafe {
        match table {
            Table::Array(index, end) => {
                if index > end {
                    return false;
                }
                ffi::lua_rawgeti_(state, -1, *index);
                *index += 1;
            }
            // The key has been written and popped, so its value is on top.
            Table::Map(_, pending @ true) => *pending = false,
            Table::Map(at, pending) => {
                *at = ffi::lua_rawiter(state, -1, *at);
                if *at < 0 {
                    return false;
                }
                ffi::lua_insert(state, -2);
                *pending = true;
            }
            Table::Set(at) => {
                *at = ffi::lua_rawiter(state, -1, *at);
                if *at < 0 {
                    return false;
                }
                ffi::lua_settop(state, -2);
            }
        }
    }
    true
}
