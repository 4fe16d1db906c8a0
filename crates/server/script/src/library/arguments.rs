//! Argument access for library functions, with Lua 5.1's error messages.

use mlua::{Error, Function, Lua, LuaString, MultiValue, Result, Value};

/// The arguments of a call, with the name that errors give the function.
pub(super) struct Arguments<'a> {
    lua: &'a Lua,
    function: &'static str,
    values: MultiValue,
}

impl<'a> Arguments<'a> {
    pub(super) fn new(lua: &'a Lua, function: &'static str, values: MultiValue) -> Self {
        Self { lua, function, values }
    }

    pub(super) fn lua(&self) -> &'a Lua {
        self.lua
    }

    pub(super) fn len(&self) -> usize {
        self.values.len()
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &Value> {
        self.values.iter()
    }

    pub(super) fn push(&mut self, value: Value) {
        self.values.push_back(value);
    }

    /// Returns the argument at 1-based position `n`.
    pub(super) fn get(&self, n: usize) -> Option<&Value> {
        self.values.get(n - 1)
    }

    /// Whether an argument is missing or nil.
    pub(super) fn is_nil(&self, n: usize) -> bool {
        self.get(n).is_none_or(Value::is_nil)
    }

    /// Returns an argument that is a number or a numeric string.
    pub(super) fn number(&self, n: usize) -> Result<f64> {
        match self.get(n) {
            Some(Value::Number(number)) => Ok(*number),
            Some(Value::Integer(number)) => Ok(*number as f64),
            Some(value @ Value::String(_)) => {
                let number = self.lua.coerce_number(value.clone())?;
                number.ok_or_else(|| self.mistyped(n, "number"))
            }
            _ => Err(self.mistyped(n, "number")),
        }
    }

    /// Returns an argument truncated to an integer.
    pub(super) fn integer(&self, n: usize) -> Result<i64> {
        self.number(n).map(truncate)
    }

    /// Returns an optional integer argument, or `default`.
    pub(super) fn integer_or(&self, n: usize, default: i64) -> Result<i64> {
        if self.is_nil(n) { Ok(default) } else { self.integer(n) }
    }

    /// Returns a string argument, converting a number.
    pub(super) fn string(&self, n: usize) -> Result<LuaString> {
        match self.get(n) {
            Some(Value::String(text)) => Ok(text.clone()),
            Some(value @ (Value::Number(_) | Value::Integer(_))) => {
                let text = self.lua.coerce_string(value.clone())?;
                text.ok_or_else(|| self.mistyped(n, "string"))
            }
            _ => Err(self.mistyped(n, "string")),
        }
    }

    pub(super) fn function(&self, n: usize) -> Result<Function> {
        match self.get(n) {
            Some(Value::Function(function)) => Ok(function.clone()),
            _ => Err(self.mistyped(n, "function")),
        }
    }

    /// `bad argument #1 to 'decode' (expected 1 argument)`
    pub(super) fn bad(&self, n: usize, why: &str) -> Error {
        error(format!("bad argument #{n} to '{}' ({why})", self.function))
    }

    fn mistyped(&self, n: usize, expected: &str) -> Error {
        let found = self.get(n).map_or("no value", type_name);
        self.bad(n, &format!("{expected} expected, got {found}"))
    }
}

/// An error with this text.
pub(super) fn error(text: impl Into<String>) -> Error {
    Error::RuntimeError(text.into())
}

/// Returns a value's type name as Lua's `type` does.
fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Nil => "nil",
        Value::Boolean(_) => "boolean",
        Value::Integer(_) | Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Table(_) => "table",
        Value::Function(_) => "function",
        Value::Thread(_) => "thread",
        _ => "userdata",
    }
}

/// Casts to `i64` as C does on x86-64: out-of-range values become `i64::MIN`.
pub(super) fn truncate(number: f64) -> i64 {
    const LIMIT: f64 = (1u64 << 63) as f64;
    if (-LIMIT..LIMIT).contains(&number) { number as i64 } else { i64::MIN }
}
