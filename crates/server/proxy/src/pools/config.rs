//! Parses and validates nutcracker.yml.

mod encoding;
mod endpoints;
mod error;
mod pool;
mod yaml;

pub use error::PoolConfigError;

use super::{Distribution, Hash};
use connector::Target;
use error::quoted;
use machine::Span;
use yaml::Section;

/// A parsed configuration file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NutcrackerConfig {
    /// The Redis pools, in nutcracker's order. Never empty.
    pub pools: Vec<Pool>,
    /// Names of the memcached pools, which are not served.
    pub ignored_pools: Vec<String>,
}

/// A set of servers that shard a keyspace, and the address on which clients reach them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pool {
    /// The pool's name in the file.
    pub name: String,
    /// The listening socket.
    pub listen: Listen,
    /// The key hash function.
    pub hash: Hash,
    /// Hash tag delimiters. If a key has a tag, only the tag is hashed.
    pub hash_tag: Option<(u8, u8)>,
    /// How hashes are spread over servers.
    pub distribution: Distribution,
    /// Connect and reply timeout for servers; `None` for no timeout.
    pub timeout: Option<Span>,
    /// Maximum number of clients, or 0 for no limit. nutcracker 0.5 parses but ignores it.
    pub client_connections: u32,
    /// Enables TCP keepalive on client connections.
    pub tcpkeepalive: bool,
    /// Connects to the servers before the first request.
    pub preconnect: bool,
    /// The servers' password, which clients must also authenticate with.
    pub redis_auth: Option<Vec<u8>>,
    /// The database selected on each server connection. As in nutcracker, SELECT precedes AUTH, so
    /// a server that requires a password stays in database 0.
    pub redis_db: u32,
    /// Maximum number of connections per server; at least 1.
    pub server_connections: u32,
    /// The ejection policy, if `auto_eject_hosts` is set.
    pub eject: Option<EjectPolicy>,
    /// The servers in the order that [`Ring`](super::Ring) indexes them: by name length, then by
    /// name, regardless of their order in the file.
    pub servers: Vec<Server>,
    /// Seed nodes of the cluster that the pool is migrating to, or has migrated to if it has no
    /// servers.
    pub cluster: Vec<Target>,
}

/// Options of a pool's listening socket.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Listen {
    /// The address, or a socket's path.
    pub endpoint: PoolAddress,
    /// Permissions of the socket's file, if the file states them.
    pub mode: Option<u32>,
    /// Length of the accept queue.
    pub backlog: u32,
    /// Sets `SO_REUSEPORT`, so that other processes can share the address.
    pub reuseport: bool,
    /// Rejects the commands that nutcracker rejects.
    pub filter_commands: bool,
    /// Without `redis_auth`, rejects clients that have a public address.
    pub protected_mode: bool,
}

/// A TCP or Unix socket address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PoolAddress {
    /// Host and port.
    Tcp(Target),
    /// Path of a Unix socket.
    Unix(String),
}

/// When a failing server is ejected, so that its keys map to the other servers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EjectPolicy {
    /// Consecutive failures before ejection (`server_failure_limit`).
    pub failures: u32,
    /// Duration of the ejection (`server_retry_timeout`).
    pub pause: Span,
}

/// One server of a pool.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Server {
    /// Its name on the ring and in statistics.
    pub name: String,
    /// Its address.
    pub endpoint: PoolAddress,
    /// Its relative weight; at least 1.
    pub weight: u32,
}

impl Pool {
    /// Returns everything that determines key placement, as a string for comparison.
    pub fn layout(&self) -> String {
        let servers: Vec<_> = self.servers.iter().map(|one| (&one.name, one.weight)).collect();
        format!("{:?}", (self.hash, self.hash_tag, self.distribution, self.redis_db, servers))
    }
}

impl NutcrackerConfig {
    /// Parses the contents of a configuration file.
    pub fn read(file: &[u8]) -> Result<Self, PoolConfigError> {
        let text = encoding::decode(file)?;
        let sections = yaml::sections(&text)?;
        let mut settings = NutcrackerConfig { pools: Vec::new(), ignored_pools: Vec::new() };
        for (at, section) in sections.iter().enumerate() {
            let (pool, is_redis) = pool::read(section)?;
            check_unique(section, &sections[..at])?;
            if is_redis {
                settings.pools.push(pool);
            } else {
                settings.ignored_pools.push(pool.name);
            }
        }
        if settings.pools.is_empty() {
            let what = "has no pool with \"redis: true\", and others are not served: they are \
                        for memcached";
            return Err(PoolConfigError::whole(what));
        }
        settings.pools.sort_by(|a, b| pool::order(&a.name, &b.name));
        Ok(settings)
    }

