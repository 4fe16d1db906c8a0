//! `holdfast lossless trust`: sends DEPLOYMENT SETTINGS TRUST with the code in the server's file.

use crate::lossless::error::{Error, Result};
use client::Connection;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, io, thread};
use wire::proxied::{TRUST_NEEDS_CODE, USERS_VERIFIED, is_trust_file_name};

/// How long the server may take to write the file.
const TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(100);

/// The server's reply.
enum Answer {
    /// It now accepts its users without a majority.
    Trusts,
    /// It reaches a majority.
    Verified,
    /// It needs the code in this file.
    NeedsCode(String),
}

/// Makes the server accept the users that it has. Returns false if it has verified them anyway.
pub(crate) fn trust(connection: &mut Connection) -> Result<bool> {
    let deadline = Instant::now() + TIMEOUT;
    let mut code = None;
    loop {
        let path = match send(connection, code.as_deref())? {
            Answer::Trusts => return Ok(true),
            Answer::Verified => return Ok(false),
            Answer::NeedsCode(path) => path,
        };
        if Instant::now() >= deadline {
            let problem = if code.is_some() { "has another code" } else { "does not exist" };
            return Err(Error::Refused(format!(
                "{} needs the code in its file {path}. On this host, that file {problem}. Run this \
                 command on the server's host or in its container. If you already do, the server \
                 may be unable to write the file: check its log and its disk.",
                connection.endpoint()
            )));
        }
        thread::sleep(PAUSE);
        code = read_code(&path)?;
    }
}

/// The last line of the file, if that exists.
fn read_code(path: &str) -> Result<Option<String>> {
    match fs::read_to_string(path) {
        Ok(text) => Ok(text.lines().next_back().map(String::from)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::Refused(format!(
            "Cannot read {path}: {}. Run this command as root, or as the server's user.",
            client::reason(&error)
        ))),
    }
}

fn send(connection: &mut Connection, code: Option<&str>) -> Result<Answer> {
    let words = Vec::from_iter(["DEPLOYMENT", "SETTINGS", "TRUST"].into_iter().chain(code));
    match connection.query_text(&words) {
        Ok(reply) if reply == "OK" => Ok(Answer::Trusts),
        Ok(reply) if reply == USERS_VERIFIED => Ok(Answer::Verified),
        Ok(reply) => Err(Error::Refused(format!("The server's reply is unexpected: {reply}"))),
        Err(error) => requested_file(&error.cause())
            .map(|path| Answer::NeedsCode(path.into()))
            .ok_or_else(|| Error::Refused(error.to_string())),
    }
}

/// The path in such an error. The name is checked so that a server cannot ask for any other file.
fn requested_file(error: &str) -> Option<&str> {
    let path = error.strip_prefix(TRUST_NEEDS_CODE)?;
    is_trust_file_name(Path::new(path).file_name()?.to_str()?).then_some(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_trust_file_is_read() {
        for (path, is_read) in [
            ("/my data/trust-6379.code", true),
            ("/etc/holdfast/server.conf", false),
            ("/data/trust-6379.code/../dump.rdb", false),
        ] {
            let error = format!("{TRUST_NEEDS_CODE}{path}");
            assert_eq!(requested_file(&error), is_read.then_some(path));
        }
    }
}
