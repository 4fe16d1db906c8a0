//! `holdfast up`: runs and supervises a local cluster in the foreground. It manages itself, unless
//! it has `--manual` or was created that way. The other topologies are
//! in `replica_set` and `sentinel_group`.

mod access;
mod data_dir;
mod deployment;
mod lossless;
mod process;
mod replica_set;
mod role;
mod sentinel_group;

use crate::dashboard::Dashboard;
use access::Access;
use client::reply::info_field;
use client::{ConnectionOptions, Credentials, cluster_nodes, wait_until};
use data_dir::Management;
use deployment::NAME;
use planner::Node;
use planner::create::Plan;
use process::Process;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use transfer::discard::Proof;

/// A larger node count is treated as a usage error.
const MAX_NODES: u16 = 100;
/// Offset from a node's client port to its proxy port.
const PROXY_PORT_OFFSET: u16 = 500;
const HOST: &str = "127.0.0.1";
const TIMEOUT: Duration = Duration::from_millis(500);
/// How long the cluster may take until all slots are served.
const START: Duration = Duration::from_secs(60);
/// How long to retry a bus port that has a listener, and one that does not: a closed connection
/// holds its port in TIME_WAIT for a minute.
const BUS_BIND_TIMEOUT: Duration = Duration::from_millis(1500);
const TIME_WAIT_TIMEOUT: Duration = Duration::from_secs(65);
/// The first and the longest retry delay; the delay doubles each time.
const BUS_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_BUS_PAUSE: Duration = Duration::from_secs(5);
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const PASSWORD_DIRECTIVES: &[&str] = &["requirepass", "masterauth"];

/// Options of `holdfast up`.
#[derive(clap::Args, Debug)]
pub struct Options {
    /// Run one primary, two replicas and three Sentinels instead of a cluster
    #[arg(long)]
    sentinel: bool,
    /// Run three servers that elect their primary, instead of a cluster. It is always lossless
    #[arg(long, conflicts_with_all = ["sentinel", "primaries", "replicas", "node_timeout"])]
    replica_set: bool,
    /// Run a manual cluster, which replicates asynchronously and is changed with 'holdfast cluster'
    #[arg(long, conflicts_with_all = ["sentinel", "replica_set", "lossless"])]
    manual: bool,
    /// Turn the servers of --sentinel, or an existing manual cluster, into a deployment, which
    /// loses no acknowledged write in a failover
    #[arg(long)]
    lossless: bool,
    /// Number of primaries
    #[arg(long, default_value_t = 3, conflicts_with = "sentinel")]
    primaries: u16,
    /// Number of replicas per primary
    #[arg(long, default_value_t = 1, conflicts_with = "sentinel")]
    replicas: u16,
    /// Port of the first node (6379 with --sentinel or --replica-set); the others use the next
    /// ports. Proxy ports are 500 higher, cluster bus ports 10000, and Sentinel ports 20000
    #[arg(default_value_if("replica_set", "true", "6379"))]
    #[arg(long, default_value_t = 30001, default_value_if("sentinel", "true", "6379"))]
    port: u16,
    /// Data directory for all nodes (holdfast-data/sentinel with --sentinel, and
    /// holdfast-data/replica-set with --replica-set)
    #[arg(default_value_if("replica_set", "true", "holdfast-data/replica-set"))]
    #[arg(long, default_value = "holdfast-data")]
    #[arg(default_value_if("sentinel", "true", "holdfast-data/sentinel"))]
    dir: PathBuf,
    /// Milliseconds without a reply before a node is considered down. With --sentinel the default
    /// is 3000, and only the first start in a directory applies it
    #[arg(long, default_value_t = 2000, default_value_if("sentinel", "true", "3000"))]
    node_timeout: u64,
    /// Do not restart nodes that exit
    #[arg(long)]
    no_restart: bool,
    /// Port of the read-only dashboard, instead of a free port
    #[arg(long, value_name = "PORT", default_value_t = 0, hide_default_value = true)]
    dashboard_port: u16,
    /// Directives for every server: --directive value ... With --requirepass, -a or --askpass, the
    /// servers require that password; REDISCLI_AUTH does not set it. With --tls they use only TLS,
    /// and a CA, a certificate and a password are generated in --dir unless options give them
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    directives: Vec<String>,
    #[command(flatten)]
    connection: ConnectionOptions,
}

