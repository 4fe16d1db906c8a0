//! Changes from one declaration to another on populated servers. Each keeps every key, or is
//! refused at startup with no file changed.
//!
//! The tests run a sample of the changes from [`BASE`] and [`CLUSTER`]. With
//! `DECLARATION_PAIRS=all`, they run every pair.

use rustix::process::Signal;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::thread;
use testkit::deployment::check_settled;
use testkit::deployment::{Deployment, PASSWORD, PROXY_OFFSET, expect, query};
use testkit::{Server, TIMEOUT, TestDir, retry, until};

const KEYS: usize = 300;

#[derive(Clone, Copy, PartialEq, Debug)]
struct Declaration {
    name: &'static str,
    is_cluster: bool,
    shards: u16,
    replicas: u16,
    /// The servers, as offsets from the first port.
    peers: &'static [u16],
    persistence: &'static str,
}

const AOF: &str = "appendonly yes\nsave \"\"";
const RDB: &str = "appendonly no";
const NO_FILES: &str = "appendonly no\nsave \"\"";

const BASE: Declaration = Declaration {
    name: "shop",
    is_cluster: false,
    shards: 1,
    replicas: 2,
    peers: &[0, 1, 2],
    persistence: AOF,
};
const CLUSTER: Declaration =
    Declaration { is_cluster: true, shards: 2, replicas: 1, peers: &[0, 1, 2, 3], ..BASE };
const DECLARATIONS: [Declaration; 11] = [
    BASE,
    Declaration { name: "store", ..BASE },
    Declaration { replicas: 1, ..BASE },
    Declaration { peers: &[3, 2, 1], ..BASE },
    Declaration { persistence: RDB, ..BASE },
    Declaration { persistence: NO_FILES, ..BASE },
    Declaration { is_cluster: true, ..BASE },
    CLUSTER,
    Declaration { shards: 3, peers: &[0, 1, 2, 3, 4, 5], ..CLUSTER },
    Declaration { peers: &[4, 3, 2, 1], ..CLUSTER },
    Declaration { persistence: RDB, ..CLUSTER },
];

#[derive(Clone, Copy, PartialEq, Debug)]
enum Restart {
    Rolling,
    Full,
}

impl Declaration {
    fn directives(self, first_port: u16) -> String {
        let Declaration { name, is_cluster, shards, replicas, peers, persistence } = self;
        let peers = peers.iter().map(|peer| format!("127.0.0.1:{}", first_port + peer));
        format!(
            "deployment-name {name}\ndeployment-peers {}\ncluster-enabled {}\n\
             deployment-shards {shards}\ndeployment-replicas {replicas}\n{persistence}\n\
             requirepass {PASSWORD}",
            Vec::from_iter(peers).join(" "),
            if is_cluster { "yes" } else { "no" }
        )
    }
}

fn populated(declaration: Declaration) -> Deployment {
    // Each server gets its declaration when it starts.
    let mut set = Deployment::declare(0, "");
    for &number in declaration.peers {
        assert!(start(&mut set, number, declaration));
    }
    set.settle();
    let pairs: Vec<String> = (0..KEYS).map(|number| format!("key:{number} {number}")).collect();
    expect(proxy(&set, declaration), &format!("MSET {}", pairs.join(" ")), "OK");
    set
}

fn proxy(set: &Deployment, declaration: Declaration) -> u16 {
    set.first + declaration.peers[0] + PROXY_OFFSET
}

/// The index of the server with this offset from the first port, if it was ever started.
fn index_of(set: &Deployment, number: u16) -> Option<usize> {
    set.servers.iter().position(|server| server.port == set.first + number)
}

/// Starts a server in its directory. Returns false if it refuses, which must change no file.
fn start(set: &mut Deployment, number: u16, declaration: Declaration) -> bool {
    let port = set.first + number;
    let former = index_of(set, number).map(|index| set.servers.remove(index));
    let dir = former.map_or_else(TestDir::new, Server::into_dir);
    let before = files(&dir.data());
    set.directives = declaration.directives(set.first);
    let mut server = set.options(port, "").spawn_in(dir).expect("a process");
    let has_started = until("the start or the refusal", || match server.process.exit_status() {
        Some(_) => Some(false),
        None => query(port, "PING").is_ok().then_some(true),
    });
    if !has_started {
        assert!(server.dir.log().contains("Nothing was changed"), "{}", server.dir.log());
        assert!(files(&server.dir.data()) == before, "a refused start has changed a file");
    }
    set.servers.push(server);
    has_started
}

/// The index of the server with this offset from the first port, if it runs.
fn running(set: &Deployment, number: u16) -> Option<usize> {
    index_of(set, number).filter(|index| set.servers[*index].process.is_running())
}

fn stop(set: &mut Deployment, numbers: &[u16]) {
    let indexes = Vec::from_iter(numbers.iter().filter_map(|number| running(set, *number)));
    set.signal(&indexes, Signal::TERM);
    for index in indexes {
        set.servers[index].process.wait();
    }
}

/// Waits for the declared servers, while those that are to leave may still run.
fn settle_peers(set: &Deployment, declaration: Declaration) {
    for number in declaration.peers {
        retry("a declared server settles", TIMEOUT, || {
            check_settled(&query(set.first + number, "INFO deployment")?)
        });
    }
}

