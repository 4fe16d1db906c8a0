//! The program `nutcracker`: options, texts and files of twemproxy, so that its scripts go on.

mod arguments;
mod background;
mod log;
mod signals;
mod texts;

use super::Serving;
use crate::addresses::look_up;
use crate::process::PidFile;
use arguments::{Arguments, Task};
use log::Log;
use machine::{Level, ListenOn};
use proxy::pools::Settings;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::{Arc, OnceLock};

/// The settings, unless an option names others.
const FILE: &str = "/etc/nutcracker/nutcracker.yml";
/// Where Debian's nutcracker puts these in the background, if nobody says otherwise; its scripts
/// look there.
const LOG: &str = "/var/log/nutcracker/nutcracker.log";
const PID_FILE: &str = "/run/nutcracker/nutcracker.pid";
/// As many as the system lets this process have files: nutcracker counts none.
const MOST_CLIENTS: u32 = 1_000_000;

/// Runs the program with the words behind its name.
pub(crate) fn main(words: &[OsString]) -> ExitCode {
    let arguments = match Arguments::read(words) {
        Ok(arguments) => arguments,
        Err(why) => {
            eprint!("nutcracker: {why}\n{}", texts::USAGE);
            return ExitCode::FAILURE;
        }
    };
    let done = match arguments.task {
        Task::Help => said(&[texts::VERSION, "\n\n", texts::USAGE]),
        Task::Version => said(&[texts::VERSION, "\n"]),
        Task::DescribeStats => said(&[texts::VERSION, "\n\n", texts::STATS]),
        Task::TestFile => settings(&arguments).map(|(file, settings)| {
            settings.remarks().for_each(|remark| eprintln!("nutcracker: {remark}"));
            eprintln!("nutcracker: configuration file '{}' syntax is ok", file.display());
            true
        }),
        Task::Serve => start(arguments, words),
    };
    match done {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(why) => {
            background::tell(&format!("nutcracker: {why}"));
            ExitCode::FAILURE
        }
    }
}

/// Prints where nutcracker does.
fn said(parts: &[&str]) -> Result<bool, String> {
    eprint!("{}", parts.concat());
    Ok(true)
}

/// The file of settings, and what it says.
fn settings(arguments: &Arguments) -> Result<(&Path, Settings), String> {
    let file = arguments.file.as_deref().unwrap_or(Path::new(FILE));
    let settings = super::settings(file).map_err(|why| {
        let name = file.display();
        format!("{why}\nnutcracker: configuration file '{name}' syntax is invalid")
    })?;
    Ok((file, settings))
}

/// A file in a folder that somebody has made for it.
fn usual(path: &str) -> Option<PathBuf> {
    let path = PathBuf::from(path);
    path.parent().is_some_and(Path::is_dir).then_some(path)
}

/// Serves, here or in the background. False: it has failed, and has said why.
fn start(mut arguments: Arguments, words: &[OsString]) -> Result<bool, String> {
    if arguments.in_background {
        if !background::is_detached() {
            return background::detach(words).map_err(|error| error.to_string());
        }
        background::settle();
        arguments.log = arguments.log.or_else(|| usual(LOG));
        arguments.pid_file = arguments.pid_file.or_else(|| usual(PID_FILE));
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
    let ip = look_up(&stats.address)
        .ok_or_else(|| format!("'{}' is no address to tell stats at", stats.address))?;
    let serving = Serving {
        fronts: super::pools(settings, &mut log.sink())?,
        statistics: Some(ListenOn::Tcp(SocketAddr::new(ip, stats.port))),
        file: Some((file.to_path_buf(), log.sink())),
    };
    // It outlives the ports: who sees it go may start the next proxy.
    let pid_file = Arc::new(OnceLock::new());
    let (kept, path, own) = (pid_file.clone(), arguments.pid_file.clone(), log.clone());
    let ready = move || match take_office(path.as_deref(), &own) {
        Ok(written) => drop(kept.set(written)),
        Err(why) => {
            own.write(Level::Warning, &why);
            std::process::exit(1);
        }
    };
    super::serve(serving, MOST_CLIENTS, log.sink(), ready)
}

/// All ports are ours. Only now is the pid file written: a second proxy that is started by mistake
/// leaves that of the first alone, and whoever reads it may send any signal.
fn take_office(pid_file: Option<&Path>, log: &Log) -> Result<Option<PidFile>, String> {
    signals::take(log).map_err(|error| error.to_string())?;
    let write = |path: &Path| {
        let written = PidFile::at(path);
        written.map_err(|error| format!("opening pid file '{}' failed: {error}", path.display()))
    };
    let written = pid_file.map(write).transpose()?;
    log.started();
    background::release();
    Ok(written)
}
