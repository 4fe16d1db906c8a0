//! `string.gsub` with Lua 5.1's replacement syntax, in which `%` escapes any character. Luau
//! accepts only digits and `%` after it.

use mlua::chunk::Compiler;
use mlua::{Function, Lua, LuaString, Result};

/// Written in Lua, so that errors and their values pass from a replacing function to the caller.
const WRAPPER: &str = "
    local gsub, find, type, rewrite = ...
    return function(text, pattern, with, count)
        if type(with) == 'string' and find(with, '%', 1, true) then
            with = rewrite(with)
        end
        return gsub(text, pattern, with, count)
    end";

/// Returns the wrapper around Luau's `gsub`.
pub(super) fn open(lua: &Lua, string: &mlua::Table) -> Result<Function> {
    let rewrite = |lua: &Lua, text: LuaString| match rewrite(&text.as_bytes()) {
        Some(written) => lua.create_string(written),
        None => Ok(text),
    };
    let rewrite = lua.create_function(rewrite)?;
    // Without debug info, errors report the script's line instead of the wrapper's.
    let chunk = lua.load(WRAPPER).set_compiler(Compiler::new().set_debug_level(0));
    let (gsub, find) = (string.raw_get::<Function>("gsub")?, string.raw_get::<Function>("find")?);
    chunk.call((gsub, find, lua.globals().raw_get::<Function>("type")?, rewrite))
}

/// Rewrites a replacement string for Luau, or returns `None` if it is already valid.
fn rewrite(text: &[u8]) -> Option<Vec<u8>> {
    let mut written = None;
    let mut at = 0;
    while let Some(found) = text[at..].iter().position(|&byte| byte == b'%') {
        at += found;
        // As in a C string, the byte after the end is NUL.
        let next = text.get(at + 1).copied().unwrap_or(0);
        if !next.is_ascii_digit() && next != b'%' {
            let written = written.get_or_insert_with(|| (Vec::new(), 0));
            written.0.extend_from_slice(&text[written.1..at]);
            written.0.push(next);
            written.1 = text.len().min(at + 2);
        }
        at = text.len().min(at + 2);
    }
    let (mut written, end) = written?;
    written.extend_from_slice(&text[end..]);
    Some(written)
}
