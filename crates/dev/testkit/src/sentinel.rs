//! What Sentinels report about the primary that they monitor as [`NAME`].

use crate::Server;
use crate::connection::{Address, Connection, text};
use anyhow::{Result, bail, ensure};
use wire::value::Value;

/// The name of the primary in the Sentinels' configuration.
pub const NAME: &str = "mymaster";

/// The address of the primary, according to one Sentinel.
pub fn primary_address(sentinel: &mut Connection) -> Result<Address> {
    let reply = sentinel.call(&format!("SENTINEL GET-MASTER-ADDR-BY-NAME {NAME}"))?;
    let Value::Array(words) = reply else { bail!("the Sentinel names no primary: {reply:?}") };
    Ok(Address(words.iter().map(text).collect::<Vec<_>>().join(":").parse()?))
}

/// Finds the primary as client libraries do: asks each Sentinel in turn, and verifies the role.
pub fn connect_to_primary(
    sentinels: &[Address],
    connect: impl Fn(Address) -> Result<Connection>,
) -> Result<Connection> {
    for sentinel in sentinels {
        let address = connect(*sentinel).and_then(|mut sentinel| primary_address(&mut sentinel));
        let Ok(mut connection) = address.and_then(&connect) else { continue };
        if connection.show("ROLE")?.starts_with("[master") {
            return Ok(connection);
        }
    }
    bail!("no Sentinel names a primary")
}

/// Fails unless every Sentinel names this primary, knows this many replicas and all other
/// Sentinels, and considers none of them down.
pub fn check_agreement(sentinels: &[Server], primary: &Server, replicas: usize) -> Result<()> {
    let lists = [
        (String::from("SENTINEL MASTERS"), "master", 1),
        (format!("SENTINEL REPLICAS {NAME}"), "slave", replicas),
        (format!("SENTINEL SENTINELS {NAME}"), "sentinel", sentinels.len() - 1),
    ];
    for sentinel in sentinels {
        let (mut connection, port) = (sentinel.connect()?, sentinel.port);
        let named = primary_address(&mut connection)?;
        ensure!(named == primary.address(), "Sentinel {port} names {named:?}");
        for (command, flags, count) in &lists {
            let list = connection.show(command)?;
            let is_healthy = list.matches(" flags ").count() == *count
                && list.matches(&format!(" flags {flags} ")).count() == *count;
            ensure!(is_healthy, "Sentinel {port} has a missing or failed instance: {list}");
        }
    }
    Ok(())
}
