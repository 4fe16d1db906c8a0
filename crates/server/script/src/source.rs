//! Compiles the text of a script, of a library or of `loadstring`.

use crate::library::error_message;
use crate::translate::{SyntaxError, translate};
use mlua::chunk::{Chunk, ChunkMode};
use mlua::{Function, Lua};

/// Compiles a text under a chunk name; `prepare` sets further options. Only text is accepted,
/// because the VM trusts bytecode.
///
/// A text that is not Lua 5.1 is compiled as Luau, because the function libraries in data
/// files and backups may use its extensions.
pub(crate) fn compile(
    lua: &Lua,
    text: &[u8],
    name: &str,
    prepare: impl for<'a> FnOnce(Chunk<'a>) -> Chunk<'a>,
) -> Result<Function, String> {
    let load = |text: &[u8]| {
        prepare(lua.load(text).set_name(name).set_mode(ChunkMode::Text)).into_function()
    };
    match translate(text) {
        Ok(translated) => load(&translated).map_err(|error| error_message(&error)),
        Err(SyntaxError { line, message }) => {
            // Luau would take a zero byte for the end of the text.
            let function = if text.contains(&0) { None } else { load(text).ok() };
            function.ok_or_else(|| format!("{}:{line}: {message}", shown(name)))
        }
    }
}

/// A chunk name as errors show it.
fn shown(name: &str) -> String {
    if let Some(name) = name.strip_prefix(['@', '=']) {
        return name.into();
    }
    let start: String =
        name.chars().take_while(|letter| !matches!(letter, '\r' | '\n')).take(63).collect();
    let more = if start.len() < name.len() { "..." } else { "" };
    format!("[string \"{start}{more}\"]")
}
