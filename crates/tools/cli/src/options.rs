//! The arguments of redis-cli, and what it reads from its environment.

use super::print::{Format, Style};
use client::{ConnectionOptions, Endpoint, UriError};
use std::ffi::OsStr;
use std::io::{self, IsTerminal};
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

/// The parsed command line.
pub(super) struct Options {
    pub(super) target: Target,
    pub(super) connection: ConnectionOptions,
    /// Follow the redirections of a cluster.
    pub(super) follow: bool,
    pub(super) task: Task,
    /// How often a command is sent; below zero: for ever.
    pub(super) repeat: i64,
    pub(super) interval: Option<Duration>,
    /// Which argument comes from standard input.
    pub(super) input: Input,
    /// Arguments are quoted as at the prompt.
    pub(super) quoted: bool,
    /// An error reply is a failure.
    pub(super) strict: bool,
    pub(super) format: Format,
    /// Print push messages.
    pub(super) pushes: bool,
    /// The key pattern for `--scan` and the other scanning modes.
    pub(super) pattern: Option<Vec<u8>>,
    pub(super) pipe_timeout: Duration,
    pub(super) monochrome: bool,
}

/// The server address, database and protocol to use.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) host: String,
    pub(super) port: u16,
    /// Instead of host and port.
    pub(super) socket: Option<PathBuf>,
    pub(super) database: i32,
    pub(super) protocol: Protocol,
}

impl Target {
    pub(super) fn endpoint(&self) -> Endpoint {
        match &self.socket {
            Some(path) => Endpoint::Unix(path.clone()),
            None => Endpoint::Tcp((self.host.clone(), self.port)),
        }
    }
}

/// The version of the protocol.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    Default,
    Two,
    Three,
    /// RESP3 for better output, falling back to RESP2 if the server rejects it.
    ThreeIfKnown,
}

/// Where an argument comes from that is not on the command line.
pub(super) enum Input {
    None,
    Last,
    /// It takes the place of this word.
    Tag(Vec<u8>),
}

/// The mode to run. If several are given, the first in this list wins.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Task {
    Help,
    Version,
    LatencyHistory,
    Latency,
    LatencySpectrum,
    Replica,
    Snapshot(PathBuf),
    /// A snapshot without keys.
    Functions(PathBuf),
    Pipe,
    BigKeys,
    BigMemory {
        samples: Option<u32>,
    },
    HotKeys,
    Stat,
    Scan,
    Cache {
        keys: u64,
    },
    Intrinsic {
        seconds: u64,
    },
    /// A script of this file.
    Script(PathBuf),
    /// A command, or the prompt.
    Command,
}

/// Options that have a value.
const WITH_VALUE: [&str; 19] = [
    "-h",
    "-p",
    "-s",
    "-r",
    "-i",
    "-n",
    "-X",
    "-d",
    "-D",
    "--rdb",
    "--functions-rdb",
    "--pattern",
    "--quoted-pattern",
    "--pipe-timeout",
    "--memkeys-samples",
    "--lru-test",
    "--intrinsic-latency",
    "--eval",
    "--show-pushes",
];

/// Options of `--cluster` that take a value; they may also precede it.
const CLUSTER_WITH_VALUE: [&str; 11] = [
    "--cluster-replicas",
    "--cluster-master-id",
    "--cluster-from",
    "--cluster-to",
    "--cluster-from-user",
    "--cluster-from-pass",
    "--cluster-weight",
    "--cluster-slots",
    "--cluster-timeout",
    "--cluster-pipeline",
    "--cluster-threshold",
];

/// The index of `--cluster`, if it is among the options.
pub(super) fn cluster(args: &[Vec<u8>]) -> Option<usize> {
    let mut at = 0;
    while args.get(at)? != b"--cluster" {
        let word = &args[at];
        if !word.starts_with(b"-") {
            return None;
        }
        let mut known =
            WITH_VALUE.iter().chain(&ConnectionOptions::WITH_VALUE).chain(&CLUSTER_WITH_VALUE);
        let with_value = known.any(|known| known.as_bytes() == word);
        at += if with_value { 2 } else { 1 };
    }
    Some(at)
}

