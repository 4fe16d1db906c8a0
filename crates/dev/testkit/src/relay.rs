//! A TCP relay that simulates a network partition between two servers.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

/// Forwards one loopback port to another, until the test process exits.
pub struct Relay {
    /// The port that it listens on.
    pub port: u16,
    state: Arc<State>,
}

#[derive(Default)]
struct State {
    cut: AtomicBool,
    /// The port that it forwards to.
    target: AtomicU16,
    sockets: Mutex<Vec<TcpStream>>,
}

impl Relay {
    /// Starts a relay to a port.
    pub fn to(target: u16) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let port = listener.local_addr()?.port();
        let state = Arc::new(State { target: target.into(), ..State::default() });
        let held = Arc::clone(&state);
        thread::spawn(move || {
            for near in listener.incoming().flatten() {
                if !held.cut.load(Ordering::Relaxed) {
                    // An unreachable target looks like a partition.
                    let _ = held.forward(near);
                }
            }
        });
        Ok(Relay { port, state })
    }

    /// Closes all connections, and rejects new ones.
    pub fn cut(&self) {
        self.state.cut.store(true, Ordering::Relaxed);
        self.interrupt();
    }

    /// Closes all connections, but accepts new ones.
    pub fn interrupt(&self) {
        let mut sockets = self.state.sockets.lock().unwrap_or_else(PoisonError::into_inner);
        for socket in sockets.drain(..) {
            // The socket may be closed already.
            let _ = socket.shutdown(Shutdown::Both);
        }
    }

    /// Forwards new connections to another port.
    pub fn redirect(&self, target: u16) {
        self.state.target.store(target, Ordering::Relaxed);
    }

    /// Accepts connections again after [`Relay::cut`].
    pub fn restore(&self) {
        self.state.cut.store(false, Ordering::Relaxed);
    }
}

impl State {
    fn forward(&self, near: TcpStream) -> io::Result<()> {
        let target = self.target.load(Ordering::Relaxed);
        let far = TcpStream::connect(("127.0.0.1", target))?;
        let mut sockets = self.sockets.lock().unwrap_or_else(PoisonError::into_inner);
        // After a concurrent cut, nothing would close these sockets.
        if self.cut.load(Ordering::Relaxed) {
            return Ok(());
        }
        sockets.extend([near.try_clone()?, far.try_clone()?]);
        let (back, forth) = (far.try_clone()?, near.try_clone()?);
        thread::spawn(move || pass(near, far));
        thread::spawn(move || pass(back, forth));
        Ok(())
    }
}

fn pass(mut from: TcpStream, mut to: TcpStream) {
    let mut buffer = vec![0; 64 << 10];
    while let Ok(n @ 1..) = from.read(&mut buffer) {
        if to.write_all(&buffer[..n]).is_err() {
            break;
        }
    }
    let _ = from.shutdown(Shutdown::Both);
    let _ = to.shutdown(Shutdown::Both);
}
