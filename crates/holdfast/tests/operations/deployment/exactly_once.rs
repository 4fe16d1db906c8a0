//! Clients behind a proxy port that stays up notice a failover only as a delay.

use rustix::process::Signal;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use testkit::client::{requests, show};
use testkit::connection::Connection;
use testkit::deployment::{Deployment, PASSWORD, connect, expect, query, tool};
use testkit::{Certificates, SetOnDrop, TestDir, wait_until};

/// The server that has no data, and whose proxy port the clients use.
pub(super) const SPARE: usize = 0;
pub(super) const APP: &str = "user app on >pw ~* &* -@all +@read +@write +@transaction \
    +@scripting +select +wait +cluster|slots";
/// A cluster of one shard, with the databases that these tests use.
pub(super) const CLUSTER: &str = "cluster-enabled yes\ncluster-databases 6";

/// Three copies and the spare.
pub(super) fn start(more: &str, uses_tls: bool) -> Deployment {
    let mut set = Deployment::declare(4, &format!("{APP}\ndeployment-replicas 2\n{more}"));
    for port in set.first..set.first + 4 {
        let own = if port == set.first { "deployment-witness-only yes" } else { "" };
        let options = set.options(port, own);
        set.servers.push(if uses_tls { options.tls() } else { options }.start());
    }
    set.settle();
    set
}

pub(super) fn application(port: u16, uses_tls: bool) -> Connection {
    let connection = if uses_tls {
        Connection::open_tls(port, &Certificates::shared())
    } else {
        Connection::open(port)
    };
    let mut connection = connection.unwrap();
    connection.ask("AUTH app pw").unwrap();
    connection.ask("SELECT 3").unwrap();
    connection
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    Kill,
    Suspend,
    Terminate,
    Failover,
}

/// Replaces the primary, and returns when it is a replica again.
pub(super) fn replace_primary(set: &mut Deployment, fault: Fault) {
    replace_primary_and(set, fault, || {});
}

/// The same, and calls `before_return` when another server is the primary.
pub(super) fn replace_primary_and(
    set: &mut Deployment,
    fault: Fault,
    before_return: impl FnOnce(),
) {
    let old = set.primary();
    let port = set.servers[old].port;
    match fault {
        Fault::Kill => set.servers[old].process.kill(),
        Fault::Suspend => set.servers[old].process.signal(Signal::STOP),
        Fault::Terminate => set.servers[old].process.signal(Signal::TERM),
        Fault::Failover if set.directives.contains(CLUSTER) => {
            expect(set.servers[set.with_role("replica")[0]].port, "CLUSTER FAILOVER", "OK");
        }
        Fault::Failover => expect(port, "FAILOVER", "OK"),
    }
    wait_until("another primary", || {
        let mut others = set.servers.iter().filter(|server| server.port != port);
        others.any(|server| {
            query(server.port, "INFO deployment").is_ok_and(|info| info.contains("role:primary"))
        })
    });
    before_return();
    match fault {
        Fault::Kill | Fault::Terminate => {
            set.servers[old].process.wait();
            set.servers[old].restart();
        }
        Fault::Suspend => set.servers[old].process.signal(Signal::CONT),
        Fault::Failover => {}
    }
    expect(port, "INFO deployment", "deployment_role:replica");
    set.settle();
}

/// The requests of a round with the number `{n}`, and their replies. `{m}` is the number before it.
/// `;` separates pipelined requests, and `|` those that wait for the earlier replies.
const ROUNDS: [(&str, &str); 9] = [
    ("INCR a", ":{n}"),
    ("INCRBY b 0;GET b;SETNX b 0;INCR b;GET b", ":{m};{m};:0;:{n};{n}"),
    ("MULTI|INCR c|EXEC", "+OK;+QUEUED;[:{n}]"),
    ("EVAL return(redis.call('incr','d')) 1 d|WAIT 0 1000", ":{n};:*"),
    ("SELECT 4;INCR e;SELECT 5;INCR e", "+OK;:{n};+OK;:{n}"),
    ("RPUSH jobs {n}", ":*"),
    ("BLPOP jobs 0", "[jobs {n}]"),
    ("XADD log {n}-0 f v", "{n}-0"),
    ("XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS log >", "[[log [[{n}-0 [f v]]]]]"),
];

