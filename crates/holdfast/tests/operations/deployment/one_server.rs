//! Scripts, cursors, reads from replicas, and the commands of a cluster's proxy port.

use rustix::process::Signal;
use std::collections::BTreeSet;
use testkit::client::{Client, items, show};
use testkit::connection::{Connection, field};
use testkit::deployment::{
    Deployment, PASSWORD, PROXY_OFFSET, TWO_SHARDS, connect, expect, peers, query,
};
use testkit::{Server, until, wait_until};

/// From a `proxy-port` to the `proxy-read-port` of the same server.
const READS: u16 = 5;
/// A slow host is not replaced in the middle of a test.
const PATIENT: &str = "lossless-lease 3000";
const ELEMENTS: usize = 2000;

/// An iteration that uses a new connection for each step.
struct Iteration {
    command: &'static str,
    cursor: String,
    seen: BTreeSet<String>,
}

impl Iteration {
    fn new(command: &'static str) -> Self {
        Iteration { command, cursor: "0".into(), seen: BTreeSet::new() }
    }

    /// Returns whether there are more steps.
    fn step(&mut self, port: u16) -> bool {
        let line = format!("{} {} COUNT 100", self.command, self.cursor);
        let reply = until("a step", || {
            let mut connection = Connection::open(port).ok()?;
            connection.ask(&format!("AUTH {PASSWORD}")).ok()?;
            connection.call(&line).ok().filter(|reply| !show(reply).starts_with('-'))
        });
        let [cursor, elements] = <[_; 2]>::try_from(items(reply)).expect("a cursor and elements");
        self.seen.extend(items(elements).iter().map(show).filter(|name| name.starts_with("e:")));
        self.cursor = show(&cursor);
        self.cursor != "0"
    }

    fn advance_to(&mut self, count: usize, port: u16) {
        while self.seen.len() < count {
            assert!(self.step(port), "{} has ended after {}", self.command, self.seen.len());
        }
    }

    #[track_caller]
    fn finish(mut self, port: u16) {
        while self.step(port) {}
        assert_eq!(self.seen.len(), ELEMENTS, "{}", self.command);
    }
}

/// The elements, each between these words.
fn elements(before: &str, after: &str) -> String {
    (0..ELEMENTS).map(|number| format!(" {before}e:{number}{after}")).collect()
}

/// How often a server has run a command.
fn calls(server: &Server, command: &str) -> u64 {
    let info = query(server.port, "INFO commandstats").unwrap();
    let counts = info.split_once(&format!("cmdstat_{command}:calls=")).map(|(_, rest)| rest);
    counts.map_or(0, |counts| counts.split(',').next().unwrap().parse().unwrap())
}

fn start_with_read_ports(count: u16, more: &str) -> Deployment {
    let mut deployment = Deployment::declare(count, &format!("{more}\n{PATIENT}"));
    for port in deployment.first..deployment.first + count {
        deployment.add(&format!("proxy-read-port {}", port + PROXY_OFFSET + READS));
    }
    deployment.settle();
    deployment
}

#[test]
fn scripts_and_cursors_outlast_two_failovers_and_a_replaced_server() {
    let mut set = Deployment::start(3, "");
    for (command, before, after) in
        [("MSET", "", " 1"), ("HSET h", "", " 1"), ("SADD s", "", ""), ("ZADD z", "1 ", "")]
    {
        expect(set.proxy(0), &format!("{command}{}", elements(before, after)), "");
    }
    let loaded = until("it is loaded", || query(set.proxy(0), "SCRIPT LOAD return(1)").ok());
    expect(set.proxy(1), "EVAL_RO return(2) 0", ":2");
    let evaluated = query(set.proxy(1), "EVAL return(redis.sha1hex(ARGV[1])) 0 return(2)").unwrap();
    let mut iterations = ["SCAN", "HSCAN h", "SSCAN s", "ZSCAN z"].map(Iteration::new);
    for round in 1..=2 {
        for iteration in &mut iterations {
            iteration.advance_to(round * ELEMENTS / 3, set.proxy(0));
        }
        let old = set.primary();
        set.servers[old].process.kill();
        expect(set.proxy(old + 1), &format!("EVALSHA {loaded} 0"), ":1");
        expect(set.proxy(old + 1), &format!("EVALSHA {evaluated} 0"), ":2");
        set.replace(&[old]);
        set.settle();
        expect(set.servers[old].port, &format!("SCRIPT EXISTS {loaded} {evaluated}"), ":1 :1");
        expect(set.servers[old].port, "INFO deployment", "deployment_hash_seed:shared");
    }
    for iteration in iterations {
        iteration.finish(set.proxy(0));
    }
    expect(set.proxy(0), "SCRIPT FLUSH", "OK");
    for server in &set.servers {
        expect(server.port, &format!("SCRIPT EXISTS {loaded}"), ":0");
    }
}

