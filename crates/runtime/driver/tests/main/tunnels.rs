//! The accepting end of a tunnel, whose peer is a plain socket.

use crate::Script;
use driver::{Driver, Options};
use machine::{Action, Event, ListenOn, Out, Token};
use std::io::Write;
use std::net::{Ipv4Addr, TcpStream};

const OPEN_SECOND: &[u8] = b"\x01\0\0\0\0\0\0\x01";
const CLOSE_SECOND: &[u8] = b"\x06\0\0\0\0\0\0\x01";
const DATA_FOR_FIRST: &[u8] = b"\x03\0\0\x02\0\0\0\0hi";

/// A server must know that before it pops an element, also at the end of a long script.
#[test]
fn a_close_that_arrives_during_a_call_is_known_in_that_call() {
    let _alone = crate::run_alone();
    let (mut peer, mut conns) = (None, Vec::new());
    let server = move |event: Event<'_>, out: &mut Out| match (event, &mut peer) {
        (Event::Started, _) => {
            let on = ListenOn::Tcp((Ipv4Addr::LOCALHOST, 0).into());
            out.act(Action::Listen { token: Token(0), on, backlog: 16 });
        }
        (Event::Listening { address, .. }, peer) => {
            let stream = TcpStream::connect(address.expect("an address")).expect("it listens");
            stream.set_nodelay(true).expect("an option");
            *peer = Some(stream);
        }
        (Event::Accepted { conn, .. }, Some(peer)) if conns.is_empty() => {
            conns.push(conn);
            out.act(Action::AcceptTunnel { conn, reply: b"" });
            peer.write_all(OPEN_SECOND).expect("a write");
        }
        (Event::Accepted { conn, .. }, Some(peer)) => {
            conns.push(conn);
            peer.write_all(DATA_FOR_FIRST).expect("a write");
        }
        (Event::Received { .. }, Some(peer)) => {
            assert!(!out.is_disconnected(conns[1]));
            peer.write_all(&[DATA_FOR_FIRST, CLOSE_SECOND].concat()).expect("a write");
            assert!((0..10_000_000).any(|_| out.is_disconnected(conns[1])));
            assert!(!out.is_disconnected(conns[0]));
            out.act(Action::Exit { status: 0 });
        }
        _ => {}
    };
    let mut driver = Driver::new(Script(server, None), Options::default()).expect("a driver");
    assert_eq!(driver.run().expect("a run"), 0);
}

/// The peer may have closed the tunnel during a partition. Only a packet draws its reset.
#[test]
fn an_idle_tunnel_probes_its_peer_every_second() {
    let _alone = crate::run_alone();
    let mut peer = None;
    let server = move |event: Event<'_>, out: &mut Out| match (event, &mut peer) {
        (Event::Started, _) => {
            let on = ListenOn::Tcp((Ipv4Addr::LOCALHOST, 0).into());
            out.act(Action::Listen { token: Token(0), on, backlog: 16 });
        }
        (Event::Listening { address, .. }, peer) => {
            *peer = Some(TcpStream::connect(address.expect("an address")).expect("it listens"));
        }
        (Event::Accepted { conn, .. }, Some(peer)) => {
            out.act(Action::AcceptTunnel { conn, reply: b"" });
            peer.write_all(DATA_FOR_FIRST).expect("a write");
        }
        (Event::Received { .. }, Some(peer)) => {
            let ports = [peer.peer_addr(), peer.local_addr()].map(|at| at.expect("a port").port());
            assert!(next_probe_in_centiseconds(ports).is_some_and(|time| time <= 100));
            out.act(Action::Exit { status: 0 });
        }
        _ => {}
    };
    let mut driver = Driver::new(Script(server, None), Options::default()).expect("a driver");
    assert_eq!(driver.run().expect("a run"), 0);
}

/// The kernel's keepalive timer of the loopback socket with this local and remote port.
fn next_probe_in_centiseconds([local, remote]: [u16; 2]) -> Option<u64> {
    let ends = format!(":{local:04X} 0100007F:{remote:04X} ");
    let sockets = std::fs::read_to_string("/proc/net/tcp").ok()?;
    let timer = sockets.split_once(&ends)?.1.split(' ').nth(2)?;
    u64::from_str_radix(timer.strip_prefix("02:")?, 16).ok()
}
