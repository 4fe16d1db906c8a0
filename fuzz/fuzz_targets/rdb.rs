//! Bytes of a saved file or a payload: errors, never a panic, never memory out of proportion to the
//! bytes; and what is loaded can be read, saved, and loaded again.
#![no_main]

use libfuzzer_sys::fuzz_target;
use store::digest::Digest;
use store::keyspace::Keyspace;
use store::rdb::{
    Batch, Encoded, Encoder, Format, Limits, LoadOptions, Loader, Options, Reader, Settings, Usage,
    payload,
};
use store::thresholds::Thresholds;

/// A compressed string may be so many times shorter than what it makes, and no element takes more.
const FACTOR: usize = 128;

fn thresholds(tiny: bool) -> Thresholds {
    let few = if tiny { 1 } else { 128 };
    Thresholds {
        list_size: if tiny { 2 } else { -2 },
        intset_entries: few,
        set_entries: few,
        hash_entries: few,
        zset_entries: few,
        ..Thresholds::default()
    }
}

/// Loads what can be loaded.
fn load(bytes: &[u8], step: usize, settings: &Settings, keyspace: &mut Keyspace) -> bool {
    let mut reader = Reader::new(settings.clone());
    let mut loader = Loader::new(LoadOptions::default());
    for piece in bytes.chunks(step) {
        let (mut piece, mut batch) = (piece, Batch::default());
        let sound = reader.read(&mut piece, &mut batch).is_ok();
        if loader.load_all(&batch, keyspace).is_err() || !sound {
            return false;
        }
        assert!(reader.held() <= FACTOR * bytes.len() + (1 << 17));
    }
    reader.finish().is_ok()
}

fn save(keyspace: &mut Keyspace) -> Vec<u8> {
    let options = Options { compress: true, checksum: true, usage: Usage::Nothing };
    let format = Format { extensions: keyspace.extensions(), ..Format::default() };
    let (mut encoder, mut out) = (Encoder::new(options, format), Encoded::default());
    encoder.begin(&[], &keyspace.functions, &mut out);
    keyspace.start_snapshot();
    keyspace.walk_snapshot(u32::MAX).expect("all of it");
    while let Some(portion) = keyspace.snapshot().next_batch() {
        while !encoder.records(&portion, &[], &mut out, &mut || {}) {}
    }
    encoder.finish(&mut out);
    out.to_vec()
}

fuzz_target!(|input: (Vec<u8>, u8, bool, bool)| {
    let (mut bytes, step, header, tiny) = input;
    if header {
        bytes.splice(0..0, *b"REDIS0010");
    }
    let mut keyspace = Keyspace::new(16, false, [1; 16]);
    let limits = Limits { string: 1 << 20 };
    let settings = Settings { limits, ..Settings::new(&keyspace, &thresholds(tiny)) };
    load(&bytes, usize::from(step) + 1, &settings, &mut keyspace);
    let digest = Digest::of_all(&keyspace);
    let saved = save(&mut keyspace);
    let mut again = Keyspace::new(16, false, [1; 16]);
    assert!(load(&saved, 4096, &Settings::new(&again, &Thresholds::default()), &mut again));
    assert_eq!(Digest::of_all(&again), digest);
    let _ = payload::decode(&bytes, &settings);
});
