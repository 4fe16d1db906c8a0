//! RDB and AOF files that are corrupt or cannot be written.

use crate::support::aof::{LOG, part};
use crate::support::replication::replica_of;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::process::Command;
use testkit::client::requests;
use testkit::{
    Program, Server, ServerOptions, TestDir, holdfast, holdfast_command, ports, run_with_input,
    wait_until,
};

const MISCONF: &str = "-MISCONF Redis is configured to save RDB snapshots, but it's currently \
    unable to persist to disk. Commands that may modify the data set are disabled, because this \
    instance is configured to report errors during writes if RDB snapshotting fails \
    (stop-writes-on-bgsave-error option). Please check the Redis logs for details about the RDB \
    error.";

/// A directory with an RDB file of moderate size.
fn saved() -> TestDir {
    let server = Server::start();
    let mut client = server.client();
    for n in 0..2000 {
        assert_eq!(client.call(&["SET", &format!("key:{n}"), &"v".repeat(n % 100)]), "+OK");
    }
    assert_eq!(client.line("SAVE"), "+OK");
    server.into_dir()
}

/// Starts a server with a corrupt file: it must report that, exit, and leave the file unchanged.
fn assert_refused(dir: &TestDir, bytes: &[u8], what: &str) {
    fs::write(dir.file("dump.rdb"), bytes).expect("a file");
    let printed = refusal(dir, &[]);
    assert!(printed.contains("Fatal error loading the DB from 'dump.rdb': "), "{what}:\n{printed}");
    assert!(printed.contains("Nothing was changed."), "{what}:\n{printed}");
    assert_eq!(fs::read(dir.file("dump.rdb")).expect("a file"), bytes, "{what}");
}

#[test]
fn a_corrupt_rdb_is_neither_loaded_nor_modified() {
    let dir = saved();
    let whole = fs::read(dir.file("dump.rdb")).expect("a file");
    for (what, bytes) in [
        ("empty", Vec::new()),
        ("one byte", whole[..1].to_vec()),
        ("only the header", whole[..9].to_vec()),
        ("half", whole[..whole.len() / 2].to_vec()),
        ("without its last byte", whole[..whole.len() - 1].to_vec()),
        ("without its checksum", whole[..whole.len() - 8].to_vec()),
        ("something else", b"This is not a snapshot, but a letter.".to_vec()),
        ("a later version", [b"REDIS9999", &whole[9..]].concat()),
    ] {
        assert_refused(&dir, &bytes, what);
    }
    for at in [0, 8, 20, whole.len() / 3, whole.len() / 2, whole.len() - 9, whole.len() - 1] {
        let mut bytes = whole.clone();
        bytes[at] ^= 0x10;
        assert_refused(&dir, &bytes, &format!("a bit of byte {at} of {}", whole.len()));
    }
    fs::write(dir.file("dump.rdb"), &whole).expect("a file");
    let server = Server::of(Program::Holdfast, dir, &["--save", ""]);
    assert_eq!(server.client().line("DBSIZE"), ":2000");
}

#[test]
fn a_full_disk_stops_writes_but_not_reads() {
    // 128 blocks are 64 KiB.
    let arguments = ["--save", "3600 1", "--rdbcompression", "no"];
    let server = ServerOptions::new(Program::Holdfast).ulimit("-f 128").args(&arguments).start();
    let mut client = server.client();
    assert_eq!(client.line("SET a 1"), "+OK");
    assert_eq!(client.line("SAVE"), "+OK");
    let before = fs::read(server.dir.file("dump.rdb")).expect("a file");
    assert_eq!(client.call(&["SET", "large", &"x".repeat(1 << 20)]), "+OK");
    assert_eq!(client.line("BGSAVE"), "+Background saving started");
    client.wait_for_info("rdb_last_bgsave_status", "err");
    assert_eq!(client.line("SET a 2"), MISCONF);
    assert_eq!(client.line("DEL a"), MISCONF);
    assert_eq!(client.line("GET a"), "1");
    // Health checks see the error; a replica can still sync.
    assert_eq!(client.line("PING"), MISCONF);
    let replica = replica_of(&server, &[]);
    replica.client().repeat_until("GET a", "1");
    assert_eq!(client.line("SAVE"), "-ERR");
    assert_eq!(client.line("CONFIG SET stop-writes-on-bgsave-error no"), "+OK");
    assert_eq!(client.line("SET a 3"), "+OK");
    assert_eq!(client.line("CONFIG SET stop-writes-on-bgsave-error yes"), "+OK");
    assert_eq!(client.line("SET a 4"), MISCONF);
    // Without save points, nothing depends on saving.
    assert_eq!(client.call(&["CONFIG", "SET", "save", ""]), "+OK");
    assert_eq!(client.line("SET a 5"), "+OK");
    assert_eq!(client.call(&["CONFIG", "SET", "save", "3600 1"]), "+OK");
    assert_eq!(client.line("SET a 6"), MISCONF);
    assert_eq!(fs::read(server.dir.file("dump.rdb")).expect("a file"), before);
    wait_until("the failed save leaves no file behind", || {
        let entries = fs::read_dir(server.dir.data()).expect("a directory").flatten();
        let mut entries = entries.map(|entry| entry.file_name());
        !entries.any(|name| name.as_bytes().starts_with(b"temp-"))
    });
    assert!(server.dir.log().contains("Background saving error: "));

    // A server that cannot save also refuses a graceful shutdown.
    assert_eq!(client.line("SHUTDOWN"), "-ERR Errors trying to SHUTDOWN. Check logs.");
    assert_eq!(client.line("GET a"), "5");

    // Once there is space again, a successful save re-enables writes.
    assert_eq!(client.line("CONFIG SET stop-writes-on-bgsave-error no"), "+OK");
    assert_eq!(client.line("DEL large"), ":1");
    assert_eq!(client.line("CONFIG SET stop-writes-on-bgsave-error yes"), "+OK");
    assert_eq!(client.line("SAVE"), "+OK");
    assert_eq!(client.line("SET a 7"), "+OK");
}

