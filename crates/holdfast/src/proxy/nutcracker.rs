//! Emulates twemproxy's `nutcracker` options, output and files so that existing scripts work.

mod arguments;
mod daemon;
mod help;
mod log;
mod signals;

use super::ProxyEndpoints;
use crate::addresses::resolve_host;
use crate::process::PidFile;
use arguments::{Arguments, Task};
use log::Log;
use machine::{Level, ListenOn};
use proxy::pools::NutcrackerConfig;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::{Arc, OnceLock};

/// The default configuration file.
const FILE: &str = "/etc/nutcracker/nutcracker.yml";
/// Default log and pid files of a daemon, where Debian's nutcracker scripts expect them.
const LOG: &str = "/var/log/nutcracker/nutcracker.log";
const PID_FILE: &str = "/run/nutcracker/nutcracker.pid";
/// nutcracker has no client limit, so in effect the open-file limit applies.
const MAX_CLIENTS: u32 = 1_000_000;

/// Runs `nutcracker` with the arguments after the program name.
pub(crate) fn main(words: &[OsString]) -> ExitCode {
    let arguments = match Arguments::read(words) {
        Ok(arguments) => arguments,
        Err(why) => {
            eprint!("nutcracker: {why}\n{}", help::USAGE);
            return ExitCode::FAILURE;
        }
    };
    let done = match arguments.task {
        Task::Help => print_parts(&[help::VERSION, "\n\n", help::USAGE]),
        Task::Version => print_parts(&[help::VERSION, "\n"]),
        Task::DescribeStats => print_parts(&[help::VERSION, "\n\n", help::STATS]),
        Task::TestFile => settings(&arguments).map(|(file, settings)| {
            settings.warnings().for_each(|remark| eprintln!("nutcracker: {remark}"));
            eprintln!("nutcracker: configuration file '{}' syntax is ok", file.display());
            true
        }),
        Task::Serve => start(arguments, words),
    };
    match done {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(why) => {
            daemon::report(&format!("nutcracker: {why}"));
            ExitCode::FAILURE
        }
    }
}

/// Prints to standard error, as nutcracker does.
fn print_parts(parts: &[&str]) -> Result<bool, String> {
    eprint!("{}", parts.concat());
    Ok(true)
}

/// Returns the path and the parsed content of the configuration file.
fn settings(arguments: &Arguments) -> Result<(&Path, NutcrackerConfig), String> {
    let file = arguments.file.as_deref().unwrap_or(Path::new(FILE));
    let settings = super::settings(file).map_err(|why| {
        let name = file.display();
        format!("{why}\nnutcracker: configuration file '{name}' syntax is invalid")
    })?;
    Ok((file, settings))
}

/// Returns `path` if its directory exists.
fn default_path(path: &str) -> Option<PathBuf> {
    let path = PathBuf::from(path);
    path.parent().is_some_and(Path::is_dir).then_some(path)
}

/// Runs the proxy in the foreground or as a daemon. `false` means a failure that is already
/// reported.
fn start(mut arguments: Arguments, words: &[OsString]) -> Result<bool, String> {
    if arguments.in_background {
        if !daemon::is_detached() {
            return daemon::detach(words).map_err(|error| error.to_string());
        }
        daemon::init_daemon();
        arguments.log = arguments.log.or_else(|| default_path(LOG));
        arguments.pid_file = arguments.pid_file.or_else(|| default_path(PID_FILE));
    }
    let log = Log::open(arguments.log.as_deref(), arguments.verbosity)?;
    Ok(serve(&arguments, &log).unwrap_or_else(|why| {
        log.write(Level::Warning, &why);
        false
    }))
}

fn serve(arguments: &Arguments, log: &Log) -> Result<bool, String> {
    let (file, settings) = settings(arguments)?;
    let stats = &arguments.stats;
    let ip = resolve_host(&stats.address)
        .ok_or_else(|| format!("cannot resolve stats address '{}'", stats.address))?;
    let endpoints = ProxyEndpoints {
        fronts: super::pools(settings, &mut log.sink())?,
        statistics: Some(ListenOn::Tcp(SocketAddr::new(ip, stats.port))),
        file: Some((file.to_path_buf(), log.sink())),
        tls: super::ProxyTls::default(),
        io_threads: 1,
        maintenance: None,
        is_load_balanced: false,
    };
    // Removed only after the ports close, so that its removal means a new proxy can start.
    let pid_file = Arc::new(OnceLock::new());
    let (kept, path, own) = (pid_file.clone(), arguments.pid_file.clone(), log.clone());
    let ready = move || match finish_startup(path.as_deref(), &own) {
        Ok(written) => drop(kept.set(written)),
        Err(why) => {
            own.write(Level::Warning, &why);
            std::process::exit(1);
        }
    };
    super::serve(endpoints, MAX_CLIENTS, driver::Mailboxes::new(), log.sink(), ready)
}

/// Finishes startup once all ports are bound. The pid file is written last, so that a second proxy
/// started by mistake does not overwrite it and its readers can send any signal.
fn finish_startup(pid_file: Option<&Path>, log: &Log) -> Result<Option<PidFile>, String> {
    signals::install(log).map_err(|error| error.to_string())?;
    let write = |path: &Path| {
        let written = PidFile::at(path);
        written.map_err(|error| format!("opening pid file '{}' failed: {error}", path.display()))
    };
    let written = pid_file.map(write).transpose()?;
    log.started();
    daemon::notify_ready();
    Ok(written)
}
