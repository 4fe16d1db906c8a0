//! `maxmemory` and memory reporting in a real process.

mod successor;

use std::fs::{self, File};
use std::path::Path;
use testkit::client::{Client, requests};
use testkit::{
    Outcome, Program, Server, ServerOptions, holdfast_command, ports, until, wait_until,
};

const MIB: u64 = 1 << 20;

/// Fields from a single INFO reply.
fn numbers<const N: usize>(client: &mut Client, fields: [&str; N]) -> [u64; N] {
    client.infos(fields).map(|value| value.parse().expect("a number"))
}

/// Sets numbered keys with values of 500 bytes.
fn fill(client: &mut Client, keys: std::ops::Range<u32>, expiry: &str) {
    let value = "v".repeat(500);
    let all: Vec<u32> = keys.collect();
    for some in all.chunks(100) {
        client.lines(&Vec::from_iter(
            some.iter().map(|key| format!("SET key:{key} {value}{expiry}")),
        ));
    }
}

/// Sets `maxmemory`, writes many times as much, and checks that the limit holds throughout.
fn press(client: &mut Client, mut midway: impl FnMut()) {
    fill(client, 0..1000, "");
    let limit = client.number("used_memory") + 8 * MIB;
    client.line(&format!("CONFIG SET maxmemory {limit}"));
    client.line("CONFIG SET maxmemory-policy allkeys-lru");
    let mut before = 0;
    for round in 1..=6 {
        fill(client, round * 20_000..(round + 1) * 20_000, "");
        let fields = ["used_memory", "mem_not_counted_for_evict", "evicted_keys"];
        let [used, free, evicted] = numbers(client, fields);
        // The connection's own memory is unknown until its request arrives.
        assert!(used.saturating_sub(free) < limit + MIB / 4, "{used} of {limit}, {free} apart");
        assert!(used > limit - 2 * MIB, "{used} of {limit}");
        assert!(evicted > before, "{evicted} after {before}");
        before = evicted;
        if round == 3 {
            midway();
        } else if round == 4 {
            // The LRU clock counts seconds, and could otherwise give all keys the same age.
            wait_until("the keys have aged", || client.line("OBJECT IDLETIME key:99999") != ":0");
        }
    }
}

/// Waits until a replica has all that its primary has sent, and compares the keys.
fn assert_same_keys(client: &mut Client, other: &mut Client) {
    wait_until("the replica has caught up", || {
        let up = other.info("master_link_status") == "up";
        let at = other.info("slave_repl_offset") == client.info("master_repl_offset");
        up && at
    });
    // Pending replies use memory too.
    client.line("CONFIG SET maxmemory 0");
    assert_eq!(client.line("DBSIZE"), other.line("DBSIZE"));
    let keys = |client: &mut Client| {
        let mut keys: Vec<String> =
            client.line("KEYS *").trim_matches(['[', ']']).split(' ').map(String::from).collect();
        keys.sort_unstable();
        keys
    };
    let all = keys(client);
    assert!(all == keys(other));
    // Nearly all of the old keys have been evicted.
    let old = all.iter().filter(|key| key.len() <= "key:99999".len()).count();
    assert!(old < 1500, "{old} of the oldest are still there");
    assert_eq!(other.info("evicted_keys"), "0");
}

