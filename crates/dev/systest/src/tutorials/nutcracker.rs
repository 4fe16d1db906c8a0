//! nutcracker as an operator runs it. The init scripts need root.

use super::sandbox::{Sandbox, free, until};
use crate::twemproxy;
use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::io::Read;
use std::net::{Ipv4Addr, TcpStream};
use std::path::PathBuf;
use testkit::{Daemon, holdfast_command, run_checked};

const INIT: &str = include_str!("nutcracker/init.sh");
/// The ports of the installed file: of its pool and of that one's server.
const POOL: u16 = 22121;
const SERVER: u16 = 6379;
pub(super) const STATS: u16 = 22222;

pub(super) fn run(sandbox: &mut Sandbox) -> Result<()> {
    run_checked(holdfast_command(&["install", "--prefix"]).arg(sandbox.path("prefix")))?;
    let good = fs::read_to_string(sandbox.path("prefix/share/nutcracker.yml"))?;
    fs::write(sandbox.path("bad.yml"), good.replace("6379:1", "6379"))?;
    fs::write(sandbox.path("nutcracker.yml"), good)?;
    for (file, status, verdict) in [("nutcracker.yml", 0, "ok"), ("bad.yml", 1, "invalid")] {
        let (code, said) = sandbox.sh(&format!("nutcracker -t -c {file}"))?;
        let last = format!("nutcracker: configuration file '{file}' syntax is {verdict}\n");
        ensure!(code == status && said.ends_with(&last), "{file}: rc {code}: {said}");
    }
    background(sandbox)?;
    scripts(sandbox)
}

fn background(sandbox: &mut Sandbox) -> Result<()> {
    [POOL, STATS].into_iter().try_for_each(free)?;
    sandbox.serve(SERVER, &["--save", ""])?;
    let (code, said) =
        sandbox.sh("nutcracker -d -c nutcracker.yml -o log -p pid -s 22222 -i 10")?;
    ensure!(code == 0 && said.is_empty(), "rc {code}: {said}");
    let pid = || Pid::from_raw(fs::read_to_string(sandbox.path("pid")).ok()?.trim().parse().ok()?);
    until("there is a pid file", || Ok(pid().is_some()))?;
    let daemon = Daemon(pid().context("the pid file is gone")?, Signal::TERM);
    until("the proxy serves", || Ok(sandbox.query(POOL, "set foo bar")? == "OK"))?;
    ensure!(sandbox.query(SERVER, "get foo")? == "bar");
    let told = stats_with("\"client_eof\":1,")?;
    ensure!(told.contains("\"requests\":1, \"request_bytes\":31,"), "{told}");
    sandbox.fact("stats", told);
    fs::rename(sandbox.path("log"), sandbox.path("log.1"))?;
    kill_process(daemon.0, Signal::HUP)?;
    until("a new log is begun", || Ok(sandbox.path("log").exists()))?;
    ensure!(sandbox.query(POOL, "get foo")? == "bar");
    drop(daemon);
    until("the proxy has ended", || Ok(free(POOL).and(free(STATS)).is_ok()))
}

/// Polls the stats port until it contains this text, and returns the statistics without times.
/// nutcracker aggregates its counters only periodically.
pub(super) fn stats_with(wanted: &str) -> Result<String> {
    let mut told = String::new();
    let waited = until(wanted, || {
        told.clear();
        TcpStream::connect((Ipv4Addr::LOCALHOST, STATS))?.read_to_string(&mut told)?;
        Ok(told.contains(wanted))
    });
    waited.with_context(|| told.clone())?;
    let timeless = |field: &&str| !field.contains("uptime") && !field.contains("timestamp");
    Ok(told.split_inclusive(", ").filter(timeless).collect())
}

/// twemproxy's, Debian's and ours; who serves after `reload` is the script's own choice.
fn scripts(sandbox: &Sandbox) -> Result<()> {
    for (script, reloaded) in [
        (twemproxy::obtain()?.join("scripts/nutcracker.init"), "new"),
        (PathBuf::from("/etc/init.d/nutcracker"), "same"),
        (sandbox.path("prefix/share/nutcracker.init"), "same"),
    ] {
        let mut command = twemproxy::apart(INIT);
        command.arg(&script).arg(sandbox.path("nutcracker.yml"));
        let output = command.env("PATH", sandbox.search_path()).output()?;
        let expected = format!(
            "status 3 nobody; start 0 new; status 0 same; restart 0 new; reload 0 {reloaded}; \
             status 0 same; stop 0 nobody; status 3 nobody; "
        );
        let [steps, said] =
            [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
        ensure!(steps == expected, "{}: {steps}\n{said}", script.display());
    }
    Ok(())
}
