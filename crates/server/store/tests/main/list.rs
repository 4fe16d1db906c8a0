//! Large lists against a plain vector, with clones that must not change.

use proptest::prelude::*;
use proptest::sample::select;
use std::ops::Range;
use std::sync::Arc;
use store::list::{ChunkLimit, Content, Item, List, ListChunk, ListRef, NewElement, Side};
use store::pack::{self, Pack};

fn text() -> impl Strategy<Value = Vec<u8>> {
    let lens = vec![100usize, 1000, 4090, 8180, 8192, 8193, 9000];
    prop_oneof![
        8 => "[ab]{1,2}".prop_map(String::into_bytes),
        4 => (0u16..5000).prop_map(|n| n.to_string().into_bytes()),
        2 => select(lens).prop_map(|len| vec![b'x'; len]),
    ]
}

fn side() -> impl Strategy<Value = Side> {
    select(vec![Side::Left, Side::Right])
}

#[derive(Clone, Debug)]
enum Op {
    Push(Side, Vec<u8>),
    Fill(Side, Vec<u8>, u16),
    Pop(Side),
    Insert(usize, Vec<u8>),
    Set(usize, Vec<u8>),
    Remove(usize, usize),
    RemoveMatches(Side, Vec<u8>, usize),
    Freeze,
}

fn op() -> impl Strategy<Value = Op> {
    let at = || any::<u16>().prop_map(usize::from);
    prop_oneof![
        5 => (side(), text()).prop_map(|(side, text)| Op::Push(side, text)),
        2 => (side(), text(), 1u16..200).prop_map(|(side, text, n)| Op::Fill(side, text, n)),
        4 => side().prop_map(Op::Pop),
        6 => (at(), text()).prop_map(|(at, text)| Op::Insert(at, text)),
        6 => (at(), text()).prop_map(|(at, text)| Op::Set(at, text)),
        3 => (at(), 0usize..80).prop_map(|(at, count)| Op::Remove(at, count)),
        3 => (side(), text(), prop_oneof![0usize..5, Just(usize::MAX)])
            .prop_map(|(side, text, most)| Op::RemoveMatches(side, text, most)),
        2 => Just(Op::Freeze),
    ]
}

/// A list with its model, and earlier clones with theirs.
struct Pair {
    list: List,
    model: Vec<Vec<u8>>,
    limit: ChunkLimit,
    frozen: Vec<(List, Vec<Vec<u8>>)>,
}

fn remove_matches(
    list: &mut List,
    limit: ChunkLimit,
    text: &[u8],
    most: usize,
    side: Side,
) -> usize {
    list.find(text, side).map_or(0, |rank| list.remove_matches((text, most), (side, rank), limit))
}

impl Pair {
    fn push(&mut self, side: Side, text: &[u8]) {
        self.list.push(side, NewElement::new(text), self.limit);
        let at = if side == Side::Left { 0 } else { self.model.len() };
        self.model.insert(at, text.to_vec());
    }

    fn remove_matches(&mut self, side: Side, text: &[u8], most: usize) {
        let mut at: Vec<_> = (0..self.model.len()).filter(|at| self.model[*at] == text).collect();
        if side == Side::Right {
            at.reverse();
        }
        at.truncate(most);
        assert_eq!(remove_matches(&mut self.list, self.limit, text, most, side), at.len());
        at.sort_unstable();
        at.iter().rev().for_each(|at| drop(self.model.remove(*at)));
    }

