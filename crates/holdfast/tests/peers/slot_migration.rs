//! Slot migration between Holdfast and Redis nodes, in both directions.

use crate::replication::PAIRS;
use crate::support::slot_migration::Pair;
use std::collections::BTreeSet;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use testkit::client::{Client, show};
use testkit::connection::{Address, Connection};
use testkit::{ClusterClient, Process, Program, Server, TestDir, until, wait_until};
use wire::slot::slot;

impl Pair {
    /// The slots that a node reports as owned and as open, with node IDs replaced by numbers.
    fn slots(&self, index: usize) -> String {
        let text = self.query(index, "CLUSTER NODES");
        let line = text.lines().find(|line| line.contains("myself")).expect("itself");
        let slots: Vec<&str> = line.split(' ').skip(8).collect();
        slots.join(" ").replace(&self.names[0], "0").replace(&self.names[1], "1")
    }

    /// `redis-cli --cluster` with the first node; what it printed, and whether it succeeded.
    fn tool(&self, subcommand: &str, options: &str) -> (bool, String) {
        let mut command = Command::new("redis-cli");
        command.args(["--cluster", subcommand, &format!("127.0.0.1:{}", self.ports[0])]);
        command.args(options.split_whitespace());
        // A migration that stalls at every slot runs into the general timeout.
        let output = Process::capture(command.stdin(Stdio::null())).output();
        (output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned())
    }

    fn reshard(&self, from: usize, to: usize, slots: u32) {
        let (from, to) = (&self.names[from], &self.names[to]);
        let line = format!("--cluster-from {from} --cluster-to {to} --cluster-slots {slots}");
        let (done, printed) = self.tool("reshard", &format!("{line} --cluster-yes"));
        assert!(done, "{printed}");
    }

    fn check(&self) {
        wait_until("the nodes agree", || self.tool("check", "").0);
        let (_, printed) = self.tool("check", "");
        assert!(printed.contains("[OK] All nodes agree about slots configuration."), "{printed}");
        assert!(printed.contains("[OK] All 16384 slots covered."), "{printed}");
        assert!(!printed.contains("WARNING"), "{printed}");
    }
}

/// The number of slots to reshard.
const SLOTS: u32 = 60;

/// Increments counters until stopped, and checks that each always has the expected value.
fn raise(ports: [u16; 2], stop: Arc<AtomicBool>, who: usize) -> JoinHandle<u64> {
    thread::spawn(move || {
        let connect = |address: Address| {
            assert!(ports.contains(&address.0.port()), "{address:?} is not a node of the pair");
            Connection::open(address)
        };
        let mut client = ClusterClient::new(Connection::open(ports[0]).unwrap(), &connect);
        let keys = (0..).map(|n| format!("{who}:{n}"));
        let keys: Vec<String> =
            keys.filter(|key| u32::from(slot(key.as_bytes())) < SLOTS).take(40).collect();
        let mut counts = [0u64; 40];
        let mut total = 0;
        while !stop.load(Ordering::Relaxed) {
            for (key, count) in keys.iter().zip(&mut counts) {
                *count += 1;
                let raised = show(&client.call(&format!("INCR {key}")).unwrap());
                assert_eq!(raised, format!(":{count}"), "{key}");
                total += 1;
            }
        }
        for (key, count) in keys.iter().zip(&counts) {
            assert_eq!(show(&client.call(&format!("GET {key}")).unwrap()), count.to_string());
        }
        // The client remembers each slot's owner, so it is redirected at least once for each move.
        let slots = BTreeSet::from_iter(keys.iter().map(|key| slot(key.as_bytes())));
        assert!(client.redirects >= 2 * slots.len(), "{} for {slots:?}", client.redirects);
        total
    })
}

