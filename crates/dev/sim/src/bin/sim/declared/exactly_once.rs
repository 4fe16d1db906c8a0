//! Clients of a proxy port that know every reply in advance, and the failovers that they must not
//! notice.
//!
//! Each connection has keys of its own. A wrong reply therefore shows that a request has run twice,
//! has not run, has run out of order, or has been lost after its acknowledgement.

use super::pods::{PROXY_PORT, Site};
use super::subscriber::News;
use crate::client::{Client, Connection};
use crate::deployment::Outcome;
use crate::partitions::{one_way, separate};
use deployment::Shape;
use machine::Span;
use sim::World;
use sim::local_client::show;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::net::Ipv4Addr;
use std::rc::Rc;
use wire::value::Value;

/// Longer than a proxy tries to resume a client.
const TIMEOUT: Span = Span::secs(60);
/// The server whose proxy stays up in [`Site::fail_primary`]. In a replica set, it begins as the
/// spare.
pub(super) const PROXY_HOST: usize = 3;

/// A script that yields twice between its writes, while the other clients go on.
const SLOW_INCREMENT: &str =
    "redis.call('incrby',KEYS[1],5)for\ti=1,5e5\tdo\tend\treturn(redis.call('decrby',KEYS[1],4))";

/// A script that is stopped at `script-time-limit`, and undone.
const ENDLESS_INCREMENT: &str = "redis.call('incr',KEYS[1])while\ttrue\tdo\tend";

/// LCS of two strings of this length runs in the background.
const LONG_TEXT_LEN: i64 = 600;
/// So does BITOP with this odd number of strings of this length.
const MASKS: usize = 101;
const MASK_LEN: i64 = 1 << 16;

/// What these clients have seen.
#[derive(Default)]
pub(super) struct Observations {
    /// The clients of [`PROXY_HOST`] do not rest, and tolerate no error or disconnect.
    is_strict: bool,
    connections: u64,
    /// The numbers in the strict clients' queue so far, and those that have been popped.
    pushed: u64,
    popped: u64,
    pub(super) news: Rc<RefCell<News>>,
    violation: Option<String>,
}

impl Observations {
    /// Invariant: each request runs exactly once, unless its client is told otherwise.
    pub(super) fn check(&self) -> Outcome<()> {
        self.violation.clone().map_or_else(|| self.news.borrow().check(), Err)
    }
}

/// What a request must reply.
#[derive(Clone, Copy, Debug)]
enum Expected {
    Status,
    /// The counter after one increment, or as it is.
    Incremented,
    Counter,
    /// SET NX of the counter to 0.
    Created,
    /// A transaction with two increments. After WATCH it may fail.
    Executed {
        is_watched: bool,
    },
    /// The length of the queue, or the number of subscribers.
    Pushed,
    /// The oldest number in the queue.
    Popped,
    /// This number, also as the only reply of a transaction.
    Number(i64),
    /// As [`Expected::Incremented`], unless a suspension makes the script exceed its time limit.
    IncrementedOrStopped,
    /// The error of a script that has been undone.
    Stopped,
}

/// Sends random requests, in pipelines of random length.
#[derive(Clone, Default)]
pub(super) struct CountingClient {
    observations: Rc<RefCell<Observations>>,
    server: usize,
    is_cluster: bool,
    /// While it is strict, it pushes numbers to a queue.
    is_producer: bool,
    /// It only waits for those numbers.
    is_consumer: bool,
    is_strict: bool,
    key: String,
    counter: Option<i64>,
    unsent: VecDeque<(String, Expected)>,
    unanswered: VecDeque<Expected>,
}

impl CountingClient {
    /// The clients of one server.
    pub(super) fn all(
        observations: &Rc<RefCell<Observations>>,
        server: usize,
        is_cluster: bool,
    ) -> Vec<Self> {
        let roles: &[bool] = match server {
            // They share their connections, and their keys are on several shards.
            PROXY_HOST if is_cluster => &[false, true, false, false],
            PROXY_HOST => &[false, true, false],
            _ => &[false],
        };
        let client = |(index, is_consumer): (usize, &bool)| CountingClient {
            is_producer: index == 0,
            observations: Rc::clone(observations),
            server,
            is_cluster,
            is_consumer: *is_consumer,
            ..CountingClient::default()
        };
        roles.iter().enumerate().map(client).collect()
    }

