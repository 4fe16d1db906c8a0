//! Creates a cluster on one host with redis-trib.rb, using a continued command line.

use super::sandbox::{PORTS, Sandbox, confirm_creation, covered};
use super::view::nodes;
use crate::cluster_nodes::Node;
use anyhow::{Result, ensure};
use testkit::Program;

pub(super) fn run(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.six(&[])?;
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
    covered()?;

    let (primaries, replicas): (Vec<Node>, Vec<Node>) =
        nodes(sandbox, PORTS.start)?.into_iter().partition(|node| node.is("master"));
    let mut nodes: Vec<String> =
        primaries.iter().map(|node| format!("{} {}", node.port, node.slots.join(" "))).collect();
    nodes.sort();
    let nodes = nodes.join(", ");
    ensure!(nodes == "7000 0-5460, 7001 5461-10922, 7002 10923-16383", "primaries: {nodes}");
    ensure!(replicas.len() == 3, "{replicas:?}");
    sandbox.fact("primaries", nodes);
    let host = plan.contains("in the same host as their");
    ensure!(host, "nothing says that replicas share the host: {plan}");
    let advice = plan.contains("Losing that host loses a primary and its replica at once");
    ensure!(advice || sandbox.side == Program::Redis, "no advice: {plan}");
    sandbox.fact("hint", format!("warning {host}, advice {advice}"));
    Ok(())
}
