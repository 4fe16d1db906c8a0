//! CLUSTER MIGRATESLOTS between real processes, and the tools that use it.

use crate::lossless_tools::recovery::trust;
use crate::support::admin::Nodes;
use rustix::process::Signal;
use std::fs;
use std::process::Command;
use testkit::client::{Client, items, show};
use testkit::connection::text;
use testkit::{
    Outcome, Process, Program, Server, ServerOptions, TestDir, holdfast, holdfast_command,
    lossless, ports, until, wait_until,
};

/// The slot of the hash tag `{b}`, which the first of two nodes owns.
const SLOT: u16 = 3300;

/// A source with slots 0 to 8191 and a target with the others.
struct Pair {
    source: Server,
    target: Server,
}

fn node(arguments: &[&str]) -> ServerOptions {
    ServerOptions::new(Program::Holdfast).cluster_node(60_000).no_sync_delay().args(arguments)
}

/// A client that has authenticated, if the server has a password.
fn client(server: &Server) -> Client {
    let mut client = server.client();
    client.line("AUTH secret");
    client
}

fn ok(server: &Server, line: &str) {
    client(server).ok(line);
}

fn id(server: &Server) -> String {
    client(server).line("CLUSTER MYID")
}

fn wait_for(server: &Server, line: &str, part: &str) {
    wait_until(&format!("{line} shows {part}"), || client(server).line(line).contains(part));
}

/// The state and the message of a node's newest job, once it has ended.
fn outcome(server: &Server) -> String {
    until("the job ends", || {
        let jobs = items(client(server).ask(&["CLUSTER", "GETSLOTMIGRATIONS"]));
        let fields = items(jobs.into_iter().next()?);
        let (state, message) = (text(&fields[17]), text(&fields[19]));
        let has_ended = ["success", "failed", "cancelled"].contains(&&*state);
        has_ended.then(|| format!("{state} {message}").trim_end().to_string())
    })
}

