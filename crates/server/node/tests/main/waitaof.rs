//! WAITAOF: a write that was confirmed as fsynced survives a power loss.

use crate::deployment::{Client, Deployment, ip, line, say, show};
use machine::Span;

/// Advances time until the AOF has its base file.
fn await_base(d: &mut Deployment, server: usize) {
    d.wait(server, "aof_rewrite_scheduled", "0");
    d.wait(server, "aof_rewrite_in_progress", "0");
}

/// Returns a new client that has sent this command.
fn sent(d: &mut Deployment, server: usize, words: &str) -> Client {
    let client = d.send(server, line(words));
    d.world.run_for(Span::millis(50));
    client
}

fn heard(client: &Client) -> Option<String> {
    client.borrow_mut().replies.pop_front().map(|reply| show(&reply))
}

#[test]
fn writes_confirmed_by_waitaof_survive_a_power_loss() {
    for seed in 0..8 {
        let mut d = Deployment::with_aof(seed, 2);
        d.attach(1, 0);
        d.world.run_for(Span::millis(seed * 170));
        d.ask(0, "SET a 1");
        assert_eq!(d.ask(0, "WAITAOF 1 1 0"), ":1 :1");
        for server in [0, 1] {
            d.world.crash(d.hosts[server]);
        }
        for server in [1, 0] {
            d.crash(server);
            assert_eq!(d.ask(server, "GET a"), "1", "of {server} with seed {seed}");
        }
    }
}

#[test]
fn waitaof_returns_as_soon_as_the_replica_has_fsynced() {
    let mut d = Deployment::with_aof(1, 2);
    d.attach(1, 0);
    d.ask(1, "CONFIG SET appendfsync always");
    await_base(&mut d, 1);
    d.ask(0, "SET a 1");
    let before = d.world.time();
    assert!(d.ask(0, "WAITAOF 0 1 0").ends_with(":1"));
    // Unsolicited acknowledgements would be a second apart.
    assert!(d.world.time() - before < 100_000_000);
}

#[test]
fn servers_with_appendfsync_no_are_not_counted() {
    let mut d = Deployment::with_aof(2, 2);
    d.attach(1, 0);
    await_base(&mut d, 1);
    d.ask(0, "CONFIG SET appendfsync no");
    d.ask(1, "CONFIG SET appendfsync no");
    assert_eq!(d.ask(0, "WAITAOF 1 1 0"), ":1 :1", "nothing was written");
    d.ask(0, "SET a 1");
    let before = d.world.time();
    assert_eq!(d.ask(0, "WAITAOF 1 1 3000"), ":0 :0");
    assert!(d.world.time() - before >= 3_000_000_000);
    assert_eq!(d.ask(0, "WAIT 1 0"), ":1");
    // A rewrite fsyncs the earlier writes.
    d.ask(0, "BGREWRITEAOF");
    assert_eq!(d.ask(0, "WAITAOF 1 0 0"), ":1 :0");
    d.ask(1, "CONFIG SET appendfsync everysec");
    assert_eq!(d.ask(0, "WAITAOF 0 1 0"), ":1 :1");
}

#[test]
fn a_replica_is_counted_only_once_its_aof_has_a_base() {
    let mut d = Deployment::new(3, 2);
    d.ask(0, "SET early 1");
    d.attach(1, 0);
    assert_eq!(d.ask(0, "WAITAOF 0 1 2000"), ":0 :0");
    d.ask(1, "CONFIG SET rdb-key-save-delay 5000000 appendonly yes");
    assert_eq!(d.ask(0, "WAITAOF 0 1 3000"), ":0 :0");
    assert_eq!(d.ask(0, "WAITAOF 0 1 0"), ":0 :1");
    d.ask(1, "CONFIG SET appendonly no");
    d.ask(0, "SET late 1");
    assert_eq!(d.ask(0, "WAITAOF 0 1 2000"), ":0 :0");
}

#[test]
fn an_aof_from_before_a_full_resync_is_not_counted() {
    let mut d = Deployment::with_aof(4, 2);
    // Its own replication offset is higher than that of its future primary.
    for n in 0..50 {
        d.ask(1, &format!("SET own{n} {n}"));
    }
    assert_eq!(d.ask(1, "WAITAOF 1 0 0"), ":1 :0");
    d.ask(1, "CONFIG SET rdb-key-save-delay 5000000");
    d.ask(0, "SET a 1");
    d.attach(1, 0);
    assert_eq!(d.ask(0, "WAITAOF 0 1 3000"), ":1 :0");
    assert_eq!(d.ask(0, "WAITAOF 0 1 0"), ":1 :1");
    d.crash(1);
    assert_eq!(d.ask(1, "GET a"), "1");
}

