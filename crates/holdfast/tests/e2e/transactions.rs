//! MULTI, EXEC and WATCH.

use testkit::Server;
use testkit::client::{Client, request};
use wire::value::Value;

#[test]
fn a_read_only_replica_refuses_writes_when_queued_and_at_exec() {
    let primary = Server::start();
    let replica = Server::start();
    let mut client = replica.client();
    assert_eq!(client.line("MULTI"), "+OK");
    assert_eq!(client.line("SET k 1"), "+QUEUED");
    replica.client().ok(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
    let readonly = "READONLY You can't write against a read only replica.";
    let error = format!("-EXECABORT Transaction discarded because of: {readonly}");
    assert_eq!(client.line("EXEC"), error);
    assert_eq!(client.line("EXEC"), "-ERR EXEC without MULTI");
    assert_eq!(client.line("MULTI"), "+OK");
    assert_eq!(client.line("SET k 1"), format!("-{readonly}"));
    assert_eq!(client.line("GET k"), "+QUEUED");
    let error = "-EXECABORT Transaction discarded because of previous errors.";
    assert_eq!(client.line("EXEC"), error);
}

#[test]
fn the_multi_queue_is_limited_and_keeps_large_arguments_intact() {
    let server = Server::with(&["--save", "", "--client-query-buffer-limit", "1mb"]);
    let mut client = server.client();
    let large = "x".repeat(200 << 10);
    assert_eq!(client.line("MULTI"), "+OK");
    assert_eq!(client.call(&["SET", "k", &large]), "+QUEUED");
    assert_eq!(client.line("STRLEN k"), "+QUEUED");
    assert_eq!(client.line("EXEC"), "[+OK :204800]");
    assert_eq!(client.call(&["GET", "k"]), large);
    assert_eq!(client.line("MULTI"), "+OK");
    let queued = (0..10).take_while(|_| {
        client.send(&request(&["SET", "k", &large]));
        client.try_read().is_some()
    });
    assert!((5..=6).contains(&queued.count()), "the connection ends at a megabyte");
    assert_eq!(server.client().line("PING"), "+PONG");
}

#[test]
fn a_disconnect_frees_watched_keys_and_queued_commands() {
    let server = Server::start();
    let mut client = server.client();
    let before = client.integer("DBSIZE");
    for _ in 0..20 {
        let mut other = server.client();
        for line in ["WATCH k", "MULTI", "SET k 1"] {
            assert!(other.line(line).starts_with('+'), "{line}");
        }
    }
    client.wait_for_info("connected_clients", "1");
    assert_eq!(client.line("SET k 2"), "+OK");
    assert_eq!(client.integer("DBSIZE"), before + 1);
}

#[test]
fn watch_detects_changes_by_restore_and_by_the_primary() {
    let primary = Server::start();
    let (mut client, mut other) = (primary.client(), primary.client());
    assert_eq!(other.line("SET k 1"), "+OK");
    let Value::Bulk(dump) = other.ask(&["DUMP", "k"]) else { panic!("DUMP answers a string") };
    assert_eq!(client.line("WATCH n"), "+OK");
    assert_eq!(other.call(&[&b"RESTORE"[..], b"n", b"0", &dump]), "+OK");
    assert_eq!(client.line("MULTI"), "+OK");
    assert_eq!(client.line("EXEC"), "(null)");

    let replica = Server::start();
    let (mut client, mut reader) = (replica.client(), replica.client());
    let run =
        |client: &mut Client| (client.line("MULTI"), client.line("GET k"), client.line("EXEC")).2;
    // The primary's data replaces the replica's, which was empty.
    assert_eq!(client.line("WATCH k"), "+OK");
    reader.ok(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
    reader.repeat_until("GET k", "1");
    assert_eq!(run(&mut client), "(null)");
    assert_eq!(client.line("WATCH k"), "+OK");
    assert_eq!(run(&mut client), "[1]");
    assert_eq!(client.line("WATCH k"), "+OK");
    assert_eq!(other.line("SET k 2"), "+OK");
    reader.repeat_until("GET k", "2");
    assert_eq!(run(&mut client), "(null)");
    // A transaction is replicated completely or not at all; a failed command in it changes nothing.
    assert_eq!(other.line("MULTI"), "+OK");
    for line in ["SET k x", "INCR k", "SET last 1"] {
        assert_eq!(other.line(line), "+QUEUED");
    }
    assert!(other.line("EXEC").starts_with("[+OK -ERR value is not an integer"));
    reader.repeat_until("GET last", "1");
    assert_eq!(reader.line("GET k"), "x");
}
