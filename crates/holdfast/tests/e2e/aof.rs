//! The AOF of real processes: kills, rewrites, write errors and older formats.

use crate::support::aof::{LOG, check, part, rewrite, start, wait_for_rewrites, write};
use crate::support::replication::{count, linked};
use rustix::process::Signal;
use std::fs;
use testkit::client::requests;
use testkit::{Outcome, Program, Server, ServerOptions, TestDir, holdfast_command, wait_until};

#[test]
fn nothing_acknowledged_is_missing_after_a_kill() {
    for fsync in ["everysec", "always", "no"] {
        let more = ["--appendfsync", fsync];
        let (mut dir, mut rounds) = (TestDir::new(), 0);
        for life in 0..6 {
            let server = start(dir, &more);
            let mut client = server.client();
            if rounds > 0 {
                check(&mut client, rounds);
            }
            for _ in 0..5 {
                rounds += 1;
                write(&mut client, rounds);
            }
            match life % 3 {
                // In the middle of a rewrite, or before it has begun.
                1 => drop(client.line("BGREWRITEAOF")),
                2 => rewrite(&mut client),
                _ => {}
            }
            rounds += 1;
            write(&mut client, rounds);
            dir = server.stop(Signal::KILL).1;
        }
    }
}

#[test]
fn temporary_files_of_a_killed_server_are_removed_at_startup() {
    for (command, directory) in [("BGREWRITEAOF", "appendonlydir"), ("BGSAVE", "")] {
        let server = start(TestDir::new(), &["--rdb-key-save-delay", "10000000"]);
        let mut client = server.client();
        write(&mut client, 1);
        client.line(command);
        let is_begun = |dir: &TestDir| {
            let mut files = fs::read_dir(dir.file(directory)).expect("a directory").flatten();
            files.any(|file| {
                let name = file.file_name().into_string().expect("text");
                name.starts_with("temp-") || name.contains("base.rdb.")
            })
        };
        wait_until("it is being written", || is_begun(&server.dir));
        let dir = server.stop(Signal::KILL).1;
        assert!(is_begun(&dir), "{command}");
        let server = start(dir, &[]);
        check(&mut server.client(), 1);
        assert!(!is_begun(&server.dir), "{command}");
    }
}

#[test]
fn a_dump_becomes_the_base() {
    let server = Server::start();
    write(&mut server.client(), 1);
    assert_eq!(server.client().line("SAVE"), "+OK");
    let server = start(server.into_dir(), &[]);
    check(&mut server.client(), 1);
    write(&mut server.client(), 2);
    let dir = server.stop(Signal::KILL).1;
    // The dump is no longer read.
    fs::remove_file(dir.file("dump.rdb")).expect("it is there");
    check(&mut start(dir, &[]).client(), 2);
}

#[test]
fn a_truncated_tail_is_dropped_and_corruption_is_reported() {
    let server = start(TestDir::new(), &[]);
    (1..=3).for_each(|round| write(&mut server.client(), round));
    let dir = server.stop(Signal::KILL).1;
    let increment = part(&dir, "1.incr.aof");
    let whole = fs::read(&increment).expect("an increment");
    fs::write(&increment, [&whole[..], b"*3\r\n$3\r\nSET\r\n$1\r\nz"].concat())
        .expect("it is torn");
    let strict = |dir: &TestDir| {
        let mut command = holdfast_command(&["server", "--port", "0", "--unixsocket", "socket"]);
        command.args(LOG).args(["--aof-load-truncated", "no", "--dir"]).arg(dir.data());
        Outcome::of(&mut command).assert_code(1).text()
    };
    let said = strict(&dir);
    let place = format!("offset {}", whole.len());
    assert!(said.contains(&place) && said.contains("check-aof --fix"), "{said}");
    let server = start(dir, &[]);
    check(&mut server.client(), 3);
    let dir = server.stop(Signal::KILL).1;
    assert_eq!(fs::read(&increment).expect("an increment"), whole);
    let mut damaged = whole.clone();
    let middle = whole.len() / 2;
    damaged[middle..middle + 20].fill(b'!');
    fs::write(&increment, &damaged).expect("it is damaged");
    let said = strict(&dir);
    assert!(said.contains("appendonly.aof.1.incr.aof") && said.contains("offset"), "{said}");
    assert_eq!(fs::read(&increment).expect("an increment"), damaged, "nothing was changed");
}

