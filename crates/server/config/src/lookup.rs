//! Finds directives by their names, their aliases or a pattern.

use super::{Directive, GROUPS};
use std::sync::LazyLock;
use wire::glob;

/// Every directive.
pub fn rows() -> impl Iterator<Item = &'static Directive> {
    GROUPS.iter().flat_map(|(_, rows)| rows.iter())
}

/// All directive names and aliases, each with its directive.
pub(crate) fn names() -> impl Iterator<Item = (&'static str, &'static Directive)> {
    let named = |directive: &'static Directive| {
        [Some(directive.name), directive.alias].map(|name| Some((name?, directive)))
    };
    rows().flat_map(named).flatten()
}

/// Valkey's names for Redis directives.
const SYNONYMS: [(&str, &str); 4] = [
    ("commandlog-execution-slower-than", "slowlog-log-slower-than"),
    ("commandlog-slow-execution-max-len", "slowlog-max-len"),
    ("primaryauth", "masterauth"),
    ("primaryuser", "masteruser"),
];

/// Looks up a directive by name or alias, ignoring case.
pub fn find(name: &str) -> Option<&'static Directive> {
    find_spelled(name.as_bytes()).map(|(_, directive)| directive)
}

/// Like [`find`], and also returns the name in lower case.
fn find_spelled(name: &[u8]) -> Option<(&'static str, &'static Directive)> {
    static BY_NAME: LazyLock<Vec<(&str, &Directive)>> = LazyLock::new(|| {
        let row = |name| rows().find(|directive| directive.name == name);
        let synonyms = SYNONYMS.iter().filter_map(|(name, of)| Some((*name, row(*of)?)));
        let mut all: Vec<_> = names().chain(synonyms).collect();
        all.sort_by_key(|(name, _)| (name.len(), *name));
        all
    });
    let lower = || name.iter().map(u8::to_ascii_lowercase);
    let order = |known: &str| known.len().cmp(&name.len()).then_with(|| known.bytes().cmp(lower()));
    BY_NAME.binary_search_by(|(known, _)| order(known)).ok().map(|index| BY_NAME[index])
}

/// The names that match a pattern, each with its directive.
pub fn matching(pattern: &[u8]) -> Vec<(&'static str, &'static Directive)> {
    if glob::is_literal(pattern) {
        return find_spelled(pattern).into_iter().collect();
    }
    let synonyms = SYNONYMS.iter().filter_map(|(name, _)| find_spelled(name.as_bytes()));
    let listed = names().filter(|(_, directive)| !directive.hidden).chain(synonyms);
    listed.filter(|(name, _)| glob::matches_ignoring_case(pattern, name.as_bytes())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_sorted_and_has_each_name_once() {
        let mut seen = std::collections::BTreeSet::new();
        assert!(names().all(|(name, _)| seen.insert(name)));
        assert!(GROUPS.iter().all(|(_, rows)| rows.is_sorted_by_key(|directive| directive.name)));
    }

    #[test]
    fn names_are_found_by_patterns_under_the_name_that_matches() {
        let names = |pattern: &str| -> Vec<&str> {
            matching(pattern.as_bytes()).into_iter().map(|(name, _)| name).collect()
        };
        assert_eq!(names("slave-p*"), ["slave-priority"]);
        assert_eq!(names("REPL*-priority"), ["replica-priority"]);
        assert!(names("rdb-key-save-d*").is_empty());
        assert_eq!(names("rdb-key-save-delay"), ["rdb-key-save-delay"]);
    }
}
