//! RDB snapshots: saving, loading, shutdown and failures.

use crate::support::replication::Stop;
use crate::support::saving::{assert_stored, store};
use rustix::process::Signal;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::{fs, thread};
use testkit::client::{Client, request, requests};
use testkit::{Program, Server, TestDir, until, wait_until};

/// Sets `count` keys in one pipeline: `key:N` to `value:N` and some padding.
fn fill(client: &mut Client, count: usize, padding: usize) {
    let padding = "x".repeat(padding);
    for from in (0..count).step_by(10_000) {
        let set = |n| format!("SET key:{n} value:{n}{padding}");
        let lines: Vec<String> = (from..count.min(from + 10_000)).map(set).collect();
        client.lines(&lines).iter().for_each(|reply| assert_eq!(reply, "+OK"));
    }
}

#[test]
fn saved_data_survives_a_restart() {
    for compression in ["yes", "no"] {
        let arguments = ["--save", "", "--rdbcompression", compression];
        let server = Server::with(&arguments);
        store(&server);
        let mut client = server.client();
        assert_ne!(client.info("rdb_changes_since_last_save"), "0");
        assert_eq!(client.line("SAVE"), "+OK");
        assert_eq!(client.info("rdb_changes_since_last_save"), "0");
        assert_eq!(client.info("rdb_last_bgsave_status"), "ok");
        assert!(client.integer("LASTSAVE") > 1_500_000_000);
        assert_eq!(client.line("SET after 1"), "+OK");
        let server = Server::of(Program::Holdfast, server.into_dir(), &arguments);
        assert_stored(&server);
        assert_eq!(server.dir.file_names(), ["dump.rdb"]);
    }
}

#[test]
fn a_snapshot_under_writes_is_point_in_time() {
    const COUNT: usize = 200_000;
    let server = Server::start();
    let mut client = server.client();
    fill(&mut client, COUNT, 0);
    let (stop, rounds) = (AtomicBool::new(false), AtomicUsize::new(0));
    thread::scope(|scope| {
        let port = server.port;
        let (stop, rounds) = (&stop, &rounds);
        let _stop = Stop(stop);
        scope.spawn(move || write_on(&mut Client::connect(port), COUNT, stop, rounds));
        wait_until("the writer writes", || rounds.load(Relaxed) > 5);
        assert_eq!(client.line("BGSAVE"), "+Background saving started");
        let before = rounds.load(Relaxed);
        client.wait_for_info("rdb_bgsave_in_progress", "0");
        let during = rounds.load(Relaxed) - before;
        assert!(during > 0, "nothing was written while the save ran");
    });
    assert_eq!(client.info("rdb_last_bgsave_status"), "ok");
    let server = Server::of(Program::Holdfast, server.into_dir(), &["--save", ""]);
    assert_one_moment(&server, COUNT);
}

/// Changes, adds and deletes keys until told to stop; counts its rounds.
fn write_on(writer: &mut Client, count: usize, stop: &AtomicBool, rounds: &AtomicUsize) {
    while !stop.load(Relaxed) {
        let round = rounds.fetch_add(1, Relaxed);
        let change = |i| {
            let at = (round * 100 + i) * 7919 % count;
            [format!("SET key:{at} changed"), format!("SET added:{at} x"), format!("DEL key:{at}")]
        };
        writer.lines(&Vec::from_iter((0..100).flat_map(change)));
    }
}

/// The writer adds a key, then deletes its counterpart: at any moment exactly one key of each pair
/// exists, except for the current pair.
fn assert_one_moment(server: &Server, count: usize) {
    let mut client = server.client();
    let (mut kept, mut added, mut both) = (0, 0, 0);
    for from in (0..count).step_by(10_000) {
        let read = |n| [format!("GET key:{n}"), format!("EXISTS added:{n}")];
        let replies = client.lines(&Vec::from_iter((from..from + 10_000).flat_map(read)));
        for (n, pair) in (from..).zip(replies.chunks(2)) {
            let (old, new) = (pair[0].as_str(), pair[1] == ":1");
            match (old == format!("value:{n}"), new) {
                (true, false) => kept += 1,
                (false, true) if old == "(null)" => added += 1,
                _ => both += 1,
            }
        }
    }
    assert!(both <= 1, "{both} pairs are of two moments ({kept} before, {added} after)");
    assert!(kept > 0, "the writer had changed everything before the save began");
    assert!(added >= 400, "what was answered before the save began is not in it: {added}");
}

#[test]
fn a_second_save_is_refused_while_one_runs() {
    let server = Server::start();
    let mut client = server.client();
    fill(&mut client, 100_000, 100);
    let replies = client.lines(&["BGSAVE", "BGSAVE", "SAVE", "BGSAVE SCHEDULE"]);
    let busy = "-ERR Background save already in progress";
    let scheduled = "+Background saving scheduled";
    assert_eq!(replies, ["+Background saving started", busy, busy, scheduled]);
    client.wait_for_info("rdb_saves", "2");
}

