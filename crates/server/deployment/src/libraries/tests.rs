//! Primaries that exchange updates in a random order.

use super::*;
use crate::rule::REMOVED;
use machine::Rng;

const SHARDS: usize = 4;

/// A primary with a quarter of the slots, and one library whose text is a single byte.
struct Shard {
    address: Address,
    slots: Slots,
    text: u8,
    distribution: LibraryDistribution,
    /// The request on its link to each shard, and the answer once there is one.
    links: BTreeMap<usize, (LibraryUpdate, Option<bool>)>,
}

fn shards() -> Vec<Shard> {
    let shard = |number: u16| Shard {
        address: Address::new("10.0.0.1", 7000 + number).expect("an address"),
        slots: (number * 4096..(number + 1) * 4096).collect(),
        text: 0,
        distribution: LibraryDistribution::default(),
        links: BTreeMap::new(),
    };
    (0..SHARDS as u16).map(shard).collect()
}

fn report(shard: &Shard) -> Report {
    let mut report = Report::default();
    report.lossless.is_serving = true;
    report.cluster.slots = shard.slots.clone();
    report.functions.library_version = Some(shard.distribution.version());
    report
}

/// Takes the next step on the link from one shard to another.
fn step(shards: &mut [Shard], from: usize, to: usize, nonce: u64, now: Instant) {
    let (address, peer) = (shards[to].address.clone(), report(&shards[to]));
    match shards[from].links.remove(&to) {
        Some((update, None)) => {
            let (recipient, text) = (&mut shards[to], update.texts[0][0]);
            let is_accepted = recipient.distribution.accept(update.version, recipient.text != text);
            if is_accepted {
                recipient.text = text;
            }
            shards[from].links.insert(to, (update, Some(is_accepted)));
        }
        Some((_, Some(is_accepted))) => {
            shards[from].distribution.on_answer(&address, is_accepted, now);
        }
        None => {
            let Shard { distribution, slots, text, links, .. } = &mut shards[from];
            for (address, update) in
                distribution.due_updates(slots, &[(&address, &peer)], nonce, now)
            {
                distribution.on_sent(address, update.slots.clone());
                links.insert(to, (LibraryUpdate { texts: vec![vec![*text]], ..update }, None));
            }
            distribution.check_progress();
        }
    }
}

/// Gives each of the `writers` another text at a random time. Returns the texts at the end.
fn race(shards: &mut [Shard], writers: &[usize], seed: u64) -> BTreeSet<u8> {
    let (mut rng, mut writers) = (Rng::new(seed), writers.to_vec());
    for millis in 0..20_000 {
        if rng.next_u64().is_multiple_of(8)
            && let Some(writer) = writers.pop()
        {
            shards[writer].text = 1 + writer as u8;
            shards[writer].distribution.begin(LibraryScope::All, rng.next_u64());
        }
        let from = rng.next_u64() as usize % SHARDS;
        let to = (from + 1 + rng.next_u64() as usize % (SHARDS - 1)) % SHARDS;
        step(shards, from, to, rng.next_u64(), Instant(0) + Span::millis(millis));
        if writers.is_empty() && shards.iter().all(|shard| !shard.distribution.is_pending()) {
            return shards.iter().map(|shard| shard.text).collect();
        }
    }
    panic!("the changes of seed {seed} are never confirmed");
}

#[test]
fn concurrent_changes_leave_the_same_text_everywhere_only_because_of_their_order() {
    let diverges = || (0..300).any(|seed| race(&mut shards(), &[0, 1, 2, 3], seed).len() > 1);
    assert!(!diverges());
    REMOVED.set(Some(Rule::OrderedLibraries));
    assert!(diverges());
}

#[test]
fn a_new_primary_that_knows_no_version_replaces_earlier_changes() {
    for seed in 0..50 {
        let mut shards = shards();
        race(&mut shards, &[0, 0, 1], seed);
        shards[3].distribution = LibraryDistribution::default();
        assert_eq!(race(&mut shards, &[3], seed), BTreeSet::from([4]));
    }
}

#[test]
fn slots_without_a_known_owner_are_confirmed_once_they_have_one() {
    let mut shards = shards();
    shards[0].text = 1;
    shards[0].distribution.begin(LibraryScope::All, 1);
    let moving = std::mem::take(&mut shards[3].slots);
    for to in [1, 2, 3].repeat(4) {
        step(&mut shards, 0, to, 1, Instant(0));
    }
    assert!(shards[0].distribution.is_pending() && shards[3].text == 0);
    shards[3].slots = moving;
    assert_eq!(race(&mut shards, &[], 1), BTreeSet::from([1]));
}

#[test]
fn an_update_survives_its_text_form() {
    let names = BTreeSet::from([b"a,b".to_vec(), b"*".to_vec()]);
    let none = LibraryScope::Named(BTreeSet::new());
    for scope in [LibraryScope::All, LibraryScope::Named(names), none] {
        let update = LibraryUpdate {
            version: Version { number: 3, nonce: 0xab },
            slots: (0..10).chain([16383]).collect(),
            scope,
            texts: vec![b"#!lua name=a\n\xff%".to_vec()],
        };
        let words = update.words();
        let words = Vec::from_iter(words.iter().map(String::as_str));
        assert_eq!(LibraryUpdate::parse(&words), Some(update));
    }
}
