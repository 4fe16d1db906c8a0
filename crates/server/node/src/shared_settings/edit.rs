//! A client's command that changes the settings, and the entries that follow from it.

use super::{SharedSettings, logins, restore_value, set_value, value_of};
use config::{Change, Config};
use deployment::{Entry, Key, Quorum, Version};
use session::acl::{DEFAULT_USER, FollowUp, change_users};
use wire::command::CommandId;
use wire::reply::{Protocol, Reply};

/// A command that changes the settings.
pub(crate) enum Edit {
    /// CONFIG SET.
    Directives(Vec<Change>),
    /// ACL SETUSER or ACL DELUSER, and its arguments.
    Users(CommandId, Vec<Vec<u8>>),
    /// DEPLOYMENT SETTINGS DROP. `None`: all.
    Drop(Option<Vec<Key>>),
    /// Gives all servers these users, as this server has them already.
    Share(Vec<LocalUser>),
}

/// A user that this server has taken from its files, or that ACL LOAD has deleted.
pub(crate) struct LocalUser {
    pub(super) key: Key,
    /// The rules that the other servers may still have.
    pub(super) previous: Option<Vec<u8>>,
    /// See [`Entry::replaced`]. This server's files may have changed since.
    pub(super) replaced: u64,
}

/// The result of an edit.
pub(super) struct Edited {
    /// The configuration after it.
    pub(super) config: Config,
    /// The new entries; `None` for one that is dropped.
    pub(super) updates: Vec<(Key, Option<Entry>)>,
    pub(super) reply: Vec<u8>,
    pub(super) revokes_access: bool,
}

/// An error reply.
pub(super) fn error(text: &str) -> Vec<u8> {
    let mut encoded = Vec::new();
    Reply::new(&mut encoded, Protocol::Resp2).error(text);
    encoded
}

/// The error reply to an ACL LOAD whose users have not become settings, for the reason in `reply`.
pub(super) fn load_error(reply: &[u8]) -> Vec<u8> {
    let reason = String::from_utf8_lossy(reply.trim_ascii_end());
    error(&format!(
        "ERR This server has loaded the file, but the others may keep their users. Run ACL LOAD \
         on each of them. ({})",
        reason.trim_start_matches("-ERR ")
    ))
}

/// Whether a user's rules change in any other way than by gaining passwords.
fn is_revocation(before: Option<Vec<u8>>, after: Option<Vec<u8>>) -> bool {
    let (Some(before), Some(after)) = (before, &after) else { return after.is_none() };
    let old: Vec<&[u8]> = before.split(|byte| *byte == b' ').collect();
    let rules = after.split(|byte| *byte == b' ');
    !rules.filter(|rule| !rule.starts_with(b"#") || old.contains(rule)).eq(old.iter().copied())
}

impl Edit {
    /// The edit for CONFIG SET.
    ///
    /// # Errors
    /// The error reply for a directive that each server has for itself.
    pub(crate) fn of_directives(changes: Vec<Change>) -> Result<Self, String> {
        let has_password = changes.iter().any(|(directive, _)| directive.name == "requirepass");
        let apart = if has_password { ", in a CONFIG SET without requirepass" } else { "" };
        let mut shared = changes.iter().filter(|(directive, _)| directive.name != "requirepass");
        match shared.find_map(|(directive, _)| Some((directive.name, directive.local_reason()?))) {
            Some((name, why)) => Err(format!(
                "ERR CONFIG SET failed (possibly related to argument '{name}') - {}, because \
                 {why}. Send it to that server's client port{apart}",
                wire::proxied::LOCAL_DIRECTIVE
            )),
            None => Ok(Edit::Directives(changes)),
        }
    }

    /// The edit for the arguments of DEPLOYMENT SETTINGS DROP, unless they are invalid.
    pub(crate) fn of_drop(words: &[&[u8]]) -> Option<Self> {
        let (kind, names) = words.split_first()?;
        let directive = |name: &&[u8]| {
            let name = String::from_utf8_lossy(name);
            Key::Directive(config::find(&name).map_or(&*name, |found| found.name).into())
        };
        Some(Edit::Drop(match (kind.to_ascii_lowercase().as_slice(), names) {
            (b"all", []) => None,
            (b"directive", [_, ..]) => Some(names.iter().map(directive).collect()),
            (b"user", [_, ..]) => Some(names.iter().map(|name| Key::User(name.to_vec())).collect()),
            _ => return None,
        }))
    }

