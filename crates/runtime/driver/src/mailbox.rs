//! Message passing between the state machines of one process.

use crate::notifications::{Notification, Notifier};
use machine::{Address, AnyMessage, Detail, ProcessMetrics, Status};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// Receives a machine's status, on the machine's thread.
pub(crate) type StatusCallback = Box<dyn FnOnce(&Status, &ProcessMetrics) + Send>;

enum Mailbox {
    /// The driver has not started yet, so messages are queued.
    Waiting(Vec<Notification>),
    /// The same, and the first message starts the driver.
    Lazy(Box<dyn FnOnce() + Send>),
    Open(Notifier),
}

/// The mailboxes of a process. Each driver gets a clone and its own address.
#[derive(Clone, Default)]
pub struct Mailboxes(Arc<Mutex<BTreeMap<Address, Mailbox>>>);

impl Mailboxes {
    /// An empty registry.
    pub fn new() -> Self {
        Self::default()
    }

    /// Calls `start` at the first message to `address`, for a machine that few processes need. It
    /// must create the driver on another thread.
    pub fn start_on_demand(&self, address: Address, start: impl FnOnce() + Send + 'static) {
        let mut boxes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        boxes.insert(address, Mailbox::Lazy(Box::new(start)));
    }

    /// Opens a mailbox and delivers the queued messages.
    pub(crate) fn open(&self, address: Address, notifier: Notifier) {
        let mut boxes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(Mailbox::Waiting(messages)) = boxes.remove(&address) {
            for message in messages {
                notifier.send(message);
            }
        }
        boxes.insert(address, Mailbox::Open(notifier));
    }

    /// Sends a message from one state machine to another.
    pub fn send(&self, from: Address, to: Address, message: AnyMessage) {
        self.notify(to, Notification::Message(from, message), true);
    }

    /// Asks a machine for its status. `answer` runs in its event loop, so it must be quick.
    pub fn request_status(
        &self,
        of: Address,
        detail: Detail,
        answer: impl FnOnce(&Status, &ProcessMetrics) + Send + 'static,
    ) {
        self.notify(of, Notification::Status(detail, Box::new(answer)), true);
    }

    pub(crate) fn notify(&self, to: Address, notification: Notification, wakes: bool) {
        let mut boxes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match boxes.entry(to).or_insert_with(|| Mailbox::Waiting(Vec::new())) {
            Mailbox::Waiting(messages) => messages.push(notification),
            lazy @ Mailbox::Lazy(_) => {
                if let Mailbox::Lazy(start) =
                    std::mem::replace(lazy, Mailbox::Waiting(vec![notification]))
                {
                    start();
                }
            }
            Mailbox::Open(notifier) if wakes => notifier.send(notification),
            Mailbox::Open(notifier) => notifier.send_lazily(notification),
        }
    }
}
