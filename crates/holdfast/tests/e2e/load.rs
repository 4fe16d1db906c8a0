//! Who causes the load: `doctor`, the metrics, and `user-limits` in a deployment.

use crate::support::dashboard::{doctor, local};
use crate::support::metrics::Monitored;
use anyhow::ensure;
use std::time::{Duration, Instant};
use testkit::client::{Client, request, requests};
use testkit::connection::Connection;
use testkit::deployment::{TOPOLOGIES, connect, expect};
use testkit::{Deployment, Outcome, TIMEOUT, Writers, holdfast_command, retry};

#[test]
fn doctor_and_the_metrics_name_the_busiest_client() {
    let monitored = Monitored::with(&[]);
    let port = monitored.server.port;
    monitored.server.client().ok("ACL SETUSER web on nopass ~* +@all");
    let log_in = |_| {
        let mut connection = Connection::open(port)?;
        connection.query("HELLO 2 AUTH web any SETNAME shop")?;
        Ok(connection)
    };
    let report = |_: &_| {
        let busiest = retry("the client is the busiest", TIMEOUT, || {
            let busiest = doctor(port, &[]).1["clients"][0].clone();
            ensure!(busiest["ops_per_sec"].as_u64() > Some(0), "{busiest}");
            Ok(busiest)
        });
        assert_eq!([&busiest["user"], &busiest["name"]], ["web", "shop"]);
        assert_eq!(busiest["connections"], 1);
        let text = Outcome::of(&mut holdfast_command(&["doctor", &local(port)])).stdout;
        assert!(text.contains("Busiest clients") && text.contains("web   shop"), "{text}");
        Ok(())
    };
    Writers::new(log_in).increment(["counter"]).during(report).expect("the client writes");
    let series = "holdfast_client_commands_total{user=\"web\",client_name=\"shop\"}";
    assert!(monitored.metrics().contains(series), "{}", monitored.metrics());
}

#[test]
fn a_limit_that_is_set_on_one_server_paces_the_clients_of_a_proxy_port() {
    for (_, directives) in TOPOLOGIES {
        let deployment = Deployment::start(3, &format!("deployment-replicas 2\n{directives}"));
        let (primary, limit) = (deployment.primary(), "batch requests-per-second 50");
        let mut admin = connect(deployment.servers[(primary + 2) % 3].port);
        admin.ok("ACL SETUSER batch on >key ~* +@all");
        assert_eq!(admin.call(&["CONFIG", "SET", "user-limits", limit]), "+OK");
        for server in &deployment.servers {
            expect(server.port, "CONFIG GET user-limits", limit);
        }
        let mut client = Client::connect(deployment.proxy(primary + 1));
        client.ok("AUTH batch key");
        let began = Instant::now();
        for count in 1..=30 {
            assert_eq!(client.line("INCR counter"), format!(":{count}"));
        }
        assert!(began.elapsed() > Duration::from_millis(450), "{:?}", began.elapsed());
    }
}

#[test]
fn a_paced_client_that_sends_and_leaves_loses_no_request() {
    let monitored = Monitored::with(&[]);
    let mut client = monitored.server.client();
    let limit = "default requests-per-second 50";
    assert_eq!(client.call(&["CONFIG", "SET", "user-limits", limit]), "+OK");
    let replies = client.exchange(&requests(["INCR counter"; 20]));
    assert!(replies.contains(":20"), "{replies}");
}

#[test]
fn a_client_that_sends_and_leaves_during_a_script_loses_no_request() {
    let monitored = Monitored::with(&[]);
    let (mut scripting, mut killer) = (monitored.server.client(), monitored.server.client());
    killer.ok("CONFIG SET script-time-limit 60000 busy-reply-threshold 60000");
    let script = "redis.call('get', 'key') redis.log(redis.LOG_WARNING, 'began') while 1 do end";
    scripting.send(&request(&["EVAL", script, "0"]));
    monitored.server.dir.wait_for_log("began");
    let mut leaving = monitored.server.client();
    leaving.send(&requests(["SET key 1", "INCR key"]));
    leaving.finish();
    killer.wait_for_text("CLIENT LIST", "cmd=set");
    killer.ok("SCRIPT KILL");
    assert_eq!(leaving.replies(2), ["+OK", ":2"]);
}

#[test]
fn a_client_that_sends_a_long_pop_and_leaves_loses_no_request() {
    let monitored = Monitored::with(&[]);
    let mut client = monitored.server.client();
    client.call(&["EVAL", "for i = 1, 200000 do redis.call('rpush', 'l', i) end", "0"]);
    let replies = client.exchange(&requests(["LPOP l 199990", "LLEN l"]));
    assert!(replies.contains(":10"));
    assert_eq!(monitored.server.client().number("long_writes"), 1);
}

#[test]
fn the_replica_of_a_cluster_computes_a_long_write_with_numbered_keys() {
    let deployment = Deployment::start(3, "deployment-replicas 2\ncluster-enabled yes");
    let mut client = connect(deployment.proxy(deployment.primary() + 1));
    // A replica on a busy host may be late for one write, but not for all.
    retry("a replica has installed a result", TIMEOUT, || {
        client.call(&[
            "EVAL",
            "for i = 1, 60000 do redis.call('zadd', KEYS[1], i, i) end",
            "1",
            "z",
        ]);
        client.line("ZMPOP 1 z MIN COUNT 59990");
        assert_eq!(client.line("ZCARD z"), ":10");
        let replica = &deployment.servers[(deployment.primary() + 1) % 3];
        ensure!(connect(replica.port).number("long_writes") > 0);
        Ok(())
    });
}
