//! `holdfast backup` with Redis, Valkey and Sentinels, and with SeaweedFS as an S3 store.

mod target;

use crate::support::backup::{
    at, backup, contents, follow, location, populate, restore, wait_for_archive,
};
use crate::support::sentinel::SentinelGroup;
use std::fs;
use std::process::Command;
use testkit::{Outcome, Program, Server, TIMEOUT, TestDir, holdfast_command, peers, ports};
use testkit::{retry, run_checked, wait_until};

#[test]
fn data_goes_from_redis_through_sentinels_to_valkey() {
    let (redis, valkey) = (Program::Redis.start(), Program::Valkey.start());
    let group = SentinelGroup::start([Program::Redis; 3], 30_000);
    populate(redis.port);
    let (sentinel, copy) = (group.sentinels[0].port, Server::start());
    for (from, to) in [(redis.port, sentinel), (sentinel, valkey.port), (valkey.port, copy.port)] {
        let dir = TestDir::new();
        let location = dir.data().display().to_string();
        backup(&["create", &format!("127.0.0.1:{from}"), &location], 0);
        backup(&["restore", &location, &format!("127.0.0.1:{to}")], 0);
        if from == sentinel {
            let said = backup(&["create", &format!("127.0.0.1:{to}"), &location], 1);
            assert!(said.contains("backups of the deployment 'db'"), "{said}");
        }
    }
    assert_eq!(contents(copy.port), contents(redis.port));
}

#[test]
fn the_log_of_redis_or_valkey_is_replayed_on_holdfast() {
    for program in [Program::Redis, Program::Redis88, Program::Valkey] {
        let source = Server::of(program, TestDir::new(), &["--repl-diskless-sync-delay", "0"]);
        let (target, dir) = (Server::start(), TestDir::new());
        let _follower = follow(source.port, &dir, &[]);
        populate(source.port);
        let script = ["EVAL", "redis.call('SPOP', 'set') redis.call('LPOP', 'list')", "0"];
        source.client().call(&script);
        wait_for_archive(&dir);
        backup(&["restore", &location(&dir), &at(target.port)], 0);
        assert_eq!(contents(target.port), contents(source.port));
        let said = backup(&["restore", "--replace", &location(&dir), &at(source.port)], 1);
        assert!(said.contains("only Holdfast can replay"), "{said}");
    }
}

/// Starts SeaweedFS on loopback. Its S3 port is the server's, and its gRPC ports are 10000 higher.
fn seaweedfs() -> Server {
    let weed = peers::conda_program("seaweedfs", "4.18", "weed").expect("SeaweedFS");
    Server::run(TestDir::new(), |dir, port| {
        let users = r#"{"identities": [{"name": "test", "actions": ["Admin"],
            "credentials": [{"accessKey": "key", "secretKey": "secret"}]}]}"#;
        fs::write(dir.path("users.json"), users).expect("a file");
        let mut command = Command::new(weed);
        command.args(["server", "-s3", "-ip=127.0.0.1", "-dir=data", "-s3.config=users.json"]);
        command.args(["-master.volumeSizeLimitMB=64", "-volume.minFreeSpace=0"]);
        command.args(
            ["master", "volume", "filer"]
                .map(|service| format!("-{service}.port={}", ports::reserve())),
        );
        command.args(["-s3.port.iceberg=0", "-master.telemetry=false"]);
        command.arg(format!("-s3.port={port}")).current_dir(dir.path(""));
        command
    })
}

