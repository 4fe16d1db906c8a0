//! Ends the process at SIGINT or SIGTERM, but not while segments wait for the location. Their
//! writes may have left the servers' backlogs.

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
}

impl Stop {
    /// As the first process of a container, the command gets no signal without a handler.
    pub(super) fn register() -> io::Result<Self> {
        let (is_immediate, is_requested) = (Arc::new(AtomicBool::new(true)), Arc::default());
        for signal in [SIGINT, SIGTERM] {
            // The handlers run in this order, so a second signal ends the process with status 1.
            flag::register_conditional_shutdown(signal, 0, Arc::clone(&is_immediate))?;
            flag::register_conditional_shutdown(signal, 1, Arc::clone(&is_requested))?;
            flag::register(signal, Arc::clone(&is_requested))?;
        }
        Ok(Stop { is_immediate, is_requested })
    }

    pub(super) fn set_postponed(&self, is_postponed: bool) {
        self.is_immediate.store(!is_postponed, SeqCst);
    }

    pub(super) fn is_requested(&self) -> bool {
        self.is_requested.load(SeqCst)
    }
}
