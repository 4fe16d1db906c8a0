//! Standard output for replies.
//!
//! A write error ends a non-interactive run, so that truncated output is not mistaken for a
//! complete reply. At the prompt, later commands still run, and Ctrl-C aborts a reply that is being
//! printed.

use super::interrupt::Interrupt;
use std::io::{self, BufWriter, StdoutLock, Write};
use std::process::exit;

/// A writer for standard output that handles write errors and Ctrl-C.
pub(super) struct Screen {
    out: BufWriter<StdoutLock<'static>>,
    /// At the prompt only.
    prompt: Option<Interrupt>,
}

/// The exit status that a shell gives for a death by SIGPIPE.
const READER_GONE: i32 = 141;

impl Screen {
    pub(super) fn new(prompt: Option<Interrupt>) -> Self {
        let out = BufWriter::with_capacity(64 * 1024, io::stdout().lock());
        Screen { out, prompt }
    }

    fn failed(&self, error: &io::Error) {
        if self.prompt.is_some() {
            return;
        }
        if error.kind() == io::ErrorKind::BrokenPipe {
            exit(READER_GONE);
        }
        warn!("Error: the output cannot be written: {}", client::reason(error));
        exit(1);
    }
}

impl Write for Screen {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.prompt.as_ref().is_some_and(Interrupt::is_on) {
            return Err(io::Error::other("interrupted"));
        }
        if let Err(error) = self.out.write_all(bytes) {
            self.failed(&error);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        if let Err(error) = self.out.flush() {
            self.failed(&error);
        }
        Ok(())
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // It does not return an error.
        let _ = self.flush();
    }
}
