//! `holdfast cluster import --proxy`: servers behind a proxy move into a cluster under load.

use crate::support::cluster::Up;
use crate::support::dashboard::local;
use crate::support::proxy::start_pool;
use rustix::process::Signal;
use std::process::Command;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use testkit::client::Client;
use testkit::{Outcome, Program, Server, TestDir, holdfast, holdfast_command, wait_until};

/// A proxy for a pool of the servers at these ports, with more lines for its file.
fn pool(servers: &[u16], lines: &str) -> Server {
    start_pool(|port| {
        let mut text =
            format!("shop:\n  listen: 127.0.0.1:{port}\n  redis: true\n  hash: murmur\n");
        text += &format!("  filter_commands: false\n  {lines}\n  servers:\n");
        for (name, port) in servers.iter().enumerate() {
            text += &format!("   - 127.0.0.1:{port}:1 server{name}\n");
        }
        text
    })
}

/// A Redis server, a Holdfast server, and one that sends its snapshot from a file.
fn servers() -> [Server; 3] {
    [(Program::Redis, "yes"), (Program::Redis, "no"), (Program::Holdfast, "yes")].map(
        |(program, diskless)| {
            let arguments = ["--repl-diskless-sync", diskless, "--repl-diskless-sync-delay", "0"];
            program.start_with(&arguments)
        },
    )
}

fn addresses<'s>(servers: impl IntoIterator<Item = &'s Server>) -> String {
    let all: Vec<String> = servers.into_iter().map(|at| format!("127.0.0.1:{}", at.port)).collect();
    all.join(",")
}

/// What the import prints, as an error if it fails.
fn import(up: &Up, from: &str, proxies: &[&Server], options: &[&str]) -> Result<String, String> {
    let mut command = holdfast_command(&["cluster", "import", &local(up.port), "--from", from]);
    command.args(["--proxy", &addresses(proxies.iter().copied())]).args(options);
    let outcome = Outcome::of(&mut command);
    if outcome.code == Some(0) { Ok(outcome.text()) } else { Err(outcome.text()) }
}

/// Sends writes of several kinds, each depending on all earlier ones; returns the number of rounds.
fn work(mut client: Client, stop: &AtomicBool) -> i64 {
    let mut round = 0;
    while !stop.load(Relaxed) {
        round += 1;
        assert_eq!(client.integer(&format!("RPUSH log {round}")), round);
        assert_eq!(client.line(&format!("MSET a{round} x b{round} x")), "+OK");
        let before = round - 1;
        assert_eq!(client.integer(&format!("DEL a{before} b{before}")), 2 * before.min(1));
        assert_eq!(client.line("SET session x EX 9000"), "+OK");
    }
    round
}

