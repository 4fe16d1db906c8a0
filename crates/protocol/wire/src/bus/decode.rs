//! Decodes bus packets. Lengths and counts are checked before anything is allocated.

use super::{
    Authentication, Body, BusError, Digest, Extension, GOSSIP, Gossip, HEADER, Handoff, Header,
    HeartbeatKind, HoldfastFields, IP_LEN, MAGIC, MAX_PROOF_LEN, MAX_PROOFS, Name, Nonce, Packet,
    SIGNATURE, SlotSet, VERSION, at, extension, is_human_name, kind, light, packet_flag,
};
use alloc::string::String;
use alloc::vec::Vec;

/// Returns a packet's type number without validating it, or `u16::MAX` if it is too short.
pub fn packet_type(packet: &[u8]) -> u16 {
    packet.get(at::KIND..at::KIND + 2).map_or(u16::MAX, |kind| u16_at(kind, 0) & !light::MARK)
}

/// Returns the length of the first packet, or `None` if more bytes are needed to determine it.
/// `limit` is the maximum accepted length.
pub fn frame(bytes: &[u8], limit: usize) -> Result<Option<usize>, BusError> {
    let head = bytes.len().min(SIGNATURE.len());
    if bytes[..head] != SIGNATURE[..head] {
        return Err(BusError::Signature);
    }
    if bytes.len() < at::LENGTH + 4 {
        return Ok(None);
    }
    let length = u32_at(bytes, at::LENGTH);
    match usize::try_from(length) {
        // Only light packets may be this short, which is known once the type has arrived.
        Ok(usable) if (light::HEAD..HEADER.min(limit)).contains(&usable) => {
            let light = light::is_light(bytes);
            let has_header = bytes.len() >= light::HEAD;
            if has_header && !light {
                Err(BusError::Length(length))
            } else {
                Ok(light.then_some(usable))
            }
        }
        Ok(usable) if (HEADER..=limit).contains(&usable) => Ok(Some(usable)),
        _ => Err(BusError::Length(length)),
    }
}

/// Decodes a complete packet, as delimited by [`frame`].
pub fn decode(bytes: &[u8]) -> Result<Packet, BusError> {
    if frame(bytes, bytes.len())? != Some(bytes.len()) {
        return Err(BusError::Length(bytes.len() as u32));
    }
    let version = u16_at(bytes, at::VERSION);
    if version != VERSION {
        return Err(BusError::Version(version));
    }
    let body = body(bytes)?;
    Ok(Packet { header: header(bytes)?, body })
}

fn array<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    let mut field = [0; N];
    if let Some(found) = bytes.get(at..at + N) {
        field.copy_from_slice(found);
    }
    field
}

pub(super) fn u16_at(bytes: &[u8], at: usize) -> u16 {
    u16::from_be_bytes(array(bytes, at))
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_be_bytes(array(bytes, at))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_be_bytes(array(bytes, at))
}

/// Text up to the first zero. It goes into logs and nodes.conf: no blanks, no control characters.
fn text(field: &[u8]) -> Result<String, BusError> {
    let end = field.iter().position(|byte| *byte == 0).unwrap_or(field.len());
    let text = &field[..end];
    if !text.iter().all(|byte| byte.is_ascii_graphic() && *byte != b',') {
        return Err(BusError::Text);
    }
    Ok(text.iter().map(|byte| char::from(*byte)).collect())
}

fn name(bytes: &[u8], at: usize) -> Result<Name, BusError> {
    let name: Name = array(bytes, at);
    let fits = name.iter().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    fits.then_some(name).ok_or(BusError::Text)
}

