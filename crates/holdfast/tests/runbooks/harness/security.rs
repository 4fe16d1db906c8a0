//! How a deployment is secured: by a password, or by TLS and the documented minimal users.

use super::connection::PASSWORD;
use super::is_lossless;
use testkit::{Certificates, ServerOptions};

const ADMIN: (&str, &str) = ("admin", "~* &* +@all");

/// The users of a server, with their rules.
pub(crate) const SERVER_USERS: [(&str, &str); 4] = [
    ADMIN,
    ("app", "~written:* +@all -@dangerous"),
    ("replica", "+psync +replconf +ping"),
    (
        "sentinel",
        "&__sentinel__:hello +ping +info +subscribe +publish +multi +exec +slaveof \
         +config|rewrite +client|setname +client|kill +script|kill +function|kill +failover \
         +client|pause +client|unpause",
    ),
];

/// What the user for replication needs in addition in a deployment.
const DEPLOYMENT_RULES: &str = "+deployment +cluster|syncslots %W~*";

/// The users of a Sentinel, with their rules.
const SENTINEL_USERS: [(&str, &str); 3] = [
    ADMIN,
    ("app", "+sentinel|get-master-addr-by-name"),
    ("peer", "&__sentinel__:hello +ping +publish +client|setname +sentinel|is-master-down-by-addr"),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Security {
    /// Plaintext, and `requirepass`.
    Password,
    /// TLS on every link. `default` is disabled, and all other users start with [`PASSWORD`].
    TlsAndUsers,
}

impl Security {
    /// The one that `RUNBOOK_SECURITY` selects.
    pub(crate) fn selected() -> Self {
        match std::env::var("RUNBOOK_SECURITY").as_deref() {
            Err(_) | Ok("password") => Security::Password,
            Ok("tls") => Security::TlsAndUsers,
            Ok(other) => panic!("RUNBOOK_SECURITY is 'password' or 'tls', not '{other}'"),
        }
    }

    pub(super) fn server(self, options: ServerOptions, directives: &str) -> ServerOptions {
        let directives = format!("masterauth {PASSWORD}\n{directives}");
        match self {
            Security::Password => options.config(&format!("requirepass {PASSWORD}\n{directives}")),
            Security::TlsAndUsers => {
                let mut users = user_lines(&SERVER_USERS);
                if is_lossless() {
                    users = users.replace("+psync", &format!("{DEPLOYMENT_RULES} +psync"));
                }
                options.tls().config(&format!("{users}masteruser replica\n{directives}"))
            }
        }
    }

    /// The directives must monitor the primary `db`.
    pub(super) fn sentinel(self, options: ServerOptions, directives: &str) -> ServerOptions {
        let directives = format!("{directives}\nsentinel auth-pass db {PASSWORD}");
        match self {
            Security::Password => {
                options.sentinel(&format!("requirepass {PASSWORD}\n{directives}"))
            }
            Security::TlsAndUsers => options.tls().sentinel(&format!(
                "{}{directives}\nsentinel auth-user db sentinel\n\
                 sentinel sentinel-user peer\nsentinel sentinel-pass {PASSWORD}",
                user_lines(&SENTINEL_USERS)
            )),
        }
    }

    /// The command that authenticates as a user, or as `default` if there are no users.
    pub(crate) fn auth(self, user: &str, password: &str) -> String {
        match self {
            Security::Password => format!("AUTH {password}"),
            Security::TlsAndUsers => format!("AUTH {user} {password}"),
        }
    }

    /// The connection options of a tool. The certificates exist for as long as a node does.
    pub(super) fn tool_args(self) -> Vec<String> {
        let mut args = Vec::from(["-a", PASSWORD].map(String::from));
        if self == Security::TlsAndUsers {
            args.extend(["--user", ADMIN.0].map(String::from));
            args.extend(Certificates::shared().tool_args());
        }
        args
    }
}

fn user_lines(users: &[(&str, &str)]) -> String {
    let lines = users.iter().map(|(name, rules)| format!("user {name} on >{PASSWORD} {rules}\n"));
    lines.chain(["user default off\n".into()]).collect()
}
