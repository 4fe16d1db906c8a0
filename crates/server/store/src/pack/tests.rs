//! What Redis writes, byte for byte, and what no bytes may do.

use super::entry::Encoded;
use super::*;

/// The entry of a text, and that everything about it agrees.
#[track_caller]
fn encode(text: &[u8]) -> Vec<u8> {
    let mut encoded = Encoded::new();
    encoded.add(text);
    let bytes = encoded.bytes().to_vec();
    assert_eq!(size_of_entry(text), bytes.len());
    assert_eq!(check(&bytes), Some(1));
    assert_eq!(end_of(&bytes, 0), Some(bytes.len()));
    assert_eq!(start_of(&bytes, 0, bytes.len()), Some(0));
    let (element, end) = decode(&bytes, 0).expect("an entry");
    assert_eq!((element.to_vec(), end), (text.to_vec(), bytes.len()));
    assert_eq!(element.len(), text.len());
    assert!(element == *text && Needle::new(text).matches(element));
    bytes
}

#[test]
fn integers_are_spelled_as_redis_spells_them() {
    for (text, bytes) in [
        ("0", &[0x00, 0x01][..]),
        ("127", &[0x7F, 0x01]),
        ("128", &[0xC0, 0x80, 0x02]),
        ("-1", &[0xDF, 0xFF, 0x02]),
        ("4095", &[0xCF, 0xFF, 0x02]),
        ("-4096", &[0xD0, 0x00, 0x02]),
        ("4096", &[0xF1, 0x00, 0x10, 0x03]),
        ("-4097", &[0xF1, 0xFF, 0xEF, 0x03]),
        ("32767", &[0xF1, 0xFF, 0x7F, 0x03]),
        ("-32768", &[0xF1, 0x00, 0x80, 0x03]),
        ("32768", &[0xF2, 0x00, 0x80, 0x00, 0x04]),
        ("-32769", &[0xF2, 0xFF, 0x7F, 0xFF, 0x04]),
        ("8388607", &[0xF2, 0xFF, 0xFF, 0x7F, 0x04]),
        ("-8388608", &[0xF2, 0x00, 0x00, 0x80, 0x04]),
        ("8388608", &[0xF3, 0x00, 0x00, 0x80, 0x00, 0x05]),
        ("-8388609", &[0xF3, 0xFF, 0xFF, 0x7F, 0xFF, 0x05]),
        ("2147483647", &[0xF3, 0xFF, 0xFF, 0xFF, 0x7F, 0x05]),
        ("-2147483648", &[0xF3, 0x00, 0x00, 0x00, 0x80, 0x05]),
        ("2147483648", &[0xF4, 0, 0, 0, 0x80, 0, 0, 0, 0, 0x09]),
        ("-9223372036854775808", &[0xF4, 0, 0, 0, 0, 0, 0, 0, 0x80, 0x09]),
        ("9223372036854775807", &[0xF4, 255, 255, 255, 255, 255, 255, 255, 0x7F, 0x09]),
    ] {
        assert_eq!(encode(text.as_bytes()), bytes, "{text}");
        let element = decode(bytes, 0).expect("an entry").0;
        assert!(matches!(element, Element::Int(n) if n.to_string() == text), "{text}");
    }
}

#[test]
fn strings_are_spelled_as_redis_spells_them() {
    for (len, head, tail) in [
        (0, &[0x80][..], &[0x01][..]),
        (1, &[0x81], &[0x02]),
        (63, &[0xBF], &[0x40]),
        (64, &[0xE0, 0x40], &[0x42]),
        (125, &[0xE0, 0x7D], &[0x7F]),
        (126, &[0xE0, 0x7E], &[0x01, 0x80]),
        (4095, &[0xEF, 0xFF], &[0x20, 0x81]),
        (4096, &[0xF0, 0x00, 0x10, 0x00, 0x00], &[0x20, 0x85]),
        (16_377, &[0xF0, 0xF9, 0x3F, 0x00, 0x00], &[0x7F, 0xFE]),
        (16_378, &[0xF0, 0xFA, 0x3F, 0x00, 0x00], &[0x00, 0xFF, 0xFF]),
        (65_536, &[0xF0, 0x00, 0x00, 0x01, 0x00], &[0x04, 0x80, 0x85]),
        (2_097_146, &[0xF0, 0xFA, 0xFF, 0x1F, 0x00], &[0x00, 0xFF, 0xFF, 0xFF]),
    ] {
        let text = vec![b'x'; len];
        let bytes = encode(&text);
        assert_eq!(bytes, [head, &text, tail].concat(), "a string of {len} bytes");
    }
}

