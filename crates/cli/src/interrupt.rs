//! Ctrl-C at the prompt: it ends the command that waits for its reply, not the client.

use rustix::net::{Shutdown, shutdown};
use signal_hook::consts::SIGINT;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::net::UnixStream;
use std::process::exit;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

/// See the module's documentation.
#[derive(Clone)]
pub(super) struct Interrupt(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    socket: Option<File>,
    /// A command waits that may be given up.
    waits: bool,
    happened: bool,
}

impl Interrupt {
    /// Listens for the signal from now on.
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
            // Whoever reads from it is told that it has ended. It may have ended already.
            let _ = shutdown(socket, Shutdown::Both);
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Which connection is to be ended.
    pub(super) fn watch(&self, socket: Option<File>) {
        self.state().socket = socket;
    }

    /// A command waits from now on, or no longer.
    pub(super) fn waits(&self, waits: bool) {
        self.state().waits = waits;
    }

    /// Whether it has happened to the command at hand.
    pub(super) fn is_on(&self) -> bool {
        self.state().happened
    }

    /// The same; from here on it has not.
    pub(super) fn happened(&self) -> bool {
        std::mem::take(&mut self.state().happened)
    }
}
