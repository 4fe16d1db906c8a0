//! `redis-cli --cluster`: passwords, import, backup, del-node, and how often a slot migration saves
//! nodes.conf.

use crate::support::admin::Nodes;
use rustix::fs::inotify;
use std::collections::BTreeMap;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::Command;
use testkit::client::Client;
use testkit::{Outcome, Process, Program, Server, holdfast, holdfast_command, wait_until};

/// Counts how often a node saves nodes.conf, which it replaces each time.
struct Saves(OwnedFd);

impl Saves {
    fn of(dir: &Path) -> Self {
        let watch = inotify::init(inotify::CreateFlags::NONBLOCK).expect("inotify");
        // inotify merges two identical events unless another one comes between them.
        let moves = inotify::WatchFlags::MOVED_FROM | inotify::WatchFlags::MOVED_TO;
        inotify::add_watch(&watch, dir, moves).expect("a directory");
        Saves(watch)
    }

    /// The number of saves since the last call.
    fn count(&self) -> usize {
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut events = inotify::Reader::new(&self.0, &mut buffer);
        let mut count = 0;
        while let Ok(event) = events.next() {
            count += usize::from(event.file_name().is_some_and(|name| name == c"nodes.conf"));
        }
        count
    }
}

#[test]
fn slot_migration_saves_nodes_conf_rarely() {
    let nodes = Nodes::cluster(Program::Holdfast, 3);
    let (seed, a, b) = (nodes.at(0), nodes.id(0), nodes.id(1));
    let saves = Saves::of(&nodes.nodes[0].dir.data());
    let (mut first, mut second) = (Client::connect(nodes.port), Client::connect(nodes.port + 1));
    let all = |client: &mut Client, slots: std::ops::Range<u16>, how: &str| -> Vec<String> {
        client.lines(&Vec::from_iter(slots.map(|slot| format!("CLUSTER SETSLOT {slot} {how}"))))
    };
    // The replies come in order: slots up to 5460 belong to the first node.
    let replies = all(&mut first, 5440..5525, &format!("IMPORTING {b}"));
    let refused = replies.iter().take_while(|reply| reply.contains("already the owner")).count();
    assert_eq!((refused, replies.iter().filter(|reply| *reply == "+OK").count()), (21, 64));
    let given = all(&mut second, 5461..5525, &format!("MIGRATING {a}"));
    assert!(given.iter().all(|reply| reply == "+OK"), "{given:?}");
    saves.count();
    let taken = all(&mut first, 5461..5525, &format!("NODE {a}"));
    assert!(taken.iter().all(|reply| reply == "+OK"), "{taken:?}");
    let count = saves.count();
    assert!((1..32).contains(&count), "{count} saves for 64 slots");
    let file = std::fs::read_to_string(nodes.nodes[0].dir.file("nodes.conf")).expect("a file");
    assert!(file.contains(" 0-5524"), "what was acknowledged is there: {file}");
    all(&mut second, 5461..5525, &format!("NODE {a}"));

    // The tool migrates empty slots concurrently, and slots with keys one at a time.
    nodes.fill(300);
    let keys = nodes.keys(&[0, 1, 2]);
    saves.count();
    let reshard = format!("reshard --from {b} --to {a} --slots 400 --yes {seed}");
    let said = nodes.expect(0, &reshard, "Ready to move 400 slots.");
    let count = saves.count();
    assert!(count < 200, "{count} saves for 400 slots, of which a few have keys");
    let moved: Vec<&str> = said.lines().filter(|line| line.starts_with("Moving slot ")).collect();
    assert_eq!(moved.len(), 400, "{said}");
    assert!(moved[0].starts_with("Moving slot 5525 from 127.0.0.1:"), "{said}");
    assert_eq!(nodes.keys(&[0, 1, 2]), keys);
    nodes.expect(0, &format!("check {seed} --search-multiple-owners"), "(5925 slots)");
}

#[test]
fn the_password_can_be_given_in_several_ways() {
    let server =
        Server::with(&["--cluster-enabled", "yes", "--save", "", "--requirepass", "pa:ss"]);
    let call = |before: &str, auth: Option<&str>, input: &str| {
        let mut command = Command::new(holdfast());
        command.arg("cli").args(before.split_whitespace()).args(["--cluster", "call"]);
        command.args([&format!("127.0.0.1:{}", server.port), "ping"]);
        command.env("TERM", "dumb").env_remove("REDISCLI_AUTH");
        Outcome::with_input(command.envs(auth.map(|auth| ("REDISCLI_AUTH", auth))), input)
    };
    for (before, auth, input) in [
        ("-a pa:ss", None, ""),
        ("--no-auth-warning --user default --pass pa:ss", None, ""),
        ("-u redis://default:pa%3Ass@elsewhere:1/3", None, ""),
        ("--askpass", None, "pa:ss\n"),
        ("", Some("pa:ss"), ""),
        ("-a pa:ss", Some("wrong"), ""),
    ] {
        let Outcome { code, stdout: said, stderr: warned } = call(before, auth, input);
        assert!(code == Some(0) && said.contains(": PONG"), "{before} {auth:?}: {said} {warned}");
        let open = before.starts_with("-a") || before.starts_with("-u");
        assert_eq!(warned.contains("may not be safe"), open, "{before}: {warned}");
    }
    let said = call("", None, "").assert_code(1).stdout;
    let why = format!("[ERR] Node 127.0.0.1:{} NOAUTH Authentication required.\n", server.port);
    assert_eq!(said, why);
}

