//! The addresses of servers and witnesses.

use connector::Target;
use std::fmt;

/// The longest host name, in bytes.
const MAX_HOST_LEN: usize = 255;

/// A host and port. The host has only characters that are safe in records and in INFO.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Address {
    host: String,
    port: u16,
}

impl Address {
    /// Returns `None` for port 0, or if `host` is neither a host name nor an IP address.
    pub fn new(host: &str, port: u16) -> Option<Self> {
        let host = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:%".contains(&byte);
        let is_valid = (1..=MAX_HOST_LEN).contains(&host.len()) && host.bytes().all(is_allowed);
        (is_valid && port != 0).then(|| Address { host: host.into(), port })
    }

    /// Parses `host:port` or `[host]:port`.
    pub fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        Address::new(host, port.parse().ok()?)
    }

    /// The host name or IP address.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// The port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The same address, for connecting.
    pub fn target(&self) -> Target {
        Target { host: self.host.clone(), port: self.port }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// Parses the value of `lossless-witnesses`, which may be empty.
///
/// # Errors
/// The cause, for the user.
pub fn parse_witnesses(text: &str) -> Result<Vec<Address>, String> {
    let mut witnesses = Vec::new();
    for word in text.split_whitespace().take(6) {
        let invalid = || format!("'{}' is not HOST:PORT", word.escape_default());
        let address = Address::parse(word).ok_or_else(invalid)?;
        if witnesses.contains(&address) {
            return Err(format!("{address} is listed twice"));
        }
        witnesses.push(address);
    }
    match witnesses.len() {
        0 | 3 | 5 => Ok(witnesses),
        _ => Err("three or five witnesses are required".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn witness_lists_are_validated() {
        let list = parse_witnesses(" a:1\t[::1]:2  10.0.0.1:26379 ").unwrap();
        let texts: Vec<String> = list.iter().map(Address::to_string).collect();
        assert_eq!(texts, ["a:1", "[::1]:2", "10.0.0.1:26379"]);
        for (text, why) in [
            ("a:1 b:1", "three or five witnesses are required"),
            ("a:1 b:1 c:1 d:1 e:1 f:1 g:1", "three or five witnesses are required"),
            ("a:1 b:1 a:1", "a:1 is listed twice"),
            ("a:1,b:1,c:1", "'a:1,b:1,c:1' is not HOST:PORT"),
            ("a b c", "'a' is not HOST:PORT"),
            ("a:0 b:1 c:1", "'a:0' is not HOST:PORT"),
        ] {
            assert_eq!(parse_witnesses(text), Err(why.into()));
        }
    }
}
