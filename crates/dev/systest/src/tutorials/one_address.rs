//! As with Codis, a client that uses a single address is unaffected by slot migration. Both runs
//! use Holdfast's proxy and Redis's client.

use super::sandbox::{Sandbox, free, until};
use super::view::node;
use anyhow::{Result, ensure};
use std::fs::{self, File};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use testkit::{Program, with_load};

const PROXY: u16 = 6379;
const COUNTERS: usize = 1000;

pub(super) fn run(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.cluster()?;
    free(PROXY)?;
    let mut proxy = sandbox.program(Program::Holdfast, "holdfast");
    proxy.args(["proxy", "--cluster", "127.0.0.1:7000"]);
    sandbox.launch(PROXY, proxy)?;
    until("the proxy serves", || Ok(sandbox.query(PROXY, "dbsize")? == "0"))?;
    let typed = |n| format!("incr key:{n}\nmget key:{n} key:{}\n", n / 2);
    fs::write(sandbox.path("typed"), (0..COUNTERS).map(typed).collect::<String>())?;
    let sandbox = &*sandbox;
    raise(sandbox, 1)?;
    let id = sandbox.query(7000, "cluster myid")?;
    let line = format!("reshard 127.0.0.1:7000 --from all --to {id} --slots 2000 --yes");
    let load = |stop: &AtomicBool| {
        let mut rounds = 1;
        while !stop.load(Relaxed) {
            rounds += 1;
            raise(sandbox, rounds)?;
        }
        Ok(rounds)
    };
    let (rounds, _) =
        with_load(load, || sandbox.trib_succeeds(&line, "Ready to move 2000 slots."))?;
    until("the slots have moved", || Ok(node(sandbox, 7000, 7000)?.size() == 7461))?;
    raise(sandbox, rounds + 1)?;
    let mut redirected = 0;
    for port in 7000..7003 {
        for field in ["errorstat_MOVED", "errorstat_ASK"] {
            let count = sandbox.field(port, field)?;
            redirected += count.strip_prefix("count=").map_or(Ok(0), str::parse::<u64>)?;
        }
    }
    ensure!(redirected > 0, "the proxy had nothing to hide");
    let requests = 2 * COUNTERS * (rounds - 1);
    println!("{requests} requests while slots moved, {redirected} redirections hidden, 0 errors");
    Ok(())
}

/// Increments every counter and reads it together with an earlier one. Every reply must be the new
/// value.
fn raise(sandbox: &Sandbox, to: usize) -> Result<()> {
    let mut cli = sandbox.program(Program::Redis, "redis-cli");
    let output = cli.stdin(File::open(sandbox.path("typed"))?).output()?;
    let shown = String::from_utf8([output.stdout, output.stderr].concat())?;
    let other = shown.lines().find(|line| line.parse() != Ok(to));
    ensure!(other.is_none(), "redis-cli shows {other:?}, not {to}");
    ensure!(shown.lines().count() == 3 * COUNTERS, "replies are missing in round {to}");
    Ok(())
}