fn start_job(from: &Server, to: &Server) {
    ok(from, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {}", id(to)));
}

fn migrate(from: &Server, to: &Server) -> String {
    start_job(from, to);
    outcome(from)
}

impl Pair {
    fn start(arguments: &[&str]) -> Self {
        Self::of(node(arguments).start(), node(arguments).start())
    }

    fn of(source: Server, target: Server) -> Self {
        ok(&source, "CLUSTER ADDSLOTSRANGE 0 8191");
        ok(&target, "CLUSTER ADDSLOTSRANGE 8192 16383");
        ok(&source, &format!("CLUSTER MEET 127.0.0.1 {}", target.port));
        let pair = Pair { source, target };
        pair.wait_for("CLUSTER INFO", "cluster_state:ok");
        pair
    }

    /// Waits until the replies of both nodes contain this text.
    fn wait_for(&self, line: &str, part: &str) {
        wait_for(&self.source, line, part);
        wait_for(&self.target, line, part);
    }

    fn add_replica(&self, primary: &Server) -> Server {
        let replica = node(&[]).start();
        ok(&replica, &format!("CLUSTER MEET 127.0.0.1 {}", primary.port));
        wait_for(&replica, &format!("CLUSTER REPLICATE {}", id(primary)), "+OK");
        wait_for(&replica, "INFO replication", "master_link_status:up");
        self.wait_for("CLUSTER NODES", &id(&replica));
        replica
    }

    /// Adds a replica to each node, and a spare. Returns these three, once all five are a
    /// deployment whose manager is paused, and whose witnesses are the two replicas and the target.
    fn enable_lossless(&self) -> [Server; 3] {
        let replicas = [&self.source, &self.target].map(|primary| self.add_replica(primary));
        let ([first, second], spare) = (replicas, node(&[]).start());
        let all = [&first, &second, &self.target, &self.source, &spare];
        for server in all {
            ok(server, "CONFIG SET cluster-allow-replica-migration no");
        }
        lossless::enable("shop", 2, &all, &[]).expect("a deployment");
        for server in all {
            ok(server, "CONFIG SET deployment-paused yes");
        }
        [first, second, spare]
    }

    fn migrate(&self) -> String {
        migrate(&self.source, &self.target)
    }

    fn moved(&self) -> String {
        format!("-MOVED {SLOT} 127.0.0.1:{}", self.target.port)
    }

    /// Starts a job that cannot proceed until [`Pair::release`].
    fn start_held_job(&self) {
        ok(&self.target, "CLIENT PAUSE 600000 WRITE");
        start_job(&self.source, &self.target);
        wait_for(&self.source, "CLUSTER GETSLOTMIGRATIONS", "TRYAGAIN");
    }

    fn release(&self) {
        ok(&self.target, "CLIENT UNPAUSE");
    }
}

/// Values of every type, small and large, and the reads that show them.
fn fill(client: &mut Client) -> Vec<&'static str> {
    let many = |item: fn(u32) -> String| (0..3000).map(item).collect::<String>();
    let writes = [
        "SET {b}string value PXAT 4102444800000".into(),
        format!("SET {{b}}large {}", "x".repeat(3 << 20)),
        "PFADD {b}hll a b c".into(),
        format!("RPUSH {{b}}list{}", many(|n| format!(" {n}"))),
        format!("SADD {{b}}set{}", many(|n| format!(" m{n}"))),
        format!("ZADD {{b}}zset{}", many(|n| format!(" {n}.5 m{n}"))),
        format!("HSET {{b}}hash{}", many(|n| format!(" f{n} {n}"))),
        "HPEXPIREAT {b}hash 4102444800001 FIELDS 1 f7".into(),
        "PEXPIREAT {b}hash 4102444800002".into(),
        "XADD {b}stream 1-1 a 1".into(),
        "XADD {b}stream 2-1 b 2".into(),
        "XGROUP CREATE {b}stream group 0".into(),
        "XREADGROUP GROUP group reader STREAMS {b}stream >".into(),
        "XDEL {b}stream 1-1".into(),
        "XGROUP CREATE {b}empty group $ MKSTREAM".into(),
    ];
    for line in &writes {
        assert!(!client.line(line).starts_with('-'), "{line:.40}");
    }
    vec![
        "DEBUG DIGEST-VALUE {b}string {b}large {b}hll {b}list {b}set {b}zset {b}hash {b}stream",
        "PEXPIRETIME {b}string",
        "PEXPIRETIME {b}hash",
        "HPEXPIRETIME {b}hash FIELDS 2 f7 f8",
        "XPENDING {b}stream group",
        "XINFO STREAM {b}stream",
        "XINFO GROUPS {b}empty",
        "DBSIZE",
    ]
}

fn read_all(server: &Server, reads: &[&str]) -> Vec<String> {
    let mut client = client(server);
    client.line("READONLY");
    let replies: Vec<String> = reads.iter().map(|line| client.line(line)).collect();
    assert!(replies.iter().all(|reply| !reply.starts_with('-')), "{replies:?}");
    replies
}

#[test]
fn every_type_reaches_the_target_its_replica_and_its_aof() {
    let mut pair = Pair::start(&["--appendonly", "yes", "--enable-debug-command", "yes"]);
    let reads = fill(&mut client(&pair.source));
    let expected = read_all(&pair.source, &reads);
    assert_eq!(pair.migrate(), "success");
    assert_eq!(read_all(&pair.target, &reads), expected);
    assert_eq!(client(&pair.source).line("GET {b}string"), pair.moved());
    for server in [&mut pair.source, &mut pair.target] {
        server.process.kill();
        server.restart();
    }
    pair.wait_for("CLUSTER INFO", "cluster_state:ok");
    assert_eq!(read_all(&pair.target, &reads), expected);
    assert_eq!(client(&pair.source).line("DBSIZE"), ":0");

    let replicas = [&pair.source, &pair.target].map(|primary| pair.add_replica(primary));
    assert_eq!(migrate(&pair.target, &pair.source), "success");
    wait_for(&replicas[1], "DBSIZE", ":0");
    wait_until("the replica serves the slot", || {
        let mut client = client(&replicas[0]);
        client.line("READONLY") + &client.line("GET {b}string") == "+OKvalue"
    });
    assert_eq!(read_all(&replicas[0], &reads[1..]), expected[1..]);
}

