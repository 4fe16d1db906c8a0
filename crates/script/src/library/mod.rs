//! The libraries that Redis gives scripts beside the language's own.

#[cfg(test)]
mod answers;
mod arguments;
mod bit;
mod chance;
mod cjson;
mod cmsgpack;
mod gsub;
mod language;
mod numeral;
#[cfg(test)]
mod round_trips;
mod structure;
mod wording;

use mlua::{Lua, Result, Table};
pub(crate) use wording::{plain, reword};

/// What `cjson` and `cmsgpack` write at most, in bytes: a table that is in itself many times over
/// has a text that no memory holds.
const TEXT_MAX: usize = 512 << 20;

/// The slots that Lua 5.1 gives a function, `LUAI_MAXCSTACK`. They bound how deep Redis's libraries
/// go into tables, and how many values they give at once.
pub(crate) const SLOTS_MAX: usize = 8000;

/// Puts all of them into the globals. Returns the table of hidden globals, in which names are
/// looked up that the globals lack.
pub(crate) fn open(lua: &Lua) -> Result<Table> {
    language::bridge(lua)?;
    let globals = lua.globals();
    globals.set("bit", bit::open(lua)?)?;
    globals.set("cjson", cjson::open(lua)?)?;
    globals.set("cmsgpack", cmsgpack::open(lua)?)?;
    globals.set("struct", structure::open(lua)?)?;
    language::hidden_globals(lua)
}
