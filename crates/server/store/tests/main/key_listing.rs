//! A listing has the keys of its first instant, whatever changes while it runs.

use machine::Rng;
use store::command::Expired;
use store::key_listing::KeyListing;
use store::keyspace::{DbSlot, Keyspace};
use store::value::NewEntryValue;
use wire::value::decode;

const NOW: u64 = 1000;

fn edit(keyspace: &mut Keyspace, key: &[u8], change: impl FnOnce(&mut store::table::Edit<'_, '_>)) {
    let slot = if keyspace.is_slotted() { wire::slot::slot(key) } else { 0 };
    let hash = keyspace.hash(key);
    change(&mut keyspace.edit(DbSlot::new(0, slot), hash, key));
}

fn key(number: u64) -> Vec<u8> {
    format!("{{{}}}{number}", number % 3).into_bytes()
}

fn listed_keys(listing: KeyListing) -> Vec<Vec<u8>> {
    let reply = listing.into_reply();
    let parts = reply.parts.iter().flat_map(|part| part.bytes.iter().copied());
    let bytes = Vec::from_iter(reply.head.iter().copied().chain(parts));
    let (value, _) = decode(&bytes).unwrap().unwrap();
    let mut keys = Vec::from_iter(value.items().iter().map(|key| key.as_bytes().unwrap().to_vec()));
    keys.sort();
    keys
}

/// Adds, changes or removes keys. Some seeds remove so many that segments merge.
fn change_keys(keyspace: &mut Keyspace, seed: u64, rng: &mut Rng) {
    for _ in 0..if seed.is_multiple_of(3) { 4000 } else { 300 } {
        let (key, choice) = (key(rng.below(12_000)), rng.below(4));
        edit(keyspace, &key, |edit| match choice {
            _ if seed.is_multiple_of(3) => _ = edit.remove(),
            0 => _ = edit.remove(),
            1 => _ = edit.set_expires(edit.entry().and_then(|own| own.expires()).xor(Some(1))),
            _ => edit.put(NewEntryValue::Int(1), None),
        });
    }
    keyspace.shrink(100, true);
    match rng.below(80) {
        0 => keyspace.clear(0),
        1 if keyspace.is_slotted() => keyspace.clear_slot(DbSlot::new(0, wire::slot::slot(b"1"))),
        1 => keyspace.swap(0, 1, NOW),
        _ => {}
    }
}

#[test]
fn changes_during_a_listing_do_not_show() {
    for seed in 0..24 {
        let (mut keyspace, mut rng) = (Keyspace::new(2, seed % 2 == 1, [7; 16]), Rng::new(seed));
        for number in 0..8000 {
            let expires = (number % 7 == 0).then_some(NOW - 1);
            edit(&mut keyspace, &key(number), |edit| edit.put(NewEntryValue::Int(0), expires));
        }
        let mut expected = Vec::from_iter((0..8000).filter(|number| number % 7 != 0).map(key));
        expected.retain(|key| !key.ends_with(b"9"));
        expected.sort();
        keyspace.begin_listing(KeyListing::new(&keyspace, 0, b"*[^9]", NOW, Expired::Hide));
        while !keyspace.advance_listing(1) {
            change_keys(&mut keyspace, seed, &mut rng);
        }
        assert!(listed_keys(keyspace.take_listing().unwrap()) == expected, "seed {seed}");
    }
}
