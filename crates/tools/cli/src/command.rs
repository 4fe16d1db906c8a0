//! Sends a command, follows cluster redirects and prints the replies.

mod reply_mode;
mod session_state;

use super::options::Options;
use super::print::{Format, Style};
use super::replica;
use super::screen::Screen;
use super::session::{Session, lost};
use client::{ErrorReply, Redirect};
use reply_mode::ReplyMode;
use session_state::update_session;
use std::io::{self, IsTerminal, Write};
use std::thread::sleep;
use wire::command::{category, flag, lookup};
use wire::value::Value;

/// Redirect limit, so that nodes that disagree cannot cause an endless loop.
const REDIRECTIONS: usize = 16;

/// The result of sending a command.
enum Outcome {
    Done,
    Error,
    /// The user interrupted the wait.
    Interrupted,
    /// A null reply; for EXEC, an aborted transaction.
    Nothing,
    /// A MOVED or ASK redirect.
    Redirected(Redirect),
}

/// Sends commands over a session.
pub(super) struct Sender<'s> {
    pub(super) session: &'s mut Session,
    pub(super) options: &'s Options,
    /// Interactive mode: continue with the next line after an error.
    pub(super) at_prompt: bool,
}

impl Sender<'_> {
    /// Sends a command `repeat` times. Returns whether it succeeded.
    pub(super) fn run(&mut self, words: &[Vec<u8>], mut repeat: i64) -> Result<bool, String> {
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        let mut asking = false;
        let mut redirections = 0;
        while repeat != 0 {
            if let Err(error) = self.session.ready() {
                if redirections > 0 {
                    self.session.go_home();
                }
                return Err(error);
            }
            refuse_wrong_database(self.session, &words)?;
            let outcome = self.interruptible(&words, asking);
            match outcome.map_err(lost)? {
                Outcome::Redirected(redirect) => {
                    redirections += 1;
                    if redirections > REDIRECTIONS {
                        return Err(format!(
                            "Error: redirected more than {REDIRECTIONS} times; the nodes disagree"
                        ));
                    }
                    asking = redirect.asking;
                    self.go(redirect);
                    continue;
                }
                Outcome::Interrupted => return Ok(true),
                Outcome::Error if self.is_strict() => return Ok(false),
                outcome => update_session(self.session, &words, &outcome),
            }
            (asking, redirections) = (false, 0);
            repeat -= i64::from(repeat > 0);
            if let Some(interval) = self.options.interval {
                sleep(interval);
            }
        }
        Ok(true)
    }

    /// Whether an error reply ends the program.
    fn is_strict(&self) -> bool {
        self.options.strict && !self.at_prompt
    }

    fn go(&mut self, Redirect { slot, to: (host, port), .. }: Redirect) {
        if self.at_prompt {
            say!("-> Redirected to slot [{slot}] located at {host}:{port}");
        }
        self.session.go(host, port);
    }

    /// Sends a command once. An interrupt by the user is not a failure.
    fn interruptible(&mut self, words: &[&[u8]], asking: bool) -> io::Result<Outcome> {
        let interrupt = self.session.interrupt.clone();
        let streams = matches!(ReplyMode::of(words), ReplyMode::Monitor | ReplyMode::Subscription);
        let waits = streams || io::stdin().is_terminal();
        if let Some(interrupt) = &interrupt {
            interrupt.waits(waits);
        }
        let outcome = self.once(words, asking);
        if let Some(interrupt) = &interrupt {
            interrupt.waits(false);
        }
        // Ctrl-C closed the connection, even if the reply had arrived.
        let given_up = interrupt.is_some_and(|interrupt| interrupt.happened());
        if outcome.is_err() || given_up {
            self.session.disconnect();
        }
        if given_up {
            say!();
            // Reconnect now, because the prompt shows the connection state.
            return self.session.connect().map(|_| Outcome::Interrupted).map_err(io::Error::other);
        }
        outcome
    }

    fn once(&mut self, words: &[&[u8]], asking: bool) -> io::Result<Outcome> {
        if asking {
            self.session.call(&[b"ASKING"])?;
        }
        let reply_mode = ReplyMode::of(words);
        if reply_mode != ReplyMode::Sync {
            self.session.connection()?.send(words)?;
        }
        match reply_mode {
            ReplyMode::Plain | ReplyMode::Text => self.reply(reply_mode == ReplyMode::Text),
            ReplyMode::Monitor => self.stream(false),
            ReplyMode::Subscription => {
                if self.options.format.style != Style::Raw {
                    say!("Reading messages... (press Ctrl-C to quit)");
                }
                self.stream(true)
            }
            // `replica::follow` sends SYNC itself.
            ReplyMode::Sync => replica::print_stream(self.session, true).map(|()| Outcome::Done),
            ReplyMode::Shutdown => self.reply(false).or_else(|_| {
                self.session.disconnect();
                Ok(Outcome::Done)
            }),
        }
    }

    /// Reads one reply, which push messages may precede.
    fn reply(&mut self, text: bool) -> io::Result<Outcome> {
        let format = &self.options.format;
        let mut out = Screen::new(self.session.interrupt.clone());
        loop {
            let connection = self.session.connection()?;
            if let Some(long) = connection.peek_long_string()? {
                let raw = Format { style: Style::Raw, after: Vec::new(), ..format.clone() };
                let format = if text { &raw } else { format };
                format.long(&long, connection, &mut out)?;
                return Ok(Outcome::Done);
            }
            let value = connection.receive_any()?.unattributed();
            if let Value::Push(items) = &value {
                self.pushed(items, &value, &mut out)?;
                continue;
            }
            if let Some(elsewhere) = self.redirection(&value) {
                return Ok(elsewhere);
            }
            let outcome = Outcome::of(&value);
            if self.is_strict()
                && let Value::Error(error) = &value
            {
                let mut errors = io::stderr().lock();
                errors.write_all(error).and_then(|()| errors.write_all(b"\n"))?;
                return Ok(outcome);
            }
            if text {
                format.raw(&value, &mut out)?;
            } else {
                format.reply(&value, &mut out)?;
            }
            return Ok(outcome);
        }
    }

    /// Every reply until an error or the end of the connection.
    fn stream(&mut self, messages: bool) -> io::Result<Outcome> {
        let format = &self.options.format;
        let mut out = Screen::new(self.session.interrupt.clone());
        loop {
            let value = self.session.connection()?.receive_any()?.unattributed();
            match &value {
                Value::Push(items) if !messages => self.pushed(items, &value, &mut out)?,
                _ => format.reply(&value, &mut out)?,
            }
            out.flush()?;
            if matches!(value, Value::Error(_)) {
                return Ok(Outcome::Error);
            }
        }
    }

    /// Prints a push message if they are enabled.
    fn pushed(&self, items: &[Value], value: &Value, out: &mut Screen) -> io::Result<()> {
        let format = &self.options.format;
        if !self.options.pushes {
            return Ok(());
        }
        let [kind, Value::Array(keys)] = items else { return format.reply(value, out) };
        if format.style != Style::Typed || kind.as_bytes() != Some(b"invalidate") {
            return format.reply(value, out);
        }
        out.write_all(b"-> invalidate: ")?;
        for (at, key) in keys.iter().enumerate() {
            out.write_all(if at > 0 { b", '" } else { b"'" })?;
            out.write_all(key.as_bytes().unwrap_or_default())?;
            out.write_all(b"'")?;
        }
        out.write_all(b"\n")
    }

    fn redirection(&self, value: &Value) -> Option<Outcome> {
        let error = ErrorReply::of(value).filter(|_| self.options.follow)?;
        error.redirect(&self.session.target.host).map(Outcome::Redirected)
    }
}

/// Refuses a command that would run in the wrong database because SELECT failed.
fn refuse_wrong_database(session: &Session, words: &[&[u8]]) -> Result<(), String> {
    let harmless = lookup(words[0]).is_some_and(|command| {
        let of = |category| command.categories.has(category);
        command.keys.is_empty()
            && !command.flags.has(flag::WRITE)
            && !of(category::IN_KEYSPACE)
            && !of(category::IN_SCRIPTING)
    });
    if !session.wrong_database || harmless {
        return Ok(());
    }
    let wanted = session.target.database;
    Err(format!("Error: not sent, because database {wanted} could not be selected"))
}

impl Outcome {
    fn of(value: &Value) -> Self {
        match value {
            Value::Error(_) => Outcome::Error,
            Value::Null => Outcome::Nothing,
            _ => Outcome::Done,
        }
    }
}