#[test]
fn a_pool_is_imported_under_load_without_data_loss() {
    let (up, servers) = (Up::with_node_timeout(15_000), servers());
    let lines = format!("cluster: 127.0.0.1:{}\n  redis_db: 3", up.port);
    let ports = servers.each_ref().map(|server| server.port);
    let proxies = [pool(&ports, &lines), pool(&ports, &lines)];
    // Stale copies, and another database.
    for mut server in servers.iter().map(Server::client) {
        let said = ["SET other 1", "SELECT 3", "SET twice stale"].map(|line| server.line(line));
        assert_eq!(said, ["+OK"; 3]);
    }
    let mut client = proxies[0].client();
    let filling = (0..3000).map(|n| format!("HSET user{n} name {n}"));
    client.lines(&Vec::from_iter(filling.chain(["SET twice fresh EX 9000".into()])));
    let (dir, mut command) = (TestDir::new(), Command::new(holdfast()));
    command.args(["check", "127.0.0.1", &proxies[0].port.to_string()]);
    command.args(["--json", "--timeout-ms", "60000"]);
    let mut check = dir.spawn(command);
    wait_until("all counters are there", || client.integer("DBSIZE") == 4003);
    let (file, stop) = (proxies[0].dir.file("nutcracker.yml"), AtomicBool::new(false));
    let other = pool(&ports[..2], &lines);
    for (from, proxy, why) in [
        (addresses(&servers[..1]), &proxies[0], "give --from its file"),
        (file.display().to_string(), &other, "do not place keys as"),
        (file.display().to_string(), &proxies[0], "it has keys in db0, and only db3 is imported"),
    ] {
        assert!(import(&up, &from, &[proxy], &[]).expect_err("keys would be missed").contains(why));
    }
    let (said, rounds) = std::thread::scope(|scope| {
        let worker = scope.spawn(|| work(proxies[1].client(), &stop));
        let options = ["--ignore-other-databases"];
        let said = import(&up, &file.to_string_lossy(), &proxies.each_ref(), &options);
        stop.store(true, Relaxed);
        (said.expect("it moves"), worker.join().expect("all replies are right"))
    });
    assert!(said.contains("Left behind: 2 keys"), "{said}");
    drop(servers);
    // The check reads a counter before it increments it.
    let counters = (0..1000).map(|n| format!("GET holdfast:check:{n}"));
    for (before, counter) in counters.map(|line| (client.line(&line), line)).collect::<Vec<_>>() {
        wait_until("it is checked", || client.line(&counter) != before);
    }
    check.signal(Signal::TERM);
    assert!(check.wait().success(), "{}", dir.log());
    assert!(dir.log().contains(r#""lost":0,"#), "{}", dir.log());
    // A proxy that starts with the same file discovers the move.
    let later = pool(&ports, &lines);
    let mut client = later.client();
    assert_eq!(client.integer("LLEN log"), rounds);
    assert_eq!([client.line("GET twice"), client.line("HGET user2999 name")], ["fresh", "2999"]);
    assert!(client.integer("TTL twice") > 0 && client.integer("TTL session") > 0);
    // Including the worker's four keys, and the key that marks the pool as moved.
    assert_eq!(client.integer("DBSIZE"), 4001 + 4 + 1);
}

/// As with Codis: another proxy knows the key distribution, and Holdfast's proxy is in front of it.
#[test]
fn groups_behind_another_proxy_are_imported_once_conflicts_are_resolved() {
    let (up, servers) = (Up::with_node_timeout(15_000), servers());
    let other = pool(&servers.each_ref().map(|server| server.port), "");
    let groups = addresses(&servers);
    assert!(
        import(&up, &groups, &[&other], &[]).expect_err("it cannot").contains("names no cluster")
    );
    let ours = pool(&[other.port], &format!("cluster: 127.0.0.1:{}", up.port));
    let mut client = ours.client();
    assert_eq!(client.line("MSET a 1 b 2 c 3 d 4"), "+OK");
    let library = "#!lua name=l\nredis.register_function('f', function() return 7 end)";
    assert_eq!(client.call(&["FUNCTION", "LOAD", library]), "l");
    assert_eq!(up.query(0, &["-c", "set", "a", "theirs"]).trim(), "OK");
    let said = import(&up, &groups, &[&ours], &[]).expect_err("a key is in the way");
    assert!(said.contains(r#"key "a": BUSYKEY"#), "{said}");
    assert_eq!(client.line("INCR a"), ":2");
    (0..3).for_each(|node| assert_eq!(up.query(node, &["flushall"]).trim(), "OK"));
    let evict = |limit| ["config", "set", "maxmemory-policy", "allkeys-lru", "maxmemory", limit];
    (0..3).for_each(|node| assert_eq!(up.query(node, &evict("16mb")).trim(), "OK"));
    let (value, keys) = ("x".repeat(1 << 20), || (0..64).map(|n| format!("large{n}")));
    keys().for_each(|key| assert_eq!(client.call(&["SET", &key, &value]), "+OK"));
    let said = import(&up, &groups, &[&ours], &[]).expect_err("keys would be missing");
    assert!(said.contains("it has evicted keys during the import"), "{said}");
    keys().for_each(|key| assert_eq!(client.call(&["DEL", &key]), ":1"));
    for words in [&evict("0")[..], &["flushall"]] {
        (0..3).for_each(|node| assert_eq!(up.query(node, words).trim(), "OK"));
    }
    import(&up, &groups, &[&ours], &[]).expect("it moves");
    drop(servers);
    assert_eq!([client.line("MGET a b c d"), client.line("FCALL f 1 a")], ["[2 2 3 4]", ":7"]);
    let said = import(&up, &groups, &[&ours], &[]).expect_err("the import has finished");
    assert!(said.contains("this port already serves a cluster"), "{said}");
}
