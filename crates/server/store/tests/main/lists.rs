//! List commands: random commands against plain vectors, their effects against a second store, and
//! the exact error messages.

use crate::support::harness::{Store, bulk, entries, integer};
use crate::support::lists::{line, right_line};
use proptest::prelude::*;
use proptest::sample::select;
use std::collections::BTreeMap;
use store::command::Expired;
use store::keyspace::DbSlot;
use store::list::{ListRef, Side};

type Lists = BTreeMap<String, Vec<String>>;
const NIL: &str = "$-1\r\n";
const NIL_ARRAY: &str = "*-1\r\n";

fn array(replies: Vec<String>) -> String {
    format!("*{}\r\n{}", replies.len(), replies.concat())
}

fn number(word: &str) -> i64 {
    word.parse().expect("a number")
}

/// The ranks between two indexes.
fn clip(len: usize, start: &str, end: &str) -> std::ops::Range<usize> {
    let len = len as i128;
    let at = |word: &str| match i128::from(number(word)) {
        n if n < 0 => n + len,
        n => n,
    };
    let (start, end) = (at(start).clamp(0, len), (at(end) + 1).clamp(0, len));
    start as usize..end.max(start) as usize
}

#[derive(Default)]
struct Model {
    lists: Lists,
}

impl Model {
    fn len(&self, key: &str) -> usize {
        self.lists.get(key).map_or(0, Vec::len)
    }

    fn rank(&self, key: &str, index: &str) -> Option<usize> {
        let (len, index) = (self.len(key) as i64, number(index));
        let rank = if index < 0 { index.saturating_add(len) } else { index };
        (0..len).contains(&rank).then_some(rank as usize)
    }

    fn push(&mut self, left: bool, key: &str, elements: &[&str]) -> String {
        let list = self.lists.entry(key.into()).or_default();
        for element in elements {
            list.insert(if left { 0 } else { list.len() }, (*element).into());
        }
        integer(list.len())
    }

    fn pop(&mut self, left: bool, key: &str) -> Option<String> {
        let list = self.lists.get_mut(key).filter(|list| !list.is_empty())?;
        let at = if left { 0 } else { list.len() - 1 };
        Some(list.remove(at))
    }

    fn pop_many(&mut self, left: bool, key: &str, count: &str) -> Option<String> {
        self.lists.get(key)?;
        let taken = (0..number(count)).map_while(|_| self.pop(left, key));
        Some(array(taken.map(|element| bulk(&element)).collect()))
    }

    fn set(&mut self, key: &str, index: &str, element: &str) -> String {
        match (self.rank(key, index), self.lists.get_mut(key)) {
            (Some(rank), Some(list)) => {
                list[rank] = element.into();
                "+OK\r\n".into()
            }
            _ => "-ERR index out of range\r\n".into(),
        }
    }

    fn insert(&mut self, key: &str, place: &str, pivot: &str, element: &str) -> String {
        let Some(list) = self.lists.get_mut(key) else { return integer(0) };
        let Some(at) = list.iter().position(|held| held == pivot) else { return integer(-1) };
        list.insert(at + usize::from(place == "AFTER"), element.into());
        integer(list.len())
    }

    fn remove(&mut self, key: &str, count: i64, element: &str) -> String {
        let Some(list) = self.lists.get_mut(key) else { return integer(0) };
        let mut at: Vec<usize> = (0..list.len()).filter(|at| list[*at] == element).collect();
        if count < 0 {
            at.reverse();
        }
        if count != 0 {
            at.truncate(count.unsigned_abs() as usize);
        }
        at.sort_unstable();
        at.iter().rev().for_each(|at| drop(list.remove(*at)));
        integer(at.len())
    }

    fn find(&self, key: &str, element: &str, options: &[&str]) -> String {
        let (mut rank, mut count, mut most) = (1, None, 0);
        for pair in options.chunks(2) {
            match (pair[0], number(pair[1])) {
                ("rank", n) => rank = n,
                ("COUNT", n) => count = Some(n as usize),
                (_, n) => most = n as usize,
            }
        }
        let list = self.lists.get(key).map_or(&[][..], Vec::as_slice);
        let mut order: Vec<usize> = (0..list.len()).collect();
        if rank < 0 {
            order.reverse();
        }
        if most > 0 {
            order.truncate(most);
        }
        order.retain(|at| list[*at] == element);
        order.drain(..order.len().min(rank.unsigned_abs() as usize - 1));
        match count {
            None => order.first().map_or(NIL.into(), integer),
            Some(count) => {
                order.truncate(if count == 0 { usize::MAX } else { count });
                array(order.iter().map(integer).collect())
            }
        }
    }

