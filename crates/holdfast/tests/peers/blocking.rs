//! Blocking commands: which client is served, in which order, and how blocking ends.
//!
//! Each scenario runs against Holdfast and `redis-server`, and the replies must be equal. When one
//! transaction pushes to several keys of a blocked client, Holdfast, like Redis since 7.2, serves
//! it from the first key that it named, not from the first one written. No scenario covers that.

use crate::support::slot_migration::Pair;
use std::process::{Command, Stdio};
use testkit::client::{Client, request};
use testkit::{Program, Server};
use wire::slot::slot;

/// A server, and the replies that its clients have received so far.
struct Stage {
    server: Server,
    teller: Client,
    waiting: usize,
    heard: Vec<String>,
}

impl Stage {
    /// Runs a scenario against both servers, and returns Holdfast's replies.
    fn both(story: impl Fn(&mut Stage)) -> Vec<String> {
        let [ours, theirs] = [Program::Holdfast, Program::Redis].map(|program| {
            let server = program.start();
            let teller = server.client();
            let mut stage = Stage { server, teller, waiting: 0, heard: Vec::new() };
            story(&mut stage);
            stage.heard
        });
        for (at, (one, other)) in ours.iter().zip(&theirs).enumerate() {
            assert_eq!(one, other, "ours and theirs, after {:?}", &ours[..at]);
        }
        assert_eq!(ours.len(), theirs.len());
        ours
    }

    /// A new client that blocks on this command.
    fn wait(&mut self, words: &str) -> Client {
        let mut client = self.server.client();
        self.wait_on(&mut client, words);
        client
    }

    /// Blocks `client` on this command.
    fn wait_on(&mut self, client: &mut Client, words: &str) {
        client.send(&request(&words.split(' ').collect::<Vec<_>>()));
        self.waiting += 1;
        self.settle();
    }

    /// Waits until the expected number of clients are blocked.
    fn settle(&mut self) {
        self.teller.wait_for_info("blocked_clients", &self.waiting.to_string());
    }

    /// Commands, each with its reply.
    fn query(&mut self, lines: &[&str]) {
        for line in lines {
            let reply = self.teller.line(line);
            self.heard.push(format!("{line}: {reply}"));
        }
    }

    /// Reads the reply of a blocked client.
    fn hear(&mut self, client: &mut Client) -> String {
        let reply = client.rest_or_reply();
        self.waiting -= 1;
        self.heard.push(format!("waited: {reply}"));
        reply
    }
}

#[test]
fn blocked_clients_are_served_in_fifo_order() {
    Stage::both(|stage| {
        let mut first = stage.wait("BLPOP one two 0");
        let mut second = stage.wait("BRPOP two one 0");
        let mut third = stage.wait("BLMOVE one three LEFT RIGHT 0");
        let mut fourth = stage.wait("BLMPOP 0 2 one three RIGHT COUNT 5");
        stage.query(&["RPUSH two a"]);
        assert_eq!(stage.hear(&mut first), "[two a]");
        stage.query(&["RPUSH one b c"]);
        assert_eq!(stage.hear(&mut second), "[one c]");
        // A moved element immediately serves the next client.
        assert_eq!(stage.hear(&mut third), "b");
        assert_eq!(stage.hear(&mut fourth), "[three [b]]");
        stage.query(&["EXISTS one two three"]);

        // A transaction completes before any blocked client is served.
        let mut other = stage.wait("BLPOP two one 0");
        let mut one = stage.wait("BLPOP one two 0");
        stage.query(&["MULTI", "RPUSH two d", "DEL two", "SET one x", "EXEC"]);
        stage.query(&["DEL one", "MULTI", "LPUSH two e", "LPUSH two f", "EXEC"]);
        assert_eq!(stage.hear(&mut other), "[two f]");
        assert_eq!(stage.hear(&mut one), "[two e]");

        // A key of another type does not unblock the client.
        let mut least = stage.wait("BZPOPMIN key 0");
        let mut left = stage.wait("BLPOP key 0");
        let mut most = stage.wait("BZMPOP 0 2 other key MAX");
        stage.query(&["RPUSH key h"]);
        assert_eq!(stage.hear(&mut left), "[key h]");
        stage.query(&["ZADD key 1 i 2 j"]);
        assert_eq!(stage.hear(&mut least), "[key i 1]");
        assert_eq!(stage.hear(&mut most), "[key [[j 2]]]");
        stage.settle();
        stage.query(&["DBSIZE"]);
    });
}