fn run_round(connection: &mut Connection, (requests, replies): (&str, &str), number: u64) {
    let fill = |text: &str| {
        text.replace("{n}", &number.to_string()).replace("{m}", &(number - 1).to_string())
    };
    let (requests, expected) = (fill(requests), fill(replies));
    let pipelines = requests.split('|').map(|step| Vec::from_iter(step.split(';')));
    let replies = pipelines.flat_map(|lines| connection.pipeline(&lines).expect(&requests));
    for (reply, expected) in replies.map(|reply| show(&reply)).zip(expected.split(';')) {
        let matches =
            expected.strip_suffix('*').map_or(reply == expected, |start| reply.starts_with(start));
        assert!(matches, "{requests}: {reply} instead of {expected}");
    }
}

pub(super) const ALL_FAULTS: [Fault; 4] =
    [Fault::Kill, Fault::Suspend, Fault::Terminate, Fault::Failover];

/// Clients of this port check every reply, while the primary is replaced once for each fault.
pub(super) fn run_through_failovers(
    set: &mut Deployment,
    port: u16,
    uses_tls: bool,
    faults: &[Fault],
) {
    application(port, uses_tls).ask("XGROUP CREATE log g 0 MKSTREAM").unwrap();
    // All clients run the same number of rounds, so that the consumers end with their producers.
    let (latest, is_ending) = (AtomicU64::new(0), AtomicBool::new(false));
    thread::scope(|scope| {
        let (latest, is_ending) = (&latest, &is_ending);
        for (index, round) in ROUNDS.into_iter().enumerate() {
            scope.spawn(move || {
                let mut connection = application(port, uses_tls);
                let is_over = |number| {
                    is_ending.load(Ordering::SeqCst) && number > latest.load(Ordering::SeqCst)
                };
                let is_consumer = matches!(index, 6 | 8);
                for number in
                    (1..).take_while(|number| !is_over(*number + 10 * u64::from(is_consumer)))
                {
                    run_round(&mut connection, round, number);
                    if !is_ending.load(Ordering::SeqCst) {
                        latest.fetch_max(number + 20, Ordering::SeqCst);
                    }
                }
            });
        }
        let _ending = SetOnDrop(is_ending);
        wait_until("the clients work", || latest.load(Ordering::SeqCst) > 40);
        for fault in faults {
            replace_primary(set, *fault);
        }
    });
}

#[test]
fn every_request_runs_once_through_every_kind_of_failover() {
    for topology in ["", CLUSTER] {
        let mut set = start(topology, false);
        let port = set.proxy(SPARE);
        run_through_failovers(&mut set, port, false, &ALL_FAULTS);
    }
}

#[test]
fn the_same_holds_with_tls() {
    for topology in ["", CLUSTER] {
        let mut set = start(topology, true);
        let port = set.proxy(SPARE);
        run_through_failovers(&mut set, port, true, &[Fault::Kill, Fault::Terminate]);
    }
}

#[test]
fn the_clients_of_the_primarys_own_port_continue_however_it_is_replaced() {
    for (uses_tls, fault) in [(false, Fault::Suspend), (true, Fault::Failover)] {
        let mut set = start("", uses_tls);
        let port = set.proxy(set.primary());
        run_through_failovers(&mut set, port, uses_tls, &[fault]);
    }
}