    /// Returns a warning for each pool that is not served.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let why = "is for memcached, and not served: it has no \"redis: true\"";
        self.ignored_pools.iter().map(move |name| format!("Pool {} {why}", quoted(name)))
    }
}

/// Rejects a pool with the same name or listen address as an earlier one.
fn check_unique(pool: &Section, earlier: &[Section]) -> Result<(), PoolConfigError> {
    let name = &pool.name;
    if earlier.iter().any(|other| other.name.text == name.text) {
        let what = format!("begins a second pool with the name {}", quoted(&name.text));
        return Err(PoolConfigError::at(name.line, what));
    }
    let Some(place) = pool.listen() else { return Ok(()) };
    let same = |other: &&Section| other.listen().is_some_and(|other| other.text == place.text);
    let Some(other) = earlier.iter().find(same) else { return Ok(()) };
    let (other, name) = (quoted(&other.name.text), quoted(&name.text));
    let what = format!("pools {other} and {name} have the same listen address");
    Err(PoolConfigError::at(place.line, what))
}

#[cfg(test)]
mod tests {
    use super::*;
    use connector::Target;

    const PLAIN: &str = "\
alpha:
  listen: 127.0.0.1:22121
  hash: fnv1a_64
  redis: true
  servers:
   - 127.0.0.1:6379:1
";

    /// [`PLAIN`] with another text in place of `old`.
    fn with(old: &str, new: &str) -> String {
        assert!(PLAIN.contains(old), "{old}");
        PLAIN.replacen(old, new, 1)
    }

    fn read(text: &str) -> Result<NutcrackerConfig, String> {
        NutcrackerConfig::read(text.as_bytes()).map_err(|wrong| wrong.to_string())
    }

    fn tcp(host: &str, port: u16) -> PoolAddress {
        PoolAddress::Tcp(Target { host: String::from(host), port })
    }

    #[test]
    fn defaults_are_those_of_nutcracker() {
        let pool = read(PLAIN).unwrap().pools.remove(0);
        let expected = Pool {
            name: String::from("alpha"),
            listen: Listen {
                endpoint: tcp("127.0.0.1", 22121),
                mode: None,
                backlog: 512,
                reuseport: false,
                filter_commands: true,
                protected_mode: true,
            },
            hash: Hash::Fnv1aOf64,
            hash_tag: None,
            distribution: Distribution::Ketama,
            timeout: None,
            client_connections: 0,
            tcpkeepalive: false,
            preconnect: false,
            redis_auth: None,
            redis_db: 0,
            server_connections: 1,
            eject: None,
            cluster: Vec::new(),
            servers: vec![Server {
                name: String::from("127.0.0.1:6379"),
                endpoint: tcp("127.0.0.1", 6379),
                weight: 1,
            }],
        };
        assert_eq!(pool, expected);
    }

    #[test]
    fn every_directive_is_read() {
        let text = "\
gamma:
  listen: /run/gamma.sock 0660
  hash: murmur
  hash_tag: \"{}\"
  distribution: modula
  timeout: 400
  backlog: 1024
  client_connections: 5
  tcpkeepalive: true
  reuseport: true
  redis: true
  redis_auth: a secret
  redis_db: 3
  preconnect: true
  auto_eject_hosts: true
  server_connections: 2
  server_retry_timeout: 2000
  server_failure_limit: 4
  servers:
   - redis.example:6379:1
   - ::1:11211:2
   - /run/redis.sock:3
   - 10.0.0.1:6379:4 b
";
        let server =
            |name: &str, address, weight| Server { name: name.into(), endpoint: address, weight };
        let expected = Pool {
            name: String::from("gamma"),
            listen: Listen {
                endpoint: PoolAddress::Unix(String::from("/run/gamma.sock")),
                mode: Some(0o660),
                backlog: 1024,
                reuseport: true,
                filter_commands: true,
                protected_mode: true,
            },
            hash: Hash::Murmur,
            hash_tag: Some((b'{', b'}')),
            distribution: Distribution::Modula,
            timeout: Some(Span::millis(400)),
            client_connections: 5,
            tcpkeepalive: true,
            preconnect: true,
            redis_auth: Some(Vec::from("a secret")),
            redis_db: 3,
            server_connections: 2,
            eject: Some(EjectPolicy { failures: 4, pause: Span::secs(2) }),
            cluster: Vec::new(),
            servers: vec![
                server("b", tcp("10.0.0.1", 6379), 4),
                server("::1", tcp("::1", 11211), 2),
                server("/run/redis.sock:", PoolAddress::Unix(String::from("/run/redis.sock")), 3),
                server("redis.example:6379", tcp("redis.example", 6379), 1),
            ],
        };
        assert_eq!(read(text).unwrap().pools, [expected]);
    }

