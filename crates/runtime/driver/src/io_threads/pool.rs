//! The executor's view of its I/O threads: starting and stopping them, and sending them commands.

use super::batch::Batch;
use super::clients::Clients;
use super::commands::{Command, Commands};
use super::inbox::Inbox;
use super::lock::CombiningLock;
use super::worker::{BATCHES, WAKER, Worker};
use crate::allocator::{Arena, counted};
use crate::executor::Executor;
use crate::offload::AbortOnPanic;
use machine::{ConnId, Instant, IoThreadMetrics, Level, Machine, Span};
use mio::{Poll, Waker};
use std::collections::VecDeque;
use std::sync::{Arc, mpsc};
use std::{io, thread};

/// That of a main thread on Linux, because commands and scripts run on I/O threads too.
const STACK_BYTES: usize = 8 << 20;
/// A timer that is this late has been delayed by a stall, during which input may have arrived.
const STALL: Span = Span::millis(5);

/// The executor behind its lock.
pub(crate) type SharedExecutor<M> = Arc<CombiningLock<Box<Executor<M>>, Box<Batch>>>;

/// What other threads have of an I/O thread.
pub(crate) struct Handle {
    pub(super) inbox: Inbox,
    waker: Waker,
}

impl Handle {
    pub(super) fn wake(&self) {
        self.waker.wake().expect("an eventfd takes a wake-up");
    }
}

/// The executor's state for one I/O thread.
pub(super) struct Thread {
    handle: Arc<Handle>,
    /// Commands that are not sent yet.
    outbox: Commands,
    pub(super) metrics: IoThreadMetrics,
}

/// A driver's I/O threads. Those that are no longer needed lose their connections and sleep.
#[derive(Default)]
pub(crate) struct IoThreads {
    pub(super) all: Vec<Thread>,
    /// How many of them get connections, and how many should.
    active: usize,
    wanted: usize,
    /// The number in the driver's options.
    least: usize,
    /// The threads whose outbox has commands.
    addressed: Vec<usize>,
    /// Threads that have commands and must be woken.
    pub(super) sleepers: Vec<Arc<Handle>>,
    /// Whether the executor's holder is an I/O thread, which wakes others after releasing it.
    pub(super) defers_wakes: bool,
    /// The batches of this iteration. They are boxed for their moves between threads.
    #[expect(clippy::vec_box)]
    pub(crate) queue: Vec<Box<Batch>>,
    pub(super) next_serial: u32,
    /// Connections that may belong to another thread since the number has changed.
    pub(super) misplaced: VecDeque<ConnId>,
    /// Connections that are written first and are on their way back to the executor.
    pub(super) returning_first: Vec<ConnId>,
    /// While a late timer waits for the threads' input, the number of missing reports.
    pub(super) unsynced: Option<usize>,
    /// The connections of stopped threads, which stay open until the driver is dropped.
    leftovers: Vec<Clients>,
}

impl IoThreads {
    /// The main thread starts the threads before it first polls.
    pub(crate) fn new(least: usize) -> Self {
        let mut threads = IoThreads { least, ..IoThreads::default() };
        threads.request(least);
        threads
    }

    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    /// Whether the driver has never started one.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Asks for this many threads. With one, the main thread does all I/O.
    pub(crate) fn request(&mut self, count: usize) {
        let count = count.max(self.least);
        self.wanted = if count > 1 { count } else { 0 };
    }

    /// Whether the main thread has to apply such a request.
    #[inline]
    pub(crate) fn is_resizing(&self) -> bool {
        self.wanted != self.active
    }

    /// Whether there is work that no event announces.
    #[inline]
    pub(crate) fn has_work(&self) -> bool {
        self.is_resizing() || !self.misplaced.is_empty()
    }

    /// The thread for a client. IDs are dense, so this spreads the clients evenly.
    pub(super) fn thread_for(&self, id: ConnId) -> Option<usize> {
        (id.0 as usize).checked_rem(self.active)
    }

    /// The commands for a thread. The caller must add one.
    #[inline]
    pub(super) fn outbox(&mut self, thread: usize) -> &mut Commands {
        let outbox = &mut self.all[thread].outbox;
        if outbox.is_empty() {
            self.addressed.push(thread);
        }
        outbox
    }

