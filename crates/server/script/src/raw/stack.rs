//! Reads Lua values in place on the stack. mlua registers a reference for every string and table
//! that it returns, which costs more than encoding the value as JSON.

use crate::library::SLOTS_MAX;
use mlua::ffi::{self, lua_State};
use mlua::{Lua, Value};
use std::ffi::c_int;
use std::marker::PhantomData;

/// A scoped section on top of the Lua stack, popped on drop. Other code that pushes values
/// meanwhile must pop them again, as mlua does.
pub(crate) struct Stack<'lua> {
    state: *mut lua_State,
    /// How many values there are.
    len: usize,
    lua: PhantomData<&'lua Lua>,
}

/// A Lua value. Strings are borrowed from the VM.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Item<'a> {
    Nil,
    Boolean(bool),
    Number(f64),
    Text(&'a [u8]),
    Table,
    /// The light userdata without an address, `cjson.null`.
    Null,
    /// Of a type with this name.
    Other(&'static str),
}

impl<'lua> Stack<'lua> {
    /// Calls a function with a stack that has one value.
    pub(crate) fn with<R>(
        lua: &'lua Lua,
        value: &Value,
        read: impl FnOnce(&mut Stack<'lua>) -> R,
    ) -> mlua::Result<R> {
        lua.exec_raw_lua(|raw| {
            let state = raw.state();
            // SAFETY: the state is that of the running function, or the main one, and alive. A
            // failing `lua_checkstack` changes nothing, and after it there is room for the value,
            // which is of this VM, or mlua panics.
            unsafe {
                if ffi::lua_checkstack(state, 4) == 0 {
                    return Err(mlua::Error::StackError);
                }
                raw.push_value(value)?;
            }
            let mut stack = Stack { state, len: 1, lua: PhantomData };
            Ok(read(&mut stack))
        })
    }

    /// Whether there is room for three more values, as Lua 5.1 has it.
    pub(crate) fn reserve(&mut self) -> bool {
        // SAFETY: the state is alive while `self` is, and a failing call changes nothing.
        self.len + 3 <= SLOTS_MAX && unsafe { ffi::lua_checkstack(self.state, 3) != 0 }
    }

    /// The value on top.
    pub(crate) fn top(&self) -> Item<'_> {
        self.item(1)
    }

    /// The value below that: the key of a pair.
    pub(crate) fn key(&self) -> Item<'_> {
        self.item(2)
    }

    /// Puts the key of a pair on top of its value.
    pub(crate) fn copy_key(&mut self) {
        assert!(self.len >= 2, "a pair is there");
        // SAFETY: the key exists, and `reserve` has made room for a pair and one value.
        unsafe { ffi::lua_pushvalue(self.state, -2) };
        self.len += 1;
    }

    /// Takes that many values off.
    pub(crate) fn pop(&mut self, count: usize) {
        assert!(count <= self.len, "a stack gives what it has");
        // SAFETY: this `Stack` owns the values.
        unsafe { ffi::lua_settop(self.state, -(count as c_int) - 1) };
        self.len -= count;
    }

    /// Pushes the next key and value of the top table, and returns the next iterator position. The
    /// first position is 0. Call [`Self::reserve`] first.
    pub(crate) fn next(&mut self, cursor: c_int) -> Option<c_int> {
        assert!(cursor >= 0 && self.is_table(), "a walk goes forth, through a table");
        // SAFETY: a table is on top, any position past its end ends the iteration, and two slots
        // are reserved.
        let next = unsafe { ffi::lua_rawiter(self.state, -1, cursor) };
        if next < 0 {
            return None;
        }
        self.len += 2;
        Some(next)
    }

    /// Pushes an element of the top table. Call [`Self::reserve`] first.
    pub(crate) fn element(&mut self, index: c_int) {
        assert!(self.is_table(), "only tables have elements");
        // SAFETY: a table is on top, and there is a slot.
        unsafe { ffi::lua_rawgeti_(self.state, -1, index) };
        self.len += 1;
    }

    fn is_table(&self) -> bool {
        // SAFETY: the state is alive, and a slot that does not exist has the type "none".
        self.len > 0 && unsafe { ffi::lua_type(self.state, -1) == ffi::LUA_TTABLE }
    }

    /// The value at this depth. It stays where it is while the item is borrowed, and the VM
    /// moves no strings.
    fn item(&self, depth: usize) -> Item<'_> {
        assert!(depth <= self.len, "this frame has a value on the stack");
        let (state, index) = (self.state, -(depth as c_int));
        // SAFETY: the slot exists, and each getter is that of the type that was found.
        unsafe {
            match ffi::lua_type(state, index) {
                ffi::LUA_TNIL => Item::Nil,
                ffi::LUA_TBOOLEAN => Item::Boolean(ffi::lua_toboolean(state, index) != 0),
                ffi::LUA_TNUMBER => Item::Number(ffi::lua_tonumber(state, index)),
                ffi::LUA_TSTRING => {
                    let mut len = 0;
                    let text = ffi::lua_tolstring(state, index, &mut len);
                    Item::Text(std::slice::from_raw_parts(text.cast(), len))
                }
                ffi::LUA_TTABLE => Item::Table,
                ffi::LUA_TLIGHTUSERDATA if ffi::lua_touserdata(state, index).is_null() => {
                    Item::Null
                }
                ffi::LUA_TFUNCTION => Item::Other("function"),
                ffi::LUA_TTHREAD => Item::Other("thread"),
                _ => Item::Other("userdata"),
            }
        }
    }
}

impl Drop for Stack<'_> {
    fn drop(&mut self) {
        // SAFETY: this `Stack` owns the values.
        unsafe { ffi::lua_settop(self.state, -(self.len as c_int) - 1) };
    }
}
