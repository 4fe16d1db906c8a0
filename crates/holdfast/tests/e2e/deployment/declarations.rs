//! Changes from one declaration to another on populated servers. Each keeps every key, or is
//! refused at startup with no file changed.
//!
//! The tests start from [`BASE`] and [`CLUSTER`]. With `DECLARATION_PAIRS=all`, they run every
//! pair.

use super::{PASSWORD, PROXY, expect, query};
use rustix::process::Signal;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::thread;
use testkit::{Program, Server, ServerOptions, TestDir, ports, until};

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

/// Servers by their offset from the first port.
struct Site {
    first: u16,
    servers: BTreeMap<u16, Server>,
}

impl Site {
    fn populated(declaration: Declaration) -> Self {
        let mut site = Site { first: ports::reserve_range(10), servers: BTreeMap::new() };
        for &number in declaration.peers {
            assert!(site.start(number, declaration));
        }
        site.settle(declaration);
        let pairs: Vec<String> = (0..KEYS).map(|number| format!("key:{number} {number}")).collect();
        expect(site.proxy(declaration), &format!("MSET {}", pairs.join(" ")), "OK");
        site
    }

    fn proxy(&self, declaration: Declaration) -> u16 {
        self.first + declaration.peers[0] + PROXY
    }

    /// Starts a server in its directory. Returns false if it refuses, which must change no file.
    fn start(&mut self, number: u16, declaration: Declaration) -> bool {
        let Declaration { name, is_cluster, shards, replicas, peers, persistence } = declaration;
        let peers: Vec<String> =
            peers.iter().map(|peer| format!("127.0.0.1:{}", self.first + peer)).collect();
        let (port, cluster) = (self.first + number, if is_cluster { "yes" } else { "no" });
        let directives = format!(
            "deployment-name {name}\ndeployment-peers {}\ncluster-enabled {cluster}\n\
             deployment-shards {shards}\ndeployment-replicas {replicas}\n{persistence}\n\
             requirepass {PASSWORD}\nproxy-port {}",
            peers.join(" "),
            port + PROXY
        );
        let dir = self.servers.remove(&number).map_or_else(TestDir::new, Server::into_dir);
        let before = files(&dir.data());
        let options = ServerOptions::new(Program::Holdfast).port(port).config(&directives);
        let mut server = options.spawn_in(dir).expect("a process");
        let has_started =
            until("the start or the refusal", || match server.process.exit_status() {
                Some(_) => Some(false),
                None => query(port, "PING").is_ok().then_some(true),
            });
        if !has_started {
            assert!(server.dir.log().contains("Nothing was changed"), "{}", server.dir.log());
            assert!(files(&server.dir.data()) == before, "a refused start has changed a file");
        }
        self.servers.insert(number, server);
        has_started
    }

    fn stop(&mut self, numbers: &[u16]) {
        let is_named = |(number, _): &(&u16, &mut Server)| numbers.contains(number);
        let named = self.servers.iter_mut().filter(is_named).map(|(_, server)| server);
        let running: Vec<&mut Server> =
            named.filter(|server| server.process.is_running()).collect();
        for server in &running {
            server.process.signal(Signal::TERM);
        }
        for server in running {
            server.process.wait();
        }
    }

    fn settle(&self, declaration: Declaration) {
        for number in declaration.peers {
            expect(self.first + number, "INFO deployment", "deployment_ready:1");
            expect(self.first + number, "INFO deployment", "deployment_state:ok");
        }
    }

    /// Gives all servers the declaration. Returns false if one refuses it.
    fn apply(&mut self, old: Declaration, new: Declaration, restart: Restart) -> bool {
        if restart == Restart::Full {
            self.stop(old.peers);
        }
        for &number in new.peers.iter().filter(|number| !old.peers.contains(number)) {
            assert!(self.start(number, new));
        }
        let mut is_accepted = true;
        // The servers that are to leave come last, since they need not become ready.
        let mut order = old.peers.to_vec();
        order.sort_by_key(|number| (!new.peers.contains(number), Reverse(*number)));
        for number in order {
            self.stop(&[number]);
            is_accepted &= self.start(number, new);
            if restart == Restart::Rolling && !is_accepted {
                break;
            } else if restart == Restart::Rolling && new.peers.contains(&number) {
                expect(self.first + number, "INFO deployment", "deployment_ready:1");
            }
        }
        is_accepted
    }

    /// Removes the servers that the declaration does not name, and reads every key.
    fn verify(&mut self, declaration: Declaration) {
        self.servers.retain(|number, _| declaration.peers.contains(number));
        for &number in declaration.peers {
            if !self.servers[&number].process.is_running() {
                assert!(self.start(number, declaration));
            }
        }
        self.settle(declaration);
        let keys: Vec<String> = (0..KEYS).map(|number| format!("key:{number}")).collect();
        let values: Vec<String> = (0..KEYS).map(|number| number.to_string()).collect();
        let expected = format!("[{}]", values.join(" "));
        expect(self.proxy(declaration), &format!("MGET {}", keys.join(" ")), &expected);
    }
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
    let mut site = Site::populated(old);
    let is_possible = old.name == new.name && old.is_cluster == new.is_cluster;
    assert_eq!(site.apply(old, new, restart), is_possible);
    if is_possible {
        site.settle(new);
    }
    site.verify(if is_possible { new } else { old });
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
    let mut site = Site::populated(BASE);
    assert!(site.apply(BASE, rdb, Restart::Full));
    expect(site.proxy(rdb), "SET later yes", "OK");
    assert!(site.apply(rdb, BASE, Restart::Full));
    site.verify(BASE);
    expect(site.proxy(BASE), "GET later", "yes");
}

#[test]
fn a_renamed_aof_directory_stops_the_automatic_takeover() {
    let persistence = "appendfsync everysec\nsave \"\"\nappenddirname typo";
    let renamed = Declaration { persistence, ..BASE };
    let original = Declaration { persistence: "appendfsync everysec\nsave \"\"", ..BASE };
    let mut site = Site::populated(original);
    for old in [original, renamed] {
        assert!(site.apply(old, renamed, Restart::Full));
        expect(site.first, "INFO deployment", "has not found its data files");
    }
    assert!(site.apply(renamed, original, Restart::Full));
    site.verify(original);
}

#[test]
fn an_outdated_file_under_a_former_name_stops_the_automatic_takeover() {
    let former = Declaration { persistence: RDB, ..BASE };
    let current = Declaration { persistence: "appendonly no\ndbfilename new.rdb", ..BASE };
    let mut site = Site::populated(former);
    assert!(site.apply(former, current, Restart::Rolling));
    expect(site.proxy(current), "SET later yes", "OK");
    assert!(site.apply(current, former, Restart::Full));
    expect(site.first, "INFO deployment", "has not found its data files");
    assert!(site.apply(former, current, Restart::Full));
    site.verify(current);
    expect(site.proxy(current), "GET later", "yes");
}
