//! Warnings about settings that are accepted, but do not do what Redis or Valkey documents.

use super::{Config, Support, rows};

impl Config {
    /// The warnings for the directives whose values differ from those in `before`.
    pub fn warnings(&self, before: &Config) -> Vec<String> {
        let changed = rows().filter(|directive| self.value(directive) != before.value(directive));
        let warnings = changed.filter_map(|directive| match (directive.name, directive.support) {
            (name, Support::Ignored) if self.inactive.contains_key(name) => {
                Some(format!("The directive '{name}' is accepted, but has no effect"))
            }
            ("requirepass", _) => self.admission.acl.requirepass_warning().map(String::from),
            ("maxmemory-policy", _) if self.memory.policy.lrm => Some(format!(
                "maxmemory-policy {} evicts the least recently used keys: unlike in Redis, reads \
                 count as well as writes",
                self.memory.policy.name()
            )),
            ("notify-keyspace-events", _) if self.clients.keyspace_events.has_subkeys() => {
                Some(String::from(
                    "notify-keyspace-events: subkey notifications (S, T, I and V) are not \
                     implemented, and their channels receive nothing",
                ))
            }
            _ => None,
        });
        warnings.collect()
    }
}
