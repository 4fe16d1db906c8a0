//! Packet format of the cluster bus.
//!
//! Every packet has a header of [`HEADER`] bytes, which describes the sender and its slots, and a
//! body that depends on its type. Numbers are big-endian. The layout is that of Redis 7.0 (with C
//! struct alignment), and the extensions are those of 7.2. The thirty bytes that Redis reserves
//! carry Holdfast's fields after a magic number; Redis and Valkey nodes send zeros there and ignore
//! them.

mod decode;
mod encode;
mod light;
mod slots;
#[cfg(test)]
mod tests;

pub use decode::{decode, frame, packet_type};
pub use encode::encode;
pub use light::{decode_light, encode_light, is_light};
pub use slots::SlotSet;

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

/// Length of the header, which is also the minimum length of a regular packet.
pub const HEADER: usize = 2256;
/// Length of one entry of the gossip section.
pub const GOSSIP: usize = 104;
/// Size of an IP address field (C's `INET6_ADDRSTRLEN`).
pub const IP_LEN: usize = 46;
/// The protocol's version.
pub const VERSION: u16 = 1;

/// A node ID: forty hexadecimal digits.
pub type Name = [u8; 40];

/// Node flags, used in headers and gossip.
pub mod flag {
    /// A primary.
    pub const PRIMARY: u16 = 1;
    /// A replica.
    pub const REPLICA: u16 = 2;
    /// The sender suspects that the node has failed.
    pub const PFAIL: u16 = 4;
    /// A majority has agreed that the node has failed.
    pub const FAIL: u16 = 8;
    /// The sender itself.
    pub const MYSELF: u16 = 16;
    /// The handshake is in progress; the node ID is a placeholder.
    pub const HANDSHAKE: u16 = 32;
    /// Its address is unknown.
    pub const NO_ADDRESS: u16 = 64;
    /// To be sent MEET first.
    pub const MEET: u16 = 128;
    /// A primary that is eligible for replica migration.
    pub const MIGRATE_TO: u16 = 256;
    /// A replica that does not fail over.
    pub const NO_FAILOVER: u16 = 512;
    /// Understands extensions of any type (7.2 and later).
    pub const EXTENSIONS: u16 = 1024;
    /// Supports pub/sub packets with a light header (Valkey 8 and later).
    pub const LIGHT: u16 = 2048;
}

/// Flags of a single packet, in the first of its three flag bytes.
pub mod packet_flag {
    /// The primary has paused its clients for a manual failover.
    pub const PAUSED: u8 = 1;
    /// Vote even if the primary is up.
    pub const FORCE_ACK: u8 = 2;
    /// Extensions follow the gossip.
    pub const EXTENSIONS: u8 = 4;
}

/// Holdfast's flags in the unused bytes of a gossip entry. Redis and Valkey nodes send zero.
pub mod gossip_flag {
    /// The sender has evidence that the node's process has exited.
    pub const GONE: u16 = 1;
}

/// Flags in Holdfast's header fields.
pub mod own_flag {
    /// This vote request is based on evidence that the primary's process has exited.
    pub const GONE: u32 = 1;
    /// The sender started as a primary whose data may be behind its replicas'.
    pub const RECOVERING: u32 = 2;
    /// The sender's data plane is in a long event-loop iteration.
    pub const BUSY: u32 = 4;
    /// The sender's shard is in lossless mode: its witnesses, not votes, decide a failover.
    pub const ELECTED_EXTERNALLY: u32 = 8;
    /// This PONG does not renew a lease: the sender has voted for, or knows of, a newer claim.
    pub const WITHHELD: u32 = 16;
    /// The sender of this PONG holds a lease from a majority of the voters.
    pub const LEASED: u32 = 32;
    /// The sender is loading, or is a replica that waits for its first snapshot.
    pub const LOADING: u32 = 64;
    /// The sender was a primary with an acknowledged claim, and has saved that it is now a replica
    /// of its successor.
    pub const CONCEDED: u32 = 512;
    /// The receiver of this PONG took its slots directly from a primary that has conceded to it.
    pub const INHERITED: u32 = 1024;
    /// The sender is a replica that counts no votes from its current epoch or an earlier one.
    pub const WITHDRAWN: u32 = 2048;
    /// The sender of this PONG is about to exit. It gives no further vote or lease.
    pub const LEAVING: u32 = 4096;
    /// The sender is a primary with slots that it has given away, and does not claim.
    pub const GIVING: u32 = 16384;
    /// The sender is a replica that lacks writes, and waits for its primary to restart.
    pub const AWAITS_RESTART: u32 = 32768;
    /// The sender was elected by witnesses, so its predecessor can no longer serve.
    pub const FENCED: u32 = 1 << 17;
    /// The sender is a primary that has left its shard, so it replaces no other primary.
    pub const NEW_SHARD: u32 = 1 << 18;
    /// A recovery has removed the receiver of this PONG from the cluster for good.
    pub const GIVEN_UP: u32 = 1 << 19;
    /// The receiver of this PONG has named a slot that another shard claims with a higher epoch.
    pub const DISPUTED: u32 = 1 << 20;
    /// The sender understands [`Body::Authentication`](super::Body::Authentication).
    pub const AUTHENTICATES: u32 = 1 << 21;
    /// The sender has the `deployment-*` directives, so it wants its links authenticated.
    pub const DECLARED: u32 = 1 << 22;