/// An AOF whose base file has the key `base`, and whose incremental files have these contents.
fn log_of(increments: &[Vec<u8>]) -> TestDir {
    let server = Server::start();
    assert_eq!(server.client().line("SET base 1"), "+OK");
    assert_eq!(server.client().line("SAVE"), "+OK");
    let dir = server.into_dir();
    fs::create_dir(dir.file("appendonlydir")).expect("a directory");
    fs::rename(dir.file("dump.rdb"), part(&dir, "1.base.rdb")).expect("a dump");
    let mut manifest = String::from("file appendonly.aof.1.base.rdb seq 1 type b\n");
    for (seq, text) in (1..).zip(increments) {
        fs::write(part(&dir, &format!("{seq}.incr.aof")), text).expect("an increment");
        manifest += &format!("file appendonly.aof.{seq}.incr.aof seq {seq} type i\n");
    }
    fs::write(part(&dir, "manifest"), manifest).expect("a manifest");
    dir
}

/// The output of a server that fails to start in `dir`. It must leave all files unchanged.
fn refusal(dir: &TestDir, arguments: &[&str]) -> String {
    let files = || -> Vec<_> {
        let entries = fs::read_dir(dir.file("appendonlydir")).into_iter().flatten().flatten();
        let mut files: Vec<_> =
            entries.map(|file| (file.path(), fs::read(file.path()).ok())).collect();
        files.sort();
        files
    };
    let (before, printed) = (files(), dir.log().len());
    let mut command = holdfast_command(&["server", "--port", &ports::reserve().to_string()]);
    command.arg("--dir").arg(dir.data()).args(arguments);
    assert_eq!(dir.spawn(command).wait().code(), Some(1));
    assert_eq!(files(), before);
    dir.log()[printed..].to_owned()
}

/// Applies the fix suggested at the end of a startup error.
fn obey(dir: &TestDir, said: &str) {
    let advice = said.lines().find_map(|line| line.split_once("then run: ")).expect("a command").1;
    let advice = advice.replace("holdfast ", &format!("{} ", holdfast()));
    let mut shell = Command::new("sh");
    shell.args(["-c", &advice]).current_dir(dir.data());
    assert!(run_with_input(&mut shell, "y\n").status.success(), "{advice}");
}

/// The keys that a server loads from `dir`.
fn keys(dir: TestDir) -> String {
    let server = Server::of(Program::Holdfast, dir, &LOG);
    server.client().line("MGET base a b c")
}

#[test]
fn a_corrupt_base_file_requires_a_backup() {
    let dir = log_of(&[requests(["SET a 1"])]);
    let base = part(&dir, "1.base.rdb");
    let whole = fs::read(&base).expect("a base");
    let mut damaged = whole.clone();
    damaged[whole.len() - 3] ^= 1;
    fs::write(&base, damaged).expect("it is damaged");
    let said = refusal(&dir, &LOG);
    assert!(said.contains("Restore appendonlydir/appendonly.aof.1.base.rdb from a backup"));
    assert!(!said.contains("--fix"), "which mends no snapshot: {said}");
    fs::write(&base, whole).expect("it is restored");
    assert_eq!(keys(dir), "[1 1 (null) (null)]");
}

