//! `holdfast lossless compare`: has each primary compare the copies of its shard, and waits.

use crate::lossless::error::{Error, Result};
use client::info::Info;
use client::table::{bar, plural};
use client::{Address, Connection, wait_until};
use serde::Serialize;
use std::io::IsTerminal;
use std::thread;
use std::time::{Duration, Instant};
use survey::lossless::{Difference, Status};
use survey::{Access, Deployment, Node, Reading, Shard};
use wire::value::Value;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// In a shard of fewer copies, none resyncs for its hash seed.
const RESEED_COPIES: usize = 3;

/// The result for one shard.
#[derive(Serialize)]
pub(crate) struct ShardResult {
    primary: String,
    /// The in-sync set at the end of the comparison.
    in_sync: Vec<String>,
    /// `None` if their copies are equal, or have not been compared.
    difference: Option<DifferenceJson>,
    /// Why they have not been compared.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

#[derive(Serialize)]
struct DifferenceJson {
    servers: String,
    keys: String,
    repaired: bool,
}

impl ShardResult {
    fn failed(primary: &Address, error: &Error) -> Self {
        let (primary, error) = (survey::units::name(primary), Some(error.to_string()));
        ShardResult { primary, in_sync: Vec::new(), difference: None, error }
    }

    pub(crate) fn is_equal(&self) -> bool {
        self.difference.is_none() && self.error.is_none()
    }

    pub(crate) fn text(&self) -> String {
        if let Some(error) = &self.error {
            return format!("The shard of {} was not compared: {error}", self.primary);
        }
        match &self.difference {
            None => format!("The copies in sync are equal: {}", self.in_sync.join(", ")),
            Some(DifferenceJson { servers, keys, repaired: true }) => format!(
                "{servers} differs from the other copies in {keys}. It saves its data to a file, \
                 and resyncs. Run this command again afterwards."
            ),
            Some(DifferenceJson { servers, keys, repaired: false }) => format!(
                "The copies on {servers} differ in {keys}. No majority agrees, so all are kept. \
                 Run holdfast doctor for the next step."
            ),
        }
    }
}

/// How the wait for a primary ends.
enum Outcome {
    Ended(ShardResult),
    /// The server now replicates from this one. A comparison can cause that itself.
    Replaced(Address),
}

/// A comparison that a primary has begun.
struct Running<'a> {
    access: &'a Access,
    address: Address,
    connection: Connection,
    /// The primary's counts of comparisons and differences before this one.
    completed: u64,
    differences: u64,
}

impl<'a> Running<'a> {
    fn begin(access: &'a Access, address: &Address) -> Result<Self> {
        let refused = |error: client::Error| Error::Refused(error.to_string());
        let mut connection = connect(access, address)?;
        let differences = read(&mut connection)?.number("lossless_differences").unwrap_or(0);
        let reply = connection.query(&["LOSSLESS", "COMPARE"]).map_err(refused)?;
        let Value::Integer(completed) = reply else {
            return Err(Error::Refused(format!("The server's reply is unexpected: {reply:?}")));
        };
        Ok(Running {
            access,
            address: address.clone(),
            connection,
            completed: completed.unsigned_abs(),
            differences,
        })
    }

    /// An outvoted primary disconnects its clients when it hands its role over.
    fn read(&mut self) -> Result<Info> {
        read(&mut self.connection).or_else(|_| {
            self.connection = connect(self.access, &self.address)?;
            read(&mut self.connection)
        })
    }

    /// Waits for the result, and begins again on the successor of a primary that is replaced.
    /// `to_restart` has the servers that cannot be compared before they have restarted.
    fn finish(mut self, to_restart: &[String], timeout: Duration) -> Result<ShardResult> {
        loop {
            let successor = match self.wait(to_restart, timeout)? {
                Outcome::Ended(result) => return Ok(result),
                Outcome::Replaced(successor) => successor,
            };
            // The successor refuses until it is elected and has an in-sync replica.
            let mut begun = Running::begin(self.access, &successor);
            wait_until(timeout, || {
                if begun.is_err() {
                    begun = Running::begin(self.access, &successor);
                }
                begun.is_ok()
            });
            self = begun?;
        }
    }

