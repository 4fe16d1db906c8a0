//! Command-line options.

use cluster::Rule;
use std::time::Duration;

/// What `--help` prints.
pub(crate) const USAGE: &str = "\
Usage: sim [--for 120s | --count N] [--seed-from HEX | --seed N] [--transcript]

  --for 120s       run seeds for this long (s, m)
  --count N        run N seeds
  --seed N         the first seed; without --for or --count, the only one
  --seed-from HEX  derive the first seed from this number, such as a commit hash
  --outages        power failures, crashes and disk faults on servers with an AOF
  --pubsub         clusters with subscribers, publishers and client-side caching
  --proxies        clusters with clients behind proxies
  --streams        clusters with stream producers and blocking readers
  --migrations     clusters whose slots are migrated atomically all the time
  --sentinels      a primary and its replicas, monitored by Sentinels, under faults
  --deployments    replica sets and clusters that form themselves, at changing addresses
  --operator       the same, with an operator who recovers lost majorities and makes mistakes
  --sick-hosts     the same, with one host whose disk or network works badly
  --exactly-once   a replica set whose primaries fail behind a proxy that stays up
  --exactly-once-cluster
                   the same for a cluster, also while its slots migrate
  --search         deployments with search indexes, through failovers and slot migrations
  --lossless       the servers of a run are adopted as a deployment, and checked for
                   linearizability; combines with the options from --outages to --sentinels
  --mixed          different settings per node, reused addresses, restarts on full disks and WAIT;
                   combines with all but --outages
  --regressions    replay every seed that has failed before, or those of the given mode
  --transcript     print what happened, with virtual times
  --keep-going     do not stop at a seed that fails
  --marks          print the first seed that reaches each rare path of the control plane
  --without RULE   remove a rule of the control plane, to find a seed that needs it (debug builds)
  --threads N      1 or 2 (the default)
  --scenario FILE  run a scenario (crates/dev/sim/scenarios) and print its transcript
  --crowd N        measure the gossip of an idle cluster of N nodes (2 to 250)
  --virtual SECS   virtual duration of --crowd (default 3600)
  --zones N        measure a lossless cluster of N nodes (6 to 1000) that loses one of three zones
";

/// The kind of simulation that each seed generates.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) enum Mode {
    /// Clusters under faults.
    #[default]
    Usual,
    /// Servers with the `deployment-*` directives.
    Deployments,
    /// The same, with an operator.
    Operator,
    /// The same, with a sick host.
    SickHosts,
    /// Failovers behind the proxy port of a replica set, or of a cluster.
    ExactlyOnce,
    ExactlyOnceCluster,
    /// Deployments whose clients define and query search indexes.
    Search,
    /// Clusters under faults, with pub/sub and caching clients.
    PubSub,
    /// Clusters under faults, with atomic slot migration.
    Migrations,
    Outages,
    /// Clusters under faults, with clients behind proxies.
    Proxies,
    /// A primary with replicas that Sentinels watch.
    Sentinels,
    /// Clusters under faults, with producers and readers of streams.
    Streams,
}

/// The option that selects each mode but the default.
pub(crate) const MODES: [(&str, Mode); 12] = [
    ("--deployments", Mode::Deployments),
    ("--operator", Mode::Operator),
    ("--sick-hosts", Mode::SickHosts),
    ("--exactly-once", Mode::ExactlyOnce),
    ("--exactly-once-cluster", Mode::ExactlyOnceCluster),
    ("--search", Mode::Search),
    ("--pubsub", Mode::PubSub),
    ("--migrations", Mode::Migrations),
    ("--outages", Mode::Outages),
    ("--proxies", Mode::Proxies),
    ("--sentinels", Mode::Sentinels),
    ("--streams", Mode::Streams),
];

/// Everything but the seed that selects a plan.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct Variant {
    pub(crate) mode: Mode,
    pub(crate) lossless: bool,
    pub(crate) mixed: bool,
}

/// The parsed options; see [`USAGE`].
#[derive(Clone, Default, Debug, PartialEq, Eq)]
pub(crate) struct Options {
    pub(crate) first: u64,
    pub(crate) count: Option<u64>,
    pub(crate) time: Option<Duration>,
    pub(crate) variant: Variant,
    pub(crate) regressions: bool,
    pub(crate) transcript: bool,
    pub(crate) keep_going: bool,
    pub(crate) marks: bool,
    pub(crate) without: Option<Rule>,
    pub(crate) threads: u64,
    pub(crate) scenario: Option<String>,
    pub(crate) crowd: usize,
    pub(crate) zones: usize,
    pub(crate) virtual_secs: u64,
}

