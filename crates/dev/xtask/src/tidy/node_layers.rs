//! Checks the layering of crate `node`: components own their state, and only the upper layers may
//! use `Node`.
//!
//! Calls go from the node through requests and commands to the components, never back, so that each
//! component can be read, tested and replaced alone.

use super::Finding;
use super::source::{Source, closing, words_in};

const NODE_SRC: &str = "crates/server/node/src/";

/// The modules that may use `Node`.
const UPPER_LAYERS: &[&str] = &["lib", "node", "flows", "request", "command"];

/// Field types of `Node` that are not components: configuration, statistics and the dataset, whose
/// fields commands borrow separately.
const SHARED_TYPES: &[&str] =
    &["Config", "CommandDispatch", "Statistics", "Store", "DebugSwitches"];

/// Checks the crate.
pub(crate) fn check(sources: &[Source], findings: &mut Vec<Finding>) {
    let inside = |source: &&Source| source.path.starts_with(NODE_SRC);
    let files: Vec<&Source> = sources.iter().filter(inside).collect();
    for source in &files {
        for at in source.find_word("out.file") {
            let message =
                "out.file: the completion reaches only a component that uses FileOwner::submit";
            findings.push(Finding::new(source, "parts", source.line_of(at), message));
        }
        let module = source.path[NODE_SRC.len()..].split(['/', '.']).next();
        if module.is_some_and(|module| UPPER_LAYERS.contains(&module)) {
            continue;
        }
        for word in ["Node", "crate::flows", "crate::request", "crate::command"] {
            for at in source.find_word(word) {
                let message = format!("{word}: a component receives other components as arguments");
                findings.push(Finding::new(source, "parts", source.line_of(at), message));
            }
        }
    }
    let Some(node) = files.iter().find(|source| source.path.ends_with("src/node.rs")) else {
        return;
    };
    let Some((_, fields)) = body(node, "Node") else { return };
    let types: Vec<&str> = fields.split(|c: char| !c.is_alphanumeric()).collect();
    for name in types.into_iter().filter(|name| !SHARED_TYPES.contains(name)) {
        // Configuration structs have public fields, and some share a component's name.
        let mut parts = files.iter().filter(|source| !source.path.contains("/src/config"));
        let found = parts.find_map(|source| Some((source, body(source, name)?)));
        let Some((source, (at, fields))) = found.filter(|_| !name.is_empty()) else { continue };
        if let Some(open) = words_in(fields, "pub").next() {
            let message = format!("struct {name} is a component: make its fields private");
            findings.push(Finding::new(source, "parts", source.line_of(at + open), message));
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
