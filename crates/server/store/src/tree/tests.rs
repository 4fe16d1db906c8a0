//! Trees against plain vectors.

use super::node::{Child, Node};
use super::{Change, Chunk, FAN, Tree};
use crate::random::Random;
use proptest::prelude::*;
use std::ops::Range;
use triomphe::Arc;

/// Elements of a full chunk.
const FULL: usize = 6;

#[derive(Clone, Debug)]
struct Few(Vec<u32>);

impl Chunk for Few {
    type Mark = u32;

    fn len(&self) -> usize {
        self.0.len()
    }

    fn mark(&self) -> u32 {
        self.0[0]
    }

    fn footprint(&self) -> usize {
        self.0.len() * 4
    }

    fn remove(&mut self, range: Range<usize>) {
        assert!(!range.is_empty() && range.len() < self.0.len());
        self.0.drain(range);
    }

    fn can_absorb(&self, right: &Self) -> bool {
        self.0.len() + right.0.len() < FULL
    }

    fn absorb(&mut self, right: &Self) {
        self.0.extend_from_slice(&right.0);
    }
}

/// Puts elements into a chunk and splits off what is too much.
fn put(chunk: &mut Few, at: usize, elements: &[u32]) -> ((), Change<Few>) {
    chunk.0.splice(at..at, elements.iter().copied());
    let mut parts: Vec<Few> = chunk.0.chunks(FULL).map(|part| Few(part.to_vec())).collect();
    *chunk = parts.remove(0);
    let change = match &parts[..] {
        [] => Change::Kept,
        [right] => Change::Split(right.clone()),
        [middle, right] => Change::Split2(middle.clone(), right.clone()),
        _ => unreachable!("at most two chunks more"),
    };
    ((), change)
}

fn insert(tree: &mut Tree<Few>, rank: usize, elements: &[u32]) {
    let elements = &elements[..elements.len().min(2 * FULL)];
    if tree.edit_at(rank, |chunk, at| put(chunk, at, elements)).is_none() {
        elements.chunks(FULL).for_each(|part| tree.push_back(Few(part.to_vec())));
    }
}

/// Checks what every node says of those below; bytes of all, and the height.
fn check_node(child: &Child<Few>) -> (isize, usize) {
    let own = child.node.own_bytes();
    match &*child.node {
        Node::Leaf(chunk) => {
            assert_eq!((child.count, child.mark()), (chunk.len(), chunk.mark()));
            assert!(chunk.len() <= FULL);
            (own, 0)
        }
        Node::Inner(children) => {
            assert!(!children.is_empty() && children.len() <= FAN);
            assert_eq!(child.count, children.iter().map(|child| child.count).sum::<usize>());
            assert_eq!(child.mark(), children[0].mark());
            let below: Vec<_> = children.iter().map(check_node).collect();
            assert!(below.iter().all(|(_, height)| *height == below[0].1), "leaves at one depth");
            (own + below.iter().map(|(bytes, _)| bytes).sum::<isize>(), below[0].1 + 1)
        }
    }
}

fn check(tree: &Tree<Few>, model: &[u32]) {
    assert_eq!(tree.len(), model.len());
    assert_eq!(tree.is_empty(), model.is_empty());
    let bytes = tree.root.as_ref().map_or(0, |root| check_node(root).0);
    assert_eq!(tree.footprint() as isize, bytes);
    let forward: Vec<u32> = tree.chunks().flat_map(|chunk| chunk.0.iter().copied()).collect();
    assert_eq!(forward, model);
    let mut walk = tree.walk(tree.len()).0;
    let mut backward: Vec<u32> = vec![];
    while let Some(chunk) = walk.back() {
        backward.extend(chunk.0.iter().rev());
    }
    backward.reverse();
    assert_eq!(backward, model);
    for rank in (0..model.len()).step_by(1 + model.len() / 50) {
        let (chunk, at) = tree.find_rank(rank).expect("a rank inside");
        assert_eq!(chunk.0[at], model[rank]);
        let (mut walk, at) = tree.walk(rank);
        assert_eq!(walk.next().map(|chunk| chunk.0[at]), Some(model[rank]));
    }
    assert!(tree.find_rank(model.len()).is_none());
    assert_eq!(tree.first().map(|chunk| chunk.0[0]), model.first().copied());
    assert_eq!(tree.last().and_then(|chunk| chunk.0.last()), model.last());
}

