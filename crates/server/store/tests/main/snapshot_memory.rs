//! Memory of large collections that only a snapshot holds is counted until it has been written.

use store::keyspace::{DbSlot, Keyspace};
use store::map::Map;
use store::value::{Large, NewEntryValue, View};

const FIELDS: u32 = 20_000;

fn name(n: u32) -> [u8; 4] {
    n.to_le_bytes()
}

/// A keyspace with a hash of some 400 KB, and the hash's footprint.
fn keyspace() -> (Keyspace, usize) {
    let mut keyspace = Keyspace::new(1, false, [5; 16]);
    let hasher = keyspace.hasher();
    let mut map = Map::default();
    for n in 0..FIELDS {
        map.put(hasher, (hasher.hash(&name(n)), &name(n)), b"some value", None);
    }
    let footprint = map.footprint();
    let hash = keyspace.hash(b"h");
    keyspace.edit(DbSlot::default(), hash, b"h").put(NewEntryValue::Large(Large::Hash(map)), None);
    (keyspace, footprint)
}

fn change_all(keyspace: &mut Keyspace) {
    let (hasher, hash) = (keyspace.hasher(), keyspace.hash(b"h"));
    let changed = keyspace.edit(DbSlot::default(), hash, b"h").change_large(|large| {
        let Large::Hash(map) = large else { unreachable!("it is a hash") };
        for n in 0..FIELDS {
            map.put(hasher, (hasher.hash(&name(n)), &name(n)), b"new! value", None);
        }
    });
    assert!(changed.is_some());
}

/// Frees released values, as the background thread would.
fn free(keyspace: &mut Keyspace) {
    let stayed = keyspace.take_dropped().free(&mut || {});
    keyspace.snapshot().note_orphaned(stayed);
}

/// Writes what the snapshot has taken.
fn write(keyspace: &mut Keyspace) {
    while let Some(mut portion) = keyspace.snapshot().next_batch() {
        let emptied = portion.empty(&mut || {});
        keyspace.snapshot().recycle(portion, emptied);
    }
}

#[test]
fn copies_are_counted_from_traversal_until_written() {
    let (mut keyspace, footprint) = keyspace();
    change_all(&mut keyspace);
    assert_eq!(keyspace.held_for_snapshot(), 0, "nobody shares anything");
    keyspace.start_snapshot();
    keyspace.walk_snapshot(u32::MAX).expect("it is complete");
    assert!(!keyspace.snapshot().is_running());
    change_all(&mut keyspace);
    let copied = keyspace.snapshot().copied();
    assert!(copied.abs_diff(footprint) < footprint / 20, "{copied} of {footprint}");
    change_all(&mut keyspace);
    assert_eq!(keyspace.snapshot().copied(), copied, "a second change copies nothing");
    write(&mut keyspace);
    assert_eq!(keyspace.held_for_snapshot(), 0);
}

#[test]
fn a_deleted_collection_counts_as_held_until_it_is_written() {
    let (mut keyspace, footprint) = keyspace();
    keyspace.start_snapshot();
    let hash = keyspace.hash(b"h");
    keyspace.edit(DbSlot::default(), hash, b"h").remove();
    assert_eq!(keyspace.dropped_bytes(), footprint);
    free(&mut keyspace);
    assert_eq!(keyspace.dropped_bytes(), 0);
    assert_eq!(keyspace.snapshot().orphaned(), footprint);
    keyspace.walk_snapshot(u32::MAX).expect("it is complete");
    write(&mut keyspace);
    assert_eq!(keyspace.held_for_snapshot(), 0);
}

#[test]
fn a_moved_collection_is_not_held_and_a_discarded_one_not_dropped() {
    let (mut keyspace, _) = keyspace();
    keyspace.start_snapshot();
    let (from, to) = (keyspace.hash(b"h"), keyspace.hash(b"new"));
    let mut edit = keyspace.edit(DbSlot::default(), from, b"h");
    let Some(View::Large(large)) = edit.entry().map(|entry| entry.view()) else {
        unreachable!("it is large")
    };
    let large = large.clone();
    edit.move_away();
    keyspace.edit(DbSlot::default(), to, b"new").put(NewEntryValue::Large(large), None);
    free(&mut keyspace);
    assert_eq!(keyspace.snapshot().orphaned(), 0);
    keyspace.abort_snapshot();
    assert!(!keyspace.take_dropped().is_empty(), "another thread lets go of the share");
    assert_eq!((keyspace.dropped_bytes(), keyspace.held_for_snapshot()), (0, 0));
}
