//! `io-threads`: clients see no difference, also while the number changes under load.

use crate::support::acl::cluster_node;
use crate::support::proxy::proxy;
use crate::support::replication::{Stop, replicate_from};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use testkit::client::{Client, request, requests};
use testkit::{Program, Server, ServerOptions, until, wait_until};

/// The clients of each I/O thread.
fn clients_by_thread(client: &mut Client) -> Vec<u64> {
    let info = client.line("INFO cpu");
    let count = |line: &str| line.split_once(":clients=")?.1.split(',').next()?.parse().ok();
    info.lines().filter(|line| line.starts_with("io_thread_")).filter_map(count).collect()
}

/// Sends pipelines whose requests and replies have many sizes, and checks every reply.
fn exchange(mut client: Client, name: usize, rounds: &AtomicU64, is_done: &AtomicBool) {
    let script = "return redis.call('INCR', KEYS[1])";
    let (counter, key) = (format!("counter{name}"), format!("value{name}"));
    for round in (0..).take_while(|_| !is_done.load(Relaxed)) {
        let size = [1, 300, 5000, 40_000, 700_000][round % 5];
        let value = format!("{round:08}").repeat(size / 8 + 1);
        let pipeline = [
            request(&["INCR", &counter]),
            request(&["SET", &key, &value]),
            request(&["GET", &key]).repeat(3),
            request(&["EVAL", script, "1", &counter]),
            b"PING\r\n".to_vec(),
        ];
        client.send(&pipeline.concat());
        let echo = format!("${}\r\n{value}\r\n", value.len());
        let (first, second) =
            (format!(":{}\r\n", 2 * round + 1), format!(":{}\r\n", 2 * round + 2));
        for expected in [&first, "+OK\r\n", &echo, &echo, &echo, &second, "+PONG\r\n"] {
            assert!(client.read_raw() == expected.as_bytes(), "client {name}, round {round}");
        }
        rounds.fetch_add(1, Relaxed);
    }
}

/// Runs `steps` while six clients are busy, with progress between the steps.
fn under_load(server: &Server, steps: usize, mut step: impl FnMut(usize)) {
    let (rounds, is_done) = (&AtomicU64::new(0), &AtomicBool::new(false));
    thread::scope(|scope| {
        let clients: Vec<_> = (0..6)
            .map(|name| (name, server.client()))
            .map(|(name, client)| scope.spawn(move || exchange(client, name, rounds, is_done)))
            .collect();
        let _stop = Stop(is_done);
        for number in 0..steps {
            let goal = rounds.load(Relaxed) + 30;
            wait_until("the clients make progress", || {
                assert!(!clients.iter().any(|client| client.is_finished()));
                rounds.load(Relaxed) >= goal
            });
            step(number);
        }
    });
}

#[test]
fn the_number_of_threads_changes_under_load() {
    let plain = || ServerOptions::new(Program::Holdfast).args(&["--save", ""]);
    let durable = plain().args(&["--appendonly", "yes", "--appendfsync", "always"]);
    for options in [plain(), plain().tls(), durable] {
        let server = options.start();
        let mut admin = server.client();
        under_load(&server, 12, |step| {
            let count = [4, 2, 1, 3][step % 4];
            assert_eq!(admin.line(&format!("CONFIG SET io-threads {count}")), "+OK");
        });
    }
}

#[test]
fn clients_are_spread_over_the_threads_but_replicas_are_not() {
    let (primary, replica) = (Server::with(&["--io-threads", "2"]), Server::start());
    let mut clients: Vec<Client> = (0..8).map(|_| primary.client()).collect();
    replicate_from(&replica, primary.port);
    assert_eq!([clients[0].line("SET k v"), clients[0].line("WAIT 1 0")], ["+OK", ":1"]);
    for (count, active, expected) in [(2, "1", 2), (4, "1", 4), (1, "0", 0)] {
        assert_eq!(clients[0].line(&format!("CONFIG SET io-threads {count}")), "+OK");
        assert_eq!(clients[0].info("io_threads_active"), active);
        wait_until("the clients have moved", || {
            let spread = clients_by_thread(&mut clients[0]);
            let used = spread.iter().filter(|count| **count > 0).count();
            used == expected && spread.iter().sum::<u64>() == 8 * u64::from(count > 1)
        });
        for client in &mut clients {
            assert_eq!(client.line("GET k"), "v");
        }
    }
    assert_ne!(clients[0].info("io_threaded_reads_processed"), "0");
}

#[test]
fn blocked_clients_are_served_time_out_and_can_be_killed() {
    let server = Server::with(&["--io-threads", "4"]);
    let (mut admin, mut served, mut killed) = (server.client(), server.client(), server.client());
    let id = killed.integer("CLIENT ID");
    served.send(&requests(["BLPOP list 0", "BLPOP list 0.01", "PING"]));
    killed.send(&requests(["BLPOP other 0"]));
    admin.wait_for_info("blocked_clients", "2");
    assert_eq!(admin.line(&format!("CLIENT KILL ID {id}")), ":1");
    assert_eq!(killed.rest(), "");
    assert_eq!(admin.line("RPUSH list a"), ":1");
    let replies = [(); 3].map(|()| served.read_raw());
    assert_eq!(replies.concat(), b"*2\r\n$4\r\nlist\r\n$1\r\na\r\n*-1\r\n+PONG\r\n");
}

