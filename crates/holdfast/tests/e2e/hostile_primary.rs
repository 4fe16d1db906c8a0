//! A primary that violates the protocol: the replica reconnects and keeps its data.

use crate::mock::{self, ID};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use testkit::client::request;
use testkit::{Server, TIMEOUT, wait_until};

/// What the mock primary sends after PSYNC, or instead of all replies.
struct Manner {
    name: &'static str,
    instead: Option<Vec<u8>>,
    answer: Vec<u8>,
}

/// A complete snapshot with one key, as Holdfast writes it.
fn snapshot() -> Vec<u8> {
    let server = Server::start();
    let mut client = server.client();
    assert_eq!(client.line("SET from hostile"), "+OK");
    assert_eq!(client.line("SAVE"), "+OK");
    std::fs::read(server.dir.file("dump.rdb")).expect("a file")
}

/// An empty snapshot whose replication stream is in a database that does not exist.
const ELSEWHERE: &[u8] = b"REDIS0010\xfa\x0erepl-stream-db\x0599999\xff\0\0\0\0\0\0\0\0";
/// A snapshot without a checksum, whose only value is not the listpack that it claims to be.
const BAD_VALUE: &[u8] = b"REDIS0010\x10\x03key\x02no\xff\0\0\0\0\0\0\0\0";

fn manners(rdb: &[u8]) -> Vec<Manner> {
    let rdb = rdb.to_vec();
    let full = format!("+FULLRESYNC {ID} 0\r\n").into_bytes();
    let counted =
        |len: usize, rdb: &[u8]| [&full[..], format!("${len}\r\n").as_bytes(), rdb].concat();
    let mut flipped = rdb.clone();
    let middle = rdb.len() - 12;
    flipped[middle] ^= 1;
    let mark = [&full[..], b"$EOF:", &[b'm'; 40], b"\r\n", &rdb[..], &[b'n'; 40]].concat();
    let stream = [counted(rdb.len(), &rdb), b"*1\r\n$x\r\n".to_vec()].concat();
    let write = request(&["SET", "out", "of bounds"]);
    let elsewhere = [mock::full_resync(ELSEWHERE), write].concat();
    let ours = format!("+FULLRESYNC {ID} 18446744073709551615 holdfast 0 checked\r\n").into_bytes();
    let instead =
        |name, bytes: &[u8]| Manner { name, instead: Some(bytes.to_vec()), answer: vec![] };
    let answer = |name, answer| Manner { name, instead: None, answer };
    vec![
        instead("garbage", &[0xff, 0, 13, 10, 7, 10, 10, 0, 1, 2]),
        instead("http", b"HTTP/1.1 400 Bad Request\r\n\r\n"),
        instead("an endless line", &[b'+'; 100_000]),
        instead("an error", b"-ERR no\r\n"),
        instead("nothing", b""),
        answer("an endless answer", vec![b'x'; 100_000]),
        answer("no history", b"+FULLRESYNC short 0\r\n".to_vec()),
        answer("no position", format!("+FULLRESYNC {ID} -5\r\n").into_bytes()),
        answer("no header", [&full[..], b"+OK\r\n"].concat()),
        answer("a header without a number", [&full[..], b"$abc\r\n"].concat()),
        answer("a short mark", [&full[..], b"$EOF:abc\r\n"].concat()),
        answer("an endless header", [&full[..], &[b'$'; 10_000]].concat()),
        answer("a truncated snapshot", counted(rdb.len(), &rdb[..rdb.len() / 2])),
        answer("a snapshot cut short by its length", counted(rdb.len() / 2, &rdb)),
        answer("a wrong checksum", counted(flipped.len(), &flipped)),
        answer("an invalid value", mock::full_resync(BAD_VALUE)),
        answer("another mark", mark),
        answer("no snapshot", counted(10, b"0123456789")),
        answer("a database that there is not", elsewhere),
        answer("a position beyond all", ours),
        answer("an endless position", [&full[..full.len() - 3], &[b'9'; 900]].concat()),
        answer("a stream that is none", stream),
        answer("an unknown answer", b"+WHATEVER\r\n".to_vec()),
        answer(
            "a partial sync of nothing",
            b"+CONTINUE\r\n*1\r\n$99999999999999999999\r\n".to_vec(),
        ),
    ]
}

