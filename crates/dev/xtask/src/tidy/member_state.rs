//! Keeps the two kinds of server apart: the flows that an asynchronous server runs know nothing of
//! a member's protocols.

use super::Finding;
use super::source::Source;

/// The flows of `node` that every server runs.
const SHARED_FLOWS: [&str; 4] = [
    "crates/server/node/src/node.rs",
    "crates/server/node/src/flows",
    "crates/server/node/src/request",
    "crates/server/node/src/command",
];

/// The types and modules with a member's protocols.
const MEMBER_ONLY: [&str; 6] =
    ["lossless_mode", "Manager", "Motive", "ProxyRoute", "Tenure", "WitnessService"];

pub(crate) fn check(source: &Source, findings: &mut Vec<Finding>) {
    if !SHARED_FLOWS.iter().any(|prefix| source.path.starts_with(prefix)) {
        return;
    }
    for word in MEMBER_ONLY {
        for at in source.find_word(word) {
            let message = format!("{word}: move this code to the module `member`");
            findings.push(Finding::new(source, "parts", source.line_of(at), message));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_member_may_use_its_protocols() {
        let count = |place: &str| {
            let path = format!("crates/server/node/src/{place}");
            let mut findings = Vec::new();
            check(&Source::new(&path, "use lossless::Motive;".into()), &mut findings);
            findings.len()
        };
        assert_eq!(["flows/role.rs", "member/shard.rs"].map(count), [1, 0]);
    }
}