#[test]
fn such_a_client_keeps_its_user_and_its_transaction() {
    let mut set = start("lossless-lease 3000", false);
    let port = set.proxy(set.primary());
    let [mut watching, mut queueing, mut subscriber] = [(); 3].map(|()| connect(port));
    let [mut restricted, mut identified] = [(); 2].map(|()| connect(port));
    expect(port, "ACL SETUSER auth on >auth +get ~*", "OK");
    restricted.line("HELLO 3 AUTH auth auth SETNAME auth");
    identified.lines(&["CLIENT ID", "SENTINEL MASTERS"]);
    watching.ok("WATCH k");
    queueing.lines(&["HELLO 3 SETNAME worker", "MULTI", "INCR k"]);
    subscriber.line("SUBSCRIBE news");
    let mut anonymous = testkit::client::Client::connect(port);
    assert!(anonymous.line("AUTH app wrong").starts_with("-WRONGPASS"));
    replace_primary(&mut set, Fault::Failover);

    assert_eq!(watching.lines(&["MULTI", "SET k 7", "EXEC"])[2], "(null)");
    assert_eq!(queueing.lines(&["EXEC", "CLIENT GETNAME", "WAIT 2 0"]), ["[:1]", "worker", ":2"]);
    assert!(restricted.line("CONFIG GET port").starts_with("-NOPERM"));
    expect(port, "PUBLISH news kept", "1");
    assert_eq!(subscriber.replies(1), ["[message news kept]"]);
    assert_eq!(identified.line("PING"), "+PONG");
    anonymous.send(&requests(["GET k"]));
    assert!(anonymous.rest_or_reply().contains("NOAUTH"));
}

#[test]
fn a_caching_client_discards_its_cache_and_is_tracked_again() {
    let mut set = start("lossless-lease 3000", false);
    let mut caching = connect(set.proxy(SPARE));
    caching.lines(&["HELLO 3", "CLIENT TRACKING ON", "SET k first", "GET k"]);
    replace_primary(&mut set, Fault::Terminate);
    caching.send(&requests(["GET k"]));
    let mut discards = 0;
    while caching.replies(1) != ["first"] {
        discards += 1;
    }
    assert!(discards > 0);
    expect(set.proxy(SPARE), "SET k second", "OK");
    assert_eq!(caching.read_raw(), b">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nk\r\n");
    assert_eq!(caching.line("GET k"), "second");
}

#[test]
fn a_promotion_ends_the_connections_that_have_a_log_of_an_earlier_term() {
    let cluster = Deployment::start(3, &format!("{CLUSTER}\nlossless-lease 3000"));
    let (old, new) = (cluster.primary(), cluster.with_role("replica")[0]);
    let mut link = connect(cluster.servers[old].port);
    link.integer("DEPLOYMENT REPLIES OPEN");
    for successor in [new, old] {
        link.line("PING");
        expect(cluster.servers[successor].port, "CLUSTER FAILOVER", "OK");
        expect(cluster.servers[successor].port, "INFO deployment", "deployment_role:primary");
        cluster.settle();
    }
    assert_eq!(link.rest(), "");
}

#[test]
fn a_published_message_counts_as_a_write() {
    let set = Deployment::start(3, "lossless-lease 3000");
    let [mut old, mut new] = [(); 2].map(|()| connect(set.servers[set.primary()].port));
    new.line("DEPLOYMENT PROXIED RESUMABLE -");
    old.line("DEPLOYMENT PROXIED RESUMABLE -");
    let id = old.integer("DEPLOYMENT REPLIES OPEN");
    assert_eq!(old.line("PUBLISH news 1"), ":0");
    assert_eq!(
        new.ask(&["DEPLOYMENT", "REPLIES", "FETCH", &id.to_string(), "0"]).as_bytes(),
        Some(&b":0\r\n"[..])
    );
}