/// Whether `word` is an option of `up`, and not also a server directive.
fn is_only_an_option(word: &str) -> bool {
    let also_directives = ["--lossless", "--user", "--tls-ciphers", "--tls-ciphersuites"];
    let command = <Options as clap::Args>::augment_args(clap::Command::new("up"));
    let mut names = command.get_arguments().filter_map(clap::Arg::get_long);
    let is_own = names.any(|name| word.strip_prefix("--") == Some(name));
    (is_own || ConnectionOptions::is_option(word)) && !also_directives.contains(&word)
}

/// Runs until Ctrl-C.
pub fn run(options: &Options) -> Result<(), String> {
    let values = |pair: &&[String]| !["--requirepass", "--masterauth"].contains(&pair[0].as_str());
    let mut later = options.directives.windows(2).filter(values).map(|pair| &pair[1]);
    if let Some(option) = later.find(|word| is_only_an_option(word)) {
        return Err(format!("put {option} before the server directives"));
    }
    if options.lossless && options.directives.first().is_some_and(|word| !word.starts_with('-')) {
        return Err(String::from("--lossless takes no value"));
    }
    if options.sentinel {
        return sentinel_group::run(options);
    } else if options.replica_set {
        return replica_set::run(options);
    }
    let nodes = u32::from(options.primaries) * (u32::from(options.replicas) + 1);
    if options.primaries < 3 {
        return Err(String::from(
            "this cluster needs at least 3 primaries. For one primary, use --replica-set",
        ));
    }
    let count = u16::try_from(nodes).ok().filter(|count| *count <= MAX_NODES);
    let Some(count) = count else {
        return Err(format!("{nodes} nodes are too many for one host; at most {MAX_NODES}"));
    };
    let highest = 65_535 - 10_000 - count + 1;
    if options.port == 0 || options.port > highest {
        return Err(format!("--port must be between 1 and {highest} for {count} nodes"));
    }
    let _lock = lock(&options.dir)?;
    data_dir::check_left_over(&options.dir)?;
    data_dir::check_shape(&options.dir, options.port, options.primaries, count)?;
    check_ports(options.port, count)?;
    let stop = stop_at_signals()?;
    let mut cluster = Cluster::start(options, count)?;
    let result = cluster.form(options, &stop).map(|()| {
        let dashboard = start_dashboard(options, &cluster.nodes, &cluster.access);
        cluster.show(&dashboard);
        cluster.watch(options, &stop);
    });
    process::stop(&mut cluster.nodes);
    if result.is_ok() {
        print_stopped(&options.dir);
    }
    if let Some(proof) = cluster.unfinished.take() {
        cluster.undo(&proof);
    }
    result
}

/// The credentials of the new deployment. REDISCLI_AUTH alone gives it no password.
fn credentials(options: &Options) -> Result<Option<Credentials>, String> {
    let credentials = crate::launcher::credentials(&options.connection, &options.directives)?;
    let directive = crate::launcher::requirepass(&options.directives);
    match (credentials, directive) {
        (Some(Credentials { user: Some(user), .. }), _) if user != b"default" => {
            Err(String::from("the servers that 'up' starts have only the default user"))
        }
        (Some(given), Some(required)) if given.password != required.as_bytes() => {
            Err(String::from("the password differs from that of --requirepass; give only one"))
        }
        (_, None) if !options.connection.has_password() => Ok(None),
        (credentials, _) => Ok(credentials.filter(|given| !given.password.is_empty())),
    }
}

/// Returns a flag that is set on SIGHUP, SIGINT or SIGTERM.
fn stop_at_signals() -> Result<Arc<AtomicBool>, String> {
    let stop = Arc::new(AtomicBool::new(false));
    // The nodes would outlive a closed terminal, so stop them on SIGHUP too.
    for signal in [SIGHUP, SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, Arc::clone(&stop))
            .map_err(|error| error.to_string())?;
    }
    Ok(stop)
}

/// The deployment runs without a dashboard that cannot start.
type StartedDashboard = Result<Dashboard, crate::dashboard::Error>;

fn start_dashboard(options: &Options, nodes: &[Process], access: &Access) -> StartedDashboard {
    let seeds = nodes.iter().map(|node| (HOST.into(), node.port)).collect();
    Dashboard::local(seeds, &access.connector, options.dashboard_port)
}

fn print_dashboard(dashboard: &StartedDashboard) {
    match dashboard {
        Ok(dashboard) => println!("Dashboard: {}", dashboard.url()),
        Err(error) => println!("No dashboard: {error}"),
    }
}

