//! `holdfast sentinel`: runs a Sentinel. Argument parsing and process setup are the server's.

use super::{Logs, acl_file, adjust_open_files_limit, enter_dir, random_bytes, supervisor, tls};
use crate::addresses::bind_addresses;
use crate::metrics_port;
use crate::process::{PRIVATE_VARIABLES, PidFile};
use crate::proxy::forwarding;
use driver::{ChildOptions, Driver, Mailboxes, Options};
use http_server::exporter::Program;
use machine::{Level, ListenOn, TlsInfo};
use node::config::{Config, SentinelLine};
use rustix::fs::{Access, access};
use sentinel::{Sentinel, ServerConfig, Settings, Setup, Words};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// Runs a Sentinel until shutdown.
pub(crate) fn run(
    mut config: Config,
    lines: &[SentinelLine],
) -> Result<i32, Box<dyn std::error::Error>> {
    enter_dir(&config)?;
    let words: Vec<Words> = lines.iter().map(|line| line.words.clone()).collect();
    let may_run = |path: &str| access(path, Access::EXEC_OK).is_ok();
    let settings = Settings::read(&words, &may_run);
    let settings = settings.map_err(|(line, why)| lines[line].refused(&why))?;
    let logs = Logs::new(&config, 'X');
    let mut log = logs.sink(logs.min_level())?;
    if let Err(why) = keeps_state(&config.process.source.path) {
        log(Level::Warning, &why);
        return Err(why.into());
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
    forwarding::start(forwarder, 1, post.clone(), logs.sink(logs.min_level())?)?;
    let machine =
        Sentinel::new(Setup { settings, server: server_config, seed: u64::from_le_bytes(seed) })
            .with_secret(random_bytes()?);
    let options = Options {
        log,
        ready: supervisor::ready_notifier(&config.process.system.supervised),
        mailboxes: post,
        address: forwarding::SENTINEL,
        memory: Some(driver::allocator::ALLOCATOR),
        signals: true,
        tls: context,
        children: ChildOptions { private_variables: PRIVATE_VARIABLES, reap_orphans: true },
        ..Options::default()
    };
    Ok(Driver::new(machine, options)?.run()?)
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
        run_id: run_id.iter().map(|byte| format!("{byte:02x}")).collect(),
        version: wire::REDIS_VERSION,
        path: config.process.source.path.clone(),
        history_path: Some(history_path(config)),
        forwarder: Some(forwarding::FORWARDER),
    })
}

/// Checks that the configuration file is writable, since a Sentinel saves its state there.
fn keeps_state(path: &str) -> Result<(), String> {
    if path.is_empty() {
        return Err("Sentinel needs config file on disk to save state. Exiting...".into());
    }
    access(path, Access::WRITE_OK).map_err(|error| {
        let why = std::io::Error::from(error).to_string();
        let why = why.split(" (os error").next().unwrap_or_default();
        format!("Sentinel config file {path} is not writable: {why}. Exiting...")
    })
}

/// The path of the event history: in `dir`, unless that is a public directory such as `/tmp`, the
/// value in Redis's sample sentinel.conf. There a reboot or systemd's `PrivateTmp` would delete the
/// file, and any user could plant a link or a pipe under its name.
fn history_path(config: &Config) -> String {
    const STICKY_AND_WORLD_WRITABLE: u32 = 0o1002;
    let name = sentinel::history_file_name(config.main_port());
    let mode = std::fs::metadata(".").map_or(0, |dir| dir.permissions().mode());
    match mode & STICKY_AND_WORLD_WRITABLE == STICKY_AND_WORLD_WRITABLE {
        true => Path::new(&config.process.source.path).with_file_name(name).display().to_string(),
        false => name,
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
