//! Authenticated connections.

use super::Security;
use anyhow::{Context, Result, bail};
use testkit::connection::Connection;

pub(crate) const PASSWORD: &str = "first-secret";
/// The password after a rotation. Like an application, the tests know both meanwhile.
pub(crate) const NEW_PASSWORD: &str = "second-secret";

/// Connects as the operator.
pub(crate) fn connect(port: u16) -> Result<Connection> {
    connect_as("admin", port)
}

/// Connects as this user, if the deployment has users.
pub(super) fn connect_as(user: &str, port: u16) -> Result<Connection> {
    let mut connection = Connection::open(port).context(format!("port {port}"))?;
    for password in [PASSWORD, NEW_PASSWORD] {
        if connection.show(&Security::selected().auth(user, password))? == "+OK" {
            return Ok(connection);
        }
    }
    bail!("port {port} accepts no password")
}

/// The value of `name` in the text of INFO or CLUSTER INFO; empty if it is missing.
pub(crate) fn field<'a>(text: &'a str, name: &str) -> &'a str {
    testkit::connection::field(text, name).unwrap_or_default()
}
