//! What the proxy ports of a deployment and its servers say to each other, in addition to the
//! requests of clients. See docs/internals/proxy.md.

use crate::reply::Reply;
use crate::value::Value;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// Precedes a cursor of SCAN that visits the slots in order, whichever nodes have them.
pub const SLOT_CURSOR: &[u8] = b"slots:";

/// The fieldset of a HIMPORT SET whose values follow the names of their fields.
pub const INLINE_FIELDSET: &[u8] = b"holdfast:inline";

/// The option of DEPLOYMENT PROXIED that asks to make a new connection a tunnel.
pub const TUNNEL: &str = "TUNNEL";

/// The reply to that option after which the tunnel begins.
pub const TUNNEL_ACCEPTED: &[u8] = b":1\r\n";

/// The option of DEPLOYMENT REPORT and ROUTE with which a stopping server or standalone proxy asks
/// a primary to hold its blocking pops for a moment.
pub const HOLD_POPS: &str = "HOLD-POPS";

/// The error for that option of DEPLOYMENT ROUTE, if restricted users have reached their limit.
pub const TOO_MANY_POP_HOLDS: &str = "NOPERM Job workers may lose a job when this proxy stops, \
    because restricted users have held the blocking pops too often. Stop fewer proxies at a time, \
    or give their user the key pattern %W~*";

/// The error of a replica for a proxy's read, which the proxy then sends to the primary.
pub const NOT_IN_SYNC: &str = "MASTERDOWN This replica is not in sync with its primary";

/// The error of a server that may have missed a change of its users.
pub const UNVERIFIED_USERS: &str = "LOADING This server cannot verify that its users are current, \
    because it does not reach a majority of its deployment. If the majority is lost for good, \
    run 'holdfast lossless trust HOST:PORT' on this server's host";

/// The same error if the password of the servers' own user may have changed too.
pub const REJECTED_BY_PEERS: &str = "LOADING This server cannot verify that its users are current, \
    because a peer rejects its credentials. INFO deployment names that peer. Correct masterauth, \
    or stop this server if it has been removed from its deployment";

/// The reply to DEPLOYMENT SETTINGS TRUST of a server that reaches a majority. Nothing has changed.
pub const USERS_VERIFIED: &str = "VERIFIED";

/// The error of DEPLOYMENT SETTINGS TRUST without the right code. The path of a file follows.
pub const TRUST_NEEDS_CODE: &str = "ERR TRUST needs proof of access to this server's host. Run \
    'holdfast lossless trust HOST:PORT' there, or append the code in the last line of ";

/// The name of the file with that code.
pub fn trust_file_name(port: u16) -> String {
    format!("trust-{port}.code")
}

/// Whether a file has such a name.
pub fn is_trust_file_name(name: &str) -> bool {
    name.strip_prefix("trust-").and_then(|rest| rest.strip_suffix(".code")).is_some()
}

/// Ends a redirect or transient error with which a cluster node rejects a script, on a connection
/// that has a reply log. The same error without this suffix is the script's own.
pub const SCRIPT_NOT_RUN: &str = " (the script has not run)";

/// Part of the error for a CONFIG SET that a proxy port cannot apply to the whole deployment.
pub const LOCAL_DIRECTIVE: &str = "this directive applies to one server";

/// The reply to DEPLOYMENT ROUTE, from which a standalone proxy learns where to send its clients.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RouteReply {
    /// `deployment-name`.
    pub name: String,
    /// The ID of the deployment's generation. It is empty until the server has joined one.
    pub id: String,
    /// The deployment is a cluster, so the fields below do not apply.
    pub is_cluster: bool,
    /// The host and port of the primary, if the server knows that it is there.
    pub primary: Option<(String, u16)>,
    /// That primary's term.
    pub term: u64,
    /// The host and port of each member that answers this server.
    pub members: Vec<(String, u16)>,
    /// The address and the availability zone of each replica that can answer reads.
    pub replicas: Vec<((String, u16), String)>,
}

impl RouteReply {
    /// Writes it as an array. A later release may append elements.
    pub fn write(&self, reply: &mut Reply<'_>) {
        reply.array(8);
        reply.bulk(self.name.as_bytes());
        reply.bulk(self.id.as_bytes());
        reply.integer(self.is_cluster.into());
        write_addresses(self.primary.as_slice(), reply);
        reply.integer(self.term as i64);
        // UPGRADE(0.4): its proxy reads here that the servers share their script cache.
        reply.integer(1);
        write_addresses(&self.members, reply);
        reply.array(self.replicas.len());
        for ((host, port), zone) in &self.replicas {
            reply.array(3);
            reply.bulk(host.as_bytes());
            reply.integer((*port).into());
            reply.bulk(zone.as_bytes());
        }
    }

    /// Reads that array.
    pub fn read(value: &Value) -> Option<Self> {
        let [name, id, is_cluster, primary, term, _, members, rest @ ..] = value.items() else {
            return None;
        };
        // UPGRADE(0.4): its servers list no replicas.
        let replicas = rest.first().map_or(&[][..], Value::items);
        let read_replica = |replica: &Value| match replica.items() {
            [host, port, zone] => Some((read_address(host, port)?, text(zone)?)),
            _ => None,
        };
        Some(RouteReply {
            name: text(name)?,
            id: text(id)?,
            is_cluster: number(is_cluster)? != 0,
            primary: read_addresses(primary)?.pop(),
            term: number(term)?,
            members: read_addresses(members)?,
            replicas: replicas.iter().map(read_replica).collect::<Option<_>>()?,
        })
    }
}

fn write_addresses(addresses: &[(String, u16)], reply: &mut Reply<'_>) {
    reply.array(addresses.len());
    for (host, port) in addresses {
        reply.array(2);
        reply.bulk(host.as_bytes());
        reply.integer((*port).into());
    }
}

fn read_addresses(value: &Value) -> Option<Vec<(String, u16)>> {
    let read = |address: &Value| match address.items() {
        [host, port] => read_address(host, port),
        _ => None,
    };
    value.items().iter().map(read).collect()
}

fn read_address(host: &Value, port: &Value) -> Option<(String, u16)> {
    Some((text(host)?, u16::try_from(number(port)?).ok()?))
}

fn text(value: &Value) -> Option<String> {
    String::from_utf8(value.as_bytes()?.to_vec()).ok()
}

fn number(value: &Value) -> Option<u64> {
    if let Value::Integer(number) = value { u64::try_from(*number).ok() } else { None }
}