#[test]
fn fetched_replies_wait_for_their_commit() {
    let set = Deployment::start(3, "deployment-replicas 2\nlossless-lease 3000");
    let (port, replicas) = (set.servers[set.primary()].port, set.with_role("replica"));
    let [mut old, mut new] = [(); 2].map(|()| connect(port));
    new.line("DEPLOYMENT PROXIED RESUMABLE -");
    old.line("DEPLOYMENT PROXIED RESUMABLE -");
    let id = old.integer("DEPLOYMENT REPLIES OPEN");
    set.signal(&replicas, Signal::STOP);
    old.send(&requests(["INCR k"]));
    expect(port, "INFO commandstats", "cmdstat_incr:calls=1");
    new.send(&requests([
        format!("DEPLOYMENT REPLIES FETCH {id} 0").as_str(),
        "CLIENT SETNAME asked",
    ]));
    expect(port, "CLIENT LIST", "name=asked");
    expect(port, "CLIENT KILL NAME asked", ":1");
    assert_eq!(new.rest(), "");
    set.signal(&replicas, Signal::CONT);
}

#[test]
fn a_new_log_waits_for_its_commit() {
    let set = Deployment::start(3, "deployment-replicas 2\nlossless-lease 3000");
    let (port, replicas) = (set.servers[set.primary()].port, set.with_role("replica"));
    let mut proxy = connect(port);
    proxy.line("DEPLOYMENT PROXIED RESUMABLE -");
    set.signal(&replicas, Signal::STOP);
    proxy.send(&requests(["DEPLOYMENT REPLIES OPEN", "CLIENT SETNAME asked"]));
    expect(port, "CLIENT KILL NAME asked", ":1");
    assert_eq!(proxy.rest(), "");
    set.signal(&replicas, Signal::CONT);
}

/// The predecessor might return with a write that the empty answer has denied.
#[test]
fn a_primary_with_a_reserve_does_not_say_that_no_write_has_run() {
    let mut set = Deployment::declare(3, "deployment-replicas 1\nmin-replicas-to-write 1");
    for directive in ["deployment-witness-only yes", "", ""] {
        set.add(directive);
    }
    set.settle();
    let (primary, successor) = (set.primary(), set.servers[set.with_role("replica")[0]].port);
    let mut old = connect(set.servers[primary].port);
    old.line("DEPLOYMENT PROXIED RESUMABLE -");
    let id = old.integer("DEPLOYMENT REPLIES OPEN");
    set.signal(&[primary], Signal::STOP);
    expect(successor, "INFO deployment", "deployment_role:primary");
    expect(successor, "DBSIZE", ":0");
    let mut new = connect(successor);
    new.line("DEPLOYMENT PROXIED RESUMABLE -");
    new.send(&requests([format!("DEPLOYMENT REPLIES FETCH {id} 0").as_str()]));
    let reply = new.try_read().as_ref().map(show);
    assert!(reply.as_ref().is_none_or(|own| own.starts_with("-NOREPLICAS")), "{reply:?}");
    set.signal(&[primary], Signal::CONT);
}

#[test]
fn a_primary_that_restarts_at_once_finds_the_reply_logs_in_its_aof() {
    let mut set = start("lossless-lease 3000", false);
    let (primary, replicas) = (set.primary(), set.with_role("replica"));
    let (mut writer, port) = (application(set.proxy(SPARE), false), set.servers[primary].port);
    writer.ask("INCR k").unwrap();
    expect(port, "BGREWRITEAOF", "");
    expect(port, "INFO persistence", "aof_rewrite_in_progress:0");
    set.signal(&replicas, Signal::STOP);
    writer.send(&["INCR k"]).unwrap();
    expect(port, "INFO commandstats", "cmdstat_incr:calls=2");
    set.servers[primary].process.kill();
    set.servers[primary].restart();
    set.signal(&replicas, Signal::CONT);
    assert_eq!(show(&writer.reply().unwrap()), ":2");
    assert_eq!(writer.show("INCR k").unwrap(), ":3");
}