    // UPGRADE(0.4): without these three flags, 0.4 treats the sender as it treats a Redis node.
    /// The sender understands [`Body::Handoff`](super::Body::Handoff).
    pub const HANDOFF: u32 = 256;
    /// The sender supports atomic slot migration.
    pub const ATOMIC_MIGRATION: u32 = 8192;
    /// The sender replaces a lossless primary when its lease lapses, and accepts such a successor.
    pub const WITNESS_FAILOVER: u32 = 1 << 16;
}

/// Holdfast's fields in the reserved bytes of the header.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct HoldfastFields {
    /// Random ID generated at each process start; never zero.
    pub boot_id: u64,
    /// See [`own_flag`]. The upper half is stored apart.
    pub flags: u32,
    /// How often this process has changed the role or the claim that it announces. It orders the
    /// packets of the two links to a peer.
    pub announcement: u64,
    /// For how many milliseconds the sender honours a lease or vote that this packet grants.
    pub lease_ms: u32,
}

/// The packet header, which describes the sender.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Header {
    /// The client port.
    pub port: u16,
    /// The plaintext client port, if `port` uses TLS.
    pub plain_port: u16,
    /// Bus port.
    pub bus_port: u16,
    /// The newest epoch the sender knows of.
    pub current_epoch: u64,
    /// Epoch of the claim in `slots`.
    pub config_epoch: u64,
    /// The sender's replication offset.
    pub offset: u64,
    /// The sender's node ID.
    pub sender: Name,
    /// The sender's slots, or its primary's if it is a replica.
    pub slots: SlotSet,
    /// The primary it is a replica of.
    pub primary: Option<Name>,
    /// The announced IP address. If empty, the connection's source address is used.
    pub ip: String,
    /// Present only if the sender is a Holdfast node.
    pub holdfast: Option<HoldfastFields>,
    /// See [`flag`].
    pub flags: u16,
    /// Whether the sender considers the cluster down.
    pub down: bool,
    /// Flags of this packet; the first byte's are in [`packet_flag`].
    pub packet_flags: [u8; 3],
}

impl Header {
    /// Whether the sender is a Holdfast node that has set this [flag](own_flag).
    pub fn has_own_flag(&self, flag: u32) -> bool {
        self.holdfast.is_some_and(|own| own.flags & flag != 0)
    }
}

/// A gossip entry: the sender's view of another node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Gossip {
    /// The node's ID.
    pub name: Name,
    /// When the pending PING was sent, in Unix seconds; zero if there is none.
    pub ping_sent: u32,
    /// When the last PONG came, in seconds since 1970.
    pub pong_received: u32,
    /// Address.
    pub ip: String,
    /// The client port.
    pub port: u16,
    /// Bus port.
    pub bus_port: u16,
    /// See [`flag`].
    pub flags: u16,
    /// The plaintext client port.
    pub plain_port: u16,
    /// See [`gossip_flag`].
    pub holdfast_flags: u16,
}

