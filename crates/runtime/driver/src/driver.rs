//! The event loop of a driver's main thread.

use crate::executor::Executor;
use crate::io_threads::SharedExecutor;
use crate::options::Options;
use machine::Machine;
use mio::{Events, Poll};
use std::io;
use std::time::Duration;

/// How many events one poll takes.
pub(crate) const EVENTS: usize = 1024;

/// Runs one state machine on the calling thread, and on I/O threads if it has any.
pub struct Driver<M: Machine> {
    poll: Poll,
    /// Absent while the driver runs.
    executor: Option<Box<Executor<M>>>,
}

impl<M: Machine + Send + 'static> Driver<M> {
    /// Creates a driver and its threads without running it. Messages to its address are queued from
    /// now on.
    pub fn new(machine: M, options: Options) -> io::Result<Self> {
        let poll = Poll::new()?;
        let executor = Executor::new(machine, options, poll.registry().try_clone()?)?;
        Ok(Driver { poll, executor: Some(Box::new(executor)) })
    }

    /// Runs the state machine until it exits, finishes pending file operations, and returns the
    /// exit status.
    pub fn run(&mut self) -> io::Result<i32> {
        let mut executor = self.executor.take().expect("an earlier run has returned the executor");
        let shared = SharedExecutor::default();
        let mut events = Events::with_capacity(EVENTS);
        executor.start();
        let result = loop {
            if let Some(status) = executor.exit {
                break Ok(status);
            }
            if executor.threads.is_resizing() {
                executor.resize_threads(&shared);
            }
            let timeout = executor.poll_timeout();
            let polled;
            if executor.threads.is_empty() {
                polled = self.poll.poll(&mut events, Some(timeout));
            } else {
                (executor, polled) = self.poll_shared(executor, &shared, &mut events, timeout);
                if executor.exit.is_some() {
                    continue;
                }
            }
            match polled {
                Err(error) if error.kind() != io::ErrorKind::Interrupted => break Err(error),
                _ => executor.iterate(&events),
            }
        };
        self.executor.insert(executor).finish();
        result
    }

    /// Polls, and leaves the executor to the I/O threads if there is time to sleep. The main thread
    /// keeps it while they queue work, so that a busy server executes on one core.
    fn poll_shared(
        &mut self,
        executor: Box<Executor<M>>,
        shared: &SharedExecutor<M>,
        events: &mut Events,
        timeout: Duration,
    ) -> (Box<Executor<M>>, io::Result<()>) {
        let kept = if timeout.is_zero() { Some(executor) } else { shared.release(executor).err() };
        let timeout = if kept.is_some() { Duration::ZERO } else { timeout };
        let polled = self.poll.poll(events, Some(timeout));
        let mut executor = kept.unwrap_or_else(|| shared.acquire());
        shared.take_queue(&mut executor.threads.queue);
        (executor, polled)
    }
}
