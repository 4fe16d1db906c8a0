//! `redis-cli -c` follows ASK during a manual slot migration, and shows the redirection.

use super::sandbox::Sandbox;
use anyhow::{Context, Result, ensure};
use testkit::Pty;

/// The owner of slot 866, and who gets it.
const FROM: u16 = 7000;
const TO: u16 = 7001;

pub(super) fn run(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.cluster()?;
    sandbox.expect(FROM, "set hello world", "OK")?;
    let (from, to) = (sandbox.query(FROM, "cluster myid")?, sandbox.query(TO, "cluster myid")?);
    sandbox.expect(TO, &format!("cluster setslot 866 importing {from}"), "OK")?;
    sandbox.expect(FROM, &format!("cluster setslot 866 migrating {to}"), "OK")?;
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
