//! Hashes against a naive model, in all encodings.

use crate::support::harness::{self, Store, integer, strings};
use proptest::prelude::*;
use std::collections::BTreeMap;
use wire::value::Value;

#[derive(Clone, Debug)]
enum Step {
    Set(u8, usize),
    SetNew(u8, usize),
    Delete(u8, u8),
    Add(u8, i64),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let len = || prop_oneof![6 => 0usize..12, 1 => 60usize..70, 1 => 300usize..900];
    let step = prop_oneof![
        5 => (any::<u8>(), len()).prop_map(|(field, len)| Step::Set(field, len)),
        1 => (any::<u8>(), len()).prop_map(|(field, len)| Step::SetNew(field, len)),
        4 => (any::<u8>(), any::<u8>()).prop_map(|(one, other)| Step::Delete(one, other)),
        1 => (any::<u8>(), -9i64..9).prop_map(|(field, by)| Step::Add(field, by)),
    ];
    prop::collection::vec(step, 1..300)
}

fn field(n: u8) -> Vec<u8> {
    // Numbers, short and long ones.
    match n % 3 {
        0 => n.to_string().into_bytes(),
        1 => format!("field-{n}").into_bytes(),
        _ => format!("{n}{}", "x".repeat(usize::from(n))).into_bytes(),
    }
}

fn value(n: u8, len: usize) -> Vec<u8> {
    if len < 4 { n.to_string().into_bytes() } else { vec![b'a' + n % 26; len] }
}

type Model = BTreeMap<Vec<u8>, Vec<u8>>;

/// The step's reply as the model has it.
fn play(step: &Step, model: &mut Model) -> (Vec<Vec<u8>>, String) {
    let words = |words: &[&[u8]]| words.iter().map(|word| word.to_vec()).collect();
    match *step {
        Step::Set(n, len) => {
            let (field, value) = (field(n), value(n, len));
            let request = words(&[b"HSET", b"h", &field, &value]);
            (request, integer(usize::from(model.insert(field, value).is_none())))
        }
        Step::SetNew(n, len) => {
            let (field, value) = (field(n), value(n, len));
            let request = words(&[b"HSETNX", b"h", &field, &value]);
            let new = !model.contains_key(&field);
            model.entry(field).or_insert(value);
            (request, integer(usize::from(new)))
        }
        Step::Delete(one, other) => {
            let (one, other) = (field(one), field(other));
            let request = words(&[b"HDEL", b"h", &one, &other]);
            let count = [one, other].iter().filter(|field| model.remove(*field).is_some()).count();
            (request, integer(count))
        }
        Step::Add(n, by) => {
            let field = field(n);
            let request = words(&[b"HINCRBY", b"h", &field, by.to_string().as_bytes()]);
            let old = model.get(&field).map_or(Some(0), |value| wire::number::parse_i64(value));
            let Some(old) = old else {
                return (request, "-ERR hash value is not an integer\r\n".into());
            };
            model.insert(field, (old + by).to_string().into_bytes());
            (request, integer(old + by))
        }
    }
}

fn all(store: &mut Store) -> Model {
    let mut model = Model::new();
    let mut cursor = b"0".to_vec();
    loop {
        let reply = store.run(&[b"HSCAN", b"h", &cursor, b"COUNT", b"7"]).reply;
        let Value::Array(page) = harness::value(&reply) else { panic!("not an array") };
        cursor = page[0].as_bytes().expect("a cursor").to_vec();
        model.extend(strings(&page[1]).chunks(2).map(|pair| (pair[0].clone(), pair[1].clone())));
        if cursor == b"0" {
            return model;
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn every_encoding_matches_the_model(
        steps in steps(),
        entries in prop_oneof![Just(0u64), 1u64..20, Just(512u64)],
        longest in prop_oneof![Just(0u64), 1u64..30, Just(64u64), Just(100_000u64)],
    ) {
        let mut store = Store::new(false);
        store.thresholds.hash_entries = entries;
        store.thresholds.hash_value = longest;
        let mut model = Model::new();
        for step in &steps {
            let (request, want) = play(step, &mut model);
            let request: Vec<&[u8]> = request.iter().map(Vec::as_slice).collect();
            let got = store.run(&request);
            assert_eq!(String::from_utf8_lossy(&got.reply), want);
            assert_eq!(store.say("HLEN h"), format!(":{}\r\n", model.len()));
            assert_eq!(store.say("EXISTS h"), format!(":{}\r\n", u8::from(!model.is_empty())));
        }
        assert_eq!(all(&mut store), model);
        for n in 0..=255 {
            let field = field(n);
            let got = harness::value(&store.run(&[b"HGET", b"h", &field]).reply);
            let want = model.get(&field).cloned().map_or(Value::Null, Value::Bulk);
            assert!(got == want, "field {n}");
        }
        let packed = store.say("OBJECT ENCODING h") == "$8\r\nlistpack\r\n";
        let fits = model.len() as u64 <= entries
            && model.iter().all(|(f, v)| (f.len().max(v.len())) as u64 <= longest);
        // A converted hash stays converted; a packed one is within the limits.
        assert!(!packed || fits);
    }
}

#[test]
fn random_fields_are_fields_with_their_values() {
    for entries in [0, 512] {
        let mut store = Store::new(false);
        store.thresholds.hash_entries = entries;
        for n in 0..90 {
            store.line(&format!("HSET h f{n} v{n}"));
        }
        for (count, want) in [(5, 5), (40, 40), (200, 90), (-200, 200)] {
            let reply = store.say(&format!("HRANDFIELD h {count} WITHVALUES"));
            let words: Vec<&str> = reply.split("\r\n").skip(2).step_by(2).collect();
            assert_eq!(words.len(), want * 2, "{count}");
            let pairs = words.chunks(2);
            assert!(
                pairs.clone().all(|pair| pair[0][1..] == pair[1][1..] && pair[1].starts_with('v'))
            );
            let different: std::collections::BTreeSet<_> = pairs.map(|pair| pair[0]).collect();
            assert!(count < 0 || different.len() == want);
        }
    }
}

#[test]
fn a_hash_too_large_for_an_entry_is_converted_regardless_of_the_config() {
    let mut store = Store::new(false);
    store.thresholds.hash_value = 1 << 20;
    let value = vec![b'v'; 66_000];
    for command in [&b"HSET"[..], b"HSETNX"] {
        store.line("DEL h");
        assert_eq!(store.run(&[command, b"h", b"f", &value]).reply, b":1\r\n");
        assert_eq!(store.say("OBJECT ENCODING h"), "$9\r\nhashtable\r\n");
        assert_eq!(store.say("HSTRLEN h f"), ":66000\r\n");
    }
}
