//! Generates docs/reference/configuration.md from the directive table and `descriptions.txt`.

use super::{Access, Directive, GROUPS, Kind, Support, rows};

const INTRODUCTION: &str = include_str!("reference_introduction.txt");
/// One line per supported directive: `name | unit or syntax | description`.
const DESCRIPTIONS: &str = include_str!("descriptions.txt");
/// The directives that neither Redis nor Valkey has.
const HOLDFAST_ONLY: [&str; 28] = [
    "cluster-busy-timeout",
    "cluster-fast-failover",
    "deployment-compare-interval",
    "deployment-host",
    "deployment-name",
    "deployment-paused",
    "deployment-peers",
    "deployment-replace-after",
    "deployment-replicas",
    "deployment-shards",
    "deployment-stale-reads",
    "deployment-witness-only",
    "lossless",
    "lossless-auto-takeover",
    "lossless-lease",
    "lossless-witness-password",
    "lossless-witness-user",
    "lossless-witnesses",
    "metrics-port",
    "proxy-drain-timeout",
    "proxy-maintenance-address",
    "proxy-port",
    "proxy-read-port",
    "rdb-format",
    "replica-accept-empty-primary",
    "script-time-limit",
    "standby",
    "user-limits",
];

/// The configuration reference, in Markdown.
pub fn reference_page() -> String {
    let is_own = |directive: &&Directive| HOLDFAST_ONLY.contains(&directive.name);
    let mut page = String::from(INTRODUCTION);
    page += &supported_table("Holdfast's own directives", rows().filter(is_own));
    for (heading, group) in GROUPS.iter().filter(|(_, rows)| !rows.iter().all(|row| is_own(&row))) {
        page += &supported_table(heading, group.iter().filter(|directive| !is_own(directive)));
    }
    page += "\n## Unsupported directives\n\n| Directive | Default | Support |\n|---|---|---|\n";
    for directive in rows() {
        let support = match directive.support {
            Support::Supported(_) => continue,
            Support::Ignored => String::from("ignored"),
            Support::NotApplicable(why) => format!("not applicable: {why}"),
            Support::Rejected(why) => format!("rejected: {why}"),
        };
        page += &format!("| {} | {} | {support} |\n", names(directive), default_value(directive));
    }
    page
}

/// A section for the supported directives among `rows`; empty if there are none.
fn supported_table<'r>(heading: &str, rows: impl Iterator<Item = &'r Directive>) -> String {
    let lines: String = rows.filter_map(supported_line).collect();
    if lines.is_empty() {
        return lines;
    }
    format!(
        "\n## {heading}\n\n| Directive | Value | Default | CONFIG SET | Description |\n\
         |---|---|---|---|---|\n{lines}"
    )
}

fn supported_line(directive: &Directive) -> Option<String> {
    let (unit, description) = describe(directive.name)?;
    let value = match (directive.kind, unit) {
        (kind, "") => kind.name(),
        (Kind::Int(..), unit) => format!("{unit}; {}", directive.kind.name()),
        (_, syntax) => syntax.into(),
    };
    let access = match directive.access {
        Access::Mutable => "yes",
        Access::Fixed => "no",
        Access::Protected => "protected",
    };
    let (names, default) = (names(directive), default_value(directive));
    Some(format!("| {names} | {value} | {default} | {access} | {description} |\n"))
}

/// A directive's unit, which may be empty, and its description.
fn describe(name: &str) -> Option<(&'static str, &'static str)> {
    let line = DESCRIPTIONS.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(" |"))?;
    line.split_once('|').map(|(unit, description)| (unit.trim(), description.trim()))
}

fn names(directive: &Directive) -> String {
    let alias = directive.alias.map(|alias| format!(", `{alias}`")).unwrap_or_default();
    format!("`{}`{alias}", directive.name)
}

fn default_value(directive: &Directive) -> String {
    if directive.default.is_empty() {
        String::from("empty")
    } else {
        format!("`{}`", directive.default)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_the_supported_directives_are_described() {
        let is_supported =
            |directive: &&Directive| matches!(directive.support, Support::Supported(_));
        for directive in rows() {
            assert_eq!(
                describe(directive.name).is_some(),
                is_supported(&directive),
                "{}",
                directive.name
            );
        }
        assert_eq!(DESCRIPTIONS.lines().count(), rows().filter(is_supported).count());
    }
}
