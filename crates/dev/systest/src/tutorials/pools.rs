//! twemproxy's sample configuration, served by nutcracker and by Holdfast in front of the same
//! servers.

use super::nutcracker::{STATS, stats_with};
use super::sandbox::{Sandbox, free, until};
use crate::twemproxy;
use anyhow::{Context, Result, ensure};
use std::fs;
use std::ops::Range;
use std::time::{Duration, Instant};
use testkit::Program;
use testkit::client::{Client, requests};

/// The sample's pool `beta`, and its servers.
const BETA: u16 = 22122;
const SERVERS: Range<u16> = 6380..6384;
const KEYS: usize = 10_000;
/// `server_failure_limit` and `server_retry_timeout`, where a server dies.
const FAILURES: usize = 3;
const RETRY: Duration = Duration::from_secs(2);

pub(super) fn run(sandbox: &mut Sandbox) -> Result<()> {
    let sample = fs::read_to_string(twemproxy::obtain()?.join("conf/nutcracker.yml"))?;
    let sample = sample.replace("/tmp/gamma", &sandbox.path("gamma").to_string_lossy());
    let eject = format!(
        "auto_eject_hosts: true\n  server_failure_limit: {FAILURES}\n  server_retry_timeout: {}",
        RETRY.as_millis()
    );
    // nutcracker connects to the memcached servers of `gamma`, so these ports must be unused.
    [11212, 11213].into_iter().try_for_each(free)?;
    SERVERS
        .into_iter()
        .try_for_each(|port| sandbox.serve_with(Program::Holdfast, port, None, &["--save", ""]))?;
    let mut seen = Vec::new();
    for side in [Program::Redis, Program::Holdfast] {
        let mut client = start(sandbox, side, &sample)?;
        let places = places(sandbox, &mut client)?;
        drop(client);
        // Before any request is split: nutcracker counts no parts, and too many bytes for MSET's.
        let counts = counts()?;
        fragments(&mut Client::connect(BETA))?;
        refusals(side)?;
        let mut client =
            start(sandbox, side, &sample.replacen("auto_eject_hosts: false", &eject, 1))?;
        let heir = ejection(sandbox, side, &mut client, &places[0][0]).context(side.name())?;
        seen.push((places, counts, heir));
    }
    let (theirs, ours) = (&seen[0], &seen[1]);
    ensure!(theirs.0 == ours.0, "keys are on other servers than nutcracker's");
    println!("keys on each server: {:?}", ours.0.iter().map(Vec::len).collect::<Vec<_>>());
    ensure!(theirs.1 == ours.1, "nutcracker counts\n{}\nand we\n{}", theirs.1, ours.1);
    ensure!(theirs.2 == ours.2, "a dead server's key goes to {}, not to {}", ours.2, theirs.2);
    let log = sandbox.log(BETA)?;
    for pool in ["gamma", "delta", "omega"] {
        ensure!(log.contains(&format!("Pool \"{pool}\" is for memcached")), "{pool}: {log}");
    }
    Ok(())
}

/// Starts a proxy in place of the last one, with empty servers; its first client.
fn start(sandbox: &mut Sandbox, side: Program, settings: &str) -> Result<Client> {
    sandbox.kill(BETA);
    [BETA, STATS].into_iter().try_for_each(free)?;
    SERVERS.into_iter().try_for_each(|port| sandbox.query(port, "flushall").map(drop))?;
    fs::write(sandbox.path("nutcracker.yml"), settings)?;
    let mut command = sandbox.program(side, "nutcracker");
    command.args(["-c", "../nutcracker.yml", "-o", "log", "-i", "10"]);
    sandbox.launch(BETA, command)?;
    Ok(Client::connect(BETA))
}

/// Writes keys, a tenth of them with a tag; which of them each server has then.
fn places(sandbox: &Sandbox, client: &mut Client) -> Result<Vec<Vec<String>>> {
    for n in 0..KEYS {
        let key = if n % 10 == 0 { format!("mail:{{{n}:user}}") } else { format!("{n}:user") };
        says(client, &format!("SET {key} {n}"), "+OK")?;
    }
    let mut places = Vec::new();
    for port in SERVERS {
        let mut keys: Vec<String> =
            sandbox.query(port, "keys '*'")?.lines().map(String::from).collect();
        ensure!(!keys.is_empty(), "{port} has no keys");
        keys.sort();
        places.push(keys);
    }
    ensure!(places.iter().map(Vec::len).sum::<usize>() == KEYS);
    Ok(places)
}

/// Requests with keys of all servers.
fn fragments(client: &mut Client) -> Result<()> {
    let words = |word: fn(u32) -> String| (0..100).map(word).collect::<Vec<_>>().join(" ");
    let keys = words(|n| format!("{n}:part"));
    says(client, &format!("MSET {}", words(|n| format!("{n}:part {n}"))), "+OK")?;
    says(client, &format!("MGET none {keys}"), &format!("[(null) {}]", words(|n| n.to_string())))?;
    says(client, &format!("DEL {keys} none"), ":100")
}

/// The statistics of `beta` once its only client has disconnected.
fn counts() -> Result<String> {
    let told = stats_with("\"client_eof\":1,")?;
    let (_, beta) = told.split_once("\"beta\"").context("no pool beta")?;
    Ok(beta.split("}}").next().unwrap_or_default().to_string())
}

/// nutcracker closes the connection; Holdfast replies.
fn refusals(side: Program) -> Result<()> {
    for (line, ours) in [
        ("KEYS 9999:*", "[9999:user]"),
        ("SELECT 1", "-ERR DB index is out of range"),
        ("MULTI", "+OK"),
    ] {
        let mut client = Client::connect(BETA);
        client.send(&requests([line]));
        let said = client.rest_or_reply();
        ensure!(
            said == if side == Program::Holdfast { ours } else { "" },
            "{side:?}, {line}: {said}"
        );
    }
    Ok(())
}

/// Kills and restarts the first server, which has this key. Returns the server that has the key
/// meanwhile.
fn ejection(sandbox: &mut Sandbox, side: Program, client: &mut Client, key: &str) -> Result<u16> {
    let (set, get) = (format!("SET {key} here"), format!("GET {key}"));
    says(client, &set, "+OK")?;
    sandbox.kill(SERVERS.start);
    stats_with("\"server_eof\":1,")?;
    let began = Instant::now();
    // Only nutcracker counts the closed idle connection as a failure.
    let counted = if side == Program::Holdfast { 0 } else { 1 };
    (counted..FAILURES).try_for_each(|_| says(client, &set, "-ERR Connection refused"))?;
    says(client, &set, "+OK")?;
    stats_with("\"server_ejects\":1,")?;
    let heir = SERVERS.skip(1).find(|port| Client::connect(*port).line(&get) == "here");
    sandbox.serve_with(Program::Holdfast, SERVERS.start, None, &["--save", ""])?;
    sandbox.query(SERVERS.start, &format!("set {key} back"))?;
    until("the server is asked again", || Ok(client.line(&get) == "back"))?;
    let took = began.elapsed();
    ensure!((RETRY..2 * RETRY).contains(&took), "it is back after {took:?}");
    heir.context("no other server has taken the key")
}

fn says(client: &mut Client, line: &str, reply: &str) -> Result<()> {
    let said = client.line(line);
    ensure!(said == reply, "{line}: {said:?}, not {reply:?}");
    Ok(())
}
