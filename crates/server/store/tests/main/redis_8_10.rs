//! The commands and RDB types of Redis 8.10, as its documentation and source describe them.

use crate::rdb::corruption::file;
use crate::rdb::old::listpack;
use crate::support::harness::Store;
use crate::support::rdb::{items, load, settings};
use store::rdb::{ErrorKind, LoadOptions, Reader, crc64};
use store::thresholds::VersionCheck;

#[test]
fn lmovem_orders_the_elements_and_its_effects_do_the_same() {
    for (arguments, reply, lists) in [
        ("b LEFT LEFT COUNT 2 OBO", "[2 1]", "[3] [2 1 x]"),
        ("b LEFT LEFT COUNT 2 BULK", "[1 2]", "[3] [1 2 x]"),
        ("b LEFT RIGHT EXACTLY 2 OBO", "[1 2]", "[3] [x 1 2]"),
        ("b RIGHT LEFT COUNT 2 OBO", "[2 3]", "[1] [2 3 x]"),
        ("b RIGHT RIGHT COUNT 9 OBO", "[3 2 1]", "[] [x 3 2 1]"),
        ("b RIGHT RIGHT COUNT 2 BULK", "[2 3]", "[1] [x 2 3]"),
        ("b RIGHT LEFT", "[3]", "[1 2] [3 x]"),
        ("a LEFT RIGHT COUNT 2 BULK", "[1 2]", "[3 1 2] [x]"),
        ("a LEFT LEFT COUNT 3 OBO", "[3 2 1]", "[3 2 1] [x]"),
        ("b LEFT LEFT EXACTLY 4 BULK", "(null)", "[1 2 3] [x]"),
        ("s LEFT LEFT", "-WRONGTYPE", "[1 2 3] [x]"),
        ("b LEFT LEFT COUNT 0 OBO", "-ERR count should be greater than 0", "[1 2 3] [x]"),
        ("b LEFT LEFT COUNT 1", "-ERR syntax error", "[1 2 3] [x]"),
    ] {
        let mut stores = [(); 2].map(|()| Store::new(false));
        for line in ["RPUSH a 1 2 3", "RPUSH b x", "SET s v", "EXPIRE a 9"] {
            for store in &mut stores {
                drop(store.line(line));
            }
        }
        let outcome = stores[0].line(&format!("LMOVEM a {arguments}"));
        let shown = testkit::client::show(&crate::support::harness::value(&outcome.reply));
        assert!(shown.starts_with(reply), "{arguments}: {shown}");
        outcome.effects.iter().for_each(|effect| drop(stores[1].line(effect)));
        for store in &mut stores {
            let found = ["a", "b"].map(|key| store.show(&format!("LRANGE {key} 0 -1")));
            assert_eq!(found.join(" "), lists, "{arguments}");
            assert_ne!(store.show("TTL a"), ":-1", "{arguments}");
        }
    }
}

#[test]
fn unions_and_differences_are_counted() {
    let mut store = Store::new(false);
    for line in &["SADD a 1 2 3 4", "SADD b 3 4 5"] {
        drop(store.line(line));
    }
    let lines = [
        ("SUNIONCARD 3 a b none", ":5"),
        ("SUNIONCARD 2 a b APPROX LIMIT 3", ":3"),
        ("SDIFFCARD 2 a b LIMIT 0", ":2"),
        ("SDIFFCARD 2 a b LIMIT 1", ":1"),
        ("SDIFFCARD 2 none a", ":0"),
        ("SDIFFCARD 1 a APPROX", "-ERR syntax error"),
    ];
    store.check_shown(&lines);
}

#[test]
fn maxcount_and_maxsize_limit_all_streams_together() {
    let mut store = Store::new(false);
    for key in ["a", "b", "c"] {
        (1..=2).for_each(|id| drop(store.line(&format!("XADD {key} {id} f v"))));
        store.line(&format!("XGROUP CREATE {key} g 0"));
    }
    let (one, three) = ("[[a [[1-0 [f v]]]]]", "[[a [[1-0 [f v]] [2-0 [f v]]]] [b [[1-0 [f v]]]]]");
    let lines = [
        ("XREAD MAXCOUNT 3 STREAMS a b c 0 0 0", three),
        ("XREAD MAXSIZE 1 STREAMS a b c 0 0 0", one),
        ("XREAD MAXSIZE 100 STREAMS a b c 0 0 0", three),
        ("XREADGROUP GROUP g x MAXCOUNT 3 STREAMS a b c > > >", three),
        ("XREADGROUP GROUP g x MAXSIZE 1 STREAMS a b c 0 0 0", one),
        ("XREADGROUP GROUP g x MAXCOUNT 1 STREAMS b c > >", "[[b [[2-0 [f v]]]]]"),
        ("XREAD MAXSIZE 0 STREAMS a 0", "-ERR MAXSIZE must be a positive integer"),
        (
            "XREAD COUNT 2 MAXCOUNT 1 STREAMS a 0",
            "-ERR MAXCOUNT must be greater than or equal to COUNT",
        ),
    ];
    store.check_shown(&lines);
}

