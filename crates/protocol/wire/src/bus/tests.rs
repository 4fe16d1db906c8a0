//! Round trips, offsets, and bytes that are no packets.

use super::*;
use alloc::string::ToString;
use alloc::vec;
use proptest::prelude::*;

fn name(digit: u8) -> Name {
    [b"0123456789abcdef"[usize::from(digit % 16)]; 40]
}

fn own(sender: u8) -> Option<HoldfastFields> {
    let own = HoldfastFields { boot_id: 9, flags: 0x2_0003, announcement: 4, lease_ms: 15_000 };
    sender.is_multiple_of(3).then_some(own)
}

fn header(sender: u8, epoch: u64) -> Header {
    Header {
        port: 7001,
        plain_port: 0,
        bus_port: 17001,
        current_epoch: epoch,
        config_epoch: 5,
        offset: 77,
        sender: name(sender),
        slots: (0..100).chain(16000..16384).collect(),
        primary: (sender % 2 == 1).then(|| name(sender / 2)),
        ip: "10.0.0.1".to_string(),
        holdfast: own(sender),
        flags: flag::PRIMARY | flag::MYSELF,
        down: sender.is_multiple_of(5),
        packet_flags: [0; 3],
    }
}

fn gossip(digit: u8, number: u32) -> Gossip {
    Gossip {
        name: name(digit),
        ping_sent: number,
        pong_received: number / 2,
        ip: "127.0.0.1".to_string(),
        port: number as u16,
        bus_port: 17,
        flags: flag::PFAIL,
        plain_port: 3,
        holdfast_flags: 1,
    }
}

fn bytes_of(packet: &Packet) -> Vec<u8> {
    let mut bytes = vec![];
    encode(packet, &mut bytes);
    bytes
}

#[test]
fn fields_are_at_the_same_offsets_as_in_redis() {
    let body =
        Body::Touch { touch: HeartbeatKind::Meet, gossip: vec![gossip(1, 6)], extensions: vec![] };
    let bytes = bytes_of(&Packet { header: header(3, 0x0102), body });
    assert_eq!(bytes.len(), 2256 + 104);
    assert_eq!(&bytes[..16], b"RCmb\0\0\x09\x38\0\x01\x1b\x59\0\x02\0\x01");
    assert_eq!(&bytes[16..24], &[0, 0, 0, 0, 0, 0, 1, 2]);
    assert_eq!((bytes[80], bytes[80 + 12], bytes[80 + 2047]), (255, 15, 255));
    assert_eq!(&bytes[2168..2177], b"10.0.0.1\0");
    assert_eq!(&bytes[2216..2220], b"HfB1");
    assert_eq!(&bytes[2246..2256], &[0, 0, 0x42, 0x69, 0, 17, 0, 0, 0, 0]);
    assert_eq!(&bytes[2256 + 48..2256 + 57], b"127.0.0.1");
    assert_eq!(&bytes[2256 + 94..2256 + 104], &[0, 6, 0, 17, 0, 4, 0, 3, 0, 1]);
}

#[test]
fn lengths_are_validated_before_use() {
    assert_eq!(frame(b"RC", 1 << 20), Ok(None));
    assert_eq!(frame(b"RCxb", 1 << 20), Err(BusError::Signature));
    assert_eq!(frame(b"RCmb\0\0\0\x0f", 1 << 20), Err(BusError::Length(15)));
    let short = b"RCmb\0\0\0\x10\0\x01\0\0\0\0\0\0";
    assert_eq!(frame(&short[..15], 1 << 20), Ok(None));
    assert_eq!(frame(short, 1 << 20), Err(BusError::Length(16)));
    assert_eq!(frame(b"RCmb\xff\0\0\0", 1 << 20), Err(BusError::Length(0xff00_0000)));
    let mut bytes = bytes_of(&Packet { header: header(1, 1), body: Body::AuthAck });
    bytes[at::KIND + 1] = 0;
    bytes[at::COUNT] = 0xff;
    let wrong = decode(&bytes).expect_err("a count without entries");
    assert!(matches!(wrong, BusError::Mismatch { kind: 0, .. }));
}

