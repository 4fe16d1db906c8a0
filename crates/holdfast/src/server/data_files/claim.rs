//! The RDB or AOF name that a server wants to use.

use super::keys;
use super::lock::{Lock, LockOutcome};
use config::Config;
use std::path::Path;

/// An RDB file name or AOF directory name that can be locked for one server.
#[derive(Clone)]
pub(super) struct Claim {
    /// `dbfilename` or `appenddirname`.
    pub(super) name: String,
    /// `appendfilename`. Servers with different values can share an AOF directory.
    within: Option<String>,
    /// Whether the current configuration writes to it.
    pub(super) needed: bool,
}

impl Claim {
    pub(super) fn dump(config: &Config) -> Claim {
        let needed = !config.save.is_empty();
        Claim { name: config.dbfilename.clone(), within: None, needed }
    }

    pub(super) fn aof(config: &Config) -> Claim {
        let within = Some(config.aof.filename.clone());
        Claim { name: config.aof.dirname.clone(), within, needed: config.aof.on }
    }

    /// Returns the port-specific variant, such as `dump-6380.rdb`.
    pub(super) fn for_port(&self, port: u16) -> Claim {
        let path = Path::new(&self.name);
        let name = match (path.file_stem(), path.extension()) {
            (Some(stem), Some(end)) => format!("{}-{port}.{}", stem.display(), end.display()),
            _ => format!("{}-{port}", self.name),
        };
        Claim { name, ..self.clone() }
    }

    /// A key that is unique within the data directory.
    pub(super) fn key(&self) -> String {
        match &self.within {
            Some(file) => format!("{}/{file}", self.name),
            None => self.name.clone(),
        }
    }

    pub(super) fn take(&self, dir: &Path) -> LockOutcome {
        Lock::take(dir.join(format!(".{}.lock", self.key().replace('/', "%"))))
    }

    pub(super) fn has_data(&self, dir: &Path) -> bool {
        match &self.within {
            None => dir.join(&self.name).exists(),
            Some(file) => dir.join(&self.name).join(format!("{file}.manifest")).exists(),
        }
    }

    pub(super) fn has_keys(&self, dir: &Path) -> bool {
        let path = dir.join(&self.name);
        match &self.within {
            None => keys::in_dump(&path),
            Some(file) => keys::in_aof(&path, file),
        }
    }

    /// The startup error for a name that `holder_name` is using.
    pub(super) fn refusal(&self, dir: &Path, holder_name: &str) -> String {
        let (name, nothing) = match self.within {
            None => ("dbfilename", "save \"\""),
            Some(_) => ("appenddirname", "appendonly no"),
        };
        format!(
            "{holder_name} keeps its data in {}. Set a different 'dir' or '{name}' for this \
             server, or disable this persistence with '{nothing}'.",
            dir.join(&self.name).display()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_stands_before_the_end_of_a_name() {
        let mut config = Config::default();
        for (name, expected) in [
            ("dump.rdb", "dump-6380.rdb"),
            ("my.old dump.rdb", "my.old dump-6380.rdb"),
            ("dump", "dump-6380"),
            (".rdb", ".rdb-6380"),
        ] {
            config.dbfilename = name.into();
            assert_eq!(Claim::dump(&config).for_port(6380).key(), expected);
        }
        let log = Claim::aof(&config).for_port(6380);
        assert_eq!(log.key(), "appendonlydir-6380/appendonly.aof");
    }
}
