//! Reading replies: error codes, redirections, text and fields.

use crate::Address;
use std::io::{self, Write};
use wire::value::Value;

/// An error reply, without the leading `-`.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct ErrorReply(String);

/// The errors that tools react to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Code {
    /// Another node owns the slot.
    Moved,
    /// The slot is being migrated, and the key is not on this node.
    Ask,
    /// Only some of the keys have been migrated.
    TryAgain,
    /// The cluster, or the slot, is not served.
    ClusterDown,
    /// The server is loading its data.
    Loading,
    /// The server is a read-only replica.
    ReadOnly,
    /// The target key of RESTORE or MIGRATE exists.
    BusyKey,
    /// The connection has not authenticated.
    NoAuth,
    /// The user or password is wrong.
    WrongPass,
    /// The user may not run the command.
    NoPerm,
    /// AUTH was sent to a server that has no password.
    NoPasswordSet,
    /// The server does not have the command.
    UnknownCommand,
    /// The command does not have the subcommand.
    UnknownSubcommand,
    /// The server is not in cluster mode.
    ClusterDisabled,
    /// The node does not know the given node ID.
    UnknownNode,
    /// The slot has no owner to be removed.
    SlotUnassigned,
    /// The key does not exist.
    NoSuchKey,
    /// The server has no configuration file to rewrite.
    NoConfigFile,
    /// A witness of lossless mode has rejected the server's credentials.
    WitnessAuth,
    /// An address cannot be a witness of lossless mode.
    InvalidWitness,
    /// The server is a Holdfast proxy, which does not forward the command.
    NotThroughProxy,
    /// Any other.
    Other,
}

/// Errors that have a code of their own.
const CODES: [(&str, Code); 10] = [
    ("MOVED", Code::Moved),
    ("ASK", Code::Ask),
    ("TRYAGAIN", Code::TryAgain),
    ("CLUSTERDOWN", Code::ClusterDown),
    ("LOADING", Code::Loading),
    ("READONLY", Code::ReadOnly),
    ("BUSYKEY", Code::BusyKey),
    ("NOAUTH", Code::NoAuth),
    ("WRONGPASS", Code::WrongPass),
    ("NOPERM", Code::NoPerm),
];

/// Errors that only their text identifies. Released servers send these texts: Redis all but the
/// last two, which are Holdfast's.
const TEXTS: [(&str, Code); 14] = [
    ("unknown command", Code::UnknownCommand),
    ("unknown subcommand", Code::UnknownSubcommand),
    ("invalid password", Code::WrongPass),
    ("without any password configured", Code::NoPasswordSet),
    ("but no password is set", Code::NoPasswordSet),
    ("cluster support disabled", Code::ClusterDisabled),
    ("Unknown node", Code::UnknownNode),
    ("already unassigned", Code::SlotUnassigned),
    ("no such key", Code::NoSuchKey),
    ("running without a config file", Code::NoConfigFile),
    ("set lossless-witness-password", Code::WitnessAuth),
    ("are the same witness", Code::InvalidWitness),
    ("that supports lossless mode", Code::InvalidWitness),
    ("not possible through a proxy", Code::NotThroughProxy),
];

/// Where a cluster sends a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Redirect {
    /// The slot of the request's keys.
    pub slot: u16,
    /// The node.
    pub to: Address,
    /// ASK: only this request goes there, after ASKING.
    pub asking: bool,
}

impl ErrorReply {
    /// Wraps the bytes of [`Value::Error`].
    pub fn new(bytes: &[u8]) -> Self {
        ErrorReply(String::from_utf8_lossy(bytes).into_owned())
    }

    /// The error that a reply is, if it is one.
    pub fn of(value: &Value) -> Option<Self> {
        let Value::Error(bytes) = value else { return None };
        Some(ErrorReply::new(bytes))
    }

    /// Its code. Where MIGRATE reports an error of its target, the code of that error.
    pub fn code(&self) -> Code {
        let text = self.0.trim_start_matches("ERR Target instance replied with error: ");
        let (word, rest) = text.split_once(' ').unwrap_or((text, ""));
        let known = match word {
            "ERR" => TEXTS.iter().find(|(part, _)| rest.contains(part)),
            _ => CODES.iter().find(|(code, _)| *code == word),
        };
        known.map_or(Code::Other, |(_, code)| *code)
    }

