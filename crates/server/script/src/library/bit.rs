//! The `bit` library: 32-bit bitwise operations.

use super::arguments::Arguments;
use mlua::{Lua, MultiValue, Result, Table};

/// Adding this leaves the rounded integer (ties to even) in the low 32 bits of the double.
const ROUNDING: f64 = 6_755_399_441_055_744.0;

/// Builds the library table.
pub(super) fn open(lua: &Lua) -> Result<Table> {
    let table = lua.create_table()?;
    add(lua, &table, "tobit", |bits| bits.get(1))?;
    add(lua, &table, "bnot", |bits| bits.get(1).map(|a| !a))?;
    add(lua, &table, "band", |bits| bits.fold(|a, b| a & b))?;
    add(lua, &table, "bor", |bits| bits.fold(|a, b| a | b))?;
    add(lua, &table, "bxor", |bits| bits.fold(|a, b| a ^ b))?;
    add(lua, &table, "lshift", |bits| bits.shift(|a, n| a << n))?;
    add(lua, &table, "rshift", |bits| bits.shift(|a, n| a >> n))?;
    add(lua, &table, "arshift", |bits| bits.shift(|a, n| (a as i32 >> n) as u32))?;
    add(lua, &table, "rol", |bits| bits.shift(u32::rotate_left))?;
    add(lua, &table, "ror", |bits| bits.shift(u32::rotate_right))?;
    add(lua, &table, "bswap", |bits| bits.get(1).map(u32::swap_bytes))?;
    let hex = |lua: &Lua, values| hex(&Bits(Arguments::new(lua, "tohex", values)));
    table.raw_set("tohex", lua.create_function(hex)?)?;
    Ok(table)
}

/// Arguments that are 32 bits each.
struct Bits<'a>(Arguments<'a>);

impl Bits<'_> {
    fn get(&self, n: usize) -> Result<u32> {
        self.0.number(n).map(|number| (number + ROUNDING).to_bits() as u32)
    }

    fn fold(&self, join: impl Fn(u32, u32) -> u32) -> Result<u32> {
        let first = self.get(1)?;
        // In reverse, so that the error names the same bad argument as Redis does.
        (2..=self.0.len()).rev().try_fold(first, |bits, n| Ok(join(bits, self.get(n)?)))
    }

    fn shift(&self, shift: impl Fn(u32, u32) -> u32) -> Result<u32> {
        Ok(shift(self.get(1)?, self.get(2)? & 31))
    }
}

/// Adds a function whose result is a signed number.
fn add(
    lua: &Lua,
    table: &Table,
    name: &'static str,
    function: impl Fn(&Bits) -> Result<u32> + 'static,
) -> Result<()> {
    let call = move |lua: &Lua, values: MultiValue| {
        function(&Bits(Arguments::new(lua, name, values))).map(|bits| bits as i32)
    };
    table.raw_set(name, lua.create_function(call)?)
}

/// `bit.tohex`: the last `n` hex digits (default 8), in uppercase if `n` is negative.
fn hex(bits: &Bits) -> Result<String> {
    let number = bits.get(1)?;
    let count = if bits.0.len() < 2 { 8 } else { bits.get(2)? as i32 };
    let text = if count < 0 { format!("{number:08X}") } else { format!("{number:08x}") };
    let count = count.unsigned_abs().min(8) as usize;
    Ok(text[8 - count..].to_owned())
}
