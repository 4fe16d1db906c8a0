//! Compares the merged parts of several shards, or of an overlay, with one whole index.

use wire::bus::SlotSet;
use wire::command::CommandId::{self, FtAggregate, FtSearch, FtTagvals};
use wire::slot::slot;

use super::scans::{Model, SCHEMA, query, with_origin};
use super::*;
use crate::cluster::{Merged, Shard, merge};
use crate::{Overlay, Progress, View};

const SHARDS: usize = 3;

/// Scores depend on a shard's statistics, so these are ordered by something else.
const SEARCHES: [&str; 7] = [
    "SORTBY one LIMIT 3 7",
    "SORTBY many DESC WITHSORTKEYS NOCONTENT LIMIT 0 100",
    "SORTBY title DESC RETURN 2 title one",
    "SCORER DISMAX WITHSCORES NOCONTENT LIMIT 1 12",
    "SCORER DOCSCORE RETURN 1 body HIGHLIGHT",
    "LIMIT 0 0",
    "SORTBY unknown",
];
const AGGREGATIONS: [&str; 10] = [
    "LOAD 1 @one",
    "LOAD * APPLY @one*2 AS twice LIMIT 2 5",
    "FILTER @one>0 SORTBY 2 @title DESC MAX 6 LOAD 2 @__key @body",
    "SORTBY 1 @one LIMIT 1 9 FILTER @title!='red' APPLY 1 AS title LOAD *",
    "GROUPBY 1 @title REDUCE COUNT 0 REDUCE SUM 1 @one REDUCE MIN 1 @one REDUCE MAX 1 @one",
    "APPLY @one%3 AS rest GROUPBY 1 @rest REDUCE AVG 1 @one REDUCE STDDEV 1 @one AS deviation \
     REDUCE QUANTILE 2 @one 0.5 APPLY floor(@deviation*1000+0.3) AS deviation",
    "GROUPBY 1 @title REDUCE COUNT 0 AS n SORTBY 4 @n DESC @title ASC LIMIT 1 2",
    "GROUPBY 0 REDUCE TOLIST 1 @title REDUCE COUNT_DISTINCT 1 @title",
    "LOAD * GROUPBY 1 @title REDUCE FIRST_VALUE 1 @one REDUCE FIRST_VALUE 3 @__key BY @one",
    "SORTBY 1 @one MAX 9 GROUPBY 1 @title REDUCE COUNT 0 AS n GROUPBY 1 @n REDUCE COUNT 0",
];

struct Cluster {
    whole: Index,
    shards: Vec<(Shard, Index)>,
}

impl Cluster {
    /// As during a migration, the first shard also has outdated documents of other slots.
    fn new(random: &mut Random, key_count: usize) -> Cluster {
        let owner = |slot: usize| slot / 1000 % SHARDS;
        let shard = |number| Shard { slots: SlotSet::of(|slot| owner(slot) == number), random: 0 };
        let shards = (0..SHARDS).map(|number| (shard(number), create(SCHEMA)));
        let mut cluster = Cluster { whole: create(SCHEMA), shards: shards.collect() };
        for key in (0..key_count).map(|number| format!("k{number}").into_bytes()) {
            if random.below(3) == 0 {
                cluster.shards[0].1.put(&key, Model::new(random).document(), None);
            }
            let document = Model::new(random).document();
            cluster.shards[owner(slot(&key).into())].1.put(&key, document.clone(), None);
            cluster.whole.put(&key, document, None);
        }
        cluster
    }

    fn parts(&self, protocol: Protocol, write: impl Fn(&Shard, &Index, &mut Reply<'_>)) -> Parts {
        let part = |(shard, index): &(Shard, Index)| {
            let mut encoded = Vec::new();
            write(shard, index, &mut Reply::new(&mut encoded, protocol));
            wire::value::decode(&encoded).unwrap().unwrap().0.as_bytes().unwrap().to_vec()
        };
        self.shards.iter().map(part).collect()
    }

    fn query(&self, id: CommandId, args: &[Vec<u8>], protocol: Protocol) -> String {
        let parts = self.parts(protocol, |shard, index, reply| {
            shard.query(whole(index), (id, &slices(args)), &mut Budget::new(STEPS), reply).unwrap();
        });
        merged(&parts, args, protocol)
    }

    #[track_caller]
    fn compare(&self, id: CommandId, args: &[Vec<u8>], protocol: Protocol) {
        let (expected, words) = (run(whole(&self.whole), id, args, protocol), slices(args));
        let line = words.join(&b' ').escape_ascii().to_string();
        assert_eq!(self.query(id, args, protocol), expected, "{line}");
    }
}

fn whole(index: &Index) -> View<'_> {
    View { index, overlay: None }
}

