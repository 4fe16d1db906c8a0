//! Fixtures for the tests in the modules named `zset`.

use crate::support::script::word;
use proptest::prelude::*;
use proptest::sample::select;

/// `l` holds one score only, so that its lexical ranges are defined; `s` is a string.
pub(crate) fn key() -> impl Strategy<Value = String> {
    word(&["a", "a", "b", "b", "c", "d", "s"])
}

/// Few members, one of which makes any sorted set large.
pub(crate) fn member() -> impl Strategy<Value = String> {
    prop_oneof![
        12 => (0..40u32).prop_map(|n| format!("m{n}")),
        4 => (-3..20i32).prop_map(|n| n.to_string()),
        1 => Just("long".repeat(17)),
        1 => word(&["", "-0", "m"]),
    ]
}

/// Sums and products of these are exact, so that Redis 7.0 formats them as 7.2 does.
pub(crate) fn score() -> impl Strategy<Value = String> {
    prop_oneof![
        10 => (-12..12i32).prop_map(|n| (f64::from(n) / 4.0).to_string()),
        2 => (-1_000_000_000_000i64..1_000_000_000_000).prop_map(|n| n.to_string()),
        1 => word(&["inf", "-inf", "+1", "1e3", "0x10", "-0"]),
    ]
}

pub(crate) fn any_score() -> impl Strategy<Value = String> {
    prop_oneof![12 => score(), 1 => word(&["nan", "", "x", "1x", " 1", "1e999"])]
}

pub(crate) fn bound() -> impl Strategy<Value = String> {
    prop_oneof![
        6 => score(),
        3 => score().prop_map(|score| format!("({score}")),
        1 => word(&["", "(", "nan", "x", "1e999", "((1"]),
    ]
}

pub(crate) fn lex() -> impl Strategy<Value = String> {
    prop_oneof![
        4 => member().prop_map(|member| format!("[{member}")),
        4 => member().prop_map(|member| format!("({member}")),
        2 => word(&["-", "+"]),
        1 => word(&["", "x", "++", "[", "("]),
    ]
}

pub(crate) fn rank() -> impl Strategy<Value = String> {
    prop_oneof![
        8 => (-50..50i32).prop_map(|n| n.to_string()),
        1 => word(&["x", "", "9223372036854775807", "-9223372036854775808", "1.5"]),
    ]
}

pub(crate) fn limit() -> impl Strategy<Value = String> {
    prop_oneof![
        3 => Just(String::new()),
        3 => (-1..9i32, -2..30i32).prop_map(|(offset, count)| format!(" limit {offset} {count}")),
        1 => word(&[" limit", " limit 1", " limit x 1", " limit 0 -1"]),
    ]
}

pub(crate) fn optional(words: &'static [&'static str]) -> impl Strategy<Value = String> {
    prop_oneof![2 => Just(String::new()), 3 => select(words).prop_map(|word| format!(" {word}"))]
}

pub(crate) fn keys() -> impl Strategy<Value = String> {
    let keys = || prop::collection::vec(word(&["a", "b", "c", "d", "l", "t", "none"]), 1..4);
    prop_oneof![
        12 => keys().prop_map(|keys| format!("{} {}", keys.len(), keys.join(" "))),
        1 => keys().prop_map(|keys| format!("{} {}", keys.len() + 1, keys.join(" "))),
        1 => word(&["0 a", "x a", "-1 a", "1 s", "2 a s"]),
    ]
}

pub(crate) fn adding() -> impl Strategy<Value = String> {
    let options = prop_oneof![
        4 => Just(""),
        4 => select(vec!["nx ", "xx ", "gt ", "lt ", "ch ", "incr ", "gt ch ", "xx incr "]),
        1 => select(vec!["nx xx ", "gt lt ", "nx gt ", "xx lt ch ", "lt incr "]),
    ];
    let pairs = prop::collection::vec((any_score(), member()), 1..12);
    let pairs = pairs.prop_map(|pairs| {
        pairs.iter().map(|(score, member)| format!(" {score} {member}")).collect::<String>()
    });
    prop_oneof![
        10 => (key(), options, pairs).prop_map(|(key, options, pairs)| {
            format!("zadd {key} {options}{}", pairs.trim_start())
        }),
        4 => (key(), any_score(), member())
            .prop_map(|(key, score, member)| format!("zincrby {key} {score} {member}")),
        4 => (key(), word(&["", "gt ", "lt ", "nx ", "xx "]), score(), member())
            .prop_map(|(key, option, score, member)| {
                format!("zadd {key} {option}incr {score} {member}")
            }),
        5 => prop::collection::vec(member(), 1..9)
            .prop_map(|members| format!("zadd l 0 {}", members.join(" 0 "))),
        2 => prop::collection::vec(member(), 1..9)
            .prop_map(|members| format!("sadd t {}", members.join(" "))),
        1 => word(&["zadd a", "zadd a 1", "zadd a 1 x 2", "zadd a nx", "zadd a incr 1 x 2 y",
            "set s text", "zadd b 0 ", "del a", "del b"]),
    ]
}

