//! Access control lists: users, their permissions, and the ACL command.
//!
//! [`Acl`] is configuration: the users and the ACL directives. [`AclState`] is what a running
//! server or Sentinel adds: the log, the password generator and the operations on `aclfile`.
//!
//! A [`User`] is immutable and shared with its sessions, so a check needs no lookup. After a
//! change, [`Acl::update_sessions`] gives the sessions the new version.

mod check;
mod command;
mod databases;
mod file;
mod file_queue;
mod log;
mod names;
mod selector;
mod sessions;
mod user;

pub use check::{Denial, Reason};
pub use command::{AclState, FollowUp, change_users};
pub use databases::Databases;
pub use file_queue::{Completion, FileQueue, FileRequest};
pub use log::{Context, Log, Violation};
pub use user::{InvalidRule, RuleError, User};

use std::collections::BTreeMap;
use std::sync::Arc;

/// The name of the user that a new connection has.
pub const DEFAULT_USER: &[u8] = b"default";

/// The hash of a password, as ACL LIST shows it.
pub fn password_hash(password: &[u8]) -> String {
    base16ct::lower::encode_string(&user::hash(password))
}

/// The same hash as bytes, as in [`User::password_digests`].
pub fn password_digest(password: &[u8]) -> [u8; 32] {
    user::hash(password)
}

type Users = BTreeMap<Box<[u8]>, Arc<User>>;

/// The users and the ACL directives. A clone shares the users until one of them changes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Acl {
    /// Always contains the default user.
    users: Arc<Users>,
    /// The last value of `requirepass`. ACL rules may have changed the password since.
    requirepass: Vec<u8>,
    /// The configuration has a `user default` line.
    declares_default: bool,
    /// `aclfile`; empty: none.
    pub file: String,
    /// `acllog-max-len`.
    pub log_max_len: u64,
    /// `acl-pubsub-default allchannels`.
    pub grants_channels: bool,
}

impl Default for Acl {
    fn default() -> Self {
        Acl::with_password(b"")
    }
}

impl Acl {
    /// Only the default user, with all permissions and this password; empty: none.
    pub fn with_password(password: &[u8]) -> Self {
        Acl {
            users: Arc::new([(DEFAULT_USER.into(), Arc::new(User::initial(password)))].into()),
            requirepass: password.into(),
            declares_default: false,
            file: String::new(),
            log_max_len: 128,
            grants_channels: false,
        }
    }

    /// Only the default user's credentials, for a proxy, which leaves permissions to the servers.
    /// The result shares no memory with `self`.
    pub fn credentials_only(&self) -> Self {
        let mut acl = Acl::default();
        acl.insert(self.default_user().unrestricted());
        acl
    }

    /// Looks up a user.
    pub fn user(&self, name: &[u8]) -> Option<&Arc<User>> {
        self.users.get(name)
    }

    /// All users.
    pub fn users(&self) -> impl Iterator<Item = &Arc<User>> {
        self.users.values()
    }

    /// The user of a new connection.
    pub fn default_user(&self) -> &Arc<User> {
        &self.users[DEFAULT_USER]
    }

    /// The user with these credentials, if it is enabled.
    pub fn authenticate(&self, name: &[u8], password: &[u8]) -> Option<&Arc<User>> {
        // Hashed first, so that timing does not reveal which users exist.
        let hash = user::hash(password);
        self.user(name).filter(|user| user.accepts(&hash))
    }

    /// The same for a password of which only the [hash](password_hash) is known.
    pub fn authenticate_by_hash(&self, name: &[u8], hash: &str) -> Option<&Arc<User>> {
        let hash = user::parse_hash(hash.as_bytes()).ok()?;
        self.user(name).filter(|user| user.accepts(&hash))
    }

    /// The value of `requirepass`.
    pub fn requirepass(&self) -> &[u8] {
        &self.requirepass
    }

    /// Sets `requirepass`. A new value replaces the default user's passwords.
    pub fn set_requirepass(&mut self, password: &[u8]) {
        if self.requirepass != password {
            self.requirepass = password.into();
            self.insert(User::clone(self.default_user()).with_only_password(password));
        }
    }

    /// The warning if `requirepass` is set, but is not what authenticates the default user.
    pub fn requirepass_warning(&self) -> Option<&'static str> {
        let user = self.default_user();
        let is_used = !user.is_nopass() && user.accepts(&user::hash(&self.requirepass));
        (!self.requirepass.is_empty() && !is_used).then_some(
            "requirepass does not authenticate clients: the definition of the 'default' user \
             overrides it. Check ACL GETUSER default",
        )
    }

    /// ACL SETUSER: creates or changes a user.
    ///
    /// # Errors
    /// The first invalid rule. Nothing has changed.
    pub fn set_user(&mut self, name: &[u8], rules: &[&[u8]]) -> Result<(), InvalidRule> {
        let user = match self.user(name) {
            Some(user) => User::clone(user),
            None => User::new(name, self.grants_channels)?,
        };
        self.insert(user.with_rules(rules, self.grants_channels)?);
        Ok(())
    }

    /// Applies a `user` directive, which replaces a user of that name.
    ///
    /// # Errors
    /// The first invalid rule. Nothing has changed.
    pub fn declare_user(&mut self, name: &[u8], rules: &[&[u8]]) -> Result<(), InvalidRule> {
        let user = User::new(name, self.grants_channels)?;
        self.insert(user.with_rules(rules, self.grants_channels)?);
        self.declares_default |= name == DEFAULT_USER;
        Ok(())
    }

    /// Takes the users of `other`, and a value of `requirepass` that changes none of them.
    pub fn take_users(&mut self, other: &Acl, requirepass: Vec<u8>) {
        (self.users, self.requirepass) = (Arc::clone(&other.users), requirepass);
    }

    fn insert(&mut self, user: User) {
        Arc::make_mut(&mut self.users).insert(user.name().into(), Arc::new(user));
    }
}

#[cfg(test)]
mod tests;
