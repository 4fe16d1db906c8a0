//! Moves connections between the executor and the I/O threads.

use super::commands::Command;
use super::execution::WINDOW;
use crate::conn::Link;
use crate::executor::Executor;
use crate::stream::AnyStream;
use machine::{CloseReason, ConnId, Machine, SocketOption};
use std::io;

/// The most connections that one iteration moves after the number of threads has changed.
const MOVES: usize = 128;

/// The executor's state for a connection whose socket an I/O thread has.
pub(crate) struct Threaded {
    pub(super) thread: usize,
    pub(super) serial: u32,
    /// Bytes of output passed to the thread and not reported as written.
    pub(super) unconfirmed: usize,
    /// The most that it may be.
    pub(super) window: usize,
    /// The thread has a permit to read.
    pub(super) may_read: bool,
    /// It has been recalled.
    pub(super) is_leaving: bool,
    /// The end of the input, until the state machine has received what precedes it.
    pub(super) end: Option<io::Result<usize>>,
}

impl<M: Machine> Executor<M> {
    /// The I/O thread that should have an accepted socket. The executor keeps those that must be
    /// written before the others, like its outgoing connections and its tunnels.
    pub(crate) fn thread_for(&self, id: ConnId) -> Option<usize> {
        self.threads.thread_for(id).filter(|_| !self.out.is_first(id))
    }

    /// Passes a connection of the executor, which is not in its poller, to a thread.
    pub(crate) fn hand_over(&mut self, id: ConnId, thread: usize) {
        let Some(conn) = self.conns.get(id) else { return };
        let serial = self.threads.next_serial;
        self.threads.next_serial = serial.wrapping_add(1);
        let (unconfirmed, window, may_read, is_leaving) = (0, WINDOW, false, false);
        let threaded =
            Threaded { thread, serial, unconfirmed, window, may_read, is_leaving, end: None };
        if let Link::Local(stream) = std::mem::replace(&mut conn.link, Link::Threaded(threaded)) {
            self.threads.command(thread, Command::Adopt { id, serial, stream });
            self.threads.all[thread].metrics.clients += 1;
        }
        self.resume_io(id);
    }

    /// Retries both directions of a connection that has moved.
    fn resume_io(&mut self, id: ConnId) {
        if let Some(conn) = self.conns.get(id) {
            (conn.blocked, conn.ending) = (false, false);
            self.pending.touched.push(id);
            self.read_again(id);
        }
    }

    /// Continues the redistribution that follows a change in the number of threads.
    #[inline]
    pub(crate) fn move_misplaced(&mut self) {
        for _ in 0..MOVES {
            let Some(id) = self.threads.misplaced.pop_front() else { return };
            self.place(id);
        }
    }

    /// Moves a connection towards the thread that should have it.
    #[cold]
    pub(super) fn place(&mut self, id: ConnId) {
        let thread = self.thread_for(id);
        let Some(conn) = self.conns.get(id) else { return };
        let wanted = thread.filter(|_| conn.has_accepted_socket());
        match (&mut conn.link, wanted) {
            (Link::Local(stream), Some(thread)) if conn.broken.is_none() => {
                stream.deregister(&self.sockets.registry);
                self.hand_over(id, thread);
            }
            (Link::Threaded(link), _) if Some(link.thread) != wanted && !link.is_leaving => {
                (link.is_leaving, conn.blocked) = (true, true);
                self.threads.command(link.thread, Command::Recall(id));
            }
            _ => {}
        }
    }

    /// Takes back a recalled connection, with the output that its thread has not written.
    pub(super) fn take_back(&mut self, id: ConnId, mut stream: AnyStream, unsent: Vec<u8>) {
        let Some(conn) = self.conns.get(id) else { return };
        let registered = stream.register(&self.sockets.registry, id);
        if let Link::Threaded(link) = std::mem::replace(&mut conn.link, Link::Local(stream)) {
            self.leave_thread(id, &link);
        }
        self.metrics.net_output = self.metrics.net_output.saturating_sub(unsent.len() as u64);
        self.out.output_of(id).0.put_back(unsent);
        if let Err(error) = registered {
            let why = crate::net::net_error(crate::net::errno(&error));
            return self.end(id, CloseReason::Error(why));
        }
        self.resume_io(id);
        self.place(id);
    }

    /// Has a thread close a connection that the executor has removed.
    pub(crate) fn close_threaded(&mut self, id: ConnId, link: &Threaded) {
        self.threads.command(link.thread, Command::Close(id));
        self.leave_thread(id, link);
    }

    fn leave_thread(&mut self, id: ConnId, link: &Threaded) {
        self.threads.all[link.thread].metrics.clients -= 1;
        let returning = &mut self.threads.returning_first;
        if let Some(at) = returning.iter().position(|other| *other == id) {
            returning.swap_remove(at);
            self.barriers.gates_moved = true;
        }
    }

    pub(crate) fn half_close(&mut self, id: ConnId) {
        match self.conns.get(id).map(|conn| &mut conn.link) {
            Some(Link::Local(stream)) => stream.half_close(),
            Some(Link::Threaded(link)) => self.threads.command(link.thread, Command::HalfClose(id)),
            None => {}
        }
    }

    pub(crate) fn set_option(&mut self, id: ConnId, option: SocketOption) {
        match self.conns.get(id).map(|conn| &mut conn.link) {
            Some(Link::Local(stream)) => stream.set_option(option),
            Some(Link::Threaded(link)) => {
                self.threads.command(link.thread, Command::SetOption(id, option))
            }
            None => {}
        }
    }
}
