//! Streams in a cluster: slot migration and movable keys.

use crate::support::slot_migration::Pair;
use testkit::client::{Client, requests, show};
use testkit::{Program, Server, wait_until};

#[test]
fn blocked_readers_are_redirected_when_their_stream_migrates() {
    let pair = Pair::start([Program::Holdfast; 2]);
    let ([from, to], port) = (&pair.names, pair.ports[1]);
    pair.query(0, "XGROUP CREATE bar g $ MKSTREAM");
    let [mut member, mut plain, mut watcher] = [(); 3].map(|()| Client::connect(pair.ports[0]));
    let read = "XREADGROUP GROUP g c BLOCK 0 STREAMS bar >";
    member.send(&requests([read]));
    plain.send(&requests(["XREAD BLOCK 0 STREAMS bar $"]));
    watcher.wait_for_info("blocked_clients", "2");
    pair.query(1, &format!("CLUSTER SETSLOT 5061 IMPORTING {from}"));
    pair.query(0, &format!("CLUSTER SETSLOT 5061 MIGRATING {to}"));
    assert_eq!(pair.query(0, &format!("MIGRATE 127.0.0.1 {port} bar 0 60000")), "+OK");
    assert_eq!(show(&member.read()), format!("-ASK 5061 127.0.0.1:{port}"));
    let mut member = Client::connect(port);
    member.line("ASKING");
    member.send(&requests([read]));
    for node in [1, 0] {
        pair.query(node, &format!("CLUSTER SETSLOT 5061 NODE {to}"));
    }
    assert_eq!(show(&plain.read()), format!("-MOVED 5061 127.0.0.1:{port}"));
    wait_until("it may write", || pair.query(1, "XADD bar 1 a b") == "1-0");
    assert_eq!(show(&member.read()), "[[bar [[1-0 [a b]]]]]");
}

#[test]
fn movable_keys_are_found_in_cluster_mode() {
    let (pair, single) = (Pair::start([Program::Holdfast; 2]), Server::start());
    let (mut node, mut single) = (Client::connect(pair.ports[0]), single.client());
    let filling = "RPUSH @l 1 2 3 4;ZADD @z 1 a 2 b 3 c 4 d 5 e;SADD @s a;XADD @x 1 a b";
    let lines = "LMPOP 1 @l LEFT;BLMPOP 1 1 @l LEFT;ZMPOP 1 @z MIN;BZMPOP 1 1 @z MIN;ZUNION 1 @z;\
                 ZINTER 1 @z;ZDIFF 1 @z;ZINTERCARD 1 @z;SINTERCARD 1 @s;XREAD STREAMS @x 0;\
                 XINFO STREAM @x;EVAL return(redis.call('zunion',1,KEYS[1])) 1 @z";
    for line in format!("{filling};{lines};MULTI;{lines};EXEC").replace('@', "{bar}").split(';') {
        assert_eq!(node.line(line), single.line(line), "{line}");
    }
}

#[test]
fn a_blocked_claim_is_served_when_an_entry_becomes_idle_or_is_released() {
    let server = Server::start();
    let (mut client, mut claimer) = (server.client(), server.client());
    client.line("XADD s 1 a b");
    client.line("XGROUP CREATE s g 0");
    client.line("XREADGROUP GROUP g first STREAMS s >");
    let claimed = claimer.line("XREADGROUP GROUP g second BLOCK 0 CLAIM 300 STREAMS s >");
    let idle =
        claimed.strip_prefix("[[s [[1-0 [a b] :").and_then(|rest| rest.strip_suffix(" :1]]]]"));
    assert!(idle.and_then(|idle| idle.parse().ok()) >= Some(300), "{claimed}");
    claimer.send(&requests(["XREADGROUP GROUP g third BLOCK 0 CLAIM 90000000 STREAMS s >"]));
    client.wait_for_info("blocked_clients", "1");
    assert_eq!(client.line("XNACK s g SILENT IDS 1 1-0"), ":1");
    assert!(show(&claimer.read()).starts_with("[[s [[1-0 [a b] :"));
    assert_eq!(client.line("XPENDING s g"), "[:1 1-0 1-0 [[third 1]]]");
}
