//! How the servers authenticate to each other, and the changes that would stop them.

use config::Config;
use connector::Credentials;
use deployment::{Login, Quorum};
use session::acl::{Acl, DEFAULT_USER, Databases, User, password_hash};
use wire::command;

/// What the servers send each other, with arguments that suffice for a check of permissions.
const REQUESTS: [&str; 8] = [
    "deployment report",
    "deployment order 0 0",
    "deployment merge 0 0",
    "deployment login 0",
    "psync ? -1",
    "replconf",
    "ping",
    "cluster syncslots 0",
];
/// The connections that one server may need at another.
const CONNECTIONS_PER_MEMBER: usize = 8;

fn named(user: &[u8]) -> &[u8] {
    if user.is_empty() { DEFAULT_USER } else { user }
}

/// The users and passwords that the directives name.
fn configured(config: &Config) -> impl Iterator<Item = (&[u8], &[u8])> {
    let logins = [&config.lossless.login, &config.primary_login].into_iter();
    let logins = logins.filter(|login| !login.password.is_empty());
    logins.map(|login| (named(&login.user), &login.password[..]))
}

/// The logins of a server. The last is that of `requirepass`, or no password at all.
pub(super) fn of(config: &Config) -> Vec<Login> {
    let all = configured(config).chain([(DEFAULT_USER, config.admission.acl.requirepass())]);
    all.map(|(user, password)| Login { user: user.into(), password_hash: password_hash(password) })
        .collect()
}

/// Whether the servers authenticate as this user. Its access changes only while all members answer,
/// so only a server that has been removed can have an outdated definition.
pub(crate) fn is_own_user(config: &Config, name: &[u8]) -> bool {
    let mut users = configured(config).map(|(user, _)| user).peekable();
    if users.peek().is_none() { name == DEFAULT_USER } else { users.any(|user| user == name) }
}

/// The credentials with which this server's proxy may send DEPLOYMENT LOGIN.
pub(crate) fn proxy_credentials(config: &Config) -> Option<Credentials> {
    config.witness_link_options().credentials.into_iter().find(|Credentials { user, password }| {
        let user =
            config.admission.acl.authenticate(user.as_deref().unwrap_or(DEFAULT_USER), password);
        user.is_some_and(|user| may_send(user, "deployment login 0"))
    })
}

fn may_send(user: &User, request: &str) -> bool {
    let args: Vec<&[u8]> = request.split(' ').map(str::as_bytes).collect();
    let spec = command::lookup(args[0])
        .map(|spec| args.get(1).and_then(|word| command::lookup_sub(spec, word)).unwrap_or(spec));
    spec.is_some_and(|spec| user.check(spec, &args, Databases { selected: 0, count: 1 }).is_ok())
}

/// A bit for each of the [`REQUESTS`] that a login may send, and one for importing slots.
fn permissions(acl: &Acl, login: &Login) -> u32 {
    let Some(user) = acl.authenticate_by_hash(&login.user, &login.password_hash) else { return 0 };
    let may_import = may_send(user, "cluster syncslots 0") && user.may_write_any_key();
    let allowed = REQUESTS.iter().map(|request| may_send(user, request)).chain([may_import]);
    allowed.fold(0, |bits, is_allowed| bits << 1 | u32::from(is_allowed))
}

/// The login of one server that loses a permission which it needs.
fn locked_out<'l>(
    logins: &'l [Login],
    before: &Acl,
    after: &Acl,
    needed: u32,
) -> Option<&'l Login> {
    let (last, configured) = logins.split_last()?;
    let lost = |login: &Login| permissions(before, login) & !permissions(after, login) & needed;
    let covered = configured.iter().fold(0, |bits, login| bits | permissions(after, login));
    let is_last_needed = lost(last) & !covered != 0;
    configured.iter().find(|login| lost(login) != 0).or(is_last_needed.then_some(last))
}

/// Checks that the servers can still reach each other after a change. `revoked` names the users
/// that lose a password or a permission.
///
/// # Errors
/// The reason for refusing it.
pub(super) fn check(
    before: &Config,
    after: &Config,
    revoked: &[&[u8]],
    quorum: &Quorum<'_>,
) -> Result<(), String> {
    let (old, new) = (&before.admission, &after.admission);
    // The last two bits are those of slot migration.
    let needed = if before.cluster.enabled { !0 } else { !0b11 };
    for member in quorum.members() {
        let name = member.address.as_ref().map_or(member.node.clone(), ToString::to_string);
        for (logins, when) in
            [(&member.shared.logins, "now"), (&member.shared.saved_logins, "after a restart")]
        {
            if let Some(login) = locked_out(logins, &old.acl, &new.acl, needed) {
                let user = deployment::escape(&login.user);
                return Err(format!(
                    "{name} authenticates as '{user}' {when}, and would be locked out. To \
                     change that user's password, first add the new one with ACL SETUSER, and set \
                     it as masterauth on every server, in its file too. The user also has to \
                     keep the permissions that the servers need"
                ));
            }
        }
        let is_remote = member.address.as_ref().is_some_and(|address| {
            !address.host().parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback())
        });
        if is_remote && new.is_local_only() && !old.is_local_only() {
            return Err(format!(
                "protected mode would lock out {name}, because the default user has no password"
            ));
        }
    }
    let least = CONNECTIONS_PER_MEMBER * quorum.members().count();
    if new.max_clients < old.max_clients && (new.max_clients as usize) < least {
        return Err(format!("the servers need a maxclients of at least {least} for each other"));
    }
    let is_used = |name: &[u8]| {
        quorum.members().any(|member| match &member.shared.logins[..] {
            [only] => only.user == name,
            [configured @ .., _] => configured.iter().any(|login| login.user == name),
            [] => false,
        })
    };
    match revoked.iter().find(|name| is_used(name)).filter(|_| quorum.has_silent_member()) {
        Some(name) => Err(format!(
            "the servers authenticate as '{}', and one that does not answer might be locked out. \
             Wait until all servers are running. If you have removed a server from \
             deployment-peers, stop it, and wait for up to repl-timeout",
            deployment::escape(name)
        )),
        None => Ok(()),
    }
}