fn header(bytes: &[u8]) -> Result<Header, BusError> {
    let primary: Name = array(bytes, at::PRIMARY);
    let is_holdfast = bytes[at::OWN..].starts_with(MAGIC);
    Ok(Header {
        port: u16_at(bytes, at::PORT),
        plain_port: u16_at(bytes, at::PLAIN_PORT),
        bus_port: u16_at(bytes, at::BUS_PORT),
        current_epoch: u64_at(bytes, at::CURRENT_EPOCH),
        config_epoch: u64_at(bytes, at::CONFIG_EPOCH),
        offset: u64_at(bytes, at::OFFSET),
        sender: name(bytes, at::SENDER)?,
        slots: SlotSet::from_bytes(&array(bytes, at::SLOTS)),
        primary: if primary == [0; 40] { None } else { Some(name(bytes, at::PRIMARY)?) },
        ip: text(&bytes[at::IP..at::IP + IP_LEN])?,
        holdfast: is_holdfast.then(|| HoldfastFields {
            boot_id: u64_at(bytes, at::OWN + 4),
            flags: u32::from(u16_at(bytes, at::OWN + 26)) << 16
                | u32::from(u16_at(bytes, at::OWN + 12)),
            announcement: u64_at(bytes, at::OWN + 14),
            lease_ms: u32::from_be_bytes(array(bytes, at::OWN + 22)),
        }),
        flags: u16_at(bytes, at::FLAGS),
        down: bytes[at::STATE] != 0,
        packet_flags: array(bytes, at::PACKET_FLAGS),
    })
}

fn body(bytes: &[u8]) -> Result<Body, BusError> {
    let kind = u16_at(bytes, at::KIND);
    let Some(data) = bytes.get(HEADER..) else {
        return Err(BusError::Mismatch { kind, length: bytes.len() as u32 });
    };
    match kind {
        kind::PING => touch(HeartbeatKind::Ping, bytes),
        kind::PONG => touch(HeartbeatKind::Pong, bytes),
        kind::MEET => touch(HeartbeatKind::Meet, bytes),
        kind => body_of(kind, data, bytes.len()),
    }
}

/// Decodes the body of a non-heartbeat packet whose total length is `whole`.
pub(super) fn body_of(kind: u16, data: &[u8], whole: usize) -> Result<Body, BusError> {
    let exactly = |length: usize| {
        let mismatch = BusError::Mismatch { kind, length: whole as u32 };
        if data.len() == length { Ok(()) } else { Err(mismatch) }
    };
    let handoff = |step| {
        exactly(8 + 2048)?;
        let slots = SlotSet::from_bytes(&array(data, 8));
        Ok(Body::Handoff { step, config_epoch: u64_at(data, 0), slots })
    };
    match kind {
        kind::FAIL => {
            exactly(40)?;
            Ok(Body::Fail(name(data, 0)?))
        }
        kind::PUBLISH | kind::PUBLISH_SHARD => {
            let (channel, message) = (u32_at(data, 0) as usize, u32_at(data, 4) as usize);
            let length = channel.checked_add(message).and_then(|sum| sum.checked_add(8));
            exactly(length.unwrap_or(usize::MAX))?;
            let (channel, message) = data[8..].split_at(channel);
            let sharded = kind == kind::PUBLISH_SHARD;
            Ok(Body::Publish { sharded, channel: channel.to_vec(), message: message.to_vec() })
        }
        kind::AUTH_REQUEST => exactly(0).map(|()| Body::AuthRequest),
        kind::AUTH_ACK => exactly(0).map(|()| Body::AuthAck),
        kind::MANUAL_START => exactly(0).map(|()| Body::ManualStart),
        kind::UPDATE => {
            exactly(8 + 40 + 2048)?;
            Ok(Body::Update {
                config_epoch: u64_at(data, 0),
                name: name(data, 8)?,
                slots: SlotSet::from_bytes(&array(data, 48)),
            })
        }
        kind::HANDOFF_REQUEST => handoff(Handoff::Request),
        kind::HANDOFF_RELEASED => handoff(Handoff::Released),
        kind::HANDOFF_DECLINED => handoff(Handoff::Declined),
        kind::HANDOFF_INHERITANCE => handoff(Handoff::Inheritance),
        kind::CHALLENGE => {
            exactly(size_of::<Nonce>())?;
            Ok(Body::Authentication(Authentication::Challenge(array(data, 0))))
        }
        kind::RESPONSE => {
            let proofs = read_proofs(data.get(size_of::<Nonce>()..).unwrap_or_default());
            let len: usize = proofs.iter().map(|proof| size_of::<u16>() + proof.len()).sum();
            exactly(size_of::<Nonce>() + len)?;
            let nonce = array(data, 0);
            Ok(Body::Authentication(Authentication::Response { nonce, proofs }))
        }
        kind::CONFIRMATION => {
            exactly(size_of::<Digest>())?;
            Ok(Body::Authentication(Authentication::Confirmation(array(data, 0))))
        }
        kind::MODULE => {
            // Module, length, type; the content begins unaligned.
            exactly((u32_at(data, 8) as usize).saturating_add(13))?;
            Ok(Body::Module(data.to_vec()))
        }
        kind => Ok(Body::Unknown(kind)),
    }
}

