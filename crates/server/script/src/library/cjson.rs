//! The `cjson` library: JSON encoding and decoding.

mod decode;
mod encode;
mod settings;

use super::arguments::Arguments;
use crate::raw::Builder;
use mlua::{Lua, MultiValue, Result, Table, Value};
use settings::Settings;
use std::cell::RefCell;
use std::rc::Rc;

/// Maximum capacity of the buffer that an encoder keeps between calls.
const KEPT_MAX: usize = 1 << 16;

/// Builds the library table. `cjson.new` returns another one with its own settings.
pub(super) fn open(lua: &Lua) -> Result<Table> {
    let table = lua.create_table()?;
    let settings = Rc::new(Settings::default());
    settings::open(lua, &table, &settings)?;
    table.raw_set("encode", encoder(lua, Rc::clone(&settings))?)?;
    table.raw_set("decode", decoder(lua, settings)?)?;
    table.raw_set("new", lua.create_function(|lua, _: MultiValue| open(lua))?)?;
    table.raw_set("null", Value::NULL)?;
    table.raw_set("_NAME", "cjson")?;
    table.raw_set("_VERSION", "2.1.0")?;
    Ok(table)
}

fn encoder(lua: &Lua, settings: Rc<Settings>) -> Result<mlua::Function> {
    let kept = RefCell::new(Vec::new());
    lua.create_function(move |lua, values: MultiValue| {
        let arguments = Arguments::new(lua, "encode", values);
        let Some(value) = arguments.get(1).filter(|_| arguments.len() == 1) else {
            return Err(arguments.bad(1, "expected 1 argument"));
        };
        let mut text = kept.take();
        text.clear();
        encode::encode(lua, value, &settings, &mut text)?;
        let json = lua.create_string(&text);
        if text.capacity() <= KEPT_MAX {
            kept.replace(text);
        }
        json
    })
}

fn decoder(lua: &Lua, settings: Rc<Settings>) -> Result<mlua::Function> {
    let builder = Builder::new(lua)?;
    lua.create_function(move |lua, values: MultiValue| {
        let arguments = Arguments::new(lua, "decode", values);
        if arguments.len() != 1 {
            return Err(arguments.bad(1, "expected 1 argument"));
        }
        let text = arguments.string(1)?;
        let text = text.as_bytes();
        builder.build::<Value>(decode::decode(&text, &settings)?)
    })
}
