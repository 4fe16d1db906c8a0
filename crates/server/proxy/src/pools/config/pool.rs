//! A pool's directives: names, defaults and validation.

use super::endpoints::{self, number};
use super::error::{PoolConfigError, quoted};
use super::yaml::{Item, Section, Value};
use super::{Distribution, EjectPolicy, Hash, Listen, Pool, Server};
use core::cmp::Ordering;
use machine::Span;

/// Every directive that a pool may have.
pub(super) const KEYS: [&str; 21] = [
    "listen",
    "hash",
    "hash_tag",
    "distribution",
    "timeout",
    "backlog",
    "client_connections",
    "redis",
    "tcpkeepalive",
    "reuseport",
    "redis_auth",
    "redis_db",
    "preconnect",
    "auto_eject_hosts",
    "server_connections",
    "server_retry_timeout",
    "server_failure_limit",
    "servers",
    "cluster",
    "filter_commands",
    "protected_mode",
];

/// Parses a section into a pool. Also returns whether it is a Redis pool.
pub(super) fn read(section: &Section) -> Result<(Pool, bool), PoolConfigError> {
    let directives = Directives { section };
    directives.check_names()?;
    let redis = directives.flag("redis")?;
    let redis_auth = directives.one("redis_auth")?;
    if let Some(password) = redis_auth.filter(|_| !redis) {
        let what = "directive \"redis_auth\" is only valid for a pool with \"redis: true\"";
        return Err(PoolConfigError::at(password.line, what));
    }
    let failures = directives.number("server_failure_limit")?.unwrap_or(2);
    let pause = Span::millis(directives.number("server_retry_timeout")?.unwrap_or(30_000).into());
    let timeout = directives.number("timeout")?.filter(|millis| *millis > 0);
    let pool = Pool {
        name: section.name.text.clone(),
        listen: directives.listen()?,
        hash: directives.word("hash", &Hash::NAMES)?.unwrap_or(Hash::Fnv1aOf64),
        hash_tag: directives.hash_tag()?,
        distribution: directives
            .word("distribution", &Distribution::NAMES)?
            .unwrap_or(Distribution::Ketama),
        timeout: timeout.map(|millis| Span::millis(millis.into())),
        client_connections: directives.number("client_connections")?.unwrap_or(0),
        tcpkeepalive: directives.flag("tcpkeepalive")?,
        preconnect: directives.flag("preconnect")?,
        redis_auth: redis_auth.map(|password| password.text.clone().into_bytes()),
        redis_db: directives.number("redis_db")?.unwrap_or(0),
        server_connections: directives.server_connections()?,
        eject: directives.flag("auto_eject_hosts")?.then_some(EjectPolicy { failures, pause }),
        servers: directives.servers()?,
        cluster: directives.read("cluster", endpoints::nodes)?.unwrap_or_default(),
    };
    Ok((pool, redis))
}

/// nutcracker's order of pools and servers. It is visible in statistics and affects key placement.
pub(super) fn order(a: &str, b: &str) -> Ordering {
    a.len().cmp(&b.len()).then_with(|| a.cmp(b))
}

/// Typed access to the directives of a section.
struct Directives<'a> {
    section: &'a Section,
}

impl<'a> Directives<'a> {
    fn check_names(&self) -> Result<(), PoolConfigError> {
        let names = self.section.directives.iter().map(|(key, _)| key);
        for (at, key) in names.clone().enumerate() {
            let name = quoted(&key.text);
            if !KEYS.contains(&key.text.as_str()) {
                let what = format!("directive {name} is unknown: there are {}", KEYS.join(", "));
                return Err(PoolConfigError::at(key.line, what));
            }
            if names.clone().take(at).any(|earlier| earlier.text == key.text) {
                return Err(PoolConfigError::at(
                    key.line,
                    format!("directive {name} is a duplicate"),
                ));
            }
        }
        Ok(())
    }

