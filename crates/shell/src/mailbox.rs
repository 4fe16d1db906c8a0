//! Message passing between the state machines of one process.

use crate::notifications::{Notification, Notifier};
use machine::{Address, AnyMessage};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

enum Mailbox {
    /// The driver has not started yet, so messages are queued.
    Waiting(Vec<(Address, AnyMessage)>),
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

    /// Opens a mailbox and delivers the queued messages.
    pub(crate) fn open(&self, address: Address, notifier: Notifier) {
        let mut boxes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(Mailbox::Waiting(messages)) = boxes.remove(&address) {
            for (from, message) in messages {
                notifier.send(Notification::Message(from, message));
            }
        }
        boxes.insert(address, Mailbox::Open(notifier));
    }

    /// Sends a message from one state machine to another.
    pub fn send(&self, from: Address, to: Address, message: AnyMessage) {
        let mut boxes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match boxes.entry(to).or_insert_with(|| Mailbox::Waiting(Vec::new())) {
            Mailbox::Waiting(messages) => messages.push((from, message)),
            Mailbox::Open(notifier) => notifier.send(Notification::Message(from, message)),
        }
    }
}