    #[inline]
    pub(super) fn command(&mut self, thread: usize, command: Command) {
        self.outbox(thread).list.push(command);
    }

    /// Passes the commands to the threads.
    #[inline]
    pub(crate) fn send_commands(&mut self) {
        for index in self.addressed.drain(..) {
            let Thread { handle, outbox, .. } = &mut self.all[index];
            if handle.inbox.send(outbox) {
                self.sleepers.push(Arc::clone(handle));
            }
        }
        if !self.defers_wakes {
            self.wake_sleepers();
        }
    }

    pub(super) fn wake_sleepers(&mut self) {
        self.sleepers.drain(..).for_each(|thread| thread.wake());
    }

    /// Whether a timer waits for reports of the threads.
    #[inline]
    pub(crate) fn is_syncing(&self) -> bool {
        self.unsynced.is_some_and(|missing| missing > 0)
    }

    /// Whether a timer that is due may run. After a stall it has to wait for the threads' input, so
    /// that a peer whose message is waiting does not time out.
    pub(crate) fn may_run_timer(&mut self, due: Instant, now: Instant) -> bool {
        if self.unsynced.is_none() && self.active > 0 && now.since(due) >= STALL {
            (0..self.active).for_each(|thread| self.command(thread, Command::Sync));
            self.unsynced = Some(self.active);
        }
        self.unsynced.take_if(|missing| *missing == 0);
        self.unsynced.is_none()
    }

    /// Copies the statistics of all threads.
    pub(crate) fn measure(&self, into: &mut Vec<IoThreadMetrics>) {
        into.clear();
        into.extend(self.all.iter().map(|thread| thread.metrics));
    }

    pub(crate) fn reset_counters(&mut self) {
        self.all.iter_mut().for_each(|thread| thread.metrics.reset_counters());
    }

    /// Ends the threads after they have written what the kernel accepts.
    pub(crate) fn stop(&mut self) {
        let (owner, stopped) = mpsc::channel();
        (0..self.all.len()).for_each(|thread| self.command(thread, Command::Stop(owner.clone())));
        self.send_commands();
        self.leftovers.extend(stopped.iter().take(self.all.len()));
    }
}

impl<M: Machine + Send + 'static> Executor<M> {
    /// Starts missing threads, and begins to redistribute the clients. Runs on the main thread.
    #[cold]
    pub(crate) fn resize_threads(&mut self, shared: &SharedExecutor<M>) {
        self.reserve_files(self.threads.wanted);
        while self.threads.all.len() < self.threads.wanted {
            if let Err(error) = self.start_thread(shared) {
                let (started, wanted) = (self.threads.all.len(), self.threads.wanted);
                let text = format!(
                    "Only {started} of {wanted} I/O threads could be started: {error}. Raise the \
                     limits on processes and open files, or restart with a lower io-threads"
                );
                (self.callbacks.log)(Level::Warning, &text);
                self.threads.wanted = started;
            }
        }
        self.threads.active = self.threads.wanted;
        self.threads.misplaced = self.conns.ids().collect();
    }

    fn start_thread(&mut self, shared: &SharedExecutor<M>) -> io::Result<()> {
        let (index, poll) = (self.threads.all.len(), Poll::new()?);
        let waker = Waker::new(poll.registry(), WAKER)?;
        let handle = Arc::new(Handle { inbox: Inbox::default(), waker });
        let batches = (0..BATCHES).map(|_| Batch::new(index, self.machine.parser()));
        let worker = Worker::new(
            (poll, Arc::clone(&handle)),
            batches,
            shared.clone(),
            self.services.notifier.clone(),
        );
        let arena = Arena::of_this_thread();
        let builder = thread::Builder::new().name(format!("io-{index}")).stack_size(STACK_BYTES);
        builder.spawn(move || {
            let _guard = AbortOnPanic;
            if let Some(arena) = arena {
                arena.join();
            }
            counted(|| worker.run());
        })?;
        let (outbox, metrics) = (Commands::default(), IoThreadMetrics::default());
        self.threads.all.push(Thread { handle, outbox, metrics });
        Ok(())
    }
}
