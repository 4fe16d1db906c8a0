//! A program that runs beside a test: it prints lines and is told lines, every wait bounded.

use anyhow::{Context, Result};
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

/// The most time until a line comes.
const TIMEOUT: Duration = Duration::from_secs(60);

/// See the module's documentation. It is killed when dropped.
pub struct Script {
    child: Child,
    lines: Receiver<String>,
}

impl Script {
    /// Starts it.
    pub fn start(command: &mut Command) -> Result<Self> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().with_context(|| format!("{command:?}"))?;
        let output = BufReader::new(child.stdout.take().context("it is piped")?);
        let (sender, lines) = channel();
        // It ends with the program's output.
        std::thread::spawn(move || {
            output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Ok(Self { child, lines })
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
        let input = self.child.stdin.as_mut().context("it is piped")?;
        writeln!(input, "{line}").context("it does not read")
    }

    /// Tells it that no more lines will come.
    pub fn close(&mut self) {
        drop(self.child.stdin.take());
    }

    /// Waits for its end.
    pub fn wait(&mut self) -> Result<ExitStatus> {
        Ok(self.child.wait()?)
    }
}

impl Drop for Script {
    fn drop(&mut self) {
        // It may have ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