#[test]
fn the_state_of_a_connection_continues_or_fails_as_its_client_expects() {
    let mut set = start("", false);
    let [mut watching, mut queueing, mut blocked] = [(); 3].map(|()| connect(set.proxy(SPARE)));
    watching.ok("WATCH k");
    queueing.lines(&["HELLO 3", "CLIENT SETNAME worker", "MULTI", "INCR k"]);
    blocked.send(&requests(["BRPOP jobs 0"]));
    expect(set.proxy(SPARE), "INFO clients", "blocked_clients:1");
    replace_primary(&mut set, Fault::Terminate);

    assert_eq!(watching.lines(&["MULTI", "SET k 7", "EXEC"])[2], "(null)");
    assert_eq!(queueing.lines(&["EXEC", "CLIENT GETNAME", "WAIT 2 0"]), ["[:1]", "worker", ":2"]);
    expect(set.proxy(SPARE), "LPUSH jobs first", ":1");
    assert_eq!(blocked.replies(1), ["[jobs first]"]);
}

#[test]
fn xread_of_new_entries_gets_those_that_were_added_during_a_failover() {
    for topology in ["", CLUSTER] {
        let mut set = start(topology, false);
        let port = set.proxy(SPARE);
        let [mut tailing, mut writer] = [(); 2].map(|()| connect(port));
        writer.line("XADD log 1-0 f v");
        for (number, fault) in [(2, Fault::Kill), (3, Fault::Failover)] {
            tailing.send(&requests(["XREAD BLOCK 0 STREAMS log $"]));
            expect(set.servers[set.primary()].port, "INFO clients", "blocked_clients:1");
            replace_primary_and(&mut set, fault, || {
                writer.line(&format!("XADD log {number}-0 f v"));
            });
            assert_eq!(tailing.replies(1), [format!("[[log [[{number}-0 [f v]]]]]")]);
        }
    }
}

#[test]
fn stackexchange_redis_continues_but_the_target_of_invalidations_does_not() {
    let mut set = start("lossless-lease 3000", false);
    let port = set.proxy(SPARE);
    let [mut interactive, mut subscriber, mut target, mut caching] =
        [(); 4].map(|()| connect(port));
    for client in [&mut interactive, &mut subscriber] {
        client.lines(&["CLIENT SETNAME web", "CLIENT SETINFO lib-name SE.Redis", "CLIENT ID"]);
    }
    interactive.lines(&[
        "CONFIG GET databases",
        "SENTINEL MASTERS",
        "INFO server",
        "CLUSTER NODES",
    ]);
    interactive.lines(&["GET __Booksleeve_TieBreak", "ECHO tracer", "SET k v"]);
    interactive.line("XREAD STREAMS events 0");
    subscriber.line("SUBSCRIBE __Booksleeve_MasterChanged");
    target.line("HELLO 3");
    let old_id = target.integer("CLIENT ID");
    caching.ok(&format!("CLIENT TRACKING ON REDIRECT {old_id}"));
    replace_primary(&mut set, Fault::Kill);

    assert_eq!(interactive.line("PUBLISH __Booksleeve_MasterChanged *"), ":1");
    assert_eq!(subscriber.replies(1), ["[message __Booksleeve_MasterChanged *]"]);
    assert!(target.rest().contains("invalidate"));
    assert!(interactive.integer("CLIENT ID").abs_diff(old_id) > 1 << 31);
}

#[test]
fn a_renewed_password_and_reset_last_through_a_failover() {
    let mut set = start("lossless-lease 3000", false);
    let port = set.proxy(SPARE);
    expect(port, "ACL SETUSER app >new", "OK");
    let [mut renewed, mut reset, mut logged_out] = [(); 3].map(|()| connect(port));
    renewed.lines(&["HELLO 3 AUTH app pw", "SELECT 2", "INCR k"]);
    renewed.ok("AUTH app new");
    reset.lines(&["SELECT 2", "INCR k", "SUBSCRIBE news", "RESET"]);
    reset.ok("AUTH app new");
    logged_out.line("RESET");
    expect(port, "ACL SETUSER app <pw", "OK");
    replace_primary(&mut set, Fault::Kill);

    assert_eq!([renewed.line("INCR k"), reset.line("INCR k")], [":3", ":1"]);
    assert!(logged_out.line("GET k").starts_with("-NOAUTH"));
}