#[test]
fn replicas_evict_the_scripts_that_their_primary_evicts_and_keep_the_others_over_a_restart() {
    for preamble in ["yes", "no"] {
        let more = format!("aof-use-rdb-preamble {preamble}\n{PATIENT}");
        let mut set = Deployment::start(3, &more);
        let mut client = connect(set.proxy(0));
        let hot = client.line("EVAL return(redis.sha1hex(ARGV[1])) 0 return(0)");
        let lines = (1..=600)
            .flat_map(|number| ["EVAL return(0) 0".into(), format!("EVAL return({number}) 0")]);
        client.lines(&lines.collect::<Vec<String>>());
        let index = set.with_role("replica")[0];
        let replica = &mut set.servers[index];
        expect(replica.port, "BGREWRITEAOF", "");
        expect(replica.port, "INFO persistence", "aof_rewrite_in_progress:0");
        let late = client.line("SCRIPT LOAD return('late')");
        replica.process.signal(Signal::TERM);
        replica.process.wait();
        replica.restart();
        expect(replica.port, &format!("SCRIPT EXISTS {hot} {late}"), ":1 :1");
        expect(replica.port, "INFO memory", "number_of_cached_scripts:501");
    }
}

#[test]
fn servers_with_one_hash_seed_return_keys_in_one_order() {
    let order = |seed: &str| {
        let server = Server::with(&["--hash-seed", seed]);
        let mut client = server.client();
        client.ok(&format!("MSET{}", elements("", " 1")));
        let keys = items(client.ask(&["SCAN", "0", "COUNT", "20"])).pop().unwrap();
        items(keys).iter().map(show).collect::<BTreeSet<String>>()
    };
    assert_eq!(order("first"), order("first"));
    assert_ne!(order("first"), order("second"));
    assert_ne!(order(""), order(""));
}

#[test]
fn a_scan_of_a_cluster_outlasts_slot_migrations_and_a_failover() {
    let mut cluster = Deployment::start(4, TWO_SHARDS);
    expect(cluster.proxy(0), &format!("MSET{}", elements("", " 1")), "OK");
    let mut iteration = Iteration::new("SCAN");
    iteration.advance_to(ELEMENTS / 4, cluster.proxy(0));
    (0..2).for_each(|_| cluster.add(""));
    cluster.configure(&["deployment-peers", &peers(cluster.first, 6), "deployment-shards", "3"]);
    wait_until("the third shard has its slots", || {
        Iteration::new("SCAN").finish(cluster.proxy(1));
        query(cluster.first, "CLUSTER INFO").unwrap().contains("cluster_size:3")
    });
    cluster.settle();
    iteration.advance_to(ELEMENTS / 2, cluster.proxy(4));
    let old = cluster.with_role("primary")[1];
    cluster.servers[old].process.kill();
    iteration.finish(cluster.proxy(old + 1));
}

#[test]
fn a_scan_waits_at_a_slot_that_migrates_key_by_key() {
    let cluster = Deployment::start(4, &format!("{TWO_SHARDS}\n{PATIENT}"));
    cluster.configure(&["deployment-paused", "yes"]);
    expect(cluster.proxy(0), &format!("MSET{}", elements("", "{a} 1")), "OK");
    let slot = wire::slot::slot(b"a");
    let mut ports =
        Vec::from_iter(cluster.with_role("primary").iter().map(|at| cluster.servers[*at].port));
    ports.sort_by_key(|port| query(*port, "EXISTS a").is_err());
    let [mut source, mut target] = [ports[0], ports[1]].map(connect);
    let (source_id, target_id) = (source.line("CLUSTER MYID"), target.line("CLUSTER MYID"));
    let migrate = |source: &mut Client, numbers: std::ops::Range<usize>| {
        let keys: String = numbers.map(|number| format!(" e:{number}{{a}}")).collect();
        let line = format!("MIGRATE 127.0.0.1 {} - 0 5000 AUTH {PASSWORD} KEYS{keys}", ports[1]);
        assert_eq!(
            source.call(&Vec::from_iter(line.split(' ').map(|word| word.trim_matches('-')))),
            "+OK"
        );
    };
    let mut iteration = Iteration::new("SCAN");
    iteration.advance_to(ELEMENTS / 4, cluster.proxy(0));
    target.ok(&format!("CLUSTER SETSLOT {slot} IMPORTING {source_id}"));
    source.ok(&format!("CLUSTER SETSLOT {slot} MIGRATING {target_id}"));
    migrate(&mut source, 0..ELEMENTS / 2);
    let step = query(cluster.proxy(0), &format!("SCAN {}", iteration.cursor));
    assert!(step.is_err_and(|error| error.to_string().contains("CLUSTERDOWN")));
    migrate(&mut source, ELEMENTS / 2..ELEMENTS);
    target.ok(&format!("CLUSTER SETSLOT {slot} NODE {target_id}"));
    iteration.finish(cluster.proxy(0));
}

