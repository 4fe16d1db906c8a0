//! The cluster tutorial's first redis-cli session, with Redis's client and with Holdfast's.

use super::sandbox::Sandbox;
use anyhow::{Context, Result, ensure};
use testkit::Program;

/// What is typed, and what must be shown.
const LINES: &[(&str, &str, &str, &str)] = &[
    ("set foo bar", "[12182] located at 127.0.0.1:7002", "OK", "127.0.0.1:7002> "),
    ("set hello world", "[866] located at 127.0.0.1:7000", "OK", "127.0.0.1:7000> "),
    ("get foo", "[12182] located at 127.0.0.1:7002", "\"bar\"", "127.0.0.1:7002> "),
    ("get hello", "[866] located at 127.0.0.1:7000", "\"world\"", "127.0.0.1:7000> "),
];

pub(super) fn run(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.cluster()?;
    let mut sessions = Vec::new();
    for client in sandbox.clients() {
        let shown = session(sandbox, *client)
            .with_context(|| format!("with the redis-cli of {}", client.name()))?;
        sessions.push(shown);
    }
    ensure!(sessions.iter().all(|shown| *shown == sessions[0]), "they differ: {sessions:#?}");
    sandbox.fact("session", sessions.swap_remove(0));
    Ok(())
}

/// All that is shown from the redirections on.
fn session(sandbox: &Sandbox, client: Program) -> Result<String> {
    let mut cli = sandbox.cli(client, &["-c", "-p", "7000"])?;
    cli.expect("127.0.0.1:7000> ")?;
    let mut seen = String::new();
    for (line, slot, reply, prompt) in LINES {
        cli.enter(line)?;
        cli.expect(&format!("-> Redirected to slot {slot}"))?;
        let shown = cli.expect(prompt)?;
        ensure!(shown.contains(reply), "no {reply} after {line:?}: {shown:?}");
        seen.push_str(&shown);
    }
    cli.enter("exit")?;
    ensure!(cli.finish()? == 0, "it ends with an error");
    Ok(seen.replace('\r', ""))
}
