//! A program that exchanges lines with a test over its standard input and output.

use crate::{Process, TIMEOUT};
use anyhow::{Context, Result};
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

/// A running program and its unread output.
pub struct Script {
    /// The process, which is killed when the script is dropped.
    pub process: Process,
    lines: Receiver<String>,
}

impl Script {
    /// Starts it.
    pub fn start(command: &mut Command) -> Result<Self> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = Process::spawn(command)?;
        let output = BufReader::new(process.child.stdout.take().context("it is piped")?);
        let (sender, lines) = channel();
        // The thread ends when the program closes its output.
        std::thread::spawn(move || {
            output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Ok(Self { process, lines })
    }

    /// The next line, if one arrives within this time.
    pub fn next(&self, within: Duration) -> Option<String> {
        self.lines.recv_timeout(within).ok()
    }

    /// Skips to the next line that starts with `begin`.
    pub fn line(&self, begin: &str) -> Result<String> {
        let end = Instant::now() + TIMEOUT;
        loop {
            let line = self.next(end.saturating_duration_since(Instant::now()));
            let line = line.with_context(|| format!("the script did not print '{begin}'"))?;
            if line.starts_with(begin) {
                return Ok(line);
            }
        }
    }

    /// Writes a line to its standard input.
    pub fn send_line(&mut self, line: &str) -> Result<()> {
        let input = self.process.child.stdin.as_mut().context("it is piped")?;
        writeln!(input, "{line}").context("it does not read")
    }

    /// Closes its standard input.
    pub fn close(&mut self) {
        drop(self.process.child.stdin.take());
    }
}
