//! Decodes the configuration file from UTF-8 or UTF-16 and checks for invisible mistakes.

use super::error::{PoolConfigError, quoted};
use super::pool::KEYS;

/// Returns the text without a byte order mark. A file without that mark must be UTF-8.
pub(super) fn decode(file: &[u8]) -> Result<String, PoolConfigError> {
    let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(file);
    if is_malformed {
        let valid = text.chars().take_while(|c| *c != char::REPLACEMENT_CHARACTER);
        let line = 1 + valid.filter(|c| *c == '\n').count();
        let name = encoding.name();
        let what = format!("contains a character that is not {name}: save the file as UTF-8");
        return Err(PoolConfigError::at(line, what));
    }
    check(&text)?;
    Ok(text.into_owned())
}

/// Rejects text that looks correct on screen but means something else in YAML.
fn check(text: &str) -> Result<(), PoolConfigError> {
    for (line, at) in text.lines().zip(1..) {
        if line.contains('\0') {
            let what = "holds a NUL byte, as UTF-16 without a byte order mark does: \
                        save the file as UTF-8";
            return Err(PoolConfigError::at(at, what));
        }
        let control = |c: &char| c.is_control() && !matches!(c, '\t' | '\r');
        if let Some(control) = line.chars().find(control) {
            let what = format!("holds a control character: {}", quoted(&control.to_string()));
            return Err(PoolConfigError::at(at, what));
        }
        let bare = line.trim_start();
        if bare.is_empty() {
            continue;
        }
        match line[..line.len() - bare.len()].chars().find(|c| *c != ' ') {
            None => {}
            Some('\t') => {
                return Err(PoolConfigError::at(
                    at,
                    "is indented with a tab: YAML takes spaces only",
                ));
            }
            Some(other) => {
                let what = "is indented with a character that only looks like a space";
                return Err(PoolConfigError::at(
                    at,
                    format!("{what}: {}", quoted(&other.to_string())),
                ));
            }
        }
        if let Some(key) = glued(bare) {
            return Err(PoolConfigError::at(at, format!("lacks a space after \"{key}:\"")));
        }
    }
    Ok(())
}

/// The directive that a line begins with, if its value follows the colon without a space.
fn glued(line: &str) -> Option<&'static str> {
    let value = |key: &str| line.strip_prefix(key)?.strip_prefix(':')?.chars().next();
    KEYS.into_iter().find(|key| value(key).is_some_and(|c| !matches!(c, ' ' | '\t' | '\r')))
}
