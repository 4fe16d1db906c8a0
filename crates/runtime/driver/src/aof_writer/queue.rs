//! The operations on their way to the AOF thread. Appends that no reply waits for are queued for
//! a moment, so that the thread wakes less often.

use machine::{FileOp, LogWait, Ticket};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// The longest delay of an append that no reply waits for.
const MAX_DELAY: Duration = Duration::from_millis(2);

pub(super) type Operations = Vec<(Ticket, FileOp)>;

/// The driver's end of the queue of operations.
pub(crate) struct Queue {
    unsent: Operations,
    batches: Sender<(Operations, LogWait)>,
    /// Ends the delay of earlier batches.
    alarm: Sender<()>,
}

/// The writer's end of that queue.
pub(crate) struct Requests {
    batches: Receiver<(Operations, LogWait)>,
    alarm: Receiver<()>,
}

pub(crate) fn queue() -> (Queue, Requests) {
    let ((batches, received), (alarm, alarms)) = (channel(), channel());
    (Queue { unsent: Vec::new(), batches, alarm }, Requests { batches: received, alarm: alarms })
}

fn is_urgent(operations: &Operations, wait: LogWait) -> bool {
    wait == LogWait::Append || operations.iter().any(|(_, op)| !matches!(op, FileOp::Append { .. }))
}

impl Queue {
    pub(crate) fn push(&mut self, ticket: Ticket, op: FileOp) {
        self.unsent.push((ticket, op));
    }

    pub(crate) fn send(&mut self, wait: LogWait) {
        if self.unsent.is_empty() {
            return;
        }
        let is_urgent = is_urgent(&self.unsent, wait);
        let sent = self.batches.send((std::mem::take(&mut self.unsent), wait));
        sent.expect("the thread lives as long as this end");
        if is_urgent {
            self.alarm.send(()).expect("the thread lives as long as this end");
        }
    }
}

impl Requests {
    /// Waits for operations that are due. Returns `None` once the driver has ended.
    pub(super) fn next(&self) -> Option<(Operations, LogWait)> {
        let mut batch = self.batches.recv().ok()?;
        self.collect(&mut batch);
        if !is_urgent(&batch.0, batch.1) {
            // An alarm, the timeout and the driver's end all mean the same here.
            let _ = self.alarm.recv_timeout(MAX_DELAY);
            self.collect(&mut batch);
        }
        Some(batch)
    }

    /// An alarm follows its batch. So every batch that this leaves still has its alarm.
    fn collect(&self, (operations, wait): &mut (Operations, LogWait)) {
        while self.alarm.try_recv().is_ok() {}
        for (more, more_wait) in self.batches.try_iter() {
            operations.extend(more);
            *wait = if *wait == more_wait { more_wait } else { LogWait::Append };
        }
    }
}
