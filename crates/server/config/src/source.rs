//! The configuration file's path, and the values that CONFIG REWRITE must leave as configured.

use super::{Config, Directive};

/// The configuration file.
#[derive(Clone, Debug, Default)]
pub struct Source {
    /// Its absolute path; empty if there is none.
    pub path: String,
    /// Without `protected-mode`, private addresses may connect without a password.
    pub(crate) is_unprotected: bool,
    stand_ins: Vec<NameOverride>,
}

/// A file name that the server uses instead of the configured one.
#[derive(Clone, Debug)]
struct NameOverride {
    name: &'static str,
    asked: Vec<u8>,
    in_force: Vec<u8>,
    /// The port that it was chosen for.
    port: u16,
}

impl Config {
    /// Overrides `dbfilename`, because a server on another port uses the configured name.
    pub fn override_dbfilename(&mut self, name: String) {
        let asked = std::mem::replace(&mut self.dbfilename, name);
        self.stand_in("dbfilename", asked, self.dbfilename.clone());
    }

    /// The same for `appenddirname`.
    pub fn override_appenddirname(&mut self, name: String) {
        let asked = std::mem::replace(&mut self.aof.dirname, name);
        self.stand_in("appenddirname", asked, self.aof.dirname.clone());
    }

    fn stand_in(&mut self, name: &'static str, asked: String, in_force: String) {
        let (asked, in_force, port) = (asked.into_bytes(), in_force.into_bytes(), self.main_port());
        self.process.source.stand_ins.push(NameOverride { name, asked, in_force, port });
    }

    /// The value for CONFIG REWRITE. A name that was chosen for the port is chosen again at the
    /// next start, and writing it would affect other servers that read the file. After a port
    /// change it would not be chosen again, so it is written.
    pub(crate) fn to_write(&self, directive: &Directive) -> Vec<u8> {
        let value = self.value(directive);
        let stands_in = |s: &&NameOverride| {
            s.name == directive.name && s.in_force == value && s.port == self.main_port()
        };
        let found = self.process.source.stand_ins.iter().find(stands_in);
        found.map_or(value, |stand_in| stand_in.asked.clone())
    }
}
