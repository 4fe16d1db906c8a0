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
    let mut counts = Vec::new();
    for side in [Program::Redis, Program::Holdfast] {
        let mut client = start(sandbox, side, &sample)?;
        for n in 0..KEYS {
            let key = if n % 10 == 0 { format!("mail:{{{n}:user}}") } else { format!("{n}:user") };
            says(&mut client, &format!("SET {key} {n}"), "+OK")?;
        }
        drop(client);
        counts.push(statistics()?);
        refusals(side)?;
        let key = sandbox.query(SERVERS.start, "randomkey")?;
        let settings = sample.replacen("auto_eject_hosts: false", &eject, 1);
        let mut client = start(sandbox, side, &settings)?;
        ejection(sandbox, side, &mut client, &key).context(side.name())?;
    }
    ensure!(
        counts[0] == counts[1],
        "nutcracker counts\n{}\nand Holdfast\n{}",
        counts[0],
        counts[1]
    );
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

/// The statistics of `beta` once its only client has disconnected.
fn statistics() -> Result<String> {
    let told = stats_with("\"client_eof\":1,")?;
    let (_, beta) = told.split_once("\"beta\"").context("no pool beta")?;
    Ok(beta.split("}}").next().unwrap_or_default().to_string())
}

/// nutcracker closes the connection; Holdfast replies.
fn refusals(side: Program) -> Result<()> {
    for line in ["KEYS 9999:*", "SELECT 1", "MULTI"] {
        let mut client = Client::connect(BETA);
        client.send(&requests([line]));
        let said = client.rest_or_reply();
        let is_refused =
            if side == Program::Holdfast { said.contains("is rejected") } else { said.is_empty() };
        ensure!(is_refused, "{side:?}, {line}: {said}");
    }
    Ok(())
}

/// Kills and restarts the first server, which has this key.
fn ejection(sandbox: &mut Sandbox, side: Program, client: &mut Client, key: &str) -> Result<()> {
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
    sandbox.serve_with(Program::Holdfast, SERVERS.start, None, &["--save", ""])?;
    sandbox.query(SERVERS.start, &format!("set {key} back"))?;
    until("the server is asked again", || Ok(client.line(&get) == "back"))?;
    let took = began.elapsed();
    ensure!((RETRY..2 * RETRY).contains(&took), "it is back after {took:?}");
    Ok(())
}

fn says(client: &mut Client, line: &str, reply: &str) -> Result<()> {
    let said = client.line(line);
    ensure!(said == reply, "{line}: {said:?}, not {reply:?}");
    Ok(())
}
