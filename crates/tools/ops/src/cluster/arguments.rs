//! The command line of `holdfast cluster`, `redis-cli --cluster` and `redis-trib.rb`: a subcommand,
//! its arguments, and options in any position, as `--name` or `--cluster-name`.

use super::numbers::{count, decimal, integer};
use crate::cluster::error::{Error, Result};
use client::{ConnectionOptions, Connector, Credentials, OptionsError, TlsConnector, password};
use planner::Address;
use std::time::Duration;
use std::{env, io};

/// A parsed command line.
#[derive(Debug)]
pub(crate) struct CommandLine {
    pub(super) subcommand: String,
    /// The positional arguments after the subcommand.
    pub(super) words: Vec<String>,
    pub(super) options: Options,
}

/// The options of all subcommands; each reads only its own.
#[derive(Debug, Default)]
pub(crate) struct Options {
    pub(super) replicas: usize,
    /// A new cluster is in lossless mode.
    pub(super) lossless: bool,
    pub(super) witnesses: Option<Vec<Address>>,
    /// A node joins as a replica.
    pub(super) slave: bool,
    pub(super) master_id: Option<String>,
    /// A node's slots are migrated before it is removed.
    pub(super) drain: bool,
    pub(super) search_owners: bool,
    pub(super) fix_with_unreachable: bool,
    pub(super) only: Option<Only>,
    pub(super) transfer: Transfer,
    pub(super) balance: Balance,
    pub(super) access: Access,
    pub(super) output: OutputOptions,
    /// `-x`: read the last argument from standard input.
    from_input: bool,
}

/// Which nodes `call` addresses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Only {
    Primaries,
    Replicas,
}

/// The options of slot migration and import.
#[derive(Debug)]
pub(super) struct Transfer {
    pub(super) from: Option<String>,
    pub(super) to: Option<String>,
    pub(super) slots: Option<usize>,
    pub(super) timeout_ms: u64,
    /// Keys in one MIGRATE.
    pub(super) pipeline: usize,
    pub(super) copy: bool,
    pub(super) replace: bool,
    /// An import leaves the keys and function libraries that the cluster already has.
    pub(super) skip_existing: bool,
    /// Atomic slot migration is not used.
    pub(super) key_by_key: bool,
    /// Keys outside the pool's database do not stop an import.
    pub(super) ignore_other_databases: bool,
    /// The proxies through which clients write during a live import.
    pub(super) proxies: Vec<String>,
}

impl Default for Transfer {
    fn default() -> Self {
        Transfer {
            from: None,
            to: None,
            slots: None,
            timeout_ms: 60_000,
            pipeline: 10,
            copy: false,
            replace: false,
            skip_existing: false,
            key_by_key: false,
            ignore_other_databases: false,
            proxies: Vec::new(),
        }
    }
}

impl Transfer {
    /// How long one MIGRATE may take: longer than its own timeout, which only counts silence.
    pub(super) fn reply_timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_ms) + Duration::from_secs(600)
    }
}

/// The options of `rebalance`.
#[derive(Debug)]
pub(super) struct Balance {
    pub(super) weights: Vec<(String, f32)>,
    pub(super) threshold: f32,
    pub(super) use_empty: bool,
    pub(super) simulate: bool,
    /// What is evened out, if not the number of slots.
    pub(super) by: Option<Measure>,
    /// Primaries are moved instead of slots.
    pub(super) primaries: bool,
}

/// A cost of slots.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Measure {
    Memory,
    Load,
}

fn measure(option: &str, value: &str) -> Result<Option<Measure>, String> {
    match &*value.to_ascii_lowercase() {
        "slots" => Ok(None),
        "memory" => Ok(Some(Measure::Memory)),
        "load" => Ok(Some(Measure::Load)),
        _ => Err(format!("{option} expects slots, memory or load, not '{value}'")),
    }
}

impl Default for Balance {
    fn default() -> Self {
        Balance {
            weights: Vec::new(),
            threshold: 2.0,
            use_empty: false,
            simulate: false,
            by: None,
            primaries: false,
        }
    }
}

