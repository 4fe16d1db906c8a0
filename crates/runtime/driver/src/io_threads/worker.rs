//! The event loop of an I/O thread.

use super::batch::{Batch, Origin, Report};
use super::clients::Clients;
use super::commands::{Command, Commands};
use super::pool::{Handle, SharedExecutor};
use crate::clock::monotonic;
use crate::driver::EVENTS;
use crate::executor::Executor;
use crate::notifications::Notifier;
use crate::sys;
use machine::{ConnId, Instant, Machine, Span};
use mio::{Events, Poll};
use std::io::ErrorKind;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

pub(super) const WAKER: mio::Token = mio::Token(usize::MAX - 1);
/// The number of a thread's batches. It stops reading while the executor has all of them.
pub(super) const BATCHES: usize = 4;
/// How long a thread waits for a batch to return before it sleeps. A wake-up costs as much.
const SPIN: Span = Span::micros(10);
/// How often a thread empties the executor's queue before it leaves that to the main thread.
const ROUNDS: usize = 2;
/// The shortest time between two reports of a thread's CPU time.
const CPU_PERIOD: Span = Span::millis(50);

/// An I/O thread.
pub(super) struct Worker<M: Machine> {
    poll: Poll,
    handle: Arc<Handle>,
    executor: SharedExecutor<M>,
    main_thread: Notifier,
    clients: Clients,
    /// The batches that the executor does not have. They are boxed for their moves between threads.
    #[expect(clippy::vec_box)]
    spare: Vec<Box<Batch>>,
    commands: Commands,
    /// Threads to wake once the executor is released.
    sleepers: Vec<Arc<Handle>>,
    /// The executor waits for `Report::Synced`.
    is_syncing: bool,
    is_stopped: bool,
    next_cpu_report: Instant,
}

impl<M: Machine> Worker<M> {
    pub(super) fn new(
        (poll, handle): (Poll, Arc<Handle>),
        batches: impl Iterator<Item = Batch>,
        executor: SharedExecutor<M>,
        main_thread: Notifier,
    ) -> Self {
        Worker {
            poll,
            handle,
            executor,
            main_thread,
            clients: Clients::default(),
            spare: batches.map(Box::new).collect(),
            commands: Commands::default(),
            sleepers: Vec::new(),
            is_syncing: false,
            is_stopped: false,
            next_cpu_report: Instant(0),
        }
    }