/// Checks that the reads of a connection reach a replica, and follow its own writes.
#[track_caller]
fn expect_replica_reads(deployment: &Deployment, client: &mut Client) {
    let replicas = deployment.with_role("replica");
    let total =
        || replicas.iter().map(|index| calls(&deployment.servers[*index], "get")).sum::<u64>();
    let lines: Vec<String> =
        (0..20).flat_map(|n| [format!("SET k{} {n}", n % 3), format!("GET k{}", n % 3)]).collect();
    let expected: Vec<String> = (0..20).flat_map(|n| ["+OK".into(), n.to_string()]).collect();
    wait_until("all reads go to replicas", || {
        let before = total();
        assert_eq!(client.lines(&lines), expected);
        total() == before + 20
    });
}

#[test]
fn reads_go_to_a_replica_after_readonly_and_on_the_read_port() {
    for (count, more) in [(3, ""), (4, TWO_SHARDS)] {
        let deployment = start_with_read_ports(count, more);
        let replicas = deployment.with_role("replica");
        let primary = deployment.with_role("primary")[0];
        let mut client = connect(deployment.proxy(replicas[0]));
        client.ok("READONLY");
        expect_replica_reads(&deployment, &mut client);
        assert_ne!(calls(&deployment.servers[replicas[0]], "get"), 0, "the nearest replica");
        client.ok("READWRITE");
        client.lines(&["STRLEN k0", "STRLEN k1", "STRLEN k2"]);
        assert!(replicas.iter().all(|index| calls(&deployment.servers[*index], "strlen") == 0));

        let mut reader = connect(deployment.proxy(primary) + READS);
        expect_replica_reads(&deployment, &mut reader);
        // A transaction stays on the primary.
        assert_eq!(reader.lines(&["MULTI", "SET k0 new", "GET k0", "EXEC"])[3], "[+OK new]");
        for replica in replicas.iter().map(|index| &deployment.servers[*index]) {
            replica.process.signal(Signal::STOP);
            assert_eq!(reader.lines(&["GET k0", "GET k1"]), ["new", "19"]);
            replica.process.signal(Signal::CONT);
            deployment.settle();
        }
    }
}

#[test]
fn a_replica_reads_with_the_database_protocol_and_user_of_the_client() {
    let set = start_with_read_ports(3, "user app on >pw ~own* +@read +select +set");
    let mut client = Client::connect(set.proxy(0) + READS);
    assert!(client.line("GET own").starts_with("-NOAUTH"));
    client.lines(&["HELLO 3 AUTH app pw", "SELECT 2", "SET own 2", "SELECT 0"]);
    wait_until("a replica gets a read", || {
        assert_eq!(
            client.lines(&["SELECT 2", "GET own", "SELECT 0", "EXISTS own"]),
            ["+OK", "2", "+OK", ":0"]
        );
        set.with_role("replica").iter().any(|index| calls(&set.servers[*index], "exists") > 0)
    });
    client.send(b"*2\r\n$3\r\nGET\r\n$3\r\nown\r\n");
    assert_eq!(client.read_raw(), b"_\r\n");
    assert!(client.line("GET other").starts_with("-NOPERM"));
}

#[test]
fn a_replica_that_is_not_in_sync_refuses_the_reads_of_a_proxy() {
    let mut set = Deployment::start(3, "");
    let replica = set.with_role("replica")[0];
    let mut proxy = connect(set.servers[replica].port);
    proxy.ok("DEPLOYMENT PROXIED READONLY");
    proxy.repeat_until("EXISTS a", ":0");
    (1..3).for_each(|step| set.servers[(replica + step) % 3].process.kill());
    // An earlier read could never be confirmed, and would end its connection.
    expect(set.servers[replica].port, "INFO replication", "master_link_status:down");
    proxy.repeat_until("EXISTS a", &format!("-{}", wire::proxied::NOT_IN_SYNC));
}

