//! Rejects cycles among the files of the proxy's relay, and among the components of `node`.
//!
//! A file depends on the files that its paths name. A method call needs no import, so a file with
//! methods of `Relay` also depends on the files that define the methods that it calls.

use super::Finding;
use super::source::{Source, closing};
use std::collections::BTreeMap;

const CRATE_SRC: &str = "crates/server/proxy/src";
const MODULE: &str = "crates/server/proxy/src/relay";

const NODE_SRC: &str = "crates/server/node/src/";
/// The modules of `node` that are above its components. They all extend `Node`.
const NODE_UPPER_LAYERS: [&str; 6] = ["lib", "node", "flows", "request", "command", "member"];

/// Reports one cycle in each of the two, if there are any.
pub(crate) fn check(sources: &[Source], findings: &mut Vec<Finding>) {
    check_relay(sources, findings);
    check_components(sources, findings);
}

fn check_relay(sources: &[Source], findings: &mut Vec<Finding>) {
    let files: Vec<&Source> = sources.iter().filter(|file| file.path.starts_with(MODULE)).collect();
    let edges: Vec<Vec<usize>> = files.iter().map(|file| dependencies(file, &files)).collect();
    if let Some(cycle) = find_cycle(&edges) {
        let names = Vec::from_iter(cycle.iter().map(|at| &files[*at].path[CRATE_SRC.len() + 1..]));
        let message = format!("these files use each other: {}", names.join(" -> "));
        findings.push(Finding::new(files[cycle[0]], "parts", 0, message));
    }
}

fn check_components(sources: &[Source], findings: &mut Vec<Finding>) {
    let mut components: BTreeMap<&str, Vec<&Source>> = BTreeMap::new();
    for source in sources {
        if let Some(path) = source.path.strip_prefix(NODE_SRC)
            && let Some(name) = path.split(['/', '.']).next()
            && !NODE_UPPER_LAYERS.contains(&name)
        {
            components.entry(name).or_default().push(source);
        }
    }
    let names = Vec::from_iter(components.keys().copied());
    let used_by = |(own, files): (&&str, &Vec<&Source>)| {
        let index = |path: String| {
            let name = path.strip_prefix("crate::")?.split("::").next()?;
            names.iter().position(|other| *other == name && other != own)
        };
        files.iter().flat_map(|file| paths(file)).filter_map(index).collect()
    };
    if let Some(cycle) = find_cycle(&Vec::from_iter(components.iter().map(used_by))) {
        let cycle = Vec::from_iter(cycle.iter().map(|at| names[*at]));
        let message = format!("these components use each other: {}", cycle.join(" -> "));
        findings.push(Finding::new(components[cycle[0]][0], "parts", 0, message));
    }
}

/// Returns the indexes along one cycle, with the first repeated at the end.
fn find_cycle(edges: &[Vec<usize>]) -> Option<Vec<usize>> {
    // Remove those that depend on no remaining one. Each one that is left then leads to a cycle.
    let mut left: Vec<usize> = (0..edges.len()).collect();
    let next =
        |from: usize, left: &[usize]| edges[from].iter().copied().find(|to| left.contains(to));
    while let Some(leaf) = left.iter().position(|at| next(*at, &left).is_none()) {
        left.remove(leaf);
    }
    let mut path = vec![*left.first()?];
    loop {
        let following = next(*path.last()?, &left)?;
        let start = path.iter().position(|earlier| *earlier == following);
        path.push(following);
        if let Some(start) = start {
            return Some(path.split_off(start));
        }
    }
}

/// The indexes of the other files that `source` uses.
fn dependencies(source: &Source, files: &[&Source]) -> Vec<usize> {
    let modules: Vec<String> =
        paths(source).iter().map(|path| resolve(source, path, files)).collect();
    let code: String = source.code.split_whitespace().collect();
    let is_called =
        |name: &str| ["self", "relay"].iter().any(|on| code.contains(&format!("{on}.{name}(")));
    let is_used = |file: &Source| {
        modules.iter().any(|module| module == module_of(file))
            || has_methods(source) && has_methods(file) && functions(file).any(is_called)
    };
    (0..files.len()).filter(|at| files[*at].path != source.path && is_used(files[*at])).collect()
}

