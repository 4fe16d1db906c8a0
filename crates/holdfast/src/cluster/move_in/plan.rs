//! What moves: which servers, which of their keys, behind which proxies.

use super::peer::Peer;
use crate::cluster::arguments::{Options, address};
use crate::cluster::import;
use crate::connection::text;
use client::{Credentials, Target};
use proxy::pools::{Distribution, Place, Pool, Ring};
use std::path::Path;
use wire::value::Value;

/// See the module's documentation.
pub(super) struct Plan {
    /// What the proxies call it.
    pub(super) pool: String,
    pub(super) servers: Vec<Place>,
    pub(super) login: Option<Credentials>,
    pub(super) db: u32,
    pub(super) ignore_other_databases: bool,
    /// None: each server's keys are all its own.
    ring: Option<Ring>,
    pub(super) proxies: Vec<Place>,
    /// The cluster's password is the pool's.
    pub(super) proxy_login: Option<Credentials>,
}

impl Plan {
    /// Asks the proxies which pool it is.
    pub(super) fn new(options: &Options) -> Result<Self, String> {
        let (from, access) = (import::from(options)?, &options.access);
        let proxies = places(options.transfer.proxies.iter().map(String::as_str))?;
        let proxy_login = credentials(None, access.password.clone());
        let [name, servers, db, layout] = served(&proxies, proxy_login.as_ref())?;
        let mut plan = Plan {
            pool: name,
            servers: Vec::new(),
            login: credentials(access.from_user.clone(), access.from_password.clone()),
            db: db.parse().map_err(|_| format!("[ERR] The proxies name a database '{db}'."))?,
            ignore_other_databases: options.transfer.ignore_other_databases,
            ring: None,
            proxies,
            proxy_login,
        };
        if from.contains(':') && !Path::new(from).is_file() {
            // A pool's only server may be another proxy, of whose servers we know nothing.
            if servers != "1" {
                return Err(format!("[ERR] The pool has {servers} servers: give --from its file."));
            }
            plan.servers = places(from.split(','))?;
        } else {
            let pool = pool_in(from, &plan.pool)?;
            if pool.layout() != layout {
                return Err(format!("[ERR] The proxies do not place keys as {from} says."));
            }
            plan.ring = Some(Ring::new(&pool));
            plan.login = plan.login.or(credentials(None, pool.redis_auth));
            plan.servers = pool.servers.into_iter().map(|server| server.place).collect();
        }
        Ok(plan)
    }

    /// Whether clients find a key at this server. Elsewhere there may be stale copies, from a time
    /// when a server was left out.
    pub(super) fn is_at(&self, key: &[u8], server: usize) -> bool {
        self.ring.as_ref().is_none_or(|ring| ring.place(key, 0) == Some(server))
    }
}

pub(super) fn credentials(user: Option<Vec<u8>>, password: Option<Vec<u8>>) -> Option<Credentials> {
    password.map(|password| Credentials { user, password })
}

fn places<'w>(words: impl Iterator<Item = &'w str>) -> Result<Vec<Place>, String> {
    let mut places = Vec::new();
    for word in words.map(str::trim) {
        let place = match address(word) {
            _ if word.starts_with('/') => Place::Unix(word.into()),
            Ok((host, port)) => Place::Tcp(Target { host, port }),
            Err(_) => return Err(format!("'{word}' is no HOST:PORT, such as 127.0.0.1:22121")),
        };
        if !places.contains(&place) {
            places.push(place);
        }
    }
    Ok(places)
}

/// What all proxies say of the pool: its name, how many servers it has, its database and layout.
fn served(proxies: &[Place], login: Option<&Credentials>) -> Result<[String; 4], String> {
    let ask = |place| {
        let mut proxy = Peer::open(place, login)?;
        let words = match proxy.call(&["PROXY", "POOL"])? {
            Value::Array(words) => words,
            other => vec![other],
        };
        let words: Result<Vec<_>, _> = words.into_iter().map(text).collect();
        let words = words.and_then(|all| all.try_into().map_err(|_| "unknown command".into()));
        words.map_err(|why| proxy.blame(why))
    };
    let mut all = proxies.iter().map(ask).collect::<Result<Vec<_>, String>>().map_err(|why| {
        let foreign = why.contains("unknown command") || why.contains("closed the connection");
        let advice = match foreign {
            true => "\n*** Only Holdfast's proxy can switch: put it in that place first.",
            false if why.contains("NOAUTH") => "\n*** Give the pool's password with -a.",
            false => "",
        };
        format!("[ERR] {why}{advice}")
    })?;
    all.dedup();
    let differ = "[ERR] The proxies differ in the pool's name, or in where they place keys.";
    all.pop().filter(|_| all.is_empty()).ok_or_else(|| differ.into())
}

fn pool_in(file: &str, name: &str) -> Result<Pool, String> {
    let pools = crate::relay::settings(Path::new(file))?.pools;
    let pool = pools.into_iter().find(|pool| pool.name == name && !pool.servers.is_empty());
    let pool = pool.ok_or_else(|| format!("[ERR] {file} has no servers for a pool '{name}'."))?;
    if pool.distribution == Distribution::Random {
        return Err(format!("[ERR] Pool '{name}' spreads keys at random: a key has many values."));
    }
    Ok(pool)
}
