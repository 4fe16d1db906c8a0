//! `holdfast lossless trust`: sends DEPLOYMENT SETTINGS TRUST with the code in the server's file.

use crate::lossless::error::{Error, Result};
use client::{Connection, wait_until};
use std::path::Path;
use std::time::Duration;
use std::{fs, io};
use wire::proxied::{TRUST_NEEDS_CODE, is_trust_file_name};

/// How long the server may take to write the file.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Makes the server accept the users that it has.
pub(crate) fn trust(connection: &mut Connection) -> Result<()> {
    let Some(path) = send(connection, None)? else { return Ok(()) };
    let mut attempt = || match fs::read_to_string(&path) {
        Ok(text) => Ok(send(connection, Some(text.lines().next_back().unwrap_or_default()))?
            .map(|_| "has another code".to_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Some("does not exist".into())),
        Err(error) => Err(Error::Refused(format!(
            "Cannot read {path}: {}. Run this command as root, or as the server's user.",
            client::reason(&error)
        ))),
    };
    let mut obstacle = Ok(None);
    wait_until(TIMEOUT, || {
        obstacle = attempt();
        !matches!(obstacle, Ok(Some(_)))
    });
    obstacle?.map_or(Ok(()), |obstacle| {
        Err(Error::Refused(format!(
            "{} needs the code in its file {path}, which {obstacle} here. Run this command on that \
             server's host, or in its container. If you have, check that the server can write the \
             file.",
            connection.endpoint()
        )))
    })
}

/// Sends the command. Returns the path of the file, if the server asks for its code.
fn send(connection: &mut Connection, code: Option<&str>) -> Result<Option<String>> {
    let words = Vec::from_iter(["DEPLOYMENT", "SETTINGS", "TRUST"].into_iter().chain(code));
    let Err(error) = connection.query(&words) else { return Ok(None) };
    match requested_file(&error.cause()) {
        Some(path) => Ok(Some(path.into())),
        None => Err(Error::Refused(error.to_string())),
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
