//! Console output and prompts.

use super::arguments::OutputOptions;
use crate::cluster::error::{Error, Result};
use crate::cluster::operation::Observer;
use std::io::{self, BufRead, IsTerminal, Write};
use std::sync::Arc;

/// Prints messages, with colours on a terminal, and reads the operator's answers.
pub(super) struct Console {
    manner: OutputOptions,
    colours: bool,
    /// Receives the output and the progress instead of the terminal.
    pub(super) observer: Option<Arc<dyn Observer>>,
}

impl Console {
    pub(super) fn new(manner: OutputOptions) -> Self {
        let xterm = std::env::var("TERM").is_ok_and(|term| term.contains("xterm"));
        let colours = xterm && !manner.json && io::stdout().is_terminal();
        Console { manner, colours, observer: None }
    }

    pub(super) fn observed(manner: OutputOptions, observer: Arc<dyn Observer>) -> Self {
        Console { manner, colours: false, observer: Some(observer) }
    }

    /// Whether a progress bar can be drawn.
    pub(super) fn can_draw_progress(&self) -> bool {
        self.observer.is_some() || !self.manner.json && io::stdout().is_terminal()
    }

    /// Prints a line, coloured by its prefix.
    pub(super) fn line(&self, text: impl AsRef<str>) {
        let text = text.as_ref();
        let colour = match text.trim_start() {
            _ if !self.colours => "",
            text if text.starts_with(">>>") => "29;1m",
            text if text.starts_with("[OK]") => "32;1m",
            text if text.starts_with("[ERR]") => "31;1m",
            text if text.starts_with("***") || text.starts_with("[WARNING]") => "33;1m",
            _ => "",
        };
        match colour {
            "" => self.part(&format!("{text}\n")),
            colour => self.part(&format!("\x1b[{colour}{text}\n\x1b[0m")),
        }
    }

    /// Prints a line during a migration. It goes to standard error unless an operator is watching,
    /// so that scripts see the output of redis-cli.
    pub(super) fn note(&self, text: &str) {
        if self.can_draw_progress() { self.line(format!("\n{text}")) } else { eprintln!("{text}") }
    }

    /// Prints text without a newline, and flushes it.
    pub(super) fn part(&self, text: &str) {
        self.bytes(text.as_bytes());
    }

    /// Like `part`, for arbitrary bytes from a server.
    pub(super) fn bytes(&self, bytes: &[u8]) {
        if let Some(observer) = &self.observer {
            return observer.output(&String::from_utf8_lossy(bytes));
        }
        // An output error must not abort the operation.
        let _ = if self.manner.json {
            io::stderr().write_all(bytes)
        } else {
            let mut out = io::stdout();
            out.write_all(bytes).and_then(|()| out.flush())
        };
    }

    /// Prompts for a line. End of input is an error.
    pub(super) fn ask(&self, question: &str) -> Result<String> {
        self.part(question);
        let mut line = String::new();
        match io::stdin().lock().read_line(&mut line) {
            Ok(0) => {
                self.part("\n");
                Err(Error::from("*** The input ended before the question was answered."))
            }
            Ok(_) => Ok(line.trim().to_string()),
            Err(error) => Err(Error::finding(format!("*** The answer cannot be read: {error}"))),
        }
    }

    /// Prompts for "yes", unless `--cluster-yes` was given.
    pub(super) fn confirm(&self, question: &str) -> Result<bool> {
        if self.manner.yes {
            return Ok(true);
        }
        Ok(self.ask(question)? == "yes")
    }

    /// Like [`Console::confirm`], with redis-cli's usual suffix.
    pub(super) fn accept(&self, question: &str) -> Result<bool> {
        self.confirm(&format!("{question} (type 'yes' to accept): "))
    }
}
