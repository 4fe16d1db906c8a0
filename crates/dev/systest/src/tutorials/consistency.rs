//! The consistency check must report when another client modifies its counters.

use super::sandbox::{Sandbox, until};
use super::view::owner;
use anyhow::{Result, ensure};
use testkit::{Pty, holdfast_command};

pub(super) fn run(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.cluster()?;
    let port = owner(sandbox, 7000, "holdfast:check:217")?;
    let value =
        || anyhow::Ok(sandbox.query(port, "get holdfast:check:217")?.parse::<u64>().unwrap_or(0));
    // GETSET is like the tutorial's `set key_217 0`, but returns the value that is lost.
    for (line, code) in [("getset holdfast:check:217 0", 1), ("incrby holdfast:check:217 1000", 0)]
    {
        let before = value()?;
        let arguments = ["check", "127.0.0.1", "7000", "--timeout-ms", "10000"];
        let mut check = Pty::spawn(holdfast_command(&arguments))?;
        until("the check increments the counter", || Ok(value()? > before + 5))?;
        let reply = sandbox.query(port, line)?;
        let report = if code == 1 { format!("{reply} lost") } else { "1000 noack".into() };
        check.expect(&format!(" err) | {report} |"))?;
        check.interrupt()?;
        let shown = check.rest()?;
        ensure!(shown.contains("longest unavailability: "), "{shown}");
        ensure!(check.finish()? == code, "{line}: the exit code is not {code}: {shown}");
    }
    Ok(())
}
