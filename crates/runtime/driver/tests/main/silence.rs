//! Connections that end when the host of their peer is silent.
#![allow(unsafe_code)]

use crate::Script;
use driver::{Driver, Options};
use machine::{Action, CloseReason, ConnId, Event, NetError, Out, Token};
use std::collections::BTreeMap;
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsRawFd;

const NOT_READING: Token = Token(0);
const IDLE: Token = Token(1);
const SENDING: Token = Token(2);
const TUNNEL: Token = Token(3);
const CONNECTING: Token = Token(4);

/// Makes the kernel drop every packet for this socket, as a partition would.
fn cut_off(socket: &impl AsRawFd) {
    let mut drop_all = libc::sock_filter { code: libc::BPF_RET as u16, jt: 0, jf: 0, k: 0 };
    let program = libc::sock_fprog { len: 1, filter: &raw mut drop_all };
    let (value, len) = ((&raw const program).cast(), size_of_val(&program) as libc::socklen_t);
    // SAFETY: the call only reads the program, which is live and has that size.
    let status = unsafe {
        libc::setsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, libc::SO_ATTACH_FILTER, value, len)
    };
    assert_eq!(status, 0);
}

/// It runs beside the other tests, because it only waits, and depends on no close by its peers.
#[test]
fn a_silent_peer_ends_a_connection_but_one_that_does_not_read_keeps_it() {
    let alone = crate::run_alone();
    let listeners = [(); 5].map(|()| TcpListener::bind("127.0.0.1:0").expect("a port"));
    cut_off(&listeners[CONNECTING.0 as usize]);
    let mut tokens = BTreeMap::<ConnId, Token>::new();
    let (mut peers, mut ended) = (Vec::<TcpStream>::new(), Vec::new());
    let proxy = move |event: Event<'_>, out: &mut Out| {
        match event {
            Event::Started => {
                for (listener, number) in listeners.iter().zip(0..) {
                    let to = listener.local_addr().expect("an address");
                    out.act(Action::Connect { token: Token(number), to, from: None });
                }
            }
            Event::Connected { conn, token, .. } => {
                tokens.insert(conn, token);
                let peer = peers.push_mut(listeners[token.0 as usize].accept().expect("a peer").0);
                match token {
                    NOT_READING => return out.queue_owned(conn, vec![0; 32 << 20]),
                    TUNNEL => out.act(Action::StartTunnel { conn, name: token }),
                    _ => {}
                }
                cut_off(peer);
                if token != IDLE {
                    out.queue(conn, b"request");
                }
            }
            Event::ConnectFailed { token, why } => {
                assert_eq!((token, why), (CONNECTING, NetError::TimedOut));
                ended.push(token);
            }
            Event::Closed { conn, why } => {
                let token = tokens[&conn];
                assert!(token == TUNNEL || why == CloseReason::Error(NetError::TimedOut));
                ended.push(token);
            }
            _ => {}
        }
        if ended.len() >= 4 {
            ended.sort();
            assert_eq!(ended, [IDLE, SENDING, TUNNEL, CONNECTING]);
            out.act(Action::Exit { status: 0 });
        }
    };
    let options = Options { ends_silent_outgoing: true, ..Options::default() };
    let mut driver = Driver::new(Script(proxy, None), options).expect("a driver");
    drop(alone);
    assert_eq!(driver.run().expect("a run"), 0);
}
