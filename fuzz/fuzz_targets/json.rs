//! JSON documents, paths and commands: a failed write changes nothing, a snapshot never changes,
//! and a document survives being saved and loaded.
#![no_main]

use json::{Document, Read, Write};
use libfuzzer_sys::fuzz_target;
use wire::reply::{Protocol, Reply};

const READS: [Read; 9] = [
    Read::Get,
    Read::Type,
    Read::StrLen,
    Read::ArrLen,
    Read::ArrIndex,
    Read::ObjKeys,
    Read::ObjLen,
    Read::Resp,
    Read::DebugMemory,
];

const WRITES: [Write; 13] = [
    Write::Set,
    Write::Merge,
    Write::Del,
    Write::Clear,
    Write::Toggle,
    Write::NumIncrBy,
    Write::NumMultBy,
    Write::NumPowBy,
    Write::StrAppend,
    Write::ArrAppend,
    Write::ArrInsert,
    Write::ArrPop,
    Write::ArrTrim,
];

/// Writes can multiply a document. Beyond this footprint the checks would slow the fuzzer down.
const MAX_FOOTPRINT: usize = 1 << 16;

// The first line is a document, as text or CBOR. Each further line is a byte that picks a read, a
// write and a protocol, followed by their arguments, which are separated by tabs.
fuzz_target!(|input: &[u8]| {
    let mut lines = input.split(|&byte| byte == b'\n');
    let first = lines.next().unwrap_or_default();
    let mut key = Document::parse(first).or_else(|_| Document::load_binary(first)).ok();
    for (&choice, line) in lines.filter_map(<[u8]>::split_first) {
        let choice = usize::from(choice);
        let args: Vec<_> = line.split(|&byte| byte == b'\t').collect();
        let (snapshot, before) = (key.clone(), key.as_ref().map(save));
        let mut out = Vec::new();
        let reply = &mut Reply::new(&mut out, [Protocol::Resp2, Protocol::Resp3][choice % 2]);

        let read = READS[choice % READS.len()];
        if let Some(document) = &key {
            json::read_cost(read, document, &args);
        }
        let _ = json::read(read, key.as_ref(), &args, reply);
        if json::write(WRITES[choice % WRITES.len()], &mut key, &args, reply) != Ok(true) {
            assert_eq!(key.as_ref().map(save), before);
        }
        assert_eq!(snapshot.as_ref().map(save), before);

        let Some(document) = &key else { continue };
        if document.footprint() > MAX_FOOTPRINT {
            return;
        }
        let saved = save(document);
        assert_eq!(save(&Document::load_text(&saved).unwrap()), saved);
    }
});

fn save(document: &Document) -> Vec<u8> {
    let mut text = Vec::new();
    document.write_text(&mut text);
    text
}