#[derive(Clone, Debug)]
enum Op {
    Insert(usize, Vec<u32>),
    PushBack(Vec<u32>),
    PushFront(Vec<u32>),
    First(u32),
    Last(u32),
    Pop(usize),
    /// Empties a chunk, or puts another one in its place.
    Empty(usize, Option<u32>),
    Remove(usize, usize),
    Keep,
}

fn ops() -> impl Strategy<Value = Vec<Op>> {
    let some = |n| prop::collection::vec(any::<u32>(), 1..n);
    let op = prop_oneof![
        8 => (any::<usize>(), some(2 * FULL)).prop_map(|(at, some)| Op::Insert(at, some)),
        2 => some(FULL).prop_map(Op::PushBack),
        2 => some(FULL).prop_map(Op::PushFront),
        4 => any::<u32>().prop_map(Op::First),
        4 => any::<u32>().prop_map(Op::Last),
        8 => any::<usize>().prop_map(Op::Pop),
        2 => (any::<usize>(), any::<Option<u32>>()).prop_map(|(at, with)| Op::Empty(at, with)),
        1 => (any::<usize>(), 0..400usize).prop_map(|(at, len)| Op::Remove(at, len)),
        1 => Just(Op::Keep),
    ];
    prop::collection::vec(op, 1..250)
}

fn apply(tree: &mut Tree<Few>, model: &mut Vec<u32>, op: &Op) {
    let place = |at: usize, model: &[u32]| at % (model.len() + 1);
    match op {
        Op::Insert(at, elements) => {
            let at = place(*at, model);
            insert(tree, at, elements);
            model.splice(at..at, elements.iter().copied());
        }
        Op::PushBack(elements) => {
            tree.push_back(Few(elements.clone()));
            model.extend(elements);
        }
        Op::PushFront(elements) => {
            tree.push_front(Few(elements.clone()));
            model.splice(0..0, elements.iter().copied());
        }
        Op::First(element) => {
            if tree.edit_first(|chunk| put(chunk, 0, &[*element])).is_none() {
                tree.push_front(Few(vec![*element]));
            }
            model.insert(0, *element);
        }
        Op::Last(element) => {
            if tree.edit_last(|chunk| put(chunk, chunk.len(), &[*element])).is_none() {
                tree.push_back(Few(vec![*element]));
            }
            model.push(*element);
        }
        Op::Pop(at) => {
            let at = place(*at, model);
            if at < model.len() {
                let removed = tree.edit_at(at, |chunk, at| (chunk.0.remove(at), Change::Kept));
                assert_eq!(removed, Some(model.remove(at)));
            }
        }
        Op::Empty(at, with) => {
            let at = place(*at, model);
            let change = |chunk: &mut Few, at| {
                let len = std::mem::take(&mut chunk.0).len();
                let change = with.map_or(Change::Kept, |with| Change::Split(Few(vec![with])));
                ((at, len), change)
            };
            if let Some((within, len)) = tree.edit_at(at, change) {
                model.splice(at - within..at - within + len, *with);
            }
        }
        Op::Remove(at, len) => {
            let at = place(*at, model);
            tree.remove(at..at.saturating_add(*len));
            model.drain(at..(at + len).min(model.len()));
        }
        Op::Keep => {}
    }
}

