//! A TCP relay that simulates a network partition, a load balancer or a failing request.

mod faults;

pub use faults::{Fault, Faults, Round};

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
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
    /// The ports that it forwards to, the next one first.
    targets: Mutex<Vec<u16>>,
    faults: Option<Faults>,
    /// The threads of a connection own its sockets, so that its end frees their descriptors.
    sockets: Mutex<Vec<Weak<TcpStream>>>,
}

impl Relay {
    /// Starts a relay to a port.
    pub fn to(target: u16) -> io::Result<Self> {
        Relay::start(vec![target], None)
    }

    /// Starts a relay that forwards each new connection to the next of these ports.
    pub fn round_robin(targets: &[u16]) -> io::Result<Self> {
        Relay::start(targets.to_vec(), None)
    }

    fn start(targets: Vec<u16>, faults: Option<Faults>) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let port = listener.local_addr()?.port();
        let state = Arc::new(State { targets: targets.into(), faults, ..State::default() });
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
        for socket in sockets.drain(..).filter_map(|socket| socket.upgrade()) {
            // The socket may be closed already.
            let _ = socket.shutdown(Shutdown::Both);
        }
    }

    /// Forwards new connections to another port.
    pub fn redirect(&self, target: u16) {
        *self.state.targets.lock().unwrap_or_else(PoisonError::into_inner) = vec![target];
    }

    /// Accepts connections again after [`Relay::cut`].
    pub fn restore(&self) {
        self.state.cut.store(false, Ordering::Relaxed);
    }
}

impl State {
    fn next_target(&self) -> u16 {
        let mut targets = self.targets.lock().unwrap_or_else(PoisonError::into_inner);
        let next = targets[0];
        targets.rotate_left(1);
        next
    }

    fn forward(&self, near: TcpStream) -> io::Result<()> {
        let far = TcpStream::connect(("127.0.0.1", self.next_target()))?;
        near.set_nodelay(true)?;
        far.set_nodelay(true)?;
        let mut sockets = self.sockets.lock().unwrap_or_else(PoisonError::into_inner);
        // After a concurrent cut, nothing would close these sockets.
        if self.cut.load(Ordering::Relaxed) {
            return Ok(());
        }
        let (near, far) = (Arc::new(near), Arc::new(far));
        sockets.retain(|socket| socket.strong_count() > 0);
        sockets.extend([Arc::downgrade(&near), Arc::downgrade(&far)]);
        if let Some(faults) = &self.faults {
            faults.forward(near, far);
            return Ok(());
        }
        let (back, forth) = (Arc::clone(&far), Arc::clone(&near));
        thread::spawn(move || pass(&near, &far, &AtomicBool::new(false)));
        thread::spawn(move || pass(&back, &forth, &AtomicBool::new(false)));
        Ok(())
    }
}

/// Copies bytes until either side closes, and drops those that arrive while it `is_muted`.
fn pass(mut from: &TcpStream, mut to: &TcpStream, is_muted: &AtomicBool) {
    let mut buffer = vec![0; 64 << 10];
    while let Ok(n @ 1..) = from.read(&mut buffer) {
        if !is_muted.load(Ordering::SeqCst) && to.write_all(&buffer[..n]).is_err() {
            break;
        }
    }
    let _ = from.shutdown(Shutdown::Both);
    let _ = to.shutdown(Shutdown::Both);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_that_has_ended_holds_no_descriptor() {
        let target = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = target.local_addr().unwrap().port();
        for relay in [Relay::to(port).unwrap(), Faults::default().relay(port).unwrap()] {
            let client = TcpStream::connect(("127.0.0.1", relay.port)).unwrap();
            let server = target.accept().unwrap();
            let open = || {
                let sockets = relay.state.sockets.lock().unwrap();
                sockets.iter().filter(|socket| socket.strong_count() > 0).count()
            };
            crate::wait_until("the connection is forwarded", || open() == 2);
            drop((client, server));
            crate::wait_until("its sockets are closed", || open() == 0);
        }
    }
}