/// The credentials for the nodes, and for the source of an import.
#[derive(Debug, Default)]
pub(super) struct Access {
    pub(super) nodes: Option<Credentials>,
    pub(super) source: Option<Credentials>,
    tls: Option<TlsConnector>,
    connection: ConnectionOptions,
    from_user: Option<Vec<u8>>,
    from_password: Option<Vec<u8>>,
    from_askpass: bool,
}

impl Access {
    /// The credentials and transport of a connector.
    pub(super) fn of(connector: &Connector) -> Self {
        let (nodes, tls) = (connector.credentials.clone(), connector.tls.clone());
        Access { nodes, tls, ..Access::default() }
    }

    /// Reads the passwords that are not on the command line, and warns of one that is.
    fn complete(&mut self) -> Result<(), OptionsError> {
        self.connection.warn_of_password();
        self.nodes = self.connection.credentials()?;
        self.tls = self.connection.tls().load()?;
        if self.from_askpass {
            self.from_password = Some(password::ask("Please input import source node password: ")?);
        }
        let user = self.from_user.take();
        self.source = self.from_password.take().map(|password| Credentials { user, password });
        Ok(())
    }

    /// A connector with these credentials. The TLS options apply to nodes, sources and proxies.
    pub(super) fn connector(&self, credentials: Option<Credentials>) -> Connector {
        crate::cluster::session::connector(credentials, self.tls.clone())
    }

    /// The arguments by which MIGRATE authenticates to a node.
    pub(super) fn for_migrate(&self) -> Vec<&[u8]> {
        match &self.nodes {
            Some(Credentials { user: Some(user), password }) => vec![b"AUTH2", user, password],
            Some(Credentials { user: None, password }) => vec![b"AUTH", password],
            None => Vec::new(),
        }
    }
}

/// The options for prompts and output.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct OutputOptions {
    /// Answer yes to all prompts.
    pub(super) yes: bool,
    /// Print the plan without executing it.
    pub(super) dry_run: bool,
    /// Print the result as JSON on standard output, and messages on standard error.
    pub(super) json: bool,
    pub(super) verbose: bool,
}

/// The maximum number of keys per MIGRATE: a node rejects more than a million arguments.
const MAX_PIPELINE_KEYS: usize = 1_000_000;

const WRONG_ADDRESS: &str = "[ERR] Invalid arguments: you need to pass either a valid address (ie. \
                             120.0.0.1:7000) or space separated IP and port (ie. 120.0.0.1 7000)";
pub(super) const WRONG_COUNT: &str =
    "[ERR] Wrong number of arguments for specified --cluster sub command";

impl CommandLine {
    /// Parses the arguments. The first that is not an option is the subcommand.
    pub(crate) fn read(args: &[String]) -> Result<CommandLine> {
        let mut order =
            CommandLine { subcommand: String::new(), words: vec![], options: Options::default() };
        order.options.output.yes = env::var_os("REDISCLI_CLUSTER_YES").is_some_and(|v| v == "1");
        let mut rest = args.iter().peekable();
        while let Some(word) = rest.next() {
            if word.starts_with('-') && word.len() > 1 {
                let mut value = || rest.next().cloned().ok_or_else(|| unknown(word));
                if option(&mut order.options, word, &mut value)? {
                    while is_weight(word) && rest.peek().is_some_and(|word| word.contains('=')) {
                        let pair = rest.next().map_or("", String::as_str);
                        order.options.balance.weights.push(weight(pair)?);
                    }
                    continue;
                }
                // The command that `call` forwards may have arguments that start with a dash.
                if order.subcommand != "call" || order.words.len() < 2 {
                    return Err(unknown(word).into());
                }
            }
            if order.subcommand.is_empty() {
                order.subcommand = word.clone();
            } else {
                order.words.push(word.clone());
            }
        }
        if order.options.lossless && order.subcommand != "create" {
            return Err("Only create takes --lossless. Run holdfast lossless enable.".into());
        }
        if order.options.witnesses.is_some() && !order.options.lossless {
            return Err("--witnesses needs --lossless".into());
        }
        let transfer = &order.options.transfer;
        let is_plain_import = order.subcommand == "import" && transfer.proxies.is_empty();
        if transfer.skip_existing && (transfer.replace || !is_plain_import) {
            return Err("Only import takes --skip-existing, without --replace or --proxy.".into());
        }
        order.options.access.complete().map_err(|error| error.to_string())?;
        if order.options.from_input {
            let last = io::read_to_string(io::stdin()).map_err(|error| error.to_string())?;
            order.words.push(last);
        }
        Ok(order)
    }