fn touch(touch: HeartbeatKind, bytes: &[u8]) -> Result<Body, BusError> {
    let mismatch = BusError::Mismatch { kind: u16_at(bytes, at::KIND), length: bytes.len() as u32 };
    let count = usize::from(u16_at(bytes, at::COUNT));
    let data = &bytes[HEADER..];
    let (entries, mut rest) = data.split_at_checked(count * GOSSIP).ok_or(mismatch)?;
    let extended = bytes[at::PACKET_FLAGS] & packet_flag::EXTENSIONS != 0;
    let mut left = if extended { u16_at(bytes, at::EXTENSIONS) } else { 0 };
    let mut extensions = Vec::new();
    while left > 0 {
        let length = u32_at(rest, 0) as usize;
        if length < 8 || !length.is_multiple_of(8) || length > rest.len() {
            return Err(mismatch);
        }
        let (entry, after) = rest.split_at(length);
        extensions.push(extension(entry));
        rest = after;
        left -= 1;
    }
    if !rest.is_empty() {
        return Err(mismatch);
    }
    let gossip = entries.as_chunks().0.iter().map(gossip).collect::<Result<_, _>>()?;
    Ok(Body::Touch { touch, gossip, extensions })
}

fn gossip(entry: &[u8; GOSSIP]) -> Result<Gossip, BusError> {
    Ok(Gossip {
        name: name(entry, 0)?,
        ping_sent: u32_at(entry, 40),
        pong_received: u32_at(entry, 44),
        ip: text(&entry[48..48 + IP_LEN])?,
        port: u16_at(entry, 94),
        bus_port: u16_at(entry, 96),
        flags: u16_at(entry, 98),
        plain_port: u16_at(entry, 100),
        holdfast_flags: u16_at(entry, 102),
    })
}

/// Decodes an extension. A malformed one is treated as unknown, because dropping the packet would
/// make its sender appear to have failed.
fn extension(entry: &[u8]) -> Extension {
    let (kind, content) = (u16_at(entry, 4), &entry[8..]);
    let known = match kind {
        extension::HOSTNAME => text(content).ok().map(Extension::Hostname),
        extension::HUMAN_NAME => {
            let end = content.iter().position(|byte| *byte == 0).unwrap_or(content.len());
            let name = String::from_utf8_lossy(&content[..end]);
            is_human_name(&name).then(|| Extension::HumanName(name.into_owned()))
        }
        extension::CLIENT_IPV4 | extension::CLIENT_IPV6 => {
            text(content).ok().and_then(|ip| ip.parse().ok()).map(Extension::ClientIp)
        }
        extension::CLIENT_PORT if content.len() == 8 => {
            Some(Extension::ClientPort(u16_at(content, 0)))
        }
        extension::CLIENT_TLS_PORT if content.len() == 8 => {
            Some(Extension::ClientTlsPort(u16_at(content, 0)))
        }
        extension::ZONE => content
            .split(|byte| *byte == 0)
            .next()
            .map(|zone| Extension::Zone(String::from_utf8_lossy(zone).into_owned())),
        extension::FORGOTTEN if content.len() == 48 => name(content, 0)
            .ok()
            .map(|name| Extension::Forgotten { name, seconds: u64_at(content, 40) }),
        extension::READMITTED if content.len() == 48 => name(content, 0)
            .ok()
            .map(|name| Extension::Readmitted { name, seconds: u64_at(content, 40) }),
        extension::SHARD if content.len() == 40 => name(content, 0).ok().map(Extension::Shard),
        _ => None,
    };
    known.unwrap_or_else(|| Extension::Other(kind, content.to_vec()))
}

/// Reads proofs, each after its length, up to the first that is incomplete or exceeds a limit.
fn read_proofs(mut data: &[u8]) -> Vec<Vec<u8>> {
    let mut proofs = Vec::new();
    while proofs.len() < MAX_PROOFS
        && let Some((len, rest)) = data.split_first_chunk()
        && let Some((proof, rest)) = rest.split_at_checked(u16::from_be_bytes(*len).into())
        && proof.len() <= MAX_PROOF_LEN
    {
        proofs.push(proof.to_vec());
        data = rest;
    }
    proofs
}
