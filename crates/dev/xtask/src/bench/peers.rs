//! Finds or builds the servers to measure.
//!
//! Valkey is built from Debian's source package and kept in the user's cache.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use super::options::Options;
use testkit::measured::CommandLine;
use testkit::peers::{cached_valkey, on_path};
use testkit::{Certificates, Program};

/// Returns Holdfast, then Valkey and Redis if available, then the `--floor` server.
pub(crate) fn programs(options: &Options) -> Result<Vec<CommandLine>> {
    let mut programs = vec![ours(options)?];
    match valkey(options)? {
        Some(path) => programs.push(CommandLine::server(Program::Valkey, path)),
        None => eprintln!("Valkey not found: build it with --build-peers, or pass --valkey PATH"),
    }
    match on_path("redis-server") {
        Some(path) => programs.push(CommandLine::server(Program::Redis, path)),
        None => eprintln!("no redis-server on the PATH"),
    }
    if let Some(line) = &options.floor {
        let command: Vec<String> = line.split_whitespace().map(str::to_string).collect();
        ensure!(!command.is_empty(), "--floor is empty");
        programs.push(CommandLine { name: "floor".into(), command });
    }
    Ok(programs)
}

/// Holdfast, Valkey and Redis 8.8.
pub(crate) fn with_redis_8(options: &Options) -> Result<[CommandLine; 3]> {
    let redis = CommandLine::server(Program::Redis88, Program::Redis88.locate()?);
    Ok([ours(options)?, any_valkey(options)?, redis])
}

/// Holdfast: the binary given by `--ours`, or the `dist` build of this tree.
pub(crate) fn ours(options: &Options) -> Result<CommandLine> {
    let path = match &options.ours {
        Some(path) => path.canonicalize().with_context(|| format!("{}", path.display()))?,
        None => testkit::tree::build_dist()?,
    };
    Ok(CommandLine::server(Program::Holdfast, path))
}

/// The Valkey of [`programs`], or conda-forge's if that has not been built.
pub(crate) fn any_valkey(options: &Options) -> Result<CommandLine> {
    let path = valkey(options)?.map_or_else(|| Program::Valkey.locate(), Ok)?;
    eprintln!("comparing with {}", path.display());
    Ok(CommandLine::server(Program::Valkey, path))
}

fn valkey(options: &Options) -> Result<Option<PathBuf>> {
    if let Some(path) = &options.valkey {
        return Ok(Some(path.canonicalize().with_context(|| format!("{}", path.display()))?));
    }
    if options.shape.tls {
        // The build from Debian's source package has no TLS.
        return Program::Valkey.locate().map(Some);
    }
    cached_valkey(options.build_peers)
}

/// Makes a server accept only TLS 1.3 on its port.
pub(crate) fn require_tls(program: &mut CommandLine, certificates: &Certificates) {
    let directives = ["--port", "0", "--tls-port", "{port}", "--tls-protocols", "TLSv1.3"];
    program.command.extend(directives.map(String::from));
    program.command.extend(certificates.server_args());
}

/// The command line of a primary or replica whose link survives any lag.
pub(crate) fn for_replication(program: &CommandLine) -> CommandLine {
    program.with("--repl-diskless-sync-delay 0 --client-output-buffer-limit replica 0 0 0")
}
