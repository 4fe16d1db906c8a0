//! Decodes the configuration file from UTF-8 or UTF-16 and checks for invisible mistakes.

use super::error::{PoolConfigError, quoted};
use super::pool::KEYS;

/// Returns the text without a byte order mark.
pub(super) fn decode(file: &[u8]) -> Result<String, PoolConfigError> {
    let text = match *file {
        [0xff, 0xfe, ..] => utf_16(&file[2..], u16::from_le_bytes)?,
        [0xfe, 0xff, ..] => utf_16(&file[2..], u16::from_be_bytes)?,
        // UTF-16 without a byte order mark: every other byte of ASCII text is zero.
        [_, 0, ..] => utf_16(file, u16::from_le_bytes)?,
        [0, ..] => utf_16(file, u16::from_be_bytes)?,
        _ => utf_8(file)?,
    };
    check(&text)?;
    Ok(text)
}

fn utf_8(file: &[u8]) -> Result<String, PoolConfigError> {
    let file = file.strip_prefix("\u{feff}".as_bytes()).unwrap_or(file);
    let text = str::from_utf8(file).map_err(|error| {
        let line = 1 + file[..error.valid_up_to()].iter().filter(|byte| **byte == b'\n').count();
        PoolConfigError::at(line, "contains a character that is not UTF-8: save the file as UTF-8")
    })?;
    Ok(String::from(text))
}

fn utf_16(file: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, PoolConfigError> {
    let (pairs, _) = file.as_chunks::<2>();
    char::decode_utf16(pairs.iter().map(|pair| unit(*pair)))
        .collect::<Result<String, _>>()
        .map_err(|_| PoolConfigError::whole("is neither UTF-8 nor UTF-16: save the file as UTF-8"))
}

/// Rejects text that looks correct on screen but means something else in YAML.
fn check(text: &str) -> Result<(), PoolConfigError> {
    for (line, at) in text.lines().zip(1..) {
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