fn run(view: View<'_>, id: CommandId, args: &[Vec<u8>], protocol: Protocol) -> String {
    render(protocol, |reply| {
        view.query((id, &slices(args)), &mut Budget::new(STEPS), reply).map(drop)
    })
}

type Parts = Vec<Vec<u8>>;

/// The reply, or else what the proxy has to do.
fn merged(parts: &[Vec<u8>], args: &[Vec<u8>], protocol: Protocol) -> String {
    render(protocol, |reply| {
        match merge(&slices(parts), &slices(args), &mut Budget::new(STEPS), reply)? {
            Merged::Reply => {}
            other => reply.simple(&format!("{other:?}")),
        }
        Ok(())
    })
}

#[test]
fn the_merged_reply_is_that_of_one_index() {
    for seed in 0..30 {
        let random = &mut Random(seed);
        let key_count = random.pick(&[2, 30, 90]);
        let cluster = Cluster::new(random, key_count);
        let protocol = random.pick(&[Protocol::Resp2, Protocol::Resp3]);
        cluster.compare(FtTagvals, &split("tags"), protocol);
        for _ in 0..6 {
            let depth = random.below(2);
            let (filter, _) = query(random, depth);
            for query in [format!("({filter})=>[KNN 8 @v $origin]"), filter] {
                for options in SEARCHES {
                    cluster.compare(FtSearch, &with_origin(&query, options), protocol);
                }
                for options in AGGREGATIONS {
                    cluster.compare(FtAggregate, &with_origin(&query, options), protocol);
                }
            }
        }
        cluster.compare(FtSearch, &with_origin("*=>[KNN 9 @v $origin]", "LIMIT 2 4"), protocol);
        let nearest = |options| with_origin("*=>[KNN 9 @v $origin AS far]", options);
        cluster.compare(FtSearch, &nearest("SORTBY far DESC RETURN 1 far"), protocol);
        cluster.compare(FtAggregate, &nearest("SORTBY 2 @far DESC MAX 4"), protocol);
        cluster.compare(FtSearch, &with_origin("@one:[0 inf]", "LIMIT 2 4"), protocol);
    }
}

