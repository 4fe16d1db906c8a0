//! The subcommands of ACL.

use super::file_queue::{FileQueue, FileRequest};
use super::log::Log;
use super::selector::Selector;
use super::user::{Hash, InvalidRule, RuleError, User, hash};
use super::{Acl, DEFAULT_USER, Databases};
use crate::admission::Admission;
use crate::connection::{Mode, wrong_arity};
use crate::introspect::exists;
use crate::session::Session;
use base16ct::lower::encode_string as hex;
use machine::{FileOp, Now, Out, Ticket};
use std::sync::Arc;
use wire::command::{self, CommandId, category};
use wire::number::parse_i64;
use wire::reply::Reply;

const NOT_INTEGER: &str = "ERR value is not an integer or out of range";

const NO_FILE: &str = "ERR This Redis instance is not configured to use an ACL file. You may want \
    to specify users via the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you \
    have a Redis configuration file set) in order to store users in the Redis configuration.";

/// The ACL state of a running server or Sentinel.
pub struct AclState {
    /// ACL LOG.
    pub log: Log,
    /// ACL LOAD and ACL SAVE.
    pub files: FileQueue,
    /// ACL GENPASS hashes this key with a counter.
    key: Hash,
    counter: u64,
}

/// What the caller of [`AclState::run`] has left to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub enum FollowUp {
    /// Nothing.
    None,
    /// Call [`Acl::update_sessions`].
    UsersChanged,
    /// Queue this operation. The command has no reply yet.
    File(FileRequest),
}

impl AclState {
    /// `secret` must be unpredictable, since passwords are derived from it. `submit` submits an
    /// operation on `aclfile`.
    pub fn new(secret: &[u8], submit: fn(FileOp, &mut Out) -> Ticket) -> Self {
        let key = hash(&[b"ACL GENPASS", secret].concat());
        AclState { log: Log::default(), files: FileQueue::new(submit), key, counter: 0 }
    }

    /// Runs a subcommand of ACL other than HELP, on a server with this many `databases`.
    pub fn run(
        &mut self,
        (id, args): (CommandId, &[&[u8]]),
        (session, databases): (&Session, u32),
        (admission, mode): (&mut Admission, Mode),
        now: Now,
        reply: &mut Reply<'_>,
    ) -> FollowUp {
        let acl = &mut admission.acl;
        match (id, &args[2..]) {
            (CommandId::AclSetuser | CommandId::AclDeluser, words) => {
                return change_users(id, words, acl, reply);
            }
            (CommandId::AclLoad | CommandId::AclSave, _) if acl.file.is_empty() => {
                reply.error(NO_FILE);
            }
            (CommandId::AclLoad, _) => return FollowUp::File(FileRequest::Load),
            (CommandId::AclSave, _) => return FollowUp::File(FileRequest::Save),
            (CommandId::AclGetuser, [name]) => match acl.user(name) {
                Some(user) => write_user(user, reply),
                None => reply.null(),
            },
            (CommandId::AclList, _) => {
                reply.array(acl.users.len());
                for user in acl.users.values() {
                    reply.bulk(&user.describe(|rule| rule).join(&b' '));
                }
            }
            (CommandId::AclUsers, _) => {
                reply.bulks(acl.users.keys());
            }
            (CommandId::AclWhoami, _) => reply.bulk(session.user.name()),
            (CommandId::AclCat, []) => {
                reply.array(category::NAMES.len());
                for name in &category::NAMES {
                    reply.bulk(name.as_bytes());
                }
            }
            (CommandId::AclCat, [name]) => write_category(name, mode, reply),
            (CommandId::AclGenpass, []) => self.generate_password(b"256", reply),
            (CommandId::AclGenpass, [bits]) => self.generate_password(bits, reply),
            (CommandId::AclLog, []) => self.log.write(10, now, reply),
            (CommandId::AclLog, [word]) if word.eq_ignore_ascii_case(b"reset") => {
                self.log.clear();
                reply.ok();
            }
            (CommandId::AclLog, [count]) => match parse_i64(count) {
                Some(count) => self.log.write(count.max(0) as usize, now, reply),
                None => reply.error(NOT_INTEGER),
            },
            (CommandId::AclDryrun, [name, request @ ..]) => {
                dry_run(name, request, admission, mode, Databases::of(session, databases), reply);
            }
            _ => reply.error(&format!(
                "ERR unknown subcommand or wrong number of arguments for '{}'. Try ACL HELP.",
                String::from_utf8_lossy(args[1])
            )),
        }
        FollowUp::None
    }

    fn generate_password(&mut self, bits: &[u8], reply: &mut Reply<'_>) {
        let digits = match parse_i64(bits) {
            Some(bits @ 1..=4096) => (bits as usize).div_ceil(4),
            Some(_) => {
                return reply.error(
                    "ERR ACL GENPASS argument must be the number of bits for the output password, \
                     a positive number up to 4096",
                );
            }
            None => return reply.error(NOT_INTEGER),
        };
        reply.bulk(self.random_digits(digits).as_bytes());
    }