    /// The node given as `host:port` or as `host port`.
    pub(super) fn node(&self) -> Result<Address> {
        match &self.words[..] {
            [] => Err(WRONG_COUNT.into()),
            [word] => address(word),
            // Like redis-cli, ignore further arguments: some scripts pass a list of nodes.
            [host, port, ..] => address(&format!("{host}:{port}")),
        }
    }

    /// The positional arguments, of which there must be exactly `N`.
    pub(super) fn words<const N: usize>(&self) -> Result<[&str; N]> {
        let words: Vec<&str> = self.words.iter().map(String::as_str).collect();
        words.try_into().map_err(|_| WRONG_COUNT.into())
    }
}

/// `host:port`, or `host:port@bus`.
pub(super) fn address(word: &str) -> Result<Address> {
    client::address::parse(word).map_err(|_| Error::from(WRONG_ADDRESS))
}

fn unknown(word: &str) -> String {
    format!("Unrecognized option or bad number of args for: '{word}'")
}

fn is_weight(word: &str) -> bool {
    matches!(word, "--weight" | "--cluster-weight")
}

fn weight(pair: &str) -> Result<(String, f32)> {
    let wrong = || Error::finding(format!("*** invalid input {pair}"));
    let (name, weight) = pair.split_once('=').ok_or_else(wrong)?;
    Ok((name.to_string(), decimal(weight).ok_or_else(wrong)?))
}

/// Parses one option. Returns false if it is unknown.
fn option(
    options: &mut Options,
    word: &str,
    value: &mut dyn FnMut() -> Result<String, String>,
) -> Result<bool> {
    let connection = &mut options.access.connection;
    let unprefixed = word.replacen("--cluster-", "--", 1);
    if ConnectionOptions::WITH_VALUE.contains(&&*unprefixed) {
        connection.set(&unprefixed, value()?.as_bytes()).map_err(|error| error.to_string())?;
        return Ok(true);
    }
    let Some(name) = unprefixed.strip_prefix("--") else { return short(options, word, value) };
    let (transfer, balance) = (&mut options.transfer, &mut options.balance);
    let (access, manner) = (&mut options.access, &mut options.output);
    match name {
        "replicas" => options.replicas = count(word, &value()?)?,
        "lossless" => options.lossless = true,
        "witnesses" => options.witnesses = Some(crate::lossless::parse_witnesses(&value()?)?),
        "slave" | "replica" => options.slave = true,
        "master-id" | "primary-id" => options.master_id = Some(value()?),
        "search-multiple-owners" => options.search_owners = true,
        "fix-with-unreachable-masters" => options.fix_with_unreachable = true,
        "only-masters" | "only-primaries" => options.only = Some(Only::Primaries),
        "only-replicas" => options.only = Some(Only::Replicas),
        "from" => transfer.from = Some(value()?),
        "to" => transfer.to = Some(value()?),
        // Zero means to prompt for the number.
        "slots" => transfer.slots = Some(count(word, &value()?)?).filter(|slots| *slots > 0),
        // For a timeout of zero or less, MIGRATE uses its default.
        "timeout" => transfer.timeout_ms = integer(word, &value()?, i64::MIN)?.max(0) as u64,
        "pipeline" => transfer.pipeline = count(word, &value()?)?.clamp(1, MAX_PIPELINE_KEYS),
        "proxy" => transfer.proxies.extend(value()?.split(',').map(|at| at.trim().to_string())),
        "copy" => transfer.copy = true,
        "replace" => transfer.replace = true,
        "skip-existing" => transfer.skip_existing = true,
        "ignore-other-databases" => transfer.ignore_other_databases = true,
        "weight" => balance.weights.push(weight(&value()?)?),
        "threshold" => {
            let value = value()?;
            let wrong = || format!("{word} expects a number, such as 2.5, not '{value}'");
            balance.threshold = decimal(&value).ok_or_else(wrong)?;
        }
        "use-empty-masters" | "use-empty-primaries" => balance.use_empty = true,
        "by" => balance.by = measure(word, &value()?)?,
        "key-by-key" => transfer.key_by_key = true,
        "drain" => options.drain = true,
        "primaries" => balance.primaries = true,
        "simulate" => balance.simulate = true,
        // redis-trib.rb accepted and ignored it.
        "auto-weights" => {}
        "raw" | "no-raw" => {}
        "from-user" => access.from_user = Some(value()?.into_bytes()),
        "from-pass" => access.from_password = Some(value()?.into_bytes()),
        "from-askpass" => access.from_askpass = true,
        "yes" => manner.yes = true,
        "dry-run" => manner.dry_run = true,
        "json" => manner.json = true,
        "verbose" => manner.verbose = true,
        _ => return Ok(access.connection.set_flag(&unprefixed)),
    }
    Ok(true)
}