#[test]
fn save_replies_in_order_and_does_not_block_other_clients() {
    let server = Server::start();
    let mut client = server.client();
    fill(&mut client, 100_000, 100);
    client.send(&requests(["INCR n", "SAVE", "INCR n", "PING", "INCR n"]));
    let mut other = server.client();
    assert_eq!(other.line("PING"), "+PONG");
    assert_eq!(client.replies(5), [":1", "+OK", ":2", "+PONG", ":3"]);
    let server = Server::of(Program::Holdfast, server.into_dir(), &["--save", ""]);
    assert_eq!(server.client().line("GET n"), "1");
}

#[test]
fn a_client_that_leaves_while_its_save_runs_leaves_no_reply_behind() {
    let server = Server::start();
    let mut witness = server.client();
    fill(&mut witness, 300_000, 100);
    wait_until("a client leaves before its save ends", || {
        let mut gone = server.client();
        gone.send(&requests(["SAVE"]));
        witness.wait_for_info("rdb_bgsave_in_progress", "1");
        drop(gone);
        witness.wait_for_info("connected_clients", "1");
        // One of these reuses the connection number of the client that disconnected.
        let mut others: Vec<Client> = (0..4).map(|_| server.client()).collect();
        for client in &mut others {
            assert_eq!(client.line("ECHO first"), "first");
        }
        let in_time = witness.info("rdb_bgsave_in_progress") == "1";
        witness.wait_for_info("rdb_bgsave_in_progress", "0");
        for client in &mut others {
            assert_eq!(client.line("ECHO second"), "second");
        }
        drop(others);
        witness.wait_for_info("connected_clients", "1");
        in_time
    });
}

#[test]
fn shutdown_saves_when_there_are_save_points() {
    let server = Server::with(&["--save", "3600 1"]);
    fill(&mut server.client(), 50_000, 10);
    let (status, dir) = server.stop(Signal::TERM);
    assert_eq!(status.code(), Some(0));
    let server = Server::of(Program::Holdfast, dir, &["--save", ""]);
    assert_eq!(server.client().line("DBSIZE"), ":50000");
    assert_eq!(server.client().line("SET more 1"), "+OK");
    let (status, dir) = server.stop(Signal::TERM);
    assert_eq!(status.code(), Some(0));
    let mut server = Server::of(Program::Holdfast, dir, &["--save", ""]);
    let mut client = server.client();
    assert_eq!(client.line("EXISTS more"), ":0");
    assert_eq!(client.line("SET more 1"), "+OK");
    client.send(&request(&["SHUTDOWN", "SAVE"]));
    assert_eq!(client.rest(), "");
    assert_eq!(server.process.wait().code(), Some(0));
    let server = Server::of(Program::Holdfast, server.into_dir(), &["--save", "3600 1"]);
    let mut client = server.client();
    assert_eq!(client.line("DEL more"), ":1");
    client.send(&request(&["SHUTDOWN", "NOSAVE"]));
    assert_eq!(client.rest(), "");
    let server = Server::of(Program::Holdfast, server.into_dir(), &["--save", ""]);
    assert_eq!(server.client().line("EXISTS more"), ":1");
}

#[test]
fn shutdown_saves_the_last_write_despite_a_running_save() {
    let server = Server::with(&["--save", "3600 1"]);
    let mut client = server.client();
    fill(&mut client, 200_000, 50);
    let replies = client.lines(&["BGSAVE", "SET key:1 last", "SET key:2 last"]);
    assert_eq!(replies, ["+Background saving started", "+OK", "+OK"]);
    let (status, dir) = server.stop(Signal::TERM);
    assert_eq!(status.code(), Some(0));
    assert_eq!(dir.file_names(), ["dump.rdb"]);
    let server = Server::of(Program::Holdfast, dir, &["--save", ""]);
    assert_eq!(server.client().line("GET key:2"), "last");
    assert_eq!(server.client().line("DBSIZE"), ":200000");
}

#[test]
fn shutdown_while_loading_keeps_the_rdb() {
    let server = Server::start();
    fill(&mut server.client(), 1_000_000, 0);
    assert_eq!(server.client().line("SAVE"), "+OK");
    let mut dir = server.into_dir();
    until("an end comes while the file is loaded", || {
        let before = fs::read(dir.file("dump.rdb")).expect("a file");
        let printed = dir.log().len();
        let directory = std::mem::replace(&mut dir, TestDir::new());
        let server = Server::listening(Program::Holdfast, directory, &["--save", "1 1"]);
        let (status, directory) = server.stop(Signal::TERM);
        dir = directory;
        assert_eq!(status.code(), Some(0));
        let in_time = !dir.log()[printed..].contains("DB loaded from disk");
        let same = fs::read(dir.file("dump.rdb")).expect("a file") == before;
        in_time.then(|| assert!(same, "the file was written before it was read"))
    });
}

