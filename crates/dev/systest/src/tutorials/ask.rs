//! A manual slot migration, and the redirections that clients receive at each step.

use super::sandbox::{PORTS, Sandbox, until};
use anyhow::{Context, Result, ensure};
use testkit::{Program, Pty};

/// The owner of slot 866, and who gets it.
const FROM: u16 = 7000;
const TO: u16 = 7001;
const ASK: &str = "ASK 866 127.0.0.1:7001";
const STAYS: &str = "MOVED 866 127.0.0.1:7000";
const AGAIN: &str = "TRYAGAIN Multiple keys request during rehashing of slot";

pub(super) fn run(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.cluster()?;
    for key in ["hello", "{hello}2", "{hello}3"] {
        says(sandbox, FROM, &format!("set {key} world"), "OK")?;
    }
    let (from, to) = (sandbox.query(FROM, "cluster myid")?, sandbox.query(TO, "cluster myid")?);
    says(sandbox, TO, &format!("cluster setslot 866 importing {from}"), "OK")?;
    says(sandbox, FROM, &format!("cluster setslot 866 migrating {to}"), "OK")?;
    open(sandbox)?;
    sessions(sandbox)?;
    half(sandbox)?;
    moved(sandbox, &to)
}

/// What is typed at a server, and must be shown.
fn says(sandbox: &Sandbox, port: u16, line: &str, text: &str) -> Result<()> {
    let said = sandbox.query(port, line)?;
    ensure!(said == text, "{line} at {port}: {said:?}, not {text:?}");
    Ok(())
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
    says(sandbox, FROM, "get hello", "world")?;
    says(sandbox, FROM, "get {hello}absent", ASK)?;
    says(sandbox, FROM, "set {hello}absent 1", ASK)?;
    says(sandbox, FROM, "mget hello {hello}2", "world\nworld")?;
    says(sandbox, FROM, "mget hello {hello}absent", AGAIN)?;
    says(sandbox, TO, "get {hello}absent", STAYS)?;
    says_after_asking(sandbox, "get {hello}absent", "")?;
    // It holds for one command.
    says_after_asking(sandbox, "get {hello}absent\\nget {hello}absent", &format!("\n{STAYS}"))?;
    says(sandbox, 7002, "get hello", STAYS)?;
    sandbox.fact("open", format!("{ASK}; {STAYS}; {AGAIN}"));
    Ok(())
}

/// A reader's client goes where it is asked to, and shows it.
fn sessions(sandbox: &mut Sandbox) -> Result<()> {
    let clients = match sandbox.side {
        Program::Holdfast => &[Program::Redis, Program::Holdfast][..],
        _ => &[Program::Redis],
    };
    for client in clients {
        let mut command = sandbox.program(*client, "redis-cli");
        command.args(["-c", "-p", "7000"]);
        let mut cli = Pty::spawn(command)?;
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
    says(sandbox, FROM, &migrate("{hello}2"), "OK")?;
    says(sandbox, FROM, &migrate("{hello}2"), "NOKEY")?;
    says(sandbox, FROM, "get {hello}2", ASK)?;
    says(sandbox, FROM, "mget hello {hello}2", AGAIN)?;
    says_after_asking(sandbox, "mget hello {hello}2", AGAIN)?;
    says_after_asking(sandbox, "get {hello}2", "world")?;
    // Both are gone, so the other node is asked.
    says(sandbox, FROM, &migrate("hello"), "OK")?;
    says(sandbox, FROM, "mget hello {hello}2", ASK)?;
    says_after_asking(sandbox, "mget hello {hello}2", "world\nworld")?;
    let kept = "ERR Can't assign hashslot 866 to a different node while I still hold keys for this \
                hash slot.";
    let id = sandbox.query(TO, "cluster myid")?;
    says(sandbox, FROM, &format!("cluster setslot 866 node {id}"), kept)?;
    says(sandbox, FROM, &migrate("{hello}3"), "OK")?;
    says(sandbox, FROM, "cluster countkeysinslot 866", "0")?;
    sandbox.fact("half", format!("{AGAIN}; {kept}"));
    Ok(())
}

/// The slot has its new owner.
fn moved(sandbox: &mut Sandbox, to: &str) -> Result<()> {
    for port in [TO, FROM] {
        says(sandbox, port, &format!("cluster setslot 866 node {to}"), "OK")?;
    }
    says(sandbox, TO, "mget hello {hello}2 {hello}3", "world\nworld\nworld")?;
    let moved = "MOVED 866 127.0.0.1:7001";
    for port in PORTS.filter(|port| *port != TO) {
        until("everybody knows", || Ok(sandbox.query(port, "get hello")? == moved))?;
    }
    sandbox.fact("moved", moved);
    until("the nodes agree", || Ok(sandbox.run_trib("check 127.0.0.1:7000")?.0 == 0))
}
