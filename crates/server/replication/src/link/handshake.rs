//! The requests of a replica's handshake.

use super::{LinkOptions, PendingReply};
use crate::replication_id::ReplicationId;
use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;
use connector::Credentials;
use machine::{ConnId, Level, Out};
use wire::request::encode;

/// Prefix of the capability that reports the replica's replication ID and offset before PSYNC.
const OFFSET_CAPA_PREFIX: &str = "at:";

/// Parses the capability in which a Holdfast replica reports its replication ID and offset.
pub(crate) fn parse_offset_capa(word: &[u8]) -> Option<(ReplicationId, u64)> {
    let (id, position) = word.strip_prefix(OFFSET_CAPA_PREFIX.as_bytes())?.split_at_checked(40)?;
    let position = wire::number::parse_u64(position.strip_prefix(b":")?)?;
    Some((ReplicationId::parse(id)?, position))
}

/// Sends AUTH and REPLCONF. Returns the replies to expect.
pub(super) fn send_handshake(
    conn: ConnId,
    options: &LinkOptions,
    at: Option<(ReplicationId, u64)>,
    out: &mut Out,
) -> Vec<PendingReply> {
    let (mut request, mut awaited) = (Vec::new(), Vec::new());
    if let Some(password) = &options.password {
        let credentials = Credentials { user: options.user.clone(), password: password.clone() };
        credentials.encode(&mut request);
        awaited.push(PendingReply::Auth);
    }
    if let Some(id) = &options.primary_id {
        encode(&["REPLCONF", "primary-id", id], &mut request);
        awaited.push(PendingReply::PrimaryId);
    }
    if let Some(id) = &options.group {
        encode(&["REPLCONF", "group", id], &mut request);
        awaited.push(PendingReply::Group);
    }
    encode(&["REPLCONF", "listening-port", &options.port.to_string()], &mut request);
    awaited.push(PendingReply::Replconf);
    if let Some(ip) = &options.announce_ip {
        encode(&["REPLCONF", "ip-address", ip], &mut request);
        awaited.push(PendingReply::Replconf);
    }
    // In a request of its own: a server closes the connection of an unauthenticated client that
    // sends more than ten words, and the replica would never read NOAUTH.
    if let Some(claim) = options.claim {
        encode(&["REPLCONF", "capa", &claim.encode()], &mut request);
        awaited.push(PendingReply::Replconf);
    }
    if let Some(copy) = options.copy {
        encode(&["REPLCONF", "copy", &copy.to_string()], &mut request);
        awaited.push(PendingReply::Copy);
    }
    // Servers ignore capabilities that they do not know.
    let mut words = Vec::from(["REPLCONF", "capa", "eof", "capa", "psync2", "capa", "holdfast"]);
    let offset_capa = at.map(|(id, position)| format!("{OFFSET_CAPA_PREFIX}{id}:{position}"));
    words.extend(offset_capa.iter().flat_map(|offset_capa| ["capa", offset_capa.as_str()]));
    words.extend(options.recovering.then_some(["capa", "returned"]).into_iter().flatten());
    encode(&words, &mut request);
    awaited.push(PendingReply::Replconf);
    // Redis replies with an error, which does not end the handshake.
    encode(&["REPLCONF", "version", wire::VALKEY_VERSION], &mut request);
    awaited.push(PendingReply::Version);
    out.queue(conn, &request);
    awaited
}

pub(super) fn send_psync(
    conn: ConnId,
    at: Option<(ReplicationId, u64)>,
    failover: bool,
    out: &mut Out,
) {
    let mut request = Vec::new();
    match at {
        Some((id, position)) => {
            // PSYNC takes the 1-based number of the next byte.
            let next = (position + 1).to_string();
            out.log(
                Level::Notice,
                format_args!("Trying a partial resynchronization (request {id}:{next})."),
            );
            let words = ["PSYNC", id.as_str(), &next, "FAILOVER"];
            encode(&words[..if failover { 4 } else { 3 }], &mut request);
        }
        None => {
            out.log(
                Level::Notice,
                format_args!("Partial resynchronization not possible (no cached master)"),
            );
            encode(&["PSYNC", "?", "-1"], &mut request);
        }
    }
    out.queue(conn, &request);
}