    /// Whether it has taken effect on this server, whatever becomes of it on the others.
    pub(super) fn is_applied_here(&self) -> bool {
        matches!(self, Edit::Share(_))
    }

    fn local_users(&self) -> &[LocalUser] {
        if let Edit::Share(users) = self { users } else { &[] }
    }

    /// Changes `config`, and returns the keys that the edit sets or drops, and its reply.
    fn run(
        &self,
        shared: &SharedSettings,
        config: &mut Config,
    ) -> Result<(Vec<Key>, Vec<u8>), Vec<u8>> {
        let mut encoded = Vec::new();
        let mut reply = Reply::new(&mut encoded, Protocol::Resp2);
        let keys = match self {
            Edit::Directives(changes) => {
                reply.ok();
                changes.iter().map(|change| set_directive(change, config)).collect()
            }
            Edit::Users(id, words) => {
                let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
                if change_users(*id, &words, &mut config.admission.acl, &mut reply)
                    == FollowUp::None
                {
                    return Err(encoded);
                }
                let names = if *id == CommandId::AclSetuser { &words[..1] } else { &words[..] };
                names.iter().map(|name| Key::User(name.to_vec())).collect()
            }
            Edit::Drop(named) => {
                let all = shared.settings.entries().keys();
                let is_named = |key: &&Key| named.as_ref().is_none_or(|named| named.contains(key));
                let keys: Vec<Key> = all.filter(is_named).cloned().collect();
                for key in &keys {
                    // This fails only for a directive that has never been applied.
                    let _ = restore_value(config, &shared.files, key);
                }
                reply.integer(keys.len() as i64);
                keys
            }
            Edit::Share(users) => {
                reply.ok();
                users.iter().map(|user| user.key.clone()).collect()
            }
        };
        Ok((keys, encoded))
    }

    /// Checks the edit without the other servers.
    ///
    /// # Errors
    /// The error reply.
    pub(crate) fn check(&self, shared: &SharedSettings, config: &Config) -> Result<(), Vec<u8>> {
        self.run(shared, &mut config.clone()).map(drop)
    }

    /// Works out the entries of this version.
    pub(super) fn evaluate(
        &self,
        (shared, before): (&SharedSettings, &Config),
        version: Version,
        quorum: &Quorum<'_>,
    ) -> Result<Edited, Vec<u8>> {
        let mut config = before.clone();
        let (keys, reply) = self.run(shared, &mut config)?;
        let mut before = before.clone();
        for user in self.local_users() {
            // These rules have been valid before.
            let _ = set_value(&mut before, &user.key, user.previous.as_deref());
        }
        let before = &before;
        let is_revoked = |key: &&Key| {
            matches!(key, Key::User(_))
                && is_revocation(value_of(before, key), value_of(&config, key))
        };
        let revoked: Vec<&[u8]> = keys.iter().filter(is_revoked).map(Key::name).collect();
        logins::check(before, &config, &revoked, quorum)
            .map_err(|why| error(&format!("ERR The deployment refuses this change: {why}")))?;
        let revokes_access = !revoked.is_empty();
        let update = |key: Key| {
            let is_set = !matches!(self, Edit::Drop(_));
            let mut entry =
                is_set.then(|| shared.new_entry(&key, value_of(&config, &key), version));
            let local = self.local_users().iter().find(|user| user.key == key);
            if let Some((entry, user)) = entry.as_mut().zip(local) {
                entry.replaced = user.replaced;
            }
            (key, entry)
        };
        let updates = keys.into_iter().map(update).collect();
        Ok(Edited { config, updates, reply, revokes_access })
    }
}

/// Applies a validated change, and returns its key. `requirepass` is shared as the default user,
/// which has only the hash of the password.
fn set_directive((directive, value): &Change, config: &mut Config) -> Key {
    if directive.name != "requirepass" {
        let _ = config.set(directive, &[value]);
        return Key::Directive(directive.name.into());
    }
    let rule = if value.is_empty() { b"nopass".to_vec() } else { [b">", &value[..]].concat() };
    let _ = config.admission.acl.set_user(DEFAULT_USER, &[b"resetpass", &rule]);
    Key::User(DEFAULT_USER.into())
}
