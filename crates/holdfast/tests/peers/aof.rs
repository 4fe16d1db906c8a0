//! AOF files exchanged with Redis.

use crate::support::aof::{LOG, check, part, rewrite, start, write};
use rustix::process::Signal;
use std::fs;
use testkit::client::Client;
use testkit::{Program, Server, TestDir};

#[test]
fn the_aof_directory_is_interchangeable_with_redis() {
    let programs = [Program::Holdfast, Program::Redis];
    let (mut dir, mut rounds) = (TestDir::new(), 0);
    for program in programs.into_iter().cycle().take(6) {
        let server = Server::of(program, dir, &LOG);
        let mut client = server.client();
        if rounds > 0 {
            check(&mut client, rounds);
        }
        for _ in 0..3 {
            rounds += 1;
            write(&mut client, rounds);
        }
        if rounds > 6 {
            rewrite(&mut client);
            rounds += 1;
            write(&mut client, rounds);
        }
        dir = server.stop(Signal::TERM).1;
    }
}

/// Values of every type, small and large.
fn fill(client: &mut Client) {
    let long = "l".repeat(70_000);
    let mut lines = vec![format!("SET long {long}"), format!("HSET few n 1 long {long}")];
    lines.push(format!("RPUSH mixed a 17 {long} b"));
    for n in 0..300 {
        let word = format!("{n:0>30}");
        lines.push(format!("RPUSH many {word} {n}"));
        lines.push(format!("SADD members {word}"));
        lines.push(format!("SADD numbers {}", n * n));
        lines.push(format!("HSET fields {word} {n}"));
        lines.push(format!("ZADD scores {}.25 {word} {} negative{n}", n * 3, -n));
        lines.push(format!("SET expires:{n} {word} PX {}", 100_000_000 + n));
    }
    client.lines(&lines);
}

#[test]
fn a_base_file_without_rdb_preamble_holds_the_same_data() {
    let debug = ["--enable-debug-command", "yes"];
    let server = start(TestDir::new(), &[&debug[..], &["--aof-use-rdb-preamble", "no"]].concat());
    let mut client = server.client();
    fill(&mut client);
    write(&mut client, 1);
    rewrite(&mut client);
    let digest = client.line("DEBUG DIGEST");
    assert_eq!(client.line("DEBUG LOADAOF"), "+OK");
    assert_eq!(client.line("DEBUG DIGEST"), digest);
    write(&mut client, 2);
    let digest = client.line("DEBUG DIGEST");
    let dir = server.stop(Signal::KILL).1;
    assert!(fs::read(part(&dir, "2.base.aof")).expect("a base").starts_with(b"*2\r\n$6\r\nSELECT"));
    let server = Server::of(Program::Redis, dir, &[&LOG[..], &debug].concat());
    assert_eq!(server.client().line("DEBUG DIGEST"), digest);
    let server = start(server.stop(Signal::TERM).1, &debug);
    assert_eq!(server.client().line("DEBUG DIGEST"), digest);
    // Nobody has counted them.
    assert!(!server.dir.log().contains("keys loaded"));
}
