//! The command history file, shared with redis-cli.

use std::env;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Maximum number of lines.
pub(super) const LENGTH: usize = 1000;

/// The path in `variable`, or else `name` in the home directory; `None` for /dev/null.
pub(super) fn dotfile(variable: &str, name: &str) -> Option<PathBuf> {
    let path = match env::var_os(variable).filter(|path| !path.is_empty()) {
        Some(path) => PathBuf::from(path),
        None => Path::new(&env::var_os("HOME").filter(|home| !home.is_empty())?).join(name),
    };
    Some(path).filter(|path| path != Path::new("/dev/null"))
}

/// Reads the history, and trims a file that is too long.
pub(super) fn load(path: &Path) -> Vec<String> {
    let text = fs::read(path).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<&str> = text.lines().collect();
    let last = &lines[lines.len().saturating_sub(LENGTH)..];
    if lines.len() > 2 * LENGTH {
        // Another prompt may be adding to it: at worst one of its lines is lost.
        let _ = write(path, false, &(last.join("\n") + "\n"));
    }
    last.iter().map(|line| (*line).to_string()).collect()
}

/// Appends a line, so that concurrent prompts do not overwrite each other.
pub(super) fn append(path: &Path, line: &str) -> io::Result<()> {
    write(path, true, &format!("{line}\n"))
}

/// Writes the file, readable only by its owner.
fn write(path: &Path, append: bool, text: &str) -> io::Result<()> {
    let mut options = OpenOptions::new();
    options.create(true).mode(0o600).write(true).append(append).truncate(!append);
    options.open(path)?.write_all(text.as_bytes())
}

/// Splits a line with unbalanced quotes well enough to identify its command.
pub(super) fn roughly_split(line: &[u8]) -> Vec<Vec<u8>> {
    let words = line.split(|byte| byte.is_ascii_whitespace() || *byte == b'"' || *byte == b'\'');
    let words = words.filter(|word| !word.is_empty()).map(<[u8]>::to_vec);
    words.skip_while(|word| word.iter().all(u8::is_ascii_digit)).collect()
}

/// Whether a command may hold a password.
pub(super) fn is_secret(command: &[Vec<u8>]) -> bool {
    let lower: Vec<Vec<u8>> = command.iter().map(|word| word.to_ascii_lowercase()).collect();
    let has = |names: &[&str]| {
        lower.iter().skip(2).any(|word| names.iter().any(|name| name.as_bytes() == word))
    };
    let words: Vec<&[u8]> = lower.iter().take(2).map(Vec::as_slice).collect();
    match words[..] {
        [b"auth", ..] | [b"acl", b"setuser"] => true,
        [b"config", b"set"] => lower.iter().skip(2).step_by(2).any(|name| {
            [&b"masterauth"[..], b"masteruser", b"requirepass"].contains(&&name[..])
                || name.ends_with(b"-pass")
                || name.ends_with(b"-password")
        }),
        [b"hello", _] => has(&["auth"]),
        [b"migrate", _] => has(&["auth", "auth2"]),
        [b"sentinel", _] => has(&["auth-pass", "sentinel-pass"]),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_not_saved_in_the_history() {
        for (line, secret) in [
            ("AUTH pw", true),
            ("acl setuser ann on >pw", true),
            ("ACL LIST", false),
            ("CONFIG SET requirepass pw", true),
            ("config set maxmemory 1 masterauth pw", true),
            ("config set tls-key-file-pass pw", true),
            ("config get requirepass", false),
            ("hello 3 setname me auth ann pw", true),
            ("hello 3", false),
            ("migrate h 1 k 0 5 auth pw", true),
            ("migrate h 1 k 0 5 keys a b", false),
            ("sentinel set m auth-pass pw", true),
            ("get auth", false),
            ("3 auth \"pw", true),
        ] {
            assert_eq!(is_secret(&roughly_split(line.as_bytes())), secret, "{line}");
        }
    }
}