/// Migrates slot 5061 manually, and checks the replies to clients at every step.
#[test]
fn a_slot_is_migrated_manually() {
    for (source, target) in PAIRS {
        let pair = Pair::start([source, target]);
        let (from, to) = (&pair.names[0], &pair.names[1]);
        let port = pair.ports[1];
        for words in ["SET bar 1", "SET x{bar} 2", "SET y{bar} 3"] {
            assert_eq!(pair.query(0, words), "+OK");
        }
        assert_eq!(pair.query(0, "PEXPIRE x{bar} 100000"), ":1");
        assert_eq!(pair.query(1, &format!("CLUSTER SETSLOT 5061 IMPORTING {from}")), "+OK");
        assert_eq!(pair.query(0, &format!("CLUSTER SETSLOT 5061 MIGRATING {to}")), "+OK");
        assert_eq!(pair.slots(0), "0-8191 [5061->-1]");
        assert_eq!(pair.slots(1), "8192-16383 [5061-<-0]");
        let ask = format!("-ASK 5061 127.0.0.1:{port}");
        assert_eq!(pair.query(0, "SET new{bar} 1"), ask);
        assert_eq!(pair.query(0, "GET bar"), "1");
        let again = "-TRYAGAIN Multiple keys request during rehashing of slot";
        assert_eq!(pair.query(0, "MGET bar new{bar}"), again);
        assert_eq!(pair.query(1, "GET bar"), format!("-MOVED 5061 127.0.0.1:{}", pair.ports[0]));
        let kept = "-ERR Can't assign hashslot 5061 to a different node while I still hold keys \
                    for this hash slot.";
        assert_eq!(pair.query(0, &format!("CLUSTER SETSLOT 5061 NODE {to}")), kept);
        let migrate = |key: &str| pair.query(0, &format!("MIGRATE 127.0.0.1 {port} {key} 0 5000"));
        assert_eq!(migrate("bar"), "+OK");
        assert_eq!(migrate("bar"), "+NOKEY");
        assert_eq!(pair.query(0, "MGET bar x{bar}"), again);
        assert_eq!(pair.query(0, "GET bar"), ask);
        assert_eq!(migrate("x{bar}"), "+OK");
        assert_eq!(migrate("y{bar}"), "+OK");
        assert_eq!(pair.query(0, "CLUSTER COUNTKEYSINSLOT 5061"), ":0");
        let mut asking = Client::connect(port);
        assert_eq!(asking.line("ASKING"), "+OK");
        assert_eq!(asking.line("MGET bar x{bar} y{bar}"), "[1 2 3]");
        for index in [1, 0] {
            assert_eq!(pair.query(index, &format!("CLUSTER SETSLOT 5061 NODE {to}")), "+OK");
        }
        assert_eq!(pair.slots(1), "5061 8192-16383");
        wait_until("the source knows", || pair.slots(0) == "0-5060 5062-8191");
        assert_eq!(pair.query(0, "GET bar"), format!("-MOVED 5061 127.0.0.1:{port}"));
        let left = Client::connect(port).integer("PTTL x{bar}");
        assert!((90_000..=100_000).contains(&left), "{left}");
        pair.check();
    }
}

#[test]
fn slots_are_resharded_under_writes() {
    for (source, target) in PAIRS {
        let pair = Pair::start([source, target]);
        let stop = Arc::new(AtomicBool::new(false));
        let load: Vec<_> = (0..3).map(|who| raise(pair.ports, Arc::clone(&stop), who)).collect();
        // The lowest slots move first, so those of the counters move there and back.
        pair.reshard(0, 1, SLOTS);
        pair.reshard(1, 0, SLOTS);
        pair.check();
        stop.store(true, Ordering::Relaxed);
        let metrics: Vec<_> = load.into_iter().map(|load| load.join().expect("no error")).collect();
        assert!(metrics.iter().all(|total| *total >= 40), "{metrics:?}");
    }
}

