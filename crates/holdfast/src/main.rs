//! The `holdfast` binary: dispatches to one subcommand per tool.
//!
//! When invoked through a symlink named after a Redis or Valkey program, it behaves as that
//! program.

mod addresses;
mod help;
mod install;
mod metrics_port;
mod panics;
mod process;
mod proxy;
mod server;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use cli::consistency::{check, example};
use ops::launcher::{local, up};
use std::error::Error;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::process::ExitCode;

/// Holdfast: a Redis-compatible, highly available in-memory data store
#[derive(Parser)]
#[command(name = "holdfast", version, disable_version_flag = true)]
struct Cli {
    #[command(subcommand)]
    command: Tool,
    /// Print the version
    #[arg(short = 'v', long, action = clap::ArgAction::Version)]
    version: Option<bool>,
}

#[derive(Subcommand)]
enum Tool {
    /// Run a server: holdfast server [redis.conf] [--directive value ...]
    #[command(disable_help_flag = true)]
    Server {
        /// The arguments of redis-server
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// Run a Sentinel: holdfast sentinel sentinel.conf
    #[command(disable_help_flag = true)]
    Sentinel {
        /// The arguments of redis-sentinel
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// Send commands to a server: holdfast cli [-h host] [-p port] [-c] [command ...]
    #[command(disable_help_flag = true)]
    Cli {
        /// The arguments of redis-cli
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// Benchmark a server: holdfast bench [-c clients] [-n requests] [-t tests] [-q]
    #[command(disable_help_flag = true)]
    Bench {
        /// The arguments of redis-benchmark
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// Check an RDB file for corruption: holdfast check-rdb dump.rdb
    #[command(disable_help_flag = true)]
    CheckRdb {
        /// The RDB file
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// Check or repair an append-only file: holdfast check-aof [--fix] file.manifest
    #[command(disable_help_flag = true)]
    CheckAof {
        /// The arguments of redis-check-aof
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// Run a local replica set, cluster or Sentinel setup in the foreground
    Up(up::Options),
    /// Increment counters, and report lost or repeated writes, errors and downtime
    ///
    /// The progress line counts reads (R) and writes (W), each with its errors. `lost` counts
    /// acknowledged writes that are missing, and `noack` writes that were applied but not
    /// acknowledged.
    Check(check::Options),
    /// Run a proxy for a replica set, a cluster, a Sentinel-monitored primary or twemproxy pools
    Proxy(proxy::Options),
    /// Run a demo client that writes numbered keys to a cluster and reads them back
    Example(example::Options),
    /// Manage background cluster nodes in the current directory: holdfast local start
    #[command(disable_help_flag = true)]
    Local {
        /// A subcommand, such as start, and its arguments
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// Serve a live web page that shows the servers, their load and their failovers
    Dashboard(ops::dashboard::Options),
    /// Report the risks of a deployment, with their remedies, and explain recent failovers
    Doctor(ops::doctor::Options),
    /// Enable, disable, show or recover lossless mode, in which no acknowledged write is lost
    Lossless(ops::lossless::Options),
    /// Save a deployment in a directory or on S3, and restore it into any other
    Backup(backup::Options),
    /// Keep a deployment at another site up to date, and switch to it
    Mirror(Box<backup::mirror::Options>),
    /// Change the number of shards or replicas of a deployment, and wait until its data has moved
    Scale(ops::scale::Options),
    /// Turn TLS on or off in a deployment while it serves
    Tls(ops::tls_mode::Options),
    /// Report what would block a migration from a running Redis or Valkey server or cluster
    Preflight(preflight::Options),
    /// Move a running Redis or Valkey server, Sentinel setup or cluster into a deployment
    Migrate(Box<backup::mirror::migrate::Options>),
    /// Install the binary, symlinks with Redis's and Valkey's names, and sample configuration files
    Install(install::Options),
    /// Create, check and reshard clusters: holdfast cluster help
    #[command(disable_help_flag = true)]
    Cluster {
        /// The arguments of redis-cli --cluster
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
}

fn main() -> ExitCode {
    driver::allocator::limit_libc_arenas();
    panics::abort_on_panic();
    let words: Vec<OsString> = std::env::args_os().collect();
    let program = words.first().and_then(|word| Path::new(word).file_name()?.to_str());
    // Re-executed with a process title; the arguments are in the environment.
    if words.len() < 2 && process::inherited_args().is_some() {
        return server::main(&[]);
    }
    if program == Some("nutcracker") {
        return proxy::nutcracker::main(&words[1..]);
    }
    if let Some((tool, args)) = redis_tool(program, &words) {
        if !matches!(tool, "server" | "sentinel") {
            panics::exit_on_print_failure();
        }
        return run(tool, &args);
    }
    let args: Vec<String> = match words.iter().cloned().map(OsString::into_string).collect() {
        Ok(args) => args,
        Err(arg) => {
            eprintln!("holdfast: {arg:?} is not valid UTF-8; pass binary values with 'cli -x'");
            return ExitCode::FAILURE;
        }
    };
    if args.get(1).is_none_or(|word| word != "up") {
        panics::exit_on_print_failure();
    }
    match (program, args.get(1).map(String::as_str)) {
        (Some("create-cluster"), _) => return local::main("create-cluster", &args[1..]),
        (Some("redis-trib.rb" | "redis-trib"), _) => return ops::cluster::main(&args[1..]),
        (_, Some("local")) => return local::main("holdfast local", &args[2..]),
        (_, Some("cluster")) => return ops::cluster::main(&args[2..]),
        _ => {}
    }
    let matches = help::with_groups(Cli::command()).get_matches();
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    run_tool(cli.command, &args)
}

/// Runs a subcommand that clap has parsed from `args`.
fn run_tool(tool: Tool, args: &[String]) -> ExitCode {
    if let Tool::Backup(_)
    | Tool::Mirror(_)
    | Tool::Proxy(_)
    | Tool::Check(_)
    | Tool::Example(_)
    | Tool::Up(_)
    | Tool::Dashboard(_) = tool
    {
        process::hide_passwords(args);
    }
    let result: Result<bool, Box<dyn Error>> = match tool {
        Tool::Server { args } => return run("server", &bytes(args)),
        Tool::Sentinel { args } => return run("sentinel", &bytes(args)),
        Tool::Cli { args } => return run("cli", &bytes(args)),
        Tool::Bench { args } => return run("bench", &bytes(args)),
        Tool::CheckRdb { args } => return run("check-rdb", &bytes(args)),
        Tool::CheckAof { args } => return run("check-aof", &bytes(args)),
        Tool::Up(options) => up::run(&options).map(|()| true).map_err(Box::from),
        Tool::Install(options) => install::run(&options).map(|()| true).map_err(Box::from),
        Tool::Check(options) => check::run(&options),
        Tool::Dashboard(options) => ops::dashboard::run(&options).map(|()| true),
        Tool::Doctor(options) => ops::doctor::run(&options),
        Tool::Lossless(options) => ops::lossless::run(&options),
        Tool::Backup(options) => backup::run(&options).map_err(Box::from),
        Tool::Mirror(options) => backup::mirror::run(&options).map(|()| true).map_err(Box::from),
        Tool::Scale(options) => ops::scale::run(&options).map(|()| true).map_err(Box::from),
        Tool::Tls(options) => ops::tls_mode::run(&options).map(|()| true).map_err(Box::from),
        Tool::Migrate(options) => {
            backup::mirror::migrate::run(&options).map(|()| true).map_err(Box::from)
        }
        Tool::Preflight(options) => preflight::run(&options),
        Tool::Proxy(options) => proxy::run(&options).map_err(Box::from),
        Tool::Example(options) => example::run(&options).map(|()| true),
        Tool::Local { args } => return local::main("holdfast local", &args),
        Tool::Cluster { args } => return ops::cluster::main(&args),
    };
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("holdfast: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Pairs of Redis program name and subcommand. These tools bypass clap because their arguments
/// follow Redis's syntax and may be arbitrary bytes.
const REDIS_TOOLS: [(&str, &str); 6] = [
    ("redis-server", "server"),
    ("redis-sentinel", "sentinel"),
    ("redis-cli", "cli"),
    ("redis-benchmark", "bench"),
    ("redis-check-rdb", "check-rdb"),
    ("redis-check-aof", "check-aof"),
];

/// Returns the selected entry of `REDIS_TOOLS` and its arguments.
fn redis_tool(program: Option<&str>, words: &[OsString]) -> Option<(&'static str, Vec<Vec<u8>>)> {
    let redis_name = program.map(|program| program.replacen("valkey-", "redis-", 1));
    let by_name = REDIS_TOOLS.iter().find(|(name, _)| redis_name.as_deref() == Some(name));
    let (tool, own) = match (by_name, program) {
        (Some((_, tool)), _) => (tool, 1),
        (None, Some(program)) if install::is_alias(program) => return None,
        _ => (&REDIS_TOOLS.iter().find(|(_, tool)| words.get(1).is_some_and(|w| w == tool))?.1, 2),
    };
    Some((tool, words[own..].iter().map(|word| word.as_bytes().to_vec()).collect()))
}

fn run(tool: &str, args: &[Vec<u8>]) -> ExitCode {
    match tool {
        "server" => server::main(args),
        "sentinel" => server::main(&[args, &[Vec::from("--sentinel")]].concat()),
        "cli" => cli::cluster_arguments(args).map_or_else(|| cli::main(args), manage_cluster),
        "bench" => benchmark::main(args),
        "check-rdb" => cli::file_check::rdb::main(args),
        _ => cli::file_check::aof::main(args),
    }
}

/// `redis-cli --cluster`.
fn manage_cluster(args: Vec<Vec<u8>>) -> ExitCode {
    match args.into_iter().map(String::from_utf8).collect::<Result<Vec<_>, _>>() {
        Ok(args) => ops::cluster::main(&args),
        Err(_) => {
            eprintln!("The arguments of --cluster must be valid UTF-8");
            ExitCode::FAILURE
        }
    }
}

fn bytes(args: Vec<String>) -> Vec<Vec<u8>> {
    args.into_iter().map(String::into_bytes).collect()
}
