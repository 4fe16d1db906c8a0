//! Clients that know only the addresses of Holdfast Sentinels survive a manual failover and the
//! failure of a primary, with redis-py, ioredis, node-redis and redis-rs. Subscribers receive
//! messages again.

mod redis_rs;

use crate::applications::{IOREDIS, Metrics, NODE_REDIS, modules, node, python};
use crate::support::sentinel::SentinelGroup;
use rustix::process::Signal;
use std::process::Command;
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;
use testkit::{Program, Script, TIMEOUT, until};

/// A program that increments a counter and continuously reports its progress.
struct Counting {
    name: &'static str,
    subscribes: bool,
    /// Its next line, if one comes in this time.
    next: Box<dyn Fn(Duration) -> Option<String>>,
}

impl Counting {
    fn script(name: &'static str, mut command: Command, sentinels: &[u16]) -> Self {
        let script = Script::start(command.args(sentinels.iter().map(u16::to_string)));
        let script = script.expect("it starts");
        Counting { name, subscribes: true, next: Box::new(move |within| script.next(within)) }
    }

    fn redis_rs(sentinels: [u16; 3]) -> Self {
        let (sender, lines) = channel();
        // It exits when the reader of its output does.
        thread::spawn(move || redis_rs::count(&sentinels, &sender));
        let next = Box::new(move |within| lines.recv_timeout(within).ok());
        Counting { name: "redis-rs", subscribes: false, next }
    }

    fn metrics(&self) -> Metrics {
        Metrics((self.next)(TIMEOUT).unwrap_or_else(|| panic!("{} says nothing", self.name)))
    }

    /// Waits until the program has written and received messages for a while, counting from now.
    fn goes_on(&self) -> Metrics {
        while (self.next)(Duration::ZERO).is_some() {}
        // Its next line may be stale.
        self.metrics();
        let start = self.metrics();
        until(&format!("{} goes on from {}", self.name, start.0), || {
            let now = self.metrics();
            let more = |metric| now.get(metric) - start.get(metric);
            let done = more("writes") >= 100 && (!self.subscribes || more("heard") >= 10);
            done.then_some(now)
        })
    }
}

#[test]
fn four_client_libraries_survive_a_manual_and_an_automatic_failover() {
    // On a busy machine, a live server may be silent for a long time.
    let group = SentinelGroup::start([Program::Holdfast; 3], 30_000);
    let ports = group.sentinels.each_ref().map(|sentinel| sentinel.port);
    let programs = [
        Counting::script("redis-py", python("counting_by_redis_py"), &ports),
        Counting::script("ioredis", node(&modules(IOREDIS), "counting_by_ioredis"), &ports),
        Counting::script(
            "node-redis",
            node(&modules(NODE_REDIS), "counting_by_node_redis"),
            &ports,
        ),
        Counting::redis_rs(ports),
    ];
    let all_go_on = |after: &str| {
        programs.each_ref().map(|program| {
            let metrics = program.goes_on();
            println!("{after}, {}: {}", program.name, metrics.0);
            metrics
        })
    };
    all_go_on("at first");
    let new = group.fail_over(0);
    for metrics in all_go_on("after a failover") {
        metrics.none(&["lost"]);
        // A command that got no reply may have been executed.
        assert!(metrics.get("counter") >= metrics.get("writes"), "{}", metrics.0);
    }
    group.servers[new].process.signal(Signal::KILL);
    group.wait_for_new_primary(new);
    all_go_on("after a death");
}
