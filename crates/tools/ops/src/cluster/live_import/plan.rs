//! The scope of a live import: its source servers, their keys, and the proxies in front of them.

use crate::cluster::arguments::Options;
use crate::cluster::error::{Error, Result};
use crate::cluster::import;
use client::reply::text;
use client::{Code, Connector, Credentials, Endpoint, Error as ClientError};
use proxy::pools::{Distribution, NutcrackerConfig, Pool, PoolAddress, Ring};
use std::io::ErrorKind;
use std::path::Path;
use transfer::peer::Peer;
use wire::value::Value;

/// The pool to import, and how to reach its servers and proxies.
pub(super) struct Plan {
    /// The pool's name in the proxies.
    pub(super) pool: String,
    pub(super) servers: Vec<Endpoint>,
    pub(super) connector: Connector,
    pub(super) db: u32,
    pub(super) ignore_other_databases: bool,
    /// The pool's hash ring. `None` imports all keys of each server.
    ring: Option<Ring>,
    pub(super) proxies: Vec<Endpoint>,
    /// The cluster's password is the pool's.
    pub(super) proxy_connector: Connector,
}

impl Plan {
    /// Builds the plan from the options and from the pool that the proxies report.
    pub(super) fn new(options: &Options) -> Result<Self> {
        let (from, access) = (import::from(options)?, &options.access);
        let proxies = parse_endpoints(options.transfer.proxies.iter().map(String::as_str))?;
        let proxy_login = credentials(access.nodes.clone().map(|login| login.password));
        let proxy_connector = access.connector(proxy_login);
        let [name, servers, db, layout] = query_pool(&proxies, &proxy_connector)?;
        let mut plan = Plan {
            pool: name,
            servers: Vec::new(),
            connector: access.connector(access.source.clone()),
            db: db.parse().map_err(|_| {
                Error::Finding(format!("[ERR] The proxies name a database '{db}'."))
            })?,
            ignore_other_databases: options.transfer.ignore_other_databases,
            ring: None,
            proxies,
            proxy_connector,
        };
        if from.contains(':') && !Path::new(from).is_file() {
            // A pool's only server may be another proxy, whose own servers are unknown here.
            if servers != "1" {
                return Err(Error::Finding(format!(
                    "[ERR] The pool has {servers} servers: give --from its file."
                )));
            }
            plan.servers = parse_endpoints(from.split(','))?;
        } else {
            let pool = pool_in(from, &plan.pool)?;
            if pool.layout() != layout {
                return Err(Error::Finding(format!(
                    "[ERR] The proxies do not place keys as {from} says."
                )));
            }
            plan.ring = Some(Ring::new(&pool));
            plan.connector.credentials = access.source.clone().or(credentials(pool.redis_auth));
            plan.servers =
                pool.servers.into_iter().map(|server| endpoint(server.endpoint)).collect();
        }
        Ok(plan)
    }

    /// Whether the pool routes a key to this server. Others may hold stale copies from a time when
    /// a server was ejected.
    pub(super) fn is_at(&self, key: &[u8], server: usize) -> bool {
        self.ring.as_ref().is_none_or(|ring| ring.server_for(key, 0) == Some(server))
    }
}

fn credentials(password: Option<Vec<u8>>) -> Option<Credentials> {
    password.map(|password| Credentials { user: None, password })
}

fn endpoint(address: PoolAddress) -> Endpoint {
    match address {
        PoolAddress::Tcp(at) => Endpoint::Tcp((at.host, at.port)),
        PoolAddress::Unix(path) => Endpoint::Unix(path.into()),
    }
}

fn parse_endpoints<'w>(words: impl Iterator<Item = &'w str>) -> Result<Vec<Endpoint>> {
    let mut addresses = Vec::new();
    for word in words.map(str::trim) {
        let address = if word.starts_with('/') {
            Endpoint::Unix(word.into())
        } else {
            Endpoint::Tcp(client::address::parse(word).map_err(|error| error.to_string())?)
        };
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    Ok(addresses)
}

/// The pool's name, server count, database and layout, on which all proxies must agree.
fn query_pool(proxies: &[Endpoint], connector: &Connector) -> Result<[String; 4]> {
    let ask = |endpoint| {
        let mut link = Peer::connect(endpoint, connector)?.link;
        let reply = link.query(&["PROXY", "POOL"])?;
        let Value::Array(words) = &reply else { return Err(link.unexpected(&reply)) };
        let words: Vec<String> = words.iter().filter_map(text).collect();
        words.try_into().map_err(|_| link.unexpected(&reply))
    };
    let all = proxies.iter().map(ask).collect::<Result<Vec<_>, ClientError>>();
    let mut all = all.map_err(|why| Error::Finding(format!("[ERR] {why}{}", advice(&why))))?;
    all.dedup();
    let differ = "[ERR] The proxies differ in the pool's name, or in where they place keys.";
    all.pop().filter(|_| all.is_empty()).ok_or_else(|| Error::finding(differ))
}

fn advice(error: &ClientError) -> &'static str {
    let is_foreign = match error {
        // twemproxy closes the connection at a command that it does not know.
        ClientError::Io(_, error) => error.kind() == ErrorKind::UnexpectedEof,
        ClientError::Unexpected(..) => true,
        _ => error.is(Code::UnknownCommand),
    };
    if is_foreign {
        "\n*** Only Holdfast's proxy can switch: put it in that place first."
    } else if error.is(Code::NoAuth) {
        "\n*** Give the pool's password with -a."
    } else {
        ""
    }
}

fn pool_in(file: &str, name: &str) -> Result<Pool> {
    let bytes = std::fs::read(file).map_err(|error| format!("{file}: {error}"))?;
    let pools = NutcrackerConfig::read(&bytes).map_err(|error| format!("{file}: {error}"))?.pools;
    let pool = pools.into_iter().find(|pool| pool.name == name && !pool.servers.is_empty());
    let pool = pool.ok_or_else(|| {
        Error::Finding(format!("[ERR] {file} has no servers for a pool '{name}'."))
    })?;
    if pool.distribution == Distribution::Random {
        return Err(Error::Finding(format!(
            "[ERR] Pool '{name}' spreads keys at random: a key has many values."
        )));
    }
    Ok(pool)
}
