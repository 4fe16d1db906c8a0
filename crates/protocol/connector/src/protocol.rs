//! Protocol helpers for outgoing connections: AUTH and reply lines.

use alloc::vec::Vec;
use wire::request::encode;

/// The user name and password for AUTH.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Credentials {
    /// `None`: the default user.
    pub user: Option<Vec<u8>>,
    /// Password.
    pub password: Vec<u8>,
}

impl Credentials {
    /// Appends the AUTH request. Its reply is one line.
    pub fn encode(&self, into: &mut Vec<u8>) {
        match &self.user {
            Some(user) => encode::<[u8]>(&[b"AUTH", user, &self.password], into),
            None => encode::<[u8]>(&[b"AUTH", &self.password], into),
        }
    }
}

/// A line exceeded the length limit, so the peer does not speak RESP.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LineTooLong;

/// Returns the first line without its terminator and the number of bytes consumed, or `None` if it
/// is incomplete. Fails after more than `longest` bytes without a terminator.
pub fn line(bytes: &[u8], longest: usize) -> Result<Option<(&[u8], usize)>, LineTooLong> {
    match bytes.iter().position(|byte| *byte == b'\n') {
        Some(end) => {
            let line = &bytes[..end];
            Ok(Some((line.strip_suffix(b"\r").unwrap_or(line), end + 1)))
        }
        None if bytes.len() > longest => Err(LineTooLong),
        None => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn auth_includes_the_user_name_if_there_is_one() {
        let mut said = Vec::new();
        let mut credentials = Credentials { user: None, password: b"secret".to_vec() };
        credentials.encode(&mut said);
        assert_eq!(said, b"*2\r\n$4\r\nAUTH\r\n$6\r\nsecret\r\n");
        said.clear();
        credentials.user = Some(b"joe".to_vec());
        credentials.encode(&mut said);
        assert_eq!(said, b"*3\r\n$4\r\nAUTH\r\n$3\r\njoe\r\n$6\r\nsecret\r\n");
    }

    #[test]
    fn lines_come_one_by_one() {
        let bytes = b"+OK\r\n\n-ERR no\n+O";
        assert_eq!(line(bytes, 4), Ok(Some((&b"+OK"[..], 5))));
        assert_eq!(line(&bytes[5..], 4), Ok(Some((&b""[..], 1))));
        assert_eq!(line(&bytes[6..], 4), Ok(Some((&b"-ERR no"[..], 8))));
        assert_eq!(line(&bytes[14..], 4), Ok(None));
    }

    #[test]
    fn a_line_that_does_not_end_is_refused() {
        assert_eq!(line(b"+123", 4), Ok(None));
        assert_eq!(line(b"+1234", 4), Err(LineTooLong));
    }
}