fn string(bytes: &[u8]) -> Vec<u8> {
    [&[bytes.len() as u8], bytes].concat()
}

#[test]
fn hashes_with_templates_become_ordinary_ones() {
    let (names, values) = (b"\x02\x01f\x02gg", string(&listpack(&["7", "1", "text"])));
    let (array, packed_names) = (b"\xC0\x01\x04text", string(&listpack(&["f", "gg"])));
    let template = [&[242, 7], &names[..]].concat();
    let body = [&template[..], b"\x1e\x01a", &values, b"\x20\x01b\x07", array].concat();
    let mut store = Store::new(false);
    store.keyspace = load(&file(15, &body), &[1], LoadOptions::default()).0;
    let payloads =
        [[&[29, 0], &packed_names[..], &values].concat(), [&[31, 1], &names[..], array].concat()];
    for (key, mut payload) in [b"c", b"d"].into_iter().zip(payloads) {
        payload.extend([15, 0]);
        payload.extend(crc64::checksum(&payload).to_le_bytes());
        assert_eq!(store.run(&[b"RESTORE", key, b"0", &payload]).reply, b"+OK\r\n");
    }
    for key in ["a", "b", "c", "d"] {
        assert_eq!(store.show(&format!("HGETALL {key}")), "[f 1 gg text]");
    }
    let short = [&template[..], b"\x1e\x01a", &string(&listpack(&["7", "1"]))].concat();
    for bad in [&body[template.len()..], &template.repeat(2), &short, &[242, 7, 0]] {
        let error = items(&file(15, bad), &[3]).expect_err("it is refused").to_string();
        assert!(error.contains("its template is invalid"), "{error}");
    }
}

#[test]
fn what_redis_8_12_and_valkey_9_2_have_added_is_refused_by_name() {
    let mut strict = settings();
    strict.thresholds.rdb.version_check = VersionCheck::Strict;
    for header in [b"REDIS0017", b"VALKEY081"] {
        assert!(Reader::new(strict.clone()).next(&mut &header[..]).is_ok());
    }
    let cases: [(&[u8], &str); 7] = [
        (b"REDIS0017\x21\x01k", "\"k\" has an unsupported type: native bitmap"),
        (b"REDIS0017\x22\x01k", "set (with expiring members)"),
        (b"REDIS0017\x23\x01k", "set (with expiring members)"),
        (b"REDIS0017\xF1\x00\x01k\x01v", "BLESS NO-EVICT"),
        (b"VALKEY081\x17\x01k", "\"k\" has an unsupported type: path hash"),
        (b"VCS\x01\x01\x00\x01\x04\x22", "compressed with LZ4"),
        (b"VCS\x01\x02\x00\x01\x28\xB5", "compressed with Zstandard"),
    ];
    for (file, name) in cases {
        let error = items(file, &[2]).expect_err("it is refused").kind;
        assert!(error.is_unsupported() && error.to_string().contains(name), "{error}");
    }
}

#[test]
fn a_later_version_is_read_until_an_unknown_type() {
    let string = b"\x00\x01k\x01v";
    for (version, header, unknown) in [(18, b"REDIS0018", 40), (82, b"VALKEY082", 242)] {
        let file = |body: &[u8]| [header, &string[..], body, b"\xFF", &[0; 8]].concat();
        assert_eq!(load(&file(b""), &[2], LoadOptions::default()).0.len(0), 1);
        let error = items(&file(&[unknown, 1, b'x']), &[2]).expect_err("it is refused").kind;
        assert!(error.is_unsupported());
        assert_eq!(error, ErrorKind::FutureType { version, code: unknown });
        let mut strict = settings();
        strict.thresholds.rdb.version_check = VersionCheck::Strict;
        let error = Reader::new(strict).next(&mut &file(b"")[..]).expect_err("it is refused");
        assert_eq!(error.kind, ErrorKind::Version(version));
    }
}
