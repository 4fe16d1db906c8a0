//! Redis's `math.random`, which yields the same sequence after every server start.

use super::arguments::{Arguments, error};
use mlua::{Lua, MultiValue, Result, Table, Value};
use std::cell::Cell;
use std::rc::Rc;

/// The state of C's `lrand48`, which has 48 bits.
struct State(Cell<u64>);

/// The initial state.
const INITIAL_STATE: u64 = 0x1234_ABCD_330E;

/// The generator's maximum output, which the modulo excludes.
const RAND_MAX: f64 = i32::MAX as f64;

/// Adds `random` and `randomseed`.
pub(super) fn open(lua: &Lua, math: &Table) -> Result<()> {
    let state = Rc::new(State(Cell::new(INITIAL_STATE)));
    let seeded = Rc::clone(&state);
    let random = move |lua: &Lua, values| random(&Arguments::new(lua, "random", values), &state);
    math.raw_set("random", lua.create_function(random)?)?;
    let seed = move |lua: &Lua, values: MultiValue| {
        let seed = Arguments::new(lua, "randomseed", values).integer(1)?;
        seeded.0.set(u64::from(seed as u32) << 16 | 0x330E);
        Ok(())
    };
    math.raw_set("randomseed", lua.create_function(seed)?)
}

/// `math.random`: a float in [0, 1), or an integer in the given range.
fn random(given: &Arguments, state: &State) -> Result<Value> {
    let value = state.draw();
    let (low, high) = match given.len() {
        0 => return Ok(Value::Number(value)),
        1 => (1, given.integer(1)? as i32),
        2 => (given.integer(1)? as i32, given.integer(2)? as i32),
        _ => return Err(error("wrong number of arguments")),
    };
    if low > high {
        return Err(given.bad(given.len(), "interval is empty"));
    }
    let (low, high) = (f64::from(low), f64::from(high));
    Ok(Value::Number((value * (high - low + 1.0)).floor() + low))
}

impl State {
    fn draw(&self) -> f64 {
        let next = self.0.get().wrapping_mul(0x5_DEEC_E66D).wrapping_add(11) & ((1 << 48) - 1);
        self.0.set(next);
        ((next >> 17) as f64 % RAND_MAX) / RAND_MAX
    }
}
