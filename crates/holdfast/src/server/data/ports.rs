//! `holdfast.ports`: whose each name of data is, in a folder that servers of several ports share.
//! It is for people, too: when one server is left there, who removes the file lets it change its
//! port again.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Result, Write};
use std::path::{Path, PathBuf};

/// Its name.
pub(super) const NAME: &str = "holdfast.ports";

const HEAD: &str = "# Servers of several ports share this folder. Whose data is where:\n";

/// Whose each name is. People edit it, too.
fn parse(text: &str) -> BTreeMap<String, u16> {
    let entry = |line: &str| {
        let (port, name) = line.trim().split_once(char::is_whitespace)?;
        Some((name.trim_start().to_string(), port.parse().ok()?))
    };
    text.trim_start_matches('\u{feff}').lines().filter_map(entry).collect()
}

/// See the module's documentation.
pub(super) struct Ports {
    path: PathBuf,
    owners: BTreeMap<String, u16>,
    changed: bool,
}

impl Ports {
    pub(super) fn read(folder: &Path) -> Ports {
        let path = folder.join(NAME);
        let text = std::fs::read(&path).unwrap_or_default();
        let owners = parse(&String::from_utf8_lossy(&text));
        Ports { path, owners, changed: false }
    }

    /// Whose data a name is.
    pub(super) fn owner(&self, name: &str) -> Option<u16> {
        self.owners.get(name).copied()
    }

    /// All ports that have data here.
    pub(super) fn all(&self) -> impl Iterator<Item = u16> {
        self.owners.values().copied()
    }

    pub(super) fn set(&mut self, name: String, port: u16) {
        self.changed |= self.owners.insert(name, port) != Some(port);
    }

    /// Writes it, if anything has changed: a crash of the system leaves the old one or the new one.
    pub(super) fn write(&self) -> Result<()> {
        if !self.changed {
            return Ok(());
        }
        let new = self.path.with_extension("ports.new");
        let mut file = File::create(&new)?;
        file.write_all(HEAD.as_bytes())?;
        for (name, port) in &self.owners {
            writeln!(file, "{port} {name}")?;
        }
        file.sync_all()?;
        std::fs::rename(new, &self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As written by `4b41e1f`.
    const FIRST: &str = "# Servers of several ports share this folder. Whose data is where:\n\
        6380 appendonlydir-6380\n6379 dump.rdb\n6380 dump 2.rdb\n";

    #[test]
    fn names_are_found_as_they_were_written_and_as_people_save_them() {
        let owners = parse(FIRST);
        let all = [("appendonlydir-6380", 6380), ("dump 2.rdb", 6380), ("dump.rdb", 6379)];
        assert_eq!(owners, BTreeMap::from(all.map(|(name, port)| (name.to_string(), port))));
        let edited =
            format!("\u{feff}{}", FIRST.replace('\n', " \r\n ").replace("6380 a", "6380\ta"));
        assert_eq!(parse(&edited), owners);
    }
}
