//! Adapts Luau's standard library to Redis's Lua 5.1 by removing extensions and adding or replacing
//! functions. `answers/differences.txt` lists the remaining differences.

use super::arguments::{Arguments, error};
use super::{TEXT_MAX, error_message, gsub, random};
use crate::translate::{EXPONENT, LENGTH, PACK};
use mlua::chunk::Compiler;
use mlua::{Function, Lua, MultiValue, Result, Table, Value};

/// The globals that are kept, in addition to Redis's libraries. Redis 7.0.15 removes `getfenv`,
/// `setfenv` and `newproxy` since its security fixes of 2025; `os.clock` is from later versions.
const GLOBALS: &[&str] = &[
    "_G",
    "_VERSION",
    "assert",
    "collectgarbage",
    "coroutine",
    "error",
    "gcinfo",
    "getmetatable",
    "ipairs",
    "load",
    "loadstring",
    "math",
    "next",
    "os",
    "pairs",
    "pcall",
    "rawequal",
    "rawget",
    "rawset",
    "select",
    "setmetatable",
    "string",
    "table",
    "tonumber",
    "tostring",
    "type",
    "unpack",
    "xpcall",
];

/// The members of the standard libraries that are kept.
const MEMBERS: &[(&str, &[&str])] = &[
    ("coroutine", &["create", "resume", "running", "status", "wrap", "yield"]),
    ("os", &["clock"]),
    (
        "math",
        &[
            "abs",
            "acos",
            "asin",
            "atan",
            "atan2",
            "ceil",
            "cos",
            "cosh",
            "deg",
            "exp",
            "floor",
            "fmod",
            "frexp",
            "huge",
            "ldexp",
            "log",
            "log10",
            "max",
            "min",
            "mod",
            "modf",
            "pi",
            "pow",
            "rad",
            "random",
            "randomseed",
            "sin",
            "sinh",
            "sqrt",
            "tan",
            "tanh",
        ],
    ),
    (
        "string",
        &[
            "byte", "char", "dump", "find", "format", "gfind", "gmatch", "gsub", "len", "lower",
            "match", "rep", "reverse", "sub", "upper",
        ],
    ),
    (
        "table",
        &["concat", "foreach", "foreachi", "getn", "insert", "maxn", "remove", "setn", "sort"],
    ),
];

/// Adjusts the globals to match Redis.
pub(super) fn adapt_globals(lua: &Lua) -> Result<()> {
    let globals = lua.globals();
    globals.raw_set("_VERSION", "Lua 5.1")?;
    globals.raw_set("collectgarbage", function(lua, "collectgarbage", collect)?)?;
    globals.raw_set("loadstring", function(lua, "loadstring", load_text)?)?;
    globals.raw_set("load", function(lua, "load", load)?)?;
    let math: Table = globals.raw_get("math")?;
    math.raw_set("mod", math.raw_get::<Value>("fmod")?)?;
    random::open(lua, &math)?;
    let string: Table = globals.raw_get("string")?;
    crate::raw::clamp_positions(lua, &string)?;
    string.raw_set("gfind", string.raw_get::<Value>("gmatch")?)?;
    string.raw_set("gsub", gsub::open(lua, &string)?)?;
    string.raw_set("dump", function(lua, "dump", dump)?)?;
    let table: Table = globals.raw_get("table")?;
    table.raw_set("setn", function(lua, "setn", |_| Err(error("'setn' is obsolete")))?)?;
    for (name, members) in MEMBERS {
        keep(&globals.raw_get(*name)?, members)?;
    }
    keep(&globals, GLOBALS)
}

/// Helpers that translated scripts call. They have no debug info, so errors name the script's line.
const HIDDEN: &str = "
    local select, type, length = ...
    return function(...) return { n = select('#', ...), ... } end,
        function(value) return type(value) == 'table' and length(value) or #value end,
        function(value) return value end";

/// Makes those functions globals that `pairs(_G)` does not show, and returns their table.
pub(super) fn hidden_globals(lua: &Lua) -> Result<Table> {
    let globals = lua.globals();
    let [select, kind] = ["select", "type"].map(|name| globals.raw_get::<Function>(name));
    let length = lua.create_function(|_, table: Table| Ok(table.raw_len()))?;
    let chunk = lua.load(HIDDEN).set_compiler(Compiler::new().set_debug_level(0));
    let (pack, length, same): (Function, Function, Function) =
        chunk.call((select?, kind?, length))?;
    let hidden = lua.create_table_from([(PACK, pack), (LENGTH, length), (EXPONENT, same)])?;
    globals.set_metatable(Some(lua.create_table_from([("__index", &hidden)])?))?;
    Ok(hidden)
}