    fn shift(&mut self, from: &str, to: &str, left_from: bool, left_to: bool) -> String {
        let Some(element) = self.pop(left_from, from) else { return NIL.into() };
        self.push(left_to, to, &[&element]);
        bulk(&element)
    }

    fn run(&mut self, line: &str) -> String {
        let words: Vec<&str> = line.split(' ').collect();
        let left = |word: &str| word.eq_ignore_ascii_case("left");
        let reply = match words[..] {
            [command @ ("lpush" | "rpush"), key, ref elements @ ..] => {
                self.push(command == "lpush", key, elements)
            }
            ["lpushx" | "rpushx", key, ..] if self.len(key) == 0 => integer(0),
            [command @ ("lpushx" | "rpushx"), key, ref elements @ ..] => {
                self.push(command == "lpushx", key, elements)
            }
            [command @ ("lpop" | "rpop"), key] => {
                self.pop(command == "lpop", key).map_or(NIL.into(), |element| bulk(&element))
            }
            [command @ ("lpop" | "rpop"), key, count] => {
                self.pop_many(command == "lpop", key, count).unwrap_or(NIL_ARRAY.into())
            }
            ["lrange", key, start, end] => {
                let list = self.lists.get(key).map_or(&[][..], Vec::as_slice);
                let range = clip(list.len(), start, end);
                array(list[range].iter().map(|element| bulk(element)).collect())
            }
            ["ltrim", key, start, end] => {
                let range = clip(self.len(key), start, end);
                if let Some(list) = self.lists.get_mut(key) {
                    *list = list[range].to_vec();
                }
                "+OK\r\n".into()
            }
            ["llen", key] => integer(self.len(key)),
            ["lindex", key, index] => {
                self.rank(key, index).map_or(NIL.into(), |rank| bulk(&self.lists[key][rank]))
            }
            ["lset", key, ..] if self.len(key) == 0 => "-ERR no such key\r\n".into(),
            ["lset", key, index, element] => self.set(key, index, element),
            ["linsert", key, place, pivot, element] => self.insert(key, place, pivot, element),
            ["lrem", key, count, element] => self.remove(key, number(count), element),
            ["lpos", key, element, ref options @ ..] => self.find(key, element, options),
            ["lmove", from, to, a, b] => self.shift(from, to, left(a), left(b)),
            ["rpoplpush", from, to] => self.shift(from, to, false, true),
            ["lmpop", keys, ref rest @ ..] => {
                let (keys, rest) = rest.split_at(number(keys) as usize);
                let count = rest.get(2).copied().unwrap_or("1");
                let key = keys.iter().find(|key| self.len(key) > 0);
                key.and_then(|key| {
                    let taken = self.pop_many(left(rest[0]), key, count)?;
                    Some(array(vec![bulk(key), taken]))
                })
                .unwrap_or(NIL_ARRAY.into())
            }
            _ => panic!("the model does not know {line}"),
        };
        self.lists.retain(|_, list| !list.is_empty());
        reply
    }
}

/// All lists of a store; a key of another type appears as a single-element list.
fn contents(store: &Store) -> Lists {
    let mut lists = Lists::new();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    for entry in entries(&store.keyspace, 0) {
        let elements = lists.entry(text(entry.key())).or_default();
        match ListRef::of(entry.view()) {
            Some(list) => {
                assert!(!list.is_empty(), "an empty list stays");
                list.each(0..list.len(), Side::Left, |entry| {
                    elements.push(text(&entry.element().to_vec()))
                });
            }
            None => elements.push(text(&entry.view().to_vec())),
        }
    }
    lists
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn lists_match_the_model_in_every_encoding(
        size in select(vec![-2i64, -2, -1, -5, 0, 1, 2, 5, 1000]),
        plain in select(vec![0, 0, 0, 1, 50]),
        script in prop::collection::vec(right_line(), 1..120),
    ) {
        let mut store = Store::new(false);
        store.thresholds.list_size = size;
        store.thresholds.list_nodes.plain_bytes = plain;
        let mut model = Model::default();
        for line in script {
            let reply = store.say(&line);
            let want = model.run(&line);
            prop_assert!(reply == want, "{:.150}\n{:.300}\n{:.300}", line, reply, want);
            prop_assert!(contents(&store) == model.lists, "{:.150}", line);
        }
    }

    #[test]
    fn replaying_effects_reproduces_the_lists(
        size in select(vec![-2i64, 1, 3]),
        script in prop::collection::vec(line(), 1..100),
    ) {
        let (mut primary, mut replica) = (Store::new(false), Store::new(false));
        replica.expired = Expired::Ignore;
        primary.thresholds.list_size = size;
        for line in script {
            primary.replicate(&line, &mut replica);
            prop_assert!(contents(&primary) == contents(&replica), "{:.99}", line);
        }
    }
}

