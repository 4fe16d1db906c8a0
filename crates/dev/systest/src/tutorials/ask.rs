//! A manual slot migration, and the redirections that clients receive at each step.

use super::sandbox::{PORTS, Sandbox, until};
use anyhow::{Context, Result, ensure};
use testkit::Pty;

/// The owner of slot 866, and who gets it.
const FROM: u16 = 7000;
const TO: u16 = 7001;
const ASK: &str = "ASK 866 127.0.0.1:7001";
const STAYS: &str = "MOVED 866 127.0.0.1:7000";
const AGAIN: &str = "TRYAGAIN Multiple keys request during rehashing of slot";

pub(super) fn run(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.cluster()?;
    for key in ["hello", "{hello}2", "{hello}3"] {
        sandbox.expect(FROM, &format!("set {key} world"), "OK")?;
    }
    let (from, to) = (sandbox.query(FROM, "cluster myid")?, sandbox.query(TO, "cluster myid")?);
    sandbox.expect(TO, &format!("cluster setslot 866 importing {from}"), "OK")?;
    sandbox.expect(FROM, &format!("cluster setslot 866 migrating {to}"), "OK")?;
    open(sandbox)?;
    sessions(sandbox)?;
    half(sandbox)?;
    moved(sandbox, &to)
}

/// The same over one connection, line by line.
fn says_after_asking(sandbox: &Sandbox, line: &str, text: &str) -> Result<()> {
    let typed = format!("printf 'asking\\n{line}\\n' | redis-cli -p {TO}");
    let (_, said) = sandbox.sh(&typed)?;
    ensure!(said.trim_end() == format!("OK\n{text}").trim_end(), "asking, {line}: {said:?}");
    Ok(())
}

/// All keys are still where they were.
fn open(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.expect(FROM, "get hello", "world")?;
    sandbox.expect(FROM, "get {hello}absent", ASK)?;
    sandbox.expect(FROM, "set {hello}absent 1", ASK)?;
    sandbox.expect(FROM, "mget hello {hello}2", "world\nworld")?;
    sandbox.expect(FROM, "mget hello {hello}absent", AGAIN)?;
    sandbox.expect(TO, "get {hello}absent", STAYS)?;
    says_after_asking(sandbox, "get {hello}absent", "")?;
    // It holds for one command.
    says_after_asking(sandbox, "get {hello}absent\\nget {hello}absent", &format!("\n{STAYS}"))?;
    sandbox.expect(7002, "get hello", STAYS)?;
    sandbox.fact("open", format!("{ASK}; {STAYS}; {AGAIN}"));
    Ok(())
}

/// A reader's client goes where it is asked to, and shows it.
fn sessions(sandbox: &mut Sandbox) -> Result<()> {
    for client in sandbox.clients() {
        let mut cli = sandbox.cli(*client, &["-c", "-p", "7000"])?;
        session(&mut cli).with_context(|| format!("with the redis-cli of {}", client.name()))?;
        ensure!(cli.finish()? == 0, "it ends with an error");
    }
    Ok(())
}

fn session(cli: &mut Pty) -> Result<()> {
    let (here, there) = ("127.0.0.1:7000> ", "127.0.0.1:7001> ");
    let redirected = "-> Redirected to slot [866] located at 127.0.0.1:";
    cli.expect(here)?;
    cli.enter("get hello")?;
    for shown in ["\"world\"", here] {
        cli.expect(shown)?;
    }
    cli.enter("get {hello}absent")?;
    for shown in [redirected, "7001", "(nil)", there] {
        cli.expect(shown)?;
    }
    // The slot is not there yet.
    cli.enter("get hello")?;
    for shown in [redirected, "7000", "\"world\"", here] {
        cli.expect(shown)?;
    }
    cli.enter("exit")
}

/// Some keys have gone.
fn half(sandbox: &mut Sandbox) -> Result<()> {
    let migrate = |key: &str| format!("migrate 127.0.0.1 {TO} {key} 0 5000");
    sandbox.expect(FROM, &migrate("{hello}2"), "OK")?;
    sandbox.expect(FROM, &migrate("{hello}2"), "NOKEY")?;
    sandbox.expect(FROM, "get {hello}2", ASK)?;
    sandbox.expect(FROM, "mget hello {hello}2", AGAIN)?;
    says_after_asking(sandbox, "mget hello {hello}2", AGAIN)?;
    says_after_asking(sandbox, "get {hello}2", "world")?;
    // Both are gone, so the other node is asked.
    sandbox.expect(FROM, &migrate("hello"), "OK")?;
    sandbox.expect(FROM, "mget hello {hello}2", ASK)?;
    says_after_asking(sandbox, "mget hello {hello}2", "world\nworld")?;
    let kept = "ERR Can't assign hashslot 866 to a different node while I still hold keys for this \
                hash slot.";
    let id = sandbox.query(TO, "cluster myid")?;
    sandbox.expect(FROM, &format!("cluster setslot 866 node {id}"), kept)?;
    sandbox.expect(FROM, &migrate("{hello}3"), "OK")?;
    sandbox.expect(FROM, "cluster countkeysinslot 866", "0")?;
    sandbox.fact("half", format!("{AGAIN}; {kept}"));
    Ok(())
}

/// The slot has its new owner.
fn moved(sandbox: &mut Sandbox, to: &str) -> Result<()> {
    for port in [TO, FROM] {
        sandbox.expect(port, &format!("cluster setslot 866 node {to}"), "OK")?;
    }
    sandbox.expect(TO, "mget hello {hello}2 {hello}3", "world\nworld\nworld")?;
    let moved = "MOVED 866 127.0.0.1:7001";
    for port in PORTS.filter(|port| *port != TO) {
        until("everybody knows", || Ok(sandbox.query(port, "get hello")? == moved))?;
    }
    sandbox.fact("moved", moved);
    until("the nodes agree", || Ok(sandbox.run_trib("check 127.0.0.1:7000")?.0 == 0))
}