#[test]
fn a_tag_that_only_another_shards_document_has_is_not_listed() {
    let mut cluster = Cluster::new(&mut Random(1), 0);
    // The key `a` is in slot 15495, which the first shard has.
    for (shard, tag) in [(0, "own"), (1, "foreign")] {
        cluster.shards[shard].1.put(b"a", json(&format!(r#"{{"tags":"{tag}"}}"#)), None);
    }
    assert_eq!(cluster.query(FtTagvals, &split("tags"), Protocol::Resp2), "[own]");
}

#[test]
fn matches_without_different_scores_are_in_the_order_of_their_keys() {
    let mut cluster = Cluster::new(&mut Random(1), 0);
    for key in (10..40).map(|number| number.to_string().into_bytes()) {
        let owner = cluster.shards.iter_mut().find(|(shard, _)| shard.slots.contains(slot(&key)));
        owner.unwrap().1.put(&key, json(r#"{"tags":"red"}"#), None);
    }
    let args = command("@tags:{red}", "NOCONTENT LIMIT 1 6");
    assert_eq!(cluster.query(FtSearch, &args, Protocol::Resp2), "[:30 11 12 13 14 15 16]");
    let args = command("*", "SCORER BM25STD.NORM");
    assert!(cluster.query(FtSearch, &args, Protocol::Resp2).ends_with("is not supported"));
}

#[test]
fn info_counts_each_document_once() {
    let cluster = Cluster::new(&mut Random(1), 50);
    let parts = cluster.parts(Protocol::Resp2, |shard, index, reply| {
        let is_indexing = shard.slots.contains(1000);
        let fraction_indexed = if is_indexing { 0.5 } else { 1.0 };
        shard.info(whole(index), Progress { is_indexing, fraction_indexed, cursors: 0 }, reply);
    });
    let info = merged(&parts, &[], Protocol::Resp2);
    assert!(info.contains("num_docs :50 ") && info.contains("indexing :1 percent_indexed 0.5"));
}

#[test]
fn parts_count_only_if_they_have_each_slot_once_and_one_definition() {
    let deletion = |cluster: &Cluster, has_deleted| {
        let write = |shard: &Shard, index: &Index, reply: &mut Reply<'_>| {
            shard.deletion(index, has_deleted, reply);
        };
        merged(&cluster.parts(Protocol::Resp2, write), &[], Protocol::Resp2)
    };
    let mut cluster = Cluster::new(&mut Random(1), 0);
    assert_eq!(deletion(&cluster, false), format!("MayDelete({})", cluster.whole.digest()));
    assert_eq!(deletion(&cluster, true), "Deleted");
    for slot in [0, 500, 16_383] {
        let owner =
            cluster.shards.iter().position(|(shard, _)| shard.slots.contains(slot)).unwrap();
        cluster.shards[2].0.slots.insert(slot);
        assert_eq!(deletion(&cluster, true), "Inconsistent");
        cluster.shards[2].0.slots.remove(slot);
        cluster.shards[owner].0.slots.remove(slot);
        assert_eq!(deletion(&cluster, true), "Inconsistent");
        cluster.shards[owner].0.slots.insert(slot);
    }
    cluster.shards[1].1 = create("SCHEMA other TAG");
    assert_eq!(cluster.query(FtTagvals, &split("tags"), Protocol::Resp2), "Inconsistent");
}

#[test]
fn a_truncated_part_is_an_error() {
    let random = &mut Random(1);
    let cluster = Cluster::new(random, 9);
    for (id, options) in [(FtSearch, SEARCHES[0]), (FtAggregate, AGGREGATIONS[5])] {
        let args = command("*", options);
        let parts = cluster.parts(Protocol::Resp2, |shard, index, reply| {
            shard
                .query(whole(index), (id, &slices(&args)), &mut Budget::new(STEPS), reply)
                .unwrap();
        });
        for len in 0..parts[1].len() {
            let parts = [parts[0].clone(), parts[1][..len].into(), parts[2].clone()];
            assert_eq!(merged(&parts, &args, Protocol::Resp2), format!("-{}", Error::InvalidPart));
        }
    }
}

#[test]
fn an_index_with_an_overlay_replies_as_one_that_has_taken_the_changes() {
    for seed in 0..20 {
        let random = &mut Random(seed);
        let (mut base, mut current) = (create(SCHEMA), create(SCHEMA));
        let mut change = |random: &mut Random| {
            let key = format!("k{}", random.below(40)).into_bytes();
            let document = (random.below(4) > 0).then(|| Model::new(random).document());
            set(&mut current, &key, document.clone());
            (key, document)
        };
        for _ in 0..60 {
            let (key, document) = change(random);
            set(&mut base, &key, document);
        }
        let mut overlay = Overlay::new(&base);
        // The base takes the later changes, as it does when the long query has ended.
        for step in 0..30 {
            let (key, document) = change(random);
            if step < 20 {
                overlay.set(&base, &key, document.map(|document| (document, None)));
            } else {
                overlay.release(&base, &key);
                set(&mut base, &key, document);
            }
        }
        let view = View { index: &base, overlay: Some(&overlay) };
        let compare = |id, args: &[Vec<u8>]| {
            let [layered, expected] =
                [view, whole(&current)].map(|view| run(view, id, args, Protocol::Resp2));
            assert_eq!(layered, expected, "{}", args.join(&b' ').escape_ascii());
        };
        compare(FtTagvals, &split("tags"));
        let (filter, _) = query(random, 1);
        for query in [format!("({filter})=>[KNN 8 @v $origin]"), filter, "*".into()] {
            for options in SEARCHES {
                compare(FtSearch, &with_origin(&query, options));
            }
            for options in AGGREGATIONS {
                compare(FtAggregate, &with_origin(&query, options));
            }
        }
        let progress = Progress { is_indexing: false, fraction_indexed: 1.0, cursors: 0 };
        let info = render(Protocol::Resp2, |reply| {
            view.info(progress, reply);
            Ok(())
        });
        assert!(info.contains(&format!("num_docs :{} ", current.len())), "{info}");
    }
}

fn set(index: &mut Index, key: &[u8], document: Option<Document>) {
    match document {
        Some(document) => index.put(key, document, None),
        None => index.remove(key),
    };
}

#[test]
fn a_document_has_the_same_score_in_an_overlay() {
    let (random, mut base) = (&mut Random(1), create(SCHEMA));
    let documents = Vec::from_iter((0..50u8).map(|key| ([key], Model::new(random).document())));
    for (key, document) in &documents {
        base.put(key, document.clone(), None);
    }
    let mut overlay = Overlay::new(&base);
    for (key, document) in &documents[..20] {
        overlay.set(&base, key, Some((document.clone(), None)));
    }
    let view = View { index: &base, overlay: Some(&overlay) };
    for query in ["red", "gr* @tags:{red|blue}", "@tags:{red}", "*"] {
        let args = command(query, "WITHSCORES NOCONTENT LIMIT 0 50");
        let [layered, expected] =
            [view, whole(&base)].map(|view| run(view, FtSearch, &args, Protocol::Resp2));
        assert_eq!(layered, expected, "{query}");
    }
}
