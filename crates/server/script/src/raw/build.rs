//! Builds decoded values on the Lua stack in one protected call. Decoders first produce a plan, so
//! that tables are allocated at their final size and invalid input is rejected before the VM is
//! involved.

use mlua::ffi::{self, lua_State};
use mlua::{FromLuaMulti, Function, LightUserData, Lua};
use std::ffi::c_int;
use std::ops::Range;
use std::ptr;

/// A flat description of the values to build, in depth-first order.
pub(crate) struct Plan<'a> {
    /// The input. Most strings are slices of it.
    source: &'a [u8],
    /// The other strings, concatenated.
    written: Vec<u8>,
    steps: Vec<Step>,
    /// The tables that are begun and not ended.
    open: Vec<Open>,
    /// The maximum nesting depth, and the number of top-level values.
    depth_max: usize,
    values: usize,
}

/// A value. Positions and lengths have 32 bits, so that a step takes no more memory than the value.
#[derive(Clone, Copy)]
enum Step {
    Nil,
    Boolean(bool),
    Number(f64),
    Null,
    /// A part of the source.
    Text(u32, u32),
    /// A part of what was written.
    Written(u32, u32),
    /// A table with so many values that follow, one by one or as keys and values.
    Array(u32),
    Map(u32),
    End,
}

/// An open table: the index of its first step, and its item count so far.
#[derive(Clone, Copy)]
struct Open {
    step: usize,
    count: u32,
    map: bool,
}

impl<'a> Plan<'a> {
    /// Creates an empty plan. The source must be under 4 GB; VM strings are at most 1 GB.
    pub(crate) fn new(source: &'a [u8]) -> Self {
        assert!(u32::try_from(source.len()).is_ok(), "a string of the machine");
        let steps = Vec::with_capacity(16);
        Self { source, written: vec![], steps, open: vec![], depth_max: 0, values: 0 }
    }

    pub(crate) fn nil(&mut self) {
        self.add(Step::Nil);
    }

    pub(crate) fn boolean(&mut self, value: bool) {
        self.add(Step::Boolean(value));
    }

    pub(crate) fn number(&mut self, value: f64) {
        self.add(Step::Number(value));
    }

    /// The light userdata without an address, `cjson.null`.
    pub(crate) fn null(&mut self) {
        self.add(Step::Null);
    }

    /// A string that is a part of the source.
    pub(crate) fn text(&mut self, range: Range<usize>) {
        assert!(range.start <= range.end && range.end <= self.source.len(), "a part");
        self.add(Step::Text(range.start as u32, range.len() as u32));
    }

    /// A string that a function writes. It is no longer than the source.
    pub(crate) fn write(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        let start = self.written.len();
        write(&mut self.written);
        let end = u32::try_from(self.written.len()).expect("no longer than the source");
        self.add(Step::Written(start as u32, end - start as u32));
    }

    /// A table whose elements follow, up to [`Self::end`].
    pub(crate) fn array(&mut self) {
        self.begin(Step::Array(0), false);
    }

    /// A table whose keys and values follow, up to [`Self::end`]. Keys must not be nil or NaN.
    pub(crate) fn map(&mut self) {
        self.begin(Step::Map(0), true);
    }

    pub(crate) fn end(&mut self) {
        let table = self.open.pop().expect("what ends was begun");
        assert!(!table.map || table.count.is_multiple_of(2), "a key has a value");
        self.steps[table.step] =
            if table.map { Step::Map(table.count / 2) } else { Step::Array(table.count) };
        self.steps.push(Step::End);
    }

    fn begin(&mut self, step: Step, map: bool) {
        self.add(step);
        self.open.push(Open { step: self.steps.len() - 1, count: 0, map });
        self.depth_max = self.depth_max.max(self.open.len());
    }

    fn add(&mut self, step: Step) {
        match self.open.last_mut() {
            Some(table) => table.count += 1,
            None => self.values += 1,
        }
        self.steps.push(step);
    }
}