proptest! {
    #[test]
    fn trees_behave_as_vectors_and_their_clones_stay_as_they_were(ops in ops()) {
        let (mut tree, mut model) = (Tree::default(), vec![]);
        let mut kept: Vec<(Tree<Few>, Vec<u32>)> = vec![];
        for op in &ops {
            if let Op::Keep = op {
                kept.truncate(2);
                kept.insert(0, (tree.clone(), model.clone()));
            }
            apply(&mut tree, &mut model, op);
        }
        check(&tree, &model);
        for (tree, model) in &kept {
            check(tree, model);
        }
        while !model.is_empty() {
            let len = model.len().div_ceil(3);
            apply(&mut tree, &mut model, &Op::Remove(len / 2, len));
            check(&tree, &model);
            for (tree, model) in &kept {
                check(tree, model);
            }
        }
        prop_assert!(tree.is_one_chunk() && tree.footprint() == 0);
    }

    #[test]
    fn marks_lead_to_where_an_element_belongs(
        elements in prop::collection::vec(0..2000u32, 1..800),
        more in prop::collection::vec(0..2000u32, 1..100),
    ) {
        let (mut tree, mut model) = (Tree::default(), vec![]);
        for element in elements {
            let at = model.partition_point(|other| *other < element);
            model.insert(at, element);
            let belongs = |chunk: &mut Few| {
                let at = chunk.0.partition_point(|other| *other < element);
                put(chunk, at, &[element])
            };
            if tree.edit_where(|mark| *mark < element, belongs).is_none() {
                tree.push_back(Few(vec![element]));
            }
        }
        check(&tree, &model);
        for element in more {
            let (ahead, chunk) = tree.descend(|mark| *mark < element).expect("it has some");
            let rank = ahead + chunk.0.partition_point(|other| *other < element);
            prop_assert_eq!(rank, model.partition_point(|other| *other < element));
        }
    }
}

#[test]
fn chunks_added_at_an_end_leave_no_gaps() {
    for back in [true, false] {
        let mut tree = Tree::default();
        for n in 0..10_000 {
            if back { tree.push_back(Few(vec![n])) } else { tree.push_front(Few(vec![n])) }
        }
        let mut level: Vec<Child<Few>> = tree.root.iter().cloned().collect();
        while let Node::Inner(_) = &*level[0].node {
            let below: Vec<Child<Few>> = level.iter().flat_map(children).collect();
            assert!(below.len() < level.len() * FAN + 1);
            // All but the node at the growing end are full.
            let full = level.iter().filter(|child| children(child).len() == FAN).count();
            assert!(full + 1 >= level.len());
            level = below;
        }
        assert_eq!(level.len(), 10_000);
    }
}

fn children(child: &Child<Few>) -> Vec<Child<Few>> {
    match &*child.node {
        Node::Leaf(_) => vec![],
        Node::Inner(children) => children.clone(),
    }
}

#[test]
fn a_change_copies_the_path_once_and_nothing_when_not_shared() {
    let mut tree: Tree<Few> = (0..5_000).map(|n| Few(vec![n])).collect();
    insert(&mut tree, 2_000, &[1]);
    assert_eq!(tree.take_copied(), 0);
    let before = tree.root.as_ref().map(|root| Arc::as_ptr(&root.node));
    insert(&mut tree, 3_000, &[1]);
    assert_eq!(tree.root.as_ref().map(|root| Arc::as_ptr(&root.node)), before);
    let kept = tree.clone();
    insert(&mut tree, 2_000, &[2]);
    let copied = tree.take_copied();
    let node = (FAN + 2) * size_of::<Child<Few>>() + size_of::<Node<Few>>();
    assert!(copied > 0 && copied < 6 * node, "{copied} bytes");
    insert(&mut tree, 2_001, &[3]);
    assert_eq!(tree.take_copied(), 0);
    drop(kept);
    tree.remove(0..1_000);
    assert_eq!(tree.take_copied(), 0);
}

#[test]
fn the_height_is_that_of_the_elements_there_are() {
    let mut random = Random::new(1);
    let mut tree: Tree<Few> = (0..20_000).map(|n| Few(vec![n; 3])).collect();
    for _ in 0..100_000 {
        let rank = random.below(tree.len() as u64) as usize;
        tree.edit_at(rank, |chunk, at| (chunk.0.remove(at), Change::Kept));
        if tree.len() > 100 {
            continue;
        }
        break;
    }
    let root = tree.root.as_ref().map(check_node);
    assert!(tree.len() == 100 && root.is_some_and(|(_, height)| height <= 4), "{root:?}");
}
