//! `maxmemory` and memory reporting, compared with Redis.

use testkit::client::assert_same_replies;
use testkit::{Program, Server, TestDir};

/// Sent to both servers; the replies must be equal.
const REFUSED_OR_NOT: &[&str] = &[
    "SET kept 1",
    "SET n 1",
    "CONFIG SET maxmemory 1",
    "SET a 1",
    "SET a",
    "SET a 1 NOSUCH",
    "NOSUCH a",
    "INCR kept",
    "INCR n x",
    "APPEND kept 1",
    "GET kept",
    "EXPIRE kept 1000",
    "GETEX kept PERSIST",
    "RENAME kept other",
    "RENAME other kept",
    "COPY kept other",
    "OBJECT FREQ kept",
    "OBJECT REFCOUNT kept",
    "DUMP nosuch",
    "MULTI",
    "GET kept",
    "DISCARD",
    "MULTI",
    "PING",
    "EXEC",
    "WATCH kept",
    "MULTI",
    "MULTI",
    "EXEC",
    "CONFIG SET maxmemory-policy volatile-lru",
    "SET a 1",
    "DEL kept",
    "CONFIG SET maxmemory 0",
    "SET a 1",
    "CONFIG SET maxmemory-policy allkeys-lfu",
    "SET b text",
    "OBJECT FREQ b",
    "OBJECT FREQ nosuch",
    "OBJECT IDLETIME b",
    "OBJECT IDLETIME nosuch",
    "SET b 1",
    "OBJECT REFCOUNT b",
    "CONFIG SET maxmemory 1gb",
    "SET b 1",
    "OBJECT REFCOUNT b",
    "CONFIG SET maxmemory-policy volatile-random",
    "SET b 1",
    "OBJECT REFCOUNT b",
    "CONFIG SET maxmemory 10x",
    "CONFIG SET maxmemory -1",
    "CONFIG SET maxmemory 50%",
    "CONFIG SET maxmemory 1k",
    "CONFIG GET maxmemory",
    "CONFIG SET maxmemory 2Mb",
    "CONFIG GET maxmemory-policy",
    "CONFIG SET maxmemory 0",
    "CONFIG SET maxmemory-eviction-tenacity 101",
    "CONFIG SET lfu-log-factor -1",
    "CONFIG SET lfu-decay-time x",
    "MEMORY",
    "MEMORY NOSUCH",
    "MEMORY USAGE",
    "MEMORY USAGE nosuch",
    "MEMORY USAGE a SAMPLES",
    "MEMORY USAGE a SAMPLES -1",
    "MEMORY USAGE a SAMPLES x",
    "MEMORY USAGE a NOSUCH 1",
    "MEMORY STATS x",
    "MEMORY PURGE",
];

#[test]
fn oom_errors_match_redis() {
    let [ours, theirs] = [Program::Holdfast, Program::Redis].map(Program::start);
    let (mut ours, mut theirs) = (ours.client(), theirs.client());
    assert_same_replies(&mut ours, &mut theirs, REFUSED_OR_NOT);
}

#[test]
fn memory_stats_and_info_have_the_fields_of_redis() {
    let [ours, theirs] = [Program::Holdfast, Program::Redis].map(Program::start);
    let names = |server: &Server, three: bool| {
        let mut client = server.client();
        if three {
            client.line("HELLO 3");
        }
        client.line("SET a 1 EX 100");
        let text = client.line("MEMORY STATS");
        let is_name = |word: &&str| word.contains(|c: char| c.is_ascii_lowercase());
        text.split([' ', '[', ']', '{', '}']).filter(is_name).map(String::from).collect::<Vec<_>>()
    };
    for three in [false, true] {
        let mut expected = names(&theirs, three);
        // The fields that Redis 8 and Valkey have added, at their places.
        for (name, before) in [
            ("overhead.db.hashtable.lut", "overhead.total"),
            ("overhead.db.hashtable.rehashing", "overhead.total"),
            ("allocator.muzzy", "allocator-fragmentation.ratio"),
        ] {
            let at = expected.iter().position(|other| other.starts_with(before)).expect(before);
            expected.insert(at, expected[at].replace(before, name));
        }
        assert_eq!(names(&ours, three), expected);
    }
    let fields = |server: &Server, section: &str| {
        let text = server.client().line(&format!("INFO {section}"));
        let lines = text.split("\r\n").filter_map(|line| line.split_once(':'));
        lines.map(|(name, _)| String::from(name)).collect::<Vec<_>>()
    };
    let (mine, real) = (fields(&ours, "memory"), fields(&theirs, "memory"));
    let missing: Vec<_> = real.iter().filter(|name| !mine.contains(name)).collect();
    assert!(real.len() > 40 && missing.is_empty(), "{missing:?}");
    let stats = fields(&ours, "stats");
    for name in ["evicted_keys", "total_eviction_exceeded_time", "current_eviction_exceeded_time"] {
        assert!(stats.iter().any(|field| field == name), "{name}");
    }
}

#[test]
fn lru_and_lfu_data_is_saved_and_loaded_according_to_the_policy() {
    let run = |program: Program, dir: TestDir, policy: &str| {
        // A frequency would decay when the minute changes.
        let args = ["--save", "", "--maxmemory-policy", policy, "--lfu-decay-time", "0"];
        Server::of(program, dir, &args)
    };
    for (writer, reader) in
        [(Program::Holdfast, Program::Redis), (Program::Redis, Program::Holdfast)]
    {
        let server = run(writer, TestDir::new(), "allkeys-lfu");
        let mut client = server.client();
        client.line("SET a text");
        let dump = client.ask(&["DUMP", "a"]);
        let bytes = dump.as_bytes().expect("a payload").to_vec();
        let restore = [b"RESTORE", &b"often"[..], b"0", &bytes, b"FREQ", b"99"];
        client.ask(&restore);
        assert_eq!(client.line("OBJECT FREQ often"), ":99");
        assert_eq!(client.line("SAVE"), "+OK");
        let server = run(reader, server.into_dir(), "allkeys-lfu");
        assert_eq!(server.client().line("OBJECT FREQ often"), ":99");

        let server = run(writer, TestDir::new(), "allkeys-lru");
        let mut client = server.client();
        client.ask(&[b"RESTORE", &b"long"[..], b"0", &bytes, b"IDLETIME", b"1000"]);
        client.line("SET new 1");
        assert_eq!(client.line("SAVE"), "+OK");
        let server = run(reader, server.into_dir(), "allkeys-lru");
        let mut client = server.client();
        let idle = client.integer("OBJECT IDLETIME long");
        assert!((1000..1100).contains(&idle), "{idle} by {reader:?}");
        assert!(client.integer("OBJECT IDLETIME new") < 100);
    }
}