/// The Lua C function that executes plans. It must never be exposed to scripts.
pub(crate) struct Builder(Function);

impl Builder {
    pub(crate) fn new(lua: &Lua) -> mlua::Result<Self> {
        // SAFETY: only `build` calls the function, with a plan.
        unsafe { lua.create_c_function(execute_plan) }.map(Self)
    }

    /// Builds the values of a plan, all of whose tables must be closed.
    pub(crate) fn build<R: FromLuaMulti>(&self, mut plan: Plan<'_>) -> mlua::Result<R> {
        assert!(plan.open.is_empty(), "all tables have ended");
        // `execute_plan` must not allocate, because Lua errors unwind through it.
        plan.open.reserve(plan.depth_max);
        self.0.call(LightUserData(ptr::from_mut(&mut plan).cast()))
    }
}

/// Pushes the values of a plan. This frame owns nothing, because an out-of-memory error unwinds it.
/// It calls the VM directly: `extern "C-unwind"` lets a Lua error pass even where Rust panics
/// abort.
unsafe extern "C-unwind" fn execute_plan(state: *mut lua_State) -> c_int {
    // SAFETY: `build` passes a plan that is exclusively borrowed for the call. Its tables are
    // balanced and its string ranges are in bounds, so nothing here panics. The stack is grown by
    // one slot per top-level value, plus room for each nested table, a key and a value.
    unsafe {
        let plan = &mut *ffi::lua_touserdata(state, 1).cast::<Plan<'_>>();
        ffi::lua_settop(state, 0);
        ffi::lua_rawcheckstack(state, (plan.values + 2 * plan.depth_max + 2) as c_int);
        for step in &plan.steps {
            match *step {
                Step::Array(len) => ffi::lua_createtable(state, len as c_int, 0),
                Step::Map(len) => ffi::lua_createtable(state, 0, len as c_int),
                Step::End => _ = plan.open.pop(),
                _ => scalar(state, step, plan),
            }
            if let Step::Array(_) | Step::Map(_) = step {
                plan.open.push(Open { step: 0, count: 0, map: matches!(step, Step::Map(_)) });
            } else if let Some(table) = plan.open.last_mut() {
                put(state, table);
            }
        }
        ffi::lua_gettop(state)
    }
}

/// Pushes a scalar value.
///
/// # Safety
///
/// As in [`execute_plan`], which calls this with parts of its plan.
unsafe extern "C-unwind" fn scalar(state: *mut lua_State, step: &Step, plan: &Plan<'_>) {
    // SAFETY: there is a slot.
    unsafe {
        match *step {
            Step::Nil => ffi::lua_pushnil(state),
            Step::Boolean(value) => ffi::lua_pushboolean(state, value.into()),
            Step::Number(value) => ffi::lua_pushnumber(state, value),
            Step::Null => ffi::lua_pushlightuserdatatagged(state, ptr::null_mut(), 0),
            Step::Text(start, len) => {
                let text = &plan.source[start as usize..][..len as usize];
                ffi::lua_pushlstring_(state, text.as_ptr().cast(), text.len());
            }
            Step::Written(start, len) => {
                let text = &plan.written[start as usize..][..len as usize];
                ffi::lua_pushlstring_(state, text.as_ptr().cast(), text.len());
            }
            Step::Array(_) | Step::Map(_) | Step::End => {}
        }
    }
}

/// Puts the value on top into the table below it, once its key is there too.
///
/// # Safety
///
/// As in [`execute_plan`], which calls this with the innermost table of its plan.
unsafe extern "C-unwind" fn put(state: *mut lua_State, table: &mut Open) {
    table.count += 1;
    // SAFETY: below the value is the table, or a key and the table.
    unsafe {
        if !table.map {
            ffi::lua_rawseti_(state, -2, table.count as c_int);
        } else if table.count.is_multiple_of(2) {
            ffi::lua_rawset(state, -3);
        }
    }
}
