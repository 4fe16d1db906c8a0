//! Ports that no other test can take.
//!
//! A process reserves blocks of ports by binding a UDP socket to the first of each, and hands them
//! out in turn. All lie below the range that Linux uses for outgoing connections, and so do the
//! ports that Holdfast derives from them, which are reserved with them.

use rustix::net::{self, AddressFamily, Shutdown, SocketFlags, SocketType, sockopt};
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener, UdpSocket};
use std::os::fd::OwnedFd;
use std::sync::{Mutex, PoisonError};

/// From a port to itself, to the proxy and Sentinel ports of `holdfast up`, and to its bus port.
const DERIVED: [u16; 4] = [0, 500, 20_000, 10_000];
/// Ports in a block, and the most in one reservation.
pub const BLOCK: u16 = 100;
/// A process with this many blocks reuses them.
const MAX_BLOCKS: usize = 30;

static POOL: Mutex<Pool> = Mutex::new(Pool { blocks: Vec::new(), current: 0, used: BLOCK });

struct Pool {
    /// The first port of each block, and its lock.
    blocks: Vec<(u16, UdpSocket)>,
    current: usize,
    /// How many ports of the current block have been handed out.
    used: u16,
}

/// Reserves one port.
pub fn reserve() -> u16 {
    reserve_range(1)
}

/// Reserves `count` consecutive ports, and returns the first.
pub fn reserve_range(count: u16) -> u16 {
    assert!(count <= BLOCK, "{count} ports do not fit into a block");
    let mut pool = POOL.lock().unwrap_or_else(PoisonError::into_inner);
    let are_free = |first: &u16| {
        (*first..first + count)
            .all(|port| DERIVED.iter().all(|offset| probe(port + offset).is_ok()))
    };
    let mut candidates = std::iter::repeat_with(|| pool.next(count)).take(10_000);
    candidates.find(are_free).expect("free ports")
}

/// Stops listening at once. A dropped listener keeps its port while a process that another test is
/// starting holds a copy of the descriptor, until `exec`.
pub fn release(listener: TcpListener) {
    net::shutdown(listener, Shutdown::Both).expect("a listening socket");
}

/// Fails if the port is in use. The socket does not listen, so a copy of it blocks no server.
fn probe(port: u16) -> rustix::io::Result<OwnedFd> {
    let (family, flags) = (AddressFamily::INET, SocketFlags::CLOEXEC);
    let socket = net::socket_with(family, SocketType::STREAM, flags, None)?;
    sockopt::set_socket_reuseaddr(&socket, true)?;
    net::bind(&socket, &SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, port))?;
    Ok(socket)
}

impl Pool {
    fn next(&mut self, count: u16) -> u16 {
        if self.used + count > BLOCK {
            let before = self.blocks.len();
            self.blocks.extend((before < MAX_BLOCKS).then(lock_block).flatten());
            assert!(!self.blocks.is_empty(), "other tests have reserved all ports");
            let has_grown = self.blocks.len() > before;
            self.current = if has_grown { before } else { (self.current + 1) % before };
            self.used = 0;
        }
        self.used += count;
        self.blocks[self.current].0 + self.used - count
    }
}

/// The upper half of each thousand is left to the ports that are 500 higher.
fn lock_block() -> Option<(u16, UdpSocket)> {
    let mut firsts = (2000..12_000).step_by(BLOCK.into()).filter(|port| port % 1000 < 500);
    firsts.find_map(|port| Some((port, UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn only_a_listener_that_is_not_released_occupies_a_port() {
        let port = reserve();
        let listen = || TcpListener::bind((Ipv4Addr::LOCALHOST, port));
        let _probe = probe(port).expect("a free port");
        let listener = listen().expect("the probe does not occupy the port");
        assert!(probe(port).is_err());
        let _copy = listener.try_clone().expect("a descriptor");
        release(listener);
        listen().expect("the copy does not occupy the port");
    }

    #[test]
    fn two_pools_hand_out_disjoint_ports_and_derived_ports() {
        let mut pools = [(); 2].map(|()| Pool { blocks: Vec::new(), current: 0, used: BLOCK });
        let mut seen = BTreeSet::new();
        for round in 0..100 {
            let first = pools[round % 2].next(7);
            for port in (first..first + 7).flat_map(|port| DERIVED.map(|offset| port + offset)) {
                assert!(port < 32_768 && seen.insert(port), "{port}");
            }
        }
    }
}
