//! Search indexes and large documents together with the other mechanisms of a server.

use crate::deployment::{Deployment, line, replies, request, say};
use crate::script_limit::pass;
use machine::Span;

pub(crate) const CREATE: &str = "FT.CREATE books PREFIX 1 book: SCHEMA year NUMERIC title TEXT";
pub(crate) const COUNT: &str = "FT.SEARCH books * LIMIT 0 0";
/// Takes too long for the command thread.
pub(crate) const SUM: &str =
    "FT.AGGREGATE books * LOAD 1 @year GROUPBY 0 REDUCE SUM 1 @year AS sum";

/// Writes 20,000 books, each of the year 1.
pub(crate) fn fill(d: &mut Deployment) {
    let script = b"for i = 1, 20000 do redis.call('hset', 'book:' .. i, 'year', 1, 'title', i) end";
    assert_eq!(d.ask_words(0, &[b"EVAL", script, b"0"]), "(null)");
}

fn library() -> Deployment {
    let mut d = Deployment::new(1, 1);
    fill(&mut d);
    assert_eq!(d.ask_all(0, &[CREATE, COUNT]), ":20000");
    d
}

#[test]
fn only_the_queries_wait_for_an_index_that_is_being_built() {
    let mut d = Deployment::new(1, 1);
    fill(&mut d);
    let [single, queued, other] = [(); 3].map(|()| d.client(0));
    assert_eq!(d.ask(0, CREATE), "OK");
    say(&single, COUNT);
    queued.borrow_mut().outgoing.push_back(["MULTI", COUNT, "EXEC"].map(line).concat());
    say(&other, "FT.INFO books");
    assert!(d.world.run_until(Span::secs(1), |_| !other.borrow().replies.is_empty()));
    assert!(replies(&other)[0].contains(" indexing :1 "));
    assert!(replies(&single).is_empty() && queued.borrow().replies.len() < 3);
    d.world.run_for(Span::secs(5));
    assert_eq!([replies(&single), replies(&queued)].concat(), [":20000", "OK", "QUEUED", ":20000"]);
}

#[test]
fn a_long_query_sees_one_instant_and_the_next_one_sees_the_writes() {
    let mut d = library();
    let clients = [(); 4].map(|()| d.client(0));
    d.world.run_for(Span::millis(100));
    for client in &clients {
        let requests = ["HINCRBY book:1 year 1", SUM, "HINCRBY book:1 year 0"];
        client.borrow_mut().outgoing.push_back(requests.map(line).concat());
    }
    d.world.run_for(Span::secs(5));
    for client in &clients {
        let number = |reply: &String| reply.rsplit([' ', ':']).next().unwrap().parse().unwrap();
        let numbers: Vec<u32> = replies(client).iter().map(number).collect();
        assert!((numbers[0]..=numbers[2]).contains(&(numbers[1] - 19_999)), "{numbers:?}");
    }
    assert_eq!(d.count(0, "long_reads"), 4);
    assert_eq!(d.ask_all(0, &["MULTI", "DEL book:1", SUM, "EXEC"]), ":1 :1 sum 19999");
}

#[test]
fn a_brief_query_sees_the_writes_during_a_long_one_without_waiting_for_it() {
    let mut d = library();
    d.ask(0, "PEXPIRE book:3 200");
    let [slow, quick] = [(); 2].map(|()| d.client(0));
    d.world.run_for(Span::millis(100));
    d.world.set_job_time(Span::millis(500));
    say(&slow, SUM);
    d.world.run_for(Span::millis(200));
    let newest = "FT.SEARCH books @year:[2,9] NOCONTENT DIALECT 2";
    let requests = ["HSET book:1 year 5", "DEL book:2", "HSET book:new year 7", newest, COUNT];
    quick.borrow_mut().outgoing.push_back(requests.map(line).concat());
    d.world.run_for(Span::millis(100));
    assert_eq!(replies(&quick)[3..], [":2 book:1 book:new", ":19999"]);
    assert!(replies(&slow).is_empty());
    d.world.run_for(Span::secs(1));
    assert_eq!(replies(&slow), [":1 sum 20000"]);
    d.world.set_job_time(Span::millis(1));
    assert_eq!(d.ask(0, SUM), ":1 sum 20009");
}

#[test]
fn a_long_query_opens_its_cursor_unless_its_index_is_dropped() {
    let mut d = library();
    let open = "FT.AGGREGATE books * LOAD 1 @year WITHCURSOR COUNT 19999";
    let id = d.ask(0, open).rsplit_once(':').unwrap().1.to_string();
    assert!(d.ask(0, &format!("FT.CURSOR READ books {id}")).ends_with(" year 1 :0"));
    assert_eq!(d.count(0, "long_reads"), 1);
    let clients = [SUM, open, "FT.DROPINDEX books"].map(|words| d.send(0, line(words)));
    d.world.run_for(Span::secs(5));
    assert!(clients.iter().all(|client| replies(client).len() == 1));
    assert_eq!(d.ask_all(0, &[CREATE, "FT.DROPINDEX books DD", "DBSIZE"]), ":0");
}

