//! `holdfast server`: parses redis-server's arguments, sets up the process and runs the node.

mod acl_file;
mod cluster_bus;
mod data_files;
mod declaration;
mod lease_keeper;
mod sentinel;
mod set_aside_files;
mod settings;
mod shared_settings;
pub(crate) mod supervisor;
mod syslog;
mod test_switches;
mod tls;
mod working_directory;

pub(crate) use settings::read_text;

use crate::metrics_port;
use crate::process::{self, PidFile, path_of};
use crate::proxy::starter::Starter;
use crate::proxy::{embedded, forwarding};
use config::{Config, CpuLists};
use data_files::DataFiles;
use driver::affinity::{self, Group};
use driver::{Driver, LogSink, LogStyle, Mailboxes, Options, RedisLog, SPARE_FILES, TlsContext};
use machine::Level;
use node::{FreshStart, Node, Setup};
use std::os::unix::ffi::OsStringExt;
use std::path::Path;
use std::process::ExitCode;

const USAGE: &str = "\
Usage: holdfast server [redis.conf] [--directive value ...]
       holdfast server --port 7777 --save 60 1000
       holdfast server - (read the configuration from standard input)
       holdfast sentinel sentinel.conf [--directive value ...]
       holdfast server --check-config [redis.conf] [--directive value ...] (start nothing)
       holdfast server --list-directives (print the configuration reference)
       holdfast server -h or --help
       holdfast server -v or --version
";

const SENTINEL_USAGE: &str = "\
Usage: holdfast sentinel sentinel.conf [--directive value ...]

Monitors primaries and fails them over. It saves its state in the configuration file, or in
'dir' if that file is read-only. A minimal one:

    port 26379
    sentinel monitor mymaster 127.0.0.1 6379 2
";

