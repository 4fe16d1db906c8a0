//! The directives that have safer defaults in a deployment than in Redis.
//!
//! Such a directive follows the rest of the configuration until the operator states a value.

use super::{Config, Directive, find};
use lossless::Address;
use machine::Capacity;

/// The share of the server's memory for `maxmemory`. The rest is for snapshots, the backlog,
/// fragmentation and the process itself.
const DATA_PERCENT: u64 = 70;
/// The share for `maxmemory-clients`.
const CLIENTS_PERCENT: u64 = 10;
/// The share for [`Config::memory_ceiling`].
const CEILING_PERCENT: u64 = 90;

/// Returns a default as CONFIG GET shows it.
type DefaultValue = fn(&Config) -> String;

/// Each default may depend on those above it.
const DEFAULTS: [(&str, DefaultValue); 7] = [
    ("appendonly", |_| "yes".into()),
    ("appendfsync", |_| "always".into()),
    // An operator who has given up the fsync has accepted the loss that a takeover can cause.
    ("lossless-auto-takeover", |config| if config.aof.is_durable() { "no" } else { "yes" }.into()),
    ("maxmemory", |config| config.share_of_memory(DATA_PERCENT).to_string()),
    ("maxmemory-clients", |config| config.share_of_memory(CLIENTS_PERCENT).to_string()),
    // With only two copies, a write would otherwise fail whenever either server is down.
    ("min-replicas-to-write", |config| u8::from(config.deployment.replicas >= 2).to_string()),
    ("script-time-limit", |_| "30000".into()),
];

/// What the defaults of a deployment depend on, in addition to the other directives.
#[derive(Clone, Debug, Default)]
pub struct DeploymentDefaults {
    /// For each of [`DEFAULTS`], whether the operator has stated a value.
    is_stated: [bool; DEFAULTS.len()],
    /// The memory of the server's cgroup or host, in bytes. 0 if it is unknown.
    usable_memory: u64,
    /// The memory of the host, until the first declaration has divided it among its servers.
    undivided_host_memory: Option<u64>,
}

fn position(name: &str) -> Option<usize> {
    DEFAULTS.iter().position(|(listed, _)| *listed == name)
}

impl super::Aof {
    /// Whether every write is on disk before its reply.
    pub fn is_durable(&self) -> bool {
        self.on && self.fsync == "always" && !self.no_fsync_on_rewrite
    }
}

impl Config {
    /// Sets the memory of the server's cgroup or host, from which the default limits follow.
    pub fn set_usable_memory(&mut self, bytes: u64) {
        self.defaults.usable_memory = bytes;
        self.apply_deployment_defaults();
    }

    /// The same for a server that may share its host with its peers. The first declaration decides
    /// its share, so that a later change of the peers does not shrink a running server.
    pub fn set_capacity(&mut self, capacity: Capacity) {
        self.defaults.undivided_host_memory = Some(capacity.host);
        self.set_usable_memory(capacity.usable());
    }

    /// The memory in bytes above which the kernel might kill the server, if that is known. A script
    /// or a read that would exceed it gets an error.
    pub fn memory_ceiling(&self) -> Option<u64> {
        let share = self.share_of_memory(CEILING_PERCENT);
        (share > 0).then(|| share.max(self.memory.limit))
    }

    /// The most servers that `deployment-peers` lists on one host. They share its memory, and any
    /// shard may get a copy there.
    fn servers_per_host(&self) -> u64 {
        let peers = self.declaration().peers;
        let neighbours =
            |own: &Address| peers.iter().filter(|peer| peer.host() == own.host()).count();
        peers.iter().map(neighbours).max().unwrap_or(1) as u64
    }

    /// Whether the directive with this name has its value from the defaults of a deployment.
    pub fn has_deployment_default(&self, name: &str) -> bool {
        self.is_declared() && position(name).is_some_and(|index| !self.defaults.is_stated[index])
    }

    /// The value that a directive would have if no file mentioned it.
    pub(crate) fn default_value(&self, directive: &Directive) -> Vec<u8> {
        match position(directive.name).filter(|_| self.is_declared()) {
            Some(index) => DEFAULTS[index].1(self).into_bytes(),
            None => directive.default.into(),
        }
    }

    /// Whether the operator has stated a directive that has another default in this deployment.
    pub(crate) fn overrides_deployment_default(&self, name: &str) -> bool {
        self.is_declared() && position(name).is_some_and(|index| self.defaults.is_stated[index])
    }

    pub(crate) fn mark_stated(&mut self, directive: &Directive) {
        if let Some(index) = position(directive.name) {
            self.defaults.is_stated[index] = true;
        }
    }

