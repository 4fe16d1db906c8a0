//! No arguments of FT.CREATE, FT.SEARCH or FT.AGGREGATE cause a panic, and every accepted
//! definition can be loaded from its stored form. The input has one argument on each line.
#![no_main]

use libfuzzer_sys::fuzz_target;
use search::{Budget, Definition, Document, HashFields, Index};
use wire::reply::{Protocol, Reply};

const SCHEMA: &str = "idx SCHEMA t TEXT INDEXEMPTY g TAG INDEXMISSING n NUMERIC p GEO \
    v VECTOR HNSW 6 TYPE INT8 DIM 1 DISTANCE_METRIC L2";
const STEPS: u64 = 200_000;

fn filled(definition: Definition) -> Index {
    let mut index = Index::new(definition, [0; 16]);
    for (key, text) in [("1", "running fast"), ("2", "école runs, fast"), ("3", "")] {
        let fields = [("t", text), ("g", text), ("n", key), ("p", "1,2"), ("v", key)];
        let fields =
            HashFields::new(fields.map(|(name, value)| (name.as_bytes(), value.as_bytes())));
        index.put(key.as_bytes(), Document::Hash(fields), None);
    }
    index
}

thread_local! {
    static INDEX: Index = {
        let args: Vec<_> = SCHEMA.split_whitespace().map(str::as_bytes).collect();
        filled(Definition::parse(&args).unwrap())
    };
}

fuzz_target!(|input: &[u8]| {
    let args: Vec<_> = input.split(|&byte| byte == b'\n').collect();
    if let Ok(definition) = Definition::parse(&args) {
        let stored = definition.to_args();
        let loaded = Definition::parse(&stored.iter().map(Vec::as_slice).collect::<Vec<_>>());
        assert_eq!(loaded.unwrap().to_args(), stored);
        filled(definition).remove(b"2");
    }
    INDEX.with(|index| {
        let mut output = Vec::new();
        let mut reply = Reply::new(&mut output, Protocol::Resp3);
        _ = index.search(&args, &mut Budget::new(STEPS), &mut reply);
        _ = index.aggregate(&args, &mut Budget::new(STEPS), &mut reply);
    });
});
