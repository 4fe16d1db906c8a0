//! An interactive program on a pseudo-terminal.

use crate::Process;
use anyhow::{Context, Result, bail, ensure};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};
use std::ffi::OsStr;
use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::process::Command;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// The timeout for expected output.
const TIMEOUT: Duration = Duration::from_secs(180);

/// A process and its terminal. The process is killed when this is dropped.
pub struct Pty {
    process: Process,
    master: File,
    output: Receiver<Vec<u8>>,
    /// Output that has not been consumed, without the terminal's control sequences.
    shown: String,
    raw: Vec<u8>,
}

impl Pty {
    /// Starts a command on a terminal of its own.
    pub fn spawn(mut command: Command) -> Result<Self> {
        let master = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC)?;
        grantpt(&master)?;
        unlockpt(&master)?;
        let size = Winsize { ws_row: 50, ws_col: 200, ws_xpixel: 0, ws_ypixel: 0 };
        tcsetwinsize(&master, size)?;
        let name = ptsname(&master, Vec::new())?;
        let path = OsStr::from_bytes(name.as_bytes());
        let slave = File::options().read(true).write(true).open(path)?;
        command.stdin(slave.try_clone()?).stdout(slave.try_clone()?).stderr(slave);
        command.env("TERM", "xterm");
        let process = Process::spawn(&mut command)?;
        let master = File::from(master);
        let mut reader = master.try_clone()?;
        let (sender, output) = channel();
        // The thread ends when the last process closes the terminal.
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(n @ 1..) = reader.read(&mut buffer) {
                if sender.send(buffer[..n].to_vec()).is_err() {
                    return;
                }
            }
        });
        drop(command);
        Ok(Self { process, master, output, shown: String::new(), raw: Vec::new() })
    }

    /// Types a line and presses Enter.
    pub fn enter(&mut self, line: &str) -> Result<()> {
        self.master.write_all(format!("{line}\r").as_bytes())?;
        Ok(())
    }

    /// Waits for `text`, and returns the output up to and including it.
    pub fn expect(&mut self, text: &str) -> Result<String> {
        let end = Instant::now() + TIMEOUT;
        loop {
            if let Some(at) = self.shown.find(text) {
                let rest = self.shown.split_off(at + text.len());
                return Ok(std::mem::replace(&mut self.shown, rest));
            }
            let is_open = self.receive(end).with_context(|| format!("waiting for {text:?}"))?;
            ensure!(is_open, "ended without {text:?}, but with: {:?}", self.shown);
        }
    }

    /// Waits until `end` for more output. Returns false once the terminal is closed.
    fn receive(&mut self, end: Instant) -> Result<bool> {
        match self.output.recv_timeout(end.saturating_duration_since(Instant::now())) {
            Ok(bytes) => self.raw.extend(bytes),
            Err(RecvTimeoutError::Disconnected) => return Ok(false),
            Err(RecvTimeoutError::Timeout) => bail!("only {:?} after {TIMEOUT:?}", self.shown),
        }
        let (plain, rest) = strip_control_sequences(&self.raw);
        self.shown.push_str(&plain);
        self.raw.drain(..self.raw.len() - rest);
        Ok(true)
    }

    /// Sends SIGINT, as Ctrl-C does.
    pub fn interrupt(&self) -> Result<()> {
        rustix::process::kill_process(self.process.pid(), rustix::process::Signal::INT)?;
        Ok(())
    }

    /// Waits until the terminal is closed, and returns the remaining output.
    pub fn rest(&mut self) -> Result<String> {
        let end = Instant::now() + TIMEOUT;
        while self.receive(end)? {}
        Ok(std::mem::take(&mut self.shown))
    }

    /// Waits for the exit, and returns the exit code.
    pub fn finish(mut self) -> Result<i32> {
        self.process.try_wait()?.code().context("ended by a signal")
    }
}

/// The text without control sequences, and how many bytes at the end are not complete yet.
pub fn strip_control_sequences(bytes: &[u8]) -> (String, usize) {
    let mut out = Vec::new();
    let mut at = 0;
    while let Some(byte) = bytes.get(at) {
        if *byte != 0x1b {
            out.push(*byte);
            at += 1;
            continue;
        }
        let Some(kind) = bytes.get(at + 1) else { break };
        if *kind != b'[' {
            at += 2;
            continue;
        }
        let last = bytes[at + 2..].iter().position(|byte| (0x40..0x7f).contains(byte));
        let Some(last) = last else { break };
        at += 2 + last + 1;
    }
    (String::from_utf8_lossy(&out).into_owned(), bytes.len() - at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_receives_input_and_its_output_is_read() {
        let mut command = Command::new("sh");
        command.args(["-c", "printf 'name? '; read name; echo \"it is $name\"; exit 3"]);
        let mut pty = Pty::spawn(command).unwrap();
        pty.expect("name? ").unwrap();
        pty.enter("x y").unwrap();
        pty.expect("it is x y").unwrap();
        assert_eq!(pty.finish().unwrap(), 3);
    }

    #[test]
    fn control_sequences_are_stripped() {
        assert_eq!(strip_control_sequences(b"a\x1b[0Kb\x1b[12"), ("ab".to_string(), 4));
    }
}
