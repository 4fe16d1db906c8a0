//! Blocking list commands, and the writes that unblock them.

use crate::deployment::{Client, Deployment, replies, say};
use machine::Span;

/// Returns a new client that is blocked in this command.
fn waiter(d: &mut Deployment, words: &str) -> Client {
    let desk = d.sent(0, words);
    assert!(desk.borrow().replies.is_empty(), "{words} does not wait");
    desk
}

#[test]
fn blpop_is_served_by_any_command_that_creates_the_list() {
    let mut d = Deployment::new(51, 1);
    let ways: [(&[&str], &str); 7] = [
        (&["LPUSH k a"], "a push"),
        (&["LPUSH other a", "RENAME other k"], "a name"),
        (&["LPUSH other a", "COPY other k", "DEL other"], "a copy"),
        (&["SELECT 1", "LPUSH k a", "MOVE k 0", "SELECT 0"], "a move"),
        (&["SELECT 1", "LPUSH k a", "SWAPDB 0 1", "SELECT 0"], "a swap"),
        (&["LPUSH other a", "SORT other ALPHA STORE k", "DEL other"], "a result"),
        (&["MULTI", "LPUSH k b", "LSET k 0 a", "EXEC"], "a transaction"),
    ];
    for (lines, what) in ways {
        let desk = waiter(&mut d, "BLPOP k 0");
        d.ask_all(0, lines);
        d.world.run_for(Span::millis(100));
        assert_eq!(replies(&desk), ["k a"], "{what}");
        assert_eq!(d.ask(0, "EXISTS k"), ":0", "{what}");
    }
    assert_eq!(d.info(0, "blocked_clients"), "0");
}

#[test]
fn client_pause_does_not_extend_a_blocking_timeout() {
    let mut d = Deployment::new(52, 1);
    let desk = waiter(&mut d, "BLPOP key 10");
    d.world.run_for(Span::secs(4));
    // The key is gone when the pause ends.
    d.ask_all(0, &["MULTI", "CLIENT PAUSE 3000 WRITE", "RPUSH key a", "PEXPIRE key 1000", "EXEC"]);
    d.world.run_for(Span::secs(5));
    assert!(replies(&desk).is_empty());
    assert_eq!(d.info(0, "clients_in_timeout_table"), "1");
    d.world.run_for(Span::secs(2));
    assert_eq!(replies(&desk), ["(null)"]);
    // The next blocking command has its own timeout.
    say(&desk, "BLPOP key 5");
    d.world.run_for(Span::secs(4));
    assert!(replies(&desk).is_empty());
    d.world.run_for(Span::secs(2));
    assert_eq!(replies(&desk), ["(null)"]);
}

#[test]
fn a_blocked_request_counts_toward_client_memory() {
    let mut d = Deployment::new(53, 1);
    let key = "k".repeat(1000);
    let desk = waiter(&mut d, &format!("BLPOP {key} 0"));
    let field = |d: &mut Deployment, name: &str| -> usize {
        let list = d.ask(0, "CLIENT LIST");
        let blocked =
            list.lines().find(|client| client.contains(" cmd=blpop ")).expect("it is there");
        let value = blocked.split(&format!(" {name}=")).nth(1).expect("the field");
        value.split(' ').next().expect("a word").parse().expect("a number")
    };
    assert_eq!(field(&mut d, "argv-mem"), 5 + 1000 + 1);
    let waiting = field(&mut d, "tot-mem");
    d.ask(0, &format!("RPUSH {key} a"));
    d.world.run_for(Span::millis(100));
    assert_eq!(replies(&desk).len(), 1);
    // Its arguments, and a reference to each.
    let freed = waiting - field(&mut d, "tot-mem");
    assert!(freed >= 5 + 1000 + 1 + 3 * 8, "{freed} bytes");
}

#[test]
fn a_client_of_a_writable_replica_is_served_by_what_the_primary_writes() {
    let mut d = Deployment::pair(54, |config| config.replica.read_only = false);
    let desk = d.sent(1, "BLPOP k 0");
    // Blocked clients are not served within a transaction, and the list is gone at its end.
    d.ask_all(0, &["MULTI", "RPUSH k a", "DEL k", "EXEC", "RPUSH k b"]);
    d.world.run_for(Span::millis(100));
    assert_eq!(replies(&desk), ["k b"]);
}
