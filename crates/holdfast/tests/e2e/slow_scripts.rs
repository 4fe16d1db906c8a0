//! Slow and endless scripts: the replies that other clients get, and the effects that persist.

use crate::support::aof::LOG;
use crate::support::cluster::Up;
use crate::support::slow_scripts::{ENDLESS, begin};
use rustix::process::Signal;
use testkit::client::{Client, request};
use testkit::{Program, Server, until, wait_until};

/// The fields of a node's line in another node's CLUSTER NODES.
fn seen(client: &mut Client, id: &str) -> Vec<String> {
    let nodes = client.line("CLUSTER NODES");
    let line = nodes.lines().find(|line| line.starts_with(id)).expect("it is known");
    line.split(' ').map(str::to_owned).collect()
}

#[test]
fn a_primary_keeps_its_role_during_an_endless_script() {
    const TIMEOUT: u64 = 2000;
    let up = Up::start();
    let [mut busy, mut other] = [0, 1].map(|index| Client::connect(up.port + index));
    // The node stops its heartbeats as soon as its data plane stalls.
    assert_eq!(busy.line(&format!("CONFIG SET cluster-busy-timeout {TIMEOUT}")), "+OK");
    let id = busy.line("CLUSTER MYID");
    let epoch = |client: &mut Client| {
        let info = client.line("CLUSTER INFO");
        let line = info.lines().find(|line| line.starts_with("cluster_current_epoch"));
        line.expect("an epoch").to_owned()
    };
    let answered = |node: &[String]| node[5].parse::<u64>().expect("a time");
    let (before, era) = (seen(&mut other, &id), epoch(&mut other));
    busy.send(&request(&["EVAL", ENDLESS, "0"]));
    let after = until("it answers others for several node-timeouts", || {
        let now = seen(&mut other, &id);
        (answered(&now) > answered(&before) + 4 * TIMEOUT).then_some(now)
    });
    // Its flags, its primary, its epoch and its slots.
    for part in [2, 3, 6, 8] {
        assert_eq!(after[part], before[part], "{after:?}");
    }
    assert_eq!(epoch(&mut other), era);
    assert_eq!(Client::connect(up.port).line("SCRIPT KILL"), "+OK");
    assert!(busy.rest_or_reply().contains("Script killed by user"));
    busy.repeat_until("SET hello 1", "+OK");
}

#[test]
fn a_client_that_disconnects_during_its_script_is_freed() {
    let server = Server::start();
    let (mut client, mut other) = (server.client(), server.client());
    client.line("HELLO 3");
    for words in ["CLIENT SETNAME gone", "CLIENT TRACKING ON", "SUBSCRIBE a", "PSUBSCRIBE b*"] {
        client.line(words);
    }
    assert_eq!(other.line("PUBSUB NUMSUB a"), "[a :1]");
    assert!(other.line("CLIENT LIST").contains("name=gone"));
    assert_eq!(other.info("tracking_clients"), "1");
    begin(&server, &mut client);
    drop(client);
    assert_eq!(other.line("SCRIPT KILL"), "+OK");
    wait_until("the client is gone", || !other.line("CLIENT LIST").contains("name=gone"));
    assert_eq!(other.line("PUBSUB NUMSUB a"), "[a :0]");
    assert_eq!(other.line("PUBSUB NUMPAT"), ":0");
    assert_eq!(other.info("tracking_clients"), "0");
}

#[test]
fn other_clients_get_pong_and_then_busy() {
    let server = Server::with(&["--save", "", "--busy-reply-threshold", "0"]);
    let (mut client, mut other) = (server.client(), server.client());
    let mut kill = |client: &mut Client| {
        assert_eq!(other.line("SCRIPT KILL"), "+OK");
        assert!(client.rest_or_reply().contains("Script killed by user"));
    };
    begin(&server, &mut client);
    let mut third = server.client();
    assert_eq!(third.line("PING"), "+PONG");
    kill(&mut client);
    assert_eq!(client.line("CONFIG SET busy-reply-threshold 300"), "+OK");
    let begun = std::time::Instant::now();
    begin(&server, &mut client);
    let busy = until("it takes too long", || {
        let reply = third.line("PING");
        (reply != "+PONG").then_some(reply)
    });
    assert!(busy.starts_with("-BUSY Redis is busy running a script."), "{busy}");
    assert!(begun.elapsed().as_millis() >= 300);
    kill(&mut client);
    assert_eq!(third.line("PING"), "+PONG");
}

/// Pauses between its writes, and returns whether an AOF rewrite was running at its start and at
/// its end.
const WRITES: &str = "
    local function is_rewritten()
        local info = redis.call('info', 'persistence')
        return tonumber(string.match(info, 'aof_rewrite_in_progress:(%d)'))
    end
    local first = is_rewritten()
    for i = 1, 20 do
        redis.call('incr', 'n') redis.call('rpush', 'l', i)
        for j = 1, 1e5 do end
    end
    return {first, is_rewritten()}";

#[test]
fn script_writes_during_an_aof_rewrite_are_persisted_once() {
    let mut server = Server::with(&LOG);
    let script = request(&["EVAL", WRITES, "0"]);
    for (round, meanwhile) in [(1, false), (2, true), (3, false)] {
        let mut client = server.client();
        // Every key takes ten seconds until that is changed.
        client.line("CONFIG SET rdb-key-save-delay 10000000");
        if meanwhile {
            assert!(client.line("BGREWRITEAOF").starts_with("+Background"));
            client.wait_for_info("aof_rewrite_in_progress", "1");
            client.send(&script);
            assert_eq!(client.rest_or_reply(), "[:1 :1]");
        } else {
            // The script runs before the rewrite has begun.
            client.send(&[request(&["BGREWRITEAOF"]), script.clone()].concat());
            assert!(client.rest_or_reply().starts_with("+Background"));
            client.read();
        }
        client.line("CONFIG SET rdb-key-save-delay 0");
        wait_until("it is rewritten", || {
            let now = client.infos(["aof_rewrites", "aof_rewrite_in_progress"]);
            now == ["1", "0"]
        });
        let dir = server.stop(Signal::KILL).1;
        server = Server::of(Program::Holdfast, dir, &LOG);
        let mut client = server.client();
        assert_eq!(client.integer("LLEN l"), 20 * round);
        assert_eq!(client.line("GET n"), (20 * round).to_string());
    }
}

#[test]
fn a_script_can_wait_for_time_while_its_keys_do_not_expire() {
    let server = Server::start();
    let script = "local function now() local t = redis.call('TIME') return t[1] * 1e6 + t[2] end \
                  redis.call('SET', 'a', 'kept', 'PX', 1) \
                  local stop = now() + 20000 while now() < stop do end \
                  return redis.call('GET', 'a')";
    assert_eq!(server.client().call(&["EVAL", script, "0"]), "kept");
}
