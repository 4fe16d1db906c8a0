//! `redis-cli -c` on a terminal follows MOVED and ASK, and shows them. Holdfast's client must show
//! the same as Redis's.

use super::sandbox::Sandbox;
use anyhow::{Context, Result, ensure};
use testkit::{Program, Pty};

/// A command, the slot if the command is redirected, the port that replies, and its reply.
type Step = (&'static str, Option<u16>, u16, &'static str);

/// The cluster tutorial's first session.
const FIRST_SESSION: &[Step] = &[
    ("set foo bar", Some(12182), 7002, "OK"),
    ("set hello world", Some(866), 7000, "OK"),
    ("get foo", Some(12182), 7002, "\"bar\""),
    ("get hello", Some(866), 7000, "\"world\""),
];
/// While slot 866 migrates from 7000 to 7001.
const DURING_MIGRATION: &[Step] = &[
    ("get hello", None, 7000, "\"world\""),
    ("get {hello}absent", Some(866), 7001, "(nil)"),
    ("get hello", Some(866), 7000, "\"world\""),
];

pub(super) fn run(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.cluster()?;
    let shown = with_both_clients(sandbox, FIRST_SESSION)?;
    sandbox.fact("session", shown);
    let (from, to) = (sandbox.query(7000, "cluster myid")?, sandbox.query(7001, "cluster myid")?);
    sandbox.expect(7001, &format!("cluster setslot 866 importing {from}"), "OK")?;
    sandbox.expect(7000, &format!("cluster setslot 866 migrating {to}"), "OK")?;
    with_both_clients(sandbox, DURING_MIGRATION).map(drop)
}

fn with_both_clients(sandbox: &Sandbox, steps: &[Step]) -> Result<String> {
    let [theirs, ours] = [Program::Redis, sandbox.side].map(|client| {
        let shown = session(sandbox, client, steps);
        shown.with_context(|| format!("with the redis-cli of {}", client.name()))
    });
    let (theirs, ours) = (theirs?, ours?);
    ensure!(ours == theirs, "Redis's client shows {theirs:?}, and Holdfast's {ours:?}");
    Ok(ours)
}

/// Returns all that is shown between the redirections and the prompts.
fn session(sandbox: &Sandbox, client: Program, steps: &[Step]) -> Result<String> {
    let mut command = sandbox.program(client, "redis-cli");
    command.args(["-c", "-p", "7000"]);
    let (mut cli, mut shown) = (Pty::spawn(command)?, String::new());
    cli.expect("127.0.0.1:7000> ")?;
    for (line, slot, port, reply) in steps {
        cli.enter(line)?;
        if let Some(slot) = slot {
            cli.expect(&format!("-> Redirected to slot [{slot}] located at 127.0.0.1:{port}"))?;
            shown += &cli.expect(reply)?;
        } else {
            cli.expect(reply)?;
        }
        shown += &cli.expect(&format!("127.0.0.1:{port}> "))?;
    }
    cli.enter("exit")?;
    ensure!(cli.finish()? == 0, "redis-cli ends with an error");
    Ok(shown.replace('\r', ""))
}
