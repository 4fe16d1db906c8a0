//! Routes a check's requests to a cluster or to the primary that Sentinels report.

use crate::consistency::Error;
use client::{Address, ClusterClient, Code, Connector, Credentials, SentinelClient, Sentinels};
use client::{address, retry};
use std::sync::Arc;
use std::time::Duration;
use wire::slot::{SLOTS, slot};
use wire::value::Value;

/// Timeout for the initial connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Slots are watched for unavailability in groups of this many.
const GROUP: u16 = 1024;
/// The default Sentinel port.
const SENTINEL: u16 = 26379;

/// Options for a Sentinel deployment.
#[derive(clap::Args, Debug)]
pub(super) struct SentinelOptions {
    /// Check the primary that these Sentinels monitor instead of a cluster:
    /// HOST:PORT[,HOST:PORT...]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', conflicts_with = "nodes")]
    sentinel: Vec<String>,
    /// Name of the primary, if the Sentinels monitor several
    #[arg(long, value_name = "NAME", requires = "sentinel")]
    master: Option<String>,
    /// Password of the Sentinels, if they need another than the servers
    #[arg(long, value_name = "PASSWORD", requires = "sentinel")]
    sentinel_pass: Option<String>,
    /// User to authenticate as on the Sentinels
    #[arg(long, value_name = "NAME", requires = "sentinel_pass")]
    sentinel_user: Option<String>,
}

/// A cluster client or a Sentinel client.
pub(super) enum Route {
    Cluster(ClusterClient),
    Watched(Box<SentinelClient>),
}

impl Route {
    /// Sends a request about this key to the server that has it.
    pub(super) fn call(&mut self, key: &[u8], words: &[&[u8]]) -> client::Result<Value> {
        match self {
            Route::Cluster(client) => client.query(key, words),
            Route::Watched(client) => client.query(words),
        }
    }

    /// The number of slot groups whose availability is tracked separately.
    pub(super) fn parts(&self) -> usize {
        match self {
            Route::Cluster(_) => SLOTS / usize::from(GROUP),
            Route::Watched(_) => 1,
        }
    }

    /// The slot group of `key`.
    pub(super) fn part(&self, key: &[u8]) -> usize {
        match self {
            Route::Cluster(_) => usize::from(slot(key) / GROUP),
            Route::Watched(_) => 0,
        }
    }
}

/// Returns a client factory for the deployment in the options. The first connection must succeed;
/// later errors are only counted.
pub(super) fn find(
    seeds: Vec<Address>,
    watched: &SentinelOptions,
    connector: Connector,
) -> Result<Arc<dyn Fn() -> Route + Send + Sync>, Error> {
    if watched.sentinel.is_empty() {
        // clap does not reject these, because the nodes conflict with the option that they require.
        if watched.sentinel_pass.is_some() || watched.master.is_some() {
            return Err("--master and --sentinel-pass require --sentinel".into());
        }
        let read =
            ClusterClient::new(seeds.clone(), connector.with_timeout(CONNECT_TIMEOUT)).refresh();
        read.map_err(|error| {
            format!("cannot read the slot map from any node: {}", error.with_advice("--pass"))
        })?;
        let client = move || ClusterClient::new(seeds.clone(), connector.clone());
        return Ok(Arc::new(move || Route::Cluster(client())));
    }
    let addresses = watched.sentinel.iter().map(|word| address::parse_or(word, SENTINEL));
    let addresses: Vec<Address> = addresses.collect::<Result<_, _>>()?;
    let password = watched.sentinel_pass.clone().map(String::into_bytes);
    let user = watched.sentinel_user.clone().map(String::into_bytes);
    let mut of_sentinels =
        connector.with_credentials(password.map(|password| Credentials { user, password }));
    let first =
        |base: &Connector| Sentinels::new(addresses.clone(), base.with_timeout(CONNECT_TIMEOUT));
    // The servers of a replica set are their own Sentinels.
    if watched.sentinel_pass.is_none()
        && first(&of_sentinels).names().is_err_and(|error| error.is_authentication())
    {
        of_sentinels = connector.clone();
    }
    let name = name(first(&of_sentinels), watched.master.as_deref())?;
    let mut sentinels = Sentinels::new(addresses, of_sentinels);
    sentinels.discover(&name);
    let unusable = format!("the Sentinels know '{name}', but it cannot be used");
    let client = move || SentinelClient::new(sentinels.clone(), name.clone(), connector.clone());
    // A failover may be under way just now.
    retry(CONNECT_TIMEOUT, || client().connect(), |error| !error.is_authentication())
        .map_err(|error| format!("{unusable}: {}", error.with_advice("--pass")))?;
    Ok(Arc::new(move || Route::Watched(Box::new(client()))))
}

/// Determines the name of the primary to check.
fn name(mut sentinels: Sentinels, wanted: Option<&str>) -> Result<String, String> {
    let names = sentinels.names().map_err(|error| {
        let advice = match (error.is_authentication(), error.is(Code::UnknownCommand)) {
            (true, _) => "",
            (_, true) => "\nSentinels listen on their own ports, by default 26379",
            _ => "\nStart one with 'holdfast up --sentinel', or see docs/from-redis/sentinel.md",
        };
        format!("cannot query any Sentinel: {}{advice}", error.with_advice("--sentinel-pass"))
    })?;
    let all = names.join(", ");
    match (wanted, &names[..]) {
        (_, []) => Err("no primary is monitored; add one with 'sentinel monitor'".into()),
        (Some(name), _) if names.iter().any(|known| known == name) => Ok(name.to_string()),
        (Some(name), _) => Err(format!("unknown primary '{name}'; the Sentinels monitor: {all}")),
        (None, [name]) => Ok(name.clone()),
        (None, _) => Err(format!("choose one with --master; the Sentinels monitor: {all}")),
    }
}
