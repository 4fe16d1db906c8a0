//! Keeps secrets from the users that may not change them, so that a permission to read the
//! configuration or the users gives no further access.

use session::acl::{Databases, User};
use wire::command::{self, CommandId};

/// The length of a password's hash, in hexadecimal digits.
const HASH_DIGITS: usize = 64;

/// What a user may do, as far as secrets depend on it.
pub(super) struct Permissions<'u> {
    pub(super) user: &'u User,
    pub(super) databases: Databases,
}

impl Permissions<'_> {
    /// Whether CONFIG GET shows the directives that hold passwords.
    pub(super) fn may_read_passwords(&self) -> bool {
        self.allows(CommandId::ConfigSet)
    }

    /// A weak password can be found from its hash. A backup saves the hashes to restore the users,
    /// and its user can read all data anyway.
    pub(super) fn may_read_hashes(&self) -> bool {
        [CommandId::AclSetuser, CommandId::Psync].into_iter().any(|id| self.allows(id))
    }

    /// Checks the arguments after DEPLOYMENT SETTINGS. Its ACL rule alone allows only LIST: to drop
    /// a setting or to trust the users is a change of directives or users.
    ///
    /// # Errors
    /// The error reply.
    pub(super) fn check_settings_action(&self, words: &[&[u8]]) -> Result<(), String> {
        let is = |index: usize, word: &str| {
            words.get(index).is_some_and(|given| given.eq_ignore_ascii_case(word.as_bytes()))
        };
        // The servers' own user changes any setting with DEPLOYMENT MERGE.
        let needed: &[CommandId] = if is(0, "list") || self.allows(CommandId::DeploymentMerge) {
            &[]
        } else if is(0, "drop") && is(1, "directive") {
            &[CommandId::ConfigSet]
        } else if is(0, "trust") || is(1, "user") {
            &[CommandId::AclSetuser]
        } else {
            &[CommandId::ConfigSet, CommandId::AclSetuser]
        };
        for spec in needed.iter().map(|id| command::get(*id)) {
            let checked = self.user.check(spec, &[], self.databases);
            checked.map_err(|denial| format!("NOPERM {}", denial.message(self.user, spec)))?;
        }
        Ok(())
    }

    fn allows(&self, id: CommandId) -> bool {
        self.user.check(command::get(id), &[], self.databases).is_ok()
    }
}

/// Whether the reply to this command has the hashes of passwords.
pub(super) fn shows_hashes(id: CommandId) -> bool {
    matches!(id, CommandId::AclList | CommandId::AclGetuser | CommandId::DeploymentSettings)
}

/// Overwrites each hash in an encoded reply with asterisks. ACL SETUSER rejects those, so a script
/// that copies the users fails instead of creating users that no password fits.
pub(super) fn mask_hashes(reply: &mut [u8]) {
    let runs = reply.split_mut(|byte| !byte.is_ascii_hexdigit());
    for hash in runs.filter(|run| run.len() == HASH_DIGITS) {
        hash.fill(b'*');
    }
}
