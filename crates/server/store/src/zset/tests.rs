//! Sorted sets of both forms against a plain ordered vector.

use super::{Bound, Lex, Zset, ZsetRef, small};
use crate::pack::{Element, Pack, PackMut};
use crate::table::Hasher;
use proptest::prelude::*;

type Model = Vec<(f64, Vec<u8>)>;

fn sort(model: &mut Model) {
    model.sort_by(|a, b| a.partial_cmp(b).expect("scores are numbers"));
}

fn put(model: &mut Model, member: &[u8], score: f64) {
    model.retain(|(_, other)| other != member);
    model.push((score, member.to_vec()));
    sort(model);
}

fn listed(sorted: ZsetRef<'_>, ranks: std::ops::Range<usize>, reverse: bool) -> Model {
    let mut out = vec![];
    sorted.range(ranks, reverse, |member, score| out.push((score, Element::to_vec(member))));
    out
}

fn check(sorted: ZsetRef<'_>, model: &Model, bounds: &[(u8, bool)]) {
    assert_eq!(sorted.len(), model.len());
    assert_eq!(&listed(sorted, 0..model.len(), false), model);
    for (rank, (score, member)) in model.iter().enumerate().step_by(7) {
        assert_eq!(sorted.rank(member), Some((rank, *score)));
        assert_eq!(sorted.score(member), Some(*score));
        let end = (rank + 40).min(model.len());
        assert_eq!(listed(sorted, rank..end, false), model[rank..end]);
        let mut part = model[rank..end].to_vec();
        part.reverse();
        assert_eq!(listed(sorted, rank..end, true), part);
    }
    assert_eq!(sorted.rank(b"none"), None);
    for (at, after) in bounds {
        let bound = Bound { at: f64::from(*at) / 4.0, after: *after };
        let before = |score: f64| score < bound.at || (*after && score == bound.at);
        let count = model.iter().filter(|(score, _)| before(*score)).count();
        assert_eq!(sorted.count_before(bound), count);
    }
}

#[derive(Clone, Debug)]
enum Op {
    Put(u16, u8),
    Remove(u16),
    Range(u16, u8),
    Pop(bool, u8),
    Keep,
}

fn ops() -> impl Strategy<Value = Vec<Op>> {
    let op = prop_oneof![
        20 => (0..1500u16, any::<u8>()).prop_map(|(member, score)| Op::Put(member, score)),
        4 => (0..1500u16).prop_map(Op::Remove),
        1 => any::<(u16, u8)>().prop_map(|(at, len)| Op::Range(at, len)),
        1 => (any::<bool>(), 0..40u8).prop_map(|(last, count)| Op::Pop(last, count)),
        1 => Just(Op::Keep),
    ];
    prop::collection::vec(op, 1..1200)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn both_forms_are_in_order_and_clones_stay_as_they_were(
        ops in ops(),
        bounds in prop::collection::vec(any::<(u8, bool)>(), 8),
        // Many members have the same score when there are few scores.
        scores in prop_oneof![Just(1u8), Just(3), Just(255)],
    ) {
        let mut model = Model::new();
        let mut zset = Zset::new(Hasher::new([7; 16]));
        let mut bytes = vec![];
        let mut kept = vec![];
        for op in &ops {
            let mut pack = PackMut::new(&mut bytes);
            match op {
                Op::Put(member, score) => {
                    let (member, score) = (format!("m{member}"), f64::from(score % scores) / 4.0);
                    let found = small::find(pack.pack(), member.as_bytes());
                    match found {
                        Some((at, _)) => {
                            small::set_score(&mut pack, at, member.as_bytes(), score);
                        }
                        None => small::insert(&mut pack, member.as_bytes(), score),
                    }
                    prop_assert_eq!(zset.put(member.as_bytes(), score), found.is_none());
                    put(&mut model, member.as_bytes(), score);
                }
                Op::Remove(member) => {
                    let member = format!("m{member}").into_bytes();
                    let found = small::find(pack.pack(), &member);
                    if let Some((at, _)) = found {
                        pack.remove(at, 2);
                    }
                    prop_assert_eq!(zset.remove(&member), found.is_some());
                    model.retain(|(_, other)| *other != member);
                }
                Op::Range(at, len) => {
                    let start = usize::from(*at) % (model.len() + 1);
                    let ranks = start..(start + usize::from(*len)).min(model.len());
                    small::remove_range(&mut pack, ranks.clone());
                    zset.remove_range(ranks.clone());
                    model.drain(ranks);
                }
                Op::Pop(last, count) => {
                    for _ in 0..usize::from(*count).min(model.len()) {
                        let at = if *last { model.len() - 1 } else { 0 };
                        small::remove_range(&mut pack, at..at + 1);
                        let mut popped = None;
                        zset.pop(*last, |member, score| popped = Some((score, member.to_vec())));
                        prop_assert_eq!(popped, Some(model.remove(at)));
                    }
                }
                Op::Keep => kept.push((zset.clone(), model.clone())),
            }
        }
        check(ZsetRef::Small(Pack::new(&bytes)), &model, &bounds);
        check(ZsetRef::Large(&zset), &model, &bounds);
        for (zset, model) in &kept {
            check(ZsetRef::Large(zset), model, &bounds);
        }
        let elements = model.iter().rev().map(|(score, member)| (member, *score));
        let mut again = Zset::collect(elements, Hasher::new([9; 16]));
        check(ZsetRef::Large(&again), &model, &bounds);
        again.rehash();
        check(ZsetRef::Large(&again), &model, &bounds);
    }

    #[test]
    fn bounds_by_bytes_count_what_is_before_them(
        members in prop::collection::btree_set("[a-c]{0,5}", 0..150),
        bounds in prop::collection::vec(("[a-c]{0,3}", any::<bool>()), 8),
    ) {
        let mut zset = Zset::new(Hasher::new([7; 16]));
        for member in &members {
            zset.put(member.as_bytes(), 1.0);
        }
        let bytes = small::pack(members.iter().map(|member| (member.as_bytes(), 1.0)));
        for (at, after) in &bounds {
            let before = |member: &&String| *member < at || (*after && *member == at);
            let count = members.iter().filter(before).count();
            let bound = Lex::At(Bound { at: at.as_bytes(), after: *after });
            prop_assert_eq!(ZsetRef::Large(&zset).count_before_lex(bound), count);
            prop_assert_eq!(ZsetRef::Small(Pack::new(&bytes)).count_before_lex(bound), count);
        }
        prop_assert_eq!(ZsetRef::Large(&zset).count_before_lex(Lex::Last), members.len());
        prop_assert_eq!(ZsetRef::Large(&zset).count_before_lex(Lex::First), 0);
    }
}

#[test]
fn a_removed_member_leaves_no_memory_behind() {
    let mut zset = Zset::new(Hasher::new([7; 16]));
    zset.put(b"first", 0.0);
    zset.remove(b"first");
    let empty = zset.footprint();
    for n in 0..5000u32 {
        zset.put(&n.to_le_bytes(), f64::from(n % 10));
    }
    assert!(zset.footprint() > empty + 5000 * 16);
    let kept = zset.clone();
    zset.take_copied();
    zset.put(b"one", 3.0);
    assert!((1000..60_000).contains(&zset.take_copied()));
    drop(kept);
    zset.remove_range(1..5001);
    zset.remove_range(0..1);
    assert!(zset.is_empty() && zset.footprint() <= empty + 2000, "{}", zset.footprint());
}
