//! Sorted set commands: their effects, and behaviour that Redis 7.0 does not have.

use crate::support::harness::Store;
use crate::support::zset::line;
use proptest::prelude::*;

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn replaying_effects_reproduces_the_zsets(script in prop::collection::vec(line(), 1..120)) {
        let (mut one, mut other) = (Store::new(false), Store::new(false));
        other.thresholds.zset_entries = 4;
        for line in &script {
            one.replicate(line, &mut other);
        }
        for key in ["a", "b", "c", "d", "l"] {
            let read = format!("zrange {key} 0 -1 withscores");
            // In the packed encoding, zero has no sign.
            let unsigned = |text: String| text.replace("$2\r\n-0\r\n", "$1\r\n0\r\n");
            prop_assert_eq!(unsigned(one.say(&read)), unsigned(other.say(&read)));
        }
    }
}

#[test]
fn ranks_come_with_scores_when_asked_for() {
    let mut store = Store::new(false);
    store.line("zadd a 1 x 2.5 y");
    assert_eq!(store.say("zrank a y withscore"), "*2\r\n:1\r\n$3\r\n2.5\r\n");
    assert_eq!(store.say("zrevrank a y WITHSCORE"), "*2\r\n:0\r\n$3\r\n2.5\r\n");
    assert_eq!(store.say("zrank a z withscore"), "*-1\r\n");
    assert_eq!(store.say("zrank none z withscore"), "*-1\r\n");
    assert_eq!(store.say("zrank a y withscores"), "-ERR syntax error\r\n");
    assert_eq!(store.say("zrank a y withscore x"), "-ERR syntax error\r\n");
}

#[test]
fn zadd_incr_returns_nil_when_an_option_prevents_the_update() {
    let mut store = Store::new(false);
    let nothing = "$-1\r\n";
    assert_eq!(store.say("zadd a xx incr 1 x"), nothing);
    assert_eq!(store.say("zadd a nx incr 1 x"), "$1\r\n1\r\n");
    for line in ["gt incr 0 x", "gt incr -1 x", "lt incr 0 x", "lt incr 1 x", "nx incr 1 x"] {
        assert_eq!(store.say(&format!("zadd a {line}")), nothing, "{line}");
    }
    assert_eq!(store.say("zadd a gt incr 1 x"), "$1\r\n2\r\n");
    assert_eq!(store.say("zadd a lt incr -4 x"), "$2\r\n-2\r\n");
}

#[test]
fn scores_use_the_shortest_round_trip_format() {
    let mut store = Store::new(false);
    for (score, spelled) in [("0.1", "0.1"), ("3.0", "3"), ("1e20", "1e+20"), ("-inf", "-inf")] {
        store.line(&format!("zadd a {score} x"));
        assert_eq!(store.say("zscore a x"), format!("${}\r\n{spelled}\r\n", spelled.len()));
    }
    store.line("zadd a 0.1 x");
    assert_eq!(store.say("zincrby a 0.2 x"), "$19\r\n0.30000000000000004\r\n");
}
