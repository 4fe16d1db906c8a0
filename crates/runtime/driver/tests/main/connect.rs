//! Connecting to the first of several addresses that accepts.

use driver::{Driver, Options};
use machine::{Action, Event, Instant, Machine, NetError, Now, Out, Peer, Span, Token};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{Sender, channel};

struct Caller {
    to: Vec<SocketAddr>,
    outcome: Sender<Result<SocketAddr, NetError>>,
    deadline: Option<Instant>,
}

impl Machine for Caller {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        let outcome = match event {
            Event::Started => {
                self.deadline = Some(now.mono + Span::secs(60));
                let to = self.to.clone();
                return out.act(Action::ConnectAny { token: Token(1), to, from: None });
            }
            Event::Connected { peer: Peer::Tcp { remote, .. }, .. } => Ok(*remote),
            Event::ConnectFailed { why, .. } => Err(why),
            Event::Wake => Err(NetError::TimedOut),
            _ => return,
        };
        self.outcome.send(outcome).expect("the test waits");
        out.act(Action::Exit { status: 0 });
    }

    fn deadline(&self) -> Option<Instant> {
        self.deadline
    }
}

fn connect(to: &[SocketAddr]) -> Vec<Result<SocketAddr, NetError>> {
    let (outcome, outcomes) = channel();
    let caller = Caller { to: to.into(), outcome, deadline: None };
    Driver::new(caller, Options::default()).expect("a driver").run().expect("a run");
    outcomes.try_iter().collect()
}

#[test]
fn addresses_that_refuse_or_stay_silent_are_skipped() {
    let _alone = crate::run_alone();
    let listen = || TcpListener::bind("127.0.0.1:0").expect("a port");
    let (working, full) = (listen(), listen());
    let [open, silent] = [&working, &full].map(|one| one.local_addr().expect("an address"));
    // A listener whose accept queue is full drops further connection requests.
    rustix::net::listen(&full, 0).expect("a backlog");
    let _queued = TcpStream::connect(silent).expect("room for one");
    let refusing = SocketAddr::from(([127, 0, 0, 2], open.port()));
    assert_eq!(connect(&[refusing, silent, open]), [Ok(open)]);
    assert_eq!(connect(&[refusing, refusing]), [Err(NetError::Refused)]);
}