#[test]
fn appendonly_can_be_toggled_at_runtime() {
    let server = Server::with(&["--save", ""]);
    let mut client = server.client();
    write(&mut client, 1);
    assert_eq!(client.line("CONFIG SET appendonly yes"), "+OK");
    write(&mut client, 2);
    wait_for_rewrites(&mut client);
    write(&mut client, 3);
    let server = start(server.stop(Signal::KILL).1, &[]);
    let mut client = server.client();
    check(&mut client, 3);
    assert_eq!(client.line("CONFIG SET appendonly no"), "+OK");
    assert_eq!(client.info("aof_enabled"), "0");
    write(&mut client, 4);
    let server = start(server.stop(Signal::KILL).1, &[]);
    check(&mut server.client(), 3);
    let dir = server.stop(Signal::TERM).1;
    // Files from earlier runs are replaced by those of the new data, and none is left over.
    let server = Server::of(Program::Holdfast, dir, &["--save", ""]);
    write(&mut server.client(), 1);
    assert_eq!(server.client().line("CONFIG SET appendonly yes"), "+OK");
    wait_until("it has a base", || {
        let fields = ["aof_rewrites", "aof_rewrite_in_progress", "aof_rewrite_scheduled"];
        server.client().infos(fields) == ["1", "0", "0"]
    });
    let dir = server.stop(Signal::KILL).1;
    let files = fs::read_dir(dir.file("appendonlydir")).expect("a directory").count();
    assert_eq!(files, 3, "a base, an increment and the manifest");
    check(&mut start(dir, &[]).client(), 1);
}

#[test]
fn an_aof_write_error_rejects_writes_until_a_rewrite() {
    let server = ServerOptions::new(Program::Holdfast).ulimit("-f 64").args(&LOG).start();
    let mut client = server.client();
    let value = "v".repeat(3000);
    let refused = (0..100).find_map(|_| {
        // A client whose write has an unknown outcome is disconnected.
        let mut client = server.client();
        client.send(&requests([format!("SET key {value}").as_str()]));
        let reply = client.rest_or_reply();
        (reply != "+OK").then_some(reply)
    });
    let refused = refused.expect("32 KiB are soon full");
    assert!(refused.is_empty() || refused.starts_with("-MISCONF Errors writing to the AOF file: "));
    assert_eq!(client.line("GET key"), value);
    client.repeat_until("SET key 1", "+OK");
    assert_eq!(client.info("aof_last_write_status"), "ok");
    let server = start(server.stop(Signal::KILL).1, &[]);
    assert_eq!(server.client().line("GET key"), "1");
}

#[test]
fn a_replica_and_a_primary_resume_replication_from_their_aofs() {
    let quick = ["--repl-diskless-sync-delay", "0", "--repl-ping-replica-period", "1"];
    let primary = start(TestDir::new(), &quick);
    write(&mut primary.client(), 1);
    let port = primary.port.to_string();
    let follow = ["--replicaof", &format!("127.0.0.1 {port}")];
    let replica = start(TestDir::new(), &follow);
    let catch_up = |replica: &Server| {
        linked(replica);
        let end = count(&primary, "master_repl_offset");
        wait_until("it has everything", || count(replica, "master_repl_offset") >= end);
    };
    catch_up(&replica);
    wait_for_rewrites(&mut replica.client());
    let mut writer = primary.client();
    write(&mut writer, 2);
    // A replica applies a write before its AOF has it.
    assert!(writer.line("WAITAOF 0 1 0").ends_with(":1]"));
    let full = primary.client().info("sync_full");
    let replica = start(replica.stop(Signal::KILL).1, &follow);
    check(&mut replica.client(), 2);
    write(&mut primary.client(), 3);
    catch_up(&replica);
    check(&mut replica.client(), 3);
    assert_eq!(primary.client().info("sync_full"), full, "it went on from its file");
}

/// As written by `9100cfa`, with two replicas attached at different times.
const FIRST: &str = "#HISTORY:4a1c7e0ff3d2b8c65e90a1b2c3d4e5f60718293a 1450 0\r\n\
    *2\r\n$6\r\nSELECT\r\n$1\r\n2\r\n*3\r\n$3\r\nSET\r\n$1\r\na\r\n$3\r\none\r\n\
    #HISTORY:4a1c7e0ff3d2b8c65e90a1b2c3d4e5f60718293a 2000 2\r\n\
    *1\r\n$4\r\nping\r\n*3\r\n$3\r\nSET\r\n$1\r\nb\r\n$3\r\ntwo\r\n";

const EMPTY_RDB: &[u8] = b"REDIS0010\xff\0\0\0\0\0\0\0\0";

