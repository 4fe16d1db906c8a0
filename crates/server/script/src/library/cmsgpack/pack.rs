//! The MessagePack encoder, which uses the shortest form of each value.

use crate::library::TEXT_MAX;
use crate::library::arguments::{error, truncate};
use crate::raw::{Item, Stack};
use mlua::{Lua, Result, Value};

/// Tables nested deeper than this are encoded as nil, which also ends cycles.
const DEPTH_MAX: usize = 16;

/// Appends a value.
pub(super) fn pack(lua: &Lua, value: &Value, out: &mut Vec<u8>) -> Result<()> {
    Stack::with(lua, value, |stack| self::value(stack, out, 0))?
}

/// Encodes and pops the top value.
fn value(stack: &mut Stack, out: &mut Vec<u8>, depth: usize) -> Result<()> {
    match stack.top() {
        Item::Boolean(value) => out.push(if value { 0xC3 } else { 0xC2 }),
        Item::Number(value) => number(value, out),
        Item::Text(text) => string(text, out),
        Item::Table if depth < DEPTH_MAX => table(stack, out, depth)?,
        _ => out.push(0xC0),
    }
    stack.pop(1);
    if out.len() > TEXT_MAX {
        return Err(error("MessagePack text too long."));
    }
    Ok(())
}

fn table(stack: &mut Stack, out: &mut Vec<u8>, depth: usize) -> Result<()> {
    if !stack.reserve() {
        return Err(error("stack overflow (in function mp_encode_lua_table_as_map)"));
    }
    let (count, array) = measure(stack);
    if array {
        head(count, [0x90, 0xDC, 0xDD], out);
        for index in 1..=count {
            stack.element(index as i32);
            value(stack, out, depth + 1)?;
        }
        return Ok(());
    }
    head(count, [0x80, 0xDE, 0xDF], out);
    let mut cursor = 0;
    while let Some(next) = stack.next(cursor) {
        stack.copy_key();
        value(stack, out, depth + 1)?;
        value(stack, out, depth + 1)?;
        stack.pop(1);
        cursor = next;
    }
    Ok(())
}

/// Returns the top table's entry count, and whether it is a sequence without gaps.
fn measure(stack: &mut Stack) -> (u32, bool) {
    let (mut count, mut max, mut cursor, mut array) = (0, 0.0, 0, true);
    while let Some(next) = stack.next(cursor) {
        match stack.key() {
            Item::Number(key) if 1.0 <= key && key <= i32::MAX.into() && key.trunc() == key => {
                max = f64::max(max, key);
            }
            _ => array = false,
        }
        stack.pop(2);
        (count, cursor) = (count + 1, next);
    }
    (count, array && max == f64::from(count))
}

/// Writes an array or map header in its 4-bit, 16-bit or 32-bit form.
fn head(count: u32, [short, medium, long]: [u8; 3], out: &mut Vec<u8>) {
    match count {
        0..16 => out.push(short | count as u8),
        16..0x1_0000 => tagged(medium, &(count as u16).to_be_bytes(), out),
        _ => tagged(long, &count.to_be_bytes(), out),
    }
}

fn string(text: &[u8], out: &mut Vec<u8>) {
    match text.len() as u32 {
        len @ 0..32 => out.push(0xA0 | len as u8),
        len @ 32..0x100 => tagged(0xD9, &[len as u8], out),
        len @ 0x100..0x1_0000 => tagged(0xDA, &(len as u16).to_be_bytes(), out),
        len => tagged(0xDB, &len.to_be_bytes(), out),
    }
    out.extend_from_slice(text);
}

fn number(value: f64, out: &mut Vec<u8>) {
    let whole = truncate(value);
    if whole as f64 == value {
        integer(whole, out);
    } else if f64::from(value as f32) == value {
        tagged(0xCA, &(value as f32).to_be_bytes(), out);
    } else {
        tagged(0xCB, &value.to_be_bytes(), out);
    }
}

fn integer(value: i64, out: &mut Vec<u8>) {
    match value {
        -32..0x80 => out.push(value as u8),
        0x80..0x100 => tagged(0xCC, &[value as u8], out),
        0x100..0x1_0000 => tagged(0xCD, &(value as u16).to_be_bytes(), out),
        0x1_0000..0x1_0000_0000 => tagged(0xCE, &(value as u32).to_be_bytes(), out),
        0x1_0000_0000.. => tagged(0xCF, &value.to_be_bytes(), out),
        -0x80.. => tagged(0xD0, &[value as u8], out),
        -0x8000.. => tagged(0xD1, &(value as i16).to_be_bytes(), out),
        -0x8000_0000.. => tagged(0xD2, &(value as i32).to_be_bytes(), out),
        _ => tagged(0xD3, &value.to_be_bytes(), out),
    }
}

fn tagged(tag: u8, bytes: &[u8], out: &mut Vec<u8>) {
    out.push(tag);
    out.extend_from_slice(bytes);
}