/// Removes all members of a table except `names`.
fn keep(table: &Table, names: &[&str]) -> Result<()> {
    for pair in table.pairs::<mlua::LuaString, Value>() {
        let (name, _) = pair?;
        if !names.iter().any(|known| *name.as_bytes() == *known.as_bytes()) {
            table.raw_set(name, Value::Nil)?;
        }
    }
    Ok(())
}

fn function(
    lua: &Lua,
    name: &'static str,
    call: fn(&Arguments) -> Result<MultiValue>,
) -> Result<Function> {
    lua.create_function(move |lua, values| call(&Arguments::new(lua, name, values)))
}

fn one(value: impl Into<Value>) -> Result<MultiValue> {
    Ok([value.into()].into_iter().collect())
}

/// `collectgarbage`. Options that tune or stop the collector are ignored.
fn collect(given: &Arguments) -> Result<MultiValue> {
    let lua = given.lua();
    let option = if given.is_nil(1) { lua.create_string("collect")? } else { given.string(1)? };
    match &*option.as_bytes() {
        b"collect" => lua.gc_collect()?,
        b"count" => return one(Value::Number(lua.used_memory() as f64 / 1024.0)),
        b"step" => return one(Value::Boolean(lua.gc_step()?)),
        b"stop" | b"restart" => {}
        b"setpause" | b"setstepmul" => return one(Value::Integer(200)),
        _ => {
            let option = option.to_string_lossy();
            return Err(given.bad(1, &format!("invalid option '{option}'")));
        }
    }
    one(Value::Integer(0))
}

/// `loadstring`: returns a function, or nil and an error message.
fn load_text(given: &Arguments) -> Result<MultiValue> {
    let text = given.string(1)?;
    let name = if given.is_nil(2) { text.clone() } else { given.string(2)? };
    Ok(compile(given.lua(), &text.as_bytes(), &name.to_string_lossy()))
}

/// `load`: like `loadstring`, with the source supplied in pieces by a function.
fn load(given: &Arguments) -> Result<MultiValue> {
    let reader = given.function(1)?;
    let name = if given.is_nil(2) { None } else { Some(given.string(2)?.to_string_lossy()) };
    let mut text = Vec::new();
    while text.len() <= TEXT_MAX {
        let part = match reader.call::<Value>(()) {
            Ok(Value::Nil) => break,
            Ok(part) => given.lua().coerce_string(part)?,
            Err(error) => return Ok(failure(given.lua(), &error_message(&error))),
        };
        match part {
            Some(part) if part.as_bytes().is_empty() => break,
            Some(part) => text.extend_from_slice(&part.as_bytes()),
            None => return Ok(failure(given.lua(), "reader function must return a string")),
        }
    }
    Ok(compile(given.lua(), &text, name.as_deref().unwrap_or("=(load)")))
}

fn compile(lua: &Lua, text: &[u8], name: &str) -> MultiValue {
    match crate::source::compile(lua, text, name, |chunk| chunk) {
        Ok(function) => [Value::Function(function)].into_iter().collect(),
        Err(error) => failure(lua, &error),
    }
}

fn failure(lua: &Lua, why: &str) -> MultiValue {
    let why = lua.create_string(why).map_or(Value::Nil, Value::String);
    [Value::Nil, why].into_iter().collect()
}

/// `string.dump`: returns only Lua's bytecode signature, which cannot be loaded.
fn dump(given: &Arguments) -> Result<MultiValue> {
    if given.function(1)?.info().what == "C" {
        return Err(error("unable to dump given function"));
    }
    one(Value::String(given.lua().create_string(b"\x1bLuaQ")?))
}

#[cfg(test)]
mod tests {
    use mlua::{Lua, Value};

    #[test]
    fn globals_are_those_of_redis() {
        let lua = Lua::new();
        crate::library::open(&lua).expect("there is memory");
        let globals = lua.globals();
        let mut names: Vec<_> =
            globals.pairs::<String, Value>().map(|pair| pair.expect("a name").0).collect();
        names.sort();
        let expected = "_G _VERSION assert bit cjson cmsgpack collectgarbage coroutine error \
                        gcinfo getmetatable ipairs load loadstring math next os pairs pcall \
                        rawequal rawget rawset select setmetatable string struct table tonumber \
                        tostring type unpack xpcall";
        assert_eq!(names.join(" "), expected);
    }
}
