//! Parses listen and server addresses, from the right as nutcracker does.

use super::error::quoted;
use super::{PoolAddress, Server};
use connector::Target;

/// A Unix socket path must be shorter than this many bytes.
const PATH_END: usize = 108;

/// On this port a server's default name is just its host, for libmemcached compatibility.
const PLAIN_PORT: u16 = 11211;

/// Parses `hostname:port`, or a socket path with optional permissions.
pub(super) fn listen(text: &str) -> Result<(PoolAddress, Option<u32>), String> {
    if !text.starts_with('/') {
        let form = "has an invalid \"hostname:port\" format string";
        let (host, port) = text.rsplit_once(':').ok_or_else(|| error_text(form, text))?;
        return Ok((PoolAddress::Tcp(target((host, port), text)?), None));
    }
    let Some((path, mode)) = text.rsplit_once(' ') else { return Ok((unix(text)?, None)) };
    let digits = u32::from_str_radix(mode, 8).ok().filter(|mode| *mode <= 0o777);
    let what = "has an invalid file permission in \"socket_path permission\" format string";
    let mode = digits.ok_or_else(|| error_text(what, text))?;
    Ok((unix(path)?, Some(mode).filter(|mode| *mode > 0)))
}

/// Parses `hostname:port:weight` or `path:weight`, with an optional name.
pub(super) fn server(text: &str) -> Result<Server, String> {
    let form = "has an invalid \"hostname:port:weight [name]\" or \"/path/unix_socket:weight \
                [name]\" format string";
    let (ends, name) = match text.rsplit_once(' ') {
        Some((ends, name)) => (ends, Some(name)),
        None => (text, None),
    };
    let (address, weight) = ends.rsplit_once(':').ok_or_else(|| error_text(form, text))?;
    let (place, own_name) = if address.starts_with('/') {
        if address.contains(':') {
            return Err(error_text("has a colon in a socket's path", text));
        }
        // The colon is part of the name where no port follows it.
        (unix(address)?, &ends[..=address.len()])
    } else {
        let (host, port) = address.rsplit_once(':').ok_or_else(|| error_text(form, text))?;
        let target = target((host, port), text)?;
        let is_plain = target.port == PLAIN_PORT;
        (PoolAddress::Tcp(target), if is_plain { host } else { address })
    };
    let weight = match number(weight) {
        None => Err(error_text("has an invalid weight", text)),
        Some(0) => Err(error_text("has a zero weight", text)),
        Some(weight) => Ok(weight),
    }?;
    Ok(Server { name: String::from(name.unwrap_or(own_name)), endpoint: place, weight })
}

/// Parses a comma-separated list of `hostname:port`.
pub(super) fn nodes(text: &str) -> Result<Vec<Target>, String> {
    let form = "has an invalid \"hostname:port[,hostname:port]\" format string";
    let node = |node: &str| {
        target(node.trim().rsplit_once(':').ok_or_else(|| error_text(form, text))?, text)
    };
    text.split(',').map(node).collect()
}

/// Parses a digits-only number up to nutcracker's maximum, `i32::MAX`.
pub(super) fn number(text: &str) -> Option<u32> {
    let is_plain = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|number| is_plain && *number <= i32::MAX as u32)
}

fn target((host, port): (&str, &str), text: &str) -> Result<Target, String> {
    let port = number(port).and_then(|port| u16::try_from(port).ok()).filter(|port| *port > 0);
    let port = port.ok_or_else(|| error_text("has an invalid port", text))?;
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    let host = match bare {
        "" => return Err(error_text("has no host in front of the port, such as 127.0.0.1", text)),
        // `*` does not mean all addresses; 0.0.0.0 does.
        "*" => "localhost",
        host => host,
    };
    Ok(Target { host: String::from(host), port })
}

fn unix(path: &str) -> Result<PoolAddress, String> {
    if path.len() >= PATH_END {
        return Err(error_text("has a path that is too long for a socket", path));
    }
    Ok(PoolAddress::Unix(String::from(path)))
}

fn error_text(what: &str, text: &str) -> String {
    format!("{what}: {}", quoted(text))
}
