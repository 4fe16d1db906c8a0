//! Packs and sets of integers against naive models.

use proptest::prelude::*;
use proptest::sample::select;
use std::collections::BTreeSet;
use store::intset::{self, Intset};
use store::pack::{self, Buffer, Element, Needle, Pack, PackMut};

/// Strings around every boundary of the encoding.
fn text() -> impl Strategy<Value = Vec<u8>> {
    let borders = vec![0, 127, 4095, 32_767, 8_388_607, i64::from(i32::MAX), i64::MAX - 2];
    let near = (select(borders), 0i64..3, any::<bool>())
        .prop_map(|(n, more, below)| if below { !(n + more) } else { n + more });
    let lens = vec![0usize, 1, 62, 63, 64, 125, 126, 4094, 4095, 4096, 16_377, 16_378];
    prop_oneof![
        6 => "[a-c]{0,3}".prop_map(String::into_bytes),
        3 => any::<i8>().prop_map(|n| n.to_string().into_bytes()),
        3 => near.prop_map(|n| n.to_string().into_bytes()),
        1 => "[-+]?0?[0-9]{1,20}".prop_map(String::into_bytes),
        1 => select(lens).prop_map(|len| vec![b'x'; len]),
    ]
}

#[derive(Clone, Debug)]
enum Op {
    PushBack(Vec<u8>),
    PushFront(Vec<u8>),
    PushPair(Vec<u8>, Vec<u8>),
    PushAll(Vec<Vec<u8>>),
    Insert(usize, Vec<u8>),
    InsertPair(usize, Vec<u8>, Vec<u8>),
    Replace(usize, Vec<u8>),
    Remove(usize, usize),
    Clear,
}

fn op() -> impl Strategy<Value = Op> {
    let index = || any::<usize>();
    prop_oneof![
        8 => text().prop_map(Op::PushBack),
        8 => text().prop_map(Op::PushFront),
        3 => (text(), text()).prop_map(|(a, b)| Op::PushPair(a, b)),
        1 => prop::collection::vec(text(), 0..9).prop_map(Op::PushAll),
        5 => (index(), text()).prop_map(|(at, text)| Op::Insert(at, text)),
        2 => (index(), text(), text()).prop_map(|(at, a, b)| Op::InsertPair(at, a, b)),
        8 => (index(), text()).prop_map(|(at, text)| Op::Replace(at, text)),
        6 => (index(), 0usize..5).prop_map(|(at, count)| Op::Remove(at, count)),
        1 => Just(Op::Clear),
    ]
}

/// Applies the operation to the pack and the model. An index is taken modulo the length.
fn apply(op: Op, buffer: &mut Vec<u8>, model: &mut Vec<Vec<u8>>) {
    let mut pack = PackMut::new(buffer);
    let place = |at: usize| (!model.is_empty()).then(|| at % model.len());
    let at = |pack: &PackMut<'_, _>, index: usize| {
        pack.pack().nth(index as i64).expect("an index inside")
    };
    match op {
        Op::PushBack(text) => {
            pack.push_back(&text);
            model.push(text);
        }
        Op::PushFront(text) => {
            pack.push_front(&text);
            model.insert(0, text);
        }
        Op::PushPair(a, b) => {
            pack.push_back_pair(&a, &b);
            model.extend([a, b]);
        }
        Op::PushAll(texts) => {
            pack.push_back_all(&slices(&texts));
            model.extend(texts);
        }
        Op::Insert(index, text) => {
            let Some(index) = place(index) else { return };
            pack.insert(at(&pack, index), &text);
            model.insert(index, text);
        }
        Op::InsertPair(index, a, b) => {
            let Some(index) = place(index) else { return };
            pack.insert_pair(at(&pack, index), &a, &b);
            model.splice(index..index, [a, b]);
        }
        Op::Replace(index, text) => {
            let Some(index) = place(index) else { return };
            pack.replace(at(&pack, index), &text);
            model[index] = text;
        }
        Op::Remove(index, count) => {
            let Some(index) = place(index) else { return };
            let end = model.len().min(index + count);
            assert_eq!(pack.remove(at(&pack, index), count), end - index);
            model.drain(index..end);
        }
        Op::Clear => {
            pack.clear();
            model.clear();
        }
    }
}

fn slices(texts: &[Vec<u8>]) -> Vec<&[u8]> {
    texts.iter().map(Vec::as_slice).collect()
}

