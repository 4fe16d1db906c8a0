//! SORT and SORT_RO.

use crate::support::harness::{Store, value};
use store::command::Expired;
use wire::value::Value;

/// The elements of a reply, joined by spaces; a null is shown as `nil`.
fn words(store: &mut Store, line: &str) -> String {
    let Value::Array(items) = value(&store.line(line).reply) else { panic!("{line}: no array") };
    let word = |item: &Value| match item {
        Value::Null => "nil".to_owned(),
        _ => String::from_utf8_lossy(item.as_bytes().expect("a string")).into_owned(),
    };
    items.iter().map(word).collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn sorts(store: &mut Store, lines: &[(&str, &str)]) {
    for (line, elements) in lines {
        assert_eq!(words(store, line), *elements, "{line}");
    }
}

fn filled(slotted: bool) -> Store {
    let mut store = Store::new(slotted);
    for line in ["rpush l 3 10 1 2", "sadd s 3 10 1 2", "zadd z 4 3 3 10 2 1 1 2"] {
        store.line(line);
    }
    store
}

#[test]
fn invalid_arguments_return_errors() {
    let store = &mut filled(false);
    let (syntax, integer) = ("-ERR syntax error", "-ERR value is not an integer or out of range");
    store.check(&[
        ("sort l by", syntax),
        ("sort l get", syntax),
        ("sort l limit 1", syntax),
        ("sort l limit x", syntax),
        ("sort l limit x 1", integer),
        ("sort l limit 1 x foo", integer),
        ("sort l foo", syntax),
        ("sort_ro l store d", syntax),
        ("sort none", "*0"),
        ("sort none foo", syntax),
        ("set str 1", "+OK"),
        ("sort str foo", syntax),
    ]);
    let wrong = "-WRONGTYPE Operation against a key holding the wrong kind of value";
    for line in ["sort str", "sort str by nosort", "sort_ro str alpha store_"] {
        let expected = if line.ends_with('_') { syntax } else { wrong };
        store.check(&[(line, expected)]);
    }
    let score = "-ERR One or more scores can't be converted into double";
    store.check(&[("rpush words a b", ":2"), ("sort words", score)]);
    store.check(&[("sort words limit 0 0", score), ("sort words store d", score)]);
    store.check(&[("set w_1 x", "+OK"), ("sort l by w_*", score)]);
}

#[test]
fn elements_are_sorted_by_value() {
    sorts(
        &mut filled(false),
        &[
            ("sort l", "1 2 3 10"),
            ("sort l desc", "10 3 2 1"),
            ("sort_ro l desc asc", "1 2 3 10"),
            ("sort l alpha", "1 10 2 3"),
            ("sort s alpha desc", "3 2 10 1"),
            ("sort z", "1 2 3 10"),
            ("sort l limit 1 2", "2 3"),
            ("sort l desc limit 1 2", "3 2"),
            ("sort l limit -5 2", "1 2"),
            ("sort l limit 3 -1", "10"),
            ("sort l limit 4 10", ""),
            ("sort l limit 9223372036854775807 9223372036854775807", ""),
            ("sort l limit 0 0", ""),
        ],
    );
}

#[test]
fn elements_can_be_left_unsorted() {
    sorts(
        &mut filled(false),
        &[
            ("sort l by nosort", "3 10 1 2"),
            ("sort l by nosort desc", "2 1 10 3"),
            ("sort l by nosort limit 1 2", "10 1"),
            ("sort l by nosort desc limit 1 2", "1 10"),
            ("sort l by nosort limit 9 1", ""),
            ("sort l by nosort desc limit 9 1", ""),
            ("sort z by nosort", "2 1 10 3"),
            ("sort z by nosort desc limit 0 2", "3 10"),
            ("sort s by nosort limit 1 2", "2 3"),
        ],
    );
}

#[test]
fn by_and_get_read_other_keys() {
    let store = &mut filled(false);
    for line in
        ["mset w_1 5 w_2 -1e3 w_10 0x10 n_1 one n_2 two", "hset o_1 f x g 2", "hset o_3 g 1"]
    {
        store.line(line);
    }
    sorts(
        store,
        &[
            // A missing weight counts as 0.
            ("sort l by w_*", "2 3 1 10"),
            ("sort l by w_* desc limit 0 2", "10 1"),
            ("sort l by w_* alpha", "3 2 10 1"),
            ("sort l by o_*->g", "10 2 3 1"),
            ("sort l by o_*->g limit 2 1", "3"),
            ("sort l get n_*", "one two nil nil"),
            ("sort l get # get n_* limit 0 2", "1 one 2 two"),
            ("sort l get o_*->f limit 0 1", "x"),
            ("sort l get o_*->none get o_* get n_*-> limit 0 1", "nil nil nil"),
            ("sort l get n_1", "nil nil nil nil"),
            ("sort l by # get #", "3 10 1 2"),
            // Equal weights: the elements themselves are compared.
            ("sort l by none_*", "1 10 2 3"),
            ("sort l by none_* desc", "3 2 10 1"),
            // Equal strings keep their order in the list.
            ("sort l by none_* alpha", "3 10 1 2"),
            ("sort l by none_* alpha desc limit 1 2", "10 1"),
            ("sort s by none_* alpha", "1 10 2 3"),
        ],
    );
}

#[test]
fn numbers_are_read_as_in_c() {
    let store = &mut Store::new(false);
    store.run(&[b"rpush", b"l", b"", b" \t\x0b1", b"-inf", b"0x2", b"-1\0x"]);
    sorts(store, &[("sort l", "-inf -1\0x   \t\x0b1 0x2")]);
    for odd in [&b"nan"[..], b" ", b"1 ", b"1e999"] {
        store.run(&[b"del", b"l"]);
        store.run(&[b"rpush", b"l", odd]);
        assert!(store.say("sort l").contains("converted"), "{odd:?}");
    }
}

#[test]
fn store_saves_the_result() {
    let store = &mut filled(false);
    let line = store.line("sort l store d");
    assert_eq!((&*line.reply, line.changes), (&b":4\r\n"[..], 4));
    assert_eq!(line.effects, ["sort l store d"]);
    store.line("expire d 10");
    store.line("set n_1 one");
    store.check(&[("sort l get n_* get # store x store d", ":8"), ("ttl d", ":-1")]);
    sorts(store, &[("lrange d 0 -1", "one 1  2  3  10")]);
    // The list that is sorted may be what is replaced, and so may a value of another type.
    store.check(&[("sort l desc store l", ":4"), ("sort s by nosort store s", ":4")]);
    sorts(store, &[("lrange l 0 -1", "10 3 2 1"), ("lrange s 0 -1", "1 10 2 3")]);
    // An empty result removes the key.
    let line = store.line("sort none store d");
    assert_eq!((&*line.reply, line.changes, line.effects.len()), (&b":0\r\n"[..], 1, 1));
    let line = store.line("sort none store d");
    assert_eq!((&*line.reply, line.changes, line.effects.len()), (&b":0\r\n"[..], 0, 0));
    store.check(&[("exists d", ":0")]);
}

#[test]
fn expired_keys_are_treated_as_missing() {
    let store = &mut filled(false);
    store.line("set n_1 one px 1");
    store.now += 10;
    store.expired = Expired::Hide;
    sorts(store, &[("sort l get n_* limit 0 1", "nil")]);
    store.expired = Expired::Delete;
    assert_eq!(store.line("sort l get n_*").effects, ["DEL n_1"]);
    let line = store.line("sort l get n_* store d");
    assert_eq!(line.effects, ["sort l get n_* store d"]);
}

#[test]
fn limit_sorts_a_large_input_partially() {
    let store = &mut Store::new(false);
    let numbers: Vec<String> = (0..3000).map(|n| (n * 7919 % 3000).to_string()).collect();
    let mut line = vec![&b"rpush"[..], b"l"];
    line.extend(numbers.iter().map(String::as_bytes));
    store.run(&line);
    sorts(store, &[("sort l limit 1500 3", "1500 1501 1502")]);
    sorts(store, &[("sort l desc limit 0 3", "2999 2998 2997")]);
    assert_eq!(store.say("sort l store d"), ":3000\r\n");
    sorts(store, &[("lrange d 2000 2001", "2000 2001")]);
    assert_eq!(store.say("object encoding d"), "$9\r\nquicklist\r\n");
}

#[test]
fn key_patterns_of_other_slots_are_rejected_in_cluster_mode() {
    let store = &mut filled(true);
    let reason =
        "denied in Cluster mode when keys formed by the pattern may be in different slots.";
    store.check(&[
        ("sort l by w_*", &format!("-ERR BY option of SORT {reason}")),
        ("sort l get {m}*", &format!("-ERR GET option of SORT {reason}")),
        ("sort l by", "-ERR syntax error"),
    ]);
    sorts(store, &[("sort l", "1 2 3 10"), ("sort l by nosort get #", "3 10 1 2")]);
}
