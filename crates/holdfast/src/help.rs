//! The output of `holdfast --help`, which groups the subcommands by task.

use clap::Command;
use std::fmt::Write;

const GROUPS: [(&str, &[&str]); 6] = [
    ("Run", &["server", "proxy", "sentinel"]),
    ("Try on one host", &["up", "local", "example"]),
    ("Query and test", &["cli", "check", "bench"]),
    ("Operate", &["doctor", "dashboard", "scale", "tls", "lossless", "cluster"]),
    ("Protect data", &["backup", "mirror", "check-rdb", "check-aof"]),
    ("Install and migrate", &["install", "preflight", "migrate"]),
];

/// Replaces clap's single list of subcommands.
pub(crate) fn with_groups(command: Command) -> Command {
    let styles = command.get_styles();
    let (heading, literal) = (styles.get_header(), styles.get_literal());
    let mut template = String::from("{about-with-newline}\n{usage-heading} {usage}\n");
    for (title, names) in GROUPS {
        let _ = write!(template, "\n{heading}{title}:{heading:#}\n");
        for name in names {
            let about = command.find_subcommand(name).and_then(Command::get_about);
            let about = about.expect("each name in a group is a subcommand with a summary");
            let _ = writeln!(template, "  {literal}{name:<9}{literal:#}  {about}");
        }
    }
    let _ = write!(template, "\n{heading}Options:{heading:#}\n{{options}}{{after-help}}");
    command.help_template(template).after_help(
        "To try Holdfast, run 'holdfast up --replica-set'. Each subcommand has its own --help.",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn each_subcommand_is_listed_once() {
        let mut command = with_groups(crate::Cli::command());
        let names = Vec::from_iter(command.get_subcommands().map(|own| own.get_name().to_owned()));
        let help = command.render_help().to_string();
        for name in names {
            assert_eq!(help.matches(&format!("\n  {name} ")).count(), 1, "{name} in {help}");
        }
    }
}