    fn directive(&self, key: &str) -> Option<&'a (Item, Value)> {
        self.section.directives.iter().find(|(directives, _)| directives.text == key)
    }

    /// Returns a directive's scalar value.
    fn one(&self, key: &str) -> Result<Option<&'a Item>, PoolConfigError> {
        match self.directive(key) {
            None => Ok(None),
            Some((_, Value::One(item))) => Ok(Some(item)),
            Some((directives, Value::List(_))) => {
                let what = "has a list, and takes one value: quote it if it begins with [";
                Err(refused(key, directives, what))
            }
        }
    }

    /// Parses a directive's value with `read`. Returns `None` if the directive is absent.
    fn read<T>(
        &self,
        key: &str,
        read: impl FnOnce(&str) -> Result<T, String>,
    ) -> Result<Option<T>, PoolConfigError> {
        let Some(item) = self.one(key)? else { return Ok(None) };
        let value = read(&item.text);
        value.map(Some).map_err(|what| refused(key, item, &what))
    }

    fn flag(&self, key: &str) -> Result<bool, PoolConfigError> {
        self.flag_or(key, false)
    }

    fn flag_or(&self, key: &str, default: bool) -> Result<bool, PoolConfigError> {
        let read = self.read(key, |text| match text {
            "true" => Ok(true),
            "false" => Ok(false),
            _ => Err(format!("is not \"true\" or \"false\": {}", quoted(text))),
        });
        Ok(read?.unwrap_or(default))
    }

    fn number(&self, key: &str) -> Result<Option<u32>, PoolConfigError> {
        let what = format!("is not a number from 0 to {}", i32::MAX);
        self.read(key, |text| number(text).ok_or_else(|| format!("{what}: {}", quoted(text))))
    }

    fn word<T: Copy>(&self, key: &str, names: &[(&str, T)]) -> Result<Option<T>, PoolConfigError> {
        self.read(key, |text| {
            let found = names.iter().find(|(name, _)| *name == text);
            found.map(|(_, value)| *value).ok_or_else(|| {
                let names: Vec<&str> = names.iter().map(|(name, _)| *name).collect();
                format!("is not a valid {key}: {} is none of {}", quoted(text), names.join(", "))
            })
        })
    }

    fn hash_tag(&self) -> Result<Option<(u8, u8)>, PoolConfigError> {
        self.read("hash_tag", |text| match *text.as_bytes() {
            [open, close] => Ok((open, close)),
            _ => Err(String::from("is not a valid hash tag string with two characters")),
        })
    }

    fn server_connections(&self) -> Result<u32, PoolConfigError> {
        let read = self.read("server_connections", |text| match number(text) {
            Some(0) => Err(String::from("cannot be 0")),
            Some(number) => Ok(number),
            None => Err(format!("is not a number: {}", quoted(text))),
        });
        Ok(read?.unwrap_or(1))
    }

    fn listen(&self) -> Result<Listen, PoolConfigError> {
        let Some((address, mode)) = self.read("listen", endpoints::listen)? else {
            return Err(self.lacks("directive \"listen\" is missing"));
        };
        let backlog = self.number("backlog")?.unwrap_or(512);
        Ok(Listen {
            endpoint: address,
            mode,
            backlog,
            reuseport: self.flag("reuseport")?,
            filter_commands: self.flag_or("filter_commands", true)?,
            protected_mode: self.flag_or("protected_mode", true)?,
        })
    }

    fn servers(&self) -> Result<Vec<Server>, PoolConfigError> {
        let items = match self.directive("servers") {
            None if self.directive("cluster").is_some() => return Ok(Vec::new()),
            None => return Err(self.lacks("directive \"servers\" is missing")),
            Some((_, Value::List(items))) => items,
            Some((_, Value::One(item))) => {
                let what = "is no list: each server has a line of its own that begins with \"- \"";
                return Err(refused("servers", item, what));
            }
        };
        let mut servers: Vec<Server> = Vec::new();
        for item in items {
            let server =
                endpoints::server(&item.text).map_err(|what| refused("servers", item, &what))?;
            if servers.iter().any(|earlier| earlier.name == server.name) {
                let what = format!("has two servers with the same name {}", quoted(&server.name));
                return Err(refused("servers", item, &what));
            }
            servers.push(server);
        }
        if servers.is_empty() {
            return Err(self.lacks("has no servers"));
        }
        servers.sort_by(|a, b| order(&a.name, &b.name));
        Ok(servers)
    }

    fn lacks(&self, what: &str) -> PoolConfigError {
        let name = &self.section.name;
        PoolConfigError::at(name.line, format!("pool {}: {what}", quoted(&name.text)))
    }
}

fn refused(key: &str, item: &Item, what: &str) -> PoolConfigError {
    PoolConfigError::at(item.line, format!("directive \"{key}\" {what}"))
}