#[test]
fn writes_transactions_and_scripts_during_the_copy_are_redirected_once_and_kept() {
    let pair = Pair::start(&[]);
    let mut writer = client(&pair.source);
    for first in (0..40_000).step_by(1000) {
        let pairs: String = (first..first + 1000).map(|n| format!(" {{b}}{n} 0")).collect();
        assert_eq!(writer.line(&format!("MSET{pairs}")), "+OK");
    }
    start_job(&pair.source, &pair.target);
    let script = "redis.call('RENAME',KEYS[1],KEYS[2])return(redis.call('INCR',KEYS[3]))";
    let mut done = 0;
    loop {
        let rename = format!("EVAL {script} 3 {{b}}{done} {{b}}renamed{done} {{b}}count");
        let lines = ["MULTI", &rename, &format!("RPUSH {{b}}list {done}"), "EXEC"];
        let replies = writer.lines(&lines);
        if replies.contains(&pair.moved()) {
            break;
        }
        done += 1;
        assert_eq!(replies[3], format!("[:{done} :{done}]"));
        if done == 40_000 {
            break;
        }
    }
    assert_eq!(outcome(&pair.source), "success");
    let mut reader = client(&pair.target);
    assert_eq!(reader.line("MGET {b}count {b}0"), format!("[{done} (null)]"));
    assert_eq!(reader.integer("LLEN {b}list"), done);
    assert_eq!(reader.integer("DBSIZE"), 40_002);
    assert_eq!(reader.line("KEYS *renamed*").split(' ').count() as i64, done);
}

#[test]
fn blocked_clients_and_shard_subscribers_are_sent_to_the_target() {
    let pair = Pair::start(&["--notify-keyspace-events", "AKE"]);
    ok(&pair.source, "SET {b}key 1");
    let (mut blocked, mut subscriber) = (client(&pair.source), client(&pair.source));
    blocked.send(b"BLPOP {b}queue 0\r\n");
    wait_for(&pair.source, "INFO clients", "blocked_clients:1");
    assert_eq!(subscriber.line("SSUBSCRIBE {b}news"), "[ssubscribe {b}news :1]");
    let mut observers = [&pair.source, &pair.target].map(client);
    for observer in &mut observers {
        observer.line("PSUBSCRIBE __key*");
    }
    assert_eq!(pair.migrate(), "success");
    assert_eq!(show(&blocked.read()), pair.moved());
    assert_eq!(show(&subscriber.read()), "[sunsubscribe {b}news :0]");
    for observer in &mut observers {
        assert_eq!(observer.line("PING"), "[pong ]", "to clients, the key has not changed");
    }
}

#[test]
fn the_source_authenticates_with_its_password_or_as_the_replication_user() {
    let pair = Pair::start(&["--requirepass", "secret"]);
    ok(&pair.source, "SET {b}key 1");
    ok(&pair.source, "CONFIG SET masteruser mover masterauth other");
    assert!(pair.migrate().contains("WRONGPASS"));
    for rules in ["on >other +psync +replconf +ping", "+cluster|syncslots ~a*"] {
        ok(&pair.target, &format!("ACL SETUSER mover {rules}"));
        assert!(pair.migrate().contains("NOPERM"), "{rules}");
    }
    ok(&pair.target, "ACL SETUSER mover %W~*");
    assert_eq!(pair.migrate(), "success");
    assert_eq!(migrate(&pair.target, &pair.source), "success");
    assert_eq!(client(&pair.source).line("GET {b}key"), "1");
}

#[test]
fn the_link_uses_tls_if_the_cluster_does() {
    let start = || node(&[]).tls().start();
    let (source, target) = (start(), start());
    let pair = Pair::of(source, target);
    ok(&pair.source, "SET {b}key 1");
    assert_eq!(pair.migrate(), "success");
    assert_eq!(client(&pair.target).line("GET {b}key"), "1");
}

