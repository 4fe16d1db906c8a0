//! Encodes bus packets.

use super::{
    Authentication, Body, Extension, GOSSIP, Gossip, HEADER, Handoff, Header, HeartbeatKind,
    IP_LEN, MAGIC, Packet, SIGNATURE, VERSION, at, extension, kind, packet_flag,
};
use alloc::vec::Vec;

/// Appends a packet.
pub fn encode(packet: &Packet, out: &mut Vec<u8>) {
    let start = out.len();
    out.resize(start + HEADER, 0);
    put_header(&packet.header, &mut out[start..]);
    let (kind, count, extensions) = put_body(&packet.body, out);
    let length = u32::try_from(out.len() - start).unwrap_or(u32::MAX);
    let header = &mut out[start..];
    put(header, at::LENGTH, &length.to_be_bytes());
    put(header, at::KIND, &kind.to_be_bytes());
    put(header, at::COUNT, &count.to_be_bytes());
    put(header, at::EXTENSIONS, &extensions.to_be_bytes());
    if extensions > 0 {
        header[at::PACKET_FLAGS] |= packet_flag::EXTENSIONS;
    }
}

pub(super) fn put(into: &mut [u8], at: usize, bytes: &[u8]) {
    into[at..at + bytes.len()].copy_from_slice(bytes);
}

/// Text in a field that ends with at least one zero.
fn put_text(into: &mut [u8], at: usize, room: usize, text: &str) {
    let bytes = text.as_bytes();
    put(into, at, &bytes[..bytes.len().min(room - 1)]);
}

fn put_header(header: &Header, into: &mut [u8]) {
    put(into, 0, SIGNATURE);
    put(into, at::VERSION, &VERSION.to_be_bytes());
    put(into, at::PORT, &header.port.to_be_bytes());
    put(into, at::CURRENT_EPOCH, &header.current_epoch.to_be_bytes());
    put(into, at::CONFIG_EPOCH, &header.config_epoch.to_be_bytes());
    put(into, at::OFFSET, &header.offset.to_be_bytes());
    put(into, at::SENDER, &header.sender);
    put(into, at::SLOTS, header.slots.as_bytes());
    if let Some(primary) = &header.primary {
        put(into, at::PRIMARY, primary);
    }
    put_text(into, at::IP, IP_LEN, &header.ip);
    if let Some(own) = &header.holdfast {
        put(into, at::OWN, MAGIC);
        put(into, at::OWN + 4, &own.boot_id.to_be_bytes());
        let flags = own.flags.to_be_bytes();
        put(into, at::OWN + 12, &flags[2..]);
        put(into, at::OWN + 14, &own.announcement.to_be_bytes());
        put(into, at::OWN + 22, &own.lease_ms.to_be_bytes());
        put(into, at::OWN + 26, &flags[..2]);
    }
    put(into, at::PLAIN_PORT, &header.plain_port.to_be_bytes());
    put(into, at::BUS_PORT, &header.bus_port.to_be_bytes());
    put(into, at::FLAGS, &header.flags.to_be_bytes());
    into[at::STATE] = u8::from(header.down);
    put(into, at::PACKET_FLAGS, &header.packet_flags);
}