#[test]
fn a_save_point_triggers_a_save() {
    let server = Server::with(&["--save", "1 10"]);
    let mut client = server.client();
    fill(&mut client, 9, 0);
    assert_eq!(client.info("rdb_changes_since_last_save"), "9");
    assert_eq!(client.line("SET tenth 1"), "+OK");
    client.wait_for_info("rdb_saves", "1");
    assert_eq!(client.info("rdb_changes_since_last_save"), "0");
    let server = Server::of(Program::Holdfast, server.into_dir(), &["--save", ""]);
    assert_eq!(server.client().line("DBSIZE"), ":10");
}

#[test]
fn flushed_keys_do_not_return_after_a_restart() {
    let cases =
        [("3600 1", "BGSAVE", ":0"), ("3600 1", "BGREWRITEAOF", ":0"), ("", "BGSAVE", ":1")];
    for ((points, busy, left), inside) in cases.into_iter().flat_map(|c| [(c, false), (c, true)]) {
        let server = Server::with(&["--save", points]);
        let mut client = server.client();
        client.line("SET key 1");
        assert_eq!(client.line("SAVE"), "+OK");
        // The next one would hold the key, too.
        assert_eq!(client.line("CONFIG SET rdb-key-save-delay 60000000"), "+OK");
        assert!(client.line(busy).ends_with("started"));
        let lines = if inside { &["MULTI", "FLUSHALL", "EXEC"][..] } else { &["FLUSHALL"] };
        client.lines(lines);
        let server = Server::of(Program::Holdfast, server.stop(Signal::KILL).1, &[]);
        assert_eq!(server.client().line("DBSIZE"), left);
    }
}

#[test]
fn a_kill_while_saving_leaves_the_old_file() {
    let server = Server::start();
    let mut client = server.client();
    assert_eq!(client.line("SET a old"), "+OK");
    assert_eq!(client.line("SAVE"), "+OK");
    let before = fs::read(server.dir.file("dump.rdb")).expect("a file");
    fill(&mut client, 300_000, 100);
    assert_eq!(client.line("BGSAVE"), "+Background saving started");
    until("the temporary file grows", || {
        let name = server.dir.file_names().into_iter().find(|name| name != "dump.rdb")?;
        let data = fs::metadata(server.dir.file(&name));
        data.is_ok_and(|data| data.len() > 100_000).then_some(())
    });
    let (status, dir) = server.stop(Signal::KILL);
    assert_eq!(status.code(), None);
    assert_eq!(fs::read(dir.file("dump.rdb")).expect("a file"), before);
    let server = Server::of(Program::Holdfast, dir, &["--save", ""]);
    assert_eq!(server.client().line("GET a"), "old");
    assert_eq!(server.client().line("DBSIZE"), ":1");
}

#[test]
fn commands_wait_until_a_large_file_is_loaded() {
    let server = Server::start();
    fill(&mut server.client(), 1_000_000, 50);
    assert_eq!(server.client().line("SAVE"), "+OK");
    let arguments = ["--save", ""];
    let server = Server::listening(Program::Holdfast, server.into_dir(), &arguments);
    let mut client = server.client();
    let loading = "-LOADING Redis is loading the dataset in memory";
    assert_eq!(client.line("GET key:1"), loading);
    assert_eq!(client.line("PING"), loading);
    assert_eq!(client.info("loading"), "1");
    client.wait_for_info("loading", "0");
    assert_eq!(client.line("DBSIZE"), ":1000000");
    assert_eq!(client.info("rdb_last_load_keys_loaded"), "1000000");
    assert!(client.line("GET key:999999").starts_with("value:999999xxx"));
}

#[test]
fn a_save_takes_the_time_that_rdb_key_save_delay_asks_for() {
    let server = Server::start();
    let mut client = server.client();
    fill(&mut client, 20, 0);
    assert_eq!(client.line("CONFIG SET rdb-key-save-delay 100000000"), "+OK");
    assert_eq!(client.line("BGSAVE"), "+Background saving started");
    wait_until("the first keys are taken", || client.info("current_save_keys_processed") != "0");
    // Twenty keys take half an hour, so the save is still running and incomplete.
    assert_eq!(client.info("rdb_bgsave_in_progress"), "1");
    assert_eq!(client.info("current_save_keys_total"), "20");
    assert_ne!(client.info("current_save_keys_processed"), "20");
    let overwritten = (0..20).map(|n| format!("SET key:{n} {}", "y".repeat(5000)));
    overwritten.for_each(|line| assert_eq!(client.line(&line), "+OK"));
    assert_ne!(client.info("current_cow_size"), "0");
    assert_eq!(client.info("rdb_bgsave_in_progress"), "1");
    assert_eq!(client.line("CONFIG SET rdb-key-save-delay 0"), "+OK");
    client.wait_for_info("rdb_bgsave_in_progress", "0");
    assert_eq!(client.info("rdb_last_bgsave_status"), "ok");
    assert_ne!(client.info("rdb_last_cow_size"), "0");
    let server = Server::of(Program::Holdfast, server.into_dir(), &["--save", ""]);
    assert_eq!(server.client().line("GET key:7"), "value:7");
}