/// Compares every read operation with the model.
fn agree(bytes: &[u8], model: &[Vec<u8>]) {
    let pack = Pack::new(bytes);
    assert_eq!(pack.len(), model.len());
    assert!(pack.iter().map(Element::to_vec).eq(model.iter().cloned()));
    assert!(pack.iter().rev().map(Element::to_vec).eq(model.iter().rev().cloned()));
    assert_eq!(pack::check(pack.entries()), Some(model.len()));
    if let Some((_, cut)) = pack.entries().split_last() {
        assert_eq!(pack::check(cut), None);
    }
    let sizes = model.iter().map(|text| pack::size_of_entry(text)).sum::<usize>();
    assert_eq!(pack.entries().len(), sizes);
    let len = model.len() as i64;
    for index in -len..len {
        let at = pack.nth(index).expect("an index inside");
        let want = &model[((index + len) % len) as usize];
        assert!(pack.get(at) == **want);
        let first = model.iter().position(|held| held == want).map(|at| at as i64);
        assert_eq!(pack.find(want, 0), first.and_then(|first| pack.nth(first)));
        let even = model.iter().step_by(2).position(|held| held == want).map(|at| at as i64);
        assert_eq!(pack.find(want, 1), even.and_then(|even| pack.nth(even * 2)));
        assert_eq!(pack.next(at), pack.nth(index + 1).filter(|_| index != -1));
        assert_eq!(pack.prev(at), pack.nth(index - 1).filter(|_| index != 0));
    }
    assert_eq!((pack.nth(len), pack.nth(-len - 1)), (None, None));
    let mut listpack = vec![];
    pack::write_listpack(pack, &mut listpack);
    assert_eq!(pack::from_listpack(&listpack), Some((pack.entries(), model.len())));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn a_pack_matches_a_list_of_strings(ops in prop::collection::vec(op(), 1..60)) {
        let (mut buffer, mut model) = (vec![], vec![]);
        for op in ops {
            apply(op, &mut buffer, &mut model);
            agree(&buffer, &model);
        }
    }

    #[test]
    fn any_bytes_can_be_read_and_changed(
        mut bytes in prop_oneof![
            prop::collection::vec(any::<u8>(), 0..40),
            prop::collection::vec(select(vec![0, 1, 2, 0x81, 0xC1, 0xE0, 0xF0, 0xF1, 0xFF]), 0..40),
        ],
        ops in prop::collection::vec((any::<u16>(), text()), 1..9),
    ) {
        let pack = Pack::new(&bytes);
        let (ahead, back) = (pack.iter().count(), pack.iter().rev().count());
        prop_assert!(ahead <= bytes.len() && back <= bytes.len());
        if let Some(count) = pack::check(pack.entries()) {
            prop_assert_eq!((ahead, back), (count, count));
        }
        pack::from_listpack(&bytes);
        intset::from_rdb(&bytes);
        for (index, text) in ops {
            let pack = Pack::new(&bytes);
            pack.find(&text, usize::from(index % 3));
            let at = pack.nth(i64::from(index as i16)).or(pack.back());
            let Some(at) = at else { continue };
            pack.find_from(at, &Needle::new(&text), 0);
            let mut pack = PackMut::new(&mut bytes);
            match index % 4 {
                0 => drop(pack.remove(at, usize::from(index))),
                1 if pack.pack().len() < 32_000 => pack.insert(at, &text),
                _ => pack.replace(at, &text),
            }
            intset::insert(&mut bytes.clone(), i64::from(index));
            intset::remove(&mut bytes.clone(), i64::from(index));
        }
    }

    #[test]
    fn an_intset_is_a_set_of_integers(
        ops in prop::collection::vec((any::<u8>(), integer()), 1..120),
    ) {
        let (mut bytes, mut model) = (vec![], BTreeSet::new());
        for (op, n) in ops {
            match op % 8 {
                0..4 => prop_assert_eq!(intset::insert(&mut bytes, n), model.insert(n)),
                4..6 => prop_assert_eq!(intset::remove(&mut bytes, n), model.remove(&n)),
                _ => prop_assert_eq!(Intset::new(&bytes).contains(n), model.contains(&n)),
            }
            let set = Intset::new(&bytes);
            prop_assert!(set.iter().eq(model.iter().copied()));
            prop_assert!(set.iter().rev().eq(model.iter().rev().copied()));
            prop_assert!(model.iter().all(|&n| set.contains(n)));
            let mut saved = vec![];
            set.write_rdb(&mut saved);
            let loaded = intset::from_rdb(&saved).expect("what was saved");
            prop_assert!(loaded == bytes || bytes.is_empty() && loaded == intset::EMPTY);
        }
    }

    #[test]
    fn splicing_bytes_matches_vec_splice(
        old in prop::collection::vec(any::<u8>(), 0..30),
        with in prop::collection::vec(any::<u8>(), 0..30),
        ends in any::<(usize, usize)>(),
    ) {
        let (a, b) = (ends.0 % (old.len() + 1), ends.1 % (old.len() + 1));
        let range = a.min(b)..a.max(b);
        let mut want = old.clone();
        want.splice(range.clone(), with.iter().copied());
        let mut got = old;
        Buffer::splice(&mut got, range, &with);
        prop_assert_eq!(got, want);
    }
}

fn integer() -> impl Strategy<Value = i64> {
    let borders = vec![0x7FFF, i64::from(i32::MAX), i64::MAX - 2];
    prop_oneof![
        6 => -20i64..20,
        2 => any::<i16>().prop_map(i64::from),
        1 => (select(borders), 0i64..3, any::<bool>())
            .prop_map(|(n, more, below)| if below { !(n + more) } else { n + more }),
    ]
}
