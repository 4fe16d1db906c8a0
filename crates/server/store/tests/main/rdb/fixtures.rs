//! Files in RDB versions 12, 14 and 80 as commit fd2ae208 wrote them, and one with JSON and search
//! indexes from 0b414d85. Every later release must load them.

use crate::support::harness::Store;
use crate::support::rdb::load;
use store::rdb::LoadOptions;

/// When the files were written, in Unix milliseconds.
const WRITTEN: u64 = 1_798_299_822_000;

const VERSION_12: &[u8] = include_bytes!("../../fixtures/fd2ae208/12.rdb");
const VERSION_14: &[u8] = include_bytes!("../../fixtures/fd2ae208/14.rdb");
const VERSION_80: &[u8] = include_bytes!("../../fixtures/fd2ae208/80.rdb");

fn assert_replies(file: &[u8], expected: &[(&str, &str)]) {
    let mut store = Store::new(false);
    (store.keyspace, store.now) = (load(file, &[7], LoadOptions::default()).0, WRITTEN);
    store.check_shown(expected);
}

#[test]
fn hashes_keep_their_fields_and_expiries() {
    let large = format!("[1 {} 3]", "x".repeat(70));
    for file in [VERSION_12, VERSION_14, VERSION_80] {
        assert_replies(
            file,
            &[
                ("GET plain", "value"),
                ("HGETALL small", "[a 1 b two]"),
                ("HPEXPIRETIME small FIELDS 2 a b", "[:4102444800000 :-1]"),
                ("HMGET large a b c", &large),
                ("HPEXPIRETIME large FIELDS 3 a b c", "[:-1 :4102444800001 :4102444900000]"),
            ],
        );
    }
}

#[test]
fn a_stream_keeps_its_idempotent_ids_and_released_entries() {
    assert_replies(
        VERSION_14,
        &[
            ("XADD s IDMP producer first * f again", "1798299821448-0"),
            ("XRANGE s - +", "[[1-1 [f v]] [1-2 [f v]] [1798299821448-0 [f w]]]"),
            ("XPENDING s g 1-2 + 10", "[[1-2  :-1 :1]]"),
            ("XACK s g 1-1 1-2", ":2"),
        ],
    );
}

#[test]
fn documents_keep_their_values_and_indexes_their_definitions() {
    let note = r#"{"tags":["a","b"],"v":[97,98],"pi":3.14159,"text":"é\n","none":null,"on":true}"#;
    assert_replies(
        include_bytes!("../../fixtures/0b414d85/search.rdb"),
        &[
            ("JSON.GET note:1", note),
            ("FT._LIST", "[books notes]"),
            ("FT.SEARCH library @genre:{klassiker} NOCONTENT", "[:1 book:1]"),
            ("FT.SEARCH books zauberberge NOCONTENT", "[:1 book:1]"),
            ("FT.SEARCH notes ismissing(@tag) NOCONTENT DIALECT 2", "[:1 note:2]"),
        ],
    );
}
