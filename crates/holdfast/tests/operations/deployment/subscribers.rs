//! Subscribers behind a proxy continue without a missing message, or are disconnected.

use super::exactly_once::{ALL_FAULTS, Fault, SPARE, replace_primary, replace_primary_and, start};
use super::standalone_proxy::Proxy;
use rustix::process::Signal;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;
use testkit::client::{Client, requests};
use testkit::connection::Connection;
use testkit::deployment::{Deployment, PASSWORD, TWO_SHARDS, connect, expect, peers, query, tool};
use testkit::{SetOnDrop, wait_until};

/// No failover happens unless a test causes one.
const LONG_LEASE: &str = "lossless-lease 3000";

/// Has a subscription of each kind, and the last number that it has got.
struct Subscriber(Client, u64);

impl Subscriber {
    fn connect(port: u16, protocol: u8) -> Self {
        let mut client = connect(port);
        client.line(&format!("HELLO {protocol}"));
        client.lines(&["SUBSCRIBE news", "PSUBSCRIBE n*", "SSUBSCRIBE shard"]);
        Subscriber(client, 0)
    }

    fn read_through(&mut self, last: u64) {
        for number in std::mem::replace(&mut self.1, last) + 1..=last {
            let expected = ["message news", "pmessage n* news", "smessage shard"];
            for (message, expected) in self.0.replies(3).iter().zip(expected) {
                assert!(message.contains(&format!("[{expected} {number}]")), "{message}: {number}");
            }
        }
    }
}

fn publish(client: &mut Client, number: u64) {
    client.lines(&[format!("PUBLISH news {number}"), format!("SPUBLISH shard {number}")]);
}

#[test]
fn each_message_arrives_once_through_every_kind_of_failover() {
    let mut set = start("", false);
    let port = set.proxy(SPARE);
    let mut subscribers = [2, 3].map(|protocol| Subscriber::connect(port, protocol));
    let is_ending = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut publisher = connect(port);
            for number in (1..).take_while(|_| !is_ending.load(Ordering::SeqCst)) {
                publish(&mut publisher, number);
                for subscriber in &mut subscribers {
                    subscriber.read_through(number);
                }
            }
        });
        let _ending = SetOnDrop(&is_ending);
        for fault in ALL_FAULTS {
            replace_primary(&mut set, fault);
        }
    });
    for Subscriber(mut client, last) in subscribers {
        assert!(last > 0 && client.line("SUNSUBSCRIBE").contains("[sunsubscribe shard :0]"));
    }
}

/// The subscriber's proxy is suspended while the new primary gets messages from a direct client.
#[test]
fn the_missed_messages_follow_unless_the_history_has_dropped_them() {
    for (filler, continues) in [(1000, true), (3 << 20, false)] {
        let mut set = start(LONG_LEASE, false);
        let mut subscriber = Subscriber::connect(set.proxy(SPARE), 2);
        let spare = set.servers.remove(SPARE);
        spare.process.signal(Signal::STOP);
        let old = set.primary();
        expect(set.servers[old].port, "FAILOVER", "OK");
        wait_until("another primary", || set.primary() != old);
        let mut publisher = connect(set.servers[set.primary()].port);
        publisher.repeat_until("SET ready 1", "+OK");
        publish(&mut publisher, 1);
        publisher.call(&["PUBLISH", "other", &"x".repeat(filler)]);
        spare.process.signal(Signal::CONT);
        if continues {
            publish(&mut publisher, 2);
            subscriber.read_through(2);
        } else {
            assert_eq!(subscriber.0.rest(), "");
        }
    }
}

/// The subscriber's proxy is suspended through two failovers, and the second promotes a server that
/// has restarted since the first.
#[test]
fn a_restarted_server_has_the_messages_that_a_subscriber_has_missed() {
    let mut set = start(LONG_LEASE, false);
    let proxy = Proxy::start(tool(&["proxy"]), &peers(set.first, 4));
    proxy.wait_until_ready();
    let mut subscriber = Subscriber::connect(proxy.port, 2);
    proxy.process.signal(Signal::STOP);
    let first = set.primary();
    set.stop(&[first]);
    let mut publisher = connect(set.servers[set.primary()].port);
    publisher.repeat_until("SET ready 1", "+OK");
    publish(&mut publisher, 1);
    set.servers[first].restart();
    expect(set.servers[first].port, "INFO deployment", "deployment_ready:1");
    publisher.repeat_until(&format!("FAILOVER TO 127.0.0.1 {}", set.servers[first].port), "+OK");
    expect(set.servers[first].port, "SET ready 2", "OK");
    proxy.process.signal(Signal::CONT);
    subscriber.read_through(1);
}

#[test]
fn an_idle_subscriber_continues_after_more_messages_than_the_history_holds() {
    let mut set = start(&format!("{LONG_LEASE}\nsave 3600 1"), false);
    let mut subscriber = Subscriber::connect(set.proxy(SPARE), 2);
    let (mut publisher, filler) = (connect(set.proxy(SPARE)), "x".repeat(10_000));
    for _ in 0..400 {
        publisher.call(&["PUBLISH", "other", &filler]);
    }
    replace_primary(&mut set, Fault::Terminate);
    publish(&mut publisher, 1);
    subscriber.read_through(1);
    assert_eq!(publisher.info("sync_full"), "0", "the copies of the history overflow the backlog");
}

