//! The log, with nutcracker's levels, which may change while it runs.

use super::daemon;
use driver::{LogSink, LogStyle, RedisLog};
use machine::{Level, LogFormat};
use std::io::{self, Write};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const MOST_VERBOSE: u32 = 11;

/// One log for all threads.
#[derive(Clone)]
pub(super) struct Log(Arc<Mutex<State>>);

struct State {
    /// None: standard error.
    file: Option<RedisLog>,
    verbosity: u32,
    /// During startup, warnings also go to the user's terminal.
    starting: bool,
}

impl Log {
    /// Opens the log, which also receives crash reports.
    pub(super) fn open(path: Option<&Path>, verbosity: u32) -> Result<Self, String> {
        let open = |path: &Path| {
            let file = RedisLog::file(path, LogStyle::new('P', LogFormat::default()), Level::Debug);
            file.map_err(|error| format!("opening log file '{}' failed: {error}", path.display()))
        };
        let file = path.map(open).transpose()?;
        let reported = driver::crash::log_at(path).and_then(|()| driver::crash::report(true));
        reported.map_err(|error| error.to_string())?;
        let state = State { file, verbosity: verbosity.min(MOST_VERBOSE), starting: true };
        Ok(Log(Arc::new(Mutex::new(state))))
    }

    pub(super) fn write(&self, level: Level, text: &str) {
        let mut state = self.state();
        let least = match state.verbosity {
            0..=4 => Level::Warning,
            5 => Level::Notice,
            6 => Level::Verbose,
            _ => Level::Debug,
        };
        if level < least {
            return;
        }
        let to_stderr = state.starting && level == Level::Warning;
        if to_stderr {
            daemon::report(&format!("nutcracker: {text}"));
        }
        match &mut state.file {
            Some(file) => file.write(level, text),
            None if to_stderr => {}
            // A closed standard error must not stop the proxy.
            None => drop(writeln!(io::stderr(), "{text}")),
        }
    }

    /// Ends startup: from now on, warnings go only to the log.
    pub(super) fn started(&self) {
        self.state().starting = false;
    }

    /// Changes the log level by `by` and returns the new level.
    pub(super) fn adjust_level(&self, by: i32) -> u32 {
        let mut state = self.state();
        state.verbosity = state.verbosity.saturating_add_signed(by).min(MOST_VERBOSE);
        state.verbosity
    }

    pub(super) fn sink(&self) -> LogSink {
        let log = self.clone();
        Box::new(move |level, text| log.write(level, text))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
