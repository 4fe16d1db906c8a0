//! Lists, sets, hashes and sorted sets, by their digests.

use crate::rdb::interop::server::{Server, text};
use crate::support::rdb::collections::{commands, encodings, filled};
use crate::support::rdb::{ALL, load, save, settings};
use store::digest::Digest;
use store::rdb::{LoadOptions, Options, payload};

/// A Redis server with the data that the commands create.
fn filled_server() -> Server {
    let mut server = Server::start();
    fill(&mut server);
    server
}

fn fill(server: &mut Server) {
    for command in commands() {
        let words: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
        server.call(&words);
    }
}

/// Redis 7.0's name for a Holdfast encoding: it packs neither lists nor sets of strings.
fn in_old_words(key: &str, encoding: &str) -> String {
    match encoding {
        "listpack" if key.starts_with("list") => "quicklist",
        "listpack" if key.starts_with("set") || key.starts_with("mixed") => "hashtable",
        other => other,
    }
    .to_owned()
}

fn same_encodings(server: &mut Server, ours: &[(String, &'static str)]) {
    for (key, encoding) in ours {
        let theirs = text(&server.call(&[b"OBJECT", b"ENCODING", key.as_bytes()]));
        assert_eq!(theirs, in_old_words(key, encoding), "{key}");
    }
}

#[test]
fn digests_equal_those_of_redis() {
    let (mut server, store) = (filled_server(), filled());
    let digest = text(&server.call(&[b"DEBUG", b"DIGEST"]));
    assert_eq!(Digest::of_all(&store.keyspace).to_string(), digest);
    let forms = encodings(&store.keyspace);
    for (key, _) in &forms {
        let entry = store.keyspace.find(0, key.as_bytes()).expect("a key");
        let theirs = server.array(&[b"DEBUG", b"DIGEST-VALUE", key.as_bytes()]);
        assert_eq!(Digest::of_value(entry).to_string(), text(&theirs[0]), "{key}");
    }
    same_encodings(&mut server, &forms);
}

#[test]
fn redis_reads_the_collections_that_we_write() {
    let (mut server, mut store) = (Server::start(), filled());
    let digest = Digest::of_all(&store.keyspace).to_string();
    for (compress, checksum) in [(true, true), (false, true), (true, false)] {
        let file = save(&mut store.keyspace, Options { compress, checksum, ..ALL });
        server.write_dump(&file);
        server.check_dump();
        server.ok(&[b"DEBUG", b"RELOAD", b"NOSAVE"]);
        assert_eq!(text(&server.call(&[b"DEBUG", b"DIGEST"])), digest);
    }
    same_encodings(&mut server, &encodings(&store.keyspace));
}

#[test]
fn we_read_the_collections_that_redis_writes() {
    let mut server = filled_server();
    let digest = text(&server.call(&[b"DEBUG", b"DIGEST"]));
    for (compression, list_size) in [("yes", "-2"), ("no", "-5"), ("yes", "3")] {
        server.ok(&[b"CONFIG", b"SET", b"rdbcompression", compression.as_bytes()]);
        server.ok(&[b"CONFIG", b"SET", b"list-max-listpack-size", list_size.as_bytes()]);
        server.ok(&[b"FLUSHALL"]);
        fill(&mut server);
        server.ok(&[b"SAVE"]);
        let file = server.read_dump();
        for cuts in [&[usize::MAX][..], &[1], &[7, 4096, 100_000]] {
            let (loaded, _) = load(&file, cuts, LoadOptions::default());
            assert_eq!(Digest::of_all(&loaded).to_string(), digest);
            // What was one node of a list may be two, or the other way round.
            let forms = encodings(&loaded);
            let forms: Vec<_> =
                forms.into_iter().filter(|(key, _)| !key.starts_with("list")).collect();
            same_encodings(&mut server, &forms);
        }
    }
}

#[test]
fn payloads_of_collections_go_both_ways() {
    let (mut server, store) = (filled_server(), filled());
    let digest = text(&server.call(&[b"DEBUG", b"DIGEST"]));
    for (key, _) in encodings(&store.keyspace) {
        let key = key.as_bytes();
        let entry = store.keyspace.find(0, key).expect("a key");
        let theirs = server.call(&[b"DUMP", key]);
        payload::decode(&theirs, &settings()).expect("what Redis gives");
        let ours = payload::encode(entry.view(), Some(&mut Default::default())).to_vec();
        let expires = entry.expires().unwrap_or(0).to_string();
        let words: [&[u8]; 6] = [b"RESTORE", key, expires.as_bytes(), &ours, b"REPLACE", b"ABSTTL"];
        server.ok(&words);
    }
    assert_eq!(text(&server.call(&[b"DEBUG", b"DIGEST"])), digest);
}
