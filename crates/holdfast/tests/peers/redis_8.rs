//! Subkey notifications and HOTKEYS compared with Redis 8.8, and the commands of Redis 8.10 with a
//! replica of Redis 7.0.

use testkit::client::{Client, assert_same_replies, items, show};
use testkit::{Program, Server, ServerOptions};

fn both(arguments: &[&str]) -> [Server; 2] {
    [Program::Holdfast, Program::Redis88]
        .map(|program| ServerOptions::new(program).args(arguments).start())
}

fn notifications(server: &Server, lines: &[&str], last: &str) -> Vec<String> {
    let mut subscriber = server.client();
    subscriber.line("PSUBSCRIBE __sub*");
    server.client().lines(lines);
    let messages = std::iter::repeat_with(|| show(&subscriber.read()));
    messages.take_while(|message| !message.contains(last)).collect()
}

#[test]
fn subkey_notifications_name_the_fields() {
    let lines = [
        "HSET h a 1 b,b 2 c 3",
        "HSETNX h d 4",
        "HINCRBY h a 1",
        "HINCRBYFLOAT h a 1.5",
        "HEXPIRE h 100 FIELDS 2 a none",
        "HPERSIST h FIELDS 2 a c",
        "HGETEX h EX 100 FIELDS 1 c",
        "HSETEX h EX 100 FIELDS 2 e 5 f 6",
        "HGETDEL h FIELDS 2 d none",
        "HDEL h none e",
        "SET string v",
        "HPEXPIRE h 1 FIELDS 1 f",
    ];
    let [ours, theirs] = both(&["--notify-keyspace-events", "hSTIV"])
        .map(|server| notifications(&server, &lines, "__subkeyspaceevent@0__:hexpired|h 1:f"));
    assert_eq!(ours, theirs);
    assert!(ours.len() > 45, "{ours:?}");
}

/// The names of the fields, and the hottest key by each metric.
fn hot_keys(client: &mut Client) -> Vec<String> {
    let fields = items(items(client.ask(&["HOTKEYS", "GET"])).remove(0));
    let describe = |pair: &[wire::value::Value]| match show(&pair[0]) {
        name if name.starts_with("by-") => show(&items(pair[1].clone())[0]),
        name if name.contains("us") || name.ends_with("ms") => name,
        name => format!("{name} {}", show(&pair[1])),
    };
    fields.chunks(2).map(describe).collect()
}

#[test]
fn hotkeys_finds_the_same_keys() {
    let [mut ours, mut theirs] = both(&[]).map(|server| (server.client(), server));
    let start = "START;START METRICS 3 CPU;START METRICS 2 CPU;START METRICS 2 NET NET;\
                 START METRICS 1 x;START METRICS 1 CPU COUNT 65;START METRICS 1 CPU SLOTS 1 1;\
                 START METRICS 1 CPU SAMPLE;GET;STOP;START METRICS 2 CPU NET COUNT 2;\
                 START METRICS 1 CPU;RESET";
    let commands =
        |text: &str| text.split(';').map(|words| format!("HOTKEYS {words}")).collect::<Vec<_>>();
    assert_same_replies(&mut ours.0, &mut theirs.0, commands(start));
    let writes = (0..3000).flat_map(|n| [format!("SET cold:{n} v"), format!("RPUSH hot {n}")]);
    let lines: Vec<String> = writes.chain(vec!["SORT hot".into(); 100]).collect();
    let [first, second] = [&mut ours.0, &mut theirs.0].map(|client| {
        lines.chunks(100).for_each(|some| drop(client.lines(some)));
        client.lines(&["HOTKEYS STOP", "GET ignored"]);
        hot_keys(client)
    });
    assert_eq!(first, second);
    assert_eq!(first[first.len() - 2..], ["hot", "hot"]);
    assert_same_replies(&mut ours.0, &mut theirs.0, commands("STOP;RESET;GET"));
}

#[test]
fn redis_7_replicates_himport_and_blmovem() {
    let primary = ServerOptions::new(Program::Holdfast).no_sync_delay().start();
    let replica = ServerOptions::new(Program::Redis).start();
    let (mut client, mut waiter, mut copy) = (primary.client(), primary.client(), replica.client());
    copy.ok(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
    copy.wait_for_info("master_link_status", "up");
    for (line, reply) in [
        ("HIMPORT PREPARE user name age name", "-ERR duplicate field name in fieldset"),
        ("HIMPORT PREPARE user name age", "+OK"),
        ("HIMPORT SET h user ann", "-ERR value count does not match fieldset field count"),
        ("HSET h old 1", ":1"),
        ("HIMPORT SET h user ann 30", "+OK"),
        ("HIMPORT DISCARDALL", ":1"),
        ("HIMPORT SET h user bob 40", "-ERR no such fieldset"),
    ] {
        assert_eq!(client.line(line), reply, "{line}");
    }
    waiter.send(b"BLMOVEM a b LEFT LEFT 0 EXACTLY 2 OBO\r\n");
    client.wait_for_info("blocked_clients", "1");
    assert_eq!(client.lines(&["RPUSH a 1", "LLEN a", "RPUSH a 2 3"]), [":1", ":1", ":3"]);
    assert_eq!(show(&waiter.read()), "[2 1]");
    copy.repeat_until("LRANGE b 0 -1", "[2 1]");
    assert_eq!(copy.lines(&["LRANGE a 0 -1", "HGETALL h"]), ["[3]", "[age 30 name ann]"]);
}

#[test]
fn the_modules_of_the_official_image_are_skipped_with_a_warning() {
    let lines = "loadmodule /usr/local/lib/redis/modules/redisearch.so\nsearch-timeout 500\n\
                 loadmodule redisbloom.so\nbf-error-rate 0.01\n";
    let server = ServerOptions::new(Program::Holdfast).config(lines).start();
    server.dir.wait_for_log("The module redisbloom.so is not loaded");
    assert_eq!(server.client().lines(&["CONFIG REWRITE", "FT._LIST"]), ["+OK", "[]"]);
}

#[test]
fn sort_patterns_and_entries_read_are_checked_alike() {
    let [ours, theirs] = [Program::Holdfast, Program::Redis88].map(|program| {
        let server = ServerOptions::new(program).cluster_node(15_000).start();
        server.client().ok("CLUSTER ADDSLOTSRANGE 0 16383");
        server.client().wait_for_text("CLUSTER INFO", "cluster_state:ok");
        server
    });
    let lines = "RPUSH {a} 1 2;MSET {a}1 9 {a}2 8;SORT {a} BY {a}* GET # GET {a}*;\
                 SORT {a} BY {a}* STORE {a}s;LRANGE {a}s 0 -1;SORT {a} BY {b}*;SORT {a} GET *{a};\
                 XADD s 1 f v;XGROUP CREATE s g 0 ENTRIESREAD 7;XINFO GROUPS s;\
                 XGROUP SETID s g 1 ENTRIESREAD 9;XINFO GROUPS s";
    assert_same_replies(&mut ours.client(), &mut theirs.client(), lines.split(';'));
}

#[test]
fn a_payload_without_a_checksum_is_accepted() {
    let payload = b"\x00\x01v\x0a\x00\x00\x00\x00\x00\x00\x00\x00\x00";
    for server in both(&[]) {
        let mut client = server.client();
        assert_eq!(
            client.call(&[b"RESTORE", &b"key"[..], b"0", payload]),
            "+OK",
            "{}",
            server.name
        );
        assert_eq!(client.line("GET key"), "v");
    }
}
