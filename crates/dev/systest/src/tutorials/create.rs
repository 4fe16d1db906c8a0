//! Creates a cluster on one host: with redis-trib.rb on a continued command line, and with the
//! create-cluster script.

use super::sandbox::{PORTS, Sandbox, confirm_creation};
use super::view::{primaries, whole};
use anyhow::{Result, ensure};
use std::fs;
use testkit::{Program, Pty, holdfast_command};

/// The script's first port. Its bus ports are outside the ephemeral range, unlike the default ones.
const SCRIPT_PORT: u16 = 21_001;

pub(super) fn run(sandbox: &mut Sandbox) -> Result<()> {
    PORTS.into_iter().try_for_each(|port| sandbox.serve_node(port, &[]))?;
    let mut shell = sandbox.shell()?;
    // Debian's redis-trib.rb only says what to type instead.
    shell.enter(match sandbox.side {
        Program::Holdfast => "redis-trib.rb create --replicas 1 127.0.0.1:7000 127.0.0.1:7001 \\",
        _ => "redis-cli --cluster create --cluster-replicas 1 127.0.0.1:7000 127.0.0.1:7001 \\",
    })?;
    shell.enter("127.0.0.1:7002 127.0.0.1:7003 127.0.0.1:7004 127.0.0.1:7005")?;
    shell.expect(">>> Performing hash slots allocation on 6 nodes...")?;
    let plan = confirm_creation(&mut shell)?;
    shell.enter("exit")?;
    ensure!(shell.finish()? == 0, "the shell ends with an error");
    whole(sandbox, PORTS)?;
    let found = primaries(sandbox, PORTS.start)?;
    let expected = "127.0.0.1:7000 0-5460, 127.0.0.1:7001 5461-10922, 127.0.0.1:7002 10923-16383";
    ensure!(found == expected, "primaries: {found}");
    let host = plan.contains("in the same host as their");
    ensure!(host, "nothing says that replicas share the host: {plan}");
    let advice = plan.contains("Losing that host loses a primary and its replica at once");
    ensure!(advice || sandbox.side == Program::Redis, "no advice: {plan}");
    sandbox.fact("hint", format!("warning {host}, advice {advice}"));
    Ok(())
}

/// On the default ports, 30001 to 30006, the script must start or report the port conflict.
pub(super) fn script(sandbox: &mut Sandbox) -> Result<()> {
    fs::write(sandbox.path("config.sh"), format!("PORT={}\n", SCRIPT_PORT - 1))?;
    let result = start_and_watch(sandbox);
    // Stops the servers whatever the result.
    sandbox.sh("create-cluster stop && create-cluster clean")?;
    result?;
    fs::remove_file(sandbox.path("config.sh"))?;
    let (_, said) = sandbox.sh("create-cluster start")?;
    sandbox.sh("create-cluster stop && create-cluster clean")?;
    let rest = said.strip_prefix(&starting(30_001));
    let is_expected = |rest: &str| rest.is_empty() || rest.contains("Address already in use");
    ensure!(rest.is_some_and(is_expected), "{said}");

    let mut command =
        holdfast_command(&["up", "--manual", "--port", &SCRIPT_PORT.to_string(), "--dir"]);
    command.arg(sandbox.path("up"));
    let mut up = Pty::spawn(command)?;
    up.expect("redis-cli -c")?;
    let result = check_debug_command(sandbox);
    up.interrupt()?;
    up.rest()?;
    ensure!(up.finish()? == 0, "holdfast up ends with an error");
    result
}

fn start_and_watch(sandbox: &Sandbox) -> Result<()> {
    let said = sandbox.sh_ok("create-cluster start")?;
    ensure!(said == starting(SCRIPT_PORT), "{said}");
    let mut shell = sandbox.shell()?;
    shell.enter("create-cluster create")?;
    confirm_creation(&mut shell)?;
    let (_, watched) = sandbox.sh("timeout 2 create-cluster watch")?;
    ensure!(watched.contains("myself,master"), "{watched}");
    ensure!(sandbox.path(&format!("{SCRIPT_PORT}.log")).exists(), "the first node has no log");
    ensure!(!sandbox.sh("timeout 1 create-cluster tail 1")?.1.is_empty(), "the log is empty");
    check_debug_command(sandbox)
}

/// The expected output for starting six nodes.
fn starting(first: u16) -> String {
    (first..first + 6).map(|port| format!("Starting {port}\n")).collect()
}

/// The tutorial's DEBUG SEGFAULT must work in the clusters that Holdfast's tools create.
fn check_debug_command(sandbox: &Sandbox) -> Result<()> {
    sandbox.expect(SCRIPT_PORT, "config get enable-debug-command", "enable-debug-command\nlocal")
}
