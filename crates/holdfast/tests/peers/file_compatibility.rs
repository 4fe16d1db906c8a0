//! Files written by Holdfast and loaded by redis-server 7.0, and the reverse.

use rustix::process::Signal;
use testkit::{Program, Server, ServerOptions, wait_until};

/// Replaces a server with one of `program` in the same directory.
fn then(server: Server, program: Program, arguments: &[&str]) -> Server {
    let (_, dir) = server.stop(Signal::TERM);
    Server::of(program, dir, arguments)
}

/// Asserts that a new Redis replica gets the key `a` and the library `shop`.
fn assert_reaches_redis(primary: &Server) {
    let port = primary.port.to_string();
    let replica = Program::Redis.start_with(&["--replicaof", "127.0.0.1", &port]);
    replica.client().repeat_until("GET a", "2");
    assert_eq!(replica.client().line("FUNCTION LIST").matches("shop").count(), 1);
}

#[test]
fn functions_survive_rdb_files_and_full_syncs() {
    let library = "#!lua name=shop\nredis.register_function('price', function() return 7 end)";
    let first = Program::Redis.start_with(&["--save", "900 1"]);
    assert_eq!(first.client().call(&["FUNCTION", "LOAD", library]), "shop");
    assert_eq!(first.client().line("SET a 1"), "+OK");

    // Through a Redis RDB file, to a Redis replica, and through a Holdfast RDB file.
    let ours = then(first, Program::Holdfast, &["--save", "900 1"]);
    assert_eq!(ours.client().line("SET a 2"), "+OK");
    assert_reaches_redis(&ours);
    let last = then(ours, Program::Redis, &["--save", ""]);
    assert_eq!(last.client().call(&["FCALL", "price", "0"]), ":7");

    // Through a full sync from Redis, and one from Holdfast.
    let port = last.port.to_string();
    let middle = Server::with(&["--replicaof", "127.0.0.1", &port]);
    wait_until("ours has it", || middle.client().line("GET a") == "2");
    assert_reaches_redis(&middle);
}

#[test]
fn redis_starts_on_our_nodes_conf() {
    let arguments = ["--cluster-enabled", "yes", "--save", ""];
    let ours = Server::with(&arguments);
    let named = ["--cluster-announce-hostname", "b.example"];
    let other = Server::with(&[&arguments[..], &named].concat());
    let mut client = ours.client();
    client.call(&["CONFIG", "SET", "cluster-announce-human-nodename", "bücher"]);
    assert_eq!(client.line("CLUSTER ADDSLOTS 1 2 3 9"), "+OK");
    assert_eq!(client.line(&format!("CLUSTER MEET 127.0.0.1 {}", other.port)), "+OK");
    client.wait_for_text("CLUSTER NODES", "b.example");
    assert_eq!(client.line("CLUSTER SAVECONFIG"), "+OK");
    let id = client.line("CLUSTER MYID");
    // It would tell its name again.
    drop(other);
    let theirs = then(ours, Program::Redis, &arguments);
    let said = theirs.client().line("CLUSTER NODES");
    let line = |mine: bool| said.lines().find(|line| line.starts_with(&id) == mine);
    let (mine, other) = (line(true).expect("its own"), line(false).expect("the other's"));
    assert!(mine.trim_end().ends_with("connected 1-3 9"), "{said}");
    assert!(other.contains(",b.example "), "nothing belongs to the name: {said}");
    let back = then(theirs, Program::Holdfast, &arguments);
    assert_eq!(back.client().line("CLUSTER MYID"), id);
}

#[test]
fn redis_starts_with_a_config_file_rewritten_by_holdfast() {
    let lines = "server-cpulist 0-1\nbio-cpulist 0\nbgsave-cpulist 0\naof-rewrite-cpulist 0";
    let ours = ServerOptions::new(Program::Holdfast).config(&format!("save \"\"\n{lines}")).start();
    let (mut client, file) = (ours.client(), ours.config_file());
    // Every directive that Redis 7.0 has; it is built without `activedefrag`.
    let control = Program::Redis.start_with(&[]).client().line("CONFIG GET *");
    let known = |name| control.trim_matches(['[', ']']).split(' ').any(|word| word == name);
    let own = ["port", "maxmemory", "maxclients", "timeout", "cluster-port", "loglevel"];
    let all = client.line("CONFIG GET *");
    let words: Vec<&str> = all.trim_matches(['[', ']']).split(' ').collect();
    let mut changed = 0;
    for pair in words.windows(2) {
        let [name, value] = pair else { continue };
        let skip = own.contains(name) || !known(*name) || *name == "activedefrag";
        let next = match *value {
            "yes" => String::from("no"),
            "no" => String::from("yes"),
            number => number.parse::<u32>().map_or_else(|_| String::new(), |n| (n + 1).to_string()),
        };
        if !skip && !next.is_empty() && name.parse::<u64>().is_err() {
            changed += u32::from(client.call(&["CONFIG", "SET", name, &next]) == "+OK");
        }
    }
    assert!(changed > 90, "{changed}");
    assert_eq!(client.line("CONFIG REWRITE"), "+OK");
    let (_, dir) = ours.stop(Signal::TERM);
    let theirs = Server::run(dir, |_, port| {
        let mut command = Program::Redis.command();
        command.arg(file).args(["--port", &port.to_string()]);
        command
    });
    assert_eq!(theirs.client().line("CONFIG GET server_cpulist"), "[server_cpulist 0-1]");
}
