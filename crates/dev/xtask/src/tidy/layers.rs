//! Checks the layering of the crates `node` and `cluster` and of the proxy's relay: components own
//! their state, and only the upper layers may use the main type.
//!
//! Calls go from the main type through the upper layers to the components, never back, so that each
//! component can be read, tested and replaced alone.

use super::Finding;
use super::source::{Source, closing, words_in};

const NODE_SRC: &str = "crates/server/node/src/";

/// The layers of one crate.
struct Layers {
    /// The common prefix of the paths of its files.
    src: &'static str,
    /// The state machine, which is in the module of the same name.
    main_type: &'static str,
    /// The other modules that may use it.
    upper: &'static [&'static str],
    /// The types of its fields that are plain data, which the upper layers access directly.
    shared: &'static [&'static str],
}

const CRATES: [Layers; 3] = [
    Layers {
        src: NODE_SRC,
        main_type: "Node",
        upper: &["flows", "request", "command", "member"],
        shared: &["CommandDispatch", "Statistics", "Store", "DebugSwitches"],
    },
    Layers {
        src: "crates/server/cluster/src/",
        main_type: "Cluster",
        upper: &["flows"],
        shared: &[
            "Config",
            "Timers",
            "Epochs",
            "Links",
            "Announcer",
            "Storage",
            "ClusterView",
            "ReplicationState",
            "Recovery",
        ],
    },
    Layers {
        src: "crates/server/proxy/src/relay",
        main_type: "Relay",
        upper: &["flows"],
        shared: &[],
    },
];

/// Checks each of these crates.
pub(crate) fn check(sources: &[Source], findings: &mut Vec<Finding>) {
    for source in sources.iter().filter(|source| source.path.starts_with(NODE_SRC)) {
        for at in source.find_word("out.file") {
            let message =
                "out.file: the completion reaches only a component that uses FileOwner::submit";
            findings.push(Finding::new(source, "parts", source.line_of(at), message));
        }
    }
    for layers in &CRATES {
        let files: Vec<&Source> =
            sources.iter().filter(|source| source.path.starts_with(layers.src)).collect();
        layers.check_calls(&files, findings);
        layers.check_fields(&files, findings);
    }
}

impl Layers {
    fn check_calls(&self, files: &[&Source], findings: &mut Vec<Finding>) {
        let main_module = self.main_type.to_lowercase();
        let paths = self.upper.iter().map(|module| format!("crate::{module}"));
        let words: Vec<String> = paths.chain([self.main_type.to_owned()]).collect();
        for source in files {
            let path = source.path[self.src.len()..].trim_start_matches('/');
            let module = path.split(['/', '.']).next().unwrap_or_default();
            if ["", "lib", &main_module].contains(&module) || self.upper.contains(&module) {
                continue;
            }
            for word in &words {
                for at in source.find_word(word) {
                    let message =
                        format!("{word}: a component receives other components as arguments");
                    findings.push(Finding::new(source, "parts", source.line_of(at), message));
                }
            }
        }
    }

    fn check_fields(&self, files: &[&Source], findings: &mut Vec<Finding>) {
        let Some((_, fields)) = files.iter().find_map(|source| body(source, self.main_type)) else {
            return;
        };
        let types = fields.split(|c: char| !c.is_alphanumeric());
        for name in types.filter(|name| !name.is_empty() && !self.shared.contains(name)) {
            let found = files.iter().find_map(|source| Some((source, body(source, name)?)));
            if let Some((source, (at, fields))) = found
                && let Some(open) = words_in(fields, "pub").next()
            {
                let message = format!("struct {name} is a component: make its fields private");
                findings.push(Finding::new(source, "parts", source.line_of(at + open), message));
            }
        }
    }
}

/// Returns the offset and text of a struct's body.
fn body<'s>(source: &'s Source, name: &str) -> Option<(usize, &'s str)> {
    let code = &source.code;
    let mut structs = source.find_word("struct").filter_map(|at| item(code, at + 6));
    let (_, open) = structs.find(|(found, _)| *found == name)?;
    Some((open + 1, &code[open + 1..closing(code, open) - 1]))
}

/// The name that follows `struct` and where its braces open. A tuple struct has none.
fn item(code: &str, after: usize) -> Option<(&str, usize)> {
    let start = after + code[after..].find(|c: char| !c.is_whitespace())?;
    let in_name = |c: char| c.is_alphanumeric() || c == '_';
    let length = code[start..].find(|c: char| !in_name(c))?;
    if length == 0 {
        return None;
    }
    let mut at = start + length;
    loop {
        match code.as_bytes().get(at)? {
            b'{' => return Some((&code[start..start + length], at)),
            b';' => return None,
            b'(' if !code[start..at].contains("where") => return None,
            b'(' | b'[' => at = closing(code, at),
            _ => at += 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_component_may_not_use_node_or_have_public_fields() {
        let source =
            |place: &str, text: &str| Source::new(&format!("{NODE_SRC}{place}"), text.into());
        let sources = [
            source("node.rs", "pub struct Node { pub(crate) a: A, pub(crate) b: Option<B> }"),
            source("flows/x.rs", "impl Node {}"),
            source("a.rs", "struct A { a: u8 }\nimpl Node {}"),
            source("b.rs", "struct B {\n    a: u8,\n    pub(crate) b: u8,\n}"),
        ];
        let mut findings = Vec::new();
        check(&sources, &mut findings);
        let found: Vec<_> =
            findings.iter().map(|found| (found.path.as_str(), found.line)).collect();
        assert_eq!(found, [("crates/server/node/src/a.rs", 2), ("crates/server/node/src/b.rs", 3)]);
    }
}