    fn must_be_strict(&self) -> bool {
        self.server == PROXY_HOST && self.observations.borrow().is_strict
    }

    fn plan_requests(&mut self, conn: &mut Connection<'_>) {
        let key = &self.key;
        // A proxy does not repeat a long request after every crash, and the queue must have no gap.
        let may_be_long = !(self.is_strict && self.is_producer);
        let mut add = |line: String, expected| self.unsent.push_back((line, expected));
        match conn.rng.below(9) {
            _ if self.is_consumer => add("BLPOP queue 0".into(), Expected::Popped),
            0 | 1 => add(format!("GET {key}"), Expected::Counter),
            2 => add(format!("SET {key} 0 NX"), Expected::Created),
            3 if self.counter.is_some_and(|counter| counter % 16 == 1) => {
                add(format!("EVAL {SLOW_INCREMENT} 1 {key}"), Expected::IncrementedOrStopped);
            }
            3 if self.counter.is_some_and(|counter| counter % 128 == 7) => {
                add(format!("EVAL {ENDLESS_INCREMENT} 1 {key}"), Expected::Stopped);
            }
            3 => add(
                format!("EVAL return(redis.call('incr',KEYS[1])) 1 {key}"),
                Expected::Incremented,
            ),
            kind @ (4 | 5) => {
                if kind == 5 {
                    add(format!("WATCH {key}"), Expected::Status);
                }
                for line in ["MULTI".into(), format!("INCR {key}"), format!("INCR {key}")] {
                    add(line, Expected::Status);
                }
                add("EXEC".into(), Expected::Executed { is_watched: kind == 5 });
            }
            6 if self.is_strict && self.is_producer => {
                let mut observations = self.observations.borrow_mut();
                observations.pushed += 1;
                add(format!("RPUSH queue {}", observations.pushed), Expected::Pushed);
            }
            7 if self.is_strict && self.is_producer => {
                let observations = self.observations.borrow();
                let mut news = observations.news.borrow_mut();
                news.published += 1;
                add(format!("PUBLISH news {}", news.published), Expected::Pushed);
            }
            8 if may_be_long && self.counter.is_some_and(|counter| counter % 8 == 1) => {
                // A second run of BITOP would clear the bit again.
                let (mask, bits) = (format!("{{{key}}}mask"), format!("{{{key}}}bits"));
                let (masks, bit) = (format!(" {mask}").repeat(MASKS), MASK_LEN * 8 - 1);
                add(format!("SETBIT {mask} {bit} 1"), Expected::Number(0));
                let write = format!("BITOP XOR {bits} {bits}{masks}");
                if conn.rng.one_in(2) {
                    add(write, Expected::Number(MASK_LEN));
                } else {
                    add("MULTI".into(), Expected::Status);
                    add(write, Expected::Status);
                    add("EXEC".into(), Expected::Number(MASK_LEN));
                }
                add(format!("GETBIT {bits} {bit}"), Expected::Number(1));
                add(format!("DEL {mask} {bits}"), Expected::Number(2));
            }
            8 if may_be_long && self.counter.is_some_and(|counter| counter % 8 == 5) => {
                let (text, len) = (format!("{{{key}}}text"), LONG_TEXT_LEN);
                add(format!("SETRANGE {text} {} x", len - 1), Expected::Number(len));
                add(format!("LCS {text} {text} LEN"), Expected::Number(len));
                add(format!("DEL {text}"), Expected::Number(1));
            }
            _ => add(format!("INCR {key}"), Expected::Incremented),
        }
    }

    fn send(&mut self, conn: &mut Connection<'_>) {
        let count = if self.is_consumer { 1 } else { conn.rng.pick(&[1, 1, 2, 6]) };
        for _ in 0..count {
            if self.unsent.is_empty() {
                self.plan_requests(conn);
            }
            if let Some((line, expected)) = self.unsent.pop_front() {
                conn.send(&line);
                self.unanswered.push_back(expected);
            }
        }
        conn.wake_in(if self.is_consumer { Span::secs(1_000_000) } else { TIMEOUT });
    }