fn print_stopped(dir: &Path) {
    let dir = dir.display();
    // Standard output may be closed.
    let _ = writeln!(io::stdout(), "All nodes have stopped. Run `up` again to resume from {dir}.");
}

/// Locks the data directory so that two clusters never share it.
fn lock(dir: &Path) -> Result<File, String> {
    fs::create_dir_all(dir).map_err(|error| format!("cannot create {}: {error}", dir.display()))?;
    let path = dir.join("up.lock");
    let file = File::create(&path).map_err(|error| format!("{}: {error}", path.display()))?;
    let in_use = "is in use by another 'holdfast up'; stop it, or choose another --dir";
    file.try_lock().map_err(|_| format!("{} {in_use}", dir.display()))?;
    Ok(file)
}

/// Checks that the ports are free. Bus ports are retried, because the default ones are in the
/// ephemeral range and an outgoing connection may hold one briefly. The nodes also retry.
fn check_ports(first: u16, count: u16) -> Result<(), String> {
    for port in (first..first + count).flat_map(|port| [port, port + 10_000]) {
        let (began, mut pause) = (Instant::now(), BUS_PAUSE);
        while let Err(error) = TcpListener::bind((HOST, port)) {
            let timeout = if port < first + 10_000 {
                Duration::ZERO
            } else if TcpStream::connect((HOST, port)).is_ok() {
                BUS_BIND_TIMEOUT
            } else {
                // No listener: the port is held by a closed connection.
                TIME_WAIT_TIMEOUT
            };
            if began.elapsed() >= timeout {
                return Err(format!("port {port} cannot be used ({error}); choose another --port"));
            }
            println!("bus port {port} is in use; retrying in {} ms", pause.as_millis());
            std::thread::sleep(pause);
            pause = (pause * 2).min(LONGEST_BUS_PAUSE);
        }
    }
    Ok(())
}

/// The nodes' processes.
struct Cluster {
    nodes: Vec<Process>,
    /// The first proxy port, for clients without cluster support.
    proxy: Option<u16>,
    access: Access,
    /// The nodes have the `deployment-*` directives.
    is_self_managing: bool,
    /// While a cluster is being created from empty nodes, its partial state can be discarded.
    unfinished: Option<Proof>,
}

impl Cluster {
    fn start(options: &Options, count: u16) -> Result<Self, String> {
        let ports = options.port + PROXY_PORT_OFFSET..options.port + PROXY_PORT_OFFSET + count;
        let access = Access::prepare(options)?;
        // Proxy ports are optional: skip them if any is in use, or if they would bypass TLS.
        let taken = ports.clone().find(|port| TcpListener::bind((HOST, *port)).is_err());
        if let Some(port) = taken.filter(|_| !access.tls.tls) {
            println!(
                "No proxy ports, because port {port} is in use. To get them, free that port or \
                 choose another --port, and start again."
            );
        }
        let proxies = !access.tls.tls && taken.is_none();
        let proxy = proxies.then_some(ports.start);
        let wanted = match options {
            Options { manual: true, .. } => Management::Manual,
            // A deployment has at least one replica for each shard.
            Options { replicas: 0, .. } => Management::AsBefore,
            Options { lossless: true, .. } => Management::Deployment,
            _ => Management::IfNew,
        };
        let is_self_managing = data_dir::choose_management(&options.dir, wanted)?;
        if options.lossless && !is_self_managing {
            return Err(String::from("--lossless needs --replicas 1 or more"));
        }
        let mut cluster =
            Cluster { nodes: Vec::new(), proxy, access, is_self_managing, unfinished: None };
        for port in options.port..options.port + count {
            let dir = options.dir.join(port.to_string());
            let mut args: Vec<String> = vec!["server".into()];
            args.extend(crate::launcher::port_args(port, &cluster.access.tls));
            for (name, value) in [
                ("--bind", HOST.to_string()),
                ("--dir", dir.display().to_string()),
                ("--logfile", "node.log".to_string()),
                ("--cluster-enabled", "yes".to_string()),
                ("--appendonly", "yes".to_string()),
                // Start a full resync without waiting for more replicas.
                ("--repl-diskless-sync-delay", "0".to_string()),
                ("--enable-debug-command", "local".to_string()),
                ("--cluster-config-file", "nodes.conf".to_string()),
                ("--cluster-node-timeout", options.node_timeout.to_string()),
            ] {
                args.extend([name.to_string(), value]);
            }
            if proxies {
                let proxy_port = port + PROXY_PORT_OFFSET;
                args.extend(["--cluster-proxy-port".into(), proxy_port.to_string()]);
            }
            if is_self_managing {
                args.extend(deployment::directives(NAME, options.port..options.port + count));
                let shape = [("shards", options.primaries), ("replicas", options.replicas.max(1))];
                for (name, value) in shape {
                    args.extend([format!("--deployment-{name}"), value.to_string()]);
                }
            }
            args.extend(options.directives.iter().cloned());
            let mut process = Process::new("node", port, dir, args, FIRST_PAUSE)?
                .with_password(PASSWORD_DIRECTIVES, &cluster.access.connector);
            if let Err(error) = process.spawn() {
                process::stop(&mut cluster.nodes);
                return Err(format!("cannot start a node: {error}"));
            }
            cluster.nodes.push(process);
        }
        Ok(cluster)
    }

