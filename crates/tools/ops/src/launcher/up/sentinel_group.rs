//! `holdfast up --sentinel`: a primary, two replicas and three Sentinels.
//!
//! Each configuration file is written once and then maintained by its process. The Sentinels' files
//! record the current primary.

use super::access::Access;
use super::data_dir::Management;
use super::process::{self, Process};
use super::role::Roles;
use super::{HOST, Options, PASSWORD_DIRECTIVES, START, data_dir, deployment, lossless};
use client::reply::{field, info_field};
use client::{Connector, Sentinels, TlsOptions, wait_until};
use std::fs;
use std::io::Write;
use std::net::TcpListener;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use wire::value::Value;

/// Number of servers, and of Sentinels.
const COUNT: u16 = 3;
/// Offset from a server's port to a Sentinel's.
const OFFSET: u16 = 20_000;
/// The name of the monitored primary.
const NAME: &str = "mymaster";
/// The configuration file of a Sentinel.
const SENTINEL: &str = "sentinel.conf";
/// The Sentinel command suggested in the startup message.
const ASK: &str = "SENTINEL GET-MASTER-ADDR-BY-NAME";
/// Two Sentinels agree that the primary is dead.
const QUORUM: u16 = 2;
/// In milliseconds. A failed election is retried after twice this time.
const FAILOVER_TIMEOUT: u64 = 10_000;
/// Polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// First restart delay of a Sentinel and of a server. A primary that restarted at once would stay
/// primary, and the user would see no failover.
const PAUSE: Duration = Duration::from_secs(1);
const SERVER_PAUSE: Duration = Duration::from_secs(3);

/// The processes.
struct Group {
    servers: Vec<Process>,
    sentinels: Vec<Process>,
    /// For the servers. The Sentinels have no password.
    access: Access,
    roles: Roles,
    /// The servers have the `deployment-*` directives.
    is_deployment: bool,
}

/// Runs until Ctrl-C.
pub(super) fn run(options: &Options) -> Result<(), String> {
    let highest = u16::MAX - OFFSET - COUNT + 1;
    if options.port == 0 || options.port > highest {
        return Err(format!("--port must be between 1 and {highest} with --sentinel"));
    }
    let _lock = super::lock(&options.dir)?;
    data_dir::check_left_over(&options.dir)?;
    data_dir::check_group(&options.dir, options.port, COUNT)?;
    let access = Access::prepare(options)?;
    if access.connector.credentials.is_none() {
        data_dir::check_no_password(&options.dir)?;
    }
    check_ports(options.port)?;
    let mut group = Group::prepare(options, access)?;
    let stop = super::stop_at_signals()?;
    let result = group.form(&stop).map(|()| {
        let dashboard = super::start_dashboard(options, &group.sentinels, &group.access);
        group.show(&dashboard);
        group.watch(!options.no_restart, &stop);
    });
    // Stop the Sentinels first, so that they do not start a failover.
    process::stop(&mut group.sentinels);
    process::stop(&mut group.servers);
    if result.is_ok() {
        super::print_stopped(&options.dir);
    }
    result
}

fn check_ports(first: u16) -> Result<(), String> {
    for (from, label) in [(first, "a server"), (first + OFFSET, "a Sentinel")] {
        for port in from..from + COUNT {
            TcpListener::bind((HOST, port)).map_err(|error| {
                format!(
                    "port {port} cannot be used by {label} ({error}); choose another --port. The \
                     Sentinels' ports are {OFFSET} higher"
                )
            })?;
        }
    }
    Ok(())
}

/// Writes a configuration file unless it exists; an existing one records the current primary.
fn write_once(path: &Path, text: &str) -> Result<(), String> {
    if path.exists() {
        return Ok(());
    }
    // A failover writes the password into it.
    let file = fs::File::options().write(true).create_new(true).mode(0o600).open(path);
    let written = file.and_then(|mut file| file.write_all(text.as_bytes()));
    written.map_err(|error| format!("cannot write {}: {error}", path.display()))
}

