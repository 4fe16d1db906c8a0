//! Checks that links and `file::function` references in Markdown files resolve. An ambiguous file
//! name must be prefixed with its directory or crate.

use super::Finding;
use super::source::{Source, words_in};

/// Checks all pages.
pub(crate) fn check(sources: &[Source], findings: &mut Vec<Finding>) {
    for page in sources.iter().filter(|source| source.path.ends_with(".md")) {
        for (index, line) in page.text.lines().enumerate() {
            let named = line.split('`').skip(1).step_by(2).filter_map(function);
            let gone =
                named.filter_map(|(file, name)| match count_definitions(sources, file, name) {
                    0 => Some(format!("there is no function {file}::{name}")),
                    1 => None,
                    count => Some(format!("{count} files have {file}::{name}: name the directory")),
                });
            let links = line.split("](").skip(1).filter_map(|rest| rest.split(')').next());
            let dead = links.filter(|link| !link_resolves(sources, page, link));
            let dead = dead.map(|link| format!("the link {link} leads nowhere"));
            for message in gone.chain(dead) {
                findings.push(Finding::new(page, "pages", index + 1, message));
            }
        }
    }
}

/// Parses the text of a code span as `file::function`.
fn function(text: &str) -> Option<(&str, &str)> {
    let (file, name) = text.split_once("::")?;
    let plain = |word: &str| !word.is_empty() && word.chars().all(|c| c == '_' || c.is_lowercase());
    let found = file.split('/').all(plain) && plain(name) && file != "file";
    found.then_some((file, name))
}

/// Counts the files of that name that define the function, and the matching modules of that crate.
fn count_definitions(sources: &[Source], file: &str, name: &str) -> usize {
    let named = |path: &str, name: &str| {
        let path = path.replace("/src/", "/");
        path.ends_with(&format!("/{name}.rs")) || path.ends_with(&format!("/{name}/mod.rs"))
    };
    let is_place = |source: &&Source| {
        // References are to product code only.
        if !source.path.contains("/src/")
            || matches!(source.crate_name(), Some("xtask" | "systest"))
        {
            return false;
        }
        let module = source.crate_name() == Some(file) && named(&source.path, name);
        module
            || named(&source.path, file)
                && words_in(&source.code, &format!("fn {name}")).next().is_some()
    };
    sources.iter().filter(|source| source.path.ends_with(".rs")).filter(is_place).count()
}

/// Whether a link to a page, a file or a heading resolves. External links are not checked.
fn link_resolves(sources: &[Source], page: &Source, link: &str) -> bool {
    if link.contains("://") {
        return true;
    }
    let (path, heading) = link.split_once('#').unwrap_or((link, ""));
    let target = if path.is_empty() { page.path.clone() } else { joined(&page.path, path) };
    if heading.is_empty() {
        let dir = format!("{}/", target.trim_end_matches('/'));
        return sources.iter().any(|source| source.path == target || source.path.starts_with(&dir));
    }
    let target = sources.iter().find(|source| source.path == target);
    let mut headings = target
        .into_iter()
        .flat_map(|page| page.text.lines())
        .filter_map(|line| Some(line.strip_prefix('#')?.trim_start_matches('#').trim()));
    headings.any(|text| anchor(text) == heading)
}

/// Resolves `path` relative to the directory of `from`.
fn joined(from: &str, path: &str) -> String {
    let mut parts: Vec<&str> = from.split('/').collect();
    parts.pop();
    for part in path.split('/') {
        match part {
            ".." => drop(parts.pop()),
            "." | "" => {}
            part => parts.push(part),
        }
    }
    parts.join("/")
}

/// The anchor of a heading.
fn anchor(heading: &str) -> String {
    let kept = heading.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.map(|c| if c == ' ' { '-' } else { c.to_ascii_lowercase() }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broken_links_and_function_references_are_reported() {
        let page = "`a::run`, `a::walk`, `Type::new`, `b::a`, `a::two`, `b/a::two`\n\
                    [1](../x.md#a-b), [2](../x.md#c)\n\
                    [3](gone.md) [4](https://example.org/gone) [5](../crates)\n";
        let sources = [
            Source::new("docs/page.md", page.into()),
            Source::new("x.md", "## A, b\n".into()),
            Source::new(
                "crates/server/b/src/a.rs",
                "fn run() {}\nfn walked() {}\nfn two() {}\n".into(),
            ),
            Source::new("crates/server/c/src/a.rs", "fn two() {}\n".into()),
            Source::new("crates/server/b/tests/a.rs", "fn run() {}\n".into()),
        ];
        let mut findings = Vec::new();
        check(&sources, &mut findings);
        let found: Vec<_> = findings.iter().map(|found| found.message.as_str()).collect();
        assert_eq!(
            found,
            [
                "there is no function a::walk",
                "2 files have a::two: name the directory",
                "the link ../x.md#c leads nowhere",
                "the link gone.md leads nowhere"
            ]
        );
    }
}
