//! The Lua libraries that Redis provides to scripts.

#[cfg(test)]
mod answers;
mod arguments;
mod bit;
mod cjson;
mod cmsgpack;
mod error_messages;
mod gsub;
mod random;
#[cfg(test)]
mod round_trips;
mod stdlib;
mod strtod;
mod structure;

pub(crate) use error_messages::{error_message, reword};
use mlua::{Lua, Result, Table};

/// Maximum output size of `cjson` and `cmsgpack` in bytes. Repeated references to a table can
/// expand to more than fits in memory.
const TEXT_MAX: usize = 512 << 20;

/// Lua 5.1's stack limit for a C function (`LUAI_MAXCSTACK`). It limits the nesting depth and the
/// number of results in Redis's libraries.
pub(crate) const SLOTS_MAX: usize = 8000;

/// Installs all libraries. Returns the table of hidden globals, which is the fallback for global
/// lookups.
pub(crate) fn open(lua: &Lua) -> Result<Table> {
    stdlib::adapt_globals(lua)?;
    let globals = lua.globals();
    globals.set("bit", bit::open(lua)?)?;
    globals.set("cjson", cjson::open(lua)?)?;
    globals.set("cmsgpack", cmsgpack::open(lua)?)?;
    globals.set("struct", structure::open(lua)?)?;
    stdlib::hidden_globals(lua)
}