#[test]
fn a_target_without_room_evicts_nothing_and_the_source_keeps_the_slot() {
    let pair = Pair::start(&["--maxmemory-policy", "allkeys-random"]);
    let (mut source, mut target) = (client(&pair.source), client(&pair.target));
    for number in 0..200 {
        source.line(&format!("SET {{b}}{number} {}", "x".repeat(100_000)));
        target.line(&format!("SET {{a}}{number} value"));
    }
    let used = target.number("used_memory");
    ok(&pair.target, &format!("CONFIG SET maxmemory {}", used + 10_000_000));
    assert!(pair.migrate().contains("replied: OOM"));
    assert_eq!([source.integer("DBSIZE"), target.integer("DBSIZE")], [200, 200]);
    assert_eq!(target.info("evicted_keys"), "0");
    ok(&pair.target, "CONFIG SET maxmemory 0");
    assert_eq!(pair.migrate(), "success");
    assert_eq!(target.integer("DBSIZE"), 400);
}

#[test]
fn a_job_excludes_other_migrations_of_its_slots_until_it_is_cancelled() {
    let pair = Pair::start(&[]);
    let (mut source, target) = (client(&pair.source), id(&pair.target));
    assert_eq!(source.line("CLUSTER CANCELSLOTMIGRATIONS"), "-ERR No migrations ongoing");
    pair.start_held_job();
    assert_eq!(source.line("INCR {b}key"), ":1");
    let again = source.line(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 4000 NODE {target}"));
    assert_eq!(again, format!("-ERR I am already migrating slot {SLOT}."));
    let manual = format!("CLUSTER SETSLOT {SLOT} MIGRATING {target}");
    assert_eq!(source.line(&manual), "-ERR Slot export in progress.");
    assert_eq!(source.line("CLUSTER CANCELSLOTMIGRATIONS"), "+OK");
    assert_eq!(outcome(&pair.source), "cancelled");
    pair.release();
    assert_eq!(source.line("INCR {b}key"), ":2");
    assert_eq!(source.line(&manual), "+OK");
    let open = source.line(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 4000 NODE {target}"));
    assert_eq!(open, "-ERR Slots are being manually migrated");
}

#[test]
fn invalid_requests_start_no_job() {
    let pair = Pair::start(&[]);
    let (mut source, [own, to]) = (client(&pair.source), [&pair.source, &pair.target].map(id));
    for (arguments, error) in [
        (format!("SLOTSRANGE 5 4 NODE {to}"), "Start slot number 5 is greater than end slot"),
        (format!("SLOTSRANGE 0 16384 NODE {to}"), "Invalid or out of range slot"),
        (
            format!("SLOTSRANGE 0 5 3 9 NODE {to}"),
            "Slot range 3-9 overlaps with previous range 0-5",
        ),
        (format!("SLOTSRANGE 8000 9000 NODE {to}"), "Requested slots span multiple shards"),
        (format!("SLOTSRANGE 9000 9000 NODE {to}"), "Slots are not served by this node."),
        (format!("SLOTSRANGE 0 0 NODE {own}"), "Target node can not be this node."),
        (format!("SLOTSRANGE 0 0 NODE {to} SLOTSRANGE 0 1 NODE {to}"), "Slot ranges in migrations"),
        (format!("SLOTSRANGE 0 0 NODE {}", "a".repeat(40)), "Unknown node name"),
        (format!("SLOTSRANGE 0 0 NODE {to} more"), "syntax error"),
    ] {
        let reply = source.line(&format!("CLUSTER MIGRATESLOTS {arguments}"));
        assert!(reply.starts_with(&format!("-ERR {error}")), "{arguments}: {reply}");
    }
    assert_eq!(source.line("CLUSTER GETSLOTMIGRATIONS"), "[]");
}

#[test]
fn the_keys_of_given_slots_are_listed_until_the_target_lists_them() {
    let pair = Pair::start(&[]);
    let replica = pair.add_replica(&pair.source);
    ok(&pair.source, "SET {b}key 1");
    // GIVE waits for the replica.
    replica.process.signal(Signal::STOP);
    start_job(&pair.source, &pair.target);
    wait_for(&pair.source, "CLUSTER GETSLOTMIGRATIONS", "failover-granted");
    let list = |server| {
        ["DBSIZE", "KEYS *", "KEYS {b}key", "SCAN 0"].map(|line| client(server).line(line))
    };
    let (all, none) =
        ([":1", "[{b}key]", "[{b}key]", "[0 [{b}key]]"], [":0", "[]", "[]", "[0 []]"]);
    assert_eq!([list(&pair.source), list(&pair.target)], [all, none]);
    replica.process.signal(Signal::CONT);
    assert_eq!(outcome(&pair.source), "success");
    assert_eq!([list(&pair.source), list(&pair.target)], [none, all]);
}

#[test]
fn the_source_takes_back_given_slots_when_their_target_is_forgotten() {
    let mut pair = Pair::start(&["--cluster-require-full-coverage", "no"]);
    let (replica, target) = (pair.add_replica(&pair.source), id(&pair.target));
    ok(&pair.source, "SET {b}key 1");
    // GIVE waits for the replica.
    replica.process.signal(Signal::STOP);
    start_job(&pair.source, &pair.target);
    wait_for(&pair.source, "CLUSTER GETSLOTMIGRATIONS", "failover-granted");
    pair.target.process.kill();
    replica.process.signal(Signal::CONT);
    assert!(client(&pair.source).line("GET {b}key").starts_with("-CLUSTERDOWN"));
    ok(&pair.source, &format!("CLUSTER FORGET {target}"));
    wait_for(&pair.source, "INCR {b}key", ":2");
    assert!(outcome(&pair.source).starts_with("failed The slots were taken back"));
}

/// Files that commit 32a2bab1 wrote during a cutover: the source has GIVE, and the target has TAKE
/// but has not claimed the slot. The source's replica is down.
fn start_from_fixtures(keeps_line: impl Fn(&str) -> bool, rdb: Option<&[u8]>) -> Pair {
    let first = ports::reserve_range(3);
    let start = |index: u16, nodes: &str, file: Option<(&str, &[u8])>, aof| {
        let renumber = |text: String, n: u16| {
            text.replace(
                &format!(":2300{0}@3300{0}", n + 1),
                &format!(":{}@{}", first + n, first + n + 10_000),
            )
        };
        let lines = nodes.split_inclusive('\n').filter(|line| keeps_line(line)).collect();
        let dir = TestDir::new();
        fs::write(dir.file("nodes.conf"), (0..3).fold(lines, renumber)).unwrap();
        if let Some((name, bytes)) = file {
            fs::write(dir.file(name), bytes).unwrap();
        }
        let options = node(&["--cluster-node-timeout", "2000", "--appendonly", aof]);
        options.port(first + index).try_start_in(dir).expect("it starts")
    };
    let aof = &include_bytes!("../fixtures/32a2bab1/target.aof")[..];
    let (source, target) = (
        include_str!("../fixtures/32a2bab1/source.conf"),
        include_str!("../fixtures/32a2bab1/target.conf"),
    );
    Pair {
        source: start(0, source, rdb.map(|rdb| ("dump.rdb", rdb)), "no"),
        target: start(1, target, Some(("appendonly.aof", aof)), "yes"),
    }
}

#[test]
fn a_cutover_continues_from_the_markers_in_each_file_format() {
    let rdb = &include_bytes!("../fixtures/32a2bab1/source.rdb")[..];
    let from_rdb = start_from_fixtures(|line| !line.contains("givenSlots"), Some(rdb));
    let from_nodes_conf = start_from_fixtures(|_| true, None);
    for (pair, keys) in [(from_rdb, ":1"), (from_nodes_conf, ":0")] {
        wait_for(&pair.target, "GET {b}key", "value");
        wait_for(&pair.source, "GET {b}key", &pair.moved());
        wait_for(&pair.source, "CLUSTER GETSLOTMIGRATIONS", "name 63dc20ae");
        assert_eq!(outcome(&pair.source), "success");
        assert_eq!(client(&pair.source).line("DBSIZE"), keys);
        assert_eq!(client(&pair.target).line("CLUSTER GETSLOTMIGRATIONS"), "[]", "no second copy");
    }
}

fn reshard(pair: &Pair, options: &str) -> Process {
    let (port, from, to) = (pair.source.port, id(&pair.source), id(&pair.target));
    let line = format!("reshard 127.0.0.1:{port} --from {from} --to {to} --yes {options}");
    let mut command = Command::new(holdfast());
    command.arg("cluster").args(line.split_whitespace());
    Process::spawn_logged(&mut command, &pair.source.dir.path("tool.log")).expect("it starts")
}

#[test]
fn an_interrupted_reshard_cancels_its_job() {
    let pair = Pair::start(&[]);
    ok(&pair.target, "CLIENT PAUSE 600000 WRITE");
    let mut tool = reshard(&pair, "--slots 10");
    wait_for(&pair.source, "CLUSTER GETSLOTMIGRATIONS", "TRYAGAIN");
    tool.signal(Signal::INT);
    assert_eq!(tool.wait().code(), Some(1));
    assert!(tool.log().contains("Interrupted: 0 of 10 slots were moved"), "{}", tool.log());
    assert_eq!(outcome(&pair.source), "cancelled");
}

#[test]
fn reshard_migrates_key_by_key_on_request_or_if_the_source_cannot_authenticate() {
    let pair = Pair::start(&["--requirepass", "secret"]);
    ok(&pair.source, "SET {b}key 1");
    assert!(reshard(&pair, "-a secret --slots 2 --key-by-key").wait().success());
    assert_eq!(client(&pair.source).line("CLUSTER GETSLOTMIGRATIONS"), "[]");
    let mut atomic = reshard(&pair, &format!("-a secret --slots {}", SLOT - 2));
    assert!(atomic.wait().success() && !atomic.log().contains("key by key"), "{}", atomic.log());
    assert_eq!(outcome(&pair.source), "success");
    ok(&pair.source, "CONFIG SET masterauth wrong");
    let mut tool = reshard(&pair, "-a secret --slots 1");
    assert!(tool.wait().success() && tool.log().contains("key by key"), "{}", tool.log());
    assert_eq!(client(&pair.target).line("GET {b}key"), "1");
}

#[test]
fn keys_from_an_old_file_do_not_return_with_their_slot() {
    let mut pair = Pair::start(&[]);
    ok(&pair.source, "MSET {b}deleted old {b}kept old");
    ok(&pair.source, "SAVE");
    assert_eq!(pair.migrate(), "success");
    assert_eq!(client(&pair.target).line("DEL {b}deleted"), ":1");
    ok(&pair.source, "CLUSTER SAVECONFIG");
    pair.source.process.kill();
    pair.source.restart();
    let back = Pair { source: pair.target, target: pair.source };
    back.wait_for("CLUSTER INFO", "cluster_state:ok");
    let mut tool = reshard(&back, "--slots 1");
    assert!(!tool.wait().success());
    assert!(tool.log().contains("Use --cluster-replace"), "{}", tool.log());
    assert!(reshard(&back, "--slots 1 --replace").wait().success());
    assert_eq!(client(&back.target).line("MGET {b}deleted {b}kept"), "[(null) old]");
}

#[test]
fn slots_leave_a_lossless_shard_only_for_another_one() {
    let pair = Pair::start(&[]);
    let others = pair.enable_lossless();
    wait_for(&pair.source, "SET {b}key 1", "+OK");
    for server in [&others[1], &pair.target] {
        ok(server, "LOSSLESS FORGET");
    }
    assert!(pair.migrate().ends_with("in lossless mode, and the target node is not"));
    for server in others.iter().chain([&pair.source, &pair.target]) {
        ok(server, "CONFIG SET deployment-paused no");
    }
    wait_for(&pair.target, "INFO replication", "lossless:ok");
    assert_eq!(pair.migrate(), "success");
    assert_eq!(client(&pair.target).line("GET {b}key"), "1");
}

#[test]
fn the_first_import_of_a_lossless_shard_waits_for_its_in_sync_set() {
    let pair = Pair::start(&[]);
    let [replica, _, empty] = &pair.enable_lossless();
    ok(empty, "CONFIG SET min-replicas-to-write 1");
    ok(replica, &format!("CLUSTER REPLICATE {}", id(empty)));
    wait_for(empty, "INFO replication", "min_slaves_good_slaves:1");
    ok(&pair.source, "SET {b}key 1");
    assert_eq!(migrate(&pair.source, empty), "success");
    wait_for(empty, "GET {b}key", "1");
    assert_eq!(client(empty).info("lossless_copies"), "2");
}

#[test]
fn a_lossless_shard_without_slots_imports_after_it_has_lost_its_files() {
    let pair = Pair::start(&[]);
    let [_first, _second, mut empty] = pair.enable_lossless();
    ok(&pair.source, "SET {b}key 1");
    assert_eq!(migrate(&pair.source, &empty), "success");
    assert_eq!(migrate(&empty, &pair.source), "success");
    empty.process.kill();
    empty.restart();
    wait_for(&empty, "CLUSTER INFO", "cluster_state:ok");
    wait_until("the import succeeds", || migrate(&pair.source, &empty) == "success");
    wait_for(&empty, "GET {b}key", "1");
}

/// The first job begins while the target still has its lease, the second one after it has expired.
#[test]
fn a_job_fails_with_the_reason_why_its_lossless_target_accepts_no_writes() {
    let pair = Pair::start(&[]);
    let [first, second, _spare] = pair.enable_lossless();
    ok(&pair.source, "SET {b}key 1");
    // The source's shard leaves lossless mode, so that only the target needs the witnesses.
    for server in [&first, &pair.source] {
        ok(server, "LOSSLESS FORGET");
    }
    for node in [&pair.source, &pair.target] {
        ok(node, "CONFIG SET cluster-node-timeout 3000");
    }
    for server in [&first, &second] {
        server.process.signal(Signal::STOP);
    }
    for _ in 0..2 {
        let outcome = until("the target trusts its users", || {
            trust(&pair.target);
            Some(pair.migrate()).filter(|outcome| !outcome.contains("LOADING"))
        });
        let reason = "Lossless mode has stopped writes on the target node";
        assert!(outcome.starts_with("failed") && outcome.contains(reason), "{outcome}");
    }
    wait_for(&pair.source, "GET {b}key", "1");
}

#[test]
fn reshard_waits_for_the_replicas_of_a_new_node() {
    let pair = Pair::start(&[]);
    let new = node(&["--min-replicas-to-write", "1"]).start();
    let [new_address, seed] =
        [&new, &pair.source].map(|server| format!("127.0.0.1:{}", server.port));
    Outcome::of(&mut holdfast_command(&["cluster", "add-node", &new_address, &seed]))
        .assert_code(0);
    ok(&pair.target, "CONFIG SET min-replicas-to-write 1");
    let mut tool = reshard(&pair, "--slots 10");
    wait_until("the tool has tried more than five times", || {
        let jobs = client(&pair.source).line("CLUSTER GETSLOTMIGRATIONS");
        jobs.matches("NOREPLICAS").count() > 5
    });
    let _replica = pair.add_replica(&pair.target);
    assert!(tool.wait().success(), "{}", tool.log());
}

#[test]
fn reshard_stops_if_another_job_moves_a_part_of_its_slots() {
    let pair = Pair::start(&[]);
    ok(&pair.target, "CLIENT PAUSE 600000 WRITE");
    ok(&pair.source, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3 3 NODE {}", id(&pair.target)));
    let mut tool = reshard(&pair, "--slots 10");
    client(&pair.source).wait_for_info_text("cmdstat_cluster|migrateslots", "failed_calls=1");
    pair.release();
    assert!(!tool.wait().success() && tool.log().contains("Another migration"), "{}", tool.log());
}

#[test]
fn rebalance_by_load_spreads_the_busy_slots() {
    let nodes = Nodes::cluster(Program::Holdfast, 3);
    let mut first = nodes.nodes[0].client();
    let keys = (0..).map(|n| format!("key:{n}"));
    let keys: Vec<_> = keys.filter(|key| wire::slot::slot(key.as_bytes()) < 5000).take(9).collect();
    for key in &keys {
        first.line(&format!("SETRANGE {key} 500000 x"));
    }
    std::thread::scope(|scope| {
        let line = format!("rebalance {} --by load", nodes.at(1));
        let nodes = &nodes;
        let tool = scope.spawn(move || nodes.expect(0, &line, "Measuring the load"));
        while !tool.is_finished() {
            for key in &keys {
                first.line(&format!("BITCOUNT {key}"));
            }
        }
    });
    let counts = [0, 1, 2].map(|index| nodes.keys(&[index]));
    assert!(!counts.contains(&0) && counts.iter().sum::<u32>() == 9, "{counts:?}");
}

#[test]
fn rebalance_evens_out_memory_and_del_node_drains_a_primary() {
    let nodes = Nodes::cluster(Program::Holdfast, 4);
    let (seed, mut first) = (nodes.at(1), nodes.nodes[0].client());
    let keys =
        (0..).map(|n| format!("key:{n}")).filter(|key| wire::slot::slot(key.as_bytes()) < 5000);
    keys.take(400).for_each(|key| drop(first.line(&format!("SET {key} {}", "x".repeat(5000)))));
    nodes.expect(0, &format!("add-node {} {seed}", nodes.at(3)), "[OK] New node added correctly.");
    nodes.expect(1, &format!("rebalance {seed} --by size"), "expects slots, memory or load");
    nodes.expect(0, &format!("rebalance {seed} --by memory --use-empty-masters"), "Moving");
    for index in 0..4 {
        assert!((95..=105).contains(&nodes.keys(&[index])), "{}", nodes.keys(&[index]));
        assert!(nodes.query(index, "CONFIG GET cluster-slot-stats-enabled").ends_with(" no]"));
    }
    let remove = format!("del-node {seed} {} --drain", nodes.id(0));
    nodes.expect(0, &format!("{remove} --dry-run"), "CLUSTER FORGET");
    assert_ne!(nodes.keys(&[0]), 0);
    nodes.expect(0, &remove, ">>> Sending CLUSTER RESET SOFT to the deleted node.");
    nodes.expect(0, &format!("check {seed}"), "[OK] All 16384 slots covered.");
    assert_eq!(nodes.keys(&[1, 2, 3]), 400);
}

#[test]
fn a_replica_redirects_reads_of_keys_that_were_migrated_key_by_key() {
    let pair = Pair::start(&[]);
    let replica = pair.add_replica(&pair.source);
    wait_for(&replica, "CLUSTER INFO", "cluster_state:ok");
    ok(&pair.source, "MSET {b}moved 1 {b}kept 2");
    ok(&pair.target, &format!("CLUSTER SETSLOT {SLOT} IMPORTING {}", id(&pair.source)));
    ok(&pair.source, &format!("CLUSTER SETSLOT {SLOT} MIGRATING {}", id(&pair.target)));
    ok(&pair.source, &format!("MIGRATE 127.0.0.1 {} {{b}}moved 0 60000", pair.target.port));
    wait_for(&replica, "KEYS *", "[{b}kept]");
    let mut reader = client(&replica);
    let moved = format!("-MOVED {SLOT} 127.0.0.1:{}", pair.source.port);
    assert_eq!(reader.line("GET {b}moved"), moved);
    reader.line("READONLY");
    assert_eq!(reader.line("GET {b}moved"), pair.moved().replace("MOVED", "ASK"));
    assert_eq!([reader.line("GET {b}kept"), reader.line("SET {b}moved 2")], ["2", &moved]);
    assert!(reader.line("MGET {b}moved {b}kept").starts_with("-TRYAGAIN"));
    ok(&pair.source, &format!("CLUSTER SETSLOT {SLOT} STABLE"));
    reader.repeat_until("GET {b}other", "(null)");
}

#[test]
fn a_slow_write_on_a_node_without_slots_is_acknowledged() {
    let server = node(&["--enable-debug-command", "yes"]).start();
    let load = "#!lua name=shop\nredis.register_function('f', function() return 1 end)";
    let mut client = client(&server);
    client.line("MULTI");
    client.call(&["FUNCTION", "LOAD", load]);
    client.line("DEBUG SLEEP 0.2");
    assert_eq!(client.line("EXEC"), "[shop +OK]");
}
