//! The replication stream of a primary newer than Redis 7.0, sent by a mock primary.

use crate::mock;
use std::io::{self, Write};
use std::net::TcpStream;
use testkit::Server;
use testkit::client::{request, requests, show};

/// An empty snapshot in Valkey 9's version.
const SNAPSHOT: &[u8] = b"VALKEY080\xff\0\0\0\0\0\0\0\0";

#[test]
fn the_replication_stream_of_a_newer_primary_is_applied() {
    let mut said = requests([
        "SELECT 0",
        "SET a 1",
        "SET a 2 IFEQ 1",
        "SET b 1 PXAT 99999999999999",
        "SET b 2 KEEPTTL IFEQ 1",
        "MSETEX 2 m1 1 m2 2 PXAT 99999999999999",
        "MSETEX 2 m2 3 n1 3 KEEPTTL",
        "MSETEX 1 n2 4 NX",
        "PUBLISH channel a",
        "SPUBLISH channel a",
        "FUNCTION FLUSH",
        "SCRIPT FLUSH",
        "SET c 4",
        "MULTI",
        "SET c 5 IFEQ 4",
        "PUBLISH channel a",
        "EXEC",
    ]);
    // As Valkey 9.1 dumps the string "2".
    let payload = b"\0\xc0\x02P\0@\x88y-f\x86\x19?";
    let restore: [&[u8]; 5] = [b"RESTORE", b"r", b"0", payload, b"ABSTTL"];
    said.extend(request(&restore));
    said.extend(request(&["SET", "last", "1"]));
    let end = said.len().to_string();
    let port = mock::primary(SNAPSHOT, &said);
    let replica = Server::start();
    let mut client = replica.client();
    assert_eq!(client.line(&format!("REPLICAOF 127.0.0.1 {port}")), "+OK");
    client.repeat_until("GET last", "1");
    assert_eq!(client.info("slave_repl_offset"), end);
    let got = client.ask(&["MGET", "a", "b", "m1", "m2", "n1", "n2", "c", "r"]);
    assert_eq!(show(&got), "[2 2 1 3 3 4 5 2]");
    for (key, expires) in [("a", -1), ("b", 1), ("m1", 1), ("m2", 1), ("n1", -1), ("n2", -1)] {
        let at = client.integer(&format!("PEXPIRETIME {key}"));
        assert_eq!(at, if expires > 0 { 99_999_999_999_999 } else { -1 }, "{key}");
    }
    assert!(!replica.dir.log().contains("CRITICAL"), "{}", replica.dir.log());
}

#[test]
fn a_json_document_that_valkey_has_emptied_still_exists() {
    let stream = requests(["JSON.SET doc $ [1]", "JSON.DEL doc $[0]", "JSON.ARRAPPEND doc $ 2"]);
    let port = mock::primary(SNAPSHOT, &stream);
    let replica = Server::start();
    let mut client = replica.client();
    client.ok(&format!("REPLICAOF 127.0.0.1 {port}"));
    client.repeat_until("JSON.GET doc", "[2]");
}

/// An empty snapshot with auxiliary data of Redis's module type `ft_index0`.
fn snapshot_with_indexes() -> Vec<u8> {
    let characters = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let bits = |own: &u8| characters.iter().position(|known| known == own).expect("valid") as u64;
    let id = b"ft_index0".iter().fold(0, |id, own| id << 6 | bits(own)) << 10;
    [&b"REDIS0011\xf7\x81"[..], &id.to_be_bytes(), b"\x02\x01\0\xff", &[0; 8]].concat()
}

/// A primary with that snapshot. `answer` serves its second connection.
fn primary_with_indexes(answer: impl Fn(&TcpStream) -> io::Result<()> + Send + 'static) -> u16 {
    let stream = requests(["HSET book:1 year 5", "FT.CREATE books SCHEMA year NUMERIC"]);
    let (resync, mut link) = (mock::full_resync(&snapshot_with_indexes()), None);
    mock::serve(move |connection| {
        if link.is_none() {
            return mock::handshake(link.insert(connection), &resync);
        }
        let answered = answer(&connection);
        link.as_ref().expect("it has connected").write_all(&stream).and(answered)
    })
}

#[test]
fn a_replica_copies_the_indexes_that_its_primary_describes() {
    let describer = Server::start();
    describer.client().ok("FT.CREATE books SCHEMA year NUMERIC");
    describer.client().ok("FT.CREATE only-described PREFIX 1 book: SCHEMA year NUMERIC");
    let describer_port = describer.port;
    let port = primary_with_indexes(move |mut connection| {
        let mut upstream = TcpStream::connect(("127.0.0.1", describer_port))?;
        let (mut replies, mut client) = (upstream.try_clone()?, connection.try_clone()?);
        std::thread::spawn(move || io::copy(&mut replies, &mut client));
        io::copy(&mut connection, &mut upstream).map(drop)
    });
    let mut replica = Server::with(&["--appendonly", "yes"]);
    let second = Server::start();
    replica.client().ok(&format!("REPLICAOF 127.0.0.1 {port}"));
    second.client().ok(&format!("REPLICAOF 127.0.0.1 {}", replica.port));
    let query = "FT.SEARCH only-described @year:[5,5] NOCONTENT DIALECT 2";
    for server in [&replica, &second] {
        server.client().repeat_until(query, "[:1 book:1]");
    }
    assert!(!replica.dir.log().contains("CRITICAL"), "{}", replica.dir.log());
    replica.client().ok("REPLICAOF NO ONE");
    replica.client().wait_for_info("aof_rewrite_in_progress", "0");
    replica.process.kill();
    replica.restart();
    replica.client().repeat_until(query, "[:1 book:1]");
}

#[test]
fn a_replica_that_may_not_read_the_indexes_says_so_and_serves_its_own_replicas() {
    let port = primary_with_indexes(|mut connection| connection.write_all(b"-NOPERM no\r\n"));
    let (replica, second) = (Server::start(), Server::start());
    replica.client().ok(&format!("REPLICAOF 127.0.0.1 {port}"));
    second.client().ok(&format!("REPLICAOF 127.0.0.1 {}", replica.port));
    second.client().repeat_until("HGET book:1 year", "5");
    assert!(replica.dir.log().contains("'holdfast preflight' prints the FT.CREATE"));
}