#[test]
fn a_blocked_client_of_a_stopping_primary_gets_no_error() {
    let mut set = Deployment::start(3, "lossless-lease 3000");
    let old = set.primary();
    let clients = [set.proxy(old), set.servers[old].port].map(|port| {
        let mut client = connect(port);
        client.send(&requests(["BRPOP jobs 0"]));
        client
    });
    expect(set.proxy(old), "INFO clients", "blocked_clients:2");
    replace_primary(&mut set, Fault::Terminate);
    assert_eq!(clients.map(|mut client| client.rest()), ["", ""]);
}

#[test]
fn check_sees_no_error_behind_a_proxy_that_stays_up() {
    let mut set = start("", false);
    let address = format!("127.0.0.1:{}", set.proxy(SPARE));
    let dir = TestDir::new();
    let mut check = dir.spawn(tool(&["check", "--json", "--timeout-ms", "60000", &address]));
    expect(set.proxy(SPARE), "RANDOMKEY", "holdfast:check:");
    replace_primary(&mut set, Fault::Kill);
    check.signal(Signal::INT);
    check.wait();
    for field in ["lost", "duplicates", "disconnects", "read_errors", "write_errors"] {
        assert!(dir.log().contains(&format!("\"{field}\":0")), "{}", dir.log());
    }
}

#[test]
fn a_disconnect_by_the_server_reaches_the_client() {
    let set = start("lossless-lease 3000", false);
    let mut killed = application(set.proxy(SPARE), false);
    killed.ask("SET k v").unwrap();
    expect(set.proxy(SPARE), "CLIENT KILL USER app", ":1");
    assert!(killed.ask("GET k").is_err());

    let mut idle = connect(set.proxy(SPARE));
    idle.ok("SET k v");
    expect(set.proxy(SPARE), "CONFIG SET timeout 1", "OK");
    assert_eq!(idle.rest(), "");
}

#[test]
fn a_lasting_outage_gives_errors_on_the_same_connection() {
    let set = start("lossless-lease 3000", false);
    let [mut writer, mut reader] = [(); 2].map(|()| connect(set.proxy(SPARE)));
    writer.ok("SET k v");
    expect(set.proxy(SPARE), "CONFIG SET min-replicas-to-write 3", "OK");
    assert_eq!(reader.lines(&["MULTI", "GET k", "EXEC", "PUBLISH news 1"])[2..], ["[v]", ":0"]);
    assert!(writer.line("SET k new").starts_with("-NOREPLICAS"));
    assert_eq!(writer.line("GET k"), "v");
}

#[test]
fn no_reply_with_a_password_reaches_the_aof() {
    let set = start("lossless-lease 3000", false);
    let mut client = connect(set.proxy(SPARE));
    client.ok("SET k first");
    client.lines(&["CONFIG GET requirepass", "SET k second"]);
    client.lines(&["MULTI", "CONFIG GET requirepass", "SET k third", "EXEC"]);
    client.lines(&["ECHO visible", "SET k fourth"]);
    let files = std::fs::read_dir(set.servers[set.primary()].dir.file("appendonlydir")).unwrap();
    let bytes = files.flat_map(|file| std::fs::read(file.unwrap().path()).unwrap());
    let text = String::from_utf8_lossy(&Vec::from_iter(bytes)).into_owned();
    assert!(text.contains("visible") && !text.contains(PASSWORD), "{text}");
}

