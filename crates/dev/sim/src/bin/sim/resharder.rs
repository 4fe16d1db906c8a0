//! A resharding tool that migrates one slot at a time with SETSLOT and MIGRATE, as `redis-cli`
//! does. It sometimes dies during a migration, which is resumed later. It also sends the commands
//! of [atomic migrations](crate::slot_jobs).

use crate::counter_client::{TAGS, slot_of};
use crate::deployment::{Deployment, Health, Outcome, Server};
use crate::server::PORT;
use crate::setup::Console;
use crate::slot_jobs::{self, Method};
use machine::Span;
use sim::SimRng;
use sim::local_client::{request, show};
use wire::value::Value;

/// How long a tool waits for an answer.
const REPLY_TIMEOUT: Span = Span::secs(6);
/// The longest rest between two slots.
const REST: Span = Span::millis(400);
/// Before something that failed is tried again.
const PAUSE: Span = Span::millis(200);
/// Time limit for finishing all interrupted migrations at the end of a run.
const BOUND: Span = Span::secs(60);

/// The state of the resharding tool.
pub(crate) struct Resharder {
    rng: SimRng,
    method: Method,
    consoles: Vec<Console>,
    current: Option<Migration>,
    /// Interrupted migrations.
    abandoned: Vec<Migration>,
    question: Option<PendingRequest>,
    next: u64,
    /// No new migration starts, and the tool no longer dies.
    closing: bool,
}

#[derive(Clone, Copy, Debug)]
struct Migration {
    tag: usize,
    /// Some server of the shard it goes to.
    to: usize,
    /// The original source. Real tools do not follow a failover of it.
    from: Option<usize>,
    /// Send SETSLOT NODE to the source first, as old tools do.
    source_first: bool,
    step: Step,
    /// The tool dies after so many steps.
    lives: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Importing,
    Migrating,
    Keys,
    Migrate,
    First,
    Second,
}

struct PendingRequest {
    server: usize,
    connection: u64,
    until: u64,
}

impl Resharder {
    /// Returns the local client of a server, which dies with its host.
    pub(crate) fn console(&self, server: usize) -> &Console {
        &self.consoles[server]
    }

    fn is_done(&self) -> bool {
        self.current.is_none() && self.abandoned.is_empty() && self.question.is_none()
    }

    /// Whether an unread reply is waiting.
    pub(crate) fn is_answered(&self) -> bool {
        self.question.as_ref().is_some_and(|question| self.consoles[question.server].has_reply())
    }

    /// Handles a reply or timeout and sends the next command when due.
    pub(crate) fn poll(&mut self, d: &mut Deployment) {
        if let Some(question) = &self.question {
            let console = &self.consoles[question.server];
            let reply = console.take_reply();
            if reply.is_none() {
                let is_connected = console.connection() == Some(question.connection);
                if is_connected && d.world.time() < question.until {
                    return;
                }
                console.hang_up(&mut d.world);
            }
            self.question = None;
            let reply = match reply {
                Some(Value::Array(items)) => Vec::from_iter(items.iter().map(show)).join(" "),
                Some(other) => show(&other),
                None => String::from("-no answer"),
            };
            self.answered(d, &reply);
        }
        if self.question.is_none() && self.next <= d.world.time() {
            self.next_step(d);
        }
    }

    fn next_step(&mut self, d: &mut Deployment) {
        let Some(current) = self.current else { return self.begin(d) };
        let Some((source, target)) = ends(d, &current) else {
            return self.abandon(d, "an end is down");
        };
        let slot = slot_of(current.tag);
        let set_slot = |state, node| format!("CLUSTER SETSLOT {slot} {state} {}", d.name(node));
        let node = set_slot("NODE", target);
        let Some(source) = source else {
            // The source was told, and the target not yet.
            self.current = Some(Migration { step: Step::Second, source_first: true, ..current });
            return self.ask(d, target, &node);
        };
        if current.step != Step::Importing && current.from != Some(source) && source != target {
            return self.abandon(d, "the source is no owner any more");
        }
        self.current = Some(Migration { from: Some(source), ..current });
        if source == target && matches!(current.step, Step::Importing | Step::Migrating) {
            // It had arrived before.
            return self.end(d);
        }
        let first = if current.source_first { source } else { target };
        let (server, words) = match current.step {
            Step::Importing => (target, set_slot("IMPORTING", source)),
            Step::Migrating => (source, set_slot("MIGRATING", target)),
            Step::Keys | Step::Migrate => (source, format!("CLUSTER GETKEYSINSLOT {slot} 10")),
            Step::First => (first, node),
            // The source may have become the target's by now: it is told all the same.
            Step::Second if current.source_first => (target, node),
            Step::Second => return self.end(d),
        };
        self.ask(d, server, &words);
    }

