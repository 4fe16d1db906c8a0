//! Handlers for the signals that nutcracker survives; by default they stop or kill the process.

use super::log::Log;
use crate::proxy::at_signal;
use machine::Level;
use signal_hook::consts::{SIGHUP, SIGTTIN, SIGTTOU, SIGUSR1, SIGUSR2};

/// Signal number, name, and change to the log level.
const SIGNALS: [(i32, &str, i32); 5] = [
    (SIGHUP, "SIGHUP", 0),
    (SIGUSR1, "SIGUSR1", 0),
    (SIGUSR2, "SIGUSR2", 0),
    (SIGTTIN, "SIGTTIN", 1),
    (SIGTTOU, "SIGTTOU", -1),
];

/// Installs the handlers. Each logs a line at any log level, which reopens a rotated log.
pub(super) fn install(log: &Log) -> std::io::Result<()> {
    SIGNALS.into_iter().try_for_each(|(signal, name, by)| {
        let log = log.clone();
        at_signal(signal, move || {
            let text = match by {
                0 => format!("Received {name}"),
                _ => format!("Received {name}: log level is now {}", log.adjust_level(by)),
            };
            log.write(Level::Warning, &text);
        })
    })
}