/// `#PREVIOUS` is as the commit "Do not take an AOF with a gap for a complete copy" writes it.
#[test]
fn an_aof_with_a_gap_loads_without_its_replication_offset() {
    let trailer = b"#HISTORY:4a1c7e0ff3d2b8c65e90a1b2c3d4e5f60718293a 1450 0\r\n";
    let ping = "*1\r\n$4\r\nping\r\n";
    // The base file, the first incremental file, and whether data is missing.
    let cases: [(&str, &[u8], &str, bool); 6] = [
        ("rdb", EMPTY_RDB, ping, false),
        ("rdb", b"", ping, true),
        ("rdb", EMPTY_RDB, "", true),
        ("aof", trailer, ping, false),
        ("aof", ping.as_bytes(), ping, true),
        ("aof", b"", ping, true),
    ];
    for (format, base, first, has_gap) in cases {
        let dir = TestDir::new();
        fs::create_dir(dir.file("appendonlydir")).expect("a directory");
        let manifest = format!(
            "file appendonly.aof.1.base.{format} seq 1 type b\n\
             file appendonly.aof.1.incr.aof seq 1 type i\n\
             file appendonly.aof.2.incr.aof seq 2 type i\n"
        );
        fs::write(part(&dir, "manifest"), manifest).expect("a manifest");
        fs::write(part(&dir, &format!("1.base.{format}")), base).expect("a base");
        fs::write(part(&dir, "1.incr.aof"), first).expect("an increment");
        fs::write(part(&dir, "2.incr.aof"), format!("#PREVIOUS:14\r\n{FIRST}")).expect("another");
        let server = start(dir, &[]);
        let mut client = server.client();
        client.line("SELECT 2");
        assert_eq!(client.line("GET b"), "two");
        assert_eq!(
            client.info("master_replid2").starts_with("4a1c"),
            !has_gap,
            "{base:?} {first:?}"
        );
        assert_eq!(server.dir.log().contains("The AOF lacks data"), has_gap);
    }
}

/// Starts a primary with a replica, and returns both once the replica is in sync.
fn replicated(dir: TestDir, more: &[&str]) -> (Server, Server) {
    let primary = start(dir, &[&["--repl-diskless-sync-delay", "0"], more].concat());
    let replica = Server::with(&["--replicaof", &format!("127.0.0.1 {}", primary.port)]);
    linked(&replica);
    (primary, replica)
}

/// Starts a server after `file` has been cut before its last SET, and returns its log.
fn log_after_cut(dir: TestDir, file: &str) -> String {
    let text = fs::read_to_string(part(&dir, file)).expect("the file");
    let end = text.rfind("*3\r\n$3\r\nSET").expect("a SET");
    fs::write(part(&dir, file), &text[..end]).expect("it is written");
    start(dir, &[]).dir.log()
}

#[test]
fn a_truncated_base_file_of_commands_is_noticed_without_a_later_write() {
    let (primary, _replica) = replicated(TestDir::new(), &["--aof-use-rdb-preamble", "no"]);
    write(&mut primary.client(), 1);
    rewrite(&mut primary.client());
    let dir = primary.stop(Signal::KILL).1;
    fs::write(part(&dir, "2.incr.aof"), "").expect("it is written");
    assert!(log_after_cut(dir, "2.base.aof").contains("2.base.aof is truncated"));
}

#[test]
fn a_truncation_is_noticed_in_earlier_files_that_another_server_wrote() {
    for cut in ["1.base.aof", "1.incr.aof"] {
        let dir = TestDir::new();
        fs::create_dir(dir.file("appendonlydir")).expect("a directory");
        let manifest = "file appendonly.aof.1.base.aof seq 1 type b\n\
                        file appendonly.aof.1.incr.aof seq 1 type i\n\
                        file appendonly.aof.2.incr.aof seq 2 type i\n";
        fs::write(part(&dir, "manifest"), manifest).expect("a manifest");
        for file in ["1.base.aof", "1.incr.aof", "2.incr.aof"] {
            fs::write(part(&dir, file), requests(["SET a 1", "SET b 2"])).expect("a file");
        }
        let (primary, _replica) = replicated(dir, &[]);
        write(&mut primary.client(), 1);
        let intact = start(primary.stop(Signal::KILL).1, &[]);
        assert!(!intact.dir.log().contains("lacks data"));
        let log = log_after_cut(intact.stop(Signal::KILL).1, cut);
        assert!(log.contains("2.incr.aof is truncated"), "{log}");
    }
}