    fn apply(&mut self, op: Op) {
        let len = self.model.len();
        match op {
            Op::Push(side, text) => self.push(side, &text),
            Op::Fill(side, text, n) if text.len() < 2000 => {
                (0..n).for_each(|_| self.push(side, &text));
            }
            Op::Fill(side, text, _) => self.push(side, &text),
            Op::Pop(side) => {
                self.list.pop(side);
                match side {
                    Side::Left => drop(self.model.drain(..len.min(1))),
                    Side::Right => drop(self.model.pop()),
                }
            }
            Op::Insert(at, text) => {
                let at = at % (len + 1);
                self.list.insert(at, NewElement::new(&text), self.limit);
                self.model.insert(at, text);
            }
            Op::Set(at, text) => {
                let at = at % (len + 1);
                let shared: Arc<[u8]> = Arc::from(&text[..]);
                let new = NewElement { bytes: &text, shared: Some(&shared) };
                assert_eq!(self.list.set(at, new, self.limit), at < len);
                if let Some(held) = self.model.get_mut(at) {
                    *held = text;
                }
            }
            Op::Remove(at, count) => {
                let from = at % (len + 1);
                self.list.remove(from..from + count);
                self.model.drain(from..len.min(from + count));
            }
            Op::RemoveMatches(side, text, most) => self.remove_matches(side, &text, most),
            Op::Freeze => self.frozen.push((self.list.clone(), self.model.clone())),
        }
    }
}

fn texts(list: ListRef<'_>, ranks: Range<usize>, from: Side) -> Vec<Vec<u8>> {
    let mut texts = Vec::new();
    list.each(ranks, from, |item| texts.push(item.element().to_vec()));
    texts
}

fn agree(list: &List, model: &[Vec<u8>]) {
    let len = model.len();
    assert_eq!((list.len(), list.is_empty()), (len, model.is_empty()));
    let count = |content: Content<'_>| match content {
        Content::Plain(_) => 1,
        Content::Pack(pack) => {
            assert_eq!(pack::check(pack.entries()), Some(pack.len()));
            assert!(!pack.is_empty() && pack.bytes().len() <= 17_000, "{} elements", pack.len());
            pack.len()
        }
    };
    assert_eq!(list.parts().map(|part| part.read(count)).sum::<usize>(), len);
    let (list, text) = (ListRef::Large(list), |item: Item<'_>| item.element().to_vec());
    assert_eq!(list.with_end(Side::Left, text).as_ref(), model.first());
    assert_eq!(list.with_end(Side::Right, text).as_ref(), model.last());
    for ranks in [0..len, len / 3..len, len / 3..len / 2, len.saturating_sub(1)..len, len..len] {
        assert_eq!(list.with(ranks.start, text).as_ref(), model.get(ranks.start));
        assert!(texts(list, ranks.clone(), Side::Left) == model[ranks.clone()]);
        assert!(texts(list, ranks.clone(), Side::Right).iter().eq(model[ranks].iter().rev()));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(150))]

    #[test]
    fn a_list_matches_a_vector_of_strings(
        setting in select(vec![-2i64, -1, 0, 1, 2, 3, 100]),
        plain in select(vec![0, 0, 2, 1000]),
        depth in 0..3u32,
        ops in prop::collection::vec(op(), 1..60),
    ) {
        let (list, model, frozen) = (List::default(), vec![], vec![]);
        let limit = ChunkLimit::new(setting).with_plain(plain).with_depth(depth);
        let mut pair = Pair { list, model, limit, frozen };
        for op in ops {
            pair.apply(op);
            agree(&pair.list, &pair.model);
        }
        pair.frozen.iter().for_each(|(list, model)| agree(list, model));
        let mut again = List::default();
        pair.list.parts().for_each(|part| again.push_part(part.clone()));
        agree(&again, &pair.model);
        if let Some(bytes) = pair.list.packs_again(pair.limit) {
            let packed = ListRef::Packed(Pack::new(bytes));
            prop_assert!(texts(packed, 0..packed.len(), Side::Left) == pair.model);
            agree(&List::of(Pack::new(bytes)), &pair.model);
        }
    }
}

