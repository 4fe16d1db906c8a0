//! Redacts user names and passwords in MONITOR and SLOWLOG.

use wire::command::CommandId;

/// Directives whose values are hidden.
const SECRET: [&str; 9] = [
    "lossless-witness-password",
    "lossless-witness-user",
    "masterauth",
    "masteruser",
    "primaryauth",
    "primaryuser",
    "requirepass",
    "tls-client-key-file-pass",
    "tls-key-file-pass",
];

/// The arguments as MONITOR and SLOWLOG show them.
pub(crate) fn redacted_args<'a>(
    id: CommandId,
    args: &'a [&'a [u8]],
) -> impl Iterator<Item = &'a [u8]> {
    args.iter().enumerate().map(
        move |(index, arg)| {
            if is_secret(id, index, args) { b"(redacted)" } else { *arg }
        },
    )
}

fn is_secret(id: CommandId, index: usize, args: &[&[u8]]) -> bool {
    let follows_auth =
        |back: usize| index >= 2 + back && args[index - back].eq_ignore_ascii_case(b"auth");
    match id {
        CommandId::Auth => index > 0,
        CommandId::DeploymentMerge | CommandId::DeploymentReport => index > 1,
        CommandId::AclSetuser | CommandId::AclGetuser | CommandId::AclDeluser => index > 1,
        CommandId::Hello => follows_auth(1) || follows_auth(2),
        CommandId::Migrate => crate::migrate::is_secret(index, args),
        CommandId::ConfigSet if index >= 3 && index % 2 == 1 => {
            SECRET.iter().any(|name| args[index - 1].eq_ignore_ascii_case(name.as_bytes()))
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_hidden() {
        let hidden = |id, line: &str| -> String {
            let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            let shown =
                redacted_args(id, &args).map(|arg| String::from_utf8_lossy(arg).into_owned());
            shown.collect::<Vec<_>>().join(" ").replace("(redacted)", "*")
        };
        assert_eq!(hidden(CommandId::Auth, "auth a b"), "auth * *");
        let hello = hidden(CommandId::Hello, "hello 3 AUTH a b SETNAME c");
        assert_eq!(hello, "hello 3 AUTH * * SETNAME c");
        assert_eq!(
            hidden(CommandId::Migrate, "migrate h 1 k 0 5 AUTH a"),
            "migrate h 1 k 0 5 AUTH *"
        );
        let config = hidden(CommandId::ConfigSet, "config set port 1 RequirePass a masterauth b");
        assert_eq!(config, "config set port 1 RequirePass * masterauth *");
        assert_eq!(
            hidden(CommandId::ConfigSet, "config set requirepass"),
            "config set requirepass"
        );
        assert_eq!(hidden(CommandId::Get, "get auth"), "get auth");
    }
}