#[test]
fn a_subscriber_is_disconnected_if_it_may_have_missed_something_or_lost_its_permission() {
    let mut set = start(LONG_LEASE, false);
    let port = set.proxy(SPARE);
    expect(port, "ACL SETUSER reader on >pw +subscribe &news", "OK");
    let [mut keyspace, mut reader, mut killed] = [(); 3].map(|()| connect(port));
    keyspace.line("PSUBSCRIBE __keyevent@0__:*");
    reader.lines(&["AUTH reader pw", "SUBSCRIBE news"]);
    killed.lines(&["CLIENT SETNAME killed", "SUBSCRIBE news"]);
    expect(port, "CLIENT KILL NAME killed", ":1");
    assert_eq!(killed.rest(), "");
    expect(port, "ACL SETUSER reader -subscribe", "OK");
    replace_primary(&mut set, Fault::Failover);
    assert_eq!([keyspace.rest(), reader.rest()], ["", ""]);
}

#[test]
fn a_subscriber_gets_the_same_bytes_as_on_the_client_port() {
    let set = start(LONG_LEASE, false);
    let large = format!("PUBLISH news {}", "x".repeat(3 << 20));
    for lines in [
        "UNSUBSCRIBE; SUBSCRIBE a b a; PING; GET k; SUBSCRIBE; UNSUBSCRIBE; SET k v; GET k",
        "HELLO 3 SETNAME a; SUBSCRIBE news; PSUBSCRIBE *; PUBLISH news 1; PING; SET k v; PING",
        "HELLO 3 SETNAME a; SUBSCRIBE news; MULTI; PUBLISH news 1; SUBSCRIBE a b; EXEC; PING",
        "HELLO 3 SETNAME a; SUBSCRIBE news; CLIENT REPLY OFF; SUBSCRIBE a; CLIENT REPLY ON",
        &format!("HELLO 3 SETNAME a; SUBSCRIBE news; {large}; PING"),
        "SUBSCRIBE news; RESET",
    ] {
        let [direct, proxied] = [set.servers[set.primary()].port, set.proxy(SPARE)].map(|port| {
            let mut client = connect(port);
            let mut lines = lines.split("; ").chain(["QUIT"]).peekable();
            // Its reply has the client's ID.
            if let Some(hello) = lines.next_if(|line| line.starts_with("HELLO")) {
                client.line(hello);
            }
            client.send(&requests(lines));
            client.rest()
        });
        assert!(direct == proxied, "{lines:.80}: {proxied:.300} instead of {direct:.300}");
    }
}

#[test]
fn pubsub_keeps_working_on_a_primary_that_cannot_commit() {
    let set = Deployment::start(3, "");
    let primary = set.primary();
    let (port, others) = (set.servers[primary].port, [(primary + 1) % 3, (primary + 2) % 3]);
    let [mut proxied, mut direct, mut waiting, mut publisher] = [(); 4].map(|()| connect(port));
    proxied.line("DEPLOYMENT PROXIED RESUMABLE -");
    proxied.send(&requests(["holdfast:notice frame-messages", "SUBSCRIBE first"]));
    direct.line("SUBSCRIBE news");
    expect(port, "PUBSUB NUMSUB first", ":1");
    // A primary without a majority refuses the commands of new connections.
    let open_probe = |_| {
        testkit::retry("a connection", testkit::TIMEOUT, || {
            let mut probe = Connection::with_timeout(Duration::from_millis(500), port)?;
            probe.ask(&format!("AUTH {PASSWORD}"))?;
            Ok(probe)
        })
    };
    let mut probes = Vec::from_iter((0..120).map(open_probe));
    set.signal(&others, Signal::STOP);
    waiting.send(&requests(["PUBLISH other 0"]));
    // Its reply waits, like that of a write. Later messages do not.
    wait_until("a message is accepted", || {
        probes.pop().expect("another probe").ask("PUBLISH other 1").is_ok()
    });
    assert_eq!(publisher.line("PUBLISH news 1"), ":1");
    assert_eq!(direct.replies(1), ["[message news 1]"]);
    set.signal(&others, Signal::CONT);
}

#[test]
fn a_replica_gets_a_message_before_the_reply_to_its_publisher() {
    let set = start(LONG_LEASE, false);
    let mut publisher = connect(set.proxy(SPARE));
    publisher.ok("SET first 1");
    let mut replica = connect(set.servers[set.primary()].port);
    let [id, offset] = replica.infos(["master_replid", "master_repl_offset"]);
    let next = offset.parse::<u64>().unwrap() + 1;
    assert!(replica.line(&format!("PSYNC {id} {next}")).starts_with("+CONTINUE"));
    publisher.line("PUBLISH news 1");
    let mut stream = std::iter::repeat_with(|| replica.replies(1).remove(0));
    let first = stream.find(|own| own.contains("PUBLISH") || own.contains("log "));
    assert_eq!(first.unwrap(), "[PUBLISH news 1]");
}

