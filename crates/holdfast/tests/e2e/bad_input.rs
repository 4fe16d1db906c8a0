//! Protocol errors and random bytes from clients.

use machine::Rng;
use testkit::Server;
use testkit::client::{Client, requests, show};

#[test]
fn an_argument_beyond_the_limit_is_refused_at_its_header() {
    let server = Server::with(&["--save", "", "--proto-max-bulk-len", "1mb"]);
    let mut client = server.client();
    let value = "x".repeat(1 << 20);
    assert_eq!(client.call(&["SET", "k", &value]), "+OK");
    client.send(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1048577\r\n");
    assert_eq!(client.rest(), r"-ERR Protocol error: invalid bulk length\r\n");
    assert_eq!(server.client().call(&["GET", "k"]), value);
}

#[test]
fn garbage_closes_at_most_the_connection_that_sent_it() {
    let server = Server::start();
    let mut witness = server.client();
    assert_eq!(witness.line("SET unharmed yes"), "+OK");
    for seed in 1..=300u64 {
        let mut client = server.client();
        // The server may close in the middle.
        let _ = std::io::Write::write_all(&mut client.stream, &garbage(seed));
        client.finish();
        client.rest();
        assert_eq!(witness.line("GET unharmed"), "yes", "seed {seed}");
    }
}

/// Random bytes; from half of the seeds, pieces of requests in random order.
fn garbage(seed: u64) -> Vec<u8> {
    const PIECES: &[&[u8]] = &[
        b"*",
        b"$",
        b"\r\n",
        b"1",
        b"3",
        b"-1",
        b"*1\r\n",
        b"$4\r\nPING\r\n",
        b"*3\r\n$3\r\nSET\r\n",
        b"$40000\r\n",
        b"\"",
        b"'",
        b" ",
        b"\n",
        b"\0",
        b"\xff",
        b"GET a",
        b"$0\r\n\r\n",
        b"99999999",
    ];
    let mut rng = Rng::new(seed);
    let mut next = || rng.next_u64();
    let pieces = 20 + next() as usize % 2000;
    if seed.is_multiple_of(2) {
        return (0..pieces).map(|_| next() as u8).collect();
    }
    (0..pieces).flat_map(|_| PIECES[next() as usize % PIECES.len()]).copied().collect()
}

#[test]
fn a_request_that_is_never_finished_changes_nothing() {
    let server = Server::start();
    let bytes = requests(["SET half 1"]);
    let clients: Vec<Client> = (1..bytes.len())
        .map(|cut| {
            let mut client = server.client();
            client.send(&bytes[..cut]);
            client
        })
        .collect();
    let mut witness = server.client();
    assert_eq!(witness.line("EXISTS half"), ":0");
    for mut client in clients {
        client.finish();
        assert_eq!(client.rest(), "");
    }
    assert_eq!(witness.line("EXISTS half"), ":0");
    assert_eq!(show(&witness.ask(&["PING"])), "+PONG");
}