    fn begin(&mut self, d: &mut Deployment) {
        let again = !self.abandoned.is_empty() && (self.closing || self.rng.one_in(2));
        if again {
            // An unassigned slot takes the whole cluster down, so fix it first.
            let lost = |left: &Migration| owner(d, slot_of(left.tag)).is_none();
            let at = self.abandoned.iter().position(lost).unwrap_or(0);
            let resumed = self.abandoned.remove(at);
            self.current =
                Some(Migration { step: Step::Importing, lives: self.lives(), ..resumed });
            return;
        }
        if self.closing {
            self.current = left_open(d);
            return;
        }
        if self.method == Method::Atomic || self.method == Method::Both && !self.rng.one_in(3) {
            self.next = d.world.time() + self.rng.between(1, slot_jobs::REST.0);
            if let Some((server, words)) = slot_jobs::next_command(d, &mut self.rng) {
                self.ask(d, server, &words);
            }
            return;
        }
        let tag = self.rng.below(TAGS);
        let to = self.rng.below(d.servers.len());
        let source_first = self.rng.one_in(2);
        let lives = self.lives();
        let known = self.abandoned.iter().any(|left| slot_of(left.tag) == slot_of(tag));
        let fixed = d.shards().contains(&slot_of(tag));
        self.next = d.world.time() + self.rng.between(1, REST.0);
        if !known && !fixed {
            let step = Step::Importing;
            self.current = Some(Migration { tag, to, from: None, source_first, step, lives });
        }
    }

    fn lives(&mut self) -> u64 {
        let dies = !self.closing && self.rng.one_in(4);
        if dies { self.rng.between(1, 7) } else { u64::MAX }
    }

    fn ask(&mut self, d: &mut Deployment, server: usize, words: &str) {
        let console = &self.consoles[server];
        let Some(connection) = console.connection() else {
            return self.abandon(d, "no connection");
        };
        console.discard_replies();
        console.send(&mut d.world, request(words));
        let until = d.world.time() + REPLY_TIMEOUT.0;
        self.question = Some(PendingRequest { server, connection, until });
        d.world.note(&format!("tool at {server}: {words}"));
    }

    fn answered(&mut self, d: &mut Deployment, reply: &str) {
        let Some(current) = &mut self.current else { return };
        if reply.starts_with('-') {
            return self.abandon(d, reply);
        }
        current.lives = current.lives.saturating_sub(1);
        current.step = match current.step {
            Step::Importing => Step::Migrating,
            Step::Migrating => Step::Keys,
            Step::Keys if reply.is_empty() => Step::First,
            Step::Keys => {
                current.step = Step::Migrate;
                let current = *current;
                return self.migrate_keys(d, &current, reply);
            }
            Step::Migrate => Step::Keys,
            Step::First => Step::Second,
            Step::Second => return self.end(d),
        };
        if current.lives == 0 {
            self.abandon(d, "it dies");
        }
    }

    fn migrate_keys(&mut self, d: &mut Deployment, current: &Migration, keys: &str) {
        let Some((Some(source), target)) = ends(d, current) else {
            return self.abandon(d, "an end is down");
        };
        let ip = crate::server::ip(target);
        // A resumed migration needs REPLACE: the source's copy is authoritative.
        let words = format!("MIGRATE {ip} {PORT}  0 2000 REPLACE KEYS {keys}");
        self.ask(d, source, &words);
    }

    fn abandon(&mut self, d: &mut Deployment, why: &str) {
        d.world.note(&format!("tool: gives up, {why}"));
        self.next = d.world.time() + PAUSE.0;
        self.abandoned.extend(self.current.take());
    }

