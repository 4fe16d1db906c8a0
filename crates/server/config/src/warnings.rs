//! Warnings about settings that are accepted, but do not do what Redis or Valkey documents.

use super::{Config, Support, find};

impl Config {
    /// The warnings for the directives whose values differ from those in `before`.
    pub fn warnings(&self, before: &Config) -> Vec<String> {
        let ignored = self.inactive.keys().copied();
        let may_warn = ["requirepass", "maxmemory-policy"].into_iter().chain(ignored);
        let changed = may_warn
            .filter_map(find)
            .filter(|directive| self.value(directive) != before.value(directive));
        let warnings = changed.filter_map(|directive| match (directive.name, directive.support) {
            (name, Support::Ignored) => {
                Some(format!("The directive '{name}' is accepted, but has no effect"))
            }
            ("requirepass", _) => self.admission.acl.requirepass_warning().map(String::from),
            ("maxmemory-policy", _) if self.memory.policy.lrm => Some(format!(
                "maxmemory-policy {} evicts the least recently used keys: unlike in Redis, reads \
                 count as well as writes",
                self.memory.policy.name()
            )),
            _ => None,
        });
        let modules = self.skipped_modules.iter().skip(before.skipped_modules.len());
        let modules = modules.map(|name| {
            format!("The module {name} is not loaded: its commands and data types do not exist")
        });
        warnings.chain(modules).collect()
    }
}
