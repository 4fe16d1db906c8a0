//! Iterates over a database with SCAN, and implements `--scan`.

use super::options::Options;
use super::print::Style;
use super::screen::Screen;
use super::session::{Session, lost};
use signal_hook::consts::SIGINT;
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::sleep;
use wire::value::Value;

/// How many keys to ask for at once, unless the user wants it slow.
const COUNT: &[u8] = b"100";

/// A SCAN iteration.
pub(super) struct KeyScan<'o> {
    options: &'o Options,
    cursor: Vec<u8>,
    /// Number of SCAN calls so far.
    steps: u64,
    stop: Arc<AtomicBool>,
}

impl<'o> KeyScan<'o> {
    /// Starts an iteration that Ctrl-C can stop early.
    pub(super) fn new(options: &'o Options) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        // Without it Ctrl-C ends the process at once, which is no harm.
        let _ = signal_hook::flag::register(SIGINT, Arc::clone(&stop));
        KeyScan { options, cursor: b"0".to_vec(), steps: 0, stop }
    }

    /// The next keys; none at the end.
    pub(super) fn next(&mut self, session: &mut Session) -> Result<Option<Vec<Vec<u8>>>, String> {
        if self.steps > 0 && (self.cursor == b"0" || self.is_stopped()) {
            return Ok(None);
        }
        self.steps += 1;
        let mut words = vec![&b"SCAN"[..], &self.cursor];
        if let Some(pattern) = &self.options.pattern {
            words.extend([&b"MATCH"[..], pattern]);
        }
        if self.options.interval.is_none() {
            words.extend([&b"COUNT"[..], COUNT]);
        }
        let reply = session.call(&words).map_err(lost)?;
        let parts = match reply {
            Value::Array(parts) => parts,
            Value::Error(text) => {
                return Err(format!("SCAN error: {}", String::from_utf8_lossy(&text)));
            }
            _ => return Err(String::from("Non ARRAY response from SCAN!")),
        };
        let Ok([Value::Bulk(cursor), Value::Array(keys)]) = <[Value; 2]>::try_from(parts) else {
            return Err(String::from("Invalid element count from SCAN!"));
        };
        self.cursor = cursor;
        let bytes = |key| match key {
            Value::Bulk(bytes) => bytes,
            _ => Vec::new(),
        };
        Ok(Some(keys.into_iter().map(bytes).collect()))
    }

    /// Whether the user pressed Ctrl-C.
    pub(super) fn is_stopped(&self) -> bool {
        self.stop.load(Relaxed)
    }

    /// Sleeps for the `-i` interval after each `every` calls.
    pub(super) fn rest(&self, every: u64) {
        if let Some(interval) = self.options.interval.filter(|_| self.steps.is_multiple_of(every)) {
            sleep(interval);
        }
    }
}

/// Prints all keys.
pub(super) fn list(session: &mut Session, options: &Options) -> Result<(), String> {
    let mut walk = KeyScan::new(options);
    let mut out = Screen::new(None);
    let mut line = Vec::new();
    while let Some(keys) = walk.next(session)? {
        for key in keys {
            line.clear();
            if options.format.style == Style::Typed {
                wire::words::quote(&key, &mut line);
            } else {
                line.extend(key);
            }
            line.push(b'\n');
            // A write error ends the process.
            let _ = out.write_all(&line);
        }
        if options.interval.is_some() {
            let _ = out.flush();
        }
        walk.rest(1);
    }
    Ok(())
}