    fn end(&mut self, d: &mut Deployment) {
        self.current = None;
        self.next = d.world.time() + self.rng.between(1, REST.0);
    }
}

fn is_running(d: &Deployment, server: usize) -> bool {
    d.servers[server].health == Health::Running
}

/// Returns a slot's owner. A dead node counts until it is replaced.
fn owner(d: &Deployment, slot: u16) -> Option<usize> {
    (0..d.servers.len()).filter(|n| d.view(*n).owns(slot)).max_by_key(|n| d.view(*n).epoch())
}

/// Finds an open slot as `cluster fix` does. One remains if the target accepted the slot and failed
/// over before other nodes learned of it.
fn left_open(d: &Deployment) -> Option<Migration> {
    (0..TAGS).find_map(|tag| {
        let from = owner(d, slot_of(tag))?;
        let end = d.view(from).migration_target(slot_of(tag))?;
        let to = d.server_with(end)?;
        let (step, lives) = (Step::Importing, u64::MAX);
        Some(Migration { tag, to, from: None, source_first: false, step, lives })
    })
}

/// Returns the slot's current owner, if any, and its target.
fn ends(d: &Deployment, current: &Migration) -> Option<(Option<usize>, usize)> {
    let target = d.primary_of(current.to);
    let slot = slot_of(current.tag);
    let source = owner(d, slot);
    // A server that has only just started does not show its slots yet.
    if source.is_none() && d.servers.iter().any(|server| server.view.borrow().id().is_none()) {
        return None;
    }
    // An unassigned slot goes to the node that has its keys.
    let keeper = (0..d.servers.len()).find(|n| source.is_none() && is_importing(d, *n, slot));
    let target = keeper.or_else(|| importer(d, slot, source?)).unwrap_or(target);
    let both = is_running(d, target) && source.is_none_or(|source| is_running(d, source));
    both.then_some((source, target))
}

/// The primary at the other end of a slot that is open at both. It may have keys already, so the
/// move ends there, as with `cluster fix`, even if the server that stood for its shard has left.
fn importer(d: &Deployment, slot: u16, source: usize) -> Option<usize> {
    let end = d.view(source).migration_target(slot)?;
    let is_end = |n: &usize| is_running(d, *n) && d.view(*n).id() == Some(end);
    (0..d.servers.len()).filter(is_end).find(|n| is_importing(d, *n, slot))
}

fn is_importing(d: &Deployment, server: usize, slot: u16) -> bool {
    d.view(server).primary().is_none() && d.view(server).imports(slot)
}

impl Deployment {
    /// Starts continuous resharding.
    pub(crate) fn start_resharding(&mut self, seed: u64, method: Method) -> Outcome<()> {
        if method == Method::Atomic {
            self.write_constant_keys()?;
        }
        let connect = |server: &Server| Console::start(&mut self.world, server.host, PORT);
        self.resharder = Some(Resharder {
            rng: SimRng::new(seed),
            method,
            consoles: self.servers.iter().map(connect).collect(),
            current: None,
            abandoned: Vec::new(),
            question: None,
            next: self.world.time(),
            closing: false,
        });
        Ok(())
    }

    /// As in Redis, a target with too few replicas rejects keys with NOREPLICAS. A former primary
    /// whose replicas have left its shard has none, so its operator has to lift that limit.
    fn let_lone_targets_import(&mut self) -> Outcome<()> {
        let needed = self.shape.lossless.as_ref().map_or(0, |spec| spec.min_replicas);
        for server in 0..self.servers.len() {
            let is_target = (0..TAGS).any(|tag| is_importing(self, server, slot_of(tag)));
            if is_target && self.replicas(server).len() < needed {
                self.expect_ok(server, "CONFIG SET min-replicas-to-write 0")?;
            }
        }
        Ok(())
    }

    /// Finishes all open migrations.
    pub(crate) fn finish_resharding(&mut self) -> Outcome<()> {
        let Some(resharder) = &mut self.resharder else { return Ok(()) };
        resharder.closing = true;
        self.let_lone_targets_import()?;
        let idle = |d: &Deployment| d.resharder.as_ref().is_none_or(Resharder::is_done);
        let done = |d: &Deployment| idle(d) && left_open(d).is_none();
        self.wait("all moves are finished", BOUND, done)?;
        Ok(())
    }
}
