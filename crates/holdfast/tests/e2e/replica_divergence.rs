//! A replica that fails to apply part of the replication stream. A mock primary records what the
//! replica sends.

use crate::mock;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use testkit::client::requests;
use testkit::{Server, TIMEOUT};

/// A snapshot with one key, and without a checksum.
const SNAPSHOT: &[u8] = b"REDIS0010\0\x01s\x01v\xff\0\0\0\0\0\0\0\0";

/// Reports what the replica sends on one connection: PSYNC's arguments, then each acknowledged
/// offset.
fn listen(stream: TcpStream, heard: &Sender<String>) -> std::io::Result<()> {
    let mut reader = BufReader::new(&stream);
    let (mut line, mut words) = (String::new(), Vec::new());
    while reader.read_line(&mut line)? > 0 {
        let word = std::mem::take(&mut line).trim_end().to_string();
        if word.starts_with(['*', '$']) {
            continue;
        }
        words.push(word.to_lowercase());
        let last: Vec<&str> = words.iter().rev().take(3).rev().map(String::as_str).collect();
        match last[..] {
            [.., "ping"] => (&stream).write_all(b"+PONG\r\n")?,
            [_, "psync", id] if id.len() == 40 || id == "?" => {}
            ["psync", id, position] => {
                let _ = heard.send(format!("psync {id} {position}"));
                (&stream).write_all(&mock::full_resync(SNAPSHOT))?;
            }
            ["replconf", "ack", position] => {
                let _ = heard.send(format!("ack {position}"));
            }
            // The option names and values of its handshake.
            ["replconf", "capa" | "group" | "listening-port" | "version", _] => {
                (&stream).write_all(b"+OK\r\n")?;
            }
            _ => {}
        }
    }
    Ok(())
}

/// Consumes received lines up to `wanted`.
fn await_line(heard: &Receiver<String>, wanted: &str) -> Vec<String> {
    let mut all = Vec::new();
    // The replica acknowledges its offset at least once a second.
    while all.len() < 30 {
        all.push(heard.recv_timeout(TIMEOUT).expect("the replica goes on"));
        if all.last().is_some_and(|line| line == wanted) {
            return all;
        }
    }
    panic!("no {wanted:?} in {all:?}");
}

#[test]
fn a_replica_never_acks_an_offset_that_it_failed_to_apply() {
    let (streams, incoming) = channel();
    let (heard, hears) = channel();
    let port = mock::serve(move |stream| {
        let (other, heard) = (stream.try_clone()?, heard.clone());
        let _ = streams.send(stream);
        thread::spawn(move || listen(other, &heard));
        Ok(())
    });
    let replica = Server::start();
    let mut client = replica.client();
    assert_eq!(client.line(&format!("REPLICAOF 127.0.0.1 {port}")), "+OK");
    let mut primary: TcpStream = incoming.recv_timeout(TIMEOUT).expect("it comes");
    await_line(&hears, "ack 0");
    let query = |primary: &mut TcpStream, lines: &[&str]| {
        let bytes = requests(lines.iter().copied());
        primary.write_all(&bytes).expect("it listens");
        bytes.len()
    };
    // The replica can apply all of these commands.
    let sure = query(
        &mut primary,
        &[
            "SELECT 0",
            "SET a 1",
            "FUNCTION LOAD #!lua",
            "FUNCTION FLUSH",
            "CLUSTER SYNCSLOTS FINISH STATE success NAME x",
            "CLUSTER SETSLOT 7 STABLE",
        ],
    );
    await_line(&hears, &format!("ack {sure}"));
    query(&mut primary, &["MULTI", "SET a 2", "NOSUCH a", "EXEC"]);
    // The replica acknowledges nothing more, and requests a full resync by itself.
    let said = await_line(&hears, "psync ? -1");
    assert!(said.iter().all(|line| *line == format!("ack {sure}") || line.starts_with("psync")));
    let again = await_line(&hears, "ack 0");
    assert!(again.len() <= 2, "{again:?}");
    assert_eq!([client.line("KEYS *"), client.info("master_link_status")], ["[s]", "up"]);
    replica.dir.wait_for_log("cannot apply the command 'NOSUCH'");
}
