//! How a check reaches what it writes to: the nodes of a cluster, or the primary that Sentinels
//! name.

use crate::Error;
use std::sync::Arc;
use std::time::Duration;
use tool_client::{
    Address, ClusterClient, Code, Connector, Credentials, SentinelClient, Sentinels,
};
use tool_client::{address, retry};
use wire::slot::{SLOTS, slot};
use wire::value::Value;

/// How long it may take until somebody answers at first.
const FIRST: Duration = Duration::from_secs(5);
/// Slots are watched for unavailability in groups of this many.
const GROUP: u16 = 1024;
/// Where Sentinels listen as a rule.
const SENTINEL: u16 = 26379;

/// Options for a primary under Sentinels.
#[derive(clap::Args, Debug)]
pub(super) struct Watched {
    /// Sentinels to ask for the primary, instead of nodes of a cluster: HOST:PORT[,HOST:PORT...]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', conflicts_with = "nodes")]
    sentinel: Vec<String>,
    /// Name of the primary, if the Sentinels monitor several
    #[arg(long, value_name = "NAME", requires = "sentinel")]
    master: Option<String>,
    /// Password of the Sentinels
    #[arg(long, value_name = "PASSWORD", requires = "sentinel")]
    sentinel_pass: Option<String>,
}

/// A client of either.
pub(super) enum Route {
    Cluster(ClusterClient),
    Watched(SentinelClient),
}

impl Route {
    /// Sends a request about this key to the server that has it.
    pub(super) fn call(&mut self, key: &[u8], words: &[&[u8]]) -> tool_client::Result<Value> {
        match self {
            Route::Cluster(client) => client.query(key, words),
            Route::Watched(client) => client.query(words),
        }
    }

    /// How many parts of the store may be away while others are there.
    pub(super) fn parts(&self) -> usize {
        match self {
            Route::Cluster(_) => SLOTS / usize::from(GROUP),
            Route::Watched(_) => 1,
        }
    }

    /// In which of them a key is.
    pub(super) fn part(&self, key: &[u8]) -> usize {
        match self {
            Route::Cluster(_) => usize::from(slot(key) / GROUP),
            Route::Watched(_) => 0,
        }
    }
}

/// What makes clients of that which the options name. Errors are counted later for as long as it
/// takes, but there must have been somebody once.
pub(super) fn find(
    seeds: Vec<Address>,
    watched: &Watched,
    connector: Connector,
) -> Result<Arc<dyn Fn() -> Route + Send + Sync>, Error> {
    if watched.sentinel.is_empty() {
        // Clap lets them through, since the nodes exclude what these need.
        if watched.sentinel_pass.is_some() || watched.master.is_some() {
            return Err("--master and --sentinel-pass go with --sentinel".into());
        }
        let read = ClusterClient::new(seeds.clone(), connector.with_timeout(FIRST)).refresh();
        read.map_err(|error| {
            format!("cannot read the slot map from any node: {}", error.with_advice("--pass"))
        })?;
        let client = move || ClusterClient::new(seeds.clone(), connector.clone());
        return Ok(Arc::new(move || Route::Cluster(client())));
    }
    let addresses = watched.sentinel.iter().map(|word| address::parse_or(word, SENTINEL));
    let addresses: Vec<Address> = addresses.collect::<Result<_, _>>()?;
    let password = watched.sentinel_pass.clone().map(String::into_bytes);
    let of_sentinels =
        connector.with_credentials(password.map(|password| Credentials { user: None, password }));
    let first = Sentinels::new(addresses.clone(), of_sentinels.with_timeout(FIRST));
    let name = name(first, watched.master.as_deref())?;
    let mut sentinels = Sentinels::new(addresses, of_sentinels);
    sentinels.discover(&name);
    let unusable = format!("the Sentinels know '{name}', but it cannot be used");
    let client = move || SentinelClient::new(sentinels.clone(), name.clone(), connector.clone());
    // A failover may be under way just now.
    retry(FIRST, || client().connect(), |error| !error.is_authentication())
        .map_err(|error| format!("{unusable}: {}", error.with_advice("--pass")))?;
    Ok(Arc::new(move || Route::Watched(client())))
}

/// What the Sentinels call the primary that is meant.
fn name(mut sentinels: Sentinels, wanted: Option<&str>) -> Result<String, String> {
    let names = sentinels.names().map_err(|error| {
        let advice = match (error.is_authentication(), error.is(Code::UnknownCommand)) {
            (true, _) => "",
            (_, true) => "\nSentinels have ports of their own, as a rule from 26379 on",
            _ => "\nStart a group here with 'holdfast up --sentinel', or see docs/sentinel.md",
        };
        format!("no Sentinel can be asked: {}{advice}", error.with_advice("--sentinel-pass"))
    })?;
    let all = names.join(", ");
    match (wanted, &names[..]) {
        (_, []) => Err("the Sentinels watch over nobody yet; 'sentinel monitor' tells them".into()),
        (Some(name), _) if names.iter().any(|known| known == name) => Ok(name.to_string()),
        (Some(name), _) => Err(format!("the Sentinels know no '{name}'; they watch over: {all}")),
        (None, [name]) => Ok(name.clone()),
        (None, _) => Err(format!("choose one with --master; the Sentinels watch over: {all}")),
    }
}
