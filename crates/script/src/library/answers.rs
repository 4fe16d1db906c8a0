//! What redis-server 7.0.15 answers to small expressions, and whether we do as well.
//!
//! Its answer to `> EXPRESSION` is the line behind it: what `all(EXPRESSION)` gives with the
//! functions of `answers/show.lua`, or the error without the place where it arose. A new one is
//! asked for with `EVAL` and these functions.

use super::{plain, reword};
use mlua::Lua;

const SHOW: &str = include_str!("answers/show.lua");

/// What we answer.
fn answer(lua: &Lua, expression: &str) -> String {
    let source = format!("{SHOW} return all({expression})");
    let compiled = crate::source::compile(lua, (source.as_bytes(), "=user_script"), |chunk| chunk);
    let answer = compiled.and_then(|script| script.call(()).map_err(|error| plain(&error)));
    answer.unwrap_or_else(|error| format!("error: {}", text(&error)))
}

/// The text of an error in the words of Lua 5.1, without the place.
fn text(error: &str) -> String {
    let placed = error.strip_prefix("user_script:").and_then(|rest| rest.split_once(": "));
    let text = placed.map_or(error, |(_, text)| text);
    reword(text).unwrap_or_else(|| text.to_owned())
}

/// Compares the answers of a list. Where we differ on purpose, or because Luau does, the list has
/// Redis's answer and ours.
fn compare(list: &str, differing: bool) {
    let lua = Lua::new();
    super::open(&lua).expect("there is memory");
    let mut lines = list.lines();
    let mut wrong = vec![];
    while let Some(line) = lines.next() {
        let Some(expression) = line.strip_prefix("> ") else { continue };
        let theirs = lines.next().expect("an expression has an answer");
        let expected = if differing { lines.next().expect("and ours") } else { theirs };
        assert!(!differing || theirs != expected, "no difference: {expression}");
        let found = answer(&lua, expression);
        if found != expected {
            wrong.push(format!("> {expression}\n{theirs}\n{found}"));
        }
    }
    assert!(wrong.is_empty(), "{} differ, we answer last:\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
fn libraries_answer_as_in_redis() {
    compare(include_str!("answers/libraries.txt"), false);
}

#[test]
fn the_language_answers_as_in_redis() {
    compare(include_str!("answers/language.txt"), false);
}

#[test]
fn what_differs_is_listed() {
    compare(include_str!("answers/differences.txt"), true);
}
