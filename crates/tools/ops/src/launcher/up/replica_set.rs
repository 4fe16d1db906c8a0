//! `holdfast up --replica-set`: three servers with the `deployment-*` directives. They need no
//! command to form, so this module only starts and watches them.

use super::access::Access;
use super::deployment::{self, NAME};
use super::process::{self, Process};
use super::role::Roles;
use super::{FIRST_PAUSE, HOST, Options, PROXY_PORT_OFFSET, data_dir};
use std::net::TcpListener;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const COUNT: u16 = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

struct ReplicaSet {
    servers: Vec<Process>,
    access: Access,
    roles: Roles,
}

/// Runs until Ctrl-C.
pub(super) fn run(options: &Options) -> Result<(), String> {
    let highest = u16::MAX - PROXY_PORT_OFFSET - COUNT;
    if options.port == 0 || options.port > highest {
        return Err(format!("--port must be between 1 and {highest} with --replica-set"));
    }
    let ports = options.port..options.port + COUNT;
    let _lock = super::lock(&options.dir)?;
    data_dir::check_left_over(&options.dir)?;
    data_dir::check_replica_set(&options.dir, options.port)?;
    for port in ports.clone().flat_map(|port| [port, port + PROXY_PORT_OFFSET]) {
        TcpListener::bind((HOST, port)).map_err(|error| {
            format!("port {port} cannot be used ({error}); choose another --port")
        })?;
    }
    let (access, stop) = (Access::prepare(options)?, super::stop_at_signals()?);
    let servers = ports.clone().map(|port| server(options, port, &ports, &access));
    let servers = servers.collect::<Result<_, _>>()?;
    let mut set = ReplicaSet { servers, access, roles: Roles::default() };
    let result = set.start(&stop).map(|()| {
        let dashboard = super::start_dashboard(options, &set.servers, &set.access);
        set.show(&dashboard);
        set.watch(!options.no_restart, &stop);
    });
    process::stop(&mut set.servers);
    result.inspect(|()| super::print_stopped(&options.dir))
}

fn server(
    options: &Options,
    port: u16,
    all: &Range<u16>,
    access: &Access,
) -> Result<Process, String> {
    let dir = options.dir.join(port.to_string());
    // A proxy port would bypass TLS.
    let proxy_port = if access.tls.tls { 0 } else { port + PROXY_PORT_OFFSET };
    let mut args = vec![String::from("server")];
    args.extend(crate::launcher::port_args(port, &access.tls));
    for (name, value) in [
        ("--bind", HOST),
        ("--dir", &dir.display().to_string()),
        ("--logfile", "node.log"),
        ("--proxy-port", &proxy_port.to_string()),
        ("--enable-debug-command", "local"),
    ] {
        args.extend([name, value].map(String::from));
    }
    args.extend(deployment::directives(NAME, all.clone()));
    args.extend(options.directives.iter().cloned());
    let process = Process::new("server", port, dir, args, FIRST_PAUSE)?;
    Ok(process.with_password(&["requirepass"], &access.connector))
}

impl ReplicaSet {
    /// Starts the servers, and waits until the manager has nothing left to do.
    fn start(&mut self, stop: &AtomicBool) -> Result<(), String> {
        println!("Starting three servers...");
        let started = self.servers.iter_mut().try_for_each(Process::spawn);
        started.map_err(|error| format!("cannot start a server: {error}"))?;
        deployment::wait_until_ready(&mut self.servers, &self.access, stop)
    }

    fn show(&mut self, dashboard: &super::StartedDashboard) {
        self.roles.update(&self.servers, &self.access.connector);
        self.roles.print(&self.servers, &[]);
        let addresses = |offset: u16| {
            let all = self.servers.iter().map(|server| format!("{HOST}:{}", server.port + offset));
            all.collect::<Vec<_>>().join(",")
        };
        if self.access.tls.tls {
            let cli = self.access.command_with_password("holdfast cli");
            println!("Connect with:           {cli} -p PORT, with the primary's port");
        } else {
            let port = self.servers[0].port + PROXY_PORT_OFFSET;
            println!("Each proxy port leads to the primary: {}", addresses(PROXY_PORT_OFFSET));
            println!("Connect with:           redis-cli -p {port}");
        }
        println!("Sentinel clients ask for '{NAME}' at {}", addresses(0));
        let check = self.access.command_with_password("holdfast check");
        println!("Check for lost writes:  {check} --sentinel {}\n", addresses(0));
        super::print_dashboard(dashboard);
        self.access.print_password_hint();
        println!(
            "No acknowledged write is lost if you kill any or all servers. Ctrl-C stops all.\n"
        );
    }

    /// Prints changes of role, and restarts servers that exit.
    fn watch(&mut self, restart: bool, stop: &AtomicBool) {
        let began = Instant::now();
        let log = |text: String| println!("[{:8.3}] {text}", began.elapsed().as_secs_f64());
        while !stop.load(Ordering::Relaxed) {
            self.servers.iter_mut().filter_map(|server| server.supervise(restart)).for_each(log);
            self.roles.update(&self.servers, &self.access.connector).into_iter().for_each(log);
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}