#[test]
fn disabling_the_aof_fails_a_pending_local_waitaof() {
    let mut d = Deployment::with_aof(5, 1);
    const WHY: &str = "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.";
    d.ask(0, "CONFIG SET appendfsync no");
    let (local, remote) = (d.client(0), d.client(0));
    for (client, words) in [(&local, "WAITAOF 1 0 0"), (&remote, "WAITAOF 0 1 0")] {
        client.borrow_mut().outgoing.extend([line("SET a 1"), line(words)]);
    }
    d.world.run_for(Span::millis(50));
    assert_eq!(heard(&local).as_deref(), Some("OK"));
    assert_eq!(heard(&remote).as_deref(), Some("OK"));
    assert_eq!(d.info(0, "blocked_clients"), "2");
    d.ask(0, "CONFIG SET appendonly no");
    d.world.run_for(Span::millis(50));
    assert!(heard(&local).is_some_and(|reply| reply.contains(WHY)));
    assert_eq!(heard(&remote), None);
    assert_eq!(d.info(0, "blocked_clients"), "1");
    assert_eq!(d.ask(0, "WAITAOF 1 0 0"), format!("-{WHY}"));
}

#[test]
fn requests_are_checked_in_valkeys_order() {
    let mut d = Deployment::with_aof(6, 2);
    d.follow(1, 0);
    for (words, error) in [
        ("x x x", "value is not an integer or out of range"),
        ("2 x x", "value is out of range, value must between 0 and 1"),
        ("1 -1 x", "value is out of range, must be positive"),
        ("1 x x", "value is out of range, must be positive"),
        ("1 0 x", "timeout is not an integer or out of range"),
        ("1 0 -1", "timeout is negative"),
        ("1 0 9223372036854775807", "timeout is out of range"),
    ] {
        for server in [0, 1] {
            assert_eq!(d.ask(server, &format!("WAITAOF {words}")), format!("-ERR {error}"));
        }
    }
    let reply = d.ask(1, "WAITAOF 0 0 0");
    assert!(reply.starts_with("-ERR WAITAOF cannot be used with replica instances."), "{reply}");
}

#[test]
fn waitaof_does_not_block_in_a_transaction_and_can_be_unblocked() {
    let mut d = Deployment::with_aof(7, 1);
    d.ask(0, "CONFIG SET appendfsync no");
    for (before, expected) in [("PING", "OK :1 :0"), ("SET a 1", "OK :0 :0")] {
        d.ask(0, before);
        d.ask_all(0, &["MULTI", "SET b 1", "WAITAOF 1 1 0"]);
        // WAITAOF reports on the writes before the transaction.
        assert_eq!(d.ask(0, "EXEC"), expected, "after {before}");
        assert_eq!(d.ask(0, "WAITAOF 1 0 10"), ":0 :0");
    }
    for (how, reply) in [("TIMEOUT", ":1 :0"), ("ERROR", "UNBLOCKED")] {
        let waiting = sent(&mut d, 0, "CLIENT ID");
        let id = heard(&waiting).expect("an id");
        say(&waiting, "WAITAOF 0 1 0");
        d.world.run_for(Span::millis(50));
        assert_eq!(d.ask(0, &format!("CLIENT UNBLOCK {} {how}", id.trim_start_matches(':'))), ":1");
        d.world.run_for(Span::millis(50));
        let heard = heard(&waiting).expect("an answer");
        assert!(heard.contains(reply), "{heard}");
    }
    assert_eq!(d.info(0, "errorstat_UNBLOCKED"), "count=1");
}

#[test]
fn waitaof_is_unblocked_when_the_server_becomes_a_replica() {
    let mut d = Deployment::with_aof(8, 2);
    let waiting = sent(&mut d, 0, "WAITAOF 0 1 0");
    assert_eq!(heard(&waiting), None);
    assert!(d.ask(0, &format!("REPLICAOF {} 6379", ip(1))).starts_with("OK"));
    d.world.run_for(Span::millis(50));
    assert!(heard(&waiting).is_some_and(|reply| reply.contains("UNBLOCKED")));
}
