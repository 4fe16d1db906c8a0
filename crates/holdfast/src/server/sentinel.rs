//! `holdfast sentinel`: runs a Sentinel. Argument parsing and process setup are the server's.

use super::{
    Logs, acl_file, adjust_open_files_limit, enter_dir, random_bytes, read_text, supervisor, tls,
};
use crate::addresses::bind_addresses;
use crate::metrics_port;
use crate::process::{PRIVATE_VARIABLES, PidFile};
use crate::proxy::forwarding;
use config::{Config, SentinelLine, read_sentinel};
use driver::{ChildOptions, Driver, Mailboxes, Options};
use http_server::exporter::Program;
use machine::{Level, ListenOn, TlsInfo};
use rustix::fs::{Access, access};
use sentinel::{Sentinel, ServerConfig, Settings, Setup, Words};
use std::fs::OpenOptions;
use std::net::SocketAddr;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;

/// Runs a Sentinel until shutdown.
pub(crate) fn run(
    mut config: Config,
    lines: &[SentinelLine],
) -> Result<i32, Box<dyn std::error::Error>> {
    enter_dir(&config)?;
    let logs = Logs::new(&config, 'X');
    let mut log = logs.sink(logs.min_level())?;
    let path = state_path(&config).inspect_err(|why| log(Level::Warning, why))?;
    let settings = read_settings(&config, lines, &path)?;
    if path != config.process.source.path {
        let text =
            format!("The configuration file is read-only: keeping this Sentinel's state in {path}");
        log(Level::Notice, &text);
        config.process.source.path = path;
    }
    acl_file::load(&mut config).inspect_err(|why| log(Level::Warning, why))?;
    if let Some(warning) = config.admission.acl.requirepass_warning() {
        log(Level::Warning, warning);
    }
    let (context, loaded) = tls::load(&config).inspect_err(|why| log(Level::Warning, why))?;
    let _pid_file = PidFile::write(&config).inspect_err(|why| log(Level::Warning, why));
    adjust_open_files_limit(&mut config, &mut log)?;
    let clients_with_proxy = forwarding::client_limit(config.admission.max_clients)?;
    let seed = random_bytes()?;
    let server_config = server_config(&config, loaded, clients_with_proxy)?;
    let post = Mailboxes::new();
    let bind = bind_addresses(&config);
    let address = (&bind[..], config.process.system.metrics_port);
    let metrics =
        metrics_port::start(Program::Server, address, (post.clone(), forwarding::SENTINEL));
    let _metrics = metrics.inspect_err(|why| log(Level::Warning, why))?;
    let forwarder = proxy::Setup {
        moves_clients: true,
        bind,
        backlog: server_config.backlog,
        source: server_config.source,
        clients: clients_with_proxy as usize,
    };
    let (forwarder_log, mailboxes) = (logs.sink(logs.min_level())?, post.clone());
    forwarding::start(forwarder, Options { log: forwarder_log, mailboxes, ..Options::default() })?;
    let machine =
        Sentinel::new(Setup { settings, server: server_config, seed: u64::from_le_bytes(seed) })
            .with_secret(random_bytes()?);
    let supervisor = supervisor::Supervisor::new(&config.process.system.supervised);
    let options = Options {
        log,
        ready: Box::new(move || supervisor.ready()),
        mailboxes: post.clone(),
        address: forwarding::SENTINEL,
        memory: Some(driver::allocator::ALLOCATOR),
        signals: true,
        tls: context,
        max_connections: config.admission.max_clients as usize,
        children: ChildOptions { private_variables: PRIVATE_VARIABLES, reap_orphans: true },
        ..Options::default()
    };
    let status = Driver::new(machine, options)?.run()?;
    supervisor.stopping();
    forwarding::close_clients(forwarding::FORWARDER, &post);
    Ok(status)
}

