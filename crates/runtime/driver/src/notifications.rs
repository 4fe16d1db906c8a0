//! The channel by which other threads report to a driver.

use crate::handshakes::Outcome;
use crate::mailbox::StatusCallback;
use crate::pipe::Pipe;
use machine::{
    Address, AnyMessage, ChildStatus, Detail, FileError, FileOutput, Peer, Ticket, Token,
};
use mio::Waker;
use std::collections::VecDeque;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};

/// A message from another thread to the driver.
pub(crate) enum Notification {
    FileDone(Ticket, Result<FileOutput, FileError>),
    JobDone(Ticket, AnyMessage),
    Resolved(Token, Vec<IpAddr>),
    Program(Ticket, ChildStatus),
    Message(Address, AnyMessage),
    Status(Detail, StatusCallback),
    Handshake(Box<Outcome>),
    /// A connection from another driver.
    Pipe(Pipe, Peer),
}

/// The end that other threads hold.
#[derive(Clone)]
pub(crate) struct Notifier {
    sender: Sender<Notification>,
    waker: Arc<Waker>,
    flags: Arc<Flags>,
}

#[derive(Default)]
struct Flags {
    /// A wake-up is pending, so another would be redundant.
    woken: AtomicBool,
    /// A message has been sent without a wake-up.
    has_lazy: AtomicBool,
}

/// The end that the driver holds.
pub(crate) struct Notifications {
    receiver: Receiver<Notification>,
    /// The messages for the current iteration.
    taken: VecDeque<Notification>,
    flags: Arc<Flags>,
}

/// A channel whose driver is woken through `waker`.
pub(crate) fn notes(waker: Waker) -> (Notifier, Notifications) {
    let (sender, receiver) = channel();
    let flags = Arc::new(Flags::default());
    let notifier = Notifier { sender, waker: Arc::new(waker), flags: flags.clone() };
    (notifier, Notifications { receiver, taken: VecDeque::new(), flags })
}

impl Notifier {
    /// Sends a message. It is dropped if the driver is gone.
    pub(crate) fn send(&self, note: Notification) {
        if self.sender.send(note).is_ok() {
            self.wake();
        }
    }

    /// Sends a message for the driver's next iteration, without causing one.
    pub(crate) fn send_lazily(&self, note: Notification) {
        if self.sender.send(note).is_ok() {
            self.flags.has_lazy.store(true, Ordering::Release);
        }
    }

    /// Makes the driver's main thread run an iteration.
    pub(crate) fn wake(&self) {
        if !self.flags.woken.swap(true, Ordering::AcqRel) {
            let woken: io::Result<()> = self.waker.wake();
            woken.expect("an eventfd takes a wake-up");
        }
    }
}

impl Notifications {
    /// Whether a message is waiting for which there will be no wake-up.
    #[inline]
    pub(crate) fn has_lazy(&self) -> bool {
        self.flags.has_lazy.load(Ordering::Relaxed)
    }

    /// Collects the pending messages; later ones wake the driver again and wait for the next
    /// iteration. Otherwise a fast request-reply exchange with a thread could extend one iteration
    /// indefinitely.
    pub(crate) fn collect_pending(&mut self) {
        self.flags.woken.swap(false, Ordering::AcqRel);
        self.flags.has_lazy.swap(false, Ordering::AcqRel);
        self.taken.extend(self.receiver.try_iter());
    }

    /// The next of the notes collected.
    pub(crate) fn take(&mut self) -> Option<Notification> {
        self.taken.pop_front()
    }
}
