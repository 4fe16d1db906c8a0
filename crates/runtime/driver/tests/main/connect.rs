//! Connecting to the first of several addresses that accepts.

use crate::Script;
use driver::{Driver, Options};
use machine::{Action, Event, NetError, Out, Peer, Token};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::channel;

fn connect(to: &[SocketAddr]) -> Vec<Result<SocketAddr, NetError>> {
    let (to, (outcomes, received)) = (to.to_vec(), channel());
    let caller = move |event: Event<'_>, out: &mut Out| {
        let outcome = match event {
            Event::Started => {
                return out.act(Action::ConnectAny { token: Token(1), to: to.clone(), from: None });
            }
            Event::Connected { peer: Peer::Tcp { remote, .. }, .. } => Ok(*remote),
            Event::ConnectFailed { why, .. } => Err(why),
            _ => return,
        };
        outcomes.send(outcome).expect("the test waits");
        out.act(Action::Exit { status: 0 });
    };
    Driver::new(Script(caller, None), Options::default()).expect("a driver").run().expect("a run");
    received.try_iter().collect()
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
