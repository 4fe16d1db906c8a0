//! The password prompt of `--askpass`.

use rustyline::completion::Completer;
use rustyline::config::Configurer;
use rustyline::error::ReadlineError;
use rustyline::highlight::{CmdKind, Highlighter};
use rustyline::hint::Hinter;
use rustyline::history::MemHistory;
use rustyline::validate::Validator;
use rustyline::{ColorMode, Editor, Helper};
use std::borrow::Cow;
use std::io::{self, BufRead, IsTerminal};

/// The password could not be read.
#[derive(Debug, thiserror::Error)]
#[error("cannot read the password: {0}")]
pub struct PromptError(#[from] ReadlineError);

/// Prompts for a password without showing it. From a pipe it takes the first line.
pub fn ask(question: &str) -> Result<Vec<u8>, PromptError> {
    if !io::stdin().is_terminal() {
        let mut line = Vec::new();
        io::stdin().lock().read_until(b'\n', &mut line).map_err(ReadlineError::Io)?;
        line.pop_if(|byte| *byte == b'\n');
        return Ok(line);
    }
    let mut editor = Editor::<Mask, MemHistory>::with_history(
        rustyline::Config::default(),
        MemHistory::default(),
    )?;
    editor.set_helper(Some(Mask));
    editor.set_color_mode(ColorMode::Forced);
    Ok(editor.readline(question)?.into_bytes())
}

/// Shows stars in place of what is typed.
struct Mask;

impl Highlighter for Mask {
    fn highlight<'l>(&self, line: &'l str, _: usize) -> Cow<'l, str> {
        Cow::Owned("*".repeat(line.chars().count()))
    }

    fn highlight_char(&self, _: &str, _: usize, _: CmdKind) -> bool {
        true
    }
}

impl Helper for Mask {}
impl Validator for Mask {}
impl Hinter for Mask {
    type Hint = String;
}
impl Completer for Mask {
    type Candidate = String;
}
