//! Measures the time to load an AOF with `--keys` mixed keys, from commands and from a rewritten
//! base file. Compares with Valkey if it is built.

use super::{Options, is_idle, ours, poll};
use anyhow::{Result, ensure};
use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::time::Instant;
use testkit::client::request;
use testkit::measured::{CommandLine, median};
use testkit::peers::cached_valkey;
use testkit::{Program, Server, TestDir, try_wait_until};

/// Each of them loads the same files, in turn.
pub(crate) fn run(options: &Options) -> Result<()> {
    let dir = TestDir::new();
    write_aof(&dir, options.keys)?;
    let ours = ours(options);
    let valkey = cached_valkey(false)?.map(|path| CommandLine::server(Program::Valkey, path));
    println!("{} mixed keys, seconds until they are served:", options.keys);
    println!("{:>10} {:>10} {:>10} {:>8}", "", "holdfast", "valkey", "ratio");
    for what in ["commands", "a base"] {
        if what == "a base" {
            let (server, _) = load(&dir, &ours, options.keys)?;
            let mut client = server.connect()?;
            client.query("BGREWRITEAOF")?;
            poll("the rewrite does not end", || is_idle(&mut client, "aof_rewrite_in_progress"))?;
        }
        let mut ratios = Vec::new();
        for _ in 0..options.rounds {
            let took = load(&dir, &ours, options.keys)?.1;
            let Some(valkey) = &valkey else {
                println!("{what:>10} {took:>10.2}");
                continue;
            };
            let theirs = load(&dir, valkey, options.keys)?.1;
            ratios.push(theirs / took);
            println!("{what:>10} {took:>10.2} {theirs:>10.2} {:>8.2}", theirs / took);
        }
        if !ratios.is_empty() {
            println!("from {what}: {:.2} times as fast", median(ratios));
        }
    }
    Ok(())
}

fn write_aof(dir: &TestDir, keys: u64) -> Result<()> {
    let parts = dir.file("appendonlydir");
    fs::create_dir_all(&parts)?;
    let manifest = "file appendonly.aof.1.incr.aof seq 1 type i\n";
    fs::write(parts.join("appendonly.aof.manifest"), manifest)?;
    let mut file = BufWriter::new(File::create(parts.join("appendonly.aof.1.incr.aof"))?);
    for n in 0..keys {
        file.write_all(&request(&command(n)))?;
    }
    Ok(file.flush()?)
}

/// Starts a server on the directory, and waits until it serves.
fn load(dir: &TestDir, program: &CommandLine, keys: u64) -> Result<(Server, f64)> {
    let began = Instant::now();
    let mut program = program.with("--appendonly yes --auto-aof-rewrite-percentage 0 --dir");
    program.command.push(dir.data().display().to_string());
    let server = program.start()?;
    let mut client = server.connect()?;
    try_wait_until("the AOF is loaded", || Ok(client.query("PING").is_ok()))?;
    let took = began.elapsed().as_secs_f64();
    let loaded = client.query("DBSIZE")?;
    ensure!(loaded == keys.to_string(), "{loaded} of {keys} keys");
    Ok((server, took))
}

/// Half of them strings, and as many small hashes as lists, sets and sorted sets.
fn command(n: u64) -> Vec<String> {
    let (name, kind) = match n % 8 {
        4 => ("HSET", "hash"),
        5 => ("RPUSH", "list"),
        6 => ("SADD", "set"),
        7 => ("ZADD", "zset"),
        _ => ("SET", "string"),
    };
    let mut words = vec![name.to_string(), format!("{kind}:{n:08}")];
    match name {
        // Digits that do not repeat: as little as usual can be compressed.
        "SET" => words.push((0..2 + n % 12).map(|i| format!("{:016x}", mixed(n + i))).collect()),
        "HSET" => words.extend((0..5).flat_map(|i| [format!("field{i}"), format!("value{n}")])),
        "ZADD" => words.extend((0..5).flat_map(|i| [(n + i).to_string(), format!("member{i}")])),
        _ => words.extend((0..5).map(|i| format!("element{}", mixed(n + i) % 1_000_000))),
    }
    words
}

fn mixed(n: u64) -> u64 {
    let n = (n ^ (n >> 31)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    n ^ (n >> 29)
}
