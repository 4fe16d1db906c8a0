//! Builds the configuration from redis-server's arguments: a file, standard input and flags.

use crate::process::path_of;
use config::{Config, SentinelLine};
use std::ffi::OsStr;
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use wire::text_file::{MAX_BYTES, TOO_LARGE};

/// Lets other containers connect without a password, as the official images do, but no client with
/// a public address. A `protected-mode` directive overrides it.
const UNPROTECTED_FLAG: &[u8] = b"--unprotected-by-default";

/// The configuration and its origin.
pub(crate) struct Settings {
    pub(crate) config: Config,
    /// The `sentinel ...` directives.
    pub(crate) sentinel: Vec<SentinelLine>,
    /// Standard input was consumed, so a re-executed process cannot read it.
    pub(crate) from_stdin: bool,
}

/// Reads the file, if named; then standard input, if the first or last argument is `-`; then the
/// `--directive` arguments. Later values win. `--sentinel` in any position selects Sentinel mode.
pub(crate) fn read(args: &[Vec<u8>]) -> Result<Settings, String> {
    let for_sentinel = args.iter().any(is_sentinel_flag);
    // The image's `redis-server` appends it to its own arguments.
    let is_unprotected = args.last().is_some_and(|arg| arg == UNPROTECTED_FLAG);
    let args = &args[..args.len() - usize::from(is_unprotected)];
    let args: Vec<Vec<u8>> = args.iter().filter(|arg| !is_sentinel_flag(arg)).cloned().collect();
    let mut text = Vec::new();
    let mut path = String::new();
    let mut rest = &args[..];
    if let Some((file, behind)) = args.split_first()
        && !file.starts_with(b"-")
    {
        text = read_file(path_of(file))?;
        path = std::path::absolute(path_of(file))
            .unwrap_or_else(|_| path_of(file).into())
            .to_string_lossy()
            .into_owned();
        rest = behind;
    }
    let dash = |word: Option<&Vec<u8>>| word.is_some_and(|word| word == b"-");
    let mut from_stdin = false;
    if dash(args.first()) {
        (from_stdin, rest) = (true, &rest[1..]);
    }
    if dash(rest.last()) {
        (from_stdin, rest) = (true, &rest[..rest.len() - 1]);
    }
    if from_stdin {
        text.push(b'\n');
        let input = read_limited(std::io::stdin());
        text.extend(input.map_err(|why| format!("Fatal error, can't read standard input: {why}"))?);
    }
    // An empty line before the flags keeps the numbers of lines as Redis counts them.
    text.push(b'\n');
    text.extend(config::lines_of_arguments(rest));
    let (mut config, sentinel) = if for_sentinel {
        config::read_sentinel(&text, &mut included)?
    } else if is_unprotected {
        (config::read_unprotected(&text, &mut included)?, Vec::new())
    } else {
        (config::read(&text, &mut included)?, Vec::new())
    };
    config.process.source.path = path;
    Ok(Settings { config, sentinel, from_stdin })
}

/// Whether an argument of redis-server asks for a Sentinel.
pub(crate) fn is_sentinel_flag(arg: &Vec<u8>) -> bool {
    arg == b"--sentinel"
}

fn read_file(file: &Path) -> Result<Vec<u8>, String> {
    let path = std::path::absolute(file).unwrap_or_else(|_| file.into());
    let text = read_text(&path).map_err(|error| {
        let why = error.to_string();
        let why = why.split(" (os error").next().unwrap_or_default();
        format!("Fatal error, can't open config file '{}': {why}", path.display())
    })?;
    Ok(wire::text_file::normalize(&text).into_owned())
}

/// Reads a configuration or ACL file. The path may be that of a dump or a device by mistake.
pub(crate) fn read_text(path: &Path) -> std::io::Result<Vec<u8>> {
    let file = std::fs::File::open(path)?;
    if file.metadata()?.len() > MAX_BYTES {
        return Err(std::io::Error::other(TOO_LARGE));
    }
    read_limited(file)
}

fn read_limited(input: impl Read) -> std::io::Result<Vec<u8>> {
    let mut text = Vec::new();
    if input.take(MAX_BYTES + 1).read_to_end(&mut text)? as u64 > MAX_BYTES {
        return Err(std::io::Error::other(TOO_LARGE));
    }
    Ok(text)
}

/// Reads the files that an `include` pattern matches, sorted by name. A glob may match none.
fn included(pattern: &[u8]) -> Result<Vec<Vec<u8>>, String> {
    let path = path_of(pattern);
    let name = path.file_name().map(OsStr::as_bytes);
    let Some(name) = name.filter(|name| name.iter().any(|byte| b"*?[".contains(byte))) else {
        return Ok(vec![read_file(path)?]);
    };
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty());
    let dir = dir.unwrap_or_else(|| Path::new("."));
    let Ok(entries) = std::fs::read_dir(dir) else { return Ok(Vec::new()) };
    let mut files: Vec<PathBuf> = entries
        .flatten()
        .filter(|entry| wire::glob::matches(name, entry.file_name().as_bytes()))
        .map(|entry| entry.path())
        .collect();
    files.sort();
    files.iter().map(|file| read_file(file)).collect()
}