/// `redis-cli --cluster fix` repairs an interrupted migration.
#[test]
fn cluster_fix_repairs_an_open_slot() {
    for (source, target) in PAIRS {
        let pair = Pair::start([source, target]);
        for words in ["SET bar 1", "SET x{bar} 2", "SET y{bar} 3"] {
            assert_eq!(pair.query(0, words), "+OK");
        }
        let (from, to, port) = (&pair.names[0], &pair.names[1], pair.ports[1]);
        pair.query(1, &format!("CLUSTER SETSLOT 5061 IMPORTING {from}"));
        pair.query(0, &format!("CLUSTER SETSLOT 5061 MIGRATING {to}"));
        assert_eq!(pair.query(0, &format!("MIGRATE 127.0.0.1 {port} bar 0 5000")), "+OK");
        let (_, printed) = pair.tool("check", "");
        assert!(printed.contains("The following slots are open: 5061"), "{printed}");
        let (_, printed) = pair.tool("fix", "");
        assert!(printed.contains("Moving slot 5061"), "{printed}");
        pair.check();
        let seed = Connection::open(pair.ports[0]).unwrap();
        let reply = ClusterClient::new(seed, &Connection::open).call("MGET bar x{bar} y{bar}");
        assert_eq!(show(&reply.unwrap()), "[1 2 3]");
    }
}

/// Commands for both pairs. Each line goes to the node that it begins with, over one connection per
/// node. `A` and `B` stand for node IDs, `PA` and `PB` for ports, a dash for an empty argument.
const SAID: &str = "
0 CLUSTER SETSLOT
0 CLUSTER SETSLOT 1
0 CLUSTER SETSLOT 1 foo
0 CLUSTER SETSLOT x migrating B
0 CLUSTER SETSLOT 16384 stable
0 CLUSTER SETSLOT -1 stable
0 CLUSTER SETSLOT 8200 migrating B
0 CLUSTER SETSLOT 1 migrating abc
0 CLUSTER SETSLOT 1 importing B
0 CLUSTER SETSLOT 8200 importing zzz
0 CLUSTER SETSLOT 8200 importing B
0 CLUSTER SETSLOT 1 stable x
0 CLUSTER SETSLOT 1 node
0 CLUSTER SETSLOT 1 node foo
0 CLUSTER DELSLOTS 1
0 CLUSTER ADDSLOTS 1
0 CLUSTER SETSLOT 1 stable
0 CLUSTER SETSLOT 8200 stable
0 MULTI
0 CLUSTER DELSLOTS 1
0 CLUSTER ADDSLOTS 1
0 CLUSTER SETSLOT 1 stable
0 CLUSTER BUMPEPOCH
0 EXEC
0 SET bar 1
0 SET x{bar} 2
0 SET y{bar} 3
0 CLUSTER SETSLOT 5061 migrating B
1 CLUSTER SETSLOT 5061 importing A
0 GET bar
0 GET nope{bar}
0 MGET bar nope{bar}
0 MGET nope{bar} nope2{bar}
0 MGET bar x{bar}
0 SET new{bar} 1
0 MULTI
0 GET bar
0 GET nope{bar}
0 EXEC
0 MULTI
0 GET bar
0 GET x{bar}
0 EXEC
0 MULTI
0 MSET bar 1 nope{bar} 3
0 EXEC
0 ASKING
0 GET nope{bar}
1 GET bar
1 ASKING
1 GET bar
1 GET bar
1 ASKING
1 MGET bar x{bar}
1 ASKING
1 MGET bar bar
1 ASKING
1 PING
1 GET bar
1 ASKING
1 ASKING
1 GET bar
1 GET bar
1 ASKING
1 MULTI
1 SET q{bar} 1
1 GET q{bar}
1 EXEC
1 GET q{bar}
1 ASKING
1 FOO
1 GET q{bar}
1 ASKING
1 GET
1 GET q{bar}
1 READONLY
1 GET q{bar}
1 ASKING
1 GET q{bar}
1 READWRITE
1 RESTORE-ASKING w{bar} 0 x
1 ASKING x
0 MIGRATE 127.0.0.1 PB zz{bar} 0 1000
0 MIGRATE 127.0.0.1 PB bar 0 1000 copy
0 MIGRATE 127.0.0.1 PB bar 0 1000
0 MIGRATE 127.0.0.1 PB bar 0 1000 replace
0 GET bar
0 MIGRATE 127.0.0.1 PB - 0 1000 keys x{bar} y{bar} zz{bar}
0 GET x{bar}
0 MIGRATE 127.0.0.1 PB foo 0 100
1 ASKING
1 MGET bar x{bar} y{bar}
1 CLUSTER COUNTKEYSINSLOT 5061
0 CLUSTER COUNTKEYSINSLOT 5061
0 MIGRATE 127.0.0.1 PB k{bar} 0 x
0 MIGRATE 127.0.0.1 PB k{bar} x 0
0 MIGRATE 127.0.0.1 PB k{bar} 0 0 foo
0 MIGRATE 127.0.0.1 PB k{bar} 0 0 auth
0 MIGRATE 127.0.0.1 PB k{bar} 0 0 auth2 a
0 MIGRATE 127.0.0.1 PB k{bar} 0 0 keys a
0 MIGRATE a b c
0 MIGRATE 127.0.0.1 PB - 0 0 keys a b
1 MIGRATE 127.0.0.1 PA bar 0 1000 copy
1 MIGRATE 127.0.0.1 PA bar 1 1000 copy
1 MIGRATE 127.0.0.1 PA bar 0 1000 copy auth xx
1 MIGRATE 127.0.0.1 PA bar 0 1000 copy replace auth2 default xx
1 MIGRATE 127.0.0.1 1 bar 0 100
1 MIGRATE nowhere.invalid 1 bar 0 100
0 CLUSTER SETSLOT 5061 node B
0 MIGRATE 127.0.0.1 PB bar 0 1000 replace
1 CLUSTER SETSLOT 5061 node B
1 GET bar
1 CLUSTER SETSLOT 5061 node B
0 GET bar
0 CLUSTER SETSLOT 5061 stable
";

