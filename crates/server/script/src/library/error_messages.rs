//! Rewrites Luau's error messages to Lua 5.1's wording, which clients expect.

use mlua::Error;

/// Returns an error's message without the stack traceback.
pub(crate) fn error_message(error: &Error) -> String {
    let text = match error {
        Error::CallbackError { cause, .. } => return error_message(cause),
        Error::RuntimeError(text) | Error::SyntaxError { message: text, .. } => text,
        other => &other.to_string(),
    };
    text.split("\nstack traceback:").next().unwrap_or(text).to_owned()
}

/// Returns the message in Lua 5.1's wording if that differs. A location prefix is kept.
pub(crate) fn reword(text: &str) -> Option<String> {
    let start = text.find(": ").filter(|_| is_placed(text)).map_or(0, |at| at + 2);
    let (location, text) = text.split_at(start);
    let text = argument(text).or_else(|| operation(text)).or_else(|| loop_limit(text))?;
    Some(format!("{location}{text}"))
}

/// Whether a text begins with a name and a line.
fn is_placed(text: &str) -> bool {
    let location = text.split(": ").next().and_then(|location| location.rsplit_once(':'));
    location.is_some_and(|(_, line)| line.parse::<u32>().is_ok())
}

fn argument(text: &str) -> Option<String> {
    if let Some(rest) = text.strip_prefix("invalid argument #") {
        return Some(format!("bad argument #{rest}"));
    }
    let rest = text.strip_prefix("missing argument #")?;
    match rest.strip_suffix(" expected)") {
        Some(rest) => Some(format!("bad argument #{rest} expected, got no value)")),
        None => Some(format!("bad argument #{rest} to '?' (value expected)")),
    }
}

fn operation(text: &str) -> Option<String> {
    let text = text.strip_prefix("attempt to ")?;
    let text = if let Some(rest) = text.strip_prefix("perform arithmetic (") {
        let (_, types) = rest.split_once(" on ")?;
        let (left, right) = types.split_once(" and ").unwrap_or((types, types));
        format!("perform arithmetic on a {} value", culprit(left, right))
    } else if let Some(types) = text.strip_prefix("concatenate ") {
        let (left, right) = types.split_once(" with ")?;
        let wrong = if matches!(left, "string" | "number") { right } else { left };
        format!("concatenate a {wrong} value")
    } else if let Some(types) = text.strip_prefix("compare ") {
        let (left, right) = types.split_once(" < ").or_else(|| types.split_once(" <= "))?;
        if left == right {
            format!("compare two {left} values")
        } else {
            format!("compare {left} with {right}")
        }
    } else if let Some(rest) = text.strip_prefix("call missing method ") {
        let (name, _) = rest.rsplit_once(" of ")?;
        format!("call method {name} (a nil value)")
    } else {
        format!("call {}", text.strip_prefix("iterate over ")?)
    };
    Some(format!("attempt to {text}"))
}

/// Returns the non-numeric operand type. Strings can be numeric, so they are blamed last.
fn culprit<'a>(left: &'a str, right: &'a str) -> &'a str {
    let wrong = [left, right].into_iter().find(|name| !matches!(*name, "number" | "string"));
    wrong.unwrap_or(if left == "string" { left } else { right })
}

fn loop_limit(text: &str) -> Option<String> {
    let (what, _) = text.strip_prefix("invalid 'for' ")?.split_once(" (number expected")?;
    Some(format!("'for' {what} must be a number"))
}
