//! No element is popped for a blocked client that has disconnected.

use rustix::process::Signal;
use testkit::Server;
use testkit::client::{Client, request, requests};

fn for_each_thread_count(test: impl Fn(&Server, Client)) {
    for threads in ["1", "2", "4"] {
        let server = Server::with(&["--io-threads", threads]);
        test(&server, server.client());
    }
}

fn blocked(server: &Server, admin: &mut Client, line: &str, count: &str) -> Client {
    let mut client = server.client();
    client.send(&requests([line]));
    admin.wait_for_info("blocked_clients", count);
    client
}

#[test]
fn a_disconnect_that_the_server_has_not_read_yet_counts() {
    for_each_thread_count(|server, mut admin| {
        for (pop, push) in [("BLPOP q 0", "RPUSH q a"), ("BZPOPMIN q 0", "ZADD q 1 a")] {
            let gone = blocked(server, &mut admin, pop, "1");
            let mut next = blocked(server, &mut admin, pop, "2");
            // The server then finds the disconnect and the push in the same poll.
            server.process.signal(Signal::STOP);
            drop(gone);
            admin.send(&requests([push]));
            server.process.signal(Signal::CONT);
            assert_eq!(admin.read_raw(), b":1\r\n");
            assert!(next.read_raw().starts_with(b"*"));
            admin.wait_for_info("blocked_clients", "0");
        }
    });
}

#[test]
fn a_killed_client_is_not_served() {
    for_each_thread_count(|server, mut admin| {
        let _killed = blocked(server, &mut admin, "BLPOP q 0", "1");
        admin.send(&requests(["CLIENT KILL TYPE normal", "RPUSH q a", "LLEN q"]));
        assert_eq!([(); 3].map(|()| admin.read_raw()).concat(), b":1\r\n:1\r\n:1\r\n");
    });
}

#[test]
fn a_disconnect_behind_a_long_pipeline_is_noticed() {
    for_each_thread_count(|server, mut admin| {
        let mut client = blocked(server, &mut admin, "BLPOP q 0", "1");
        client.send(&request(&["SET", "k", &"x".repeat(20 << 20)]));
        drop(client);
        admin.wait_for_info("blocked_clients", "0");
        assert_eq!([admin.line("RPUSH q a"), admin.line("LLEN q")], [":1", ":1"]);
    });
}

#[test]
fn such_a_pipeline_runs_later_if_it_is_within_the_query_buffer_limit() {
    for_each_thread_count(|server, mut admin| {
        assert_eq!(admin.line("CONFIG SET client-query-buffer-limit 1mb"), "+OK");
        let mut client = blocked(server, &mut admin, "BLPOP q 0", "1");
        client.send(&request(&["APPEND", "k", &"x".repeat(500_000)]));
        assert_eq!(admin.line("RPUSH q a"), ":1");
        assert!([client.read_raw(), client.read_raw()].concat().ends_with(b"a\r\n:500000\r\n"));

        let mut client = blocked(server, &mut admin, "BLPOP q 0", "1");
        client.send(&vec![b'\n'; (1 << 20) + 1]);
        assert_eq!(client.rest(), "");
        assert_eq!(admin.info("client_query_buffer_limit_disconnections"), "1");
    });
}
