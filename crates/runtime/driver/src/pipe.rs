//! Connections between two drivers of one process, whose data stays in memory.
//!
//! A pair of Unix sockets carries only signals, so a pipe is polled, half-closed and closed like
//! any connection. A byte in the socket tells the reader to look at the buffer. A writer whose
//! buffer is full fills the socket too, and the poller then reports when the reader has emptied it.

use crate::buffer::move_front;
use crate::conn::{Conn, Direction, Reads};
use crate::executor::{DeferredEvent, Executor};
use crate::net;
use crate::notifications::Notification;
use crate::stream::{AnyStream, Socket, Stream};
use machine::{Address, Event, Machine, NetError, Peer, Token};
use rustix::net::{AddressFamily, SocketFlags, SocketType, socketpair, sockopt};
use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice};
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Bytes that may be in flight in each direction.
const CAPACITY: usize = 256 << 10;

/// The buffers of both directions. They never grow.
pub(crate) type Buffers = Arc<[Mutex<VecDeque<u8>>; 2]>;

/// One end of a connection.
pub(crate) struct Pipe {
    pub(crate) signals: Socket,
    buffers: Buffers,
    /// The index of the buffer that this end reads.
    side: usize,
}

impl Pipe {
    fn pair() -> rustix::io::Result<[Pipe; 2]> {
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        let (first, second) = socketpair(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
        // The smallest size, which a few signals fill.
        [&first, &second]
            .into_iter()
            .try_for_each(|fd| sockopt::set_socket_send_buffer_size(fd, 1))?;
        let buffers = Arc::new([(); 2].map(|()| Mutex::new(VecDeque::with_capacity(CAPACITY))));
        let end = |(fd, side)| Pipe { signals: Socket(fd), buffers: Arc::clone(&buffers), side };
        Ok([(first, 0), (second, 1)].map(end))
    }

    fn buffer(&self, side: usize) -> MutexGuard<'_, VecDeque<u8>> {
        self.buffers[side].lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[inline(never)]
    pub(crate) fn read(&mut self, into: &mut [MaybeUninit<u8>]) -> io::Result<usize> {
        // Signals first: what is written after the buffer was found empty comes with a new one.
        let signals = (&self.signals).read(&mut [MaybeUninit::uninit(); 1024]);
        let mut buffer = self.buffer(self.side);
        match move_front(&mut buffer, into) {
            0 if matches!(signals, Ok(1..)) => Err(ErrorKind::WouldBlock.into()),
            0 => signals,
            count => Ok(count),
        }
    }

    #[inline(never)]
    pub(crate) fn write(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        let mut buffer = self.buffer(1 - self.side);
        let before = buffer.len();
        for piece in pieces {
            let count = piece.len().min(CAPACITY - buffer.len());
            buffer.extend(&piece[..count]);
        }
        let count = buffer.len() - before;
        drop(buffer);
        if before == CAPACITY {
            // A reader that keeps emptying the socket is emptying the buffer too.
            (0..64).try_for_each(|_| (&self.signals).write(&[0]).map(drop))?;
            return Err(ErrorKind::Interrupted.into());
        }
        if before > 0 {
            return Ok(count);
        }
        match (&self.signals).write(&[0]) {
            // In a full socket, the reader has signals to come.
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            _ => Ok(count),
        }
    }
}

impl<M: Machine> Executor<M> {
    /// Connects to the driver at `to`, which is a server at `address`.
    pub(crate) fn connect_in_process(&mut self, token: Token, to: Address, address: SocketAddr) {
        let client = SocketAddr::new(address.ip(), 0);
        let connected = Pipe::pair().map_err(net::net_error).and_then(|[own, other]| {
            // This thread frees what it has allocated, because `used_memory` is counted by thread.
            self.sockets.pipes.retain(|buffers| Arc::strong_count(buffers) > 1);
            self.sockets.pipes.push(Arc::clone(&own.buffers));
            // Nothing is read until the state machine knows the connection.
            let conn = Conn::new(AnyStream::Pipe(own), Direction::Outgoing);
            let conn = Conn { reads: Reads::Paused, ..conn };
            Ok((self.adopt(conn).ok_or(NetError::Other(0))?, other))
        });
        self.pending.later.push_back(match connected {
            Ok((conn, other)) => {
                let peer = Peer::Tcp { remote: client, local: address };
                self.services.mailboxes.notify(to, Notification::Pipe(other, peer), true);
                DeferredEvent::Connected(conn, token, Peer::Tcp { remote: address, local: client })
            }
            Err(why) => DeferredEvent::ConnectFailed(token, why),
        });
    }

    pub(crate) fn accept_pipe(&mut self, pipe: Pipe, peer: &Peer) {
        if let Some(conn) = self.adopt(Conn::new(AnyStream::Pipe(pipe), Direction::Incoming)) {
            self.call(Event::Accepted { conn, listener: Token::IN_PROCESS, peer });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::buffer::fill;
    use machine::ConnId;
    use mio::{Events, Poll};
    use std::time::Duration;

    /// Calls `step` until it returns true. Like the driver, it then depends on new poll events.
    fn drive(pipe: Pipe, mut step: impl FnMut(&mut AnyStream) -> bool) {
        let (mut poll, mut events) = (Poll::new().unwrap(), Events::with_capacity(4));
        let mut stream = AnyStream::Pipe(pipe);
        stream.register(poll.registry(), ConnId(0)).unwrap();
        while !step(&mut stream) {
            poll.poll(&mut events, Some(Duration::from_secs(60))).unwrap();
            assert!(!events.is_empty(), "a wake-up was lost");
        }
    }

    #[test]
    fn all_bytes_arrive_in_order_before_the_end() {
        for (written, read) in [(7, 65_536), (100_000, 999), (3 * CAPACITY, 65_536)] {
            let sent: Vec<u8> = (0..10 * CAPACITY as u32).map(|n| (n % 251) as u8).collect();
            let ([writer, reader], mut rest, mut got) = (Pipe::pair().unwrap(), &sent[..], vec![]);
            let write = move |stream: &mut AnyStream| loop {
                match stream.write(&rest[..written.min(rest.len())]).map_err(|error| error.kind()) {
                    Ok(n) if n == rest.len() => return true,
                    Ok(n) => rest = &rest[n..],
                    Err(ErrorKind::Interrupted) => {}
                    Err(ErrorKind::WouldBlock) => return false,
                    Err(other) => panic!("{other}"),
                }
            };
            let read = |stream: &mut AnyStream| loop {
                match fill(&mut got, read, stream) {
                    Ok(0) => return true,
                    Ok(n) if n < read && got.len() < sent.len() => return false,
                    Ok(_) => {}
                    Err(_) => return false,
                }
            };
            std::thread::scope(|scope| {
                scope.spawn(|| drive(writer, write));
                drive(reader, read);
            });
            assert!(got == sent);
        }
    }

    #[test]
    fn writing_to_a_closed_pipe_fails() {
        let [mut writer, reader] = Pipe::pair().unwrap();
        drop(reader);
        let error = writer.write(&[IoSlice::new(b"x")]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::BrokenPipe);
    }
}
