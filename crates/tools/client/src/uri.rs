//! URIs: `redis://[user[:password]@]host[:port][/database]`. `rediss://` selects TLS, and
//! `valkey://` and `valkeys://` are synonyms.
//!
//! A single word before the `@` is the password, as for Redis's tools. A host may be an IPv6
//! address in brackets.

use crate::Address;
use wire::number::leading;
use wire::percent;

/// The parts that a URI has.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Uri {
    /// Whether the scheme selects TLS.
    pub tls: bool,
    /// Without brackets.
    pub host: Option<String>,
    /// Any number: each tool reports one that is out of range in its own words.
    pub port: Option<i64>,
    /// Percent-decoded.
    pub user: Option<Vec<u8>>,
    /// Percent-decoded.
    pub password: Option<Vec<u8>>,
    /// Any number.
    pub database: Option<i64>,
}

/// Why a URI is refused, in Redis's words where Redis has any.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum UriError {
    /// It does not begin with a known scheme.
    #[error("Invalid URI scheme")]
    Scheme,
    /// The user or password ends in `%`.
    #[error("Incomplete URI encoding")]
    IncompleteEscape,
    /// A `%` is not followed by two hexadecimal digits.
    #[error("Illegal character in URI encoding")]
    IllegalEscape,
    /// The port is out of range.
    #[error("-u: {0} is not a port")]
    Port(i64),
}

impl Uri {
    /// The host and port, by default 127.0.0.1 and 6379.
    pub fn address(&self) -> Result<Address, UriError> {
        let port = self.port.unwrap_or(6379);
        let host = self.host.clone().unwrap_or_else(|| String::from("127.0.0.1"));
        Ok((host, u16::try_from(port).map_err(|_| UriError::Port(port))?))
    }

    /// Parses a URI.
    pub fn parse(text: &[u8]) -> Result<Self, UriError> {
        let schemes =
            [("redis://", false), ("rediss://", true), ("valkey://", false), ("valkeys://", true)];
        let matches =
            |(scheme, tls): (&str, bool)| Some((strip_scheme(text, scheme.as_bytes())?, tls));
        let (rest, tls) = schemes.into_iter().find_map(matches).ok_or(UriError::Scheme)?;
        let mut uri = Uri { tls, ..Uri::default() };
        // A password may hold a slash, so the `@` is looked for in all of the rest.
        let place = match split_at_byte(rest, b'@') {
            None => rest,
            Some((credentials, place)) => {
                let password = match split_at_byte(credentials, b':') {
                    None => credentials,
                    Some((user, password)) => {
                        uri.user = Some(decode(user)?);
                        password
                    }
                };
                uri.password = Some(decode(password)?);
                place
            }
        };
        let (address, database) = split_at_byte(place, b'/').unwrap_or((place, b""));
        let (host, port) = split_address(address);
        uri.host = (!host.is_empty()).then(|| String::from_utf8_lossy(host).into_owned());
        uri.port = (!port.is_empty()).then(|| leading(port).value);
        uri.database = (!database.is_empty()).then(|| leading(database).value);
        Ok(uri)
    }
}

fn strip_scheme<'a>(text: &'a [u8], scheme: &[u8]) -> Option<&'a [u8]> {
    let (start, rest) = text.split_at_checked(scheme.len())?;
    start.eq_ignore_ascii_case(scheme).then_some(rest)
}

/// Splits at the first occurrence of `byte`.
fn split_at_byte(text: &[u8], byte: u8) -> Option<(&[u8], &[u8])> {
    let at = text.iter().position(|other| *other == byte)?;
    Some((&text[..at], &text[at + 1..]))
}

/// Host and port; the colons of an address in brackets are its own.
fn split_address(address: &[u8]) -> (&[u8], &[u8]) {
    if let Some((host, rest)) =
        address.strip_prefix(b"[").and_then(|rest| split_at_byte(rest, b']'))
    {
        return (host, rest.strip_prefix(b":").unwrap_or_default());
    }
    split_at_byte(address, b':').unwrap_or((address, b""))
}

/// Decodes percent escapes. The errors are those of redis-cli, which reports the first one.
fn decode(text: &[u8]) -> Result<Vec<u8>, UriError> {
    percent::decode(text).ok_or_else(|| match text.strip_suffix(b"%").and_then(percent::decode) {
        Some(_) => UriError::IncompleteEscape,
        None => UriError::IllegalEscape,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Host, port, user, password and database; `-` for what is not said.
    fn read(text: &[u8]) -> Result<String, String> {
        let uri = Uri::parse(text).map_err(|error| error.to_string())?;
        let bytes = |part: Option<Vec<u8>>| part.map(|part| part.escape_ascii().to_string());
        let number = |part: Option<i64>| part.map(|part| part.to_string());
        let parts = [
            uri.host,
            number(uri.port),
            bytes(uri.user),
            bytes(uri.password),
            number(uri.database),
        ];
        Ok(parts.map(|part| part.unwrap_or_else(|| String::from("-"))).join(" "))
    }

    #[test]
    fn uri_components_are_parsed() {
        for (text, parts) in [
            ("redis://", "- - - - -"),
            ("valkeys://h:1", "h 1 - - -"),
            ("REDIS://h", "h - - - -"),
            ("redis://h:7000/3", "h 7000 - - 3"),
            ("redis://h/", "h - - - -"),
            ("redis:///2", "- - - - 2"),
            ("redis://:7000", "- 7000 - - -"),
            ("redis://secret@h", "h - - secret -"),
            ("redis://secret@", "- - - secret -"),
            ("redis://:secret@h", "h -  secret -"),
            ("redis://ann:secret@h:1/0", "h 1 ann secret 0"),
            ("redis://ann:a/b:c@h/1", "h - ann a/b:c 1"),
            ("redis://a%6e%4E:%40%2f%ff@h%20", "h%20 - anN @/\\xff -"),
            ("redis://[::1]:7000/1", "::1 7000 - - 1"),
            ("redis://[::1]", "::1 - - - -"),
            ("redis://h:x/-1", "h 0 - - -1"),
        ] {
            assert_eq!(read(text.as_bytes()).as_deref(), Ok(parts), "{text}");
        }
        assert_eq!(read(b"redis://\xff:\xfe@h").as_deref(), Ok("h - \\xff \\xfe -"));
    }

    #[test]
    fn invalid_uris_are_rejected() {
        for (text, why) in [
            ("", "Invalid URI scheme"),
            ("h:7000", "Invalid URI scheme"),
            ("redis://a%@h", "Incomplete URI encoding"),
            ("redis://a%4@h", "Illegal character in URI encoding"),
            ("redis://%zz:b@h", "Illegal character in URI encoding"),
        ] {
            assert_eq!(read(text.as_bytes()), Err(String::from(why)), "{text}");
        }
    }
}
