//! The `last-contact` that EVENTLOG GET shows for a primary that has crashed.

use crate::world::{PRIMARY, REPLICA, World};
use machine::{CloseReason, NetError};

/// Unix times in milliseconds.
struct Crash {
    last_reply: u64,
    killed: u64,
    last_contact: u64,
}

/// The number in the field of this name.
fn number(reply: &str, name: &str) -> u64 {
    let after_name = reply.split(' ').skip_while(|word| *word != name).skip(1);
    let mut values = after_name.filter(|word| !word.starts_with('$'));
    let value = values.next().unwrap_or_else(|| panic!("no {name} in {reply}"));
    value.trim_start_matches(':').parse().expect("a number")
}

/// Kills the primary between two PINGs. Its connections end for this reason.
fn crash(why: CloseReason) -> Crash {
    let mut world = World::new("");
    world.pass(300);
    let silence = number(&world.ask("SENTINEL MASTER db"), "last-ok-ping-reply");
    assert!(silence > 0);
    let killed = world.unix_ms();
    world.server(PRIMARY).runs = false;
    world.end_connections(PRIMARY, why);
    world.pass(5000);
    assert_eq!(world.primary(), REPLICA);
    let last_contact = number(&world.ask("EVENTLOG GET"), "last-contact");
    Crash { last_reply: killed - silence, killed, last_contact }
}

#[test]
fn a_clean_close_is_the_last_contact() {
    let crash = crash(CloseReason::Remote);
    assert_eq!(crash.last_contact, crash.killed);
}

#[test]
fn a_reset_does_not_prove_that_the_primary_was_alive() {
    let crash = crash(CloseReason::Error(NetError::Reset));
    assert_eq!(crash.last_contact, crash.last_reply);
}
