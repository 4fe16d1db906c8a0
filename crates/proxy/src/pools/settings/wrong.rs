//! Errors in the configuration file.

use core::fmt;

/// A configuration error and how to fix it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Wrong {
    /// The 1-based line number, or `None` if the error concerns the whole file.
    pub line: Option<usize>,
    /// A sentence without a full stop, in printable characters.
    pub what: String,
}

impl Wrong {
    pub(super) fn at(line: usize, what: impl Into<String>) -> Self {
        Wrong { line: Some(line), what: what.into() }
    }

    pub(super) fn whole(what: impl Into<String>) -> Self {
        Wrong { line: None, what: what.into() }
    }
}

impl fmt::Display for Wrong {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "line {line}: {}", self.what),
            None => f.write_str(&self.what),
        }
    }
}

impl core::error::Error for Wrong {}

/// Maximum number of characters of user input quoted in an error.
const MOST_SHOWN: usize = 80;

/// Quotes user input, escaped and truncated so that it is safe to print on a terminal.
pub(super) fn quoted(text: &str) -> String {
    let mut shown = String::from("\"");
    for c in text.chars().take(MOST_SHOWN) {
        match c {
            '"' | '\'' | '\\' => shown.push(c),
            c => shown.extend(c.escape_debug()),
        }
    }
    if text.chars().nth(MOST_SHOWN).is_some() {
        shown.push('…');
    }
    shown + "\""
}
