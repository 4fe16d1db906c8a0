//! `rename-command`: renamed and disabled commands.

use std::collections::BTreeMap;
use wire::command::{self, Command, CommandId};

/// The command names that `rename-command` has changed.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Renames {
    /// By lowercase name. `None`: the command has been renamed or disabled.
    names: BTreeMap<Vec<u8>, Option<CommandId>>,
}

impl Renames {
    /// Renames a command, or disables it if `new` is empty.
    ///
    /// # Errors
    /// Redis's message if there is no such command or the new name is taken.
    pub fn add(&mut self, old: &[u8], new: &[u8]) -> Result<(), String> {
        let spec = self.find(old);
        let spec = spec.ok_or_else(|| String::from("No such command in rename-command"))?;
        if old.eq_ignore_ascii_case(new) {
            return Ok(());
        }
        if !new.is_empty() && self.find(new).is_some() {
            return Err(String::from("Target command name already exists"));
        }
        self.names.insert(old.to_ascii_lowercase(), None);
        if !new.is_empty() {
            self.names.insert(new.to_ascii_lowercase(), Some(spec.id));
        }
        Ok(())
    }

    /// The command that is called by this name.
    #[inline]
    pub fn find(&self, name: &[u8]) -> Option<&'static Command> {
        if self.names.is_empty() { command::lookup(name) } else { self.search(name) }
    }

    #[cold]
    fn search(&self, name: &[u8]) -> Option<&'static Command> {
        match self.names.get(&name.to_ascii_lowercase()) {
            Some(renamed) => renamed.map(command::get),
            None => command::lookup(name),
        }
    }

    /// The name under which a command is available; its usual one if it is disabled.
    pub fn name_of(&self, id: CommandId) -> Vec<u8> {
        let renamed = self.names.iter().find(|(_, renamed)| **renamed == Some(id));
        let usual = || command::get(id).name.to_ascii_uppercase().into_bytes();
        renamed.map_or_else(usual, |(name, _)| name.clone())
    }

    /// The new name of the command that a request calls by its usual one, if it has one.
    #[inline]
    pub fn new_name(&self, args: &[&[u8]]) -> Option<Vec<u8>> {
        if self.names.is_empty() {
            return None;
        }
        let id = command::lookup(args.first()?)?.id;
        self.names.iter().find(|(_, renamed)| **renamed == Some(id)).map(|(name, _)| name.clone())
    }

    /// Appends a request for a server that has these names.
    pub fn encode(&self, id: CommandId, args: &[&[u8]], into: &mut Vec<u8>) {
        let name = self.name_of(id);
        wire::request::encode(&[&[&name[..]], args].concat(), into);
    }

    /// Whether all commands have their usual names.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Whether this is a command's new name.
    #[inline]
    pub fn is_new(&self, name: &[u8]) -> bool {
        !self.names.is_empty()
            && matches!(self.names.get(&name.to_ascii_lowercase()), Some(Some(_)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_renamed_and_disabled() {
        let mut renames = Renames::default();
        let found = |renames: &Renames, name: &str| renames.find(name.as_bytes()).map(|r| r.name);
        assert_eq!(found(&renames, "GET"), Some("get"));
        assert_eq!(renames.add(b"nosuch", b"x").unwrap_err(), "No such command in rename-command");
        assert_eq!(renames.add(b"get", b"SET").unwrap_err(), "Target command name already exists");
        renames.add(b"GET", b"Fetch").unwrap();
        renames.add(b"set", b"").unwrap();
        renames.add(b"del", b"get").unwrap();
        assert_eq!(found(&renames, "fetch"), Some("get"));
        assert_eq!(found(&renames, "set"), None);
        assert_eq!(found(&renames, "GET"), Some("del"));
        assert_eq!(renames.name_of(CommandId::Get), b"fetch");
        assert_eq!(renames.name_of(CommandId::Ping), b"PING");
        assert!(renames.is_new(b"FETCH") && renames.is_new(b"get") && !renames.is_new(b"set"));
    }
}
