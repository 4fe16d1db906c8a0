//! Sets against a naive model, in all encodings.

use crate::support::harness::{Store, strings, value};
use proptest::prelude::*;
use std::collections::BTreeSet;

type Model = BTreeSet<Vec<u8>>;

fn member(n: i16) -> Vec<u8> {
    match n.rem_euclid(8) {
        0..4 => n.to_string().into_bytes(),
        4 => (i64::from(n) << 40).to_string().into_bytes(),
        5 => format!("0{n}").into_bytes(),
        6 => format!("m{}", "y".repeat(n.unsigned_abs() as usize % 90)).into_bytes(),
        _ => format!("member {n}").into_bytes(),
    }
}

fn set_of(reply: &[u8]) -> Model {
    strings(&value(reply)).into_iter().collect()
}

fn run(store: &mut Store, words: &[&str], members: &[Vec<u8>]) -> Vec<u8> {
    let words = words.iter().map(|word| word.as_bytes());
    let request: Vec<&[u8]> = words.chain(members.iter().map(Vec::as_slice)).collect();
    store.run(&request).reply
}

fn thresholds() -> impl Strategy<Value = (u64, u64, u64)> {
    let some = || prop_oneof![Just(0u64), 1u64..12, Just(128u64)];
    (some(), some(), prop_oneof![Just(0u64), 1u64..20, Just(64u64)])
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn every_encoding_matches_the_model(
        steps in prop::collection::vec(
            (0u8..7, prop::collection::vec(-40i16..400, 1..6), any::<bool>()), 1..200),
        (integers, entries, longest) in thresholds(),
    ) {
        let mut store = Store::new(false);
        store.thresholds.intset_entries = integers;
        store.thresholds.set_entries = entries;
        store.thresholds.set_value = longest;
        let mut models = [Model::new(), Model::new()];
        for (what, numbers, second) in steps {
            let (own, other) = (usize::from(second), usize::from(!second));
            let names = ["a", "b"];
            let members: Vec<Vec<u8>> = numbers.iter().map(|&n| member(n)).collect();
            let count = match what {
                0..3 => {
                    let new = members.iter().filter(|one| models[own].insert((*one).clone()));
                    Some((vec!["SADD", names[own]], new.count()))
                }
                3 | 4 => {
                    let gone = members.iter().filter(|one| models[own].remove(*one));
                    Some((vec!["SREM", names[own]], gone.count()))
                }
                5 => {
                    let moved = models[own].remove(&members[0]);
                    if moved {
                        models[other].insert(members[0].clone());
                    }
                    let words = ["SMOVE", names[own], names[other]];
                    let reply = run(&mut store, &words, &members[..1]);
                    assert_eq!(reply, format!(":{}\r\n", u8::from(moved)).into_bytes());
                    None
                }
                _ => {
                    let reply = run(&mut store, &["SPOP", names[own], "2"], &[]);
                    let popped = set_of(&reply);
                    assert_eq!(popped.len(), models[own].len().min(2));
                    assert!(popped.iter().all(|one| models[own].remove(one)));
                    None
                }
            };
            if let Some((words, count)) = count {
                let reply = run(&mut store, &words, &members);
                assert_eq!(reply, format!(":{count}\r\n").into_bytes());
            }
            for (name, model) in names.iter().zip(&models) {
                assert_eq!(&set_of(store.say(&format!("SMEMBERS {name}")).as_bytes()), model);
            }
        }
        let [a, b] = &models;
        let results: [(&str, Model); 4] = [
            ("SINTER a b", a & b),
            ("SUNION a b", a | b),
            ("SDIFF a b", a - b),
            ("SDIFF b a", b - a),
        ];
        for (line, want) in results {
            assert_eq!(set_of(store.say(line).as_bytes()), want.clone(), "{line}");
            let stored = line.replacen(' ', "STORE c ", 1);
            assert_eq!(store.say(&stored), format!(":{}\r\n", want.len()));
            assert_eq!(set_of(store.say("SMEMBERS c").as_bytes()), want, "{stored}");
        }
        assert_eq!(store.say("SINTERCARD 2 a b"), format!(":{}\r\n", (a & b).len()));
        assert_eq!(store.say("SINTERCARD 2 a b LIMIT 1"), format!(":{}\r\n", (a & b).len().min(1)));
    }
}

#[test]
fn encodings_match_redis() {
    let mut store = Store::new(false);
    let encoding = |store: &mut Store, key: &str| store.show(&format!("OBJECT ENCODING {key}"));
    store.line("SADD ints 1 2 3");
    assert_eq!(encoding(&mut store, "ints"), "intset");
    store.line("SADD ints word");
    assert_eq!(encoding(&mut store, "ints"), "listpack");
    for n in 0..512 {
        store.line(&format!("SADD many {n}"));
    }
    assert_eq!(encoding(&mut store, "many"), "intset");
    store.line("SADD many 512");
    assert_eq!(encoding(&mut store, "many"), "hashtable");
    store.line(&format!("SADD long {}", "x".repeat(65)));
    assert_eq!(encoding(&mut store, "long"), "hashtable");
    for n in 0..129 {
        assert_eq!(encoding(&mut store, "words"), if n == 0 { "(null)" } else { "listpack" });
        store.line(&format!("SADD words w{n}"));
    }
    assert_eq!(encoding(&mut store, "words"), "hashtable");
}

#[test]
fn a_no_op_is_not_counted_as_a_change() {
    let mut store = Store::new(false);
    store.thresholds.set_entries = 0;
    store.line("SADD s a b");
    let before = store.keyspace.watch(0, b"s");
    store.line("SADD s a");
    store.line("SREM s c");
    assert_eq!(store.keyspace.touched(0, b"s"), before);
    store.line("SADD s c");
    assert!(store.keyspace.touched(0, b"s") > before);
}
