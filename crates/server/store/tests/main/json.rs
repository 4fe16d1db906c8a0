//! JSON documents as keys: effects, the generic commands, and every format that stores them.

use crate::support::harness::Store;
use crate::support::rdb::{ALL, load, save, settings};
use store::command::Expired;
use store::rdb::{Item, LoadOptions, Reader, payload};

const DOCUMENT: &str = r#"{"n":1,"f":0.1,"s":"é\n","on":true,"a":[1,[2],{"n":null}]}"#;

fn with_document() -> Store {
    let mut store = Store::new(false);
    store.check_shown(&[(&format!("JSON.SET doc $ {DOCUMENT}"), "+OK")]);
    store
}

#[test]
fn each_write_is_replicated_and_announced_only_if_it_changes_the_document() {
    let (mut primary, mut replica) = (Store::new(false), Store::new(false));
    replica.expired = Expired::Ignore;
    for (line, events) in [
        (&*format!("JSON.SET doc $ {DOCUMENT}"), "n:new doc,d:json.set doc"),
        ("JSON.SET doc $.n 5 NX", ""),
        ("JSON.SET none $.n 5", ""),
        ("JSON.SET doc $.n {", ""),
        ("JSON.NUMINCRBY doc $.f 0.2", "d:json.numincrby doc"),
        ("JSON.NUMINCRBY doc $.s 1", ""),
        ("JSON.TOGGLE doc $.on", "d:json.toggle doc"),
        ("JSON.ARRAPPEND doc $.a 7", "d:json.arrappend doc"),
        ("JSON.ARRPOP doc $.a 0", "d:json.arrpop doc"),
        (r#"JSON.MERGE doc $ {"s":null}"#, "d:json.merge doc"),
        ("JSON.MSET doc $.n 2 new $ [] doc $.m 3", "d:json.mset doc,n:new new,d:json.mset new"),
        ("JSON.DEL doc $.none", ""),
        ("JSON.FORGET doc $..n", "d:json.del doc"),
        ("JSON.DEL new", "d:json.del new"),
    ] {
        let outcome = primary.replicate(line, &mut replica);
        assert_eq!(outcome.events.join(","), events, "{line}");
        assert_eq!(outcome.effects.is_empty(), events.is_empty(), "{line}");
        primary.assert_no_difference(&replica, line);
    }
    replica.check_shown(&[
        ("JSON.GET doc", r#"{"f":0.30000000000000004,"on":false,"a":[[2],{},7],"m":3}"#),
        ("DBSIZE", ":1"),
    ]);
}

#[test]
fn a_failing_mset_changes_no_key() {
    let mut store = with_document();
    store.line("SET text v");
    for rest in ["text $ 1", "other $ {", "none $.a 1", "incomplete $"] {
        let outcome = store.line(&format!("JSON.MSET doc $.n 9 new $ 1 {rest}"));
        assert!(outcome.reply.starts_with(b"-") && outcome.effects.is_empty(), "{rest}");
        store.check_shown(&[("JSON.MGET doc new text $.n", "[[1] (null) (null)]")]);
    }
}

#[test]
fn a_document_is_an_ordinary_key() {
    with_document().check_shown(&[
        ("TYPE doc", "+ReJSON-RL"),
        ("SCAN 0 TYPE rejson-rl", "[0 [doc]]"),
        ("GET doc", "-WRONGTYPE Operation against a key holding the wrong kind of value"),
        ("PEXPIRE doc 5000", ":1"),
        ("COPY doc copy", ":1"),
        ("JSON.SET copy $.a[1][0] 3", "+OK"),
        ("JSON.MGET doc copy $.a[1]", "[[[2]] [[3]]]"),
        ("JSON.SET doc $ 7", "+OK"),
        ("JSON.MSET doc $ 8", "+OK"),
        ("RENAME doc moved", "+OK"),
        ("PTTL moved", ":5000"),
        ("JSON.GET moved", "8"),
        ("SET moved text", "+OK"),
        ("JSON.SET moved $ 1", "-Existing key has wrong Redis type"),
    ]);
}

#[test]
fn watch_sees_only_a_real_change() {
    let mut store = with_document();
    let before = store.keyspace.watch(0, b"doc");
    store.line("JSON.SET doc $.n 5 NX");
    assert_eq!(store.keyspace.touched(0, b"doc"), before);
    store.line("JSON.SET doc $.n 5");
    assert!(store.keyspace.touched(0, b"doc") > before);
}

#[test]
fn every_format_keeps_a_document() {
    let mut store = with_document();
    // The RDB encoding of this text is an integer.
    store.line("JSON.SET number $ 12");
    let mut copies = [(); 3].map(|()| Store::new(false));
    copies[0].keyspace = load(&save(&mut store.keyspace, ALL), &[1], LoadOptions::default()).0;
    copies[1].replay_aof_of(&mut store);
    for key in [&b"doc"[..], b"number"] {
        assert_eq!(copies[2].run(&[b"RESTORE", key, b"0", &store.dump(key)]).reply, b"+OK\r\n");
    }
    for copy in &mut copies {
        copy.check_shown(&[("JSON.GET doc", DOCUMENT), ("JSON.GET number", "12")]);
    }
}

/// The type, the ID of `ReJSON-RL` with this version, and one string.
fn module_value(version: u8, text: &[u8]) -> Vec<u8> {
    let id = [0x81, 0x45, 0xE2, 0x52, 0x38, 0xDF, 0x91, 0x2C, version];
    [&[7][..], &id, &[5, text.len() as u8], text, &[0]].concat()
}

#[test]
fn a_payload_has_the_layout_of_redis_and_a_wrong_one_is_named() {
    let mut store = Store::new(false);
    store.line("JSON.SET doc $ [1]");
    assert!(store.dump(b"doc").starts_with(&module_value(3, b"[1]")));
    let error = |value: Vec<u8>| {
        let unchecked = [&value[..], &[10, 0], &[0; 8]].concat();
        payload::decode(&unchecked, &settings()).unwrap_err().to_string()
    };
    assert!(error(module_value(3, b"[1")).contains("corrupt encoding"));
    assert!(error(module_value(9, b"[1]")).contains("ReJSON-RL, in encoding version 9"));
}

#[test]
fn a_document_too_large_to_decode_is_passed_on_as_a_payload() {
    let mut store = Store::new(false);
    let text = format!("{:?}", Vec::from_iter(0..100_000)).replace(' ', "");
    store.line(&format!("JSON.SET doc $ {text}"));
    let (mut reader, mut dump) = (Reader::bounded(settings(), 1000), Vec::new());
    for mut piece in save(&mut store.keyspace, ALL).chunks(500) {
        while let Some(item) = reader.next(&mut piece).unwrap() {
            match item {
                Item::PayloadPart(part) => dump.extend(part),
                Item::Oversized(key) => dump.extend(key.value.into_bytes()),
                _ => {}
            }
        }
    }
    assert_eq!(store.run(&[b"RESTORE", b"copy", b"0", &dump]).reply, b"+OK\r\n");
    assert!(store.show("JSON.GET copy") == text);
}

#[test]
fn a_replica_keeps_an_emptied_document_only_if_its_primary_does() {
    for (is_like_valkey, kept) in [(true, "[]"), (false, "(null)")] {
        let mut replica = Store::new(false);
        replica.expired = Expired::Ignore;
        replica.counters.primary_is_like_valkey = is_like_valkey;
        replica.check_shown(&[
            ("JSON.SET doc $ [1]", "+OK"),
            ("JSON.DEL doc $[0]", ":1"),
            ("JSON.GET doc", kept),
        ]);
    }
    let mut primary = Store::new(false);
    primary.line("JSON.SET doc $ [1]");
    assert_eq!(primary.line("JSON.DEL doc $[0]").effects, ["DEL doc"]);
}