    /// Waits for the nodes, creates the cluster if they are new, and waits until all slots are
    /// served.
    fn form(&mut self, options: &Options, stop: &AtomicBool) -> Result<(), String> {
        if self.is_self_managing {
            // Lossless shards of release 0.4.0 that have no replica serve, but cannot be adopted.
            if options.replicas > 0 {
                deployment::wait_until_ready(&mut self.nodes, &self.access, stop)?;
            }
            return self.wait_until_serving(options, stop);
        }
        let stopped = || stop.load(Ordering::Relaxed);
        let mut dead = None;
        wait_until(START, || {
            dead = self.nodes.iter_mut().find_map(Process::exit_reason);
            dead.is_some() || stopped() || self.answering() == self.nodes.len()
        });
        if let Some(why) = dead {
            return Err(why);
        }
        let addresses: Vec<_> =
            self.nodes.iter().map(|node| (HOST.to_string(), node.port)).collect();
        let is_alone = |node: &Process| self.view_of(node).is_some_and(|nodes| nodes.len() == 1);
        let fresh = self.nodes.iter().all(is_alone);
        if stopped() {
            return Err(String::from("stopped before the cluster was created"));
        }
        if fresh {
            let plan = Plan::new(&addresses, usize::from(options.replicas))?;
            let connector = &self.access.connector;
            let mut nodes =
                crate::cluster::check_empty(&plan, connector).map_err(|error| error.to_string())?;
            let show = |step: &str| println!("{}...", step.trim_start_matches(">>> "));
            let formed = nodes.form(&plan, show);
            self.unfinished = Some(nodes.into_proof());
            formed.map_err(|error| error.to_string())?;
        }
        self.wait_until_serving(options, stop)?;
        self.unfinished = None;
        Ok(())
    }

    fn wait_until_serving(&self, options: &Options, stop: &AtomicBool) -> Result<(), String> {
        let stopped = || stop.load(Ordering::Relaxed);
        let primaries = usize::from(options.primaries);
        let is_ready = wait_until(START, || stopped() || self.is_serving(primaries));
        if stopped() {
            return Err(String::from("stopped before the cluster served all slots"));
        }
        if !is_ready {
            return Err(format!(
                "the cluster does not serve all slots after {} s; see node.log in {}",
                START.as_secs(),
                options.dir.display()
            ));
        }
        Ok(())
    }

    /// Discards the configuration of a partly created cluster so that the next start creates it
    /// again. Data files are never removed.
    fn undo(&self, _proof: &Proof) {
        for node in &self.nodes {
            // The file may not exist.
            let _ = fs::remove_file(node.dir.join("nodes.conf"));
        }
    }

    fn answering(&self) -> usize {
        self.nodes.iter().filter_map(|node| self.view_of(node)).count()
    }

    /// Whether every primary accepts a write. One without a lease replies CLUSTERDOWN.
    fn takes_writes(&self) -> bool {
        let view = self.view().unwrap_or_default();
        view.iter().filter(|node| !node.slots.is_empty()).all(|node| {
            let owned = |key: &String| node.slots.contains(wire::slot::slot(key.as_bytes()));
            // Use a key that does not exist, so that nothing changes.
            let key = (0..1_000_000).map(|n| format!("holdfast:up:{n}")).find(owned);
            key.is_some_and(|key| {
                self.access.connector.query((HOST, node.port), &["DEL", &key]).is_ok()
            })
        })
    }