    /// Returns so many unpredictable hexadecimal digits.
    pub fn random_digits(&mut self, digits: usize) -> String {
        let mut password = String::new();
        while password.len() < digits {
            self.counter += 1;
            password += &hex(&hash(&[&self.key[..], &self.counter.to_le_bytes()].concat()));
        }
        password.truncate(digits);
        password
    }
}

/// Runs ACL SETUSER or ACL DELUSER with the arguments `words`.
pub fn change_users(
    id: CommandId,
    words: &[&[u8]],
    acl: &mut Acl,
    reply: &mut Reply<'_>,
) -> FollowUp {
    match (id, words) {
        (CommandId::AclSetuser, [name, rules @ ..]) => set_user(acl, name, rules, reply),
        _ => delete_users(acl, words, reply),
    }
}

fn set_user(acl: &mut Acl, name: &[u8], rules: &[&[u8]], reply: &mut Reply<'_>) -> FollowUp {
    let Err(InvalidRule { rule, error }) = acl.set_user(name, rules) else {
        reply.ok();
        return FollowUp::UsersChanged;
    };
    let rule = String::from_utf8_lossy(&rule);
    reply.error(&match error {
        RuleError::UserName => format!("ERR {error}"),
        RuleError::UnmatchedParenthesis => {
            format!("ERR Unmatched parenthesis in acl selector starting at '{rule}'.")
        }
        _ => format!("ERR Error in ACL SETUSER modifier '{rule}': {error}"),
    });
    FollowUp::None
}

fn delete_users(acl: &mut Acl, names: &[&[u8]], reply: &mut Reply<'_>) -> FollowUp {
    if names.contains(&DEFAULT_USER) {
        reply.error("ERR The 'default' user cannot be removed");
        return FollowUp::None;
    }
    let users = Arc::make_mut(&mut acl.users);
    reply.integer(names.iter().filter_map(|name| users.remove(*name)).count() as i64);
    FollowUp::UsersChanged
}

/// ACL GETUSER.
fn write_user(user: &User, reply: &mut Reply<'_>) {
    let flags = user.flags();
    // Redis has no such field, so it appears only if one of Valkey's database rules is in use.
    let with_databases = user.selectors.iter().any(|selector| selector.databases.is_some());
    reply.map(6 + usize::from(with_databases));
    reply.field("flags").set(flags.len());
    for flag in &flags {
        reply.bulk(flag.as_bytes());
    }
    reply.field("passwords").array(user.passwords.len());
    user.passwords.iter().for_each(|hash| reply.bulk(hex(hash).as_bytes()));
    write_selector(&user.selectors[0], with_databases, reply);
    reply.field("selectors").array(user.selectors.len() - 1);
    for selector in &user.selectors[1..] {
        reply.map(3 + usize::from(with_databases));
        write_selector(selector, with_databases, reply);
    }
}

fn write_selector(selector: &Selector, with_databases: bool, reply: &mut Reply<'_>) {
    for (name, rules) in [
        ("commands", selector.command_rules()),
        ("keys", &selector.key_rules()),
        ("channels", &selector.channel_rules()),
    ] {
        reply.field(name).bulk(&rules.join(&b' '));
    }
    if with_databases {
        let rule = selector.databases.as_ref().map(|allowed| allowed.rule().unwrap_or_default());
        reply.field("databases").bulk(rule.as_deref().unwrap_or(b"alldbs"));
    }
}

/// ACL CAT with a category.
fn write_category(name: &[u8], mode: Mode, reply: &mut Reply<'_>) {
    let Some(bit) = category::by_name(name) else {
        let name = String::from_utf8_lossy(&name[..name.len().min(128)]);
        return reply.error(&format!("ERR Unknown category '{name}'"));
    };
    let members =
        command::all().iter().filter(|spec| spec.categories.has(bit) && exists(spec, mode));
    reply.array(members.clone().count());
    members.for_each(|spec| reply.bulk(spec.full_name().to_string().as_bytes()));
}

/// ACL DRYRUN.
fn dry_run(
    name: &[u8],
    args: &[&[u8]],
    admission: &Admission,
    mode: Mode,
    databases: Databases,
    reply: &mut Reply<'_>,
) {
    let Some(user) = admission.acl.user(name) else {
        return reply.error_bytes(&[b"ERR User '", name, b"' not found"].concat());
    };
    let spec = admission.renames.find(args[0]).and_then(|spec| match args.get(1) {
        Some(word) if !spec.subcommands.is_empty() => command::lookup_sub(spec, word),
        _ => Some(spec),
    });
    let Some(spec) = spec.filter(|spec| exists(spec, mode)) else {
        return reply.error_bytes(&[b"ERR Command '", args[0], b"' not found"].concat());
    };
    if !spec.accepts(args.len()) {
        return reply.error(&wrong_arity(spec));
    }
    match user.check(spec, args, databases) {
        Ok(()) => reply.ok(),
        Err(denial) => reply.bulk(&denial.explanation(user, spec, args)),
    }
}
