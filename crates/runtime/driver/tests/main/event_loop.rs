//! The time limit of an event-loop iteration.

use driver::{Driver, Options};
use machine::{Action, Event, Instant, ListenOn, Machine, Now, Out, Token};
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
