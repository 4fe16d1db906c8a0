//! Streams in the RDB formats of Redis 5, 7.0 and 7.2, valid and malformed.

use crate::streams::state;
use crate::support::harness::Store;
use crate::support::rdb::{ALL, read, save};
use crate::support::streams::used;
use store::pack::{Element, Listpack};
use store::rdb::{CollectionError, ErrorKind, LoadOptions, Loader};
use store::stream::Id;

/// The RDB fields of a stream with one node and one group.
#[derive(Clone, Copy)]
struct Said {
    code: u8,
    node: &'static str,
    length: u8,
    last: u8,
    pending: &'static [u64],
    consumers: &'static [(u8, &'static [u64])],
    groups: u8,
}

/// 5-0 is deleted, 6-0 has the node's field, 7-0 its own.
const SOUND: Said = Said {
    code: 19,
    node: "2 1 1 f 0  3 0 0 gone 4  2 1 0 v 4  0 2 0 1 own w 6",
    length: 2,
    last: 7,
    pending: &[6],
    consumers: &[(b'c', &[6])],
    groups: 1,
};

fn file(said: Said) -> Vec<u8> {
    let id = |ms: &u64| Id { ms: *ms, seq: 0 }.to_bytes();
    let since = |code, bytes: &[u8]| if said.code >= code { bytes.to_vec() } else { Vec::new() };
    let mut node = Vec::new();
    let mut listpack = Listpack::begin(&mut node);
    listpack.extend(said.node.split_whitespace().map(|word| Element::of(word.as_bytes())));
    listpack.end();
    let mut file = [&b"REDIS0011"[..], &[said.code, 1, b's', 1, 16], &id(&5)].concat();
    file.extend([&[0x40, node.len() as u8], &node[..], &[said.length, said.last, 0]].concat());
    file.extend([since(19, &[6, 0, 5, 0, 3]), vec![said.groups]].concat());
    for _ in 0..said.groups {
        file.extend([&[1, b'g', 6, 0][..], &since(19, &[2]), &[said.pending.len() as u8]].concat());
        for ms in said.pending {
            file.extend([&id(ms)[..], &100u64.to_le_bytes(), &[4]].concat());
        }
        file.push(said.consumers.len() as u8);
        for (name, own) in said.consumers {
            let times = [200u64.to_le_bytes().to_vec(), since(21, &150u64.to_le_bytes())].concat();
            file.extend([&[1, *name][..], &times, &[own.len() as u8]].concat());
            file.extend(own.iter().flat_map(id));
        }
    }
    [&file[..], &[0xFF], &[0; 8]].concat()
}

fn load(file: &[u8], cut: usize) -> Result<Store, ErrorKind> {
    let (mut store, mut loader) = (Store::new(false), Loader::new(LoadOptions::default()));
    let loaded = read(file, &[cut], |item, _| drop(loader.load(&item, &mut store.keyspace)));
    loaded.map(|()| store).map_err(|error| error.kind)
}

#[test]
fn each_format_is_read_with_any_read_size() {
    for (code, deleted, added, active) in [(15, 0, 2, 200), (19, 5, 3, 200), (21, 5, 3, 150)] {
        let read = added - 1;
        let whole = format!(
            "[length :2 radix-tree-keys :1 radix-tree-nodes :2 last-generated-id 7-0 \
             max-deleted-entry-id {deleted}-0 entries-added :{added} recorded-first-entry-id 6-0 \
             entries [[6-0 [f v]] [7-0 [own w]]] groups [[name g last-delivered-id 6-0 \
             entries-read :{read} lag :1 pel-count :1 pending [[6-0 c :100 :4]] consumers \
             [[name c seen-time :200 active-time :{active} pel-count :1 pending \
             [[6-0 :100 :4]]]]]]]"
        );
        for cut in 1..40 {
            let mut store = load(&file(Said { code, ..SOUND }), cut).expect("it is sound");
            assert_eq!(store.show("xinfo stream s full"), whole);
        }
    }
}

#[test]
fn a_saved_stream_is_loaded() {
    for seed in 0..20 {
        let mut store = used(seed, 1000);
        let mut loaded = load(&save(&mut store.keyspace, ALL), 1 + seed as usize).expect("sound");
        assert_eq!(state(&mut loaded), state(&mut store), "{seed}");
    }
}

#[test]
fn a_wrong_length_is_recomputed() {
    let loaded = |said| state(&mut load(&file(said), 7).expect("it loads"));
    for length in [0, 3] {
        assert_eq!(loaded(Said { length, ..SOUND }), loaded(SOUND));
    }
}

#[test]
fn a_malformed_stream_is_refused() {
    let node = |node| (Said { node, ..SOUND }, CollectionError::Encoding);
    for (case, (said, fault)) in (0..).zip([
        node(""),
        node("2 0 1 f 0  2 1 0 v 4"),
        node("2 0 1 f 0  2 1 0 v 4  2 1 0 v 4"),
        node("2 0 1 f 0  2 1 0 v 4  2 2 0 v 5"),
        node("2 0 1 f 0  2 1 0 v 4  3 2 0 v 4"),
        node("2 0 1 f 0  2 1 0 v 4  2 2 0 v 4  more"),
        node("2 0 1 f 0  2 1 0 v 4  0 2 0 4611686018427387904 f v 6"),
        node("2 0 -1 f 0"),
        (Said { last: 6, ..SOUND }, CollectionError::Summary),
        (Said { groups: 2, ..SOUND }, CollectionError::Duplicate),
        (Said { pending: &[6, 6], ..SOUND }, CollectionError::Duplicate),
        (Said { consumers: &[(b'c', &[6]), (b'c', &[])], ..SOUND }, CollectionError::Duplicate),
        (Said { consumers: &[(b'c', &[6]), (b'd', &[6])], ..SOUND }, CollectionError::Pending),
        (Said { pending: &[6, 7], ..SOUND }, CollectionError::Pending),
    ]) {
        let (type_name, key) = ("stream (of Redis 7.0)", b"s".to_vec());
        let refusal = ErrorKind::BadCollection { type_name, fault, key };
        assert_eq!(load(&file(said), 7).err(), Some(refusal), "case {case}");
    }
}

#[test]
fn a_stream_loaded_from_a_mutated_file_can_be_used_and_saved() {
    let sound = file(SOUND);
    for (at, bit) in (12..sound.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
        let mut bent = sound.clone();
        bent[at] ^= 1 << bit;
        let Ok(mut store) = load(&bent, 99) else { continue };
        for line in ["xadd s * a b", "xreadgroup group g d streams s >", "xautoclaim s g e 0 0"] {
            store.line(line);
        }
        let mut copy = Store::new(false);
        copy.run(&[b"restore", b"s", b"0", &store.dump(b"s")]);
        assert_eq!(state(&mut copy), state(&mut store), "bit {bit} of byte {at}");
    }
}