/// Serves and counts connections one at a time, each until the replica disconnects or everything in
/// `manner` is sent.
fn serve(manner: Manner, served: Arc<AtomicUsize>) -> u16 {
    mock::serve(move |mut stream| {
        served.fetch_add(1, Relaxed);
        match &manner.instead {
            Some(bytes) => stream.write_all(bytes),
            None => mock::handshake(&stream, &manner.answer),
        }
    })
}

#[test]
fn a_misbehaving_primary_causes_no_data_loss_or_crash() {
    let rdb = snapshot();
    // Both wait most of the time.
    thread::scope(|scope| {
        for load in ["disabled", "swapdb"] {
            let rdb = &rdb;
            scope.spawn(move || survives(rdb, load));
        }
    });
}

fn survives(rdb: &[u8], load: &str) {
    let load = ["--repl-diskless-load", load];
    let arguments = ["--save", "", "--repl-timeout", "60"];
    let replica = Server::with(&[&arguments[..], &load].concat());
    let mut client = replica.client();
    for manner in manners(rdb) {
        let name = manner.name;
        client.repeat_until("REPLICAOF NO ONE", "+OK");
        assert_eq!(client.line("FLUSHALL"), "+OK");
        assert_eq!(client.call(&["SET", "own", name]), "+OK");
        let takes = name == "a stream that is none";
        let served = Arc::new(AtomicUsize::new(0));
        let port = serve(manner, Arc::clone(&served));
        assert_eq!(client.line(&format!("REPLICAOF 127.0.0.1 {port}")), "+OK");
        wait_until(name, || served.load(Relaxed) >= 2);
        // Partially read data is discarded.
        client.wait_for_info("loading", "0");
        assert_eq!(client.line("PING"), "+PONG", "{name}");
        if takes {
            assert_eq!(client.line("GET from"), "hostile", "{name}");
        } else {
            assert_eq!(client.line("GET own"), name);
            assert_eq!(client.line("DBSIZE"), ":1", "{name}");
        }
    }
    client.repeat_until("REPLICAOF NO ONE", "+OK");
    // The change of role is saved in the background, through a temporary file.
    let port = replica.port;
    let expected =
        ["dump.rdb".into(), format!("replicas-{port}.conf"), format!("events-{port}.log")];
    wait_until("no temporary file is left", || {
        replica.dir.file_names().iter().all(|name| expected.contains(name))
    });
}

#[test]
fn an_empty_replica_reports_an_invalid_value_that_it_finds_while_loading() {
    let port = mock::primary(BAD_VALUE, b"").to_string();
    let replica = Server::with(&["--replicaof", "127.0.0.1", &port]);
    let mut client = replica.client();
    client.wait_for_text("INFO replication", "master_sync_error");
    assert!(replica.dir.log().contains("Failed trying to load the MASTER synchronization DB"));
    assert_eq!(client.info("master_link_status"), "down");
}

/// Counts the `REPLCONF ACK`s that a replica sends between a full sync, followed by `stream`, and
/// its `repl-timeout` of three seconds. At the usual one per second, there are at most six.
fn count_acks(stream: &[u8]) -> usize {
    let rdb = snapshot();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = listener.local_addr().expect("its address").port();
    let replica = Server::with(&["--save", "", "--repl-timeout", "3"]);
    assert_eq!(replica.client().line(&format!("REPLICAOF 127.0.0.1 {port}")), "+OK");
    let (link, _) = listener.accept().expect("the replica connects");
    link.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    let answer = [&mock::full_resync(&rdb), stream].concat();
    mock::handshake(&link, &answer).expect("the replica sends PSYNC");
    BufReader::new(link).lines().map_while(Result::ok).filter(|line| line == "ACK").count()
}

/// Redis ignores the ACK that starts its replication stream until the process that wrote the
/// snapshot has exited. If the replica waited a second to repeat it, writes would go unreplicated.
#[test]
fn a_replica_repeats_its_ack_until_the_replication_stream_starts() {
    let (silent, started) = (count_acks(b""), count_acks(&request(&["PING"])));
    assert!(silent > 6 && (1..=6).contains(&started), "{silent} and {started} ACKs");
}
