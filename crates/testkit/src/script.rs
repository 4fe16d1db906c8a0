//! A program that runs beside a test: it prints lines and is told lines, every wait bounded.

use crate::{Process, TIMEOUT};
use anyhow::{Context, Result};
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

/// See the module's documentation. It is killed when dropped.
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
        // It ends with the program's output.
        std::thread::spawn(move || {
            output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Ok(Self { process, lines })
    }

    /// The next line, if one comes in this time.
    pub fn next(&self, within: Duration) -> Option<String> {
        self.lines.recv_timeout(within).ok()
    }

    /// The next line that begins so.
    pub fn line(&self, begin: &str) -> Result<String> {
        let end = Instant::now() + TIMEOUT;
        loop {
            let line = self.next(end.saturating_duration_since(Instant::now()));
            let line = line.with_context(|| format!("it does not say '{begin}'"))?;
            if line.starts_with(begin) {
                return Ok(line);
            }
        }
    }

    /// Tells it a line.
    pub fn send_line(&mut self, line: &str) -> Result<()> {
        let input = self.process.child.stdin.as_mut().context("it is piped")?;
        writeln!(input, "{line}").context("it does not read")
    }

    /// Tells it that no more lines will come.
    pub fn close(&mut self) {
        drop(self.process.child.stdin.take());
    }
}
