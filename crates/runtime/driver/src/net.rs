//! Socket creation and options, and conversion of OS errors to `NetError`.

use machine::{ListenOn, NetError, Peer, SocketOption};
use rustix::fd::{AsFd, OwnedFd};
use rustix::io::Errno;
use rustix::net::{
    AddressFamily, SocketAddrUnix, SocketFlags, SocketType, bind, connect, getpeername,
    getsockname, listen, socket_with, sockopt,
};
use std::fs::{self, Permissions};
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

const FLAGS: SocketFlags = SocketFlags::NONBLOCK.union(SocketFlags::CLOEXEC);

fn family(address: &SocketAddr) -> AddressFamily {
    if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 }
}

/// A listening socket, and the address it got if it is a TCP one.
pub(crate) fn listener(
    on: &ListenOn,
    backlog: u32,
) -> Result<(OwnedFd, Option<SocketAddr>), Errno> {
    let backlog = i32::try_from(backlog).unwrap_or(i32::MAX);
    match on {
        ListenOn::Tcp(address)
        | ListenOn::Tls(address)
        | ListenOn::Either(address)
        | ListenOn::Metrics(address) => {
            let fd = socket_with(family(address), SocketType::STREAM, FLAGS, None)?;
            sockopt::set_socket_reuseaddr(&fd, true)?;
            if address.is_ipv6() {
                // The same port may be asked for on the IPv4 wildcard too.
                sockopt::set_ipv6_v6only(&fd, true)?;
            }
            bind(&fd, address)?;
            listen(&fd, backlog)?;
            let address = SocketAddr::try_from(getsockname(&fd)?)?;
            Ok((fd, Some(address)))
        }
        ListenOn::Unix { path, mode } => {
            let address = SocketAddrUnix::new(path.as_str())?;
            if answers(&address) {
                return Err(Errno::ADDRINUSE);
            }
            // Remove a stale socket file left by a dead process.
            match fs::remove_file(path) {
                Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(errno(&e)),
                _ => {}
            }
            let fd = socket_with(AddressFamily::UNIX, SocketType::STREAM, FLAGS, None)?;
            bind(&fd, &address)?;
            if *mode != 0 {
                fs::set_permissions(path, Permissions::from_mode(*mode)).map_err(|e| errno(&e))?;
            }
            listen(&fd, backlog)?;
            Ok((fd, None))
        }
    }
}

/// A TCP listener with the options of a driver's own, for use outside a driver.
///
/// # Errors
/// The address cannot be bound.
pub fn tcp_listener(address: SocketAddr, backlog: u32) -> Result<TcpListener, NetError> {
    listener(&ListenOn::Tcp(address), backlog).map(|(fd, _)| fd.into()).map_err(net_error)
}

/// Whether a process listens on a Unix socket, even if its backlog is full.
fn answers(address: &SocketAddrUnix) -> bool {
    let probe = socket_with(AddressFamily::UNIX, SocketType::STREAM, FLAGS, None);
    probe.is_ok_and(|probe| matches!(connect(&probe, address), Ok(()) | Err(Errno::AGAIN)))
}

/// Starts a non-blocking connect. If `from` is not a local address or has the wrong family, any
/// source address is used: as in Redis, a wrong `bind-source-addr` does not partition servers.
pub(crate) fn connecting(to: &SocketAddr, from: Option<IpAddr>) -> Result<OwnedFd, Errno> {
    let fd = socket_with(family(to), SocketType::STREAM, FLAGS, None)?;
    if let Some(from) = from {
        let _ = bind(&fd, &SocketAddr::new(from, 0));
    }
    match connect(&fd, to) {
        Ok(()) | Err(Errno::INPROGRESS) => Ok(fd),
        // Linux reports a blackhole route in this way.
        Err(Errno::INVAL) => Err(Errno::HOSTUNREACH),
        Err(e) => Err(e),
    }
}

