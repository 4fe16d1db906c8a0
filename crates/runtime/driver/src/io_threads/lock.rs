//! The executor's lock, combined with the queue of work for its holder.

use super::sync::{Condvar, Mutex, MutexGuard};
use std::sync::PoisonError;

/// Passes a value among threads. One of them, the main thread, may wait for it. The others never
/// do: they leave their work for whichever thread has the value.
///
/// Invariant: while work is queued, the value is held, the main thread is waiting for it, or
/// [`CombiningLock::abandon`] has asked its caller to wake the main thread.
pub(crate) struct CombiningLock<T, W> {
    state: Mutex<State<T, W>>,
    released: Condvar,
}

struct State<T, W> {
    /// Absent while a thread holds it.
    value: Option<T>,
    queue: Vec<W>,
    /// The main thread is waiting, and gets the value next.
    is_reserved: bool,
}

impl<T, W> Default for CombiningLock<T, W> {
    /// A lock whose value the caller holds.
    fn default() -> Self {
        let state = State { value: None, queue: Vec::new(), is_reserved: false };
        CombiningLock { state: Mutex::new(state), released: Condvar::new() }
    }
}

impl<T, W> CombiningLock<T, W> {
    fn state(&self) -> MutexGuard<'_, State<T, W>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues work, and returns the value if it is free.
    pub(crate) fn submit(&self, work: W) -> Option<T> {
        let mut state = self.state();
        state.queue.push(work);
        if state.is_reserved { None } else { state.value.take() }
    }

    /// Waits for the value. Only the main thread may call this.
    pub(crate) fn acquire(&self) -> T {
        let mut state = self.state();
        loop {
            state.is_reserved = state.value.is_none();
            match state.value.take() {
                Some(value) => return value,
                None => state = self.released.wait(state).unwrap_or_else(PoisonError::into_inner),
            }
        }
    }

    /// Moves the queued work to the end of `into`.
    pub(crate) fn take_queue(&self, into: &mut Vec<W>) {
        into.append(&mut self.state().queue);
    }

    /// Gives the value up.
    ///
    /// # Errors
    /// Returns the value if work is queued that no other thread would do.
    pub(crate) fn release(&self, value: T) -> Result<(), T> {
        let state = self.state();
        if !state.queue.is_empty() && !state.is_reserved {
            return Err(value);
        }
        self.put_back(state, value);
        Ok(())
    }

    /// Gives the value up in any case. Returns whether the caller must wake the main thread.
    #[must_use]
    pub(crate) fn abandon(&self, value: T) -> bool {
        let state = self.state();
        let leaves_work = !state.queue.is_empty() && !state.is_reserved;
        self.put_back(state, value);
        leaves_work
    }

    fn put_back(&self, mut state: MutexGuard<'_, State<T, W>>, value: T) {
        state.value = Some(value);
        let is_awaited = state.is_reserved;
        drop(state);
        if is_awaited {
            self.released.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use loom::sync::Arc;
    use loom::thread;

    /// The value is the list of the work that has been done.
    type Lock = CombiningLock<Vec<u8>, u8>;

    /// Submits work like an I/O thread. Returns whether it woke the main thread.
    fn submit(lock: &Lock, work: u8, rounds: usize) -> bool {
        let Some(mut done) = lock.submit(work) else { return false };
        for _ in 1..rounds {
            lock.take_queue(&mut done);
            match lock.release(done) {
                Ok(()) => return false,
                Err(kept) => done = kept,
            }
        }
        lock.take_queue(&mut done);
        lock.abandon(done)
    }

    /// One wake-up of the main thread, which keeps the value until the queue is empty.
    fn run_main(lock: &Lock) {
        let mut held = Some(lock.acquire());
        while let Some(mut done) = held {
            lock.take_queue(&mut done);
            held = lock.release(done).err();
        }
    }

    fn check(rounds: usize, has_timer: bool) {
        let mut model = loom::model::Builder::new();
        model.preemption_bound = Some(3);
        model.check(move || {
            let lock = Arc::new(Lock::default());
            assert_eq!(lock.release(Vec::new()), Ok(()));
            let threads = [&[1, 2][..], &[3]].map(|works| {
                let lock = lock.clone();
                let wakes =
                    move || works.iter().filter(|work| submit(&lock, **work, rounds)).count();
                thread::spawn(wakes)
            });
            if has_timer {
                run_main(&lock);
            }
            if threads.map(|thread| thread.join().unwrap()) != [0, 0] {
                run_main(&lock);
            }
            let mut done = lock.acquire();
            assert_eq!(done.len(), 3, "work was left in the queue");
            done.retain(|work| *work != 3);
            assert_eq!(done, [1, 2], "a thread's work was reordered");
        });
    }

    #[test]
    fn all_work_is_done_once_and_in_order() {
        check(1, false);
        check(2, false);
    }

    #[test]
    fn the_waiting_main_thread_gets_the_lock_and_the_remaining_work() {
        check(1, true);
        check(2, true);
    }
}