#[test]
fn maxmemory_holds_under_writes_and_the_replica_matches() {
    let primary = Server::with(&["--save", "", "--repl-ping-replica-period", "1"]);
    let replica = Server::with(&["--save", ""]);
    let (mut client, mut other) = (primary.client(), replica.client());

    press(&mut client, || {
        // The primary must take a snapshot while it evicts keys.
        other.line(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
    });
    assert_same_keys(&mut client, &mut other);
}

#[test]
fn maxmemory_holds_in_cluster_mode_and_the_replica_matches() {
    let arguments = ["--save", "", "--cluster-enabled", "yes"];
    let (primary, replica) = (Server::with(&arguments), Server::with(&arguments));
    let (mut client, mut other) = (primary.client(), replica.client());
    client.ok("CLUSTER ADDSLOTSRANGE 0 16383");
    other.ok(&format!("CLUSTER MEET 127.0.0.1 {}", primary.port));
    other.repeat_until(&format!("CLUSTER REPLICATE {}", client.line("CLUSTER MYID")), "+OK");
    client.wait_for_text("CLUSTER INFO", "cluster_state:ok");

    press(&mut client, || {});
    assert_same_keys(&mut client, &mut other);
    assert!(other.line("DEL key:1").starts_with("-MOVED "), "it is a replica");
}

#[test]
fn client_memory_includes_the_calling_client() {
    let server = Server::start();
    let mut client = server.client();
    client.wait_for_info("connected_clients", "1");
    assert_ne!(client.info("mem_clients_normal"), "0");
    let stats = client.line("MEMORY STATS");
    assert!(!stats.contains("clients.normal :0"), "{stats}");
    assert!(stats.contains("clients.normal "), "{stats}");
}

#[test]
fn memory_doctor_reports_an_empty_and_a_healthy_instance() {
    let server = Server::start();
    let mut client = server.client();
    assert!(client.line("MEMORY DOCTOR").starts_with("Hi Sam, this instance is empty"));
    assert!(client.line("MEMORY MALLOC-STATS").starts_with("___ Begin jemalloc statistics ___"));
    assert!(client.line("MEMORY HELP").contains("USAGE"));
    fill(&mut client, 0..40_000, "");
    let text = client.line("MEMORY DOCTOR");
    assert!(text.starts_with("Hi Sam, I can't find") || text.starts_with("Sam, I detected"));
}

#[test]
fn snapshot_memory_causes_no_eviction() {
    let server =
        Server::with(&["--save", "", "--rdbcompression", "no", "--repl-diskless-sync-delay", "0"]);
    let mut client = server.client();
    let write = |client: &mut Client, fill: &str| {
        let value = fill.repeat(4000);
        for key in 0..8000 {
            client.ask(&["SET", &format!("key:{key}"), &value]);
        }
    };
    write(&mut client, "a");
    // Allocations by other threads are counted up to 200 ms late. A busy machine allocates a lot in
    // that time, but less than the snapshot will hold.
    let limit = client.number("used_memory") + 6 * MIB;
    client.line(&format!("CONFIG SET maxmemory-policy allkeys-random maxmemory {limit}"));
    // A replica that reads nothing.
    let mut replica = server.client();
    assert_eq!(replica.line("REPLCONF capa eof capa psync2"), "+OK");
    replica.send(&requests(["PSYNC ? -1"]));
    client.wait_for_info("rdb_bgsave_in_progress", "1");
    // The snapshot copies every bucket before it changes, and holds the copy.
    write(&mut client, "b");
    let fields = ["used_memory", "mem_not_counted_for_evict", "current_cow_size"];
    let [used, free, held] = numbers(&mut client, fields);
    assert!(held > 10 * MIB, "{held}");
    assert!(free >= held, "{free}");
    assert!(used > limit, "{used}");
    // Data queued for the replica is subtracted only once: the whole data set still counts.
    assert!(used - free > 8000 * 4000, "{used}, {free} apart");
    assert_eq!(client.info("evicted_keys"), "0");
    drop(replica);
    wait_until("all is let go", || client.number("used_memory") < limit);
    assert_eq!(client.info("evicted_keys"), "0");
}

#[test]
fn snapshot_data_queued_for_replicas_causes_no_eviction() {
    let gather = ["--repl-diskless-sync-delay", "1000", "--rdbcompression", "no"];
    let server = Server::with(&[&["--save", ""][..], &gather].concat());
    let mut client = server.client();
    fill(&mut client, 0..16_000, "");
    let limit = client.number("used_memory") + 3 * MIB;
    client.line(&format!("CONFIG SET maxmemory-policy allkeys-random maxmemory {limit}"));
    // Together they are smaller than the send-ahead window, so the snapshot ends before they read
    // it.
    let replicas = [(), ()].map(|()| {
        let mut replica = server.client();
        assert_eq!(replica.line("REPLCONF capa eof capa psync2"), "+OK");
        replica.send(&requests(["PSYNC ? -1"]));
        replica
    });
    let mut both_are = |state: &str| {
        for replica in ["slave0", "slave1"] {
            client.wait_for_info_text(replica, &format!("state={state}"));
        }
    };
    both_are("wait_bgsave");
    server.client().line("CONFIG SET repl-diskless-sync-delay 0");
    both_are("online");
    fill(&mut client, 0..2000, "");
    let [used, free] = numbers(&mut client, ["used_memory", "mem_not_counted_for_evict"]);
    assert!(used > limit && free > 4 * MIB, "{used} of {limit}, {free} apart");
    assert_eq!(client.info("evicted_keys"), "0");
    drop(replicas);
    wait_until("it is let go", || client.number("used_memory") < limit);
}

#[test]
fn active_defragmentation_frees_the_pages_of_deleted_keys() {
    let server = Server::with(&["--enable-debug-command", "yes"]);
    let mut client = server.client();
    fill(&mut client, 0..60_000, " EX 100000");
    let thin = "for n=0,59999 do if n%10>0 then redis.call('DEL','key:'..n) end end";
    client.call(&["EVAL", thin, "0"]);
    let digest = client.line("DEBUG DIGEST");
    let unused = |client: &mut Client| {
        let [active, allocated] = numbers(client, ["allocator_active", "allocator_allocated"]);
        active.saturating_sub(allocated)
    };
    wait_until("the pages are sparse", || unused(&mut client) > 16 * MIB);
    assert_eq!(client.line("CONFIG SET activedefrag yes active-defrag-ignore-bytes 1mb"), "+OK");
    wait_until("they are freed", || unused(&mut client) < 4 * MIB);
    assert!(client.number("active_defrag_key_hits") > 4000);
    assert_eq!(client.line("DEBUG DIGEST"), digest);
}

#[test]
fn a_compressed_list_stays_compressed_when_it_is_loaded() {
    let server = Server::with(&["--enable-debug-command", "yes", "--list-compress-depth", "1"]);
    let mut client = server.client();
    let push = "for n=1,50000 do redis.call('RPUSH','jobs','a job with the number '..n) end";
    client.call(&["EVAL", push, "0"]);
    for _ in 0..2 {
        let bytes: u64 = client.line("MEMORY USAGE jobs")[1..].parse().expect("a number");
        assert!(bytes < 50_000 * 8, "{bytes} bytes");
        assert_eq!(client.line("LINDEX jobs 20000"), "a job with the number 20001");
        assert_eq!(client.line("DEBUG RELOAD"), "+OK");
    }
}

#[test]
fn clients_are_evicted_instead_of_keys_whatever_their_memory_holds() {
    let limits = ["--maxmemory", "20mb", "--maxmemory-clients", "3mb"];
    let server = Server::with(&[&limits[..], &["--maxmemory-policy", "allkeys-lru"]].concat());
    let mut admin = server.client();
    fill(&mut admin, 0..2000, "");
    let name = "n".repeat(30_000);
    let repeat = |command: &str, count| {
        let lines: Vec<String> = (0..count).map(|n| format!("{command} {n:04}{name}")).collect();
        requests(lines.iter().map(String::as_str))
    };
    let inputs = [
        b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$30000000\r\nunfinished".to_vec(),
        repeat("CLIENT TRACKING ON BCAST PREFIX", 1000),
        repeat("WATCH", 1000),
        [requests(["HELLO 3", "CLIENT REPLY OFF"]), repeat("SUBSCRIBE", 1000)].concat(),
        [requests(["BLPOP none 0"]), repeat("ECHO", 1000)].concat(),
        requests(["EVAL return(string.rep('v',30000000)) 0", "SET key:0 v"]),
    ];
    for (input, evicted) in inputs.iter().zip(1..) {
        let mut client = server.connect().expect("a connection");
        // The server may close the connection before it has read everything.
        let _ = client.write_bytes(input);
        let counts = until("something is evicted", || {
            let counts = numbers(&mut admin, ["evicted_clients", "evicted_keys"]);
            (counts != [evicted - 1, 0]).then_some(counts)
        });
        assert_eq!(counts, [evicted, 0]);
    }
}

#[test]
fn oversized_text_files_are_refused_without_being_read() {
    let mut server = ServerOptions::new(Program::Holdfast).config("aclfile /dev/null\n").start();
    let (acl, config) = (server.dir.file("users.acl"), server.config_file());
    let resize = |path: &Path, len| {
        File::options().append(true).create(true).open(path).unwrap().set_len(len).unwrap();
    };
    resize(&acl, 0);
    let text = fs::read_to_string(&config).unwrap().replace("/dev/null", acl.to_str().unwrap());
    fs::write(&config, &text).unwrap();
    server.process.kill();
    server.restart();
    for (path, line) in [(&acl, "ACL LOAD"), (&config, "CONFIG REWRITE")] {
        resize(path, 257 * MIB);
        let reply = server.client().line(line);
        assert!(reply.ends_with("the file is larger than 256 MiB"), "{reply}");
    }
    assert!(server.peak_mebibytes() < 200);
    let port = ports::reserve();
    let cluster = format!("server --port {port} --cluster-enabled yes --cluster-config-file");
    for line in ["server", "server --port 0 --unixsocket socket --aclfile", &cluster, "proxy"] {
        let mut command = holdfast_command(&Vec::from_iter(line.split(' ')));
        let text = Outcome::of(command.arg(&acl).current_dir(server.dir.path(""))).text();
        assert!(text.contains("the file is larger than 256 MiB"), "{line}: {text:.500}");
    }
}