/// Starts a connect to a Unix socket. A full backlog counts as a refused connection.
pub(crate) fn connecting_local(path: &str) -> Result<OwnedFd, Errno> {
    let fd = socket_with(AddressFamily::UNIX, SocketType::STREAM, FLAGS, None)?;
    match connect(&fd, &SocketAddrUnix::new(path)?) {
        Ok(()) => Ok(fd),
        Err(Errno::AGAIN) => Err(Errno::CONNREFUSED),
        Err(e) => Err(e),
    }
}

/// The TCP keepalive time until the state machine sets one.
pub(crate) const DEFAULT_KEEPALIVE: Duration = Duration::from_secs(300);

/// Sets TCP_NODELAY and TCP keepalive.
pub(crate) fn tune(fd: impl AsFd, keepalive: Option<Duration>) {
    let fd = fd.as_fd();
    // This fails if the socket was just closed; the next read reports that.
    let _ = sockopt::set_tcp_nodelay(fd, true);
    if let Some(idle) = keepalive {
        probe_when_idle(fd, idle);
    }
}

/// Sets TCP keepalive. A connection ends when three probes are lost.
pub(crate) fn probe_when_idle(fd: impl AsFd, idle: Duration) {
    let (fd, second) = (fd.as_fd(), Duration::from_secs(1));
    // This fails if the socket was just closed; the next read reports that.
    let _ = sockopt::set_socket_keepalive(fd, true);
    let _ = sockopt::set_tcp_keepidle(fd, idle.max(second));
    let _ = sockopt::set_tcp_keepintvl(fd, (idle / 3).max(second));
    let _ = sockopt::set_tcp_keepcnt(fd, 3);
}

/// Turns on a socket option.
pub(crate) fn set_option(fd: impl AsFd, option: SocketOption) {
    // This fails harmlessly on a Unix socket or one that was just closed.
    let _ = match option {
        SocketOption::Nagle => sockopt::set_tcp_nodelay(fd, false),
        SocketOption::ResetOnClose => sockopt::set_socket_linger(fd, Some(Duration::ZERO)),
    };
}

/// Closes the sending side.
pub(crate) fn half_close(fd: impl AsFd) {
    // This fails if the socket was just closed; the next read reports that.
    let _ = rustix::net::shutdown(fd, rustix::net::Shutdown::Write);
}

/// The addresses of an outgoing connection or an accepted TCP connection.
pub(crate) fn peer(fd: impl AsFd) -> Result<Peer, Errno> {
    let fd = fd.as_fd();
    let remote = getpeername(fd)?.ok_or(Errno::NOTCONN)?;
    if let Ok(remote) = SocketAddrUnix::try_from(remote.clone()) {
        let path = remote.path_bytes().map(String::from_utf8_lossy).unwrap_or_default();
        return Ok(Peer::Unix { path: path.into_owned() });
    }
    let remote = SocketAddr::try_from(remote)?;
    let local = SocketAddr::try_from(getsockname(fd)?)?;
    Ok(Peer::Tcp { remote, local })
}

/// The `errno` of an error, or EIO if it has none.
pub(crate) fn errno(error: &io::Error) -> Errno {
    Errno::from_io_error(error).unwrap_or(Errno::IO)
}

/// Converts an `errno` to a `NetError`.
pub(crate) fn net_error(errno: Errno) -> NetError {
    match errno {
        Errno::CONNREFUSED => NetError::Refused,
        Errno::CONNRESET | Errno::PIPE | Errno::CONNABORTED => NetError::Reset,
        Errno::TIMEDOUT => NetError::TimedOut,
        Errno::HOSTUNREACH | Errno::NETUNREACH | Errno::NETDOWN | Errno::HOSTDOWN => {
            NetError::Unreachable
        }
        Errno::ADDRINUSE => NetError::AddressInUse,
        Errno::ADDRNOTAVAIL => NetError::AddressNotAvailable,
        Errno::ACCESS | Errno::PERM => NetError::Denied,
        Errno::NOENT => NetError::NotFound,
        other => NetError::Other(other.raw_os_error()),
    }
}

/// Whether a socket must be read until a read returns nothing: after a hang-up, and because a read
/// stops short of an urgent byte.
#[inline]
pub(crate) fn is_ending(event: &mio::event::Event) -> bool {
    event.is_read_closed() || event.is_write_closed() || event.is_error() || event.is_priority()
}