    /// Whether every node reports all slots served and every replica is connected to its primary.
    fn is_serving(&self, primaries: usize) -> bool {
        self.nodes.iter().all(|node| {
            let [state, size] = ["cluster_state", "cluster_size"]
                .map(|name| self.field(node, &["CLUSTER", "INFO"], name).unwrap_or_default());
            let link = self.field(node, &["INFO", "replication"], "master_link_status");
            state == "ok" && size == primaries.to_string() && link.as_deref() != Some("down")
        }) && self.takes_writes()
    }

    /// The view of the longest-running node that answers. That of a node which has just restarted
    /// is out of date.
    fn view(&self) -> Option<Vec<Node>> {
        let mut nodes: Vec<&Process> = self.nodes.iter().collect();
        nodes.sort_by_key(|node| node.started);
        nodes.into_iter().find_map(|node| self.view_of(node))
    }

    fn view_of(&self, node: &Process) -> Option<Vec<Node>> {
        cluster_nodes(&mut node.connect(&self.access.connector).ok()?).ok()
    }

    /// A field of a node's reply to INFO or CLUSTER INFO.
    fn field(&self, node: &Process, command: &[&str], name: &str) -> Option<String> {
        let info = node.connect(&self.access.connector).ok()?.query_text(command).ok()?;
        info_field(&info, name).map(String::from)
    }

    fn show(&self, dashboard: &StartedDashboard) {
        let Some(mut view) = self.view() else { return };
        view.sort_by_key(|node| node.port);
        let ports: BTreeMap<String, u16> =
            view.iter().map(|node| (node.id.clone(), node.port)).collect();
        println!();
        println!(
            "{:<17} {:<8} {:>6}  {:<12} {:<11} pid",
            "address", "role", "slots", "range", "replica of"
        );
        for node in &view {
            let of = node.primary.as_ref().and_then(|id| ports.get(id));
            let process = self.nodes.iter().find(|process| process.port == node.port);
            let count = node.slots.len();
            println!(
                "{:<17} {:<8} {:>6}  {:<12} {:<11} {}",
                node.to_string(),
                if of.is_some() { "replica" } else { "primary" },
                if count > 0 { count.to_string() } else { String::from("-") },
                if count > 0 { node.slots.plain() } else { String::from("-") },
                of.map_or(String::from("-"), u16::to_string),
                process.map_or(String::from("-"), Process::pid),
            );
        }
        println!();
        println!(
            "All 16384 slots are served. Connect with: {} -c -p {}",
            // A redis-cli may have been built without TLS.
            self.access.command_with_password(if self.access.tls.tls {
                "holdfast cli"
            } else {
                "redis-cli"
            }),
            self.nodes[0].port
        );
        if let Some(port) = self.proxy {
            println!("Clients without cluster support can use port {port}: redis-cli -p {port}");
        }
        let aof = self.field(&self.nodes[0], &["INFO", "persistence"], "aof_enabled");
        if aof.as_deref() == Some("1") {
            println!(
                "Acknowledged writes are in the append-only files: you can kill any or all nodes."
            );
        }
        lossless::show(self.nodes[0].port, &self.access);
        print_dashboard(dashboard);
        self.access.print_password_hint();
        println!("Ctrl-C stops all nodes.");
        println!();
    }

    /// Prints state changes and restarts nodes that exit.
    fn watch(&mut self, options: &Options, stop: &AtomicBool) {
        let began = Instant::now();
        let mut last: BTreeMap<u16, String> = BTreeMap::new();
        let log = |text: String| println!("[{:8.3}] {text}", began.elapsed().as_secs_f64());
        while !stop.load(Ordering::Relaxed) {
            for node in &mut self.nodes {
                if let Some(text) = node.supervise(!options.no_restart) {
                    log(text);
                }
            }
            if let Some(view) = self.view() {
                for (port, state) in states(&view) {
                    let before = last.insert(port, state.clone());
                    if before.is_some_and(|before| before != state) {
                        log(format!("{HOST}:{port} is {state}"));
                    }
                }
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

/// Each node's state in a word or two.
fn states(view: &[Node]) -> Vec<(u16, String)> {
    let port = |id: &String| view.iter().find(|node| node.id == *id).map(|node| node.port);
    view.iter()
        .map(|node| {
            let role = match &node.primary {
                Some(id) => format!("a replica of {}", port(id).unwrap_or(0)),
                None if node.slots.is_empty() => String::from("a primary without slots"),
                None => format!("a primary of {} slots", node.slots.len()),
            };
            let state = if node.failing() { format!("unreachable ({role})") } else { role };
            (node.port, state)
        })
        .collect()
}