#[test]
fn repairing_an_earlier_aof_file_drops_the_later_ones() {
    let torn = [&requests(["SET a 1"])[..], b"*3\r\n$3\r\nSET\r\n$1"].concat();
    let broken = [&torn[..], b"!", &requests(["SET b 1"])].concat();
    for text in [torn, broken] {
        let dir = log_of(&[text, requests(["SET c 1"])]);
        let said = refusal(&dir, &LOG);
        assert!(said.contains("appendonly.aof.1.incr.aof"), "{said}");
        assert!(said.contains("offset 27") && said.contains("remove the lines"), "{said}");
        let manifest = fs::read_to_string(part(&dir, "manifest")).expect("a manifest");
        let shorter: Vec<&str> = manifest.lines().take(2).collect();
        fs::write(part(&dir, "manifest"), shorter.join("\n")).expect("a manifest");
        obey(&dir, &said);
        assert_eq!(keys(dir), "[1 1 (null) (null)]");
    }
}

#[test]
fn an_unknown_command_in_the_aof_is_reported_with_its_location() {
    for (lines, name) in [
        (&["SET a 1", "FROB b", "SET c 1"][..], "FROB"),
        (&["SET a 1", "ARSET b 0 element", "SET c 1"], "ARSET"),
        (&["SET a 1", "MULTI", "SET b 1", "FROB b", "EXEC", "SET c 1"], "FROB"),
    ] {
        let dir = log_of(&[requests(lines.iter().copied())]);
        let said = refusal(&dir, &LOG);
        let place = "appendonlydir/appendonly.aof.1.incr.aof, at offset 27";
        let why = format!("Unknown command '{name}' reading the append only file {place}");
        assert!(said.contains(&why), "{said}");
        obey(&dir, &said);
        assert_eq!(keys(dir), "[1 1 (null) (null)]");
    }
}

#[test]
fn commands_from_a_newer_primary_are_reloaded() {
    let dir = log_of(&[requests(["MSETEX 2 a 1 b 2 EX 1000", "SET a 3 IFEQ 1"])]);
    assert_eq!(keys(dir), "[1 3 2 (null)]");
}

#[test]
fn too_few_databases_reports_the_number_needed() {
    let advice = "Set 'databases' to 4 or more.";
    let dir = log_of(&[requests(["SELECT 3", "SET a 1"])]);
    let said = refusal(&dir, &[&LOG[..], &["--databases", "2"]].concat());
    assert!(said.contains("Cannot select database 3") && said.contains(advice), "{said}");
    let server = Server::start();
    let mut client = server.client();
    client.line("SELECT 3");
    client.line("SET a 1");
    assert_eq!(client.line("SAVE"), "+OK");
    let dir = server.into_dir();
    let said = refusal(&dir, &["--databases", "2"]);
    assert!(said.contains(advice), "{said}");
}

#[test]
fn an_invalid_manifest_can_be_recreated() {
    for (text, why) in [
        (&b""[..], "Found an empty AOF manifest"),
        (b"file appendonly.aof.1.base.rdb seq 1 type b\n\0\xff\x1b[2J\n", "line 2"),
    ] {
        let dir = log_of(&[requests(["SET a 1"])]);
        fs::write(part(&dir, "manifest"), text).expect("a manifest");
        let said = refusal(&dir, &LOG);
        assert!(said.contains("appendonlydir/appendonly.aof.manifest") && said.contains(why));
        assert!(!said.contains('\x1b'), "{said}");
        // Its examples are the files of a server that has never rewritten them.
        let lines: Vec<&str> = said.split('\'').filter(|part| part.starts_with("file ")).collect();
        let recreated = &lines[lines.len() - 2..];
        fs::write(part(&dir, "manifest"), recreated.join("\n")).expect("a manifest");
        assert_eq!(keys(dir), "[1 1 (null) (null)]");
    }
}

#[test]
fn an_incremental_file_without_a_base_or_manifest_entry_is_kept() {
    let increment = requests(["SET a 1"]);
    let dir = log_of(std::slice::from_ref(&increment));
    fs::write(part(&dir, "manifest"), "# nothing\n").expect("a manifest");
    fs::remove_file(part(&dir, "1.base.rdb")).expect("it was there");
    let server = Server::of(Program::Holdfast, dir, &LOG);
    assert_eq!(server.client().line("DBSIZE"), ":0");
    let dir = server.into_dir();
    assert_eq!(fs::read(part(&dir, "1.incr.aof.lost")).expect("it is kept"), increment);
}

#[test]
fn the_log_says_when_a_failed_save_stops_writes() {
    let mut server = Server::with(&["--save", "3600 1"]);
    fs::create_dir_all(server.dir.file("dump.rdb/in-the-way")).expect("a directory");
    server.client().line("BGSAVE");
    server.process.wait_for_log("# Rejecting writes with MISCONF").expect("a warning");
    assert_eq!(server.client().line("SET a 1"), MISCONF);
}