/// An extension that newer nodes append to PING, PONG and MEET.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Extension {
    /// `cluster-announce-hostname`.
    Hostname(String),
    /// `cluster-announce-human-nodename`.
    HumanName(String),
    /// A node was removed with CLUSTER FORGET and must not be re-added for a while.
    Forgotten {
        /// The node's ID.
        name: Name,
        /// For how long, in seconds.
        seconds: u64,
    },
    /// Holdfast's own: a forgotten node has been added again.
    Readmitted {
        /// The node's ID.
        name: Name,
        /// Bans that end within so many seconds are from before that.
        seconds: u64,
    },
    /// The shard ID.
    Shard(Name),
    /// Valkey's `cluster-announce-client-ipv4` or `-ipv6`.
    ClientIp(core::net::IpAddr),
    /// Valkey's `cluster-announce-client-port`.
    ClientPort(u16),
    /// Valkey's `cluster-announce-client-tls-port`.
    ClientTlsPort(u16),
    /// Valkey's `availability-zone`.
    Zone(String),
    /// An unknown extension: its type and content.
    Other(u16, Vec<u8>),
}

/// Returns whether this is a valid human-readable node name. Non-ASCII text is allowed, but no
/// character that is a separator in nodes.conf. Newer Redis and Valkey versions have the same rule.
pub fn is_human_name(name: &str) -> bool {
    let separates = |byte: u8| byte <= b',' || b";<=>?@[]^{|}~\\\x7F".contains(&byte);
    !name.bytes().any(separates)
}

/// The type of a heartbeat packet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HeartbeatKind {
    /// Asks for a PONG.
    Ping,
    /// Answers a PING or MEET, or announces a change.
    Pong,
    /// A PING that also asks the receiver to add the sender to its cluster.
    Meet,
}

/// The messages by which two Holdfast nodes end a slot migration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Handoff {
    /// The target asks the source to release the slots.
    Request,
    /// The source no longer serves them, and its replicas know.
    Released,
    /// The source is not migrating them to the receiver.
    Declined,
    /// From a voter to a candidate: its primary, in this epoch, was giving these slots away, and
    /// the voter knows of no claim to them.
    Inheritance,
}

/// A value that its sender uses only once.
pub type Nonce = [u8; 16];
/// A SHA-256 hash.
pub type Digest = [u8; 32];
/// The most proofs in an [`Authentication::Response`].
pub const MAX_PROOFS: usize = 8;
/// The most bytes in one of them. That suffices for the longest password that AUTH accepts.
pub const MAX_PROOF_LEN: usize = 17 << 10;

/// The packets by which both ends of a link prove that they know a password, in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Authentication {
    /// From the node that has accepted the link.
    Challenge(Nonce),
    /// From the node that has opened the link.
    Response {
        /// The challenge for the receiver.
        nonce: Nonce,
        /// One proof for each password that the receiver may accept.
        proofs: Vec<Vec<u8>>,
    },
    /// The proof of the node that has accepted the link.
    Confirmation(Digest),
}

/// The type-specific part of a packet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Body {
    /// PING, PONG or MEET.
    Touch {
        /// Which of the three.
        touch: HeartbeatKind,
        /// The sender's view of other nodes.
        gossip: Vec<Gossip>,
        /// Optional information about the sender.
        extensions: Vec<Extension>,
    },
    /// A majority has agreed that this node has failed.
    Fail(Name),
    /// A pub/sub message.
    Publish {
        /// Whether the channel belongs to a slot (SPUBLISH).
        sharded: bool,
        /// Channel.
        channel: Vec<u8>,
        /// Message.
        message: Vec<u8>,
    },
    /// Requests a failover vote from the primaries.
    AuthRequest,
    /// Grants a failover vote.
    AuthAck,
    /// The receiver's configuration is stale: these slots have a newer owner.
    Update {
        /// Epoch of the newer claim.
        config_epoch: u64,
        /// Its owner.
        name: Name,
        /// Its slots.
        slots: SlotSet,
    },
    /// Asks the primary to pause its clients for a manual failover.
    ManualStart,
    /// A step at the end of a slot migration. Sent only to Holdfast nodes.
    Handoff {
        /// Which step.
        step: Handoff,
        /// The sender's config epoch. Unlike the header's, it may not have been saved yet.
        config_epoch: u64,
        /// The slots concerned.
        slots: SlotSet,
    },
    /// Sent only on a link with a node that has [`own_flag::AUTHENTICATES`].
    Authentication(Authentication),
    /// A module message. Holdfast does not support modules.
    Module(Vec<u8>),
    /// An unknown packet type.
    Unknown(u16),
}