/// Parses a short redis-cli option, which may also precede `--cluster`. Most have no effect here.
fn short(
    options: &mut Options,
    word: &str,
    value: &mut dyn FnMut() -> Result<String, String>,
) -> Result<bool> {
    match word {
        "-x" => options.from_input = true,
        "-h" | "-p" | "-n" => drop(value()?),
        "-c" => {}
        _ => return Ok(false),
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<CommandLine, String> {
        let words: Vec<String> = line.split(' ').map(String::from).collect();
        CommandLine::read(&words).map_err(|error| error.to_string())
    }

    #[test]
    fn options_may_precede_or_follow_the_nodes() {
        for line in [
            "create --replicas 1 a:1 b:2 --yes",
            "create a:1 --cluster-yes b:2 --cluster-replicas 1",
            "-a secret --cluster-yes create --cluster-replicas 1 a:1 b:2",
        ] {
            let order = read(line).unwrap();
            assert_eq!(
                (order.subcommand.as_str(), order.options.replicas),
                ("create", 1),
                "{line}"
            );
            assert_eq!(order.words, ["a:1", "b:2"], "{line}");
            assert!(order.options.output.yes, "{line}");
        }
        let order = read("add-node --slave --master-id ab 127.0.0.1:7007 127.0.0.1:7000").unwrap();
        assert!(order.options.slave && order.options.master_id.as_deref() == Some("ab"));
    }

    #[test]
    fn weights_may_follow_one_option_or_several() {
        for line in
            ["rebalance --weight a=1 b=2.5 h:1", "rebalance h:1 --weight a=1 --weight b=2.5"]
        {
            let order = read(line).unwrap();
            let weights = [(String::from("a"), 1.0), (String::from("b"), 2.5)];
            assert_eq!(order.options.balance.weights, weights, "{line}");
            assert_eq!(order.node().unwrap(), ("h".into(), 1), "{line}");
        }
        assert!(read("rebalance --weight a h:1").is_err());
    }

    #[test]
    fn call_forwards_arguments_that_are_not_options() {
        let order = read("call h:1 set k -1 --cluster-only-masters").unwrap();
        assert_eq!(order.words, ["h:1", "set", "k", "-1"]);
        assert_eq!(order.options.only, Some(Only::Primaries));
        assert!(read("check --bogus h:1").unwrap_err().contains("--bogus"));
        assert!(read("reshard h:1 --slots").is_err());
        let wrong = read("reshard h:1 --cluster-slots x").unwrap_err();
        assert!(wrong.starts_with("--cluster-slots expects an integer"), "{wrong}");
        let many = read("reshard h:1 --cluster-pipeline 100000").unwrap();
        assert_eq!(many.options.transfer.pipeline, 100_000);
        assert_eq!(read("reshard h:1 --cluster-slots 0").unwrap().options.transfer.slots, None);
    }

    #[test]
    fn addresses_come_in_one_word_or_two() {
        for line in ["check h 7000", "check h:7000@17000"] {
            assert_eq!(read(line).unwrap().node().unwrap(), ("h".into(), 7000));
        }
        assert_eq!(address("h").unwrap_err().to_string(), WRONG_ADDRESS);
    }
}
