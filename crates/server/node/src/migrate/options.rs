//! Parses the arguments of MIGRATE.

use connector::{Credentials, Target};
use machine::Span;
use store::rdb::Vendor;
use wire::number;

/// The timeout in milliseconds if the command's is not positive.
const DEFAULT_TIMEOUT_MS: i64 = 1000;

/// The options of a MIGRATE command.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct MigrateOptions {
    pub(super) to: Target,
    /// The destination database. Only the target validates it.
    pub(super) db: i64,
    /// The longest time without progress.
    pub(super) timeout: Span,
    pub(super) copy: bool,
    pub(super) replace: bool,
    /// The credentials from AUTH or AUTH2.
    pub(super) credentials: Option<Credentials>,
    /// `rdb-format`.
    pub(crate) vendor: Vendor,
    /// `tls-cluster`.
    pub(crate) tls: bool,
}

impl MigrateOptions {
    /// Parses a MIGRATE request into its options and keys.
    pub(crate) fn read(args: &[&[u8]]) -> Result<(Self, Vec<Vec<u8>>), &'static str> {
        let (mut copy, mut replace, mut credentials) = (false, false, None);
        let mut keys = vec![args[3].to_vec()];
        let mut rest = args[6..].iter();
        while let Some(word) = rest.next() {
            match word.to_ascii_lowercase().as_slice() {
                b"copy" => copy = true,
                b"replace" => replace = true,
                b"auth" => {
                    let password = rest.next().ok_or(SYNTAX)?;
                    credentials = Some(Credentials { user: None, password: password.to_vec() });
                }
                b"auth2" => {
                    let (Some(user), Some(password)) = (rest.next(), rest.next()) else {
                        return Err(SYNTAX);
                    };
                    let (user, password) = (Some(user.to_vec()), password.to_vec());
                    credentials = Some(Credentials { user, password });
                }
                b"keys" if !args[3].is_empty() => {
                    return Err(
                        "ERR When using MIGRATE KEYS option, the key argument must be set \
                                to the empty string",
                    );
                }
                b"keys" => {
                    keys = rest.by_ref().map(|key| key.to_vec()).collect();
                }
                _ => return Err(SYNTAX),
            }
        }
        let timeout = number::parse_i64(args[5]).ok_or(NOT_INTEGER)?;
        let db = number::parse_i64(args[4]).ok_or(NOT_INTEGER)?;
        let timeout = if timeout <= 0 { DEFAULT_TIMEOUT_MS } else { timeout };
        // Clamp to the range of the clock.
        let timeout = Span::millis((timeout as u64).min(u64::MAX / 4_000_000));
        let host = String::from_utf8_lossy(args[1]).into_owned();
        let to = Target { host, port: port(args[2]) };
        Ok((
            MigrateOptions {
                to,
                db,
                timeout,
                copy,
                replace,
                credentials,
                vendor: Vendor::default(),
                tls: false,
            },
            keys,
        ))
    }
}

const SYNTAX: &str = "ERR syntax error";
const NOT_INTEGER: &str = "ERR value is not an integer or out of range";

/// Parses the leading digits as a port. An invalid port becomes 0, to which connecting fails.
fn port(word: &[u8]) -> u16 {
    let digits = word.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let number = number::parse_u64(&word[..digits]).and_then(|port| u16::try_from(port).ok());
    number.unwrap_or(0)
}

/// Whether the argument at `index` is a user name or password.
pub(crate) fn is_secret(index: usize, args: &[&[u8]]) -> bool {
    let mut at = 6;
    while at < args.len() {
        let secrets = match args[at].to_ascii_lowercase().as_slice() {
            b"keys" => return false,
            b"auth" => 1,
            b"auth2" => 2,
            _ => 0,
        };
        if (at + 1..=at + secrets).contains(&index) {
            return true;
        }
        at += 1 + secrets;
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<(MigrateOptions, Vec<Vec<u8>>), &'static str> {
        // A dash stands for the empty word.
        let args: Vec<&[u8]> =
            line.split(' ').map(|word| if word == "-" { b"" } else { word.as_bytes() }).collect();
        MigrateOptions::read(&args)
    }

    #[test]
    fn options_come_in_any_order_and_keys_last() {
        let line = "migrate h 7000x - 3 -5 replace auth2 u p COPY keys a auth b";
        let (words, keys) = read(line).expect("it is right");
        assert_eq!((words.to.port, words.db, words.timeout), (7000, 3, Span::millis(1000)));
        assert!(words.copy && words.replace);
        let credentials = Credentials { user: Some(b"u".to_vec()), password: b"p".to_vec() };
        assert_eq!(words.credentials, Some(credentials));
        assert_eq!(keys, [b"a".to_vec(), b"auth".to_vec(), b"b".to_vec()]);
        assert_eq!(read("migrate h 70000 k 0 7").map(|(w, k)| (w.to.port, k.len())), Ok((0, 1)));
    }

    #[test]
    fn errors_come_in_order() {
        let error = |line| read(line).expect_err("it is wrong");
        assert_eq!(error("migrate h 1 k x y keys a"), error("migrate h 1 k 0 0 KEYS"));
        assert_eq!(error("migrate h 1 k x y auth"), SYNTAX);
        assert_eq!(error("migrate h 1 k x y auth2 a"), SYNTAX);
        assert_eq!(error("migrate h 1 k 0 y"), NOT_INTEGER);
        assert_eq!(error("migrate h 1 k y 0"), NOT_INTEGER);
    }

    #[test]
    fn passwords_are_hidden() {
        let args: Vec<&[u8]> = "migrate h 1 - 0 0 auth2 u p copy auth q keys auth k"
            .split(' ')
            .map(str::as_bytes)
            .collect();
        let hidden: Vec<usize> = (0..args.len()).filter(|at| is_secret(*at, &args)).collect();
        assert_eq!(hidden, [7, 8, 11]);
    }
}
