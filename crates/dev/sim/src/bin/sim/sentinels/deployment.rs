//! A simulated Sentinel deployment: servers, Sentinels and clients, polled with INFO.

use super::counter_client::CounterClient;
use super::plan::{CLIENTS, DeploymentSpec};
use super::programs::{self, SENTINEL_FILE, SENTINEL_PORT, SERVER_FILE};
use crate::client;
use crate::counter_client::Journal;
use crate::deployment::{Health, Outcome};
use crate::lossless::{Directives, Lossless};
use crate::server::{PORT, ip};
use crate::setup::{Console, client_host, draw_links, info_field, split_arguments};
use machine::{Address, Machine, Span};
use node::LeaseKeeper;
use sim::local_client::{encode, request, show};
use sim::{HostId, World};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::rc::Rc;
use wire::value::Value;

/// How often all programs are asked for INFO.
const INFO_INTERVAL: Span = Span::millis(500);
/// How long a program takes at most to answer over its host's own network.
const ANSWER: Span = Span::millis(450);

/// A server or a Sentinel.
pub(super) struct Program {
    pub(super) host: HostId,
    pub(super) health: Health,
    pub(super) process: Address,
    console: Console,
    /// Its settings file, and what that says when it starts.
    file: &'static str,
    text: Rc<RefCell<Vec<u8>>>,
    /// In a lossless run, they replace those of the file.
    pub(super) directives: Rc<RefCell<Directives>>,
    /// Its last INFO, and when that came.
    last_info: Option<(u64, String)>,
}

impl Program {
    /// A line of its last INFO.
    pub(super) fn field(&self, name: &str) -> Option<&str> {
        info_field(&self.last_info.as_ref()?.1, name)
    }

    /// The primary that this Sentinel reports.
    pub(super) fn reported_primary(&self) -> Option<usize> {
        let mut group = self.field("master0")?.split(',');
        programs::server_at(group.find_map(|field| field.strip_prefix("address="))?)
    }

    /// The time of its last INFO reply.
    pub(super) fn last_info_time(&self) -> u64 {
        self.last_info.as_ref().map_or(0, |(at, _)| *at)
    }
}

/// The hosts and processes of a Sentinel run.
pub(super) struct Deployment {
    pub(super) world: World,
    pub(super) shape: DeploymentSpec,
    /// The servers, and behind them the Sentinels.
    pub(super) programs: Vec<Program>,
    pub(super) clients: Vec<HostId>,
    pub(super) journal: Rc<RefCell<Journal>>,
    pub(super) lossless: Option<Lossless>,
    next_look: u64,
}

/// Building.
impl Deployment {
    pub(super) fn new(seed: u64, shape: &DeploymentSpec) -> Self {
        let mut site = Deployment {
            world: World::for_random_run(seed),
            shape: shape.clone(),
            programs: Vec::new(),
            clients: Vec::new(),
            journal: Rc::default(),
            lossless: None,
            next_look: 0,
        };
        let mut hosts: Vec<HostId> =
            (0..shape.servers).map(|n| site.world.host(&format!("s{n}"), ip(n))).collect();
        for (number, host) in hosts.clone().into_iter().enumerate() {
            site.add_server(number, host);
        }
        // A Sentinel that sees the primary before its replicas do asks it again ten seconds later.
        site.world.run_for(Span::secs(1));
        let mut sentinels = Vec::new();
        for number in 0..shape.sentinels {
            let place = programs::host_of(shape, shape.servers + number);
            if place >= hosts.len() {
                hosts.push(site.world.host(&format!("v{number}"), ip(place)));
            }
            site.add_sentinel(hosts[place]);
            sentinels.push(SocketAddr::new(ip(place), SENTINEL_PORT));
        }
        for number in 0..CLIENTS {
            let host = client_host(&mut site.world, number);
            let client = CounterClient::new(number, &sentinels, &site);
            client::start(&mut site.world, host, client);
            site.clients.push(host);
        }
        let hosts = site.hosts();
        draw_links(&mut site.world, &hosts, shape.latency.0);
        site.start_lossless();
        site
    }

