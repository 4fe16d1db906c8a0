//! SYNC: the snapshot, and the replication stream after it.

use crate::support::full_sync::sync;
use crate::support::replication::count;
use std::io::{BufRead, Read, Write};
use std::net::TcpStream;
use testkit::Server;

#[test]
fn sync_returns_a_length_prefixed_rdb_and_then_the_replication_stream() {
    let server = Server::start();
    let mut client = server.client();
    assert_eq!(client.line("SET before 1"), "+OK");
    let (mut reader, snapshot) = sync(server.port);
    assert!(snapshot.starts_with(b"REDIS0010"));
    assert!(snapshot.windows(6).any(|window| window == b"before"));
    assert_eq!(client.line("FLUSHALL"), "+OK");
    assert_eq!(client.line("FLUSHALL"), "+OK");
    assert_eq!(client.line("FLUSHDB"), "+OK");
    let mut stream = String::new();
    while !stream.contains("FLUSHDB") {
        reader.read_line(&mut stream).expect("a line");
    }
    assert_eq!(stream.matches("FLUSHALL").count(), 2, "{stream}");
    assert!(stream.starts_with("*2\r\n$6\r\nSELECT"), "{stream}");
    assert!(client.info("slave0").contains("state=online"));
    // A reply to anything that it sends now would end up in the replication stream.
    reader.get_mut().write_all(b"PING\r\n").expect("a request");
    let mut rest = Vec::new();
    let _ = reader.read_to_end(&mut rest);
    assert!(!rest.windows(4).any(|window| window == b"PONG"));
    client.wait_for_info("connected_slaves", "0");
    let printed = server.dir.log();
    assert!(printed.contains("Replica generated a reply to command 'ping', disconnecting it: "));
}

#[test]
fn the_replication_stream_follows_a_snapshot_without_keys() {
    let server = Server::start();
    let mut client = server.client();
    assert_eq!(client.line("SET before 1"), "+OK");
    let mut stream = TcpStream::connect(("127.0.0.1", server.port)).expect("a connection");
    stream.set_read_timeout(Some(testkit::TIMEOUT)).expect("a timeout");
    let mut seen = Vec::new();
    let mut read_until = |stream: &mut TcpStream, done: &dyn Fn(&str) -> bool| loop {
        let text = String::from_utf8_lossy(&seen).into_owned();
        if done(&text) {
            return text;
        }
        let mut part = [0; 4096];
        let got = testkit::retry_interrupted(|| stream.read(&mut part)).expect("more");
        assert!(got > 0, "{text}");
        seen.extend_from_slice(&part[..got]);
    };
    let said = b"REPLCONF capa eof rdb-filter-only functions\r\n";
    stream.write_all(said).expect("a request");
    read_until(&mut stream, &|text| text.ends_with("+OK\r\n"));
    stream.write_all(b"PSYNC ? -1\r\n").expect("a request");
    read_until(&mut stream, &|text| {
        let mark = text.split_once("$EOF:").and_then(|(_, rest)| rest.get(..40));
        mark.is_some_and(|mark| text.matches(mark).count() == 2)
    });
    assert_eq!(client.line("SET after 1"), "+OK");
    stream.write_all(b"REPLCONF ACK 0\r\n").expect("a request");
    let text = read_until(&mut stream, &|text| text.ends_with("after\r\n$1\r\n1\r\n"));
    assert!(!text.contains("before") && text.contains("REDIS0010"), "{text}");
    assert!(text.contains("*2\r\n$6\r\nSELECT"), "{text}");
    assert_eq!(count(&server, "sync_full"), 1);
}
