//! Preferences such as `:set hints`, from the prompt and `~/.redisclirc`.

use super::history::dotfile;
use std::fs;

/// The user's prompt preferences.
#[derive(Clone, Copy)]
pub(super) struct Preferences {
    /// Show the arguments of a command while it is typed.
    pub(super) hints: bool,
}

impl Default for Preferences {
    fn default() -> Self {
        Preferences { hints: true }
    }
}

impl Preferences {
    /// Reads the user's file, if there is one.
    pub(super) fn load() -> Self {
        let path = dotfile("REDISCLI_RCFILE", ".redisclirc");
        path.and_then(|path| fs::read(path).ok())
            .map_or_else(Preferences::default, |bytes| Preferences::read(&bytes))
    }

    fn read(bytes: &[u8]) -> Self {
        let mut preferences = Preferences::default();
        let text = wire::text_file::decode(bytes);
        if text.contains(&0) {
            say!(".redisclirc: not a plain text file; save it as UTF-8");
            return preferences;
        }
        for line in text.split(|byte| matches!(byte, b'\r' | b'\n')) {
            let words = wire::words::split(line).unwrap_or_else(|_| vec![line.to_vec()]);
            if words.first().is_some_and(|word| !word.starts_with(b"#")) {
                preferences.set(&words, ".redisclirc: ");
            }
        }
        preferences
    }

    /// Applies a `:set` line. `origin` prefixes error messages.
    pub(super) fn set(&mut self, words: &[Vec<u8>], origin: &str) {
        let text = |at: usize| String::from_utf8_lossy(&words[at]).into_owned();
        if words.len() < 2 || !words[0].eq_ignore_ascii_case(b":set") {
            say!("{origin}unknown redis-cli internal command '{}'", text(0));
            return;
        }
        match &*text(1).to_ascii_lowercase() {
            "hints" => self.hints = true,
            "nohints" => self.hints = false,
            _ => say!("{origin}unknown redis-cli preference '{}'", text(1)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_as_people_save_it() {
        for text in
            ["# mine\n:set nohints\n", "\u{feff}:set nohints\r\n", "# mine\r :SET  \"nohints\""]
        {
            assert!(!Preferences::read(text.as_bytes()).hints, "{text:?}");
        }
        assert!(Preferences::read(b":set nohints\n:set hints").hints);
    }
}