/// The first publisher has a reply log. With a subscriber of a proxy, any message is kept.
#[test]
fn a_message_that_is_kept_for_a_failover_waits_for_its_commit() {
    for has_log in [true, false] {
        let set = Deployment::start(3, &format!("deployment-replicas 2\n{LONG_LEASE}"));
        let (port, replicas) = (set.servers[set.primary()].port, set.with_role("replica"));
        let [mut publisher, mut subscriber] = [(); 2].map(|()| connect(port));
        let proxied = if has_log { &mut publisher } else { &mut subscriber };
        proxied.line("DEPLOYMENT PROXIED RESUMABLE -");
        if has_log {
            publisher.integer("DEPLOYMENT REPLIES OPEN");
            subscriber.line("SUBSCRIBE news");
        } else {
            subscriber.send(&requests(["holdfast:notice frame-messages", "SUBSCRIBE news"]));
            expect(port, "PUBSUB NUMSUB news", ":1");
        }
        set.signal(&replicas, Signal::STOP);
        publisher.send(&requests(["PUBLISH news uncommitted", "CLIENT SETNAME publisher"]));
        expect(port, "CLIENT KILL NAME publisher", ":1");
        expect(port, "CLIENT KILL TYPE pubsub", ":1");
        assert!(publisher.rest().is_empty() && !subscriber.rest().contains("uncommitted"));
        set.signal(&replicas, Signal::CONT);
    }
}

/// The user's request waits until the server has checked that its users are current. It is demoted
/// at that moment, in most rounds.
#[test]
fn a_former_primary_does_not_acknowledge_the_message_of_a_client_that_it_disconnects() {
    let mut set = start("user publisher on >pw &* +publish", false);
    let _subscriber = Subscriber::connect(set.proxy(SPARE), 2);
    for _ in 0..4 {
        let old = set.primary();
        let mut publisher = connect(set.servers[old].port);
        publisher.ok("AUTH publisher pw");
        replace_primary_and(&mut set, Fault::Suspend, || {
            publisher.send(&requests(["PUBLISH news 1"]))
        });
        assert_eq!(publisher.rest(), "");
    }
}

#[test]
fn a_subscriber_of_a_cluster_is_disconnected_when_its_node_goes_silent() {
    let cluster = Deployment::start(4, TWO_SHARDS);
    let entry = cluster.proxy(cluster.with_role("replica")[0]);
    let mut subscriber = connect(entry);
    subscriber.line("SUBSCRIBE news");
    let has_it = |index: &usize| {
        query(cluster.servers[*index].port, "PUBSUB NUMSUB news").unwrap().contains(":1")
    };
    let node = cluster.with_role("primary").into_iter().find(has_it).expect("a subscription");
    cluster.signal(&[node], Signal::STOP);
    assert_eq!(subscriber.rest(), "");
    cluster.signal(&[node], Signal::CONT);
}

#[test]
fn a_cluster_proxy_has_the_notifications_of_all_primaries_until_they_change() {
    let cluster = Deployment::start(4, TWO_SHARDS);
    let mut writer = connect(cluster.proxy(0));
    writer.ok("CONFIG SET notify-keyspace-events KE$");
    let mut subscribers = [2, 3].map(|protocol| {
        let mut subscriber = connect(cluster.proxy(0));
        subscriber.line(&format!("HELLO {protocol}"));
        subscriber.send(&requests(["SUBSCRIBE news __keyevent@0__:set", "PSUBSCRIBE __keys*"]));
        assert!(subscriber.replies(3)[2].ends_with("[psubscribe __keys* :3]"));
        subscriber
    });
    // These keys are on different shards.
    for key in ["a", "b"] {
        writer.ok(&format!("SET {key} 1"));
        for subscriber in &mut subscribers {
            let [first, second] = <[String; 2]>::try_from(subscriber.replies(2)).unwrap();
            assert!(first.ends_with(&format!("__keyspace@0__:{key} set]")), "{first}");
            assert!(second.ends_with(&format!("[message __keyevent@0__:set {key}]")), "{second}");
        }
    }
    let [leaving, staying] = &mut subscribers;
    assert_eq!(leaving.line("PUNSUBSCRIBE"), "[punsubscribe __keys* :2]");
    let confirmation = leaving.line("UNSUBSCRIBE __keyevent@0__:set");
    assert_eq!(confirmation, "[unsubscribe __keyevent@0__:set :1]");
    writer.lines(&["MSET a 2 b 2", "PUBLISH news 1", "PUBLISH news 2"]);
    assert_eq!(leaving.replies(2), ["[message news 1]", "[message news 2]"]);
    let replica = cluster.with_role("replica")[0];
    expect(cluster.servers[replica].port, "CLUSTER FAILOVER", "OK");
    assert_eq!(staying.rest().matches("news").count(), 2);
}
