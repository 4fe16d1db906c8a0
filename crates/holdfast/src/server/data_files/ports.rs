//! `holdfast.ports`: records which port owns each data name in a shared directory. When only one
//! server remains, an operator can delete the file to let that server change its port.

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::io::{Result, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// The file name.
pub(super) const NAME: &str = "holdfast.ports";

const HEAD: &str = "# Servers of several ports share this directory. Whose data is where:\n";

/// Parses the owners leniently, because operators may edit the file.
fn parse(file: &[u8]) -> BTreeMap<String, u16> {
    let entry = |line: &str| {
        let (port, name) = line.trim().split_once(char::is_whitespace)?;
        Some((name.trim_start().to_string(), port.parse().ok()?))
    };
    String::from_utf8_lossy(&wire::text_file::normalize(file)).lines().filter_map(entry).collect()
}

/// The content of `holdfast.ports`.
pub(super) struct Ports {
    dir: PathBuf,
    owners: BTreeMap<String, u16>,
    changed: bool,
}

impl Ports {
    pub(super) fn read(dir: &Path) -> Ports {
        let owners = parse(&std::fs::read(dir.join(NAME)).unwrap_or_default());
        Ports { dir: dir.into(), owners, changed: false }
    }

    /// The port that owns `name`.
    pub(super) fn owner(&self, name: &str) -> Option<u16> {
        self.owners.get(name).copied()
    }

    /// All ports that own a name.
    pub(super) fn all(&self) -> impl Iterator<Item = u16> {
        self.owners.values().copied()
    }

    pub(super) fn set(&mut self, name: String, port: u16) {
        self.changed |= self.owners.insert(name, port) != Some(port);
    }

    /// Replaces the file atomically if anything has changed.
    pub(super) fn write(&self) -> Result<()> {
        if !self.changed {
            return Ok(());
        }
        // The servers of other users read it too, unless the umask forbids that.
        let permissions = Permissions::from_mode(0o666);
        let mut file = tempfile::Builder::new().permissions(permissions).tempfile_in(&self.dir)?;
        file.write_all(HEAD.as_bytes())?;
        for (name, port) in &self.owners {
            writeln!(file, "{port} {name}")?;
        }
        file.as_file().sync_all()?;
        file.persist(self.dir.join(NAME))?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As written by `4b41e1f`.
    const FIRST: &str = "# Servers of several ports share this directory. Whose data is where:\n\
        6380 appendonlydir-6380\n6379 dump.rdb\n6380 dump 2.rdb\n";

    #[test]
    fn names_are_found_as_they_were_written_and_as_people_save_them() {
        let owners = parse(FIRST.as_bytes());
        let all = [("appendonlydir-6380", 6380), ("dump 2.rdb", 6380), ("dump.rdb", 6379)];
        assert_eq!(owners, BTreeMap::from(all.map(|(name, port)| (name.to_string(), port))));
        let edited =
            format!("\u{feff}{}", FIRST.replace('\n', " \r\n ").replace("6380 a", "6380\ta"));
        assert_eq!(parse(edited.as_bytes()), owners);
    }
}
