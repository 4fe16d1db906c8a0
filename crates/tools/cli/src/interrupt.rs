//! Ctrl-C at the prompt: aborts the pending command instead of exiting.

use rustix::net::{Shutdown, shutdown};
use signal_hook::consts::SIGINT;
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::exit;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

/// Handles SIGINT by shutting down the connection of the pending command.
#[derive(Clone)]
pub(super) struct Interrupt(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    socket: Option<OwnedFd>,
    /// An interruptible command is pending.
    waits: bool,
    happened: bool,
}

impl Interrupt {
    /// Installs the signal handler.
    pub(super) fn listen() -> io::Result<Self> {
        let (mut receiver, sender) = UnixStream::pair()?;
        signal_hook::low_level::pipe::register(SIGINT, sender)?;
        let interrupt = Interrupt(Arc::default());
        let shared = interrupt.clone();
        thread::Builder::new().name(String::from("interrupt")).spawn(move || {
            while receiver.read_exact(&mut [0]).is_ok() {
                shared.happen();
            }
        })?;
        Ok(interrupt)
    }

    fn happen(&self) {
        let mut state = self.state();
        if !state.waits {
            exit(1);
        }
        state.happened = true;
        if let Some(socket) = &state.socket {
            // This wakes the reader with EOF. The socket may already be closed.
            let _ = shutdown(socket, Shutdown::Both);
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the connection to shut down on Ctrl-C.
    pub(super) fn watch(&self, socket: Option<OwnedFd>) {
        self.state().socket = socket;
    }

    /// Sets whether a command is pending.
    pub(super) fn waits(&self, waits: bool) {
        self.state().waits = waits;
    }

    /// Whether the current command was interrupted.
    pub(super) fn is_on(&self) -> bool {
        self.state().happened
    }

    /// Returns and clears the interrupt flag.
    pub(super) fn happened(&self) -> bool {
        std::mem::take(&mut self.state().happened)
    }
}