#[test]
fn import_copies_function_libraries_or_fails() {
    let (nodes, source) = (Nodes::cluster(Program::Holdfast, 3), Server::start());
    let load = |value: u8| {
        let function = format!("redis.register_function('f', function() return {value} end)");
        let code = format!("#!lua name=lib\n{function}");
        assert_eq!(source.client().call(&["FUNCTION", "LOAD", "REPLACE", &code]), "lib");
    };
    let results = || [0, 1, 2].map(|index| nodes.query(index, "FCALL f 0"));
    let import = format!("import {} --from 127.0.0.1:{}", nodes.at(0), source.port);
    load(1);
    nodes.expect(0, &import, "Importing 1 function libraries");
    nodes.expect(0, &import, "");
    load(2);
    source.client().line("SET a 1");
    nodes.expect(1, &import, "Library 'lib' already exists");
    assert_eq!((results(), nodes.keys(&[0, 1, 2])), ([":1"; 3].map(String::from), 0));
    nodes.expect(0, &format!("{import} --replace"), "");
    assert_eq!(results(), [":2"; 3]);
    source.client().line("ACL SETUSER default -function");
    nodes.expect(1, &import, "NOPERM");
}

#[test]
fn import_with_skip_existing_keeps_what_the_cluster_has_and_adds_the_rest() {
    let (nodes, source) = (Nodes::cluster(Program::Holdfast, 3), Server::start());
    let import = format!("import {} --from 127.0.0.1:{}", nodes.at(0), source.port);
    let write = |value: &str| {
        let function = format!("redis.register_function('f', function() return '{value}' end)");
        let code = format!("#!lua name=lib\n{function}");
        assert_eq!(source.client().call(&["FUNCTION", "LOAD", "REPLACE", &code]), "lib");
        source.client().ok(&format!("MSET {{b}}1 {value} {{b}}2 {value}"));
    };
    write("new");
    nodes.expect(0, &import, "");
    write("old");
    source.client().ok("MSET {b}3 old {b}4 old {b}5 old");

    nodes.expect(1, &format!("{import} --skip-existing --replace"), "without --replace");
    nodes.expect(0, &format!("{import} --skip-existing"), "Imported 3 keys, and skipped 2");
    assert_eq!(nodes.query(0, "MGET {b}1 {b}2 {b}3 {b}4 {b}5"), "[new new old old old]");
    assert_eq!(nodes.query(0, "FCALL f 0"), "new");
    assert_eq!(source.client().integer("DBSIZE"), 2);
}

#[test]
fn a_backup_replaces_an_earlier_one_completely_or_not_at_all() {
    let nodes = Nodes::cluster(Program::Holdfast, 3);
    let dir = nodes.nodes[0].dir.path("backup");
    let backup = format!("backup {} {}", nodes.at(0), dir.display());
    let files = || {
        let paths = std::fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().path());
        paths.map(|path| (path.clone(), std::fs::read(path).unwrap())).collect::<BTreeMap<_, _>>()
    };
    nodes.expect(0, &backup, "[OK]");
    // The snapshot of a node that had another address.
    std::fs::write(dir.join(format!("redis-node-127.0.0.1-1-{}.rdb", nodes.id(1))), "old").unwrap();
    nodes.expect(0, &backup, "[OK]");
    let complete = files();
    assert_eq!(complete.len(), 4, "{:?}", complete.keys());

    nodes.fill(50);
    for index in 0..3 {
        nodes.query(index, "ACL SETUSER default -sync -psync");
        nodes.expect(1, &backup, "NOPERM");
        nodes.query(index, "ACL SETUSER default +@all");
        assert!(files() == complete);
    }
    std::fs::write(dir.join(format!("redis-node-127.0.0.1-1-{}.rdb", "a".repeat(40))), "").unwrap();
    nodes.expect(1, &backup, "Use an empty directory");
}

#[test]
fn a_drained_node_redirects_its_clients_before_it_is_reset() {
    let nodes = Nodes::cluster(Program::Holdfast, 3);
    let mut client = Client::connect(nodes.port);
    assert_eq!(client.line("GET b"), "(null)");
    let mut command =
        holdfast_command(&["cluster", "del-node", "--drain", &nodes.at(1), &nodes.id(0)]);
    let mut tool =
        Process::spawn_logged(&mut command, &nodes.nodes[0].dir.path("tool.log")).unwrap();
    wait_until("the tool waits for the client", || {
        let reply = client.line("GET b");
        assert!(reply == "(null)" || reply.starts_with("-MOVED"), "{reply}");
        tool.log().contains("still redirects clients")
    });
    assert!(client.line("GET b").starts_with("-MOVED"));
    drop(client);
    assert!(tool.wait().success());
    assert_eq!(nodes.query(0, "CLUSTER NODES").lines().count(), 1);
}
