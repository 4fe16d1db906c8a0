//! The command line and the report of `holdfast lossless`.

use crate::doctor::{Risk, RiskJson, Severity, ShardJson};
use crate::lossless::compare::{ShardResult, compare};
use crate::lossless::error::{Error, Result};
use crate::lossless::recovery::{RecoverOptions, Recovery};
use crate::lossless::{Conversion, Settings, parse_witnesses, trust};
use clap::builder::NonEmptyStringValueParser;
use client::table::plural;
use client::{Address, Credentials, json, wait_until};
use serde::Serialize;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::time::Duration;
use survey::lossless::State;
use survey::{Deployment, Shard};
use wire::words::one_line;

/// Keeps clap from taking the list for a repeated option.
type WitnessList = Vec<Address>;

/// The arguments of `holdfast lossless`.
#[derive(clap::Args)]
pub struct Options {
    /// What to do. 'enable' turns the servers into a deployment, and 'disable' is the way back.
    /// Both can be repeated safely. 'wait' returns once every shard is 'ok'. 'recover' ends the
    /// outage of a shard that is 'lost' or 'blocked'. 'trust', run on a server's host, makes that
    /// server accept its users without a majority. 'compare' checks that all copies are equal
    action: Action,
    /// Name of the new deployment [default: that of the primary among Sentinels, or holdfast]
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    name: Option<String>,
    /// Open this port for applications on every server. Further servers on a host get the next
    /// ports
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    proxy_port: Option<u16>,
    /// Empty Holdfast servers that join only as witnesses, at the addresses by which all servers
    /// reach them. A primary with one replica needs one
    #[arg(long, value_name = "HOST:PORT,...", value_parser = parse_witnesses)]
    witnesses: Option<WitnessList>,
    /// Password that the servers send to each other, if it is neither their masterauth nor their
    /// requirepass
    #[arg(long, value_name = "PASSWORD", allow_hyphen_values = true)]
    witness_pass: Option<OsString>,
    /// User as which the servers authenticate to each other
    #[arg(long, value_name = "NAME", requires = "witness_pass")]
    witness_user: Option<OsString>,
    /// Name of the primary, if the Sentinels monitor several
    #[arg(long, value_name = "NAME")]
    master: Option<String>,
    /// Seconds to wait for the replicas
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    timeout: u32,
    /// Print the result as JSON, and other messages on standard error
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    recover: RecoverOptions,
    #[command(flatten)]
    target: survey::Target,
}

#[derive(clap::ValueEnum, Clone, Copy, PartialEq, Eq)]
enum Action {
    Enable,
    Disable,
    Status,
    Wait,
    Recover,
    Trust,
    Compare,
}

/// Performs the action and prints the resulting state. Returns false if `status` finds a critical
/// risk, `wait` times out, `recover` leaves a shard down, or `compare` finds a difference.
///
/// # Errors
/// The arguments are invalid, the given node cannot be read, or the change was refused or failed.
pub fn run(options: &Options) -> Result<bool, Box<dyn std::error::Error>> {
    let settings = options.settings()?;
    let timeout = Duration::from_secs(options.timeout.into());
    let startup_time = if options.action == Action::Wait { timeout } else { Duration::ZERO };
    let (seed, access) = options.target.resolve_within(startup_time)?;
    let report = |line: &str| {
        if options.json { eprintln!("{}", one_line(line)) } else { println!("{}", one_line(line)) }
    };
    let (master, needs_one) =
        (options.master.as_deref(), !matches!(options.action, Action::Status | Action::Wait));
    let survey_from = |seed: &Address| {
        let mut deployment = survey::survey(seed, &access);
        deployment.select(master, needs_one).map(|()| deployment).map_err(Error::Refused)
    };
    let survey = || survey_from(&seed);
    let mut final_seed = seed.clone();
    match options.action {
        Action::Status => {}
        Action::Wait => {
            wait_until(timeout, || survey().ok().is_none_or(|deployment| is_ok(&deployment)));
        }
        Action::Recover => {
            let (access, is_json, report) = (&access, options.json, &report);
            let recovery = Recovery { options: &options.recover, access, timeout, is_json, report };
            return Ok(recovery.run(survey)?);
        }
        Action::Compare => {
            let shards = compare(&survey()?, &access, timeout)?;
            for shard in &shards {
                report(&shard.text());
            }
            let are_equal = shards.iter().all(ShardResult::is_equal);
            if options.json {
                println!("{}", json::pretty(&CompareJson { shards }));
            }
            return Ok(are_equal);
        }
        Action::Trust => {
            let mut connection = access.connect(&seed)?;
            let is_applied = trust::trust(&mut connection)?;
            let server = connection.endpoint().to_string();
            report(&if is_applied {
                format!("{server} trusts its users until it restarts or reaches a majority.")
            } else {
                format!("Nothing was changed, because {server} reaches a majority.")
            });
            if options.json {
                println!("{}", json::pretty(&TrustJson { server, applied: is_applied }));
            }
            return Ok(true);
        }
        Action::Enable | Action::Disable => {
            let mut conversion = Conversion::new(&seed, &access, &report);
            conversion.timeout = timeout;
            conversion.deployment.select(master, needs_one).map_err(Error::Refused)?;
            // The seed may be a proxy port, which `disable` closes.
            if let Some(index) = conversion.deployment.find(&seed) {
                final_seed = conversion.deployment.nodes[index].address.clone();
            }
            match options.action {
                Action::Enable => conversion.enable(&settings)?,
                _ => conversion.disable()?,
            }
        }
    }
    let deployment = survey_from(&final_seed)?;
    let mut risks = crate::doctor::risks(&deployment);
    risks.retain(|risk| risk.check.starts_with("lossless") || risk.check == "unreachable");
    if options.json {
        println!("{}", json::pretty(&status_json(&deployment, &risks)));
    } else {
        for line in text(&deployment, &risks) {
            report(&line);
        }
    }
    Ok(match options.action {
        Action::Status => risks.iter().all(|risk| risk.severity != Severity::Critical),
        Action::Wait => is_ok(&deployment),
        _ => true,
    })
}

