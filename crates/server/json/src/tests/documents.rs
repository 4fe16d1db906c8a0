//! Parsing, loading, sharing and freeing documents.

use proptest::prelude::*;

use super::{Key, document, text, wide_object};
use crate::{Document, Error, Read, View};

#[test]
fn text_becomes_canonical() {
    for extreme in ["-1.2345678901234568e-300", "-1.7976931348623157e308", "5e-324", "0.00001"] {
        assert_eq!(text(&document(extreme)), extreme);
    }
    let input = r#" [ 1E2, -0, 1e16, 1e-7, 18446744073709551615, 18446744073709551616,
        "\u00e9\/\u001f\ud83d\ude00\b", {"a": 1, "b": 2, "\u0061": 3} ] "#;
    let numbers = "100.0,-0.0,1e16,1e-7,18446744073709551615,1.8446744073709552e19";
    assert_eq!(text(&document(input)), format!(r#"[{numbers},"é/\u001f😀\b",{{"a":3,"b":2}}]"#));
}

#[test]
fn a_repeated_name_in_a_wide_object_keeps_its_position() {
    let object = wide_object(200);
    let repeated = object.replace('}', r#","k7":null}"#);
    assert_eq!(text(&document(&repeated)), object.replace(":7,", ":null,"));
}

#[test]
fn invalid_text_is_refused() {
    for input in [&b""[..], b"1 2", b"[1,]", b"1e999", b"NaN", b"\"\xff\"", b"\"\\ud800\""] {
        assert!(matches!(Document::parse(input), Err(Error::InvalidText(_))), "{input:?}");
    }
    assert_eq!(text(&Document::load_text(b"\"\xff\"").unwrap()), "\"\u{fffd}\"");
}

#[test]
fn views_list_children_in_order() {
    for len in [2, 200] {
        let document = document(&wide_object(len));
        let View::Object(members) = document.root().view() else { panic!() };
        assert_eq!(members.len(), len);
        for (number, (name, value)) in (0..).zip(members) {
            assert_eq!(name, format!("k{number}"));
            assert!(matches!(value.view(), View::Integer(value) if value == number));
        }
    }
}

#[test]
fn cbor_with_typed_arrays_loads() {
    let cases: [(&[u8], &str); 6] = [
        (b"\xa2\x61a\x83\xf4\xf5\xf6\x61\"\x39\x03\xe7", r#"{"a":[false,true,null],"\"":-1000}"#),
        (b"\x82\xf9\xc4\x00\xfb\x3f\xf1\x99\x99\x99\x99\x99\x9a", "[-4.0,1.1]"),
        (b"\xd8\x55\x48\x00\x00\xc0\x3f\x00\x00\x20\xc1", "[1.5,-10.0]"),
        (b"\xd8\x54\x44\x00\x3c\x01\x00", "[1.0,5.960464477539063e-8]"),
        (b"\x82\xd8\x4d\x42\xfe\xff\xd8\x41\x42\xff\xfe", "[[-2],[65534]]"),
        (b"\xd8\x47\x48\xff\xff\xff\xff\xff\xff\xff\xff", "[18446744073709551615]"),
    ];
    for (bytes, expected) in cases {
        assert_eq!(text(&Document::load_binary(bytes).unwrap()), expected);
        assert!(Document::load_binary(&bytes[..bytes.len() - 1]).is_err());
    }
    let endless = b"\x9b\xff\xff\xff\xff\xff\xff\xff\xff";
    for bytes in [&b"\x01\x01"[..], b"\xa1\x01\x01", b"\xf9\x7c\x00", endless, &[0x81; 100_000]] {
        assert!(matches!(Document::load_binary(bytes), Err(Error::InvalidBinary(_))));
    }
}

#[test]
fn a_change_copies_little_of_a_shared_document() {
    let array = vec!["1.23456789012"; 30_000].join(",");
    let mut key = Key::new(&format!(r#"{{"o":{},"a":[{array}]}}"#, wide_object(30_000)));
    let commands: [(&str, &[&str]); 5] = [
        ("SET", &["$.o.k15000", "true"]),
        ("SET", &["$.o.new", "true"]),
        ("DEL", &["$.o.k3"]),
        ("ARRINSERT", &["$.a", "9", "1"]),
        ("ARRPOP", &["$.a", "0"]),
    ];
    for (name, args) in commands {
        let snapshot = key.document.clone().unwrap();
        key.run(name, args);
        let copied = key.document.as_mut().unwrap().take_copied();
        assert!((1..16_000).contains(&copied), "{name} copied {copied}");
        assert!(snapshot.free(&mut || ()) < 16_000);
        key.run(name, args);
        assert_eq!(key.document.as_mut().unwrap().take_copied(), 0);
    }
    let document = key.document.unwrap();
    assert!(crate::read_cost(Read::Get, &document, &[b"$.o.k9"]) < 100);
    assert!(crate::read_cost(Read::Get, &document, &[b"$.a[1,2]"]) < 1000);
    assert!(crate::read_cost(Read::ArrLen, &document, &[b"a"]) < 100);
    assert!(crate::read_cost(Read::Get, &document, &[b"$.a[*]"]) > 200_000);
    assert!(crate::read_cost(Read::Type, &document, &[b"$..x"]) > 500_000);

    let (footprint, mut pauses) = (document.footprint(), 0);
    assert_eq!(document.free(&mut || pauses += 1), footprint);
    assert!(pauses > 50);
}

proptest! {
    #[test]
    fn doubles_survive_text_exactly(bits: u64) {
        let value = f64::from_bits(bits);
        prop_assume!(value.is_finite());
        let loaded = Document::load_text(text(&document(&format!("{value:e}"))).as_bytes())?;
        prop_assert!(matches!(loaded.root().view(), View::Float(value) if value.to_bits() == bits));
    }

    #[test]
    fn arbitrary_bytes_load_or_fail(bytes in prop::collection::vec(any::<u8>(), 0..12)) {
        if let Ok(loaded) = Document::load_binary(&bytes) {
            prop_assert_eq!(text(&document(&text(&loaded))), text(&loaded));
        }
    }
}
