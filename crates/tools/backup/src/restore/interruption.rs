//! Reports that the target is incomplete if SIGINT or SIGTERM ends a restore.

use crate::Error;
use signal_hook::consts::{SIGINT, SIGTERM};
use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;

/// From now on, either signal prints the next step before it ends the process.
pub(super) fn report_signals() -> io::Result<()> {
    for (signal, name) in [(SIGINT, "SIGINT"), (SIGTERM, "SIGTERM")] {
        let (mut receiver, sender) = UnixStream::pair()?;
        let report = move || {
            if receiver.read_exact(&mut [0]).is_ok() {
                let cause = Error::refused(format_args!("Received {name}."));
                // The process has to end even if its standard error is closed.
                let _ = writeln!(io::stderr(), "\n{}", Error::Interrupted(Box::new(cause)));
                // This is the status that a shell reports for a process that the signal has killed.
                std::process::exit(128 + signal);
            }
        };
        std::thread::Builder::new().name(name.into()).spawn(report)?;
        signal_hook::low_level::pipe::register(signal, sender)?;
    }
    Ok(())
}
