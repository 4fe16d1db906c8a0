//! The commands that wait for an I/O thread, and the decision whether to wake it.

use super::commands::Commands;
use super::sync::{AtomicBool, Mutex, MutexGuard};
use std::sync::PoisonError;
use std::sync::atomic::Ordering::Relaxed;

/// The channel from the executor to one I/O thread.
#[derive(Default)]
pub(super) struct Inbox {
    state: Mutex<State>,
    /// Mirrors the state, so that the thread can poll without locking.
    has_commands: AtomicBool,
}

#[derive(Default)]
struct State {
    commands: Commands,
    /// The thread is blocked in its poller, or about to be, and nothing is waking it.
    is_asleep: bool,
}

impl Inbox {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Moves commands into the inbox. Returns whether the caller must wake the thread.
    #[must_use]
    pub(super) fn send(&self, commands: &mut Commands) -> bool {
        let mut state = self.state();
        state.commands.append(commands);
        self.has_commands.store(true, Relaxed);
        std::mem::take(&mut state.is_asleep)
    }

    /// Whether there are commands. The answer may be out of date.
    pub(super) fn has_commands(&self) -> bool {
        self.has_commands.load(Relaxed)
    }

    /// Moves the commands to `into`, and marks the thread as awake.
    pub(super) fn receive(&self, into: &mut Commands) {
        let mut state = self.state();
        into.append(&mut state.commands);
        state.is_asleep = false;
        self.has_commands.store(false, Relaxed);
    }

    /// Returns whether the thread may sleep. If so, the next sender wakes it.
    pub(super) fn prepare_to_sleep(&self) -> bool {
        let mut state = self.state();
        state.is_asleep = state.commands.is_empty();
        state.is_asleep
    }
}

#[cfg(test)]
mod tests {
    use super::super::commands::Command;
    use super::*;
    use loom::sync::Arc;
    use loom::thread;
    use machine::ConnId;

    /// A lost wake-up leaves the receiver parked, which loom reports as a deadlock.
    #[test]
    fn a_sleeping_thread_is_woken_for_every_command() {
        loom::model(|| {
            let inbox = Arc::new(Inbox::default());
            let (sender, receiver) = (inbox.clone(), thread::current());
            let executor = thread::spawn(move || {
                for byte in *b"ab" {
                    let mut commands = Commands::default();
                    commands.write(ConnId(0), &[byte]);
                    if sender.send(&mut commands) {
                        receiver.unpark();
                    }
                }
            });
            let mut received = Commands::default();
            while received.list.len() < 2 {
                if inbox.prepare_to_sleep() {
                    thread::park();
                }
                inbox.receive(&mut received);
            }
            assert!(
                received
                    .list
                    .iter()
                    .all(|command| matches!(command, Command::Write { len: 1, .. }))
            );
            assert_eq!(received.bytes, b"ab");
            executor.join().unwrap();
        });
    }
}
