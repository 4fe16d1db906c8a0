//! The replication stream of a primary newer than Redis 7.0, sent by a mock primary.

use crate::mock;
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
