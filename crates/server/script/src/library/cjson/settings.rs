//! The `cjson` options. Each has a function that optionally sets it and returns its value.

use crate::library::arguments::Arguments;
use mlua::{Lua, MultiValue, Result, Table, Value};
use std::cell::Cell;
use std::rc::Rc;

/// The options of one `cjson` instance. Numbers are `i32`, like Redis's C `int`s.
pub(super) struct Settings {
    /// Sparse arrays become objects, rather than errors.
    pub(super) sparse_convert: Cell<usize>,
    /// An array is sparse when it is longer than this many times its elements, 0 for never …
    pub(super) sparse_ratio: Cell<i32>,
    /// … and longer than this.
    pub(super) sparse_safe: Cell<i32>,
    pub(super) encode_depth: Cell<i32>,
    pub(super) decode_depth: Cell<i32>,
    /// How infinity and NaN are encoded: [`REFUSED`], [`WRITTEN`] or [`AS_NULL`].
    pub(super) encode_invalid: Cell<usize>,
    /// Whether those, and other non-JSON number formats, are decoded.
    pub(super) decode_invalid: Cell<usize>,
    pub(super) precision: Cell<i32>,
    /// Accepted for compatibility; it has no effect on the output.
    keep_buffer: Cell<usize>,
}

pub(super) const REFUSED: usize = 0;
pub(super) const WRITTEN: usize = 1;
pub(super) const AS_NULL: usize = 2;

/// Names of option values. `false` and `true` also select the first two.
const SWITCH: &[&str] = &["off", "on"];
const INVALID: &[&str] = &["off", "on", "null"];

impl Default for Settings {
    fn default() -> Self {
        Self {
            sparse_convert: Cell::new(0),
            sparse_ratio: Cell::new(2),
            sparse_safe: Cell::new(10),
            encode_depth: Cell::new(1000),
            decode_depth: Cell::new(1000),
            encode_invalid: Cell::new(REFUSED),
            decode_invalid: Cell::new(WRITTEN),
            precision: Cell::new(14),
            keep_buffer: Cell::new(1),
        }
    }
}

/// Adds the option functions to the library table.
pub(super) fn open(lua: &Lua, table: &Table, settings: &Rc<Settings>) -> Result<()> {
    let add = |name, arguments, set: fn(&Settings, &Arguments) -> Result<MultiValue>| {
        let settings = Rc::clone(settings);
        let call = move |lua: &Lua, values: MultiValue| {
            let given = Arguments::new(lua, name, values);
            if given.len() > arguments {
                Err(given.bad(arguments + 1, "found too many arguments"))
            } else {
                set(&settings, &given)
            }
        };
        table.raw_set(name, lua.create_function(call)?)
    };
    add("encode_sparse_array", 3, |settings, given| {
        let convert = choice(given, &settings.sparse_convert, SWITCH)?;
        let ratio = number(given, 2, &settings.sparse_ratio, 0, i32::MAX)?;
        let safe = number(given, 3, &settings.sparse_safe, 0, i32::MAX)?;
        Ok([convert, ratio, safe].into_iter().collect())
    })?;
    add("encode_max_depth", 1, |settings, given| {
        one(number(given, 1, &settings.encode_depth, 1, i32::MAX))
    })?;
    add("decode_max_depth", 1, |settings, given| {
        one(number(given, 1, &settings.decode_depth, 1, i32::MAX))
    })?;
    add("encode_number_precision", 1, |settings, given| {
        one(number(given, 1, &settings.precision, 1, 14))
    })?;
    add("encode_keep_buffer", 1, |settings, given| {
        one(choice(given, &settings.keep_buffer, SWITCH))
    })?;
    add("encode_invalid_numbers", 1, |settings, given| {
        one(choice(given, &settings.encode_invalid, INVALID))
    })?;
    add("decode_invalid_numbers", 1, |settings, given| {
        one(choice(given, &settings.decode_invalid, SWITCH))
    })
}

fn one(value: Result<Value>) -> Result<MultiValue> {
    value.map(|value| [value].into_iter().collect())
}

/// Sets a numeric option if the argument is present, and returns its value.
fn number(given: &Arguments, n: usize, setting: &Cell<i32>, min: i32, max: i32) -> Result<Value> {
    if !given.is_nil(n) {
        let value = given.integer(n)? as i32;
        if value < min || max < value {
            // Whatever argument it is, Redis names the first.
            return Err(given.bad(1, &format!("expected integer between {min} and {max}")));
        }
        setting.set(value);
    }
    Ok(Value::Number(setting.get().into()))
}

/// Sets an enumerated option if the first argument is present, and returns its value.
fn choice(given: &Arguments, setting: &Cell<usize>, names: &[&str]) -> Result<Value> {
    match given.get(1) {
        None | Some(Value::Nil) => {}
        Some(Value::Boolean(value)) => setting.set((*value).into()),
        Some(_) => {
            let name = given.string(1)?;
            let found = names.iter().position(|known| *name.as_bytes() == *known.as_bytes());
            let text = || format!("invalid option '{}'", name.to_string_lossy());
            setting.set(found.ok_or_else(|| given.bad(1, &text()))?);
        }
    }
    Ok(match setting.get() {
        AS_NULL => Value::String(given.lua().create_string("null")?),
        set => Value::Boolean(set == 1),
    })
}
