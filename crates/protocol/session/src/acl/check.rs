//! Checks a request against a user's permissions.

use super::databases::Databases;
use super::selector::{READ, Selector, WRITE};
use super::user::User;
use wire::command::keys::uses;
use wire::command::{self, Command, CommandId, flag};

/// Why access was denied. Of several selectors' reasons, the greatest is reported.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Reason {
    /// The credentials are wrong.
    Auth,
    /// A database is not allowed.
    Database,
    /// The command is not allowed.
    Command,
    /// A key is not allowed.
    Key,
    /// A channel is not allowed.
    Channel,
}

/// A denied request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Denial {
    /// What was denied.
    pub reason: Reason,
    /// The argument that is the key, channel or database; 0 if there is none.
    pub index: usize,
}

impl User {
    /// Checks that one selector allows the whole request, whose arity must be valid.
    ///
    /// # Errors
    /// The denial of the selector that came closest to allowing it.
    #[inline]
    pub fn check(
        &self,
        spec: &Command,
        args: &[&[u8]],
        databases: Databases,
    ) -> Result<(), Denial> {
        let mut closest = Denial { reason: Reason::Database, index: 0 };
        for selector in &self.selectors {
            match check(selector, spec, args, databases) {
                Ok(()) => return Ok(()),
                Err(denial) => closest = closest.max(denial),
            }
        }
        Err(closest)
    }

    /// Whether a request may also read keys that it does not name, as SORT with BY or GET does.
    pub fn may_read_any_key(&self, spec: &Command, args: &[&[u8]], databases: Databases) -> bool {
        self.selectors.iter().any(|selector| {
            selector.allows_every_key(READ) && check(selector, spec, args, databases).is_ok()
        })
    }

    /// Whether a request may read, or else write, every key that begins with one of these prefixes.
    pub fn may_use_prefixes(
        &self,
        (spec, args): (&Command, &[&[u8]]),
        databases: Databases,
        prefixes: &[Vec<u8>],
        writes: bool,
    ) -> bool {
        let access = if writes { WRITE } else { READ };
        self.selectors.iter().any(|selector| {
            prefixes.iter().all(|prefix| selector.allows_prefix(prefix, access))
                && check(selector, spec, args, databases).is_ok()
        })
    }

    /// Whether the user may read every key, and so see the names of any.
    pub fn may_read_all_keys(&self) -> bool {
        self.selectors.iter().any(|selector| selector.allows_every_key(READ))
    }

    /// Whether the user may write every key, as the source of a slot migration must.
    pub fn may_write_any_key(&self) -> bool {
        self.selectors.iter().any(|selector| selector.allows_every_key(WRITE))
    }

    pub(crate) fn may_read(&self, key: &[u8]) -> bool {
        self.selectors.iter().any(|selector| selector.allows_key(key, READ))
    }

    pub(super) fn may_subscribe(&self, name: &[u8], is_pattern: bool) -> bool {
        self.selectors.iter().any(|selector| selector.allows_channel(name, is_pattern))
    }
}

#[inline]
fn check(
    selector: &Selector,
    spec: &Command,
    args: &[&[u8]],
    databases: Databases,
) -> Result<(), Denial> {
    if let Some(allowed) = &selector.databases
        && let Some(index) = allowed.denied(spec, args, databases)
    {
        return Err(Denial { reason: Reason::Database, index });
    }
    if !selector.allows_command(spec.id, args) && !spec.flags.has(flag::NO_AUTH) {
        return Err(Denial { reason: Reason::Command, index: 0 });
    }
    let (reason, denied) = match spec.id {
        CommandId::Publish | CommandId::Spublish => {
            (Reason::Channel, (!selector.allows_channel(args[1], false)).then_some(1))
        }
        CommandId::Subscribe | CommandId::Ssubscribe | CommandId::Psubscribe => {
            let is_pattern = spec.id == CommandId::Psubscribe;
            let is_denied = |index: &usize| !selector.allows_channel(args[*index], is_pattern);
            (Reason::Channel, (1..args.len()).find(is_denied))
        }
        _ if spec.keys.is_empty() || selector.has_all_keys() => return Ok(()),
        _ => (Reason::Key, denied_key(selector, spec, args)),
    };
    denied.map_or(Ok(()), |index| Err(Denial { reason, index }))
}

/// The index of the first key that the selector does not allow.
#[inline]
fn denied_key(selector: &Selector, spec: &Command, args: &[&[u8]]) -> Option<usize> {
    let is_denied = |index: usize, access: u16| {
        let reads = if access & uses::ACCESS != 0 { READ } else { 0 };
        let changes = uses::INSERT | uses::UPDATE | uses::DELETE;
        let writes = if access & changes != 0 { WRITE } else { 0 };
        access & uses::NOT_KEY == 0 && !selector.allows_key(args[index], reads | writes)
    };
    // Most commands have one range of keys, which is checked without collecting it.
    if let [only] = spec.keys
        && only.uses & uses::VARIABLE_FLAGS == 0
        && !spec.flags.has(flag::MOVABLEKEYS)
    {
        let (first, last, step) = spec.legacy_keys;
        let last =
            if last < 0 { args.len().wrapping_add_signed(last.into()) } else { last as usize };
        let mut indexes = (first as usize..args.len().min(last + 1)).step_by(step as usize);
        return indexes.find(|index| is_denied(*index, only.uses));
    }
    let keys = command::key_positions(spec, args);
    keys.iter().find(|key| is_denied(key.index, key.uses)).map(|key| key.index)
}

impl Denial {
    /// The error without its code. It names no key or channel, since clients log errors.
    pub fn message(self, user: &User, spec: &Command) -> String {
        match self.reason {
            Reason::Key => "No permissions to access a key".into(),
            Reason::Channel => "No permissions to access a channel".into(),
            Reason::Database => "No permissions to access database".into(),
            _ => String::from_utf8_lossy(&self.explanation(user, spec, &[])).into_owned(),
        }
    }

    /// The error for a queued command that is denied at EXEC.
    pub fn message_at_exec(self) -> String {
        let why = match self.reason {
            Reason::Key => "touch the specified keys",
            Reason::Channel => "access one of the channels used as arguments",
            Reason::Database => "access the database",
            _ => "execute the command or subcommand",
        };
        format!(
            "NOPERM ACLs rules changed between the moment the transaction was accumulated and the \
             EXEC call. This command is no longer allowed for the following reason: no permission \
             to {why}"
        )
    }

    /// The reply of ACL DRYRUN.
    pub(super) fn explanation(self, user: &User, spec: &Command, args: &[&[u8]]) -> Vec<u8> {
        let name = spec.full_name().to_string();
        let (verb, object, noun): (&[u8], _, &[u8]) = match self.reason {
            Reason::Key => (b"access", args[self.index], b"key"),
            Reason::Channel => (b"access", args[self.index], b"channel"),
            Reason::Database => {
                let text = b" has no permissions to access database ";
                return [b"User ", user.name(), text, args[self.index]].concat();
            }
            _ => (b"run", name.as_bytes(), b"command"),
        };
        [b"User ", user.name(), b" has no permissions to ", verb, b" the '", object, b"' ", noun]
            .concat()
    }
}
