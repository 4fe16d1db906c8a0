//! The risks that `doctor` looks for. Each check is a function of the deployment.

mod access;
mod checklist;
mod commands;
mod configuration;
mod growth;
mod health;
mod lossless;
mod manager;
mod outage;
mod placement;

use commands::Commands;
use survey::Deployment;

/// How urgent a risk is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Severity {
    /// Clients are affected now, or the loss of one host would stop a shard.
    Critical,
    /// Anything else.
    Warning,
}

/// A finding and what to do about it.
#[derive(Clone, Debug)]
pub struct Risk {
    /// The name of the check, for scripts.
    pub check: &'static str,
    /// How urgent it is.
    pub severity: Severity,
    /// What was found.
    pub message: String,
    /// The next step. If a shell command ends the risk, the text ends with a colon and that
    /// command.
    pub remedy: String,
}

impl Severity {
    /// The name in JSON and in reports.
    pub fn name(self) -> &'static str {
        match self {
            Severity::Critical => "critical",
            Severity::Warning => "warning",
        }
    }

    fn critical_if(condition: bool) -> Self {
        if condition { Severity::Critical } else { Severity::Warning }
    }
}

/// Runs all checks. Critical risks come first.
pub fn risks(deployment: &Deployment) -> Vec<Risk> {
    risks_with_options(deployment, &[])
}

/// Like [`risks`], with these connection options in the commands of the remedies.
pub fn risks_with_options(deployment: &Deployment, options: &[String]) -> Vec<Risk> {
    let commands = Commands::new(deployment, options);
    let mut report = Report { deployment, commands, risks: Vec::new() };
    manager::check(&mut report);
    health::check(&mut report);
    growth::check(&mut report);
    lossless::check(&mut report);
    placement::check(&mut report);
    configuration::check(&mut report);
    access::check(&mut report);
    checklist::check(&mut report);
    report.risks.sort_by_key(|risk| risk.severity);
    report.risks
}

/// The input and the findings of the checks.
struct Report<'d> {
    deployment: &'d Deployment,
    commands: Commands<'d>,
    risks: Vec<Risk>,
}

impl<'d> Report<'d> {
    fn add(&mut self, check: &'static str, severity: Severity, message: String, remedy: &str) {
        self.risks.push(Risk { check, severity, message, remedy: remedy.into() });
    }

    fn name(&self, node: usize) -> String {
        self.deployment.nodes[node].name()
    }

    /// The addresses of some nodes, or of the first of many.
    fn names(&self, nodes: &[usize]) -> String {
        const SHOWN: usize = 4;
        let names: Vec<String> = nodes.iter().take(SHOWN).map(|node| self.name(*node)).collect();
        match nodes.len().saturating_sub(SHOWN) {
            0 => names.join(", "),
            rest => format!("{} and {rest} more", names.join(", ")),
        }
    }
}

#[cfg(test)]
mod tests;