    fn add_server(&mut self, number: usize, host: HostId) {
        let primary = (number > 0).then_some(0);
        let (text, keeps) = (programs::server_text(&self.shape, primary), self.shape.files);
        let directives = self.shape.lossless.as_ref().map(|spec| spec.directives(number));
        let directives = Rc::new(RefCell::new(directives.unwrap_or_default()));
        let saved = Rc::clone(&directives);
        // It starts after the server and its local client.
        let keeper = self.shape.lossless.as_ref().map(|_| Address(self.world.next_address().0 + 2));
        let make =
            move |text: &[u8], seed| programs::server(text, &saved.borrow(), keeps, keeper, seed);
        self.add(host, PORT, (SERVER_FILE, text), make);
        if keeper.is_some() {
            let server = self.programs[number].process;
            self.world.start_companion(server, |_| Box::new(LeaseKeeper::default()));
        }
        self.programs[number].directives = directives;
    }

    fn add_sentinel(&mut self, host: HostId) {
        let text = programs::sentinel_text(&self.shape);
        self.add(host, SENTINEL_PORT, (SENTINEL_FILE, text), programs::sentinel);
    }

    fn add(
        &mut self,
        host: HostId,
        port: u16,
        (file, text): (&'static str, String),
        make: impl Fn(&[u8], u64) -> Box<dyn Machine> + 'static,
    ) {
        self.world.write_file(host, file, text.as_bytes());
        let text = Rc::new(RefCell::new(text.into_bytes()));
        let read = Rc::clone(&text);
        let process = self.world.start(host, move |seed| make(&read.borrow(), seed));
        let console = Console::start(&mut self.world, host, port);
        let (health, directives, last_info) = (Health::Running, Rc::default(), None);
        let program = Program { host, health, process, console, file, text, directives, last_info };
        self.programs.push(program);
    }

    /// All hosts, each once.
    pub(super) fn hosts(&self) -> Vec<HostId> {
        let programs = self.programs.iter().map(|program| program.host);
        let hosts: BTreeSet<HostId> = programs.chain(self.clients.iter().copied()).collect();
        hosts.into_iter().collect()
    }
}

/// Advancing time and sending commands.
impl Deployment {
    /// Lets time pass.
    pub(super) fn run(&mut self, span: Span) -> Outcome<()> {
        self.until(span, |_| false).map(|_| ())
    }

    /// Advances time until a condition holds, for at most `bound`. Returns whether it holds.
    pub(super) fn until(
        &mut self,
        bound: Span,
        fits: impl Fn(&Deployment) -> bool,
    ) -> Outcome<bool> {
        let end = self.world.time() + bound.0;
        loop {
            if self.world.time() >= self.next_look {
                self.next_look = self.world.time() + INFO_INTERVAL.0;
                self.poll_info()?;
            }
            if fits(self) {
                return Ok(true);
            }
            if self.world.time() >= end {
                return Ok(false);
            }
            self.world.run_for(Span(end.min(self.next_look) - self.world.time()));
        }
    }

    /// Stores the last INFO replies and polls again.
    fn poll_info(&mut self) -> Outcome<()> {
        let now = self.world.time();
        for (number, program) in self.programs.iter_mut().enumerate() {
            let running = program.health == Health::Running;
            if running && self.world.exit_status(program.process).is_some() {
                return Err(format!("program {number} ended by itself"));
            }
            while let Some(reply) = program.console.take_reply() {
                if matches!(reply, Value::Bulk(_)) {
                    program.last_info = Some((now, show(&reply)));
                }
            }
            if running && program.console.is_idle() {
                let section = if number < self.shape.servers { "replication" } else { "sentinel" };
                program.console.send(&mut self.world, request(&format!("INFO {section}")));
            }
        }
        self.lossless.as_mut().map_or(Ok(()), |lossless| lossless.poll(&mut self.world))
    }

    /// Sends a command without waiting for the reply.
    pub(super) fn send(&mut self, program: usize, words: &str) {
        self.programs[program].console.send(&mut self.world, encode(&split_arguments(words)));
    }

    /// Sends a command over loopback and waits for the reply.
    pub(super) fn request(&mut self, program: usize, words: &str) -> Outcome<Value> {
        // What was asked before is answered first.
        self.world.run_for(ANSWER);
        let console = self.programs[program].console.clone();
        console.discard_replies();
        self.send(program, words);
        self.world.run_until(Span::secs(5), |_| console.has_reply());
        console.take_reply().ok_or_else(|| format!("program {program} does not answer {words}"))
    }
}

/// Fault injection.
impl Deployment {
    /// Kills a process, as by SIGKILL.
    pub(super) fn kill(&mut self, number: usize) {
        let program = &mut self.programs[number];
        program.health = Health::Dead;
        self.world.kill(program.process);
    }

