//! Search indexes follow every change of their keys, and their definitions are replicated.

use crate::support::harness::{Store, value};
use crate::support::rdb::{ALL, load, save};
use machine::Rng;
use store::command::Expired;
use store::command::search::{Attempt, attempt};
use store::frozen_read::FrozenRead;
use store::indexes::IndexingTurn;
use store::rdb::LoadOptions;
use wire::command::CommandId;

const HASHES: &str = "FT.CREATE hashes PREFIX 1 k SCHEMA n NUMERIC";
const DOCUMENTS: &str = "FT.CREATE documents ON JSON PREFIX 1 k SCHEMA $.n AS n NUMERIC";
const KEYS: [&str; 5] = ["k1", "k2", "k3", "k4", "other"];

/// `K` and `L` stand for keys, and `N` for a small number.
const WRITES: &str = "HSET K n N;HSET K n N m N;HINCRBY K n 1;HDEL K n;HPEXPIRE K N FIELDS 1 n;\
    HPERSIST K FIELDS 1 n;JSON.SET K $ {\"n\":N};JSON.SET K $.n N;JSON.NUMINCRBY K $.n 1;\
    JSON.MSET K $ {\"n\":N};JSON.DEL K;JSON.DEL K $.n;DEL K;SET K N;PEXPIRE K N;PERSIST K;\
    RENAME K L;COPY K L REPLACE;MOVE K 1;SWAPDB 0 1";

fn maintain(store: &mut Store, steps: u64) -> bool {
    store.keyspace.maintain_indexes(IndexingTurn { steps, now: store.now, is_memory_short: false })
}

fn search(store: &mut Store, index: &str) -> Vec<String> {
    let reply =
        value(&store.line(&format!("FT.SEARCH {index} @n:[3,6] NOCONTENT DIALECT 2")).reply);
    let keys = reply.items().get(1..).unwrap_or_else(|| panic!("{reply:?}"));
    let mut keys = Vec::from_iter(keys.iter().map(testkit::client::show));
    keys.sort();
    keys
}

/// What that search should find, by reading each key. It deletes no expired key.
fn scan(store: &mut Store, read: &str) -> Vec<String> {
    let expired = std::mem::replace(&mut store.expired, Expired::Hide);
    let matches = |key: &&str| {
        let number = store.show(&read.replace('K', key)).parse();
        key.starts_with('k') && number.is_ok_and(|n: u32| (3..=6).contains(&n))
    };
    let keys = KEYS.into_iter().filter(matches).map(String::from).collect();
    store.expired = expired;
    keys
}

/// The index cannot change until the result is dropped. Returns `None` if the query has to wait.
fn begin_long_query(store: &mut Store, index: &str) -> Option<FrozenRead> {
    let long_expression = vec![b' '; 100_000];
    let args = [b"FT.AGGREGATE", index.as_bytes(), b"*", b"FILTER", &long_expression];
    let (mut reply, mut splices) = (Vec::new(), Vec::new());
    let mut context = store.context(0, &mut reply, &mut splices);
    let Attempt::Long(query) = attempt(CommandId::FtAggregate, &mut context, &args, true) else {
        return None;
    };
    Some(query)
}

fn random_write(rng: &mut Rng) -> String {
    let writes = Vec::from_iter(WRITES.split(';'));
    let write = writes[rng.below(writes.len() as u64) as usize];
    let word = |word: &str| match word {
        "K" | "L" => KEYS[rng.below(KEYS.len() as u64) as usize].to_string(),
        "N" | "{\"n\":N}" => word.replace('N', &rng.below(9).to_string()),
        _ => word.to_string(),
    };
    Vec::from_iter(write.split(' ').map(word)).join(" ")
}