/// Reads the options, which end at the first word of the command. An error is what to print.
pub(super) fn parse(args: &[Vec<u8>]) -> Result<(Options, &[Vec<u8>]), String> {
    let mut options = Options::new();
    let mut tasks = Vec::new();
    let mut messages = Vec::new();
    let mut rest = args;
    while let Some((arg, after)) = rest.split_first() {
        if !arg.starts_with(b"-") {
            break;
        }
        let name = String::from_utf8_lossy(arg);
        if name.starts_with("--ldb") {
            return Err(format!(
                "{name}: the Lua debugger is not implemented; use redis.log() to write to \
                 the server's log"
            ));
        }
        rest = after;
        messages.push(name.clone());
        if options.switch(&name, &mut tasks) {
            continue;
        }
        if name == "-h" && rest.is_empty() {
            tasks.push(Task::Help);
            continue;
        }
        let Some((value, after)) = rest.split_first() else {
            return Err(format!("Unrecognized option or bad number of args for: '{name}'"));
        };
        rest = after;
        options.with_value(&name, value, &mut tasks)?;
    }
    options.task = tasks.into_iter().min().unwrap_or(Task::Command);
    let together = |one: &str, other: &str| {
        [one, other].iter().all(|option| messages.iter().any(|name| name == option))
    };
    options.connection.warn_of_password();
    for (one, other) in [("-c", "-s"), ("-2", "-3"), ("-x", "-X"), ("--functions-rdb", "--rdb")] {
        if together(one, other) {
            return Err(format!("Options {one} and {other} are mutually exclusive."));
        }
    }
    Ok((options, rest))
}

impl Options {
    fn new() -> Self {
        // Redis's test suite sets FAKETTY to simulate a terminal.
        let terminal = io::stdout().is_terminal() || std::env::var_os("FAKETTY").is_some();
        Options {
            target: Target {
                host: String::from("127.0.0.1"),
                port: 6379,
                socket: None,
                database: 0,
                protocol: Protocol::Default,
            },
            connection: ConnectionOptions::default(),
            follow: false,
            task: Task::Command,
            repeat: 1,
            interval: None,
            input: Input::None,
            quoted: false,
            strict: false,
            format: Format::new(if terminal { Style::Typed } else { Style::Raw }),
            pushes: terminal,
            pattern: None,
            pipe_timeout: Duration::from_secs(30),
            monochrome: false,
        }
    }

    /// Applies an option without a value. Returns whether `name` is one.
    fn switch(&mut self, name: &str, tasks: &mut Vec<Task>) -> bool {
        match name {
            "-x" => self.input = Input::Last,
            "-2" => self.target.protocol = Protocol::Two,
            "-3" => self.target.protocol = Protocol::Three,
            "-c" => self.follow = true,
            "-e" => self.strict = true,
            "--raw" => self.format.style = Style::Raw,
            "--no-raw" => self.format.style = Style::Typed,
            "--csv" => self.format.style = Style::Csv,
            "--json" => self.json(Style::Json),
            "--quoted-json" => self.json(Style::QuotedJson),
            "--quoted-input" => self.quoted = true,
            "--mono" => self.monochrome = true,
            // Used only by the cluster manager.
            "--verbose" => {}
            "--help" => tasks.push(Task::Help),
            "--version" | "-v" => tasks.push(Task::Version),
            "--latency" => tasks.push(Task::Latency),
            "--latency-history" => tasks.push(Task::LatencyHistory),
            "--latency-dist" => tasks.push(Task::LatencySpectrum),
            "--replica" | "--slave" => tasks.push(Task::Replica),
            "--stat" => tasks.push(Task::Stat),
            "--scan" => tasks.push(Task::Scan),
            "--pipe" => tasks.push(Task::Pipe),
            "--bigkeys" => tasks.push(Task::BigKeys),
            "--memkeys" => tasks.push(Task::BigMemory { samples: None }),
            "--hotkeys" => tasks.push(Task::HotKeys),
            _ => return self.connection.set_flag(name),
        }
        true
    }

    fn json(&mut self, style: Style) {
        self.format.style = style;
        if self.target.protocol == Protocol::Default {
            self.target.protocol = Protocol::ThreeIfKnown;
        }
    }

