//! Linking this crate replaces Lua's number formatting, even in a program that never calls it.

use mlua::Lua;
use script as _;

#[test]
fn a_program_writes_numbers_as_lua_does() {
    let text = Lua::new().load("return 0.1 + 0.2 .. ' ' .. tostring(2 ^ 63)").eval::<String>();
    assert_eq!(text.expect("it runs"), "0.3 9.2233720368548e+18");
}