impl Group {
    /// Creates the directories and configuration files without starting anything.
    fn prepare(options: &Options, access: Access) -> Result<Self, String> {
        let wanted = if options.lossless { Management::Deployment } else { Management::AsBefore };
        let mut group = Group {
            servers: Vec::new(),
            sentinels: Vec::new(),
            access,
            roles: Roles::default(),
            is_deployment: data_dir::choose_management(&options.dir, wanted)?,
        };
        let tls = &group.access.tls;
        let first = options.port;
        let declaration = deployment::directives(NAME, first..first + COUNT);
        for port in first..first + COUNT {
            data_dir::move_witness(&options.dir, port + OFFSET, port)?;
            let more = [
                ("--appendonly", "yes"),
                // Start a full resync without waiting for more replicas.
                ("--repl-diskless-sync-delay", "0"),
                ("--enable-debug-command", "local"),
            ];
            let more = more.iter().flat_map(|(name, value)| [*name, *value]);
            let declaration = declaration.iter().filter(|_| group.is_deployment);
            let more = more.chain(declaration.map(String::as_str));
            let more = more.chain(options.directives.iter().map(String::as_str));
            let server = node("server", options, port, tls, data_dir::SERVER, more, SERVER_PAUSE)?;
            write_once(&server.dir.join(data_dir::SERVER), "")?;
            group.servers.push(server.with_password(PASSWORD_DIRECTIVES, &group.access.connector));
        }
        let text = format!(
            "sentinel monitor {NAME} {HOST} {first} {QUORUM}\n\
             sentinel down-after-milliseconds {NAME} {}\n\
             sentinel failover-timeout {NAME} {FAILOVER_TIMEOUT}\n",
            options.node_timeout
        );
        let auth_pass = format!("sentinel auth-pass {NAME}");
        for port in first + OFFSET..first + OFFSET + COUNT {
            let watcher = node("sentinel", options, port, tls, SENTINEL, [].into_iter(), PAUSE)?;
            write_once(&watcher.dir.join(SENTINEL), &text)?;
            group.sentinels.push(watcher.with_password(&[&auth_pass], &group.access.connector));
        }
        // A wrong primary would replace the newer data of the real one.
        let mut remembered = None;
        for path in group.sentinels.iter().map(|node| node.dir.join(SENTINEL)) {
            let text = fs::read(&path).map_err(|error| format!("{}: {error}", path.display()))?;
            remembered = remembered.max(saved_primary(&String::from_utf8_lossy(&text)));
        }
        let primary = remembered.map_or(first, |(_, port)| port);
        group.assign(primary);
        Ok(group)
    }

    /// Sets each server's role for its next start.
    fn assign(&mut self, primary: u16) {
        for node in &mut self.servers {
            let words = if node.port == primary {
                ["--replicaof", "no", "one"].map(String::from)
            } else {
                ["--replicaof".into(), HOST.into(), primary.to_string()]
            };
            node.extra_args = words.into();
        }
    }

    /// Starts the servers, then the Sentinels, and waits until they know each other.
    fn form(&mut self, stop: &AtomicBool) -> Result<(), String> {
        println!("Starting a primary and its replicas...");
        start(&mut self.servers)?;
        if self.is_deployment {
            deployment::wait_until_ready(&mut self.servers, &self.access, stop)?;
        }
        self.wait(stop, "the replicas have not synchronized", Group::is_linked)?;
        println!("Starting the Sentinels...");
        start(&mut self.sentinels)?;
        self.wait(stop, "the Sentinels do not agree", Group::is_monitored)
    }

    fn wait(
        &mut self,
        stop: &AtomicBool,
        missing: &str,
        done: impl Fn(&Group) -> bool,
    ) -> Result<(), String> {
        let stopped = || stop.load(Ordering::Relaxed);
        let mut dead = None;
        let there = wait_until(START, || {
            let started = self.servers.iter_mut().chain(&mut self.sentinels);
            dead = started.filter(|node| node.was_started()).find_map(Process::exit_reason);
            dead.is_some() || stopped() || done(self)
        });
        match dead {
            Some(why) => Err(why),
            None if stopped() => Err(String::from("stopped before startup completed")),
            None if there => Ok(()),
            None => Err(format!("{missing} after {} s; see the node.log of each", START.as_secs())),
        }
    }

    /// Whether every server has loaded its data and every replica has synchronized.
    fn is_linked(&self) -> bool {
        self.servers.iter().all(|node| {
            let connection = node.connect(&self.access.connector);
            connection.and_then(|mut link| link.query_text(&["INFO"])).is_ok_and(|info| {
                info_field(&info, "loading") == Some("0")
                    && info_field(&info, "master_link_status") != Some("down")
            })
        })
    }

    /// Every Sentinel knows all others and the same primary, which takes writes.
    fn is_monitored(&self) -> bool {
        let Some(primary) = self.primary() else { return false };
        let port = primary.to_string();
        let others = (COUNT - 1).to_string();
        let wanted = [
            ("port", &*port),
            ("flags", "master"),
            ("num-slaves", &*others),
            ("num-other-sentinels", &*others),
        ];
        let agree = self.sentinels.iter().all(|node| {
            let fields =
                self.sentinel_connector().query((HOST, node.port), &["SENTINEL", "MASTER", NAME]);
            fields.is_ok_and(|fields| {
                wanted.iter().all(|(name, value)| field(&fields, name).as_deref() == Some(value))
            })
        });
        // Use a key that does not exist, so that nothing changes.
        agree && self.query(primary, &["DEL", "holdfast:up"]).is_ok() && self.is_linked()
    }