#[test]
fn a_client_that_quits_gets_all_its_replies_and_one_that_stops_reading_meets_its_limit() {
    let server = Server::with(&["--io-threads", "2"]);
    let (mut admin, mut quitter, mut stalled) = (server.client(), server.client(), server.client());
    assert_eq!(admin.line("SETRANGE big 999999 x"), ":1000000");
    quitter.send(&[request(&["GET", "big"]).repeat(20), request(&["QUIT"])].concat());
    (0..20).for_each(|_| assert_eq!(quitter.read_raw().len(), 1_000_012));
    assert_eq!(quitter.read_raw(), b"+OK\r\n");
    assert_eq!(quitter.rest(), "");

    assert_eq!(stalled.line("SUBSCRIBE news"), "[subscribe news :1]");
    let message = "x".repeat(100_000);
    let delivered = (0..600).take_while(|_| admin.call(&["PUBLISH", "news", &message]) == ":1");
    assert!((330..600).contains(&delivered.count()), "the limit is 32 MB");
}

#[test]
fn a_client_that_half_closes_gets_as_much_as_without_threads() {
    let durable = ["--appendonly", "yes"];
    for (threads, more) in [("1", &[][..]), ("2", &[]), ("2", &durable)] {
        let server = Server::with(&[&["--io-threads", threads], more].concat());
        assert_eq!(server.client().line("SETRANGE big 999999 x"), ":1000000");
        for _ in 0..20 {
            let mut client = server.client();
            client.send(&requests(["GET big"]));
            client.finish();
            assert_eq!(client.read_raw().len(), 1_000_012);
        }
    }
}

#[test]
fn a_client_that_half_closes_gets_the_replies_that_wait_for_the_aof() {
    for (threads, fsync) in [("1", "everysec"), ("1", "always"), ("2", "always")] {
        let server =
            Server::with(&["--io-threads", threads, "--appendonly", "yes", "--appendfsync", fsync]);
        for _ in 0..20 {
            let replies = server.client().exchange(&requests(["SET a 1", "GET a", "BLPOP q 0"]));
            assert_eq!(replies, r"+OK\r\n$1\r\n1\r\n", "{threads} threads, {fsync}");
        }
        server.client().wait_for_info("blocked_clients", "0");
    }
}

#[test]
fn a_request_to_a_closing_connection_does_not_cut_off_its_replies() {
    for threads in ["1", "2"] {
        let server = Server::with(&["--io-threads", threads]);
        let (mut admin, mut client) = (server.client(), server.client());
        // More than the client's socket takes, and less than the server's.
        assert_eq!(admin.line("SETRANGE big 999999 x"), ":1000000");
        client.send(&requests(["GET big", "SET done 1", "QUIT"]));
        admin.repeat_until("GET done", "1");
        client.send(&requests(["PING"]));
        assert_eq!(client.read_raw().len(), 1_000_012);
        assert_eq!(client.replies(2), ["+OK", "+OK"]);
        admin.wait_for_info("connected_clients", "1");
    }
}

#[test]
fn threads_do_not_take_the_file_descriptors_of_clients() {
    // In its own user namespace, the server cannot raise the hard limit.
    let options = ServerOptions::new(Program::Holdfast).wrapper(&["unshare", "--map-root-user"]);
    let server = options.ulimit("-n 256").args(&["--io-threads", "32"]).start();
    let mut clients: Vec<Client> = (0..160).map(|_| server.client()).collect();
    for client in &mut clients {
        assert_eq!(client.line("PING"), "+PONG");
    }
    assert!(server.client().rest().contains("max number of clients reached"));
    let admin = &mut clients[0];
    assert!(admin.line("CONFIG SET io-threads 40").contains("only 144 clients with 40 I/O"));
    assert_eq!(admin.line("CONFIG SET io-threads 1"), "+OK");
    assert!(admin.line("CONFIG SET maxclients 161").ends_with("try with 160"));
    assert_eq!(admin.line("CONFIG SET maxclients 144 io-threads 40"), "+OK");
}

#[test]
fn resetstat_resets_the_network_counters() {
    let server = Server::with(&["--io-threads", "2"]);
    let mut client = server.client();
    let echo = format!("ECHO {}", "x".repeat(2000));
    (0..5000).for_each(|_| assert_eq!(client.line(&echo).len(), 2000));
    let fields = ["total_net_input_bytes", "total_net_output_bytes", "io_threaded_reads_processed"];
    let read =
        |client: &mut Client| client.infos(fields).map(|value| value.parse::<u64>().unwrap());
    let before =
        until("all are counted", || Some(read(&mut client)).filter(|counts| counts[2] >= 5000));
    assert_eq!(client.line("CONFIG RESETSTAT"), "+OK");
    let after =
        until("they are measured", || Some(read(&mut client)).filter(|counts| counts[2] > 0));
    assert!(after.iter().zip(before).all(|(after, before)| *after < before), "{after:?}");
}

#[test]
fn requests_of_a_client_that_is_not_authenticated_keep_their_limits() {
    let server = Server::with(&["--io-threads", "2"]);
    assert_eq!(server.client().line("CONFIG SET requirepass secret"), "+OK");
    let mut client = server.client();
    client.send(&request(&["MGET"; 11]));
    assert!(client.rest().contains("unauthenticated multibulk length"));
}

#[test]
fn the_proxy_serves_its_clients_on_threads() {
    let (node, _) = cluster_node(&["--save", ""]);
    let proxy = proxy(&["--cluster", &format!("127.0.0.1:{}", node.port), "--io-threads", "3"]);
    under_load(&proxy, 3, |_| {});
    let tasks = std::fs::read_dir(format!("/proc/{}/task", proxy.pid())).unwrap();
    let name = |task: std::fs::DirEntry| std::fs::read_to_string(task.path().join("comm")).unwrap();
    assert_eq!(tasks.flatten().map(name).filter(|name| name.starts_with("io-")).count(), 3);
}