fn module_of(source: &Source) -> &str {
    source.path.trim_end_matches(".rs")
}

fn has_methods(source: &Source) -> bool {
    source.code.contains("impl Relay {") || source.code.contains("for Relay {")
}

/// The names of the functions that a file defines.
fn functions(source: &Source) -> impl Iterator<Item = &str> {
    source
        .find_word("fn")
        .filter_map(|at| source.code[at + 2..].trim_start().split(['(', '<']).next())
}

/// The paths outside tests. `a::{b, c}` counts as `a::b` and `a::c`.
fn paths(source: &Source) -> Vec<String> {
    let code = &source.code;
    let is_outside = |c: char| !c.is_alphanumeric() && c != '_' && c != ':';
    let mut paths = Vec::new();
    for (at, _) in code.match_indices("::").filter(|(at, _)| !source.in_tests(source.line_of(*at)))
    {
        let start = code[..at].rfind(is_outside).map_or(0, |before| before + 1);
        let end = code[at..].find(is_outside).map_or(code.len(), |len| at + len);
        if code[at..].starts_with("::{") {
            let items = code[end + 1..closing(code, end) - 1].split(',');
            paths.extend(items.map(|item| format!("{}{}", &code[start..end], item.trim())));
        } else if !code[..end].ends_with("::") {
            paths.push(code[start..end].to_owned());
        }
    }
    paths
}

/// The innermost module that a path names, as its file without `.rs`.
fn resolve(source: &Source, path: &str, files: &[&Source]) -> String {
    let mut module = module_of(source).to_owned();
    for segment in path.split("::") {
        let child = format!("{module}/{segment}");
        match segment {
            "crate" => module = CRATE_SRC.to_owned(),
            "super" => module.truncate(module.rfind('/').unwrap_or(0)),
            _ if files.iter().any(|file| module_of(file) == child) => module = child,
            _ => break,
        }
    }
    module
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cycle(files: &[(&str, &str)]) -> Option<String> {
        let source =
            |&(name, text): &(&str, &str)| Source::new(&format!("{MODULE}/{name}"), text.into());
        let mut findings = Vec::new();
        let root = Source::new(&format!("{MODULE}.rs"), String::new());
        check(&files.iter().map(source).chain([root]).collect::<Vec<_>>(), &mut findings);
        Some(findings.pop()?.message.replace("relay/", ""))
    }

    #[test]
    fn imports_may_not_form_a_cycle() {
        let (a, b) = (("a.rs", "use super::{b::B, c};"), ("b.rs", "mod d;\nuse d::D;"));
        assert_eq!(cycle(&[a, b, ("b/d.rs", "// crate::relay::a::A")]), None);
        let found = cycle(&[a, b, ("b/d.rs", "fn f(_: crate::relay::a::A) {}")]);
        assert!(found.is_some_and(|text| text.ends_with("a.rs -> b.rs -> b/d.rs -> a.rs")));
    }

    #[test]
    fn the_components_of_a_node_may_not_form_a_cycle() {
        let messages = |second: &str| {
            let files = [("a.rs", "use crate::b::B;"), ("b/c.rs", second), ("flows.rs", "")];
            let source =
                |(name, text): (&str, &str)| Source::new(&format!("{NODE_SRC}{name}"), text.into());
            let mut findings = Vec::new();
            check(&files.map(source), &mut findings);
            Vec::from_iter(findings.into_iter().map(|finding| finding.message))
        };
        assert!(messages("use crate::b::B;").is_empty());
        assert_eq!(
            messages("use crate::a::{A, C};"),
            ["these components use each other: a -> b -> a"]
        );
    }

    #[test]
    fn method_calls_may_not_form_a_cycle() {
        let a = ("a.rs", "impl Relay { fn a(&self) { self.b() } }");
        assert_eq!(cycle(&[a, ("b.rs", "impl Relay { fn b(&self) { self.links.a() } }")]), None);
        assert!(cycle(&[a, ("b.rs", "impl Relay { fn b(&self) { self\n.a() } }")]).is_some());
    }
}