#[test]
fn a_search_finds_what_a_scan_finds_after_any_change() {
    let (mut store, mut rng, mut found) = (Store::new(false), Rng::new(1), 0);
    store.check_shown(&[(HASHES, "+OK"), (DOCUMENTS, "+OK")]);
    let (mut long_queries, mut shared_steps) = (Vec::new(), 0);
    for step in 0..20_000 {
        match rng.below(12) {
            0 => long_queries.clear(),
            1 => long_queries.extend(begin_long_query(&mut store, "hashes")),
            2 => long_queries.extend(begin_long_query(&mut store, "documents")),
            _ => {}
        }
        shared_steps += usize::from(!long_queries.is_empty());
        let is_undone = rng.below(10) == 0;
        store.keyspace.record_undo(is_undone);
        let writes = [(); 2].map(|()| random_write(&mut rng));
        for write in &writes {
            store.line(write);
        }
        if is_undone {
            search(&mut store, "hashes");
            if rng.below(20) == 0 {
                store.keyspace.drop_indexes(0, &mut store.effects);
                store.keyspace.clear(0);
            }
            assert!(store.keyspace.undo(usize::MAX));
            store.keyspace.take_undo_log();
        }
        match rng.below(4) {
            0 => store.now += 2,
            1 => _ = maintain(&mut store, rng.below(50)),
            2 => _ = store.keyspace.expire_cycle(store.now, 1, |_, _, _| ()),
            _ => store.keyspace.index_new_changes(),
        }
        for (index, read) in [("hashes", "HGET K n"), ("documents", "JSON.GET K .n")] {
            let keys = search(&mut store, index);
            assert_eq!(keys, scan(&mut store, read), "{index} after {writes:?} in step {step}");
            found += keys.len();
        }
    }
    assert!(found > 5000 && shared_steps > 2000, "{found} {shared_steps}");
    long_queries.clear();
    while maintain(&mut store, 50) {}
    assert!(begin_long_query(&mut store, "hashes").is_some());
}

#[test]
fn an_index_that_is_built_during_writes_misses_no_key() {
    let mut store = Store::new(false);
    for number in 0..3000 {
        store.line(&format!("HSET k{number} n 1"));
    }
    store.line(HASHES);
    let mut round = 0;
    // The table grows, and then loses most of its keys.
    while maintain(&mut store, 2000) {
        store.line(&format!("HSET k{round} n 2"));
        for number in 0..40 {
            let command = if round % 40 < 20 { "HSET" } else { "HDEL" };
            let line = format!("{command} filler{}:{number} f v", round % 20);
            store.line(&line);
        }
        store.keyspace.shrink(4, true);
        round += 1;
    }
    assert!(round > 20, "{round}");
    store.check_shown(&[
        ("FT.SEARCH hashes * LIMIT 0 0", "[:3000]"),
        ("FT.SEARCH hashes @n:[2,2] LIMIT 0 0 DIALECT 2", &format!("[:{round}]")),
    ]);
}

#[test]
fn definitions_are_replicated_in_a_form_that_can_be_repeated() {
    let (mut primary, mut replica) = (Store::new(false), Store::new(false));
    for line in [
        HASHES,
        DOCUMENTS,
        "HSET k1 n 1 tag a",
        "JSON.SET k2 $ {}",
        "FT.ALIASADD current documents",
        "FT.ALIASUPDATE current hashes",
        "FT.ALTER current SCHEMA ADD tag TAG",
        "FT.ALIASADD old documents",
        "FT.ALIASADD gone hashes",
        "FT.ALIASDEL gone",
        "FT.DROPINDEX old DD",
    ] {
        let outcome = primary.replicate(line, &mut replica);
        assert!(!outcome.effects.is_empty(), "{line}: {}", outcome.reply.escape_ascii());
        replica.apply(&outcome.effects);
        primary.assert_no_difference(&replica, line);
    }
    let mut loaded = Store::new(false);
    loaded.keyspace = load(&save(&mut primary.keyspace, ALL), &[3], LoadOptions::default()).0;
    for copy in [&mut primary, &mut replica, &mut loaded] {
        copy.check_shown(&[
            ("FT._LIST", "[hashes]"),
            ("KEYS *", "[k1]"),
            ("FT.SEARCH current @tag:{a} NOCONTENT", "[:1 k1]"),
            ("FT.SEARCH old *", "-No such index old"),
        ]);
    }
}

#[test]
fn mistakes_get_the_errors_that_libraries_expect() {
    let mut store = Store::new(false);
    store.check_shown(&[
        (HASHES, "+OK"),
        (HASHES, "-Index already exists"),
        ("FT.INFO none", "-Unknown index name"),
        ("FT.DROPINDEX none", "-Unknown Index name"),
        ("FT.DROPINDEX hashes KEEPDOCS", "-ERR syntax error"),
        ("FT.ALIASADD a none", "-Unknown index name (or name is an alias itself)"),
        ("FT.ALIASDEL a", "-Alias does not exist"),
    ]);
    store.db = 1;
    store.check_shown(&[
        (DOCUMENTS, "-Cannot create index on db != 0"),
        ("FT.SEARCH hashes *", "-No such index hashes"),
        ("FT._LIST", "[]"),
    ]);
}