/// The directives that a Sentinel shares with a server. `loaded` describes its certificates.
fn server_config(
    config: &Config,
    loaded: Option<TlsInfo>,
    clients_with_proxy: u32,
) -> Result<ServerConfig, getrandom::Error> {
    let run_id = random_bytes::<20>()?;
    Ok(ServerConfig {
        listen: listeners(config),
        backlog: config.process.tcp_backlog,
        port: if config.tls.replication { config.replication_port() } else { config.main_port() },
        tls: config.tls.settings().zip(loaded).map(|(settings, info)| {
            sentinel::Tls::new(settings, info, config.tls.replication, config.tls.reload_interval)
        }),
        source: config.repl.source.parse().ok(),
        admission: config.admission.clone(),
        clients_with_proxy: Some(clients_with_proxy),
        run_id: base16ct::lower::encode_string(&run_id),
        version: wire::REDIS_VERSION,
        path: config.process.source.path.clone(),
        history_path: Some(history_path(config)),
        forwarder: Some(forwarding::FORWARDER),
    })
}

/// The file in which the Sentinel saves its state: its configuration, or else one in `dir`.
fn state_path(config: &Config) -> Result<String, String> {
    let path = &config.process.source.path;
    if path.is_empty() {
        return Err("Sentinel needs config file on disk to save state. Exiting...".into());
    }
    let Err(error) = access(path, Access::WRITE_OK) else { return Ok(path.clone()) };
    let other =
        std::path::absolute(format!("sentinel-{}.conf", config.main_port())).unwrap_or_default();
    let create = || OpenOptions::new().append(true).create(true).mode(0o600).open(&other);
    if !is_public_dir() && create().is_ok() {
        return Ok(other.display().to_string());
    }
    let why = client::reason(&error.into());
    Err(format!(
        "Sentinel config file {path} is not writable: {why}. Exiting... To keep the state \
         elsewhere, set 'dir' to a writable directory that is not public like /tmp."
    ))
}

/// Parses the `sentinel` directives, together with the state at `path`.
fn read_settings(config: &Config, lines: &[SentinelLine], path: &str) -> Result<Settings, String> {
    let text = read_text(Path::new(path)).map_err(|error| format!("can't read {path}: {error}"))?;
    let words = |lines: &[SentinelLine]| {
        lines.iter().map(|line| line.words.clone()).collect::<Vec<Words>>()
    };
    let mut all = words(lines);
    if path != config.process.source.path {
        let (_, saved) = read_sentinel(&text, &mut |_| Ok(Vec::new()))?;
        all = sentinel::merge_state(all, words(&saved));
    }
    let may_run = |path: &str| access(path, Access::EXEC_OK).is_ok();
    let mut settings =
        Settings::read(&all, &may_run).map_err(|(line, why)| match lines.get(line) {
            Some(line) => line.refused(&why),
            None => {
                format!("{path} does not fit the configuration: {why} Correct it, or remove it")
            }
        })?;
    settings.read_group_ids(&text);
    Ok(settings)
}

/// Whether `dir` is a directory such as `/tmp`, the value in Redis's sample sentinel.conf. There a
/// reboot or systemd's `PrivateTmp` would delete a file, and any user could plant a link or a pipe
/// under its name.
fn is_public_dir() -> bool {
    const STICKY_AND_WORLD_WRITABLE: u32 = 0o1002;
    let mode = std::fs::metadata(".").map_or(0, |dir| dir.permissions().mode());
    mode & STICKY_AND_WORLD_WRITABLE == STICKY_AND_WORLD_WRITABLE
}

/// The path of the event history: in `dir`, unless that is public.
fn history_path(config: &Config) -> String {
    let name = sentinel::history_file_name(config.main_port());
    if is_public_dir() {
        Path::new(&config.process.source.path).with_file_name(name).display().to_string()
    } else {
        name
    }
}

/// Where `bind`, the ports and `unixsocket` say that clients may connect.
fn listeners(config: &Config) -> Vec<(ListenOn, bool)> {
    let mut listeners = Vec::new();
    for (port, tls) in config.client_ports() {
        let listen_on = if tls { ListenOn::Tls } else { ListenOn::Tcp };
        let on = |ip| listen_on(SocketAddr::new(ip, port));
        listeners.extend(bind_addresses(config).into_iter().map(|(ip, must)| (on(ip), must)));
    }
    let process = &config.process;
    if !process.unixsocket.is_empty() {
        let mode = u32::from_str_radix(&process.unixsocketperm, 8).unwrap_or(0);
        listeners.push((ListenOn::Unix { path: process.unixsocket.clone(), mode }, true));
    }
    listeners
}