    /// Gives up after `timeout` without progress.
    fn wait(&mut self, to_restart: &[String], timeout: Duration) -> Result<Outcome> {
        let primary = self.connection.endpoint().to_string();
        let (mut compared, mut progressed) = (0, Instant::now());
        loop {
            let info = self.read()?;
            let Some(Status { copies, .. }) = Status::read(&info) else {
                return Err(Error::Refused(format!(
                    "{primary} no longer reports an in-sync set. Run holdfast doctor."
                )));
            };
            if info.number("lossless_comparisons") > Some(self.completed) {
                let is_new = info.number("lossless_differences") > Some(self.differences);
                let difference = Difference::read(&info).filter(|_| is_new);
                let difference =
                    difference.map(|Difference { servers, keys, is_repaired, .. }| {
                        DifferenceJson { servers, keys, repaired: is_repaired }
                    });
                let in_sync = copies.iter().map(survey::units::name).collect();
                let result = ShardResult { primary, in_sync, difference, error: None };
                return Ok(Outcome::Ended(result));
            }
            if let Some(successor) = info.primary() {
                return Ok(Outcome::Replaced(successor));
            }
            if info.field("lossless_compare_waits_for").is_some() && !to_restart.is_empty() {
                return Err(Error::Refused(format!(
                    "The keys on {} were loaded without the deployment's hash seed. Restart these \
                     servers, one at a time, and run the command again.",
                    to_restart.join(", ")
                )));
            }
            if copies.len() < 2 {
                return Err(Error::Refused(format!(
                    "{primary} no longer has an in-sync replica to compare with. Run holdfast \
                     doctor."
                )));
            }
            let Some(keys) = info.number("lossless_compare_keys") else {
                return Err(Error::Refused(format!(
                    "{primary} is no longer the primary. Run the command again."
                )));
            };
            if keys != compared {
                compared = keys;
                progressed = Instant::now();
            } else if progressed.elapsed() > timeout {
                let silent =
                    info.field("lossless_compare_waits_for").unwrap_or("an in-sync replica");
                return Err(Error::Refused(format!(
                    "The comparison on {primary} waits for {silent}, and continues in the \
                     background. All copies need this release and the deployment's hash seed. \
                     Run holdfast doctor."
                )));
            }
            show_progress(&primary, keys, info.databases().map(|database| database.keys).sum());
            thread::sleep(POLL_INTERVAL);
        }
    }
}

fn connect(access: &Access, address: &Address) -> Result<Connection> {
    access.connect(address).map_err(|error| Error::Refused(error.to_string()))
}

fn read(connection: &mut Connection) -> Result<Info> {
    let info = connection.query_text(&["INFO", "replication", "keyspace"]);
    info.map(Info).map_err(|error| Error::Refused(error.to_string()))
}

fn show_progress(primary: &str, compared: u64, total: u64) {
    if std::io::stderr().is_terminal() {
        let bar = bar(compared as usize, total as usize);
        eprint!("{bar} {compared} of {} on {primary}\x1b[K\r", plural(total, "key"));
    }
}

/// The servers of a shard that lack the deployment's hash seed, unless the shard has enough copies
/// for the comparison to resync them.
fn servers_to_restart(deployment: &Deployment, shard: &Shard) -> Vec<String> {
    if shard.servers().count() >= RESEED_COPIES {
        return Vec::new();
    }
    let servers = shard.servers().map(|index| &deployment.nodes[index]);
    let lacking = servers.filter(|node| node.reading().is_some_and(Reading::has_own_hash_seed));
    lacking.map(Node::name).collect()
}

/// Compares all shards at the same time. One that fails does not stop the others.
pub(crate) fn compare(
    deployment: &Deployment,
    access: &Access,
    timeout: Duration,
) -> Result<Vec<ShardResult>> {
    if !deployment.is_declared() {
        let text = "Only a deployment compares its copies. Run holdfast lossless enable first.";
        return Err(Error::Refused(text.into()));
    }
    let primary = |shard: &Shard| &deployment.nodes[shard.primary].address;
    let begin = |shard| (shard, Running::begin(access, primary(shard)));
    let running = Vec::from_iter(deployment.serving().map(begin));
    if running.is_empty() {
        return Err(Error::Refused("No primary was found. Run holdfast doctor.".into()));
    }
    let mut results = Vec::new();
    for (shard, running) in running {
        let to_restart = servers_to_restart(deployment, shard);
        let result = running.and_then(|running| running.finish(&to_restart, timeout));
        results.push(result.unwrap_or_else(|error| ShardResult::failed(primary(shard), &error)));
    }
    if std::io::stderr().is_terminal() {
        eprint!("\x1b[K");
    }
    Ok(results)
}
