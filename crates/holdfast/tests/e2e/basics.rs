//! Every way of framing a request.

use testkit::Server;
use testkit::client::{request, requests};
use wire::value::Value;

#[test]
fn names_and_values_may_be_empty_or_binary() {
    let server = Server::start();
    let mut client = server.client();
    assert_eq!(client.lines(&["PING hello", "ECHO hello"]), ["hello"; 2]);
    assert_eq!(client.call(&[&b"SET"[..], b"", b"\0\r\n\xff"]), "+OK");
    assert_eq!(client.ask(&["GET", ""]), Value::Bulk(b"\0\r\n\xff".to_vec()));
    assert_eq!(client.call(&["SET", "none", ""]), "+OK");
    assert_eq!(client.ask(&["GET", "none"]), Value::Bulk(Vec::new()));
}

#[test]
fn requests_split_at_any_byte_are_parsed_identically() {
    let server = Server::start();
    let bytes = requests(["SET a 1", "INCR a", "GET a", "DEL a"]);
    let mut client = server.client();
    for cut in 1..bytes.len() {
        client.send(&bytes[..cut]);
        // A reply from another connection shows that the first piece has been read by then.
        assert_eq!(server.client().line("PING"), "+PONG");
        client.send(&bytes[cut..]);
        assert_eq!(client.replies(4), ["+OK", ":2", "2", ":1"], "cut at {cut}");
    }
}

#[test]
fn inline_requests_are_lines() {
    let server = Server::start();
    let mut client = server.client();
    client.send(
        b"\r\n\n  \r\nPING\r\nset  'a b'\t\"\\x41\\n\\\"\"\nGET 'a b'\r\n*0\r\n*-1\r\nDBSIZE\n",
    );
    assert_eq!(client.replies(4), ["+PONG", "+OK", "A\n\"", ":1"]);
    client.send(&[&b"ECHO x\r\n"[..], &request(&["PING"]), b"ECHO y\r\n"].concat());
    assert_eq!(client.replies(3), ["x", "+PONG", "y"]);
}
