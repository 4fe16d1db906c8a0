//! Fixtures for the tests in the modules named `lists`.

use proptest::prelude::*;
use proptest::sample::select;

pub(crate) fn key() -> impl Strategy<Value = String> {
    select(vec!["a", "b", "c"]).prop_map(String::from)
}

pub(crate) fn element() -> impl Strategy<Value = String> {
    let long = select(vec![60usize, 700, 4090, 8185, 8193, 20_000]).prop_map(|len| "y".repeat(len));
    prop_oneof![
        6 => "[xyz]".prop_map(String::from),
        3 => (0u8..20).prop_map(|n| n.to_string()),
        1 => Just(String::new()),
        1 => long,
    ]
}

pub(crate) fn index() -> impl Strategy<Value = String> {
    prop_oneof![
        9 => (-12i64..12).prop_map(|n| n.to_string()),
        1 => select(vec!["9223372036854775807", "-9223372036854775807", "-9223372036854775808"])
            .prop_map(String::from),
    ]
}

pub(crate) fn words<S: Strategy<Value = String>>(
    each: S,
    most: usize,
) -> impl Strategy<Value = String> {
    prop::collection::vec(each, 1..=most).prop_map(|words| words.join(" "))
}

/// A fully valid command, whose reply the model can predict.
pub(crate) fn right_line() -> impl Strategy<Value = String> {
    let side = || select(vec!["left", "RIGHT"]);
    let option = (select(vec!["rank", "COUNT", "maxlen"]), 0i64..5, any::<bool>()).prop_map(
        |(option, n, below)| match option {
            "rank" if below => format!("rank {}", -n - 1),
            "rank" => format!("rank {}", n + 1),
            _ => format!("{option} {n}"),
        },
    );
    prop_oneof![
        6 => (select(vec!["lpush", "rpush"]), key(), words(element(), 9))
            .prop_map(|(c, k, e)| format!("{c} {k} {e}")),
        1 => (select(vec!["lpushx", "rpushx"]), key(), words(element(), 3))
            .prop_map(|(c, k, e)| format!("{c} {k} {e}")),
        4 => (select(vec!["lpop", "rpop"]), key()).prop_map(|(c, k)| format!("{c} {k}")),
        2 => (select(vec!["lpop", "rpop"]), key(), 0u8..9)
            .prop_map(|(c, k, n)| format!("{c} {k} {n}")),
        3 => (select(vec!["lrange", "ltrim"]), key(), index(), index())
            .prop_map(|(c, k, a, b)| format!("{c} {k} {a} {b}")),
        1 => key().prop_map(|k| format!("llen {k}")),
        2 => (key(), index()).prop_map(|(k, n)| format!("lindex {k} {n}")),
        3 => (key(), index(), element()).prop_map(|(k, n, e)| format!("lset {k} {n} {e}")),
        3 => (key(), select(vec!["before", "AFTER"]), element(), element())
            .prop_map(|(k, c, p, e)| format!("linsert {k} {c} {p} {e}")),
        3 => (key(), -4i64..4, element()).prop_map(|(k, n, e)| format!("lrem {k} {n} {e}")),
        3 => (key(), element(), prop::collection::vec(option, 0..4))
            .prop_map(|(k, e, o)| [vec!["lpos".into(), k, e], o].concat().join(" ")),
        3 => (key(), key(), side(), side())
            .prop_map(|(a, b, from, to)| format!("lmove {a} {b} {from} {to}")),
        1 => (key(), key()).prop_map(|(a, b)| format!("rpoplpush {a} {b}")),
        2 => (words(key(), 3), side(), prop::option::of(1u8..6)).prop_map(|(k, s, n)| {
            let count = n.map_or(String::new(), |n| format!(" count {n}"));
            format!("lmpop {} {k} {s}{count}", k.split(' ').count())
        }),
    ]
}

/// Any command, valid or not.
pub(crate) fn line() -> impl Strategy<Value = String> {
    let command = select(vec![
        "lpush",
        "rpush",
        "lpushx",
        "lpop",
        "rpop",
        "lrange",
        "ltrim",
        "llen",
        "lindex",
        "lset",
        "linsert",
        "lrem",
        "lpos",
        "lmove",
        "rpoplpush",
        "lmpop",
    ]);
    let word = select(vec![
        "a",
        "b",
        "0",
        "1",
        "2",
        "-1",
        "x",
        "left",
        "right",
        "before",
        "after",
        "count",
        "rank",
        "maxlen",
        "9223372036854775807",
        "9223372036854775808",
        "+1",
        "",
    ]);
    let wrong = (command, key(), prop::collection::vec(word, 0..5))
        .prop_map(|(c, k, w)| [vec![c, &k], w].concat().join(" "));
    prop_oneof![
        8 => right_line(),
        2 => wrong,
        1 => (key(), element()).prop_map(|(k, e)| format!("set {k} {e}")),
        1 => key().prop_map(|k| format!("del {k}")),
        1 => (select(vec!["rename", "copy"]), key(), key())
            .prop_map(|(c, a, b)| format!("{c} {a} {b}")),
        1 => (select(vec!["get", "type", "object encoding", "persist", "strlen"]), key())
            .prop_map(|(c, k)| format!("{c} {k}")),
        1 => key().prop_map(|k| format!("expire {k} 1000")),
    ]
}
