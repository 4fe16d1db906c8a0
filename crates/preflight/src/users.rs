//! Finds ACL users that `requirepass` cannot express.

use crate::report::{Check, Report, Severity};
use tool_client::reply::text;
use tool_client::{Connection, Result};
use wire::value::Value;

/// The rules that an unrestricted user has.
const REQUIRED: [&str; 4] = ["on", "~*", "&*", "+@all"];
/// The rules that restrict nothing.
const HARMLESS: [&str; 4] = ["nopass", "alldbs", "sanitize-payload", "skip-sanitize-payload"];

/// `requirepass` is `None` if the configuration could not be read.
pub(crate) fn check(
    connection: &mut Connection,
    requirepass: Option<&[u8]>,
    node: &str,
    report: &mut Report,
) -> Result<()> {
    let reply = connection.query(&["ACL", "LIST"])?;
    let Value::Array(lines) = &reply else { return Err(connection.unexpected(&reply)) };
    for line in lines {
        let line = text(line).unwrap_or_default();
        // The rules stay out of the report: they contain password hashes.
        let (name, message) = match line.split(' ').collect::<Vec<_>>()[..] {
            ["user", "default", ref rules @ ..] if is_unrestricted(rules) => {
                if requirepass.is_some_and(|password| !is_accepted(&line, password)) {
                    let message = "has a password that differs from requirepass";
                    let next_step = "Set the password with requirepass, and remove any user line.";
                    report.add(
                        node,
                        Check::Users.finding(Severity::Warning, "default", message, next_step),
                    );
                }
                continue;
            }
            ["user", "default", ..] => ("default", "is restricted, or has several passwords"),
            ["user", name, ..] => (name, "is an ACL user"),
            _ => return Err(connection.unexpected(&Value::Null)),
        };
        let next_step = "ACL is not implemented. Move all clients to an unrestricted default user \
                         with requirepass.";
        report.add(node, Check::Users.finding(Severity::Blocker, name, message, next_step));
    }
    Ok(())
}

/// Whether Holdfast would start with this `user` line and this `requirepass`.
fn is_accepted(line: &str, requirepass: &[u8]) -> bool {
    let mut file = format!("{line}\nrequirepass ").into_bytes();
    wire::words::quote(requirepass, &mut file);
    node::config::read(&file, &mut |_| Err(String::new())).is_ok()
}

fn is_unrestricted(rules: &[&str]) -> bool {
    let (passwords, others): (Vec<&str>, Vec<&str>) =
        rules.iter().partition(|rule| rule.starts_with('#'));
    passwords.len() <= 1
        && REQUIRED.iter().all(|rule| others.contains(rule))
        && others.iter().all(|rule| REQUIRED.contains(rule) || HARMLESS.contains(rule))
}
