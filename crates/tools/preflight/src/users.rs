//! Finds ACL users whose rules Holdfast rejects.

use crate::report::{Check, Report, Severity};
use client::{Connection, Result};
use config::Config;
use wire::value::Value;

pub(crate) fn check(connection: &mut Connection, node: &str, report: &mut Report) -> Result<()> {
    let reply = connection.query(&["ACL", "LIST"])?;
    let Value::Array(lines) = &reply else { return Err(connection.unexpected(&reply)) };
    let mut acl = Config::default().admission.acl;
    for line in lines {
        let line = line.as_bytes().unwrap_or_default();
        let words: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
        let [b"user", name, rules @ ..] = &words[..] else {
            return Err(connection.unexpected(&Value::Null));
        };
        let Err(invalid) = acl.declare_user(name, rules) else { continue };
        // Other rules stay out of the report: they contain password hashes.
        let rule = invalid.unknown_name().map_or(String::new(), |rule| format!(" '{rule}'"));
        let message = format!("has a rejected rule{rule}: {}", invalid.error);
        let (name, next_step) = (String::from_utf8_lossy(name), "Remove the rule from this user.");
        report.add(node, Check::Users.finding(Severity::Blocker, name, message, next_step));
    }
    Ok(())
}