#[test]
fn what_is_no_canonical_integer_is_a_string() {
    let texts = [
        "",
        "-",
        "-0",
        "00",
        "+1",
        " 1",
        "1 ",
        "1.0",
        "9223372036854775808",
        "184467440737095516150",
    ];
    for text in texts {
        let bytes = encode(text.as_bytes());
        assert_eq!(bytes[0], 0x80 | text.len() as u8, "{text}");
    }
}

#[test]
fn a_redis_listpack_round_trips() {
    // What DUMP shows of `RPUSH l 1 -1 abc`.
    let listpack = *b"\x11\0\0\0\x03\0\x01\x01\xDF\xFF\x02\x83abc\x04\xFF";
    let (entries, count) = from_listpack(&listpack).expect("a listpack");
    let bytes = [&(count as u16).to_le_bytes(), entries].concat();
    let pack = Pack::new(&bytes);
    let texts: Vec<_> = pack.iter().map(Element::to_vec).collect();
    assert_eq!(texts, [&b"1"[..], b"-1", b"abc"]);
    let mut out = vec![];
    write_listpack(pack, &mut out);
    assert_eq!(out, listpack);
    let mut unknown = listpack;
    unknown[4..6].fill(0xFF);
    assert_eq!(from_listpack(&unknown), Some((entries, 3)));
    for at in 0..listpack.len() {
        assert!(from_listpack(&listpack[..at]).is_none(), "cut at {at}");
        let text = matches!(at, 6 | 8 | 9 | 12..=14);
        let mut other = listpack;
        other[at] ^= 4;
        assert!(text || from_listpack(&other).is_none(), "changed at {at}");
    }
}

#[test]
fn a_listpack_is_valid_in_one_pass_exactly_if_it_is_in_two() {
    let mut listpack = Vec::new();
    let mut writer = Listpack::begin(&mut listpack);
    writer.extend([1, 300, 1 << 20, 1 << 40].map(Element::Int));
    writer.extend([0, 5, 70, 125, 126, 200].map(|len| Element::Bytes(&[b'x'; 200][..len])));
    writer.end();
    for (at, bit) in (0..listpack.len()).flat_map(|at| (0..9).map(move |bit| (at, bit))) {
        let mut other = listpack.clone();
        other[at] ^= (1u16 << bit) as u8;
        let count = ListpackReader::new(&other).and_then(|mut reader| {
            let count = reader.by_ref().count();
            reader.is_complete().then_some(count)
        });
        assert_eq!(count, from_listpack(&other).map(|(_, count)| count), "bit {bit} at {at}");
        assert!(bit < 8 || count == Some(10));
    }
}

#[test]
fn a_backlen_has_one_encoding() {
    // 99 with a needless byte of zeros before it leads back to the same place.
    let mut bytes = encode(&[b'x'; 98]);
    let last = bytes.len() - 1;
    assert_eq!(bytes[last], 100);
    bytes[last - 1] = 0;
    bytes[last] = 99 | 0x80;
    assert_eq!(start_of(&bytes, 0, bytes.len()), Some(0));
    assert_eq!(check(&bytes), None);
}

#[test]
fn find_skips_values() {
    let mut bytes = vec![];
    let mut pack = PackMut::new(&mut bytes);
    for text in ["a", "b", "b", "7", "7", "a", &"long".repeat(30), "c"] {
        pack.push_back(text.as_bytes());
    }
    let pack = pack.pack();
    let index = |needle: &[u8], skip| {
        let at = pack.find(needle, skip)?;
        (0..pack.len() as i64).find(|&index| pack.nth(index) == Some(at))
    };
    assert_eq!((index(b"b", 0), index(b"b", 1)), (Some(1), Some(2)));
    assert_eq!((index(b"7", 0), index(b"7", 1)), (Some(3), Some(4)));
    assert_eq!((index(b"a", 1), index(b"c", 0), index(b"c", 1)), (Some(0), Some(7), None));
    assert_eq!((index("long".repeat(30).as_bytes(), 1), index(b"8", 0)), (Some(6), None));
    let needle = Needle::new(b"a");
    let later = pack.nth(1).and_then(|at| pack.find_from(at, &needle, 0));
    assert_eq!(later, pack.nth(5));
}

#[test]
fn two_bytes_make_every_beginning_and_none_is_read_beyond_its_end() {
    for first in 0..=u8::MAX {
        for second in 0..=u8::MAX {
            let bytes = [1, 0, first, second];
            let pack = Pack::new(&bytes);
            let whole = pack.iter().map(Element::len).sum::<usize>();
            assert!(whole <= 5, "{bytes:?}");
            assert!(pack.find(b"xy", 0).is_none() && pack.nth(1).is_none());
            assert!(pack.iter().next_back().map_or(0, Element::len) <= 5);
        }
    }
}
