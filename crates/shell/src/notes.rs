//! The channel by which other threads report to a driver.

use machine::{Address, Course, FileError, FileOutput, Letter, Ticket, Token};
use mio::Waker;
use std::collections::VecDeque;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};

/// A message from another thread to the driver.
pub(crate) enum Note {
    FileDone(Ticket, Result<FileOutput, FileError>),
    JobDone(Ticket, Letter),
    Resolved(Token, Vec<IpAddr>),
    Program(Ticket, Course),
    Mail(Address, Letter),
}

/// The end that other threads hold.
#[derive(Clone)]
pub(crate) struct Notifier {
    sender: Sender<Note>,
    waker: Arc<Waker>,
    /// Set while a wake-up is pending, to avoid redundant ones.
    woken: Arc<AtomicBool>,
}

/// The end that the driver holds.
pub(crate) struct Notes {
    receiver: Receiver<Note>,
    /// The messages for the current iteration.
    taken: VecDeque<Note>,
    woken: Arc<AtomicBool>,
}

/// A channel whose driver is woken through `waker`.
pub(crate) fn notes(waker: Waker) -> (Notifier, Notes) {
    let (sender, receiver) = channel();
    let woken = Arc::new(AtomicBool::new(false));
    let notifier = Notifier { sender, waker: Arc::new(waker), woken: woken.clone() };
    (notifier, Notes { receiver, taken: VecDeque::new(), woken })
}

impl Notifier {
    /// Sends a message. It is dropped if the driver is gone.
    pub(crate) fn send(&self, note: Note) {
        if self.sender.send(note).is_ok() && !self.woken.swap(true, Ordering::AcqRel) {
            let woken: io::Result<()> = self.waker.wake();
            woken.expect("an eventfd takes a wake-up");
        }
    }
}

impl Notes {
    /// Collects the pending messages; later ones wake the driver again and wait for the next
    /// iteration. Otherwise a fast request-reply exchange with a thread could extend one iteration
    /// indefinitely.
    pub(crate) fn look(&mut self) {
        self.woken.swap(false, Ordering::AcqRel);
        self.taken.extend(self.receiver.try_iter());
    }

    /// The next of the notes collected.
    pub(crate) fn take(&mut self) -> Option<Note> {
        self.taken.pop_front()
    }
}