    /// Applies a request to the model, and returns whether the reply agrees with that.
    fn is_expected(&mut self, expected: Expected, reply: &Value) -> bool {
        let mut increment = || {
            self.counter = Some(self.counter.unwrap_or(0) + 1);
            self.counter.map(Value::Integer)
        };
        match (expected, reply) {
            (Expected::Status, Value::Simple(_))
            | (Expected::Pushed, Value::Integer(_))
            | (Expected::Executed { is_watched: true }, Value::Null) => true,
            (Expected::Number(number), Value::Array(values)) => *values == [Value::Integer(number)],
            (Expected::Number(number), _) => *reply == Value::Integer(number),
            (Expected::Stopped | Expected::IncrementedOrStopped, _) if is_stopped(reply) => true,
            (Expected::Incremented | Expected::IncrementedOrStopped, _) => {
                increment().as_ref() == Some(reply)
            }
            (Expected::Counter, Value::Null) => self.counter.is_none(),
            (Expected::Counter, _) => show(reply).parse().ok() == self.counter,
            (Expected::Created, Value::Null) => self.counter.is_some(),
            (Expected::Created, _) => self.counter.replace(0).is_none(),
            (Expected::Executed { .. }, Value::Array(values)) => {
                values.iter().cloned().map(Some).eq([increment(), increment()])
            }
            (Expected::Popped, Value::Array(words)) => {
                let mut observations = self.observations.borrow_mut();
                observations.popped += 1;
                show(&words[1]) == observations.popped.to_string()
            }
            _ => false,
        }
    }

    fn report(&self, what: &str) {
        let CountingClient { server, counter, unanswered, .. } = self;
        let text =
            format!("a client of proxy {server} {what}: counter {counter:?}, {unanswered:?}");
        self.observations.borrow_mut().violation.get_or_insert(text);
    }

    /// Begins again with other keys, after anything that leaves an outcome open.
    fn give_up(&mut self, why: &str, conn: &mut Connection<'_>) {
        let has_long_request = self.unanswered.iter().any(|own| matches!(own, Expected::Number(_)));
        if self.is_strict && !(has_long_request && why.contains("The server crashed while")) {
            self.report(why);
        }
        conn.close();
        conn.wake_in(Span::millis(500));
    }
}

fn is_stopped(reply: &Value) -> bool {
    matches!(reply, Value::Error(_)) && show(reply).contains("its writes were undone")
}

impl Client for CountingClient {
    fn on_wake(&mut self, conn: &mut Connection<'_>) {
        if self.is_consumer && !self.must_be_strict() {
            conn.wake_in(Span::secs(1));
        } else if conn.is_down() || self.is_strict != self.must_be_strict() {
            self.is_strict = self.must_be_strict();
            conn.connect_to((Ipv4Addr::LOCALHOST, PROXY_PORT).into());
            conn.wake_in(TIMEOUT);
        } else if conn.is_busy() {
            self.give_up("has no reply", conn);
        } else {
            self.send(conn);
        }
    }

    fn on_connect(&mut self, conn: &mut Connection<'_>) {
        self.observations.borrow_mut().connections += 1;
        self.key = format!("own:{}", self.observations.borrow().connections);
        (self.counter, self.unsent, self.unanswered) = Default::default();
        // The consumer shares the queue of database 0.
        if !self.is_strict && !self.is_cluster {
            self.unsent.push_back(("SELECT 1".into(), Expected::Status));
        }
        self.send(conn);
    }

    fn on_disconnect(&mut self, conn: &mut Connection<'_>) {
        self.give_up("is disconnected", conn);
    }