/// Whether every shard has a serving primary and an in-sync replica.
fn is_ok(deployment: &Deployment) -> bool {
    let is_ok = |shard| {
        deployment
            .lossless(shard)
            .is_some_and(|status| status.state == State::Ok && status.is_serving)
    };
    deployment.serving().next().is_some() && deployment.serving().all(is_ok)
}

impl Options {
    fn settings(&self) -> Result<Settings> {
        let credentials = self.witness_pass.clone().map(|password| Credentials {
            user: self.witness_user.clone().map(OsString::into_vec),
            password: password.into_vec(),
        });
        if self.action != Action::Enable && (credentials.is_some() || self.witnesses.is_some()) {
            return Err(Error::Refused("Only 'enable' takes options for the witnesses.".into()));
        }
        if self.action != Action::Enable && (self.name.is_some() || self.proxy_port.is_some()) {
            return Err(Error::Refused("Only 'enable' takes --name and --proxy-port.".into()));
        }
        if self.action != Action::Recover && self.recover != RecoverOptions::default() {
            let text =
                "Only 'recover' takes --dry-run, --yes, --keep, --also and --witnesses-lost.";
            return Err(Error::Refused(text.into()));
        }
        Ok(Settings {
            name: self.name.clone(),
            witnesses: self.witnesses.clone().unwrap_or_default(),
            credentials,
            proxy_port: self.proxy_port,
        })
    }
}

/// The result of `trust` in JSON.
#[derive(Serialize)]
struct TrustJson {
    server: String,
    applied: bool,
}

/// The result of `compare` in JSON.
#[derive(Serialize)]
struct CompareJson {
    shards: Vec<ShardResult>,
}

/// The result of the other actions in JSON.
#[derive(Serialize)]
struct StatusJson {
    kind: &'static str,
    shards: Vec<ShardJson>,
    risks: Vec<RiskJson>,
}

fn status_json(deployment: &Deployment, risks: &[Risk]) -> StatusJson {
    StatusJson {
        kind: deployment.kind.name(),
        shards: crate::doctor::shards_json(deployment),
        risks: risks.iter().map(crate::doctor::risk_json).collect(),
    }
}

fn text(deployment: &Deployment, risks: &[Risk]) -> Vec<String> {
    let total = deployment.serving().count();
    let on = deployment.serving().filter(|shard| deployment.lossless(shard).is_some()).count();
    let is_unknown =
        |shard: &&Shard| shard.servers().all(|node| deployment.nodes[node].reading().is_none());
    let unknown = deployment.serving().filter(is_unknown).count();
    let summary = match on {
        _ if unknown > 0 => format!(
            "Lossless mode is on in {on} of {}, and unknown in {unknown} that cannot be reached.",
            plural(total as u64, "shard")
        ),
        0 => String::from("Lossless mode is off."),
        _ if on == total => String::from("Lossless mode is on."),
        _ => format!("Lossless mode is on in {on} of {}.", plural(total as u64, "shard")),
    };
    let mut sections =
        vec![crate::doctor::lossless_table(deployment), crate::doctor::risk_lines(risks)];
    sections.retain(|lines| !lines.is_empty());
    sections.push(vec![summary]);
    sections.join(&String::new())
}
