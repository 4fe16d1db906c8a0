//! `cargo xtask tidy`: checks the project's conventions.
//!
//! Tolerated violations are listed in `tidy-exceptions.txt`, which may only shrink.

mod banned_words;
mod bans;
mod cycles;
mod dependencies;
mod doc_links;
mod layers;
mod member_state;
mod module_docs;
mod ratchet;
mod size;
mod source;
mod unimplemented_commands;
mod upgrade_markers;

use std::process::Command;

use anyhow::{Result, ensure};

use self::source::Source;

/// The options of `cargo xtask tidy`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Lower or remove entries of tidy-exceptions.txt that are no longer needed
    #[arg(long)]
    shrink: bool,
}

/// A violation of a rule.
pub(crate) struct Finding {
    path: String,
    rule: &'static str,
    /// Line, from 1; 0 when the whole file is meant.
    line: usize,
    /// The measured size, for rules with a limit, such as lines per file.
    size: Option<usize>,
    message: String,
}

impl Finding {
    fn new(source: &Source, rule: &'static str, line: usize, message: impl Into<String>) -> Self {
        let path = source.path.clone();
        Self { path, rule, line, size: None, message: message.into() }
    }

    fn sized(mut self, size: usize) -> Self {
        self.size = Some(size);
        self
    }
}

/// Checks every file of the tree and fails if a rule is broken beyond its exceptions.
pub(crate) fn run(options: &Options) -> Result<()> {
    let sources = sources()?;
    let mut findings = dependencies::check()?;
    for source in &sources {
        banned_words::check(source, &mut findings);
        member_state::check(source, &mut findings);
        upgrade_markers::check(source, &mut findings);
        if source.path.ends_with(".rs") {
            module_docs::check(source, &mut findings);
            size::check(source, &mut findings);
            bans::check(source, &mut findings);
        }
    }
    layers::check(&sources, &mut findings);
    cycles::check(&sources, &mut findings);
    doc_links::check(&sources, &mut findings);
    findings.extend(unimplemented_commands::check());
    let verdict = ratchet::apply_exceptions(&findings, options.shrink)?;
    for line in &verdict {
        println!("{line}");
    }
    ensure!(verdict.is_empty(), "tidy: {} violations", verdict.len());
    println!("tidy: {} files checked, no violations", sources.len());
    Ok(())
}

/// Reads all text files that Git tracks or does not ignore.
pub(crate) fn sources() -> Result<Vec<Source>> {
    let root = testkit::tree::root();
    let arguments = ["ls-files", "-z", "--cached", "--others", "--exclude-standard"];
    let list = testkit::checked_output(Command::new("git").args(arguments).current_dir(&root))?;
    let mut paths: Vec<&str> = list.split('\0').filter(|path| !path.is_empty()).collect();
    paths.sort_unstable();
    paths.dedup();
    let mut sources = Vec::new();
    for path in paths {
        // Skips deleted files and symbolic links to directories. A binary file has no text to
        // check, but pages may link to it.
        if let Ok(bytes) = std::fs::read(root.join(path)) {
            sources.push(Source::new(path, String::from_utf8(bytes).unwrap_or_default()));
        }
    }
    Ok(sources)
}
