//! Compares random writes with the same changes to a `serde_json` value. The sizes are chosen so
//! that values keep crossing the limits of the packed encoding.

use proptest::prelude::*;
use proptest::sample::Index;
use serde_json::{Map, Value};

use super::{Key, document, text};

fn name() -> impl Strategy<Value = String> {
    (0..300).prop_map(|number| format!("k{number}"))
}

fn scalar() -> impl Strategy<Value = Value> + Clone {
    let long = prop_oneof![120..135usize, 2000..2100usize, 4085..4100usize];
    prop_oneof![
        4 => Just(Value::Null),
        8 => (any::<i64>(), 0..64).prop_map(|(number, shift)| Value::from(number >> shift)),
        4 => (-1e9..1e9).prop_map(Value::from),
        8 => "[a\"\né]{0,16}".prop_map(Value::from),
        1 => long.prop_map(|len| Value::from("x".repeat(len))),
    ]
    .boxed()
}

fn container(child: BoxedStrategy<Value>, len: std::ops::Range<usize>) -> BoxedStrategy<Value> {
    let members = prop::collection::vec((name(), child.clone()), len.clone());
    prop_oneof![
        prop::collection::vec(child, len).prop_map(Value::from),
        members.prop_map(Value::from_iter),
    ]
    .boxed()
}

fn value() -> BoxedStrategy<Value> {
    let small = (0..9).prop_map(Value::from).boxed();
    let leaf = prop_oneof![6 => scalar(), 1 => container(small, 60..76)];
    leaf.prop_recursive(3, 12, 4, |child| container(child, 0..5)).boxed()
}

/// Follows `choices` into the model, and returns the path and the value at its end.
fn descend<'m>(mut value: &'m mut Value, choices: &[Index]) -> (String, &'m mut Value) {
    let mut path = String::from("$");
    for choice in choices {
        if let Some(len @ 1..) = value.as_array().map(Vec::len) {
            path += &format!("[{}]", choice.index(len));
            value = &mut value[choice.index(len)];
        } else if let Some(members) = value.as_object().filter(|members| !members.is_empty()) {
            let name = members.keys().nth(choice.index(members.len())).unwrap().clone();
            path += &format!(".{name}");
            value = &mut value[name];
        }
    }
    (path, value)
}

fn merge(target: &mut Value, patch: &Value) {
    let Value::Object(changes) = patch else { return *target = patch.clone() };
    if !target.is_object() {
        *target = Value::Object(Map::new());
    }
    for (name, change) in changes {
        if change.is_null() {
            target.as_object_mut().unwrap().shift_remove(name);
        } else {
            merge(&mut target[name], change);
        }
    }
}

/// Makes a change that suits the type of `target`, in the model and in the key.
fn change(key: &mut Key, path: &str, target: &mut Value, choice: usize, new: Value) {
    let (argument, operation, pick) = (new.to_string(), choice % 8, choice / 8);
    match (operation, &mut *target) {
        (0..3, Value::Array(elements)) => {
            let position = pick % (elements.len() + 1);
            key.run("ARRINSERT", &[path, &position.to_string(), &argument]);
            elements.insert(position, new);
        }
        (3..5, Value::Array(elements)) if !elements.is_empty() => {
            let position = pick % elements.len();
            let popped = key.run("ARRPOP", &[path, &position.to_string()]);
            assert_eq!(popped, format!("*1 {}", elements.remove(position)));
        }
        (5, Value::Array(elements)) if elements.len() > 2 => {
            let start = pick % (elements.len() - 1);
            key.run("ARRTRIM", &[path, &start.to_string(), "-2"]);
            elements.pop();
            elements.drain(..start);
        }
        (0..3, Value::Object(members)) => {
            key.run("SET", &[&format!("{path}.k{pick}"), &argument]);
            members.insert(format!("k{pick}"), new);
        }
        (3..6, Value::Object(members)) if members.len() > 1 => {
            let name = members.keys().nth(pick % members.len()).unwrap().clone();
            key.run("DEL", &[&format!("{path}.{name}")]);
            members.shift_remove(&name);
        }
        (0..6, Value::String(string)) => {
            key.run("STRAPPEND", &[path, &Value::from(&argument[..]).to_string()]);
            string.push_str(&argument);
        }
        (6, _) => {
            key.run("MERGE", &[path, &argument]);
            merge(target, &new);
        }
        _ => {
            key.run("SET", &[path, &argument]);
            *target = new;
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn writes_agree_with_a_model(
        mut model in value(),
        writes in prop::collection::vec(
            (prop::collection::vec(any::<Index>(), 0..4), 0..2400usize, value(), any::<bool>()),
            1..24,
        ),
    ) {
        let mut key = Key::new(&model.to_string());
        for (choices, choice, new, is_shared) in writes {
            let snapshot = is_shared.then(|| (key.document.clone().unwrap(), key.text()));
            let (path, target) = descend(&mut model, &choices);
            change(&mut key, &path, target, choice, new);
            prop_assert_eq!(key.text(), model.to_string());
            if let Some((snapshot, before)) = snapshot {
                prop_assert_eq!(text(&snapshot), before);
            }
            // A replica that loaded the document must reach the same limits.
            let (changed, loaded) = (key.document.as_ref().unwrap(), document(&key.text()));
            prop_assert_eq!(changed.root().size(), loaded.root().size());
            prop_assert_eq!(changed.root().packed(), loaded.root().packed());
        }
        let document = key.document.unwrap();
        prop_assert_eq!(document.footprint(), document.free(&mut || ()));
    }
}

const WRITES: [(&str, &[&str]); 12] = [
    ("SET", &[r#"{"a":[1,[true]]}"#]),
    ("SET", &["7"]),
    ("MERGE", &[r#"{"a":null,"k1":[2]}"#]),
    ("DEL", &[]),
    ("CLEAR", &[]),
    ("TOGGLE", &[]),
    ("NUMMULTBY", &["4000000000"]),
    ("STRAPPEND", &[r#""\t""#]),
    ("ARRAPPEND", &["[]", "false"]),
    ("ARRINSERT", &["-1", r#"{"a":0.5}"#]),
    ("ARRPOP", &["0"]),
    ("ARRTRIM", &["1", "-2"]),
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn writes_to_many_matches_are_all_or_nothing(
        model in container(value(), 1..5),
        writes in prop::collection::vec(
            (
                prop::sample::select(&WRITES[..]),
                r"[$]?(\.\.\*|\.\*|\.\.a|\.\.\[0,-1,0\]|\[1:\]|\[\?@>0\]){1,2}",
            ),
            1..8,
        ),
    ) {
        let mut key = Key::new(&model.to_string());
        for ((name, args), path) in writes {
            let before = key.text();
            if key.run(name, &[&[&path[..]], args].concat()).starts_with("ERR") {
                prop_assert_eq!(key.text(), before);
            }
            let Some(changed) = &key.document else { break };
            prop_assert_eq!(changed.root().size(), document(&key.text()).root().size());
        }
    }
}