/// One packet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Packet {
    /// Its sender.
    pub header: Header,
    /// Its content.
    pub body: Body,
}

/// An error in decoding a packet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BusError {
    /// The packet does not start with `RCmb`. Framing is lost.
    Signature,
    /// The length is invalid or exceeds the limit. Framing is lost.
    Length(u32),
    /// Unsupported protocol version. The packet can be skipped.
    Version(u16),
    /// The length does not match the type. The packet can be skipped.
    Mismatch {
        /// The type.
        kind: u16,
        /// The declared length.
        length: u32,
    },
    /// A node ID or address contains invalid characters. The packet can be skipped.
    Text,
}

impl fmt::Display for BusError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BusError::Signature => f.write_str("bad signature"),
            BusError::Length(length) => write!(f, "bad length {length}"),
            BusError::Version(version) => write!(f, "unknown version {version}"),
            BusError::Mismatch { kind, length } => {
                write!(f, "length {length} does not fit type {kind}")
            }
            BusError::Text => f.write_str("invalid node ID or address"),
        }
    }
}

impl core::error::Error for BusError {}

/// Where the fields of the header begin.
mod at {
    pub(super) const LENGTH: usize = 4;
    pub(super) const VERSION: usize = 8;
    pub(super) const PORT: usize = 10;
    pub(super) const KIND: usize = 12;
    pub(super) const COUNT: usize = 14;
    pub(super) const CURRENT_EPOCH: usize = 16;
    pub(super) const CONFIG_EPOCH: usize = 24;
    pub(super) const OFFSET: usize = 32;
    pub(super) const SENDER: usize = 40;
    pub(super) const SLOTS: usize = 80;
    pub(super) const PRIMARY: usize = 2128;
    pub(super) const IP: usize = 2168;
    pub(super) const EXTENSIONS: usize = 2214;
    pub(super) const OWN: usize = 2216;
    pub(super) const PLAIN_PORT: usize = 2246;
    pub(super) const BUS_PORT: usize = 2248;
    pub(super) const FLAGS: usize = 2250;
    pub(super) const STATE: usize = 2252;
    pub(super) const PACKET_FLAGS: usize = 2253;
}

const SIGNATURE: &[u8; 4] = b"RCmb";
/// Marks the reserved bytes as Holdfast's fields.
const MAGIC: &[u8; 4] = b"HfB1";

/// Numbers of the types.
mod kind {
    pub(super) const PING: u16 = 0;
    pub(super) const PONG: u16 = 1;
    pub(super) const MEET: u16 = 2;
    pub(super) const FAIL: u16 = 3;
    pub(super) const PUBLISH: u16 = 4;
    pub(super) const AUTH_REQUEST: u16 = 5;
    pub(super) const AUTH_ACK: u16 = 6;
    pub(super) const UPDATE: u16 = 7;
    pub(super) const MANUAL_START: u16 = 8;
    pub(super) const MODULE: u16 = 9;
    pub(super) const PUBLISH_SHARD: u16 = 10;
    // Holdfast's own types are far from those that Redis and Valkey may add.
    pub(super) const HANDOFF_REQUEST: u16 = 0x4800;
    pub(super) const HANDOFF_RELEASED: u16 = 0x4801;
    pub(super) const HANDOFF_DECLINED: u16 = 0x4802;
    pub(super) const HANDOFF_INHERITANCE: u16 = 0x4803;
    pub(super) const CHALLENGE: u16 = 0x4804;
    pub(super) const RESPONSE: u16 = 0x4805;
    pub(super) const CONFIRMATION: u16 = 0x4806;
}

/// Numbers of the extensions.
mod extension {
    pub(super) const HOSTNAME: u16 = 0;
    pub(super) const HUMAN_NAME: u16 = 1;
    pub(super) const FORGOTTEN: u16 = 2;
    pub(super) const SHARD: u16 = 3;
    /// Redis 8 sends its internal secret with this number.
    pub(super) const CLIENT_IPV4: u16 = 4;
    pub(super) const CLIENT_IPV6: u16 = 5;
    pub(super) const CLIENT_PORT: u16 = 6;
    pub(super) const CLIENT_TLS_PORT: u16 = 7;
    pub(super) const ZONE: u16 = 8;
    /// Far from the numbers that Redis and Valkey will use next.
    pub(super) const READMITTED: u16 = 0x4800;
}