#[test]
fn a_cluster_proxy_answers_wait_client_himport_and_info() {
    let more = format!("{TWO_SHARDS}\n{PATIENT}\nuser app on >pw ~* +@read +client|info");
    let cluster = Deployment::start(4, &more);
    expect(cluster.proxy(0), &format!("MSET{}", elements("", " 1")), "OK");
    let mut client = connect(cluster.proxy(0));
    assert_eq!(
        client.lines(&["SET a 1", "SET b 1", "WAIT 1 0", "WAITAOF 1 1 0"])[2..],
        [":1", "[:1 :1]"]
    );
    assert_eq!(client.line("WAIT 2 50"), ":1");
    let info = testkit::connection::text(&client.ask(&["INFO", "all"]));
    assert!(field(&info, "db0").unwrap().starts_with(&format!("keys={},", ELEMENTS + 2)), "{info}");
    assert!(field(&info, "cmdstat_set").unwrap().starts_with("calls=2,"), "{info}");

    client.line("DEL a b");
    let lines = [
        "HIMPORT PREPARE f name age",
        "HIMPORT SET a f ann 1",
        "HIMPORT SET b f bob 2",
        "HGET b name",
    ];
    assert_eq!(client.lines(&lines), ["+OK", "+OK", "+OK", "bob"]);
    assert_eq!(
        client.lines(&["MULTI", "HIMPORT SET a f eve 3", "HGET a age", "EXEC"])[3],
        "[+OK 3]"
    );
    assert!(client.line("HIMPORT SET a f ann").contains("value count does not match"));
    assert_eq!(
        client.lines(&["HIMPORT DISCARD f", "HIMPORT SET a f ann 1"]),
        [":1", "-ERR no such fieldset"]
    );

    let mut app = Client::connect(cluster.proxy(0));
    app.ok("AUTH app pw");
    client.ok("CLIENT SETNAME admin");
    assert!(app.line("CLIENT INFO").contains(" user=app "));
    for line in [
        "CLIENT LIST",
        "CLIENT TRACKING ON",
        "WAIT 1 0",
        "CONFIG SET timeout 1",
        "HIMPORT DISCARDALL",
    ] {
        assert!(app.line(line).starts_with("-NOPERM"), "{line}");
    }
    let list = client.line("CLIENT LIST");
    assert!(list.contains("name=admin") && list.contains(" user=app "), "{list}");
    assert!(!client.line("CLIENT LIST USER app").contains("name=admin"));

    // A client that has gone leaves nothing blocked.
    client.send(b"WAIT 9 0\r\n");
    let primary = cluster.servers[cluster.with_role("primary")[0]].port;
    expect(primary, "INFO clients", "blocked_clients:1");
    drop(client);
    expect(primary, "INFO clients", "blocked_clients:0");
}

#[test]
fn a_cluster_proxy_passes_invalidations_and_reports_when_it_may_have_lost_some() {
    let mut cluster = Deployment::start(4, &format!("{TWO_SHARDS}\n{PATIENT}"));
    let (proxy, mut writer) =
        (cluster.proxy(cluster.with_role("replica")[0]), connect(cluster.proxy(1)));
    let [mut cache, mut subscriber, mut broadcast] = [(); 3].map(|()| connect(proxy));
    cache.line("HELLO 3");
    cache.ok("CLIENT TRACKING ON");
    let id = subscriber.integer("CLIENT ID");
    subscriber.line("SUBSCRIBE __redis__:invalidate");
    broadcast.ok(&format!("CLIENT TRACKING ON REDIRECT {id} BCAST PREFIX a PREFIX b"));
    // These keys are in different shards.
    for key in ["a", "b"] {
        cache.line(&format!("GET {key}"));
        writer.ok(&format!("SET {key} 1"));
        assert!(cache.replies(1)[0].contains(&format!("invalidate [{key}]")));
        assert!(
            subscriber.replies(1)[0].contains(&format!("message __redis__:invalidate [{key}]"))
        );
    }
    assert_eq!(cache.line("GET a"), "1");
    // A subscriber whose own node is lost is disconnected instead.
    let has_no_subscriber = |index: &usize| {
        !query(cluster.servers[*index].port, "PUBSUB CHANNELS").unwrap().contains("invalidate")
    };
    let old = cluster.with_role("primary").into_iter().find(has_no_subscriber).unwrap();
    cluster.servers[old].process.kill();
    assert_eq!(cache.read_raw(), b">2\r\n$10\r\ninvalidate\r\n_\r\n");
    assert!(subscriber.read_raw().ends_with(b"invalidate\r\n$-1\r\n"));
    for key in ["a", "b"] {
        wait_until("the new primary tracks the prefixes", || {
            expect(proxy, &format!("SET {key} 2"), "OK");
            subscriber.send(b"PING\r\n");
            let messages = std::iter::repeat_with(|| show(&subscriber.read()));
            let messages: Vec<String> =
                messages.take_while(|message| !message.contains("pong")).collect();
            messages.iter().any(|message| message.contains(&format!("[{key}]")))
        });
    }
}
