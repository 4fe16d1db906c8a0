//! The signals that nutcracker lives through. Left alone, they would stop or end the process.

use super::log::Log;
use crate::proxy::at_signal;
use machine::Level;
use signal_hook::consts::{SIGHUP, SIGTTIN, SIGTTOU, SIGUSR1, SIGUSR2};

/// Each with its name, and what it adds to the level of the log.
const SIGNALS: [(i32, &str, i32); 5] = [
    (SIGHUP, "SIGHUP", 0),
    (SIGUSR1, "SIGUSR1", 0),
    (SIGUSR2, "SIGUSR2", 0),
    (SIGTTIN, "SIGTTIN", 1),
    (SIGTTOU, "SIGTTOU", -1),
];

/// Each leaves a line at any level: that is what begins a new log after the old one was moved.
pub(super) fn take(log: &Log) -> std::io::Result<()> {
    SIGNALS.into_iter().try_for_each(|(signal, name, by)| {
        let log = log.clone();
        at_signal(signal, move || {
            let text = match by {
                0 => format!("Received {name}"),
                _ => format!("Received {name}: the level of the log is {}", log.turn(by)),
            };
            log.write(Level::Warning, &text);
        })
    })
}