#[test]
fn any_command_that_creates_the_key_unblocks_clients() {
    Stage::both(|stage| {
        stage.query(&["RPUSH list a", "ZADD set 1 m", "SELECT 1", "RPUSH list b", "SELECT 0"]);
        let ways = [
            ("BLPOP to 0", &["RENAME list to"][..]),
            ("BZPOPMAX to 0", &["COPY set to"]),
            ("BRPOPLPUSH to from 0", &["RPUSH from c", "LMOVE from to LEFT LEFT"]),
            ("BZPOPMIN to 0", &["DEL to", "ZUNIONSTORE to 1 set"]),
            ("BLPOP to 0", &["RPUSHX to d", "LINSERT to BEFORE a b", "RPUSH to e"]),
            ("BLPOP list 0", &["SELECT 1", "MOVE list 0", "SELECT 0"]),
            ("BLPOP list 0", &["SELECT 1", "RPUSH list f", "SWAPDB 0 1", "SELECT 0"]),
        ];
        for (wait, way) in ways {
            let mut client = stage.wait(wait);
            stage.query(way);
            stage.hear(&mut client);
            stage.settle();
        }
    });
}

/// MONITOR shows a blocking command when it arrives, and not again when it is served.
#[test]
fn monitor_shows_a_blocking_command_once() {
    Stage::both(|stage| {
        let mut monitor = stage.server.client();
        assert_eq!(monitor.line("MONITOR"), "+OK");
        let mut client = stage.wait("BLPOP k 0");
        stage.query(&["RPUSH k a", "ECHO end"]);
        stage.hear(&mut client);
        let mut shown = String::new();
        while !shown.contains("ECHO") {
            let line = monitor.rest_or_reply();
            shown = line.split_once("] ").expect("time and client").1.to_owned();
            if !shown.contains("INFO") {
                stage.heard.push(shown.clone());
            }
        }
    });
}

#[test]
fn blocking_ends_on_timeout_unblock_or_disconnect() {
    let heard = Stage::both(|stage| {
        for words in ["BLPOP k", "BZPOPMIN k l", "BLMOVE k l LEFT LEFT", "BRPOPLPUSH k l"] {
            let (mut old, mut new) = (stage.server.client(), stage.server.client());
            new.line("HELLO 3");
            for client in [&mut old, &mut new] {
                stage.heard.push(client.line(&format!("{words} 0.01")));
            }
        }
        stage.query(&["BLMPOP 0.01 1 k LEFT", "BZMPOP 0.01 2 k l MIN COUNT 3", "BLPOP k -1"]);
        stage.query(&["BLPOP k x", "BLMPOP 0 0 k LEFT", "BLMOVE k l UP LEFT 0"]);
        stage.query(&["SET s x", "BLPOP s 0", "BLPOP k s 0", "DEL s"]);
        stage.query(&["MULTI", "BLPOP k 0", "BLMOVE k l LEFT LEFT 0", "BZPOPMAX k 0", "EXEC"]);

        for (how, told) in [("", "(null)"), (" TIMEOUT", "(null)"), (" ERROR", "-UNBLOCKED ")] {
            let mut client = stage.server.client();
            let id = client.integer("CLIENT ID");
            stage.wait_on(&mut client, "BLPOP k 0");
            let list = stage.teller.line(&format!("CLIENT LIST ID {id}"));
            assert!(list.contains(" flags=b ") && list.contains(" cmd=blpop "), "{list}");
            let unblock = |stage: &mut Stage| {
                let done = stage.teller.line(&format!("CLIENT UNBLOCK {id}{how}"));
                stage.heard.push(done);
            };
            unblock(stage);
            assert!(stage.hear(&mut client).starts_with(told));
            unblock(stage);
            assert_eq!(client.line("PING"), "+PONG");
        }

        // One client closes, one half-closes, one is killed; the last has pipelined more commands.
        let gone = stage.wait("BLPOP k 0");
        let mut ending = stage.wait("BLPOP k 0");
        let mut killed = stage.server.client();
        let id = killed.integer("CLIENT ID");
        stage.wait_on(&mut killed, "BLPOP k 0");
        let mut last = stage.server.client();
        stage.wait_on(&mut last, "BLPOP k 0");
        last.send(b"ECHO behind\r\n");
        drop(gone);
        ending.finish();
        assert_eq!(stage.teller.line(&format!("CLIENT KILL ID {id}")), ":1");
        stage.waiting -= 3;
        stage.settle();
        stage.query(&["RPUSH k a"]);
        assert_eq!(stage.hear(&mut last), "[k a]");
        stage.heard.push(last.rest_or_reply());
        stage.settle();
    });
    assert!(heard.iter().any(|line| line == "EXEC: [(null) (null) (null)]"), "{heard:?}");
}

