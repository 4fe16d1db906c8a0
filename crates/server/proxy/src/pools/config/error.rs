//! Errors in the configuration file.

use core::fmt;

/// A configuration error and how to fix it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PoolConfigError {
    /// The 1-based line number, or `None` if the error concerns the whole file.
    pub line: Option<usize>,
    /// A sentence without a full stop, in printable characters.
    pub message: String,
}

impl PoolConfigError {
    pub(super) fn at(line: usize, what: impl Into<String>) -> Self {
        PoolConfigError { line: Some(line), message: what.into() }
    }

    pub(super) fn whole(what: impl Into<String>) -> Self {
        PoolConfigError { line: None, message: what.into() }
    }
}

impl fmt::Display for PoolConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "line {line}: {}", self.message),
            None => f.write_str(&self.message),
        }
    }
}

impl core::error::Error for PoolConfigError {}

/// Maximum number of characters of user input quoted in an error.
const MAX_QUOTED_CHARS: usize = 80;

/// Quotes user input, escaped and truncated so that it is safe to print on a terminal.
pub(super) fn quoted(text: &str) -> String {
    let mut shown = String::from("\"");
    for c in text.chars().take(MAX_QUOTED_CHARS) {
        match c {
            '"' | '\'' | '\\' => shown.push(c),
            c => shown.extend(c.escape_debug()),
        }
    }
    if text.chars().nth(MAX_QUOTED_CHARS).is_some() {
        shown.push('…');
    }
    shown + "\""
}