#[test]
fn changes_are_counted_per_element_and_reported_as_in_redis() {
    let mut store = Store::new(false);
    for (line, changes, effects) in [
        ("rpush k a b c d e", 5, "rpush k a b c d e"),
        ("lpushx nil a", 0, ""),
        ("lpop k", 1, "lpop k"),
        ("rpop k 0", 0, ""),
        ("rpop k 2", 2, "rpop k 2"),
        ("lpop nil 2", 0, ""),
        ("lmpop 2 nil k left count 9", 2, "LPOP k 2"),
        ("exists k", 0, ""),
        ("lmpop 1 k right", 0, ""),
        ("rpush k a b a c a", 5, "rpush k a b a c a"),
        ("lrem k -2 a", 2, "lrem k -2 a"),
        ("lrem k 0 z", 0, ""),
        ("linsert k before b z", 1, "linsert k before b z"),
        ("linsert k before q z", 0, ""),
        ("lset k -1 z", 1, "lset k -1 z"),
        ("lset k 99 z", 0, ""),
        ("ltrim k 0 -1", 0, ""),
        ("ltrim k 1 -2", 2, "ltrim k 1 -2"),
        ("lmove k k left right", 1, "lmove k k left right"),
        ("rpoplpush k m", 1, "rpoplpush k m"),
        ("rpoplpush nil m", 0, ""),
    ] {
        let outcome = store.line(line);
        assert_eq!(
            (outcome.changes, outcome.effects.join(";").as_str()),
            (changes, effects),
            "{line}"
        );
    }
}

#[test]
fn rotating_a_single_element_list_keeps_its_ttl() {
    let mut store = Store::new(false);
    for element in ["x".to_owned(), "x".repeat(9000)] {
        store.say("del k");
        store.say(&format!("rpush k {element}"));
        store.say("expire k 1000");
        assert_eq!(store.say("rpoplpush k k"), bulk(&element));
        assert_eq!((store.say("ttl k"), store.say("llen k")), (integer(1000), integer(1)));
        assert_eq!(store.say("lmove k m left left"), bulk(&element));
        assert_eq!((store.say("ttl m"), store.say("exists k")), (integer(-1), integer(0)));
    }
}

#[test]
fn a_list_is_packed_again_at_half_the_limit() {
    let mut store = Store::new(false);
    store.thresholds.list_size = 4;
    let mut form = |line: &str| {
        store.say(line);
        let hash = store.keyspace.hash(b"k");
        let entry = store.keyspace.edit_existing(DbSlot::new(0, 0), hash, b"k")?.into_entry()?;
        Some(matches!(ListRef::of(entry.view())?, ListRef::Packed(_)))
    };
    let (small, large) = (Some(true), Some(false));
    assert_eq!(form("rpush k a b c d"), small);
    assert_eq!(form("rpush k e"), large);
    assert_eq!(form("rpop k 2"), large);
    assert_eq!(form("lpop k"), small);
    assert_eq!(form("linsert k after d e"), small);
    assert_eq!(form(&format!("lset k 0 {}", "x".repeat(9000))), large);
    assert_eq!(form("lset k 0 x"), small);
    assert_eq!(form("ltrim k 1 1"), small);
    assert_eq!(form(&format!("rpush k {}", "a ".repeat(20).trim_end())), large);
    assert_eq!(form("lrem k 19 a"), small);
}

#[test]
fn the_minimum_integer_is_rejected_where_the_sign_gives_the_direction() {
    let mut store = Store::new(false);
    store.say("rpush k a");
    let error = "-ERR value is out of range, value must between -9223372036854775807 and \
                 9223372036854775807\r\n";
    assert_eq!(store.say("lrem k -9223372036854775808 a"), error);
    assert_eq!(store.say("lpos k a rank -9223372036854775808"), error);
    assert_eq!(store.say("lrem k -9223372036854775807 a"), ":1\r\n");
}