#[test]
fn checksums_hold_across_restarts_and_an_aof_that_was_edited_still_loads() {
    let mut dir = TestDir::new();
    for (round, stop) in (1..).zip([Signal::KILL, Signal::TERM, Signal::KILL, Signal::TERM]) {
        let (primary, _replica) = replicated(dir, &["--aof-timestamp-enabled", "yes"]);
        write(&mut primary.client(), round);
        primary.client().line("PUBLISH channel message");
        primary.client().line("WAITAOF 1 0 0");
        dir = primary.stop(stop).1;
    }
    let (primary, _replica) = replicated(dir, &[]);
    assert_eq!(primary.client().line("FLUSHALL"), "+OK");
    let dir = primary.stop(Signal::TERM).1;
    assert!(!dir.log().contains("lacks data"), "{}", dir.log());

    let text = fs::read_to_string(part(&dir, "1.incr.aof")).expect("the file");
    let edited = text.replace("*1\r\n$8\r\nFLUSHALL\r\n", "");
    fs::write(part(&dir, "1.incr.aof"), edited).expect("it is written");
    let server = start(dir, &[]);
    check(&mut server.client(), 4);
    assert!(server.dir.log().contains("1.incr.aof has changed between offsets"));
}

#[test]
fn the_first_aof_format_loads_with_its_replication_offset() {
    let dir = TestDir::new();
    fs::create_dir(dir.file("appendonlydir")).expect("a directory");
    let manifest = "file appendonly.aof.7.base.rdb seq 7 type b\n\
                    file appendonly.aof.7.incr.aof seq 7 type i\n";
    fs::write(part(&dir, "7.base.rdb"), EMPTY_RDB).expect("a base");
    fs::write(part(&dir, "manifest"), manifest).expect("a manifest");
    fs::write(part(&dir, "7.incr.aof"), FIRST).expect("an increment");
    let server = start(dir, &[]);
    let mut client = server.client();
    let [old, end] = client.infos(["master_replid2", "master_repl_offset"]);
    let after = FIRST.len() - FIRST.rfind("*1").expect("a ping");
    assert_eq!(old, "4a1c7e0ff3d2b8c65e90a1b2c3d4e5f60718293a");
    assert_eq!(end, (2000 + after).to_string());
    client.line("SELECT 2");
    assert_eq!((client.line("GET a").as_str(), client.line("GET b").as_str()), ("one", "two"));
}

#[test]
fn a_valkey_base_file_is_loaded() {
    let server = Server::with(&["--rdbchecksum", "no"]);
    write(&mut server.client(), 1);
    assert_eq!(server.client().line("SAVE"), "+OK");
    let mut base = fs::read(server.into_dir().file("dump.rdb")).expect("a dump");
    // Valkey's files differ only in their magic string, unless they hold Valkey-specific data.
    base[..9].copy_from_slice(b"VALKEY080");
    let dir = TestDir::new();
    fs::create_dir(dir.file("appendonlydir")).expect("a directory");
    fs::write(part(&dir, "1.base.rdb"), base).expect("a base");
    let manifest = "file appendonly.aof.1.base.rdb seq 1 type b\n";
    fs::write(part(&dir, "manifest"), manifest).expect("a manifest");
    check(&mut start(dir, &[]).client(), 1);
}

#[test]
fn aof_files_without_a_manifest_are_loaded() {
    let server = start(TestDir::new(), &[]);
    write(&mut server.client(), 1);
    let dir = server.stop(Signal::KILL).1;
    let manifest = fs::read(part(&dir, "manifest")).expect("a manifest");
    fs::remove_file(part(&dir, "manifest")).expect("it was there");
    let server = start(dir, &[]);
    check(&mut server.client(), 1);
    assert_eq!(fs::read(part(&server.dir, "manifest")).expect("it is rebuilt"), manifest);
}

#[test]
fn a_base_file_is_written_while_appendonly_is_off() {
    let server = Server::with(&["--save", ""]);
    let mut client = server.client();
    for round in 1..=2 {
        write(&mut client, round);
        rewrite(&mut client);
    }
    assert_eq!(client.info("aof_enabled"), "0");
    write(&mut client, 3);
    let dir = server.stop(Signal::KILL).1;
    let files = fs::read_dir(dir.file("appendonlydir")).expect("a directory").count();
    assert_eq!(files, 2, "a base and the manifest");
    check(&mut start(dir, &[]).client(), 2);
}

#[test]
fn a_legacy_aof_does_not_overwrite_one_in_the_aof_directory() {
    let file = |value| requests([format!("SET key {value}").as_str()]);
    let dir = TestDir::new();
    fs::create_dir(dir.file("appendonlydir")).expect("a directory");
    fs::write(dir.file("appendonly.aof"), file("old")).expect("a file");
    let moved = dir.file("appendonlydir").join("appendonly.aof");
    fs::write(&moved, file("new")).expect("a file");
    fs::write(part(&dir, "manifest"), "file appendonly.aof seq 1 type b\n").expect("a manifest");
    let server = start(dir, &[]);
    assert_eq!(server.client().line("GET key"), "new");
    let dir = server.stop(Signal::KILL).1;
    assert_eq!(fs::read(dir.file("appendonly.aof")).expect("a file"), file("old"));
}