/// The sender would be taken for dead.
#[test]
fn an_unknown_extension_does_not_invalidate_the_packet() {
    let of = |kind: u16, content: &[u8]| {
        let extensions = vec![Extension::Other(kind, content.to_vec())];
        let body = Body::Touch { touch: HeartbeatKind::Ping, gossip: vec![], extensions };
        match decode(&bytes_of(&Packet { header: header(1, 1), body })).expect("it is read").body {
            Body::Touch { extensions, .. } => extensions,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(of(1, "bücher\0".as_bytes()), [Extension::HumanName("bücher".into())]);
    assert_eq!(of(1, b"b\xfccher\0"), [Extension::HumanName("b\u{fffd}cher".into())]);
    for (kind, content) in [
        (0, &b"two words"[..]),
        (0, b"a,b"),
        (1, b"two words"),
        (1, b"a\nvars"),
        (2, &[b'Z'; 48]),
        (2, b"short"),
        (3, &[b'Z'; 40]),
    ] {
        let mut padded = content.to_vec();
        padded.resize(content.len().next_multiple_of(8), 0);
        assert_eq!(of(kind, &padded), [Extension::Other(kind, padded)], "{kind} {content:?}");
    }
}

#[test]
fn runs_end_where_slots_are_missing() {
    let runs =
        |slots: &[u16]| slots.iter().copied().collect::<SlotSet>().runs().collect::<Vec<_>>();
    assert_eq!(runs(&[]), []);
    assert_eq!(runs(&[0, 1, 3, 63, 64, 16383]), [(0, 1), (3, 3), (63, 64), (16383, 16383)]);
    let all: Vec<u16> = (0..16384).collect();
    assert_eq!(runs(&all), [(0, 16383)]);
    assert_eq!(runs(&all[64..192]), [(64, 191)]);
}

fn extensions() -> impl Strategy<Value = Vec<Extension>> {
    let one = prop_oneof![
        "[a-z.]{0,20}".prop_map(Extension::Hostname),
        "[a-z]{0,20}".prop_map(Extension::HumanName),
        "[a-z-]{0,20}".prop_map(Extension::Zone),
        any::<core::net::IpAddr>().prop_map(Extension::ClientIp),
        any::<u16>().prop_map(Extension::ClientPort),
        any::<u16>().prop_map(Extension::ClientTlsPort),
        any::<(u8, u64)>()
            .prop_map(|(digit, seconds)| Extension::Forgotten { name: name(digit), seconds }),
        any::<u64>().prop_map(|seconds| Extension::Readmitted { name: name(1), seconds }),
        any::<u8>().prop_map(|digit| Extension::Shard(name(digit))),
        Just(Extension::Other(900, vec![7; 16])),
    ];
    proptest::collection::vec(one, 0..4)
}

fn bodies() -> impl Strategy<Value = Body> {
    let touch = prop_oneof![
        Just(HeartbeatKind::Ping),
        Just(HeartbeatKind::Pong),
        Just(HeartbeatKind::Meet)
    ];
    let entries = proptest::collection::vec(any::<(u8, u32)>(), 0..5);
    let gossips = entries.prop_map(|all| all.into_iter().map(|(d, n)| gossip(d, n)).collect());
    let bytes = || proptest::collection::vec(any::<u8>(), 0..40);
    prop_oneof![
        (touch, gossips, extensions()).prop_map(|(touch, gossip, extensions)| Body::Touch {
            touch,
            gossip,
            extensions
        }),
        any::<u8>().prop_map(|digit| Body::Fail(name(digit))),
        (any::<bool>(), bytes(), bytes()).prop_map(|(sharded, channel, message)| Body::Publish {
            sharded,
            channel,
            message
        }),
        Just(Body::AuthRequest),
        Just(Body::AuthAck),
        Just(Body::ManualStart),
        any::<(u64, u8)>().prop_map(|(config_epoch, digit)| Body::Handoff {
            step: [Handoff::Request, Handoff::Released, Handoff::Declined, Handoff::Inheritance]
                [usize::from(digit % 4)],
            config_epoch,
            slots: (0..u16::from(digit)).collect(),
        }),
        any::<(u64, u8)>().prop_map(|(config_epoch, digit)| Body::Update {
            config_epoch,
            name: name(digit),
            slots: (0..u16::from(digit)).collect(),
        }),
    ]
}

proptest! {
    #[test]
    fn a_run_of_slots_is_set_and_cleared(one in 0..16384u16, other in 0..16384u16) {
        let (first, last) = (one.min(other), one.max(other));
        let mut set = SlotSet::default();
        set.set_run(first, last, true);
        prop_assert_eq!(&set, &(first..=last).collect::<SlotSet>());
        let mut rest = SlotSet::of(|_| true);
        rest.set_run(first, last, false);
        prop_assert_eq!(rest.len() + set.len(), 16384);
        prop_assert_eq!(rest.union(&set), SlotSet::of(|_| true));
    }

    #[test]
    fn what_is_written_is_read(sender in any::<u8>(), epoch in any::<u64>(), body in bodies()) {
        let mut packet = Packet { header: header(sender, epoch), body };
        let bytes = bytes_of(&packet);
        if let Body::Touch { extensions, .. } = &packet.body
            && !extensions.is_empty()
        {
            packet.header.packet_flags[0] |= packet_flag::EXTENSIONS;
        }
        prop_assert_eq!(frame(&bytes, 1 << 20), Ok(Some(bytes.len())));
        prop_assert_eq!(decode(&bytes), Ok(packet));
    }

    #[test]
    fn messages_go_without_a_header_too(
        sharded in any::<bool>(),
        channel in proptest::collection::vec(any::<u8>(), 0..40),
        message in proptest::collection::vec(any::<u8>(), 0..40),
        flips in proptest::collection::vec(any::<(prop::sample::Index, u8)>(), 0..4),
    ) {
        let body = Body::Publish { sharded, channel, message };
        let mut bytes = vec![];
        encode_light(&body, &mut bytes);
        let kind = if sharded { 10 } else { 4 };
        prop_assert_eq!((is_light(&bytes), packet_type(&bytes)), (true, kind));
        for len in 0..16 {
            prop_assert_eq!(frame(&bytes[..len], 1 << 20), Ok(None));
        }
        prop_assert_eq!(frame(&bytes, 1 << 20), Ok(Some(bytes.len())));
        prop_assert_eq!(decode_light(&bytes), Ok(body));
        for (index, value) in flips {
            let at = index.index(bytes.len());
            bytes[at] ^= value;
        }
        let _ = (decode(&bytes), decode_light(&bytes));
    }

    #[test]
    fn corrupt_packets_do_not_panic(
        body in bodies(),
        cut in any::<prop::sample::Index>(),
        flips in proptest::collection::vec(any::<(prop::sample::Index, u8)>(), 0..8),
    ) {
        let mut bytes = bytes_of(&Packet { header: header(3, 1), body });
        for (index, value) in flips {
            let at = index.index(bytes.len());
            bytes[at] ^= value;
        }
        let _ = decode(&bytes);
        bytes.truncate(cut.index(bytes.len()));
        let _ = frame(&bytes, 1 << 20);
        prop_assert!(decode(&bytes).is_err());
    }
}
