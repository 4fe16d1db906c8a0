//! Ends the process at SIGINT or SIGTERM, but not while that would discard writes that have left
//! the servers' backlogs.

use super::note;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

pub(super) struct Stop {
    /// The next signal ends the process.
    is_immediate: Arc<AtomicBool>,
    /// A signal has arrived, and has not ended the process.
    is_requested: Arc<AtomicBool>,
    is_announced: bool,
}

impl Stop {
    /// As the first process of a container, the command gets no signal without a handler.
    pub(super) fn register() -> io::Result<Self> {
        let (is_immediate, is_requested) = (Arc::new(AtomicBool::new(true)), Arc::default());
        for signal in [SIGINT, SIGTERM] {
            // The handlers run in this order, so a second signal always ends the process.
            flag::register_conditional_shutdown(signal, 0, Arc::clone(&is_immediate))?;
            flag::register(signal, Arc::clone(&is_immediate))?;
            flag::register(signal, Arc::clone(&is_requested))?;
        }
        Ok(Stop { is_immediate, is_requested, is_announced: false })
    }

    /// Makes a signal wait for [`Stop::allow`].
    pub(super) fn postpone(&self) {
        self.is_immediate.store(false, SeqCst);
    }

    /// Logs why a signal has not ended the process, if one has arrived.
    pub(super) fn announce(&mut self) {
        if self.is_requested.load(SeqCst) && !std::mem::replace(&mut self.is_announced, true) {
            note(format_args!(
                "Stopping once the writes in TMPDIR are stored. A second signal discards them"
            ));
        }
    }

    pub(super) fn allow(&self) {
        self.is_immediate.store(true, SeqCst);
        if self.is_requested.load(SeqCst) {
            std::process::exit(0);
        }
    }
}
