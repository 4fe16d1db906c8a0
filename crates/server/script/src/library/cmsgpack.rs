//! The `cmsgpack` library: MessagePack encoding and decoding.

mod pack;
mod unpack;

use super::arguments::{Arguments, error};
use crate::raw::Builder;
use mlua::{Lua, MultiValue, Result, Table, Value};
use std::rc::Rc;

/// Builds the library table.
pub(super) fn open(lua: &Lua) -> Result<Table> {
    let table = lua.create_table()?;
    let pack = |lua: &Lua, values| pack(&Arguments::new(lua, "pack", values));
    table.raw_set("pack", lua.create_function(pack)?)?;
    let builder = Rc::new(Builder::new(lua)?);
    let add = |name, request: fn(&Arguments) -> Result<Request>| {
        let builder = Rc::clone(&builder);
        let call = move |lua: &Lua, values: MultiValue| {
            let arguments = Arguments::new(lua, name, values);
            unpack(&arguments, &request(&arguments)?, &builder)
        };
        table.raw_set(name, lua.create_function(call)?)
    };
    add("unpack", |_| Ok(Request { limit: 0, offset: 0 }))?;
    add("unpack_one", |given| Ok(Request { limit: 1, offset: given.integer_or(2, 0)? }))?;
    add("unpack_limit", |given| {
        Ok(Request { limit: given.integer(2)?, offset: given.integer_or(3, 0)? })
    })?;
    table.raw_set("_NAME", "cmsgpack")?;
    table.raw_set("_VERSION", "lua-cmsgpack 0.4.0")?;
    table.raw_set("_COPYRIGHT", "Copyright (C) 2012, Salvatore Sanfilippo")?;
    table.raw_set("_DESCRIPTION", "MessagePack C implementation for Lua")?;
    Ok(table)
}

/// How many values to unpack, and from which byte offset. If both are 0, all values.
struct Request {
    limit: i64,
    offset: i64,
}

fn pack(arguments: &Arguments) -> Result<mlua::LuaString> {
    if arguments.len() == 0 {
        return Err(arguments.bad(0, "MessagePack pack needs input."));
    }
    let mut out = Vec::new();
    for value in arguments.values() {
        pack::pack(arguments.lua(), value, &mut out)?;
    }
    arguments.lua().create_string(out)
}

/// Returns the values, preceded by the next offset unless all values were requested.
fn unpack(arguments: &Arguments, request: &Request, builder: &Builder) -> Result<MultiValue> {
    let text = arguments.string(1)?;
    let text = &*text.as_bytes();
    let &Request { limit, offset } = request;
    let len = text.len() as i32;
    if limit < 0 || offset < 0 {
        let (request, offset) = ("Invalid request to unpack", offset as i32);
        // Redis names the text's length as the limit.
        return Err(error(format!("{request} with offset of {offset} and limit of {len}.")));
    }
    let Some(start) = usize::try_from(offset).ok().filter(|&start| start <= text.len()) else {
        let offset = offset as i32;
        return Err(error(format!("Start offset {offset} greater than input length {len}.")));
    };
    let all = limit == 0 && offset == 0;
    let (limit, slots) = if all { (i32::MAX.into(), arguments.len()) } else { (limit, 1) };
    let (plan, end) = unpack::unpack(text, start, limit, slots)?;
    let mut values: MultiValue = builder.build(plan)?;
    if !all {
        let next = if end == text.len() { -1 } else { end as i64 };
        values.push_front(Value::Integer(next));
    }
    Ok(values)
}
