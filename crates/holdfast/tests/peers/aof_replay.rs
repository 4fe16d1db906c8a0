//! Loading an AOF or a replication stream that another version, or another configuration, wrote.

use crate::replication::PAIRS;
use crate::support::aof_replay::{AOF, restart, with_single_file};
use crate::support::replication::{replicate_from, start, start_in};
use rustix::process::Signal;
use std::fs;
use testkit::Program;
use testkit::client::requests;

#[test]
fn renamed_commands_reach_replicas_and_the_aof() {
    let renamed = [&AOF[..], &["--rename-command", "FLUSHDB", "wipedb"]].concat();
    for (first, second) in PAIRS {
        let (primary, replica) = (start(first, &renamed), start(second, &renamed));
        replicate_from(&replica, primary.port);
        let mut client = primary.client();
        for line in ["SET old 1", "wipedb", "SET new 1"] {
            assert_eq!(client.line(line), "+OK");
        }
        assert_eq!(client.line("WAIT 1 0"), ":1");
        assert_eq!(replica.client().line("KEYS *"), "[new]", "{first:?} to {second:?}");
        let mut server = start_in(primary.stop(Signal::TERM).1, second, &renamed);
        assert_eq!(server.client().line("KEYS *"), "[new]", "{first:?} to {second:?}");
        if (first, second) == (Program::Holdfast, Program::Holdfast) {
            server = restart(server, &AOF);
            assert_eq!(server.client().line("KEYS *"), "[new]", "without the directive");
        }
    }
    // Earlier releases wrote the usual name.
    let dir = with_single_file(&requests(["SET old 1", "FLUSHDB", "SET new 1"]));
    assert_eq!(start_in(dir, Program::Holdfast, &renamed).client().line("KEYS *"), "[new]");
}

#[test]
fn config_set_dir_moves_the_next_dump() {
    for program in [Program::Redis, Program::Holdfast] {
        let server = start(program, &["--enable-protected-configs", "yes"]);
        let (mut client, other) = (server.client(), server.dir.path("other"));
        let path = other.to_str().expect("text");
        let missing = client.call(&["CONFIG", "SET", "dir", path]);
        assert!(missing.contains("argument 'dir') - No such file or directory"), "{missing}");
        fs::create_dir(&other).expect("a directory");
        assert_eq!(client.call(&["CONFIG", "SET", "dir", path]), "+OK");
        assert_eq!(client.line("CONFIG GET dir"), format!("[dir {path}]"));
        assert_eq!(client.line("SAVE"), "+OK");
        assert!(other.join("dump.rdb").exists() && !server.dir.file("dump.rdb").exists());
    }
}
