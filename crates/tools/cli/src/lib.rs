//! `holdfast cli`: runs one command, an interactive prompt, or a mode such as `--scan`.
//!
//! Its options, output and exit status are those of redis-cli 7.0. The crate also has the other
//! small programs that Redis users know: [`file_check`] and [`consistency`].
#![forbid(unsafe_code)]

/// Prints a line on standard error, ignoring write errors.
macro_rules! warn {
    ($($text:tt)*) => {{
        use std::io::Write;
        let _ = writeln!(std::io::stderr(), $($text)*);
    }};
}

/// Prints a line on standard output, ignoring write errors, so that the prompt keeps running
/// commands.
macro_rules! say {
    ($($text:tt)*) => {{
        use std::io::Write;
        let _ = writeln!(std::io::stdout(), $($text)*);
    }};
}

mod atomic_file;
mod command;
pub mod consistency;
mod docs;
pub mod file_check;
mod interrupt;
mod intrinsic;
mod keys;
mod latency;
mod lru_test;
mod options;
mod pipe;
mod print;
mod prompt;
mod replica;
mod scan;
mod screen;
mod script;
mod session;
mod stat;

use client::reason;
use command::Sender;
use docs::Docs;
use keys::Measure;
use options::{Input, Options, Task};
use screen::Screen;
use session::Session;
use std::io::{self, Read};
use std::process::ExitCode;

const USAGE: &str = include_str!("usage.txt");

/// The arguments for the cluster manager, if `--cluster` is among the options.
pub fn cluster_arguments(args: &[Vec<u8>]) -> Option<Vec<Vec<u8>>> {
    options::cluster(args).map(|at| [&args[at + 1..], &args[..at]].concat())
}

/// Runs the client. Options end at the first word of the command.
pub fn main(args: &[Vec<u8>]) -> ExitCode {
    let result = options::parse(args).and_then(|(options, command)| run(options, command));
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            warn!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn run(options: Options, command: &[Vec<u8>]) -> Result<bool, String> {
    match options.task {
        Task::Help => print!("{USAGE}"),
        Task::Version => {
            println!("redis-cli {} (Holdfast {})", wire::REDIS_VERSION, wire::VERSION);
        }
        _ => return connected(options, command),
    }
    Ok(true)
}

/// Runs the tasks other than `--help` and `--version`.
fn connected(options: Options, command: &[Vec<u8>]) -> Result<bool, String> {
    let connector = options.connection.connector(session::CONNECT_TIMEOUT);
    let connector = connector.map_err(|error| error.to_string())?;
    let mut session = Session::new(options.target.clone(), connector);
    if let Task::Script(path) = &options.task {
        let words = script::call(path, command)?;
        let mut sender = Sender { session: &mut session, options: &options, at_prompt: false };
        return sender.run(&words, options.repeat);
    }
    if options.task != Task::Command {
        return task(&mut session, &options);
    }
    if command.is_empty() {
        return prompt::run(&mut session, &options).map(|()| true);
    }
    let Some(command) = unquoted(&options, command) else {
        println!("Invalid quoted string");
        return Ok(false);
    };
    let words = arguments(&options, command)?;
    if [&b"help"[..], b"?"].contains(&&words[0].to_ascii_lowercase()[..]) {
        // Without a server, the built-in command table is used.
        let _ = session.connect();
        let docs = Docs::load(&mut session);
        return docs
            .help(&words[1..], &mut Screen::new(None))
            .map(|()| true)
            .map_err(|e| reason(&e));
    }
    let mut sender = Sender { session: &mut session, options: &options, at_prompt: false };
    sender.run(&words, options.repeat)
}

/// Unquotes the arguments if `--quoted-input` is set.
fn unquoted(options: &Options, command: &[Vec<u8>]) -> Option<Vec<Vec<u8>>> {
    if !options.quoted {
        return Some(command.to_vec());
    }
    command.iter().map(|word| options::unquoted(word)).collect()
}

/// Adds the argument that `-x` or `-X` reads from standard input.
fn arguments(options: &Options, mut words: Vec<Vec<u8>>) -> Result<Vec<Vec<u8>>, String> {
    let at = match &options.input {
        Input::None => return Ok(words),
        Input::Last => words.len(),
        Input::Tag(tag) => {
            let at = words.iter().position(|word| word == tag);
            at.ok_or("Using -X option but stdin tag not match.")?
        }
    };
    let mut value = Vec::new();
    io::stdin()
        .lock()
        .read_to_end(&mut value)
        .map_err(|error| format!("Reading from standard input: {}", reason(&error)))?;
    match words.get_mut(at) {
        Some(word) => *word = value,
        None => words.push(value),
    }
    Ok(words)
}

/// Runs a mode such as `--scan` or `--latency`.
fn task(session: &mut Session, options: &Options) -> Result<bool, String> {
    if let Task::Intrinsic { seconds } = options.task {
        return intrinsic::measure(seconds).map(|()| true);
    }
    if !session.connect()? {
        return Ok(false);
    }
    match &options.task {
        Task::Latency => latency::watch(session, options, false)?,
        Task::LatencyHistory => latency::watch(session, options, true)?,
        Task::LatencySpectrum => latency::spectrum(session, options)?,
        Task::Replica => replica::print_stream(session, false).map_err(session::lost)?,
        Task::Snapshot(path) => replica::download_rdb(session, path, false)?,
        Task::Functions(path) => replica::download_rdb(session, path, true)?,
        Task::Pipe => return pipe::run(session, options.pipe_timeout),
        Task::BigKeys => keys::biggest(session, options, Measure::Length)?,
        Task::BigMemory { samples } => {
            keys::biggest(session, options, Measure::Memory { samples: *samples })?;
        }
        Task::HotKeys => keys::hottest(session, options)?,
        Task::Stat => stat::watch(session, options)?,
        Task::Scan => scan::list(session, options)?,
        Task::Cache { keys } => lru_test::load(session, *keys, options)?,
        Task::Help | Task::Version | Task::Intrinsic { .. } | Task::Script(_) | Task::Command => {}
    }
    Ok(true)
}