/// Runs a server until shutdown.
pub(crate) fn main(args: &[Vec<u8>]) -> ExitCode {
    let first = args.first().map(|arg| String::from_utf8_lossy(arg));
    let first = first.as_deref().unwrap_or_default();
    if first == "--list-directives" {
        print!("{}", config::reference_page());
        return ExitCode::SUCCESS;
    }
    if matches!(first, "-v" | "--version") {
        println!("Redis server v={} (Holdfast {})", wire::REDIS_VERSION, wire::VERSION);
        return ExitCode::SUCCESS;
    }
    if matches!(first, "-h" | "--help") {
        let is_sentinel = args.iter().any(|arg| arg == b"--sentinel");
        print!("{}", if is_sentinel { SENTINEL_USAGE } else { USAGE });
        return ExitCode::SUCCESS;
    }
    if let flag @ ("--test-memory" | "--check-system") = first {
        eprintln!("redis-server {flag} is not implemented");
        return ExitCode::FAILURE;
    }
    let result = if first == "--check-config" { check_config(&args[1..]) } else { begin(args) };
    match result {
        Ok(status) => ExitCode::from(status as u8),
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Checks the directives, but not the files, ports and servers that they name.
fn check_config(args: &[Vec<u8>]) -> Result<i32, Box<dyn std::error::Error>> {
    if args.iter().any(settings::is_sentinel_flag) {
        return Err("holdfast: --check-config cannot check the configuration of a Sentinel".into());
    }
    check(&settings::read(args)?.config).map_err(|why| format!("holdfast: {why}"))?;
    println!("The configuration is valid.");
    Ok(0)
}

/// Reads the configuration, daemonizes or sets the process title, and runs the server.
fn begin(args: &[Vec<u8>]) -> Result<i32, Box<dyn std::error::Error>> {
    let handed_over = process::inherited_args();
    let settings = settings::read(handed_over.as_deref().unwrap_or(args))?;
    let config = settings.config;
    if handed_over.is_some() {
        process::finish_reexec(&config);
    } else if config.process.daemonize {
        if settings.from_stdin {
            return Err("daemonize cannot be set by standard input".into());
        }
        process::detach(args, &config)?;
        return Ok(0);
    } else if !settings.from_stdin && (is_called_as_redis() || config::has_secret_argument(args)) {
        process::retitle(args, &config);
    }
    let result = if config.process.system.sentinel {
        sentinel::run(config, &settings.sentinel)
    } else {
        run(config)
    };
    result.map_err(|error| format!("holdfast: {error}").into())
}

/// Whether the binary was invoked by a Redis name, which scripts then look for in `ps`.
fn is_called_as_redis() -> bool {
    let program = std::env::args_os().next().unwrap_or_default();
    let name = Path::new(&program).file_name().unwrap_or_default();
    name == "redis-server" || name == "redis-sentinel"
}

/// Creates log sinks for the log file or standard output, plus syslog if enabled.
#[derive(Clone)]
pub(crate) struct Logs {
    process: config::Process,
    style: LogStyle,
}

impl Logs {
    /// `role` is the letter in each log line, such as `M`.
    pub(crate) fn new(config: &Config, role: char) -> Self {
        let style = LogStyle::new(role, config.process.log_format);
        Logs { process: config.process.clone(), style }
    }

    fn file(&self) -> Option<&Path> {
        let name = &self.process.logfile;
        (!name.is_empty()).then(|| path_of(name))
    }

    /// The minimum level to log (`loglevel`).
    pub(crate) fn min_level(&self) -> Level {
        match self.process.loglevel.as_str() {
            "debug" => Level::Debug,
            "verbose" => Level::Verbose,
            "notice" => Level::Notice,
            _ => Level::Warning,
        }
    }

    /// Returns a sink for lines at level `least` or above.
    pub(crate) fn sink(&self, least: Level) -> std::io::Result<LogSink> {
        let own = match self.file() {
            None => RedisLog::stdout(self.style.clone(), least),
            Some(path) => RedisLog::file(path, self.style.clone(), least).map_err(|error| {
                let (path, kind) = (path.display(), error.kind());
                let advice =
                    "'logfile' must be in an existing directory that this user can write to";
                std::io::Error::new(
                    kind,
                    format!("can't open the log file '{path}': {error}; {advice}"),
                )
            })?,
        };
        let face = &self.process.system;
        Ok(if face.syslog {
            syslog::tee(own.into_sink(), least, &face.syslog_ident, &face.syslog_facility)
        } else {
            own.into_sink()
        })
    }
}

/// Raises the open-file limit to fit `maxclients`, or lowers `maxclients` to fit the limit;
/// otherwise clients could use up the descriptors needed to save. Returns the descriptor budget.
pub(crate) fn adjust_open_files_limit(
    config: &mut Config,
    log: &mut LogSink,
) -> Result<u64, String> {
    let clients = config.admission.max_clients;
    config.clients.possible = driver::max_open_files().saturating_sub(SPARE_FILES);
    let spare = SPARE_FILES + machine::io_thread_files(config.clients.io_threads);
    let least = u64::from(clients) + spare;
    // Listeners, files and a cluster's links take some more.
    let wanted = least + 96 + config.reserved_files();
    let limit = driver::raise_open_files(wanted).map_err(|error| error.to_string())?;
    let possible = config.max_clients_within(limit.saturating_sub(spare));
    if possible >= u64::from(clients) {
        return Ok(limit.min(wanted));
    }
    if limit <= spare {
        let why = format!(
            "Your current 'ulimit -n' of {limit} is not enough for the server to start. Please \
             increase your open file limit to at least {least}. Exiting."
        );
        log(Level::Warning, &why);
        return Err(why);
    }
    config.admission.max_clients = possible as u32;
    let least = least + config.reserved_files();
    let lines = [
        format!(
            "You requested maxclients of {clients} requiring at least {least} max file descriptors."
        ),
        format!(
            "Server can't set maximum open files to {least} because of OS error: Operation not \
             permitted."
        ),
        format!(
            "Current maximum open files is {limit}. maxclients has been reduced to {} to \
             compensate for low ulimit. If you need higher maxclients increase 'ulimit -n'.",
            config.admission.max_clients
        ),
    ];
    for line in &lines {
        log(Level::Warning, line);
    }
    Ok(limit)
}

/// Changes the working directory to `dir`.
pub(crate) fn enter_dir(config: &Config) -> Result<(), String> {
    let dir = path_of(&config.process.dir);
    std::env::set_current_dir(dir)
        .map_err(|error| format!("can't change to directory '{}': {error}", dir.display()))
}

/// Checks the directives that depend on each other.
fn check(config: &Config) -> Result<(), &'static str> {
    config::cluster::check_ports(config).and(config.check_deployment())
}

fn run(mut config: Config) -> Result<i32, Box<dyn std::error::Error>> {
    working_directory::check(&config)?;
    enter_data_dir(&mut config)?;
    let is_resumed = declaration::resume(&mut config)?;
    config.set_capacity(driver::memory_capacity());
    let logs = Logs::new(&config, 'M');
    let log = || logs.sink(logs.min_level());
    driver::crash::log_at(logs.file())?;
    driver::crash::report(config.process.crash_log)?;
    let warn = |why: &String| {
        if let Ok(mut log) = log() {
            log(Level::Warning, why);
        }
    };
    if is_resumed {
        warn(&declaration::resumption_warning(&config));
    }
    acl_file::load(&mut config).inspect_err(warn)?;
    check(&config).map_err(String::from).inspect_err(warn)?;
    declaration::check_mode(&config).map_err(|conflict| conflict.to_string()).inspect_err(warn)?;
    let (tls, certificates) = tls::load(&config).inspect_err(warn)?;
    let mut data = DataFiles::hold(&mut config, &mut log()?).inspect_err(warn)?;
    if let Some(status) = set_damaged_state_aside(&config, &tls, log()?)? {
        return Ok(status);
    }
    let settings = shared_settings::load(&mut config, &mut log()?);
    declaration::check(&config).map_err(|conflict| conflict.to_string()).inspect_err(warn)?;
    let startup_file = declaration::startup_file(&config);
    let _pid_file = PidFile::write(&config).inspect_err(warn);
    let files = adjust_open_files_limit(&mut config, &mut log()?)?;
    let has_proxy = embedded::is_configured(&config);
    let reserve = || embedded::reserve_files(&mut config, &mut log()?);
    let proxy_files = has_proxy.then(reserve).transpose()?;
    // Otherwise the kernel grows the descriptor table later, which stalls clients.
    let _ = driver::preallocate_fd_table(files + proxy_files.unwrap_or(0));
    let (secret, seed) = (random_bytes()?, u64::from_le_bytes(random_bytes()?));
    let run_id = base16ct::lower::encode_string(&random_bytes::<20>()?);
    let post = Mailboxes::new();
    let control = config.cluster.enabled.then(|| cluster_bus::setup(&config, seed));
    prepare_threads(&config, &mut log()?);
    set_aside_files::watch(&config, post.clone())?;
    if let Some(setup) = &control {
        cluster_bus::await_port(setup, &config, &mut log()?)?;
    }
    if config.main_port() == 0 && config.process.unixsocket.is_empty() {
        log()?(Level::Warning, "Configured to not listen anywhere, exiting.");
        return Ok(1);
    }
    let starter = Starter::new(&post, &tls, &logs);
    let proxy = proxy_files.map(|files| starter.start(&config, files));
    let proxy = proxy.transpose().inspect_err(warn)?;
    let node = Node::new(Setup { config, secret, run_id, control: cluster_bus::CONTROL, proxy })
        .with_settings(settings)
        .with_certificates(certificates)
        .with_startup_file(startup_file)
        .with_hostname(&rustix::system::uname().nodename().to_string_lossy())
        .with_proxy_starter(starter.on_demand())
        .with_lease_keeper(lease_keeper::prepare(&post, tls.clone(), log()?));
    let supervisor = supervisor::Supervisor::new(&logs.process.system.supervised).loading();
    let options = Options {
        ready: Box::new(move || supervisor.ready()),
        ..driver_options(&logs, &post, &tls)?
    };
    let mut driver = Driver::new(node, options)?;
    let bus_log = log()?;
    control.map(|setup| cluster_bus::start(setup, post.clone(), tls, bus_log)).transpose()?;
    let status = driver.run()?;
    supervisor.stopping();
    data.mark_exiting();
    if let Some(proxy) = starter.proxy() {
        forwarding::close_clients(proxy, &post);
    }
    driver::shutdown_sockets();
    Ok(status)
}

/// Runs a [`FreshStart`] if the files need one. Returns the exit status if the process has to end.
fn set_damaged_state_aside(
    config: &Config,
    tls: &TlsContext,
    log: LogSink,
) -> std::io::Result<Option<i32>> {
    let Some(machine) = FreshStart::if_needed(config, |path| std::fs::read(path).ok()) else {
        return Ok(None);
    };
    let tls = tls.clone();
    let options =
        Options { log, tls, signals: true, measures_process: false, ..Options::default() };
    let status = Driver::new(machine, options)?.run()?;
    Ok((status != FreshStart::DONE).then_some(status))
}

/// The options of the node's driver that do not depend on the node.
fn driver_options(logs: &Logs, post: &Mailboxes, tls: &TlsContext) -> std::io::Result<Options> {
    Ok(Options {
        // The node filters by level itself, because `loglevel` can change at run time.
        log: logs.sink(Level::Debug)?,
        log_style: Some(logs.style.clone()),
        serve_metrics: metrics_port::on_demand(post.clone(), cluster_bus::NODE),
        mailboxes: post.clone(),
        address: cluster_bus::NODE,
        memory: Some(driver::allocator::ALLOCATOR),
        signals: true,
        io_threads: test_switches::least_io_threads(),
        tls: tls.clone(),
        ..Options::default()
    })
}

/// Changes to `dir`, and makes that directive an absolute path.
fn enter_data_dir(config: &mut Config) -> Result<(), Box<dyn std::error::Error>> {
    enter_dir(config)?;
    if let Ok(dir) = std::env::current_dir() {
        config.process.dir = dir.into_os_string().into_vec();
    }
    Ok(())
}

/// Applies the `*-cpulist` directives to this thread and to later ones, and starts the first.
fn prepare_threads(config: &Config, log: &mut LogSink) {
    let CpuLists { server, bio, bgsave, aof_rewrite } = &config.process.system.cpus;
    let lists = [
        (Group::Server, "server-cpulist", server),
        (Group::Background, "bio-cpulist", bio),
        (Group::Snapshot, "bgsave-cpulist", bgsave),
        (Group::Snapshot, "aof-rewrite-cpulist", aof_rewrite),
    ];
    let mut plan = affinity::Plan::default();
    for (group, name, list) in lists.into_iter().filter(|(.., list)| !list.is_empty()) {
        if let Err(why) = plan.add(group, list) {
            log(Level::Warning, &format!("Ignoring {name} {list:?}: {why}"));
        }
    }
    plan.install();
    affinity::join(Group::Server);
    // Otherwise page faults limit how fast the dataset can grow.
    driver::allocator::start_prefaulting();
}

fn random_bytes<const N: usize>() -> Result<[u8; N], getrandom::Error> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map(|()| bytes)
}
