//! Consumers drain a queue that has filled the memory of a deployment.

use crate::deployment::{Deployment, ip};
use machine::Span;

const OOM: &str = "-OOM command not allowed when used memory > 'maxmemory'.";

/// A server whose list `jobs` has exceeded `maxmemory` by half a megabyte.
fn with_full_queue(is_deployment: bool) -> Deployment {
    let mut d = Deployment::with(1, 3, move |config| {
        if is_deployment {
            let peers = [0, 1, 2].map(|server| format!("{}:6379", ip(server))).join(" ");
            config.apply("deployment-name", &["shop"]).expect("a valid name");
            config.apply("deployment-peers", &[&peers]).expect("valid peers");
        }
    });
    d.world.run_for(Span::secs(20));
    let fill = "for i = 1, 1000 do redis.call('lpush', 'jobs', string.rep('j', 1000)) end";
    assert_eq!(d.ask_words(0, &[b"EVAL", fill.as_bytes(), b"0"]), "(null)");
    assert_eq!(d.ask(0, "CONFIG SET maxmemory 500000"), "OK");
    d
}

fn transaction(d: &mut Deployment, commands: &[&str]) -> String {
    d.ask(0, "MULTI");
    for command in commands {
        d.ask(0, command);
    }
    d.ask(0, "EXEC")
}

fn script(d: &mut Deployment, body: &str) -> String {
    d.ask_words(0, &[b"EVAL", body.as_bytes(), b"0"])
}

#[test]
fn a_job_is_moved_and_acknowledged_only_in_a_deployment() {
    for is_deployment in [true, false] {
        let mut d = with_full_queue(is_deployment);
        let replies = [
            transaction(&mut d, &["HDEL unacked 1", "LREM active 1 j"]),
            d.ask(0, "BLMOVE jobs active RIGHT LEFT 0"),
            script(
                &mut d,
                "redis.call('rpoplpush', 'jobs', 'active') redis.call('set', 'lock', 1)",
            ),
        ];
        assert_eq!(replies.map(|reply| reply.starts_with('-')), [!is_deployment; 3]);
        assert_eq!(d.ask(0, "LLEN active"), if is_deployment { ":2" } else { ":0" });
    }
}

#[test]
fn a_worker_can_write_once_a_job_has_been_popped_or_refused() {
    for queue_command in ["BRPOP jobs 1", "LPUSH jobs j"] {
        let mut d = with_full_queue(true);
        let record = ["ZADD index 1 job", "HSET unacked job j"];
        assert_eq!(d.ask(0, "RPOP empty"), "(null)");
        assert!(transaction(&mut d, &record).starts_with("-EXECABORT"));
        d.ask(0, queue_command);
        assert_eq!(transaction(&mut d, &record), ":1 :1", "{queue_command}");
    }
}

#[test]
fn no_job_is_added() {
    let mut d = with_full_queue(true);
    d.ask(0, "RPOP jobs");
    assert_eq!([d.ask(0, "LPUSH jobs j"), d.ask(0, "XADD events * f v")], [OOM; 2]);
    assert!(transaction(&mut d, &["SADD queues jobs", "LPUSH jobs j"]).starts_with("-EXECABORT"));
    assert!(script(&mut d, "redis.call('lpush', 'jobs', 'j')").contains("OOM"));
}

#[test]
fn other_writes_leave_half_of_the_reserve_to_the_consumers() {
    let mut d = with_full_queue(true);
    d.ask(0, "RPOP jobs");
    assert_eq!(d.ask(0, "SETRANGE large 2000000 x"), ":2000001");
    assert_eq!(d.ask(0, "SET key value"), OOM);
    assert!(d.ask(0, "LMOVE jobs active RIGHT LEFT").starts_with('j'));
    assert_eq!(d.ask(0, "DEL large"), ":1");
    assert_eq!(d.ask(0, "SETRANGE large 5000000 x"), ":5000001");
    assert_eq!(d.ask(0, "LMOVE jobs active RIGHT LEFT"), OOM);
}

#[test]
fn info_names_the_keys_that_grow_to_a_user_that_may_read_them() {
    let mut d = Deployment::new(1, 1);
    let add = |d: &mut Deployment, from: usize, command: &str| {
        let call = format!("redis.call({command}, string.rep('v', 1000))");
        script(d, &format!("for i = {from}, {from} + 1499 do {call} end"));
    };
    add(&mut d, 0, "'rpush', 'jobs'");
    add(&mut d, 0, "'set', 'steady:' .. i");
    d.ask_all(0, &["CONFIG SET maxmemory 10mb", "ACL SETUSER app on nopass ~jobs +@all"]);
    d.world.run_for(Span::secs(5));
    add(&mut d, 0, "'rpush', 'jobs'");
    add(&mut d, 0, "'rpush', 'jobs'");
    add(&mut d, 0, "'set', 'a,b:' .. i");
    d.world.run_for(Span::secs(10));
    let info = d.ask(0, "INFO keyprefixes");
    let patterns = info.lines().filter_map(|line| line.split_once("pattern=")?.1.split(',').next());
    assert_eq!(Vec::from_iter(patterns), ["jobs", "a%2Cb:*"], "{info}");
    assert!(info.contains("keys_growth_seconds:10"), "{info}");
    assert!(!d.ask(0, "INFO everything").contains("jobs"));
    assert!(!d.ask_all(0, &["AUTH app any", "INFO keyprefixes"]).contains("pattern"));
}
