//! The `struct` library: packs and unpacks C-style binary data.

mod format;

use super::arguments::{Arguments, error, truncate};
use super::{SLOTS_MAX, TEXT_MAX};
use format::{Field, Format, Kind};
use mlua::{Lua, LuaString, MultiValue, Result, Table, Value};

/// Builds the library table.
pub(super) fn open(lua: &Lua) -> Result<Table> {
    let table = lua.create_table()?;
    let pack = |lua: &Lua, values| pack(Arguments::new(lua, "pack", values));
    table.raw_set("pack", lua.create_function(pack)?)?;
    let unpack = |lua: &Lua, values| unpack(&Arguments::new(lua, "unpack", values));
    table.raw_set("unpack", lua.create_function(unpack)?)?;
    let size = |lua: &Lua, values| size(&Arguments::new(lua, "size", values));
    table.raw_set("size", lua.create_function(size)?)?;
    Ok(table)
}

fn pack(mut arguments: Arguments) -> Result<LuaString> {
    let text = arguments.string(1)?;
    let text = text.as_bytes();
    // Where an argument is missing, Redis finds nil.
    arguments.push(Value::Nil);
    let mut format = Format::new(&text, &arguments);
    let (mut out, mut n) = (Vec::new(), 1);
    while let Some(field) = format.next()? {
        out.resize(out.len() + field.padding(out.len()), 0);
        n += usize::from(!matches!(field.kind, Kind::Pad | Kind::Control(_)));
        match field.kind {
            Kind::Integer { .. } => field.put(unsigned(arguments.number(n)?), &mut out),
            Kind::Float => {
                let value = arguments.number(n)? as f32;
                out.extend(field.ordered(value.to_le_bytes()));
            }
            Kind::Double => out.extend(field.ordered(arguments.number(n)?.to_le_bytes())),
            Kind::Pad => out.push(0),
            Kind::Chars | Kind::Terminated => {
                let text = arguments.string(n)?;
                let text = text.as_bytes();
                let len = if field.size == 0 { text.len() } else { field.size };
                // Redis's error names the argument after the one that is too short.
                let part = text.get(..len).ok_or_else(|| arguments.bad(n + 1, "string too short"));
                out.extend_from_slice(part?);
                out.extend((field.kind == Kind::Terminated).then_some(0));
            }
            Kind::Control(option) => format.control(option)?,
        }
        if out.len() > TEXT_MAX {
            return Err(error("not enough memory"));
        }
    }
    arguments.lua().create_string(out)
}

/// `struct.unpack`: returns the values and the next position.
fn unpack(arguments: &Arguments) -> Result<MultiValue> {
    let (text, data) = (arguments.string(1)?, arguments.string(2)?);
    let (text, data) = (text.as_bytes(), &*data.as_bytes());
    let Some(mut at) = (arguments.integer_or(3, 1)? as usize).checked_sub(1) else {
        return Err(arguments.bad(3, "offset must be 1 or greater"));
    };
    let mut format = Format::new(&text, arguments);
    let mut values = MultiValue::new();
    while let Some(field) = format.next()? {
        at = at.wrapping_add(field.padding(at));
        let part = |at, size| {
            part(data, at, size).ok_or_else(|| arguments.bad(2, "data string too short"))
        };
        let bytes = part(at, field.size)?;
        if arguments.len() + values.len() + 2 > SLOTS_MAX {
            return Err(error("stack overflow (too many results)"));
        }
        at += field.size;
        match field.kind {
            Kind::Integer { signed } => values.push_back(Value::Number(field.get(bytes, signed))),
            Kind::Float | Kind::Double => values.push_back(Value::Number(float(&field, bytes))),
            Kind::Pad => {}
            Kind::Chars if field.size == 0 => {
                let size = counted(arguments, values.pop_back())?;
                values.push_back(Value::String(arguments.lua().create_string(part(at, size)?)?));
                at += size;
            }
            Kind::Chars => values.push_back(Value::String(arguments.lua().create_string(bytes)?)),
            Kind::Terminated => {
                let rest = &data[at..];
                let Some(len) = rest.iter().position(|&byte| byte == 0) else {
                    return Err(error("unfinished string in data"));
                };
                values.push_back(Value::String(arguments.lua().create_string(&rest[..len])?));
                at += len + 1;
            }
            Kind::Control(option) => format.control(option)?,
        }
    }
    values.push_back(Value::Integer(at as i64 + 1));
    Ok(values)
}

fn part(data: &[u8], at: usize, size: usize) -> Option<&[u8]> {
    data.get(at..at.checked_add(size)?)
}

fn float(field: &Field, bytes: &[u8]) -> f64 {
    match bytes.first_chunk() {
        Some(bytes) => f64::from_le_bytes(field.ordered(*bytes)),
        None => {
            let bytes = *bytes.first_chunk().expect("a float has four bytes");
            f32::from_le_bytes(field.ordered(bytes)).into()
        }
    }
}

/// Returns the length for `c0`, which is the previously unpacked value.
fn counted(arguments: &Arguments, value: Option<Value>) -> Result<usize> {
    let number = value.map_or(Ok(None), |value| arguments.lua().coerce_number(value))?;
    match number {
        Some(number) => Ok(unsigned(number) as usize),
        None => Err(error("format 'c0' needs a previous size")),
    }
}

/// A number as C casts it to 64 bits, a negative one by way of the signed ones.
fn unsigned(number: f64) -> u64 {
    const HALF: f64 = (1u64 << 63) as f64;
    if number >= HALF { truncate(number - HALF) as u64 ^ 1 << 63 } else { truncate(number) as u64 }
}

/// `struct.size`: returns the packed length of a format.
fn size(arguments: &Arguments) -> Result<i64> {
    let text = arguments.string(1)?;
    let text = text.as_bytes();
    let mut format = Format::new(&text, arguments);
    let mut len = 0;
    while let Some(field) = format.next()? {
        len += field.padding(len);
        match field.kind {
            Kind::Terminated => return Err(arguments.bad(1, "option 's' has no fixed size")),
            Kind::Chars if field.size == 0 => {
                return Err(arguments.bad(1, "option 'c0' has no fixed size"));
            }
            // Redis ignores unknown letters and digits here.
            Kind::Control(option) if !option.is_ascii_alphanumeric() => format.control(option)?,
            _ => len += field.size,
        }
    }
    Ok(len as i64)
}