#[test]
fn becoming_a_replica_unblocks_clients() {
    Stage::both(|stage| {
        let mut client = stage.wait("BLPOP k 0");
        stage.query(&["REPLICAOF 127.0.0.1 1"]);
        let told = stage.hear(&mut client);
        assert!(told.starts_with("-UNBLOCKED force unblock"), "{told}");
        assert_eq!(client.rest_or_reply(), "", "it is closed");
        stage.settle();
        stage.query(&["BLPOP k 0", "REPLICAOF NO ONE"]);
    });
}

/// A Redis replica has the remaining elements, and nothing more.
#[test]
fn pops_by_blocked_clients_are_replicated() {
    let ours = Server::start();
    let port = ours.port.to_string();
    let replica = ["--save", "", "--replicaof", "127.0.0.1", &port];
    let replica = Program::Redis.start_with(&replica);
    let mut teller = ours.client();
    teller.wait_for_info("connected_slaves", "1");
    let mut stage = Stage { server: ours, teller, waiting: 0, heard: Vec::new() };
    let waits = ["BLPOP k 0", "BLMOVE k l LEFT RIGHT 0", "BRPOP l 0", "BLMPOP 0 1 k LEFT COUNT 2"];
    let mut clients = waits.map(|words| stage.wait(words));
    stage.query(&["RPUSH k a b c d e"]);
    let told = clients.each_mut().map(|client| stage.hear(client));
    assert_eq!(told, ["[k a]", "b", "[l b]", "[k [c d]]"]);
    let mut client = stage.wait("BZPOPMAX z 0");
    stage.query(&["MULTI", "ZADD z 1 a 2 b", "INCR n", "EXEC"]);
    stage.hear(&mut client);
    assert_eq!(stage.teller.line("WAIT 1 60000"), ":1");
    let mut replica = replica.client();
    for line in ["LRANGE k 0 -1", "EXISTS l", "ZRANGE z 0 -1", "GET n", "DBSIZE"] {
        assert_eq!(replica.line(line), stage.teller.line(line), "{line}");
    }
}

#[test]
fn redis_cli_runs_a_blocking_command() {
    let server = Server::start();
    let mut command = Command::new("redis-cli");
    command.args(["-p", &server.port.to_string(), "blpop", "one", "two", "60"]);
    let waits = command.stdout(Stdio::piped()).spawn().expect("redis-cli runs");
    let mut client = server.client();
    client.wait_for_info("blocked_clients", "1");
    assert_eq!(client.line("RPUSH two x"), ":1");
    let output = waits.wait_with_output().expect("it ends");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "two\nx\n");
}

/// A client blocked on the source node is redirected once the key has migrated, not before.
#[test]
fn a_blocked_client_is_redirected_when_its_slot_migrates() {
    let story = |program| {
        let pair = Pair::start([program, program]);
        let at = slot(b"bar");
        let mut clients = pair.ports.map(Client::connect);
        let mut waiters = pair.ports.map(Client::connect);

        let [old, new] = &mut clients;
        waiters[0].send(b"BLPOP bar 0\r\n");
        old.wait_for_info("blocked_clients", "1");
        new.ok(&format!("CLUSTER SETSLOT {at} IMPORTING {}", pair.names[0]));
        old.ok(&format!("CLUSTER SETSLOT {at} MIGRATING {}", pair.names[1]));
        // A client may block on the target node, whatever else happens in the cluster.
        waiters[1].send(b"ASKING\r\nBLPOP bar 0\r\n");
        assert_eq!(waiters[1].rest_or_reply(), "+OK");
        new.wait_for_info("blocked_clients", "1");
        old.ok(&format!("CLUSTER SETSLOT 1 MIGRATING {}", pair.names[1]));
        new.ok(&format!("CLUSTER SETSLOT 1 IMPORTING {}", pair.names[0]));
        for client in [&mut *old, &mut *new] {
            client.ok("CLUSTER SETSLOT 1 STABLE");
        }
        old.wait_for_info("blocked_clients", "1");
        new.wait_for_info("blocked_clients", "1");
        new.ok("ASKING");
        let pushed = new.line("RPUSH bar x");
        let served = waiters[1].rest_or_reply();
        new.ok(&format!("CLUSTER SETSLOT {at} NODE {}", pair.names[1]));
        old.ok(&format!("CLUSTER SETSLOT {at} NODE {}", pair.names[1]));
        let moved = waiters[0].rest_or_reply().replace(&pair.ports[1].to_string(), "PORT");
        old.wait_for_info("blocked_clients", "0");
        [pushed, served, moved]
    };
    let expected = [":1", "[bar x]", "-MOVED 5061 127.0.0.1:PORT"];
    std::thread::scope(|scope| {
        let theirs = scope.spawn(|| story(Program::Redis));
        assert_eq!(story(Program::Holdfast), expected, "ours");
        assert_eq!(theirs.join().expect("it ends"), expected, "redis-server");
    });
}