    pub(super) fn run(mut self) {
        let mut events = Events::with_capacity(EVENTS);
        while !self.is_stopped {
            let is_syncing = mem::take(&mut self.is_syncing);
            let timeout = (is_syncing || !self.may_sleep()).then_some(Duration::ZERO);
            match self.poll.poll(&mut events, timeout) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                polled => polled.expect("polling fails only with invalid arguments"),
            }
            self.receive_commands();
            for event in events.iter().filter(|event| event.token() != WAKER) {
                self.clients.on_event(ConnId(event.token().0 as u32), event);
            }
            let is_complete = self.read_ready() && events.iter().count() < EVENTS;
            if is_syncing {
                // Under a load that never lets the thread catch up, timers must run all the same.
                if !is_complete {
                    self.await_batch();
                    self.read_ready();
                }
                self.clients.reports.push(Report::Synced);
            }
            self.await_batch();
        }
    }

    fn may_sleep(&self) -> bool {
        let has_work = !self.clients.ready.is_empty() || !self.clients.reports.is_empty();
        (!has_work || self.spare.is_empty()) && self.handle.inbox.prepare_to_sleep()
    }

    /// Waits briefly for the replies to a batch that another thread is executing.
    fn await_batch(&mut self) {
        let can_read = !self.clients.ready.is_empty() && !self.spare.is_empty();
        if self.spare.len() == BATCHES || can_read {
            return;
        }
        let until = monotonic() + SPIN;
        while !self.handle.inbox.has_commands() {
            if monotonic() >= until {
                return;
            }
            std::hint::spin_loop();
        }
        self.receive_commands();
    }

    /// Reads each ready connection once. Returns false if it has run out of batches.
    fn read_ready(&mut self) -> bool {
        let mut left = self.clients.ready.len();
        while !self.is_stopped && (left > 0 || !self.clients.reports.is_empty()) {
            let Some(mut batch) = self.spare.pop() else { return false };
            while left > 0 && !batch.is_full() {
                self.clients.read_next(&mut batch);
                left -= 1;
            }
            batch.reports.append(&mut self.clients.reports);
            if batch.is_empty() {
                self.spare.push(batch);
                continue;
            }
            batch.parse();
            self.report_cpu(&mut batch);
            if let Some(executor) = self.executor.submit(batch) {
                self.execute(executor);
            }
            if self.handle.inbox.has_commands() {
                self.receive_commands();
            }
            if left == 0 {
                break;
            }
        }
        true
    }

    fn report_cpu(&mut self, batch: &mut Batch) {
        let now = monotonic();
        if now >= self.next_cpu_report {
            self.next_cpu_report = now + CPU_PERIOD;
            batch.reports.push(Report::Cpu(sys::thread_time()));
        }
    }

    /// Executes the queued batches of all threads, and releases the executor.
    fn execute(&mut self, mut executor: Box<Executor<M>>) {
        let mut needs_main_thread = false;
        for round in 1.. {
            self.executor.take_queue(&mut executor.threads.queue);
            needs_main_thread |= executor.iterate_on_io_thread(&mut self.sleepers);
            if round == ROUNDS {
                needs_main_thread |= self.executor.abandon(executor);
                break;
            }
            match self.executor.release(executor) {
                Ok(()) => break,
                Err(kept) => executor = kept,
            }
        }
        if needs_main_thread {
            self.main_thread.wake();
        }
        self.sleepers.drain(..).for_each(|thread| thread.wake());
    }

    fn receive_commands(&mut self) {
        let mut commands = mem::take(&mut self.commands);
        self.handle.inbox.receive(&mut commands);
        let mut bytes = &commands.bytes[..];
        for command in commands.list.drain(..) {
            self.perform(command, &mut bytes);
        }
        commands.clear();
        self.commands = commands;
    }

    #[inline]
    fn perform(&mut self, command: Command, bytes: &mut &[u8]) {
        let mut take = |len| bytes.split_off(..len).expect("a command has its bytes");
        let (clients, registry) = (&mut self.clients, self.poll.registry());
        match command {
            Command::Read(id) => clients.permit_read(id),
            Command::Write { id, len } => clients.write(id, take(len)),
            Command::Recycle(mut batch) => {
                batch.clear();
                self.spare.push(batch);
            }
            Command::Queue { id, len } => {
                let bytes = take(len).to_vec();
                if let Some(client) = clients.get(id) {
                    client.unsent.append(bytes);
                }
            }
            Command::QueueShared { id, bytes, range } => {
                if let Some(client) = clients.get(id) {
                    client.unsent.share(bytes, range);
                }
            }
            Command::Adopt { id, serial, stream } => {
                clients.adopt(Origin { id, serial }, stream, registry);
            }
            Command::Flush(id) => clients.flush(id),
            Command::HalfClose(id) => {
                if let Some(client) = clients.get(id) {
                    client.stream.half_close();
                }
            }
            Command::SetOption(id, option) => {
                if let Some(client) = clients.get(id) {
                    client.stream.set_option(option);
                }
            }
            Command::Close(id) => clients.close(id),
            Command::Recall(id) => clients.recall(id, registry),
            Command::Sync => self.is_syncing = true,
            Command::Stop(owner) => {
                self.is_stopped = true;
                // Without a receiver, the connections are closed here.
                let _ = owner.send(mem::take(clients));
            }
        }
    }
}
