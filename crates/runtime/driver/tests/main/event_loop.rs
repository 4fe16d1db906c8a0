//! The time limit of an event-loop iteration.

use driver::{Driver, Options};
use machine::{Action, ConnId, Event, Instant, ListenOn, Machine, Now, Out, Token};
use std::io::Write;
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

const CALLERS: usize = 4;

/// Exceeds the time limit for each client. Its exit status is the most clients served in one
/// iteration.
#[derive(Default)]
struct Slow {
    callers: Vec<TcpStream>,
    heard: usize,
    this_turn: usize,
    most: usize,
}

impl Machine for Slow {
    fn handle(&mut self, _: Now, event: Event<'_>, out: &mut Out) {
        match event {
            Event::Started => {
                let on = ListenOn::Tcp((Ipv4Addr::LOCALHOST, 0).into());
                out.act(Action::Listen { token: Token(0), on, backlog: 16 });
            }
            Event::Listening { address, .. } => {
                for _ in 0..CALLERS {
                    let mut caller = TcpStream::connect(address.unwrap()).expect("it listens");
                    caller.write_all(b"a word").expect("it is taken");
                    self.callers.push(caller);
                }
            }
            Event::Received { bytes, .. } => {
                let began = std::time::Instant::now();
                while began.elapsed() < Duration::from_millis(3) {}
                out.consumed(bytes.len());
                self.heard += 1;
                self.this_turn += 1;
            }
            Event::TurnEnd { .. } => {
                self.most = self.most.max(std::mem::take(&mut self.this_turn));
                if self.heard == CALLERS {
                    out.act(Action::Exit { status: self.most as i32 });
                }
            }
            _ => {}
        }
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }
}

#[test]
fn a_long_iteration_defers_other_connections_to_the_next_one() {
    let _alone = crate::run_alone();
    let mut driver = Driver::new(Slow::default(), Options::default()).expect("a driver");
    assert_eq!(driver.run().expect("a run"), 1);
}

/// Its last connection is a replica's, which sends a word while the first client is served. Its
/// exit status is the number of clients that are served before that word is read.
#[derive(Default)]
struct Primary {
    callers: Vec<TcpStream>,
    accepted: Vec<ConnId>,
    served: i32,
}

impl Primary {
    /// More than one batch holds.
    const CLIENTS: usize = 4 * machine::READ_BATCH;
}

impl Machine for Primary {
    fn handle(&mut self, _: Now, event: Event<'_>, out: &mut Out) {
        match event {
            Event::Started => {
                let on = ListenOn::Tcp((Ipv4Addr::LOCALHOST, 0).into());
                out.act(Action::Listen { token: Token(0), on, backlog: 128 });
            }
            Event::Listening { address, .. } => {
                let connect = |_| TcpStream::connect(address.unwrap()).expect("it listens");
                self.callers.extend((0..=Self::CLIENTS).map(connect));
            }
            Event::Accepted { conn, .. } if self.accepted.len() < Self::CLIENTS => {
                self.accepted.push(conn);
            }
            Event::Accepted { conn, .. } => {
                out.set_first(conn, true);
                for client in &mut self.callers[..Self::CLIENTS] {
                    client.write_all(b"a word").expect("it is taken");
                }
            }
            Event::Received { conn, bytes } if self.accepted.contains(&conn) => {
                self.callers[Self::CLIENTS].write_all(b"a word").expect("it is taken");
                let began = std::time::Instant::now();
                while began.elapsed() < Duration::from_millis(1) {}
                out.consumed(bytes.len());
                self.served += 1;
            }
            Event::Received { .. } => out.act(Action::Exit { status: self.served }),
            _ => {}
        }
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }
}

#[test]
fn a_replica_is_read_before_all_ready_clients_have_been_served() {
    let _alone = crate::run_alone();
    let mut driver = Driver::new(Primary::default(), Options::default()).expect("a driver");
    assert!(driver.run().expect("a run") < Primary::CLIENTS as i32);
}
