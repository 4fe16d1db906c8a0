//! Tests that the driver implements the contract of crate `machine`.

mod conformance;
mod connect;
mod event_loop;
mod process;
mod silence;
mod tls_links;
mod tunnels;

use machine::{Action, Event, Instant, Machine, Now, Out, Span};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Serialises the tests. A new driver's file thread copies the descriptor table, which would
/// briefly keep the sockets of another test open.
fn run_alone() -> MutexGuard<'static, ()> {
    static RUNNING: Mutex<()> = Mutex::new(());
    RUNNING.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A machine that passes its events to a closure. After a minute it exits with status 1.
struct Script<F>(F, Option<Instant>);

impl<F: FnMut(Event<'_>, &mut Out)> Machine for Script<F> {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        self.1.get_or_insert(now.mono + Span::secs(60));
        match event {
            Event::Wake => out.act(Action::Exit { status: 1 }),
            event => (self.0)(event, out),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.1
    }
}
