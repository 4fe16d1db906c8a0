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