    /// The redirection, if it is MOVED or ASK. An empty host means the host that sent it: `from`.
    pub fn redirect(&self, from: &str) -> Option<Redirect> {
        let mut words = self.0.split(' ');
        let code = words.next().filter(|word| ["MOVED", "ASK"].contains(word))?;
        let slot = words.next()?.parse().ok()?;
        let (host, port) = words.next()?.rsplit_once(':')?;
        let to = (if host.is_empty() { from } else { host }.to_string(), port.parse().ok()?);
        Some(Redirect { slot, to, asking: code == "ASK" })
    }
}

/// A string or an integer as text.
pub fn text(value: &Value) -> Option<String> {
    match value {
        Value::Simple(bytes) | Value::Bulk(bytes) | Value::Verbatim { text: bytes, .. } => {
            Some(String::from_utf8_lossy(bytes).into_owned())
        }
        Value::Integer(n) => Some(n.to_string()),
        _ => None,
    }
}

/// A field of an array of names and values, such as the reply to SENTINEL MASTER or CONFIG GET.
pub fn field(fields: &Value, name: &str) -> Option<String> {
    let Value::Array(words) = fields else { return None };
    let pair =
        words.as_chunks::<2>().0.iter().find(|pair| pair[0].as_bytes() == Some(name.as_bytes()))?;
    text(&pair[1])
}

/// A field of INFO or CLUSTER INFO.
pub fn info_field<'i>(info: &'i str, name: &str) -> Option<&'i str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}

/// Writes a reply as `redis-cli --raw` does, with `between` between the elements of an array.
pub fn write_raw(value: &Value, between: &[u8], out: &mut dyn Write) -> io::Result<()> {
    match value {
        Value::Null => Ok(()),
        Value::Simple(bytes)
        | Value::Bulk(bytes)
        | Value::BigNumber(bytes)
        | Value::Double(bytes)
        | Value::Verbatim { text: bytes, .. } => out.write_all(bytes),
        Value::Error(bytes) => out.write_all(bytes).and_then(|()| out.write_all(b"\n")),
        Value::Integer(n) => write!(out, "{n}"),
        Value::Boolean(on) => write!(out, "({on})"),
        Value::Array(items) | Value::Set(items) | Value::Push(items) => {
            for (at, item) in items.iter().enumerate() {
                if at > 0 {
                    out.write_all(between)?;
                }
                write_raw(item, between, out)?;
            }
            Ok(())
        }
        Value::Map(pairs) => {
            for (at, (key, value)) in pairs.iter().enumerate() {
                if at > 0 {
                    out.write_all(between)?;
                }
                write_raw(key, between, out)?;
                out.write_all(b" ")?;
                write_raw(value, between, out)?;
            }
            Ok(())
        }
        Value::Attributed { value, .. } => write_raw(value, between, out),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_have_codes() {
        for (text, code) in [
            ("NOAUTH Authentication required.", Code::NoAuth),
            ("ERR invalid password", Code::WrongPass),
            ("ERR Client sent AUTH, but no password is set", Code::NoPasswordSet),
            ("ERR Target instance replied with error: BUSYKEY Target key name", Code::BusyKey),
            (
                "ERR unknown command 'x', with args beginning with: 'no such key'",
                Code::UnknownCommand,
            ),
            ("WRONGTYPE no such key", Code::Other),
            ("ERR BUSYKEY", Code::Other),
            ("ASKED", Code::Other),
        ] {
            assert_eq!(ErrorReply::new(text.as_bytes()).code(), code, "{text}");
        }
    }

    #[test]
    fn redirections_are_parsed() {
        let read = |text: &str| ErrorReply::new(text.as_bytes()).redirect("h");
        let to = |host: &str, asking| Some(Redirect { slot: 7, to: (host.into(), 1), asking });
        assert_eq!(read("MOVED 7 a:1"), to("a", false));
        assert_eq!(read("ASK 7 :1"), to("h", true));
        for other in ["ERR x", "MOVED", "ASK 7 a", "CLUSTERDOWN x"] {
            assert_eq!(read(other), None, "{other}");
        }
    }
}