/// Gives all servers the declaration. Returns false if one refuses it.
fn apply(set: &mut Deployment, old: Declaration, new: Declaration, restart: Restart) -> bool {
    if restart == Restart::Full {
        stop(set, old.peers);
    }
    for &number in new.peers.iter().filter(|number| !old.peers.contains(number)) {
        assert!(start(set, number, new));
    }
    let mut is_accepted = true;
    // The servers that are to leave come last, since they need not become ready.
    let mut order = old.peers.to_vec();
    order.sort_by_key(|number| (!new.peers.contains(number), Reverse(*number)));
    for number in order {
        stop(set, &[number]);
        is_accepted &= start(set, number, new);
        if restart == Restart::Rolling && !is_accepted {
            break;
        } else if restart == Restart::Rolling && new.peers.contains(&number) {
            expect(set.first + number, "INFO deployment", "deployment_ready:1");
        }
    }
    is_accepted
}

/// Removes the servers that the declaration does not name, and reads every key.
fn verify(set: &mut Deployment, declaration: Declaration) {
    let first = set.first;
    set.servers.retain(|server| declaration.peers.contains(&(server.port - first)));
    for &number in declaration.peers {
        if running(set, number).is_none() {
            assert!(start(set, number, declaration));
        }
    }
    set.settle();
    let keys: Vec<String> = (0..KEYS).map(|number| format!("key:{number}")).collect();
    let values: Vec<String> = (0..KEYS).map(|number| number.to_string()).collect();
    let expected = format!("[{}]", values.join(" "));
    expect(proxy(set, declaration), &format!("MGET {}", keys.join(" ")), &expected);
}

/// The content of every file in a directory tree, except the locks.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            all.extend(files(&path));
        } else if path.extension().is_none_or(|extension| extension != "lock") {
            all.insert(path.clone(), fs::read(path).expect("a file"));
        }
    }
    all
}

fn change(old: Declaration, new: Declaration, restart: Restart) {
    let mut set = populated(old);
    let is_possible = old.name == new.name && old.is_cluster == new.is_cluster;
    assert_eq!(apply(&mut set, old, new, restart), is_possible);
    if is_possible {
        settle_peers(&set, new);
    }
    verify(&mut set, if is_possible { new } else { old });
}

fn change_each_pair(restart: Restart) {
    let runs_all = std::env::var("DECLARATION_PAIRS").is_ok_and(|pairs| pairs == "all");
    let mut pairs = Vec::new();
    for old in DECLARATIONS {
        for new in DECLARATIONS.into_iter().filter(|new| *new != old) {
            // Without files, a full restart is meant to lose the data.
            let has_files = restart == Restart::Rolling || old.persistence != NO_FILES;
            let is_chosen = old == BASE || old == CLUSTER && (new == BASE || new.shards > 1);
            if has_files && (runs_all || is_chosen) {
                pairs.push((old, new));
            }
        }
    }
    if !runs_all {
        let sample = testkit::sampling::cases(pairs.len(), restart as usize);
        pairs = sample.map(|index| pairs[index]).collect();
    }
    let (pending, failed) = (Mutex::new(pairs), Mutex::new(Vec::new()));
    let next = || pending.lock().unwrap().pop();
    thread::scope(|scope| {
        for _ in 0..if runs_all { 4 } else { 2 } {
            scope.spawn(|| {
                while let Some((old, new)) = next() {
                    if std::panic::catch_unwind(|| change(old, new, restart)).is_err() {
                        failed.lock().unwrap().push(format!("{old:?} to {new:?}"));
                    }
                }
            });
        }
    });
    let failed = failed.into_inner().unwrap();
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

#[test]
fn a_rolling_restart_keeps_every_key_or_is_refused() {
    change_each_pair(Restart::Rolling);
}

#[test]
fn a_full_restart_keeps_every_key_or_is_refused() {
    change_each_pair(Restart::Full);
}

#[test]
fn an_outdated_aof_is_not_loaded_when_it_is_enabled_again() {
    let rdb = Declaration { persistence: RDB, ..BASE };
    let mut set = populated(BASE);
    assert!(apply(&mut set, BASE, rdb, Restart::Full));
    expect(proxy(&set, rdb), "SET later yes", "OK");
    assert!(apply(&mut set, rdb, BASE, Restart::Full));
    verify(&mut set, BASE);
    expect(proxy(&set, BASE), "GET later", "yes");
}

#[test]
fn a_renamed_aof_directory_stops_the_automatic_takeover() {
    let persistence = "appendfsync everysec\nsave \"\"\nappenddirname typo";
    let renamed = Declaration { persistence, ..BASE };
    let original = Declaration { persistence: "appendfsync everysec\nsave \"\"", ..BASE };
    let mut set = populated(original);
    for old in [original, renamed] {
        assert!(apply(&mut set, old, renamed, Restart::Full));
        expect(set.first, "INFO deployment", "has not found its data files");
    }
    assert!(apply(&mut set, renamed, original, Restart::Full));
    verify(&mut set, original);
}

#[test]
fn an_outdated_file_under_a_former_name_stops_the_automatic_takeover() {
    let former = Declaration { persistence: RDB, ..BASE };
    let current = Declaration { persistence: "appendonly no\ndbfilename new.rdb", ..BASE };
    let mut set = populated(former);
    assert!(apply(&mut set, former, current, Restart::Rolling));
    expect(proxy(&set, current), "SET later yes", "OK");
    assert!(apply(&mut set, current, former, Restart::Full));
    expect(set.first, "INFO deployment", "has not found its data files");
    assert!(apply(&mut set, former, current, Restart::Full));
    verify(&mut set, current);
    expect(proxy(&set, current), "GET later", "yes");
}
