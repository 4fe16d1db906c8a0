//! The terminal: editing, completion and hints while a line is typed.

use super::Preferences;
use super::history::{self, LENGTH, dotfile};
use crate::docs::Docs;
use rustyline::completion::Completer;
use rustyline::config::Configurer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::{Hint, Hinter};
use rustyline::history::MemHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Context, Editor, Helper};
use std::borrow::Cow;
use std::io::{self, BufRead, ErrorKind};
use std::path::PathBuf;

/// The line editor of the interactive prompt.
pub(super) struct Terminal {
    editor: Editor<Assistant, MemHistory>,
    file: Option<PathBuf>,
}

/// Provides completion and hints.
struct Assistant {
    docs: Docs,
    preferences: Preferences,
    /// Columns available after the prompt.
    room: usize,
}

impl Terminal {
    pub(super) fn open(docs: Docs, preferences: Preferences) -> Result<Self, String> {
        let config = Config::builder()
            .completion_type(CompletionType::Circular)
            // Each line that is pasted is a command.
            .bracketed_paste(false)
            .max_history_size(LENGTH)
            .and_then(|config| config.history_ignore_dups(true))
            .map_err(|error| error.to_string())?
            .build();
        let history = MemHistory::with_config(&config);
        let mut editor =
            Editor::with_history(config, history).map_err(|error| error.to_string())?;
        // Old terminals would show the sequences for it.
        editor.enable_synchronized_output(false);
        editor.set_helper(Some(Assistant { docs, preferences, room: 0 }));
        let file = dotfile("REDISCLI_HISTFILE", ".rediscli_history");
        for line in file.iter().flat_map(|file| history::load(file)) {
            // The editor drops the oldest entries when the history is full.
            let _ = editor.add_history_entry(line);
        }
        Ok(Terminal { editor, file })
    }

    /// The next line; none at the end: Ctrl-D, or Ctrl-C.
    pub(super) fn read(&mut self, prompt: &str) -> Result<Option<String>, String> {
        loop {
            let columns = self.editor.dimensions().map_or(80, |(columns, _)| usize::from(columns));
            self.assistant().room = columns.saturating_sub(prompt.chars().count());
            match self.editor.readline(prompt) {
                Ok(line) => return Ok(Some(line)),
                Err(ReadlineError::Eof | ReadlineError::Interrupted) => return Ok(None),
                // Invalid UTF-8 has interrupted the line; the rest is still unread.
                Err(ReadlineError::Io(error)) if error.kind() == ErrorKind::InvalidData => {
                    say!(
                        "\nThis line is not UTF-8 and is ignored: press Enter to continue. Escape \
                         other bytes as in \"\\xe4\"."
                    );
                    // Half a line is no command.
                    let rest = io::stdin().lock().read_until(b'\n', &mut Vec::new());
                    rest.map_err(|error| error.to_string())?;
                }
                Err(error) => return Err(error.to_string()),
            }
        }
    }

    /// Adds a line to the history and its file, unless it contains a password.
    pub(super) fn remember(&mut self, line: &[u8], command: &[Vec<u8>]) {
        if history::is_secret(command) {
            return;
        }
        let line = String::from_utf8_lossy(line);
        let new = self.editor.add_history_entry(&*line).unwrap_or_default();
        if let Some(file) = self.file.as_ref().filter(|_| new) {
            // An unwritable history file is not an error.
            let _ = history::append(file, &line);
        }
    }

    pub(super) fn docs(&mut self) -> &Docs {
        &self.assistant().docs
    }

    /// Does what a line such as `:set nohints` says.
    pub(super) fn set(&mut self, words: &[Vec<u8>]) {
        self.assistant().preferences.set(words, "");
    }

    fn assistant(&mut self) -> &mut Assistant {
        self.editor.helper_mut().expect("it was set when the terminal was opened")
    }
}

impl Helper for Assistant {}

impl Validator for Assistant {}

impl Completer for Assistant {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        at: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        let typed = &line[..at];
        let topic = typed.get(..5).filter(|word| word.eq_ignore_ascii_case("help "));
        let start = topic.map_or(0, |_| typed.len() - typed[5..].trim_start().len());
        let typed = &typed[start..];
        let names = self.docs.entries.iter().map(|entry| &entry.name);
        let groups = self.docs.groups.iter().filter(|_| topic.is_some());
        let begins = |name: &&String| {
            name.get(..typed.len()).is_some_and(|start| start.eq_ignore_ascii_case(typed))
        };
        Ok((start, groups.chain(names).filter(begins).cloned().collect()))
    }
}

/// A hint with the remaining arguments. It is displayed but never inserted.
struct ArgumentHint(String);

impl Hint for ArgumentHint {
    fn display(&self) -> &str {
        &self.0
    }

    fn completion(&self) -> Option<&str> {
        None
    }
}

impl Hinter for Assistant {
    type Hint = ArgumentHint;

    fn hint(&self, line: &str, at: usize, _: &Context<'_>) -> Option<ArgumentHint> {
        if !self.preferences.hints || at < line.len() {
            return None;
        }
        let words = wire::words::split(line.as_bytes()).ok()?;
        let (entry, count) = self.docs.find(&words)?;
        let mut rest = &entry.arguments[..];
        for _ in count..words.len() {
            // Which of the optional ones was typed is not known.
            if rest.starts_with('[') {
                break;
            }
            rest = rest.split_once(' ').map_or("", |(_, rest)| rest);
        }
        let gap = if line.ends_with(char::is_whitespace) { "" } else { " " };
        // Keep the hint on one line, or the input would jump.
        let room = self.room.saturating_sub(line.chars().count() + gap.len() + 1);
        let rest: String = rest.chars().take(room).collect();
        (!rest.is_empty()).then(|| ArgumentHint(format!("{gap}{rest}")))
    }
}

impl Highlighter for Assistant {
    fn highlight_hint<'h>(&self, hint: &'h str) -> Cow<'h, str> {
        Cow::Owned(format!("\x1b[90m{hint}\x1b[0m"))
    }
}
