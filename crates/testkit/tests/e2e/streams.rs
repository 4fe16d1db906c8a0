//! Streams between our servers and redis-server: in files, to replicas, in slots that move.

use crate::moving::Pair;
use rustix::process::Signal;
use testkit::client::{Client, requests, show};
use testkit::server::{Home, Program, Server, until};

const BOTH_WAYS: [[Program; 2]; 2] =
    [[Program::Holdfast, Program::Redis], [Program::Redis, Program::Holdfast]];

fn work(client: &mut Client) {
    client.line("XGROUP CREATE s g 0 MKSTREAM");
    for n in 0..300 {
        let id = client.line(&format!("XADD s MAXLEN ~ 150 LIMIT 500 * field{} {n}", n % 7 / 6));
        client.line(&format!("XREADGROUP GROUP g c{} STREAMS s >", n % 3));
        let line = match n % 9 {
            0 => format!("XDEL s {id}"),
            1 => format!("XCLAIM s g other 0 {id}"),
            2 => String::from("XAUTOCLAIM s g heir 0 0 COUNT 2"),
            _ => format!("XACK s g {id}"),
        };
        assert!(!client.line(&line).starts_with('-'), "{line}");
    }
}

fn state(server: &Server) -> [String; 2] {
    ["XRANGE s - +", "XPENDING s g"].map(|line| server.client().line(line))
}

#[test]
fn replicas_of_the_other_make_have_the_same() {
    for programs in BOTH_WAYS {
        let start =
            |program| Server::of(program, Home::new(), &["--repl-diskless-sync-delay", "0"]);
        let [primary, replica] = programs.map(start);
        let mut client = primary.client();
        work(&mut client);
        replica.client().line(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
        until("it has the snapshot", || (state(&replica) == state(&primary)).then_some(()));
        work(&mut client);
        until("it has the changes", || (state(&replica) == state(&primary)).then_some(()));
        assert_eq!(client.info("sync_full"), "1");
    }
}

#[test]
fn files_of_the_other_make_are_loaded() {
    for ([writer, reader], log) in BOTH_WAYS.into_iter().flat_map(|way| [(way, "no"), (way, "yes")])
    {
        let server = Server::of(writer, Home::new(), &["--appendonly", log]);
        work(&mut server.client());
        assert_eq!(server.client().line("SAVE"), "+OK");
        let before = state(&server);
        let (_, home) = server.end(Signal::KILL);
        assert_eq!(state(&Server::of(reader, home, &["--appendonly", log])), before);
    }
}

#[test]
fn readers_that_wait_follow_their_stream_to_another_node() {
    let pair = Pair::start([Program::Holdfast; 2]);
    let ([from, to], port) = (&pair.names, pair.ports[1]);
    pair.say(0, "XGROUP CREATE bar g $ MKSTREAM");
    let [mut member, mut plain, mut watcher] = [(); 3].map(|()| Client::connect(pair.ports[0]));
    let read = "XREADGROUP GROUP g c BLOCK 0 STREAMS bar >";
    member.send(&requests([read]));
    plain.send(&requests(["XREAD BLOCK 0 STREAMS bar $"]));
    until("both wait", || (watcher.info("blocked_clients") == "2").then_some(()));
    pair.say(1, &format!("CLUSTER SETSLOT 5061 IMPORTING {from}"));
    pair.say(0, &format!("CLUSTER SETSLOT 5061 MIGRATING {to}"));
    assert_eq!(pair.say(0, &format!("MIGRATE 127.0.0.1 {port} bar 0 60000")), "+OK");
    assert_eq!(show(&member.read()), format!("-ASK 5061 127.0.0.1:{port}"));
    let mut member = Client::connect(port);
    member.line("ASKING");
    member.send(&requests([read]));
    for node in [1, 0] {
        pair.say(node, &format!("CLUSTER SETSLOT 5061 NODE {to}"));
    }
    assert_eq!(show(&plain.read()), format!("-MOVED 5061 127.0.0.1:{port}"));
    until("it may write", || (pair.say(1, "XADD bar 1 a b") == "1-0").then_some(()));
    assert_eq!(show(&member.read()), "[[bar [[1-0 [a b]]]]]");
}

#[test]
fn keys_that_stand_at_no_fixed_place_are_found_in_a_cluster() {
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