/// Appends the body. Returns its type and its numbers of gossip entries and extensions.
pub(super) fn put_body(body: &Body, out: &mut Vec<u8>) -> (u16, u16, u16) {
    let kind = match body {
        Body::Touch { touch, gossip, extensions } => {
            let kind = match touch {
                HeartbeatKind::Ping => kind::PING,
                HeartbeatKind::Pong => kind::PONG,
                HeartbeatKind::Meet => kind::MEET,
            };
            for entry in gossip {
                put_gossip(entry, out);
            }
            for entry in extensions {
                put_extension(entry, out);
            }
            return (kind, gossip.len() as u16, extensions.len() as u16);
        }
        Body::Fail(name) => {
            out.extend_from_slice(name);
            kind::FAIL
        }
        Body::Publish { sharded, channel, message } => {
            out.extend_from_slice(&(channel.len() as u32).to_be_bytes());
            out.extend_from_slice(&(message.len() as u32).to_be_bytes());
            out.extend_from_slice(channel);
            out.extend_from_slice(message);
            if *sharded { kind::PUBLISH_SHARD } else { kind::PUBLISH }
        }
        Body::AuthRequest => kind::AUTH_REQUEST,
        Body::AuthAck => kind::AUTH_ACK,
        Body::Update { config_epoch, name, slots } => {
            out.extend_from_slice(&config_epoch.to_be_bytes());
            out.extend_from_slice(name);
            out.extend_from_slice(slots.as_bytes());
            kind::UPDATE
        }
        Body::ManualStart => kind::MANUAL_START,
        Body::Handoff { step, config_epoch, slots } => {
            out.extend_from_slice(&config_epoch.to_be_bytes());
            out.extend_from_slice(slots.as_bytes());
            match step {
                Handoff::Request => kind::HANDOFF_REQUEST,
                Handoff::Released => kind::HANDOFF_RELEASED,
                Handoff::Declined => kind::HANDOFF_DECLINED,
                Handoff::Inheritance => kind::HANDOFF_INHERITANCE,
            }
        }
        Body::Authentication(Authentication::Challenge(nonce)) => {
            out.extend_from_slice(nonce);
            kind::CHALLENGE
        }
        Body::Authentication(Authentication::Response { nonce, proofs }) => {
            out.extend_from_slice(nonce);
            for proof in proofs {
                out.extend_from_slice(&(proof.len() as u16).to_be_bytes());
                out.extend_from_slice(proof);
            }
            kind::RESPONSE
        }
        Body::Authentication(Authentication::Confirmation(proof)) => {
            out.extend_from_slice(proof);
            kind::CONFIRMATION
        }
        Body::Module(content) => {
            out.extend_from_slice(content);
            kind::MODULE
        }
        Body::Unknown(kind) => *kind,
    };
    (kind, 0, 0)
}

fn put_gossip(entry: &Gossip, out: &mut Vec<u8>) {
    let mut bytes = [0; GOSSIP];
    put(&mut bytes, 0, &entry.name);
    put(&mut bytes, 40, &entry.ping_sent.to_be_bytes());
    put(&mut bytes, 44, &entry.pong_received.to_be_bytes());
    put_text(&mut bytes, 48, IP_LEN, &entry.ip);
    put(&mut bytes, 94, &entry.port.to_be_bytes());
    put(&mut bytes, 96, &entry.bus_port.to_be_bytes());
    put(&mut bytes, 98, &entry.flags.to_be_bytes());
    put(&mut bytes, 100, &entry.plain_port.to_be_bytes());
    put(&mut bytes, 102, &entry.holdfast_flags.to_be_bytes());
    out.extend_from_slice(&bytes);
}

fn put_extension(entry: &Extension, out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(&[0; 8]);
    let kind = match entry {
        Extension::Hostname(text) => {
            out.extend_from_slice(text.as_bytes());
            out.push(0);
            extension::HOSTNAME
        }
        Extension::HumanName(text) => {
            out.extend_from_slice(text.as_bytes());
            out.push(0);
            extension::HUMAN_NAME
        }
        Extension::ClientIp(ip) => {
            out.extend_from_slice(alloc::format!("{ip}\0").as_bytes());
            if ip.is_ipv4() { extension::CLIENT_IPV4 } else { extension::CLIENT_IPV6 }
        }
        Extension::ClientPort(port) => {
            out.extend_from_slice(&port.to_be_bytes());
            extension::CLIENT_PORT
        }
        Extension::ClientTlsPort(port) => {
            out.extend_from_slice(&port.to_be_bytes());
            extension::CLIENT_TLS_PORT
        }
        Extension::Zone(text) => {
            out.extend_from_slice(text.as_bytes());
            out.push(0);
            extension::ZONE
        }
        Extension::Forgotten { name, seconds } => {
            out.extend_from_slice(name);
            out.extend_from_slice(&seconds.to_be_bytes());
            extension::FORGOTTEN
        }
        Extension::Readmitted { name, seconds } => {
            out.extend_from_slice(name);
            out.extend_from_slice(&seconds.to_be_bytes());
            extension::READMITTED
        }
        Extension::Shard(name) => {
            out.extend_from_slice(name);
            extension::SHARD
        }
        Extension::Other(kind, content) => {
            out.extend_from_slice(content);
            *kind
        }
    };
    while !(out.len() - start).is_multiple_of(8) {
        out.push(0);
    }
    let length = (out.len() - start) as u32;
    put(out, start, &length.to_be_bytes());
    put(out, start + 4, &kind.to_be_bytes());
}