pub(crate) fn reading() -> impl Strategy<Value = String> {
    let name = |words| word(words);
    let options = || optional(&["withscores", "rev", "byscore", "bylex", "withscores rev"]);
    prop_oneof![
        2 => (name(&["zscore", "zrank", "zrevrank", "zmscore"]), key(), member())
            .prop_map(|(name, key, member)| format!("{name} {key} {member}")),
        1 => (name(&["zcard", "type", "object encoding", "zcard"]), key())
            .prop_map(|(name, key)| format!("{name} {key}")),
        1 => (key(), bound(), bound()).prop_map(|(key, a, b)| format!("zcount {key} {a} {b}")),
        1 => (lex(), lex()).prop_map(|(a, b)| format!("zlexcount l {a} {b}")),
        2 => (name(&["zrange", "zrevrange"]), key(), rank(), rank(), options(), limit()).prop_map(
            |(name, key, a, b, options, limit)| format!("{name} {key} {a} {b}{options}{limit}")
        ),
        2 => (key(), bound(), bound(), optional(&["withscores"]), optional(&["rev"]), limit())
            .prop_map(|(key, a, b, scores, rev, limit)| {
                format!("zrange {key} {a} {b} byscore{rev}{scores}{limit}")
            }),
        2 => (lex(), lex(), optional(&["rev"]), limit())
            .prop_map(|(a, b, rev, limit)| format!("zrange l {a} {b} bylex{rev}{limit}")),
        2 => (name(&["zrangebyscore", "zrevrangebyscore"]), key(), bound(), bound(),
            optional(&["withscores", "withscores limit 1 3", "rev"]), limit()).prop_map(
            |(name, key, a, b, options, limit)| format!("{name} {key} {a} {b}{options}{limit}")
        ),
        2 => (name(&["zrangebylex", "zrevrangebylex"]), lex(), lex(), limit())
            .prop_map(|(name, a, b, limit)| format!("{name} l {a} {b}{limit}")),
        1 => (key(), optional(&["100", "100 withscores", "0", "x", "1 2 3", "-0", "5 x",
            "-9223372036854775808", "-9223372036854775807 withscores"]))
            .prop_map(|(key, count)| format!("zrandmember {key}{count}"))
            // A single member is whichever.
            .prop_filter("by chance", |line| line.split(' ').count() > 2),
        1 => (word(&["a", "c", "none", "s"]), optional(&["match m*", "count 0", "match *1*",
            "type zset", "count"]))
            .prop_map(|(key, options)| format!("zscan {key} 0 count 500{options}")),
    ]
}

pub(crate) fn changing() -> impl Strategy<Value = String> {
    let weights = || optional(&["weights 2", "weights 2 0.5", "weights 1 -1 4", "weights x 1"]);
    let aggregate =
        || optional(&["aggregate min", "aggregate max", "aggregate sum", "aggregate x"]);
    prop_oneof![
        2 => (key(), prop::collection::vec(member(), 1..6))
            .prop_map(|(key, members)| format!("zrem {key} {}", members.join(" "))),
        1 => (key(), rank(), rank())
            .prop_map(|(key, a, b)| format!("zremrangebyrank {key} {a} {b}")),
        1 => (key(), bound(), bound())
            .prop_map(|(key, a, b)| format!("zremrangebyscore {key} {a} {b}")),
        1 => (lex(), lex()).prop_map(|(a, b)| format!("zremrangebylex l {a} {b}")),
        2 => (word(&["zpopmin", "zpopmax"]), key(), optional(&["0", "1", "5", "100", "-1", "x"]))
            .prop_map(|(name, key, count)| format!("{name} {key}{count}")),
        1 => (keys(), word(&["min", "max", "x"]), optional(&["count 3", "count 0", "count", "x",
            "count 1 count 1"]))
            .prop_map(|(keys, end, count)| format!("zmpop {keys} {end}{count}")),
        3 => (word(&["zunionstore", "zinterstore"]), word(&["a", "c", "d"]), keys(), weights(),
            aggregate()).prop_map(|(name, to, keys, weights, aggregate)| {
                format!("{name} {to} {keys}{weights}{aggregate}")
            }),
        3 => (word(&["zunion", "zinter"]), keys(), weights(), aggregate(),
            optional(&["withscores"])).prop_map(|(name, keys, weights, aggregate, scores)| {
                format!("{name} {keys}{weights}{aggregate}{scores}")
            }),
        1 => (word(&["zdiff", "zdiffstore d"]), keys(), optional(&["withscores"]))
            .prop_map(|(name, keys, scores)| format!("{name} {keys}{scores}")),
        1 => (keys(), optional(&["limit 0", "limit 2", "limit -1", "limit x", "limit"]))
            .prop_map(|(keys, limit)| format!("zintercard {keys}{limit}")),
        1 => (word(&["c", "d", "s"]), word(&["a", "b", "s", "none"]), rank(), rank(),
            optional(&["rev", "withscores"]))
            .prop_map(|(to, from, a, b, rev)| format!("zrangestore {to} {from} {a} {b}{rev}")),
        1 => (bound(), bound(), optional(&["rev"]), limit())
            .prop_map(|(a, b, rev, limit)| format!("zrangestore d a {a} {b} byscore{rev}{limit}")),
    ]
}

/// Valid and invalid sorted set commands.
pub(crate) fn line() -> impl Strategy<Value = String> {
    prop_oneof![5 => adding(), 4 => reading(), 4 => changing()]
}