#[test]
fn a_long_list_fills_and_frees_its_chunks() {
    let limit = ChunkLimit::default();
    let mut list = List::default();
    for n in 0..100_000 {
        list.push(Side::Right, NewElement::new(format!("element:{n:06}").as_bytes()), limit);
    }
    let bytes = 100_000 * 16;
    assert!(list.footprint() < bytes * 11 / 10, "{} for {bytes}", list.footprint());
    assert_eq!(list.take_copied(), 0);
    let clone = list.clone();
    list.pop(Side::Left);
    list.set(50_000, NewElement::new(b"x"), limit);
    assert!((1..60_000).contains(&list.take_copied()));
    assert_eq!((clone.len(), list.len()), (100_000, 99_999));
    (1..100_000).for_each(|_| list.pop(Side::Right));
    assert_eq!((list.len(), list.footprint()), (0, 0));
    assert_eq!(remove_matches(&mut list, ChunkLimit::default(), b"x", 1, Side::Left), 0);
}

#[test]
fn chunks_keep_to_the_limit_wherever_elements_come_and_grow() {
    let limit = ChunkLimit::default();
    let mut list = List::default();
    let largest = |list: &List| {
        let bytes = |content: Content<'_>| match content {
            Content::Pack(pack) => pack.bytes().len(),
            Content::Plain(text) => text.len(),
        };
        list.parts().map(|part| part.read(bytes)).max().unwrap_or(0)
    };
    for n in 0..5000usize {
        list.insert(n / 2, NewElement::new(format!("element:{n}").as_bytes()), limit);
        assert!(largest(&list) <= 8192, "{} bytes", largest(&list));
    }
    assert!(list.parts().count() < 20);
    for n in 0..200 {
        list.set(2000 + n, NewElement::new(&[b'x'; 8000]), limit);
        assert!(largest(&list) <= 16_384, "{} bytes", largest(&list));
    }
    list.set(2000, NewElement::new(&[b'x'; 8193]), limit);
    assert_eq!(largest(&list), 8193);
    let mut few = List::default();
    (0..10).for_each(|n| few.insert(n / 2, NewElement::new(b"x"), ChunkLimit::new(3)));
    assert!(
        few.parts()
            .all(|part| matches!(part, ListChunk::Pack(bytes) if Pack::new(bytes).len() <= 3))
    );
}

#[test]
fn equal_elements_are_removed_in_one_pass() {
    let mut list = List::default();
    for n in 0..200_000u32 {
        let text: &[u8] = if n.is_multiple_of(2) { b"same" } else { b"other" };
        list.push(Side::Right, NewElement::new(text), ChunkLimit::default());
    }
    assert_eq!(remove_matches(&mut list, ChunkLimit::default(), b"same", 1000, Side::Right), 1000);
    assert_eq!(
        remove_matches(&mut list, ChunkLimit::default(), b"same", usize::MAX, Side::Left),
        99_000
    );
    assert!(texts(ListRef::Large(&list), 0..list.len(), Side::Left) == vec![b"other"; 100_000]);
}

#[test]
fn only_the_interior_is_compressed_and_it_stays_so_when_edited() {
    let limit = ChunkLimit::default().with_depth(2);
    let assert_compressed = |list: &List| {
        let is_raw = |part| !matches!(part, &ListChunk::Compressed(_));
        let raw: Vec<_> = list.parts().enumerate().filter(|(_, part)| is_raw(part)).collect();
        let last = list.parts().count() - 1;
        assert_eq!(raw.iter().map(|(index, _)| *index).collect::<Vec<_>>(), [0, 1, last - 1, last]);
    };
    let (mut list, long) = (List::default(), [b'x'; 9000]);
    for (n, side) in (0..20_000).zip([Side::Left, Side::Right, Side::Right].into_iter().cycle()) {
        list.push(side, NewElement::new(format!("a job with the number {n}").as_bytes()), limit);
    }
    assert_compressed(&list);
    assert!(list.footprint() < 20_000 * 8, "{} bytes", list.footprint());
    list.insert(9000, NewElement::new(&long), limit);
    list.insert(12_000, NewElement::new(&long[..4000]), limit);
    list.set(7000, NewElement::new(b"changed"), limit);
    assert_compressed(&list);
    assert_eq!(remove_matches(&mut list, limit, b"changed", 1, Side::Right), 1);
    assert_compressed(&list);
}