#[test]
fn replies_are_those_of_redis() {
    let programs = [[Program::Redis; 2], [Program::Holdfast; 2]];
    let answers = programs.map(|programs| {
        let pair = Pair::start(programs);
        let mut clients = pair.ports.map(Client::connect);
        let argument = |word: &str| match word {
            "A" => pair.names[0].clone(),
            "B" => pair.names[1].clone(),
            "PA" => pair.ports[0].to_string(),
            "PB" => pair.ports[1].to_string(),
            "-" => String::new(),
            word => word.to_owned(),
        };
        let said = SAID.lines().filter(|line| !line.is_empty()).map(|line| {
            let words: Vec<String> = line[2..].split(' ').map(argument).collect();
            let at = usize::from(line.starts_with('1'));
            let mut reply = clients[at].call(&words);
            for (index, port) in pair.ports.iter().enumerate() {
                reply = reply.replace(&port.to_string(), &format!("P{index}"));
            }
            format!("{line}\n    {reply}")
        });
        said.collect::<Vec<_>>()
    });
    let [theirs, ours] = &answers;
    for (theirs, ours) in theirs.iter().zip(ours) {
        assert_eq!(ours, theirs);
    }
}

/// Each program reads the open slots that the other saved.
#[test]
fn open_slots_survive_a_restart() {
    for programs in [[Program::Redis, Program::Holdfast], [Program::Holdfast, Program::Redis]] {
        let dir = TestDir::new();
        let arguments = ["--cluster-enabled", "yes", "--save", ""];
        let server = Server::of(programs[0], dir, &arguments);
        let mut client = server.client();
        let peer = Program::Redis.start_with(&arguments);
        let id = peer.client().line("CLUSTER MYID");
        client.repeat_until(&format!("CLUSTER MEET 127.0.0.1 {}", peer.port), "+OK");
        client.wait_for_text("CLUSTER NODES", &id);
        assert_eq!(client.line("CLUSTER ADDSLOTS 1 2"), "+OK");
        assert_eq!(client.line(&format!("CLUSTER SETSLOT 2 MIGRATING {id}")), "+OK");
        assert_eq!(client.line(&format!("CLUSTER SETSLOT 7 IMPORTING {id}")), "+OK");
        let open = format!("1-2 [2->-{id}] [7-<-{id}]");
        let file = server.dir.file("nodes.conf");
        until("it is saved", || std::fs::read_to_string(&file).ok()?.find(&open));
        let (_, dir) = server.stop(rustix::process::Signal::KILL);
        let server = Server::of(programs[1], dir, &arguments);
        let mut client = server.client();
        client.wait_for_text("CLUSTER NODES", &open);
    }
}