    fn with_value(
        &mut self,
        name: &str,
        value: &[u8],
        tasks: &mut Vec<Task>,
    ) -> Result<(), String> {
        let path = || PathBuf::from(OsStr::from_bytes(value));
        let text = || String::from_utf8_lossy(value).into_owned();
        match name {
            "-h" => self.target.host = text(),
            "-p" => self.target.port = number(name, value)?,
            "-s" => self.target.socket = Some(path()),
            _ if ConnectionOptions::WITH_VALUE.contains(&name) => {
                self.connection.set(name, value).map_err(|error| error.to_string())?;
                if name == "-u" {
                    self.apply_uri()?;
                }
            }
            "-n" => {
                let wrong = |_| format!("'{}' is not a valid database number", text());
                self.target.database = number(name, value).map_err(wrong)?;
            }
            "-r" => self.repeat = number(name, value)?,
            "-i" => self.interval = seconds(name, value)?,
            "-X" => self.input = Input::Tag(value.to_vec()),
            "-d" => self.format.between = value.to_vec(),
            "-D" => self.format.after = value.to_vec(),
            "--eval" => tasks.push(Task::Script(path())),
            "--pattern" => self.pattern = Some(value.to_vec()),
            "--quoted-pattern" => {
                let wrong = "Invalid quoted string specified for --quoted-pattern.";
                self.pattern = Some(unquoted(value).ok_or(wrong)?);
            }
            "--pipe-timeout" => self.pipe_timeout = Duration::from_secs(number(name, value)?),
            "--show-pushes" => match value.first().map(u8::to_ascii_lowercase) {
                Some(b'y') => self.pushes = true,
                Some(b'n') => self.pushes = false,
                _ => warn!("Unknown --show-pushes value '{}' (valid: '[y]es', '[n]o')", text()),
            },
            "--rdb" => tasks.push(Task::Snapshot(path())),
            "--functions-rdb" => tasks.push(Task::Functions(path())),
            "--memkeys-samples" => {
                tasks.push(Task::BigMemory { samples: Some(number(name, value)?) });
            }
            "--lru-test" => tasks.push(Task::Cache { keys: number(name, value)? }),
            "--intrinsic-latency" => {
                tasks.push(Task::Intrinsic { seconds: number(name, value)? });
            }
            _ => return Err(format!("Unrecognized option or bad number of args for: '{name}'")),
        }
        Ok(())
    }

    fn apply_uri(&mut self) -> Result<(), String> {
        let uri = self.connection.uri().cloned().unwrap_or_default();
        let target = &mut self.target;
        target.host = uri.host.unwrap_or(std::mem::take(&mut target.host));
        if let Some(port) = uri.port {
            target.port = u16::try_from(port).map_err(|_| UriError::Port(port).to_string())?;
        }
        if let Some(database) = uri.database {
            let wrong = |_| format!("-u: {database} is not a valid database number");
            target.database = i32::try_from(database).map_err(wrong)?;
        }
        Ok(())
    }
}

/// Parses a number. An empty value is 0, as in redis-cli.
fn number<T: FromStr + Default>(name: &str, value: &[u8]) -> Result<T, String> {
    let text = String::from_utf8_lossy(value);
    match text.trim() {
        "" => Ok(T::default()),
        text => text.parse().map_err(|_| format!("{name} requires a number, not '{text}'")),
    }
}

fn seconds(name: &str, value: &[u8]) -> Result<Option<Duration>, String> {
    let seconds = Duration::try_from_secs_f64(number(name, value)?)
        .map_err(|_| format!("{name} requires a number of seconds, such as 0.1"))?;
    Ok(Some(seconds).filter(|seconds| !seconds.is_zero()))
}

/// Unquotes a single word.
pub(super) fn unquoted(text: &[u8]) -> Option<Vec<u8>> {
    let mut words = wire::words::split(text).ok()?;
    words.pop().filter(|_| words.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<Vec<u8>> {
        line.split(' ').map(|word| word.as_bytes().to_vec()).collect()
    }

    #[test]
    fn the_cluster_manager_is_recognized_after_its_options() {
        for (line, at) in [
            ("--cluster info h:1", Some(0)),
            ("-a --cluster --cluster info", Some(2)),
            ("--cluster-yes --cluster-replicas 1 --cluster create h:1", Some(3)),
            ("set --cluster 1", None),
            ("-p 7000 get --cluster", None),
        ] {
            assert_eq!(cluster(&words(line)), at, "{line}");
        }
    }

    #[test]
    fn the_first_task_of_several_is_done() {
        let task = |line: &str| parse(&words(line)).map(|(options, _)| options.task).ok();
        assert!(task("--scan --latency --latency-history") == Some(Task::LatencyHistory));
        assert!(task("--memkeys --bigkeys") == Some(Task::BigKeys));
        assert!(task("-p 1 --version") == Some(Task::Version));
        assert!(task("-r x ping").is_none());
    }
}