    #[test]
    fn an_editor_may_save_the_file_as_it_likes() {
        let expected = read(PLAIN).unwrap();
        let utf_16 = |bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
            PLAIN.encode_utf16().flat_map(bytes).collect()
        };
        for file in [
            [b"\xef\xbb\xbf", PLAIN.as_bytes()].concat(),
            [b"\xff\xfe", &utf_16(u16::to_le_bytes)[..]].concat(),
            [b"\xfe\xff", &utf_16(u16::to_be_bytes)[..]].concat(),
            PLAIN.replace('\n', "\r\n").into_bytes(),
            PLAIN.replace('\n', "\r").into_bytes(),
            PLAIN.replace(": ", ":\t").into_bytes(),
            PLAIN.replace('\n', " \t\n\t\n").into_bytes(),
            format!("---\n{PLAIN}...\n").into_bytes(),
        ] {
            assert_eq!(
                NutcrackerConfig::read(&file).as_ref(),
                Ok(&expected),
                "{}",
                file.escape_ascii()
            );
        }
    }

    #[test]
    fn memcached_pools_are_skipped() {
        let other = PLAIN.replace("alpha", "beta").replace("22121", "22122");
        let other = other.replace("  redis: true\n", "");
        let settings = read(&format!("{other}{PLAIN}")).unwrap();
        assert_eq!(settings.pools.len(), 1);
        assert_eq!(settings.ignored_pools, ["beta"]);
        assert!(read(&other).unwrap_err().starts_with("has no pool with \"redis: true\""));
        assert!(read(&format!("{}{PLAIN}", other.replace("6379", "x"))).is_err());
    }

    #[test]
    fn invalid_configurations_are_reported() {
        let twice = |old: &str, new: &str| format!("{PLAIN}{}", PLAIN.replace(old, new));
        for (text, expected) in [
            (String::new(), "has no pools"),
            (with("  listen", "\tlisten"), "line 2: is indented with a tab"),
            (with("  listen", "\u{a0}\u{a0}listen"), "line 2: is indented with a character that"),
            (with("listen: ", "listen:"), "line 2: lacks a space after \"listen:\""),
            (with("true", "“true”"), "line 4: has “ for a quotation mark"),
            (with("true", "true # \u{7}"), "line 4: holds a control character: \"\\u{7}\""),
            (with("true", "yes"), "line 4: directive \"redis\" is not \"true\" or \"false\""),
            (with("hash", "hush"), "line 3: directive \"hush\" is unknown: there are listen, "),
            (with("hash", "redis"), "line 4: directive \"redis\" is a duplicate"),
            (with("fnv1a_64", "sha1"), "line 3: directive \"hash\" is not a valid hash"),
            (with("hash: fnv1a_64", "hash_tag: {}"), "line 3: has a value that begins with {"),
            (with("hash: fnv1a_64", "timeout: -1"), "line 3: directive \"timeout\" is not a numb"),
            (with("127.0.0.1:22121", "[::1]:22121"), "line 2: has a value that begins with ["),
            (with("22121", "0"), "line 2: directive \"listen\" has an invalid port"),
            (with("6379:1", "6379"), "line 6: directive \"servers\" has an invalid \"hostname:"),
            (with("6379:1", "6379:0"), "line 6: directive \"servers\" has a zero weight"),
            (with("   - ", "- "), "line 5: directive \"servers\" has no value, or"),
            (with("  listen: 127.0.0.1:22121\n", ""), "line 1: pool \"alpha\": directive \"list"),
            (PLAIN.replace("  ", ""), "line 1: pool \"alpha\" has no directives"),
            (format!("{PLAIN}   - 127.0.0.1:6379:2\n"), "line 7: directive \"servers\" has two"),
            (twice("22121", "22122"), "line 7: begins a second pool with the name \"alpha\""),
            (twice("alpha", "beta"), "line 8: pools \"alpha\" and \"beta\" have the same listen"),
            (format!("{PLAIN}---\n{PLAIN}"), "line 8: begins a second YAML document"),
        ] {
            let said = read(&text).expect_err(&text);
            assert!(said.starts_with(expected), "{said}\nfor\n{text}");
        }
        let latin = NutcrackerConfig::read(b"# caf\xe9\n").unwrap_err();
        assert_eq!(latin.line, Some(1));
        let unmarked: Vec<u8> = PLAIN.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let unmarked = NutcrackerConfig::read(&unmarked).unwrap_err();
        assert!(unmarked.message.contains("UTF-16 without a byte order mark"), "{unmarked}");
    }
}