    /// Lets the directive with this name follow the defaults of a deployment again.
    pub fn restore_deployment_default(&mut self, name: &str) {
        if let Some(index) = position(name) {
            self.defaults.is_stated[index] = false;
            self.apply_deployment_defaults();
        }
    }

    /// Gives each directive that is not stated its default. A server that leaves its deployment
    /// keeps these values, so that its data stays as safe as it was.
    pub(crate) fn apply_deployment_defaults(&mut self) {
        if self.is_declared()
            && !self.declaration().peers.is_empty()
            && let Some(host) = self.defaults.undivided_host_memory.take()
        {
            let share = host / self.servers_per_host();
            self.defaults.usable_memory = self.defaults.usable_memory.min(share);
        }
        for (name, _) in DEFAULTS {
            if let Some(directive) = find(name).filter(|_| self.has_deployment_default(name)) {
                let value = self.default_value(directive);
                self.store(directive, value);
            }
        }
    }

    fn share_of_memory(&self, percent: u64) -> u64 {
        self.defaults.usable_memory / 100 * percent
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Extent, read, rewrite};

    const DECLARATION: &str = "deployment-name shop\ndeployment-peers a b c\n";

    fn parse(text: &str) -> Config {
        let mut config = read(text.as_bytes(), &mut |_| Ok(Vec::new())).unwrap();
        config.set_usable_memory(1000);
        config
    }

    fn values(config: &Config) -> String {
        let value = |name| String::from_utf8(config.value(find(name).unwrap())).unwrap();
        DEFAULTS.map(|(name, _)| value(name)).join(" ")
    }

    fn rewritten(config: &Config, text: &str) -> String {
        String::from_utf8(rewrite(config, text.as_bytes(), Extent::Set)).unwrap()
    }

    #[test]
    fn the_first_declaration_divides_the_host_also_on_a_running_server() {
        for (cgroup, limit) in [(None, 700), (Some(500), 350)] {
            let mut config = Config::default();
            config.set_capacity(Capacity { host: 3000, cgroup });
            config.apply("deployment-name", &["shop"]).unwrap();
            config.apply("deployment-peers", &["a:1", "a:2", "a:3"]).unwrap();
            assert_eq!(config.memory.limit, limit);
            config.apply("deployment-peers", &["a:1", "a:2", "a:3", "a:4"]).unwrap();
            assert_eq!(config.memory.limit, limit);
        }
    }

    #[test]
    fn only_a_deployment_has_other_defaults_and_a_stated_value_wins_in_any_order() {
        assert_eq!(values(&parse("")), "no everysec no 0 0 0 0");
        for (line, expected) in [
            ("", "yes always no 700 100 1 30000"),
            ("appendonly no", "no always yes 700 100 1 30000"),
            ("appendfsync everysec", "yes everysec yes 700 100 1 30000"),
            ("no-appendfsync-on-rewrite yes", "yes always yes 700 100 1 30000"),
            ("appendfsync no\nlossless-auto-takeover no", "yes no no 700 100 1 30000"),
            ("maxmemory 0\nmaxmemory-clients 0", "yes always no 0 0 1 30000"),
            ("min-slaves-to-write 0", "yes always no 700 100 0 30000"),
            ("deployment-replicas 1", "yes always no 700 100 0 30000"),
        ] {
            for text in [format!("{DECLARATION}{line}"), format!("{line}\n{DECLARATION}")] {
                assert_eq!(values(&parse(&text)), expected, "{text}");
            }
        }
    }

    #[test]
    fn the_host_with_the_most_servers_counts() {
        for (peers, count) in [("a b c", 1), ("a:1 a:2 b:1 b:2 b:3 c:1", 3)] {
            let config = parse(&format!("deployment-name shop\ndeployment-peers {peers}"));
            assert_eq!(config.servers_per_host(), count, "{peers}");
        }
        assert_eq!(parse("").servers_per_host(), 1);
    }

    #[test]
    fn the_defaults_follow_config_set() {
        let mut config = parse("");
        config.apply("deployment-name", &["shop"]).unwrap();
        assert_eq!(values(&config), "yes always no 700 100 1 30000");
        config.apply("deployment-replicas", &["1"]).unwrap();
        config.apply("appendfsync", &["everysec"]).unwrap();
        assert_eq!(values(&config), "yes everysec yes 700 100 0 30000");
    }

    #[test]
    fn a_rewrite_writes_the_stated_values_and_no_default() {
        let mut config = parse(DECLARATION);
        assert_eq!(rewritten(&config, DECLARATION), DECLARATION);
        config.apply("appendonly", &["no"]).unwrap();
        config.apply("maxmemory", &["700"]).unwrap();
        let text = rewritten(&config, DECLARATION);
        assert!(text.ends_with("REWRITE\nmaxmemory 700\nappendonly no\n"), "{text}");
    }
}