    /// Stops a server with SHUTDOWN and this option, and waits for its exit.
    pub(super) fn shut_down(&mut self, number: usize, option: &str) -> Outcome<()> {
        self.send(number, &format!("SHUTDOWN {option}"));
        let program = &mut self.programs[number];
        program.health = Health::Dead;
        if self.world.run_until(Span::secs(15), |world| !world.is_alive(program.process)) {
            Ok(())
        } else {
            Err(format!("server {number} does not shut down"))
        }
    }

    /// Removes a dead server's data files and keeps its configuration.
    pub(super) fn lose_data(&mut self, number: usize) {
        for file in ["dump.rdb", "replicas-7000.conf"] {
            self.world.remove_file(self.programs[number].host, file);
        }
        if self.shape.aof.on {
            self.world.remove_directory(self.programs[number].host, &self.shape.aof.dirname);
        }
        self.if_lossless(|lossless, _| lossless.on_files_lost(number));
    }

    /// Kills a process, and starts it again on a full disk.
    pub(super) fn restart_on_full_disk(&mut self, number: usize) {
        self.kill(number);
        self.world.fill_disk(self.programs[number].host, true);
        self.restart(number);
    }

    /// Restarts a dead process. A server without a configuration file replicates from the primary
    /// that a Sentinel reports.
    pub(super) fn restart(&mut self, number: usize) {
        self.restart_as(number, self.named().filter(|primary| *primary != number));
    }

    /// The same, where a server without a configuration file is to replicate from `primary`.
    pub(super) fn restart_as(&mut self, number: usize, primary: Option<usize>) {
        let program = &mut self.programs[number];
        if program.health != Health::Dead {
            return;
        }
        program.health = Health::Running;
        // Unread replies belong to the previous process.
        program.console.discard_replies();
        program.last_info = None;
        if number < self.shape.servers && !self.shape.files {
            *program.text.borrow_mut() = programs::server_text(&self.shape, primary).into_bytes();
        } else if let Some(text) = self.world.file(program.host, program.file) {
            *program.text.borrow_mut() = text.into();
        }
        program.directives.borrow_mut().read_settings_file(&self.world, program.host);
        if let Some(lossless) = &mut self.lossless {
            lossless.before_restart(&mut self.world, number);
        }
        self.world.restart(program.process);
    }

    /// Stops a process where it is, as by SIGSTOP.
    pub(super) fn pause(&mut self, number: usize) {
        self.programs[number].health = Health::Paused;
        self.world.pause(self.programs[number].process);
    }

    /// Resumes a paused process.
    pub(super) fn resume(&mut self, number: usize) {
        self.programs[number].health = Health::Running;
        self.world.resume(self.programs[number].process);
    }

    /// Cuts the power of a host.
    pub(super) fn crash(&mut self, host: HostId) {
        self.world.crash(host);
        for program in self.programs.iter_mut().filter(|program| program.host == host) {
            program.health = Health::Dead;
        }
    }

    /// Gives a host power again, and starts what ran on it.
    pub(super) fn power_on(&mut self, host: HostId) {
        self.world.power_on(host);
        for number in self.on(host) {
            self.programs[number].console.restart(&mut self.world);
            self.restart(number);
        }
    }

    /// The programs on a host.
    pub(super) fn on(&self, host: HostId) -> Vec<usize> {
        (0..self.programs.len()).filter(|n| self.programs[*n].host == host).collect()
    }
}

/// Inspection.
impl Deployment {
    /// The server that a client has written to last.
    pub(super) fn last_written_server(&self) -> Option<usize> {
        self.journal.borrow().acks.last().map(|ack| ack.server)
    }

    /// The server that a running Sentinel has named last, if it is none that has just begun.
    fn named(&self) -> Option<usize> {
        let sentinels = self.programs[self.sentinels()].iter();
        sentinels.filter(|one| one.health == Health::Running).find_map(Program::reported_primary)
    }

    /// The Sentinels' numbers among the programs.
    pub(super) fn sentinels(&self) -> std::ops::Range<usize> {
        self.shape.servers..self.programs.len()
    }
}
