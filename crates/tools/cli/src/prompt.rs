//! The prompt: commands line by line, from a terminal or from a pipe.

mod editor;
mod history;
mod preferences;

use super::command::Sender;
use super::docs::Docs;
use super::interrupt::Interrupt;
use super::options::Options;
use super::print::Style;
use super::screen::Screen;
use super::session::Session;
use editor::Terminal;
use preferences::Preferences;
use std::io::{self, BufRead, IsTerminal, Write};
use std::ops::ControlFlow::{self, Break, Continue};
use std::time::{Duration, Instant};

/// The duration of a command is printed if it exceeds this.
const SLOW: Duration = Duration::from_millis(500);

/// Reads commands until the end of the input, or `exit`.
pub(super) fn run(session: &mut Session, options: &Options) -> Result<(), String> {
    session.interrupt = Interrupt::listen().ok();
    if let Err(error) = session.connect() {
        warn!("{error}");
    }
    let mut prompt = Prompt { session, options, docs: None };
    if io::stdin().is_terminal() {
        let preferences = Preferences::load();
        let docs = Docs::load(prompt.session);
        let mut terminal = Terminal::open(docs, preferences)?;
        while let Some(line) = terminal.read(&prompt_text(prompt.session))? {
            if prompt.line(line.as_bytes(), Some(&mut terminal)).is_break() {
                return Ok(());
            }
        }
        return Ok(());
    }
    let mut input = io::stdin().lock();
    let mut line = Vec::new();
    // Input may be binary; only a line feed ends a line.
    while input.read_until(b'\n', &mut line).map_err(|error| client::reason(&error))? > 0 {
        if prompt.line(&line, None).is_break() {
            return Ok(());
        }
        line.clear();
    }
    Ok(())
}

/// Where the next command goes: host, port, database, and whether it will be queued.
fn prompt_text(session: &Session) -> String {
    if !session.is_connected() {
        return String::from("not connected> ");
    }
    let socket = if session.target.socket.is_some() { "redis " } else { "" };
    let database = match session.selected {
        0 => String::new(),
        number => format!("[{number}]"),
    };
    let queued = if session.before_multi.is_some() { "(TX)" } else { "" };
    format!("{socket}{}{database}{queued}> ", session.target.endpoint())
}

struct Prompt<'p> {
    session: &'p mut Session,
    options: &'p Options,
    /// Loaded when a pipe asks for help.
    docs: Option<Docs>,
}

impl Prompt<'_> {
    fn line(&mut self, line: &[u8], mut terminal: Option<&mut Terminal>) -> ControlFlow<()> {
        let Ok(words) = wire::words::split(line) else {
            say!("Invalid argument(s)");
            if let Some(terminal) = terminal {
                terminal.remember(line, &history::roughly_split(line));
            }
            return Continue(());
        };
        let Some(first) = words.first() else { return Continue(()) };
        let (repeat, command) = match repetitions(first) {
            Some(repeat) if words.len() > 1 => (repeat, &words[1..]),
            _ => (1, &words[..]),
        };
        if repeat <= 0 {
            say!("Invalid redis-cli repeat command option value.");
            return Continue(());
        }
        if let Some(terminal) = &mut terminal {
            terminal.remember(line, command);
        }
        if first.eq_ignore_ascii_case(b"quit") || first.eq_ignore_ascii_case(b"exit") {
            return Break(());
        }
        self.dispatch(&words, command, repeat, terminal);
        Continue(())
    }

    /// Runs built-in commands and sends all others to the server.
    fn dispatch(
        &mut self,
        words: &[Vec<u8>],
        command: &[Vec<u8>],
        repeat: i64,
        terminal: Option<&mut Terminal>,
    ) {
        let name = command[0].to_ascii_lowercase();
        match (&name[..], words.len()) {
            ([b':', ..], _) => match terminal {
                Some(terminal) => terminal.set(words),
                None => Preferences::default().set(words, ""),
            },
            (b"connect", 3) => self.go(&words[1], &words[2]),
            (b"clear", 1) => {
                let _ = write!(io::stdout(), "\x1b[H\x1b[2J");
            }
            (b"help" | b"?", _) => self.help(&command[1..], terminal),
            _ => self.send(command, repeat),
        }
    }

    fn go(&mut self, host: &[u8], port: &[u8]) {
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        let Ok(port) = text(port).parse() else {
            say!("'{}' is not a valid port", text(port));
            return;
        };
        self.session.move_to(text(host), port);
        if let Err(error) = self.session.connect() {
            warn!("{error}");
        }
    }

    fn help(&mut self, words: &[Vec<u8>], terminal: Option<&mut Terminal>) {
        let docs = match terminal {
            Some(terminal) => terminal.docs(),
            None => self.docs.get_or_insert_with(|| Docs::load(self.session)),
        };
        // A closed pipe has already ended the process.
        let _ = docs.help(words, &mut Screen::new(self.session.interrupt.clone()));
    }

    fn send(&mut self, command: &[Vec<u8>], repeat: i64) {
        let began = Instant::now();
        let mut sender = Sender { session: self.session, options: self.options, at_prompt: true };
        if let Err(error) = sender.run(command, repeat) {
            warn!("{error}");
        }
        let took = began.elapsed();
        if took >= SLOW && self.options.format.style == Style::Typed {
            say!("({:.2}s)", took.as_secs_f64());
        }
        let _ = io::stdout().flush();
    }
}

/// The number that a line begins with.
fn repetitions(word: &[u8]) -> Option<i64> {
    std::str::from_utf8(word).ok()?.parse().ok()
}
