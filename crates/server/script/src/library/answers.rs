//! Tests that compare expressions with the results recorded from redis-server 7.0.15.
//!
//! The line after `> EXPRESSION` is Redis's result: the value of `all(EXPRESSION)` with the
//! functions of `answers/show.lua`, or the error without its source location. Record a new one by
//! running these functions with `EVAL`.

use super::{error_message, reword};
use mlua::Lua;

const SHOW: &str = include_str!("answers/show.lua");

/// Evaluates an expression in Holdfast's VM.
fn answer(lua: &Lua, expression: &str) -> String {
    let source = format!("{SHOW} return all({expression})");
    let compiled = crate::source::compile(lua, source.as_bytes(), "=user_script", |chunk| chunk);
    let answer = compiled.and_then(|script| script.call(()).map_err(|error| error_message(&error)));
    answer.unwrap_or_else(|error| format!("error: {}", text(&error)))
}

/// Returns an error in Lua 5.1's wording, without the source location.
fn text(error: &str) -> String {
    let placed = error.strip_prefix("user_script:").and_then(|rest| rest.split_once(": "));
    let text = placed.map_or(error, |(_, text)| text);
    reword(text).unwrap_or_else(|| text.to_owned())
}

/// On ARM64, Holdfast's result for a line whose result depends on the CPU.
fn answer_on_arm(line: &str) -> Option<&'static str> {
    let mut rest = include_str!("answers/arm64.txt").lines().skip_while(|own| *own != line);
    rest.nth(2).filter(|_| cfg!(target_arch = "aarch64"))
}

/// Checks a list of expressions. With `differing`, the list has both Redis's and Holdfast's result.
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
        let expected = answer_on_arm(line).unwrap_or(expected);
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