    fn on_reply(&mut self, reply: &Value, conn: &mut Connection<'_>) {
        conn.answered();
        if conn.is_down() {
            return;
        } else if matches!(reply, Value::Error(_)) && !is_stopped(reply) {
            return self.give_up(&format!("gets {}", show(reply)), conn);
        }
        let expected = self.unanswered.pop_front();
        if !expected.is_some_and(|expected| self.is_expected(expected, reply)) {
            self.report(&format!("gets {reply:?} for {expected:?}"));
        }
        // A strict client also sends while earlier requests are in flight.
        if self.is_strict && !self.is_consumer && self.unanswered.len() < 8 && conn.rng.one_in(4) {
            self.send(conn);
        } else if !conn.is_busy() {
            conn.rest(Span::millis(if self.is_strict { 8 } else { 1500 }));
        }
    }
}

/// What happens to a primary.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Failure {
    Kill,
    PowerLoss,
    Terminate,
    Failover,
    Suspension,
    Partition,
    /// It receives nothing, or nothing that it sends arrives.
    OneWayPartition,
    /// Only its connections to the proxy's host are reset.
    Reset,
    FullDisk,
    FailingDisk,
    StalledDisk,
}

impl Failure {
    /// The failures that a cluster's proxy hides too.
    pub(super) const COMMON: [Failure; 8] = {
        use Failure::{Failover, Kill, OneWayPartition, Partition, PowerLoss};
        use Failure::{Reset, Suspension, Terminate};
        [Kill, PowerLoss, Terminate, Failover, Suspension, Partition, OneWayPartition, Reset]
    };
    pub(super) const DISKS: [Failure; 3] =
        [Failure::FullDisk, Failure::FailingDisk, Failure::StalledDisk];
    /// Those that need no other copy to take over.
    const HARMLESS: [Failure; 3] = [Failure::Suspension, Failure::Partition, Failure::Reset];
}

impl Site {
    /// Lets the primary fail, and sometimes its successor too, while [`PROXY_HOST`] stays up.
    pub(super) fn fail_primary(&mut self, failure: Failure) -> Outcome<()> {
        self.begin_strict_clients()?;
        self.fail_now(failure)
    }

    /// The same while the slots move to a second shard, or back from it.
    pub(super) fn fail_during_migration(&mut self, failure: Failure) -> Outcome<()> {
        self.begin_strict_clients()?;
        let shape = self.sets[0].shape;
        let before = self.declare(Shape { shards: 3 - shape.shards, ..shape });
        self.send_declaration(before)?;
        let is_migrating = |site: &Site, number| {
            site.report(number)
                .is_some_and(|report| report.lossless.is_serving && report.activity.is_busy)
        };
        let end = self.world.time() + Span::secs(30).0;
        while self.world.time() < end
            && !self.running().into_iter().any(|own| is_migrating(self, own))
        {
            self.run(Span::millis(1))?;
        }
        self.fail_now(failure)
    }

    fn begin_strict_clients(&mut self) -> Outcome<()> {
        self.sets[0].observations.borrow_mut().is_strict = true;
        self.await_popped_numbers()?;
        // A cluster's proxy disconnects a subscriber that may have missed a message.
        self.news().borrow_mut().must_continue = !self.plan.shape.is_cluster;
        Ok(())
    }

    fn news(&self) -> Rc<RefCell<News>> {
        Rc::clone(&self.sets[0].observations.borrow().news)
    }

    fn fail_now(&mut self, failure: Failure) -> Outcome<()> {
        self.inflict(failure)?;
        if self.rng.one_in(2) {
            // The server that has just restarted may be the next primary.
            let restarts = [Failure::Kill, Failure::PowerLoss, Failure::Terminate];
            self.news().borrow_mut().must_continue &= !restarts.contains(&failure);
            let second = self.rng.pick(&Failure::HARMLESS);
            self.inflict(second)?;
        }
        self.await_popped_numbers()
    }

    fn await_popped_numbers(&mut self) -> Outcome<()> {
        let target = self.sets[0].observations.borrow().pushed + 3;
        let is_done = |site: &Site| site.sets[0].observations.borrow().popped >= target;
        self.wait_until("the consumer gets no more numbers", is_done)?;
        let news = self.news();
        let published = news.borrow().published;
        let is_done = |_: &Site| news.borrow().received > published;
        self.wait_until("the subscriber gets no more numbers", is_done).map(drop)
    }