#[test]
fn a_pipeline_that_is_written_before_any_reply_is_read_completes() {
    const COUNT: usize = 20_000;
    let set = start("lossless-lease 3000", false);
    let value = "v".repeat(1000);
    expect(set.proxy(SPARE), &format!("SET large {value}"), "OK");
    let mut client = connect(set.proxy(SPARE));
    let write = format!("SET other {value}");
    let reads = std::iter::repeat_n("GET large", COUNT);
    client.send(&requests(reads.chain(std::iter::repeat_n(write.as_str(), COUNT))));
    let replies = client.replies(2 * COUNT);
    assert_eq!((&replies[COUNT - 1], replies[2 * COUNT - 1].as_str()), (&value, "+OK"));
}

#[test]
fn a_fetch_ends_the_old_connection_and_needs_the_same_user() {
    let set = Deployment::start(3, &format!("{APP}\nlossless-lease 3000"));
    let port = set.servers[set.primary()].port;
    let proxy = |login: &str| {
        let mut connection = Connection::open(port).unwrap();
        connection.pipeline(&["DEPLOYMENT PROXIED RESUMABLE -", login]).unwrap();
        connection
    };
    let mut old = proxy("AUTH app pw");
    let id = old.show("DEPLOYMENT REPLIES OPEN").unwrap().replace(':', "");
    old.pipeline(&["INCR k", "INCR k"]).unwrap();
    expect(port, "INFO deployment", "deployment_reply_logs:1");
    old.send(&["BLPOP jobs 0"]).unwrap();
    expect(port, "INFO clients", "blocked_clients:1");

    let fetch = format!("DEPLOYMENT REPLIES FETCH {id} 1");
    assert!(proxy("PING").show(&fetch).unwrap().starts_with("-NOAUTH"));
    assert!(proxy(&format!("AUTH {PASSWORD}")).show(&fetch).unwrap().contains("unknown"));
    expect(port, "INFO clients", "blocked_clients:1");
    assert_eq!(
        proxy("AUTH app pw").call(&fetch).unwrap(),
        wire::value::Value::Bulk(b":2\r\n".into())
    );
    expect(port, "RPUSH jobs first", ":1");
    assert!(old.reply().is_err());
    expect(port, "LLEN jobs", ":1");
}

#[test]
fn a_takeover_that_may_lose_writes_disconnects_the_clients_that_have_written() {
    let mut set = start("", false);
    let mut writer = application(set.proxy(SPARE), false);
    let (primary, replicas) = (set.primary(), set.with_role("replica"));
    writer.ask("INCR k").unwrap();
    set.signal(&replicas[..1], Signal::STOP);
    writer.ask("INCR k").unwrap();
    // The witnesses keep their files, but the copies with the second write are gone.
    let lost = [primary, replicas[1]];
    set.signal(&lost, Signal::STOP);
    for index in lost {
        set.servers[index].process.kill();
    }
    set.signal(&replicas[..1], Signal::CONT);
    for index in lost {
        set.servers[index].restart();
    }
    expect(set.servers[replicas[0]].port, "LOSSLESS TAKEOVER FORCE", "OK");
    assert!(writer.ask("INCR k").is_err());
}

#[test]
fn a_blocked_client_of_a_cluster_keeps_waiting_through_a_planned_failover() {
    let directives = "cluster-enabled yes\ndeployment-shards 1\ndeployment-replicas 2";
    let cluster = Deployment::start(3, &format!("{directives}\nlossless-lease 3000"));
    let (old, replicas) = (cluster.primary(), cluster.with_role("replica"));
    let [mut blocked, mut timer] = [(); 2].map(|()| connect(cluster.proxy(replicas[0])));
    blocked.send(&requests(["BLPOP jobs 0"]));
    // A request that has waited for a second is not a sign of a lost node.
    assert_eq!(timer.line("BLPOP nothing 1.2"), "(null)");
    expect(cluster.servers[replicas[0]].port, "CLUSTER FAILOVER", "OK");
    expect(cluster.servers[old].port, "INFO deployment", "deployment_role:replica");
    expect(cluster.proxy(old), "RPUSH jobs first", ":1");
    assert_eq!(blocked.replies(1), ["[jobs first]"]);
}
