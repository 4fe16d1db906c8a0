//! Applies a server's configuration to Holdfast's directive table.

use crate::report::{Check, Finding, Report, Severity};
use client::reply::text;
use client::{Connection, Result};
use config::{Config, Directive, Kind, Support};
use wire::value::Value;
use wire::words;

/// An ignored directive whose default in Redis differs from that in Valkey and Holdfast.
const REDIS_DEFAULT: (&str, &[u8]) = ("hide-user-data-from-log", b"no");

pub(crate) fn check(connection: &mut Connection, node: &str, report: &mut Report) -> Result<()> {
    let reply = connection.query(&["CONFIG", "GET", "*"])?;
    let pairs = match &reply {
        Value::Array(words) if !words.is_empty() => words.chunks_exact(2),
        _ => return Err(connection.unexpected(&reply)),
    };
    for pair in pairs {
        let name = text(&pair[0]).unwrap_or_default().to_ascii_lowercase();
        let value = pair[1].as_bytes().unwrap_or_default();
        let finding = match config::find(&name) {
            Some(directive) => assess(directive, value),
            None => assess_unknown(&name, value),
        };
        if let Some(finding) = finding {
            report.add(node, finding);
        }
    }
    Ok(())
}

fn assess(directive: &'static Directive, value: &[u8]) -> Option<Finding> {
    let mut config = Config::default();
    let default = config.value(directive);
    if value == default || (directive.name, value) == REDIS_DEFAULT {
        return None;
    }
    let words = match directive.kind {
        Kind::Words | Kind::Special(_) => value.split(|byte| *byte == b' ').collect(),
        _ => vec![value],
    };
    let (severity, why, next_step) = match (config.set(directive, &words), directive.support) {
        (Err(why), _) => (
            Severity::Blocker,
            format!("is rejected: {why}"),
            "Change or remove the directive: Holdfast does not start with this value.",
        ),
        (Ok(()), Support::Ignored) if config.value(directive) != default => (
            Severity::Warning,
            String::from("has no effect"),
            "Holdfast accepts and ignores the directive. Check that nothing depends on it.",
        ),
        (Ok(()), _) => (
            Severity::Warning,
            format!("works differently: {}", config.warnings(&Config::default()).first()?),
            "Check that nothing depends on the difference.",
        ),
    };
    let is_secret = directive.name.ends_with("pass") || directive.name.ends_with("auth");
    let shown = if is_secret { String::from("the value") } else { crate::output::quoted(value) };
    Some(Check::Settings.finding(severity, directive.name, format!("{shown} {why}"), next_step))
}

/// The value is never shown, since it may be a module's secret.
fn assess_unknown(name: &str, value: &[u8]) -> Option<Finding> {
    // The parser accepts some obsolete directives that are not in the table.
    let mut line = Vec::new();
    words::quote(name.as_bytes(), &mut line);
    line.push(b' ');
    words::quote(value, &mut line);
    config::read(&line, &mut |_| Err(String::new())).err()?;
    // CONFIG GET also lists the switches that no file mentions, such as `gopher-enabled no`.
    let (severity, message) = match value {
        b"no" => (Severity::Warning, "unknown directive, turned off"),
        _ => (Severity::Blocker, "unknown directive"),
    };
    let next_step = "Remove the directive from the configuration file: Holdfast does not start \
                     with it.";
    Some(Check::Settings.finding(severity, name, message, next_step))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejected_value_is_a_blocker() {
        for (name, value) in [("rdma-port", "6380"), ("cluster-databases", "2000")] {
            let finding = assess(config::find(name).unwrap(), value.as_bytes()).unwrap();
            assert_eq!(finding.severity, Severity::Blocker, "{name}");
        }
    }

    #[test]
    fn a_value_that_works_differently_is_a_warning() {
        let severity = |name, value| {
            assess(config::find(name).unwrap(), value).map(|finding| finding.severity)
        };
        assert_eq!(severity("maxmemory-policy", b"allkeys-lrm"), Some(Severity::Warning));
        assert_eq!(severity("maxmemory-policy", b"allkeys-lru"), None);
        assert_eq!(severity("notify-keyspace-events", b"KEAST"), None);
    }

    #[test]
    fn an_unknown_directive_blocks_unless_it_is_off_or_obsolete() {
        let severity = |name, value| assess_unknown(name, value).map(|finding| finding.severity);
        assert_eq!(severity("search.timeout", b"500"), Some(Severity::Blocker));
        assert_eq!(severity("future-feature", b"yes"), Some(Severity::Blocker));
        assert_eq!(severity("future-feature", b"no"), Some(Severity::Warning));
        assert_eq!(severity("lua-replicate-commands", b"yes"), None);
    }
}