    /// A primary that is not on [`PROXY_HOST`]. In a cluster, it has a replica that can take over.
    fn victim(&mut self) -> Option<usize> {
        let mut primaries = self.primaries().into_iter().filter(|number| *number != PROXY_HOST);
        if !self.plan.shape.is_cluster {
            return primaries.next();
        }
        let has_replica =
            |number: &usize| self.report(*number).is_some_and(|own| own.lossless.copies.len() > 1);
        let primaries = Vec::from_iter(primaries.filter(has_replica));
        (!primaries.is_empty()).then(|| self.rng.pick(&primaries))
    }

    fn request_failover(&self, primary: usize) {
        let node = self.report(primary).map(|report| report.node);
        let is_replica = |number: &usize| {
            self.report(*number).is_some_and(|own| own.replication.primary == node)
        };
        let (server, words) = match self.running().into_iter().find(is_replica) {
            Some(replica) if self.plan.shape.is_cluster => (replica, &["CLUSTER", "FAILOVER"][..]),
            _ => (primary, &["FAILOVER"][..]),
        };
        self.sets[0].pods[server]
            .command
            .replace(Some(words.iter().map(|word| word.to_string()).collect()));
    }

    /// Returns as soon as the primary has been replaced, or the fault has lasted for some time.
    fn inflict(&mut self, failure: Failure) -> Outcome<()> {
        self.run_up_to(10)?;
        let (victim, running) = (self.victim(), self.running());
        let shard = victim.and_then(|number| self.report(number)?.lossless.shard);
        let pods = &self.sets[0].pods;
        let Some((number, process)) =
            victim.and_then(|number| Some((number, pods[number].process?)))
        else {
            return Ok(());
        };
        let (host, hosts) =
            (pods[number].host, Vec::from_iter(running.iter().map(|own| pods[*own].host)));
        self.world.note(&format!("{failure:?} of server {number}"));
        match failure {
            Failure::Kill => self.world.kill(process),
            Failure::PowerLoss => self.world.crash(host),
            Failure::Terminate => self.stop(0, number)?,
            Failure::Failover => self.request_failover(number),
            Failure::Suspension => self.world.pause(process),
            Failure::Partition => separate(&mut self.world, &[host], &hosts, World::cut),
            Failure::OneWayPartition => {
                for (from, to) in one_way(host, self.rng.one_in(2), &hosts) {
                    self.world.cut_one_way(from, to);
                }
            }
            Failure::Reset => self.world.reset(host, pods[PROXY_HOST].host),
            Failure::FullDisk => self.world.fill_disk(host, true),
            Failure::FailingDisk => self.world.fail_disk(host, true),
            Failure::StalledDisk => self.world.stall_disk(host, Span::secs(3)),
        }
        let limit = match failure {
            // A supervisor may restart the process before a replica takes over.
            Failure::Kill => self.rng.pick(&[0, 100, 20_000]),
            Failure::PowerLoss | Failure::Terminate | Failure::Failover => 20_000,
            _ => self.rng.pick(&[50, 1000, 3000]),
        };
        let end = self.world.time() + Span::millis(limit).0;
        let is_successor = |site: &Site, other| {
            other != number
                && site
                    .report(other)
                    .is_some_and(|own| own.lossless.is_serving && own.lossless.shard == shard)
        };
        while self.world.time() < end && !running.iter().any(|other| is_successor(self, *other)) {
            self.run(Span::millis(2))?;
        }
        self.world.heal_all();
        self.world.fill_disk(host, false);
        self.world.fail_disk(host, false);
        self.sets[0].pods.iter().for_each(|pod| drop(pod.command.take()));
        if failure == Failure::Suspension {
            self.world.resume(process);
        } else if !self.sets[0].pods[number].is_running(&self.world) {
            let is_replaced = running.iter().any(|other| is_successor(self, *other));
            self.news().borrow_mut().must_continue &= is_replaced;
            self.start(0, number);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::plan::Plan;
    use super::*;
    use crate::server::PORT;
    use crate::setup::Console;
    use machine::{Address, Signal};
    use sim::local_client::request;

    fn formed(plan: Plan) -> Site {
        let mut site = Site::new(&Plan { latency: 200, ..plan });
        for number in 0..=PROXY_HOST {
            site.configure(0, number);
            site.start(0, number);
        }
        site.settle(0).expect("the deployment forms");
        site
    }

    fn one_shard(seed: u64) -> Site {
        let shape = Shape { is_cluster: true, shards: 1, replicas: 2 };
        formed(Plan { shape, ..Plan::with_cluster_failovers(seed) })
    }

    /// Returns whether the condition has held within this time.
    fn holds_within(site: &mut Site, limit: Span, holds: impl Fn(&Site) -> bool) -> bool {
        let end = site.world.time() + limit.0;
        while !holds(site) && site.world.time() < end {
            site.run(Span::millis(1)).expect("no invariant is violated");
        }
        holds(site)
    }

    /// The request for the pause reaches the suspended data plane together with logged writes.
    #[test]
    fn a_manual_failover_waits_for_an_offset_at_the_end_of_a_group() {
        let mut site = one_shard(1);
        site.begin_strict_clients().expect("the clients work");
        for _ in 0..6 {
            let old = site.primaries().pop_first().expect("a primary");
            let process = site.sets[0].pods[old].process.expect("it is running");
            site.world.pause(process);
            // Its other state machines, which include the control plane, keep running.
            site.world.resume(Address(process.0 + 1));
            site.run(Span::millis(20)).expect("no invariant is violated");
            let replica = (0..PROXY_HOST).find(|number| *number != old).expect("a replica");
            let console = Console::start(&mut site.world, site.sets[0].pods[replica].host, PORT);
            console.send(&mut site.world, request("CLUSTER FAILOVER"));
            site.run(Span::millis(60)).expect("no invariant is violated");
            site.world.resume(process);
            let is_replaced =
                |site: &Site| site.report(old).is_some_and(|own| own.replication.is_replica);
            assert!(holds_within(&mut site, Span::secs(2), is_replaced));
            site.settle(0).expect("the cluster settles");
        }
    }

    #[test]
    fn a_former_primary_does_not_wait_for_a_successor_that_has_stopped_too() {
        let mut site = one_shard(1);
        let old = site.primaries().pop_first().expect("a primary");
        let processes = Vec::from_iter(site.sets[0].pods.iter().filter_map(|pod| pod.process));
        site.world.signal(processes[old], Signal::Terminate);
        let is_replaced =
            |site: &Site| site.report(old).is_some_and(|own| own.replication.primary.is_some());
        assert!(holds_within(&mut site, Span::secs(2), is_replaced));
        for process in processes.iter().filter(|process| **process != processes[old]) {
            site.world.kill(*process);
        }
        let has_exited = |site: &Site| !site.world.is_alive(processes[old]);
        assert!(holds_within(&mut site, Span::secs(2), has_exited));
    }

    #[test]
    fn a_worker_on_the_client_port_of_a_stopping_primary_records_its_last_job() {
        let mut site = formed(Plan::with_failovers(1));
        let pod = &site.sets[0].pods[site.primaries().pop_first().expect("a primary")];
        let (host, process) = (pod.host, pod.process.expect("it is running"));
        let [popping, recording] = [(); 2].map(|()| Console::start(&mut site.world, host, PORT));
        let ask = |site: &mut Site, console: &Console, line: &str| {
            console.send(&mut site.world, request(line));
            site.run(Span::millis(60)).expect("no invariant is violated");
            console.take_reply().map(|reply| show(&reply))
        };
        ask(&mut site, &recording, "RPUSH jobs first second");
        assert!(ask(&mut site, &popping, "BRPOP jobs 0").is_some());
        let connection = recording.connection();
        site.world.signal(process, Signal::Terminate);
        site.run(Span::millis(60)).expect("no invariant is violated");
        assert_eq!(ask(&mut site, &popping, "BRPOP jobs 0"), None);
        assert_eq!(ask(&mut site, &recording, "RPUSH jobs third"), Some(show(&Value::Integer(2))));
        assert_eq!(recording.connection(), connection);
    }
}