impl Options {
    /// Parses the arguments. Returns `None` for `--help`.
    pub(crate) fn parse(arguments: &[String]) -> Result<Option<Self>, String> {
        let mut options = Options { threads: 2, virtual_secs: 3600, ..Options::default() };
        let (mut alone, mut rest) = (false, arguments.iter());
        while let Some(name) = rest.next() {
            let mut value = || rest.next().ok_or_else(|| format!("{name} needs a value"));
            match name.as_str() {
                "-h" | "--help" => return Ok(None),
                "--lossless" => options.variant.lossless = true,
                "--mixed" => options.variant.mixed = true,
                "--regressions" => options.regressions = true,
                "--transcript" => options.transcript = true,
                "--keep-going" => options.keep_going = true,
                "--marks" => options.marks = true,
                "--without" => options.without = Some(rule(value()?)?),
                "--seed" => (options.first, alone) = (number(value()?)?, true),
                "--seed-from" => options.first = seed_from(value()?)?,
                "--count" => options.count = Some(number(value()?)?),
                "--scenario" => options.scenario = Some(value()?.clone()),
                "--threads" => options.threads = number(value()?)?.clamp(1, 2),
                "--crowd" => options.crowd = number(value()?)?.clamp(2, 250) as usize,
                "--zones" => options.zones = number(value()?)?.clamp(6, 1000) as usize,
                "--virtual" => options.virtual_secs = number(value()?)?,
                "--for" => options.time = Some(duration(value()?)?),
                _ => {
                    let mode = MODES.iter().find(|(option, _)| option == name);
                    options.variant.mode = mode.ok_or_else(|| format!("what is '{name}'?"))?.1;
                }
            }
        }
        let Variant { mode, lossless, mixed } = options.variant;
        match mode {
            Mode::Outages if mixed => Err("--mixed does not combine with --outages"),
            Mode::Deployments if mixed || lossless => Err("--deployments combines with no mode"),
            Mode::Operator if mixed || lossless => Err("--operator combines with no mode"),
            Mode::Search if mixed || lossless => Err("--search combines with no mode"),
            Mode::ExactlyOnce | Mode::ExactlyOnceCluster if mixed || lossless => {
                Err("--exactly-once combines with no mode")
            }
            Mode::SickHosts if mixed || lossless => Err("--sick-hosts combines with no mode"),
            _ => Ok(()),
        }?;
        if options.count.is_none() && options.time.is_none() {
            if alone {
                options.count = Some(1);
            } else {
                options.time = Some(Duration::from_secs(120));
            }
        }
        Ok(Some(options))
    }
}

fn number(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("'{text}' is not a number"))
}

fn rule(name: &str) -> Result<Rule, String> {
    if !cfg!(debug_assertions) {
        return Err(String::from("--without needs a debug build: omit --release"));
    }
    let found = Rule::ALL.iter().find(|rule| format!("{rule:?}") == name);
    found.copied().ok_or_else(|| format!("'{name}' is none of {:?}", Rule::ALL))
}

fn duration(text: &str) -> Result<Duration, String> {
    humantime::parse_duration(text).map_err(|error| format!("'{text}' is no duration: {error}"))
}

/// The first digits of a commit's name, with room for the seeds that follow.
fn seed_from(text: &str) -> Result<u64, String> {
    let digits = text.get(..8).unwrap_or(text);
    let base = u64::from_str_radix(digits, 16);
    base.map(|base| base * 100_000).map_err(|_| format!("'{text}' is not hexadecimal"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Option<Options>, String> {
        Options::parse(&line.split_whitespace().map(String::from).collect::<Vec<_>>())
    }

    #[test]
    fn seed_and_duration_options_are_parsed() {
        let one = parse("--seed 7 --transcript").unwrap().unwrap();
        assert_eq!((one.first, one.count, one.transcript), (7, Some(1), true));
        let many = parse("--for 2m --seed-from ff0123456789").unwrap().unwrap();
        assert_eq!(many.first, 0xff01_2345 * 100_000);
        assert_eq!((many.time, many.count), (Some(Duration::from_secs(120)), None));
        assert!(parse("--operator --lossless").is_err() && parse("--outages --lossless").is_ok());
        assert_eq!(parse("--help"), Ok(None));
        assert!(parse("--seed").is_err() && parse("--seed x").is_err() && parse("what").is_err());
    }
}