#[test]
fn cursors_are_limited_and_expire() {
    let mut store = Store::new(false);
    for line in [HASHES, "HSET k1 n 1", "HSET k2 n 2", "HSET k3 n 3"] {
        store.line(line);
    }
    let open = "FT.AGGREGATE hashes * SORTBY 1 @n MAX 9 WITHCURSOR COUNT 1 MAXIDLE 1000";
    let ids = Vec::from_iter((0..128).map(|_| {
        let reply = store.show(open);
        reply.rsplit_once(':').unwrap().1.trim_end_matches(']').to_string()
    }));
    assert!(store.show(open).starts_with("-ERR There are too many"));
    let read = |index: usize| format!("FT.CURSOR READ hashes {} COUNT 5", ids[index]);
    assert!(store.show(&read(0)).ends_with("[n 2] [n 3]] :0]"));
    assert_eq!(store.show(&format!("FT.CURSOR DEL hashes {}", ids[1])), "+OK");
    for index in [0, 1] {
        assert!(store.show(&read(index)).starts_with("-Cursor not found"));
    }
    let before = store.keyspace.index_bytes();
    store.now += 1001;
    maintain(&mut store, 0);
    assert!(store.keyspace.index_bytes() < before);
    assert!(store.show(&read(2)).starts_with("-Cursor not found"));
}

#[test]
fn a_shortage_of_memory_stops_the_building_of_an_index_and_large_queries() {
    let mut store = Store::new(false);
    for number in 0..100 {
        store.line(&format!("HSET k{number} n 1"));
    }
    store.line(HASHES);
    let short = IndexingTurn { steps: 1 << 30, now: store.now, is_memory_short: true };
    assert!(!store.keyspace.maintain_indexes(short));
    assert!(store.show("FT.SEARCH hashes *").starts_with("-OOM The server lacks the memory"));
    maintain(&mut store, 0);
    store.counters.max_query_bytes = Some(1000);
    assert_eq!(store.show("FT.SEARCH hashes * LIMIT 0 1"), "[:100 k0 [n 1]]");
    assert!(store.show("FT.SEARCH hashes * LIMIT 0 100").starts_with("-OOM The query"));
}

#[test]
fn an_index_of_a_cluster_node_is_built_from_all_slots_and_loses_a_cleared_one() {
    let mut store = Store::new(true);
    for number in 0..500 {
        store.line(&format!("HSET k{number} n 1"));
    }
    // Slot 0 and slot 16383.
    for line in ["HSET k{3560} n 1", "HSET k{39296} n 1", "HSET k{39296}b n 1", HASHES] {
        store.line(line);
    }
    assert_eq!(store.show("FT.SEARCH hashes * LIMIT 0 0"), "[:503]");
    store.keyspace.clear_slot(store::keyspace::DbSlot::new(0, 16_383));
    assert_eq!(store.show("FT.SEARCH hashes * LIMIT 0 0"), "[:501]");
}

#[test]
fn definitions_are_copied_without_building_an_unchanged_index_again() {
    let commands = |store: &Store| {
        Vec::from_iter(store.keyspace.index_definitions().commands().map(|(_, command)| command))
    };
    let [mut source, mut copy] = [(); 2].map(|()| Store::new(true));
    for line in [HASHES, DOCUMENTS, "FT.ALIASADD kept documents", "FT.ALIASADD moved hashes"] {
        source.line(line);
        copy.line(line);
    }
    copy.line("FT.CREATE dropped SCHEMA n NUMERIC");
    copy.line("HSET k1 n 1");
    copy.line("HSET k2 n 2");
    let opened = value(&copy.line("FT.AGGREGATE hashes * WITHCURSOR COUNT 1").reply);
    for line in ["FT.ALTER documents SCHEMA ADD $.m TAG", "FT.ALIASUPDATE moved documents"] {
        source.line(line);
    }
    let wanted = commands(&source);
    let damaged = [&wanted[..1], &[b"*1\r\n$4\r\nPING\r\n".to_vec()]].concat();
    assert!(copy.keyspace.copy_index_definitions(&damaged, &mut copy.effects).is_err());
    assert_eq!((commands(&copy).len(), copy.effects.changes()), (5, 0));
    copy.keyspace.copy_index_definitions(&wanted, &mut copy.effects).unwrap();
    assert_eq!(commands(&copy), wanted);
    let cursor = testkit::client::show(&opened.items()[1]);
    assert_eq!(copy.show(&format!("FT.CURSOR DEL hashes {}", &cursor[1..])), "+OK");
}