    /// The port to which the Sentinels send clients.
    fn primary(&self) -> Option<u16> {
        let addresses = self.sentinels.iter().map(|node| (HOST.to_string(), node.port)).collect();
        let primary = Sentinels::new(addresses, self.sentinel_connector()).primary(NAME);
        primary.ok().map(|(_, port)| port)
    }

    fn sentinel_connector(&self) -> Connector {
        self.access.connector.with_credentials(None)
    }

    fn query(&self, port: u16, words: &[&str]) -> client::Result<Value> {
        self.access.connector.query((HOST, port), words)
    }

    fn show(&mut self, dashboard: &super::StartedDashboard) {
        self.roles.update(&self.servers, &self.access.connector);
        self.roles.print(&self.servers, &self.sentinels);
        let ports: Vec<u16> = self.sentinels.iter().map(|node| node.port).collect();
        let all: Vec<String> = ports.iter().map(|port| format!("{HOST}:{port}")).collect();
        println!("Clients ask the Sentinels for '{NAME}': {}", all.join(", "));
        println!();
        let cli = self.access.command("holdfast cli");
        println!("Find the primary:       {cli} -p {} {ASK} {NAME}", ports[0]);
        if let Some(port) = self.primary().filter(|_| self.access.tls.tls) {
            let cli = self.access.command_with_password("holdfast cli");
            println!("Connect to it:          {cli} -p {port}");
        }
        let check = self.access.command_with_password("holdfast check");
        println!("Check for lost writes:  {check} --sentinel {}", all.join(","));
        println!();
        lossless::show(self.servers[0].port, &self.access);
        super::print_dashboard(dashboard);
        self.access.print_password_hint();
        println!("Killed processes are restarted. Ctrl-C stops all.");
        println!();
    }

    /// Prints state changes and restarts processes that exit.
    fn watch(&mut self, restart: bool, stop: &AtomicBool) {
        let began = Instant::now();
        let log = |text: String| println!("[{:8.3}] {text}", began.elapsed().as_secs_f64());
        let mut named = self.primary();
        while !stop.load(Ordering::Relaxed) {
            for node in self.servers.iter_mut().chain(&mut self.sentinels) {
                if let Some(text) = node.supervise(restart) {
                    log(text);
                }
            }
            self.roles.update(&self.servers, &self.access.connector).into_iter().for_each(log);
            if let primary @ Some(port) = self.primary()
                && primary != named
            {
                named = primary;
                self.assign(port);
                log(format!("the Sentinels send clients to {HOST}:{port}"));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

/// The configuration epoch and the primary's port from a Sentinel's file.
fn saved_primary(text: &str) -> Option<(u64, u16)> {
    let value = |name: &str| {
        let begin = format!("sentinel {name} {NAME} ");
        text.lines().find_map(|line| line.strip_prefix(&begin))
    };
    let port = value("monitor")?.split(' ').nth(1)?.parse().ok()?;
    Some((value("config-epoch").and_then(|epoch| epoch.parse().ok()).unwrap_or(0), port))
}

/// Prepares a process in a directory named after its port. `file` is its configuration file.
fn node<'a>(
    what: &'static str,
    options: &Options,
    port: u16,
    tls: &TlsOptions,
    file: &str,
    more: impl Iterator<Item = &'a str>,
    pause: Duration,
) -> Result<Process, String> {
    let dir = options.dir.join(port.to_string());
    let dir = std::path::absolute(&dir).map_err(|error| format!("{}: {error}", dir.display()))?;
    let mut args = vec![what.to_string(), dir.join(file).display().to_string()];
    args.extend(crate::launcher::port_args(port, tls));
    let dir_text = dir.display().to_string();
    args.extend(["--bind", HOST, "--dir", &dir_text, "--logfile", "node.log"].map(String::from));
    args.extend(more.map(String::from));
    Process::new(what, port, dir, args, pause)
}

fn start(nodes: &mut [Process]) -> Result<(), String> {
    nodes
        .iter_mut()
        .try_for_each(Process::spawn)
        .map_err(|error| format!("cannot start a node: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_primary_is_read_from_the_saved_state_of_a_sentinel() {
        let text = "sentinel monitor mymaster 127.0.0.1 6380 2\n";
        assert_eq!(saved_primary(text), Some((0, 6380)));
        let text = format!("port 1\n{text}sentinel config-epoch mymaster 12\n");
        assert_eq!(saved_primary(&text), Some((12, 6380)));
        assert_eq!(saved_primary("sentinel monitor other 127.0.0.1 6380 2\n"), None);
    }
}