#[test]
fn a_bucket_holds_a_snapshot_of_several_parts_and_the_log_of_one_writer() {
    let (store, source, target) = (seaweedfs(), Server::start(), Server::start());
    populate(source.port);
    // Random bytes do not compress.
    let mut rng = machine::Rng::new(1);
    for key in 1..=20 {
        let value = Vec::from_iter((0..125_000).flat_map(|_| rng.next_u64().to_le_bytes()));
        assert_eq!(source.client().call(&[b"SET", key.to_string().as_bytes(), &value]), "+OK");
    }
    let command = |secret: &str, words: &[&str]| {
        let mut command = holdfast_command(&["backup"]);
        command.env_clear().env("AWS_ENDPOINT", format!("http://127.0.0.1:{}", store.port));
        command.env("AWS_ACCESS_KEY_ID", "key").env("AWS_SECRET_ACCESS_KEY", secret).args(words);
        command
    };
    let run = |secret: &str, words: &[&str]| Outcome::of(&mut command(secret, words));
    let (from, to) = (format!("127.0.0.1:{}", source.port), format!("127.0.0.1:{}", target.port));
    retry("the bucket", TIMEOUT, || {
        let mut curl = Command::new("curl");
        curl.args(["-fsS", "--noproxy", "*", "-XPUT", "-u", "key:secret"]);
        curl.args(["--aws-sigv4", "aws:amz:us-east-1:s3"]);
        run_checked(curl.arg(format!("http://127.0.0.1:{}/backups", store.port)))
    });
    run("secret", &["create", &from, "s3://backups/shop"]).assert_code(0);
    let refused = run("wrong", &["restore", "s3://backups/shop", &to]).assert_code(1).stderr;
    assert!(refused.contains("SignatureDoesNotMatch"), "{refused}");
    run("secret", &["restore", "s3://backups/shop", &to]).assert_code(0);
    assert_eq!(contents(target.port), contents(source.port));
    assert!(target.client().ask(&["GET", "20"]) == source.client().ask(&["GET", "20"]));

    source.client().ok("FLUSHALL");
    let (dirs, words) =
        ([TestDir::new(), TestDir::new()], ["create", "--follow", &from, "s3://backups/log"]);
    let mut first = dirs[0].spawn(command("secret", &words));
    first.wait_for_log("Saved").expect("a snapshot");
    let second = dirs[1].spawn(command("secret", &words));
    wait_until("a writer stops", || {
        source.client().integer("INCR count");
        [&first, &second]
            .iter()
            .any(|follower| follower.log().contains("another process is writing"))
    });
    let count = source.client().line("GET count");
    wait_until("the last write", || {
        run("secret", &["restore", "--replace", "--yes", "s3://backups/log", &to]).assert_code(0);
        target.client().line("GET count") == count
    });
}

#[test]
fn a_snapshot_is_opened_with_age_and_gunzip() {
    let age = peers::conda_program("age", "1.3", "age").expect("age");
    let (source, dir) = (Server::start(), TestDir::new());
    let output = |command: &mut Command| {
        Outcome::of(command.current_dir(dir.path(""))).assert_code(0).stdout
    };
    output(Command::new(age.with_file_name("age-keygen")).args(["-pq", "-o", "key"]));
    let public = output(Command::new(age.with_file_name("age-keygen")).args(["-y", "key"]));
    populate(source.port);
    backup(&["create", "--recipient", public.trim(), &at(source.port), &location(&dir)], 0);
    let (opened, target) = (TestDir::new(), Server::start());
    let script = "\"$0\" --decrypt -i key \"$1\"/snapshots/*/shard-0.rdb.gz.age | gunzip > \"$2\"";
    let dump = opened.data().join("dump.rdb");
    output(Command::new("sh").args(["-c", script]).arg(&age).arg(location(&dir)).arg(dump));
    assert_eq!(contents(Server::of(Program::Redis, opened, &[]).port), contents(source.port));
    let identity = dir.path("key").display().to_string();
    backup(&["restore", "--identity", &identity, &location(&dir), &at(target.port)], 0);
}

#[test]
fn the_documented_users_work_on_redis_and_valkey() {
    let page = fs::read_to_string(testkit::tree::root().join("docs/operate/backup.md"));
    let page = page.expect("the page");
    // The later lines are for Holdfast.
    let lines = Vec::from_iter(page.lines().filter(|line| line.starts_with("ACL SETUSER")).take(2));
    for program in [Program::Redis, Program::Redis88, Program::Valkey] {
        let start = || Server::of(program, TestDir::new(), &["--repl-diskless-sync-delay", "0"]);
        let (source, target, dir) = (start(), start(), TestDir::new());
        populate(source.port);
        for server in [&source, &target] {
            for line in &lines {
                server.client().ok(line);
            }
        }
        source.client().ok("ACL SETUSER app on >secret ~app:* +get (~other:* +set)");
        let follower = follow(source.port, &dir, &["--user", "backup", "--pass", "PASSWORD"]);
        assert!(!follower.log().contains("not saved"), "{}", follower.log());
        target.client().ok("SET replaced 1");
        restore(&dir, target.port, &["--user", "restore", "--pass", "PASSWORD"], 0);
        assert_eq!(contents(target.port), contents(source.port));
        backup(&["rehearse", &location(&dir)], 0);
        for server in [&target, &Server::start()] {
            restore(&dir, server.port, &["--users"], 0);
            server.client().ok("AUTH app secret");
        }
    }
}