#[test]
fn a_user_reaches_only_the_indexes_of_keys_that_it_may_use() {
    let mut d = Deployment::new(1, 1);
    let everything = "FT.CREATE all SCHEMA year NUMERIC";
    d.ask_all(0, &[CREATE, everything, "FT.ALIASADD alias all", "HSET book:1 year 1"]);
    let id = d.ask_all(0, &["HSET secret year 2", "FT.AGGREGATE all * LOAD * WITHCURSOR COUNT 1"]);
    let read = format!("FT.CURSOR READ all {}", id.rsplit_once(':').unwrap().1);
    d.ask_all(0, &["ACL SETUSER reader on >pw %R~book* ~secret? +@all", "AUTH reader pw"]);
    assert_eq!(d.ask(0, COUNT), ":1");
    assert_eq!(d.ask(0, "FT.CREATE own PREFIX 1 book:a SCHEMA t TEXT"), "OK");
    assert!(d.ask(0, &read.replace("all", "books")).starts_with("-Cursor not found"));
    let script = "EVAL return(redis.pcall('ft.search','all','*')) 0";
    let denied = "FT.SEARCH all *;FT.SEARCH alias *;FT.AGGREGATE all *;FT.INFO all;\
                  FT.TAGVALS all year;FT.DROPINDEX all;FT.DROPINDEX books DD;\
                  FT.ALIASUPDATE alias books;FT.CREATE more PREFIX 2 book: s SCHEMA t TEXT";
    for command in denied.split(';').chain([&read, script]) {
        assert!(d.ask(0, command).starts_with("-NOPERM"), "{command}");
        assert!(d.ask_all(0, &["MULTI", command, "EXEC"]).starts_with("-NOPERM"), "{command}");
    }
}

#[test]
fn a_search_sees_no_write_of_a_script_that_is_undone() {
    let mut d = Deployment::with(1, 1, |config| config.clients.script_limit = 300);
    d.ask_all(0, &[CREATE, "HSET book:1 year 1"]);
    for write in ["'hset', 'book:2', 'year', 2", "'del', 'book:1'", "'flushall'"] {
        let text =
            format!("redis.call({write}) redis.pcall('ft.search', 'books', '*') while true do end");
        let script = d.send(0, request(&[b"EVAL", text.as_bytes(), b"0"]));
        pass(&mut d, 100);
        let reader = d.send(0, line("FT.SEARCH books * NOCONTENT"));
        pass(&mut d, 500);
        assert!(replies(&script)[0].contains("were undone"));
        assert_eq!(replies(&reader), [":1 book:1"], "{write}");
    }
}

#[test]
fn indexes_and_documents_survive_each_way_of_copying_the_data() {
    let mut d = Deployment::with_aof(1, 2);
    let create = "FT.CREATE docs ON JSON SCHEMA $.tag AS tag TAG";
    d.ask_all(0, &[create, "FT.ALIASADD alias docs", r#"JSON.SET a $ {"tag":"x"}"#]);
    let check = |d: &mut Deployment, server, what: &str| {
        let found = d.ask(server, "FT.SEARCH alias @tag:{x}");
        assert_eq!(found, r#":1 a $ {"tag":"x"}"#, "{what}");
    };
    d.restart_after(0, Span::secs(2));
    check(&mut d, 0, "commands in the AOF");
    for preamble in ["yes", "no"] {
        d.ask_all(0, &[&format!("CONFIG SET aof-use-rdb-preamble {preamble}"), "BGREWRITEAOF"]);
        d.wait(0, "aof_rewrite_in_progress", "0");
        d.restart(0);
        check(&mut d, 0, preamble);
    }
    assert_eq!(d.ask(0, "DEBUG RELOAD"), "OK");
    check(&mut d, 0, "DEBUG RELOAD");
    d.ask(1, CREATE);
    d.attach(1, 0);
    check(&mut d, 1, "a full sync");
    assert_eq!(d.ask(1, "FT._LIST"), "docs");
    d.ask_all(0, &["SELECT 3", "FLUSHDB"]);
    assert_eq!(d.ask_all(0, &["WAIT 1 0", "SELECT 0", "FT._LIST"]), "docs");
    d.ask_all(0, &["SELECT 3", "FLUSHALL", "WAIT 1 0", "SELECT 0"]);
    assert_eq!([0, 1].map(|server| d.ask(server, "FT._LIST")), ["", ""]);
    assert_eq!(d.count(0, "sync_full"), 1);
}

#[test]
fn an_index_counts_towards_maxmemory_and_loses_the_evicted_keys() {
    let mut d = library();
    let used = d.count(0, "used_memory");
    d.ask(0, &format!("CONFIG SET maxmemory-policy allkeys-random maxmemory {}", used * 3 / 4));
    d.world.run_for(Span::secs(5));
    let keys = d.ask(0, "DBSIZE");
    assert!((8000..19_000).contains(&keys[1..].parse::<u32>().unwrap()), "{keys}");
    assert_eq!(d.ask(0, COUNT), keys);
    d.ask_all(0, &["CONFIG SET maxmemory 0", "FT.DROPINDEX books"]);
    d.world.run_for(Span::secs(1));
    assert!(d.count(0, "used_memory") < used / 2);
}

#[test]
fn only_a_command_on_much_of_a_large_document_runs_in_the_background() {
    let mut d = Deployment::pair(1, |config| config.repl_backlog_size = 16 << 20);
    let items = Vec::from_iter((0..100_000).map(|n| format!(r#"{{"n":{n},"old":"text"}}"#)));
    let text = format!("[{}]", items.join(","));
    assert_eq!(d.ask(0, &format!("JSON.SET doc $ {text}")), "OK");
    let counts = |d: &mut Deployment| ["long_reads", "long_writes"].map(|name| d.count(0, name));
    assert_eq!(d.ask_all(0, &["JSON.NUMINCRBY doc $[7].n 0", "JSON.GET doc $[7].n"]), "[7]");
    assert_eq!(counts(&mut d), [0, 0]);
    assert!(d.ask(0, "JSON.GET doc") == text);
    assert_eq!(d.ask(0, "JSON.DEL doc $[*].old"), ":100000");
    assert_eq!(counts(&mut d), [1, 1]);
    assert_eq!(d.ask(0, "WAIT 1 0"), ":1");
    assert_eq!(d.digest(0), d.digest(1));
}
