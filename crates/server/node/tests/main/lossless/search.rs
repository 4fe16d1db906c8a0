//! Searches have the guarantee of every other read.

use super::{replies, send, shard, volatile, with_two_replicas};
use crate::deployment::{Deployment, line, show};
use crate::search::{COUNT, CREATE, SUM, fill};
use machine::{Rng, Span};

#[test]
fn no_query_reveals_a_write_before_its_commit() {
    let mut d = with_two_replicas();
    fill(&mut d);
    assert_eq!(d.ask_all(0, &[CREATE, COUNT]), ":20000");
    assert_eq!(d.ask(1, COUNT), ":20000");
    assert_eq!(d.ask(0, "CONFIG SET min-replicas-to-write 2"), "OK");
    d.world.pause(d.machines[5]);
    send(&mut d, 0, &["HSET book:new year 5"]);
    let readers = [(0, COUNT), (0, SUM), (1, COUNT), (1, SUM)]
        .map(|(server, query)| send(&mut d, server, &[query]));
    assert!(readers.iter().all(|reader| replies(reader).is_empty()));
    d.world.resume(d.machines[5]);
    d.world.run_for(Span::millis(500));
    assert_eq!(readers.each_ref().map(replies).concat(), [":20001", ":1 sum 20005"].repeat(2));
}

#[test]
fn a_read_of_a_cursor_is_not_repeated_after_a_broken_connection() {
    let mut d = shard(volatile);
    d.ask_all(0, &[CREATE, "HSET book:1 year 1", "HSET book:2 year 2", "HSET book:3 year 3"]);
    let opened = d.ask(0, "FT.AGGREGATE books * SORTBY 1 @year WITHCURSOR COUNT 1");
    let old = send(&mut d, 0, &["DEPLOYMENT PROXIED RESUMABLE -", "DEPLOYMENT REPLIES OPEN"]);
    let read = format!("FT.CURSOR READ books {}", opened.rsplit_once(':').unwrap().1);
    old.borrow_mut().outgoing.push_back(line(&read));
    d.world.run_for(Span::millis(100));
    let fetch = format!("DEPLOYMENT REPLIES FETCH {} 0", &replies(&old)[1][1..]);
    let new = send(&mut d, 0, &["DEPLOYMENT PROXIED RESUMABLE -", &fetch]);
    assert!(replies(&new)[1].contains("year\r\n$1\r\n2\r\n"), "{:?}", replies(&new));
}

#[test]
fn a_copy_with_another_definition_or_document_is_outvoted() {
    for (write, name) in [("FT.DROPINDEX books", "index \"books\""), ("JSON.SET doc $ 2", "doc")] {
        let mut d = with_two_replicas();
        d.ask_all(0, &[CREATE, "JSON.SET doc $ 1"]);
        assert_eq!(d.ask(5, &format!("DEBUG LOCAL-WRITE {write}")), "OK");
        d.ask(0, "LOSSLESS COMPARE");
        d.wait(0, "sync_full", "3");
        assert!(d.info(0, "lossless_difference_keys").contains(name));
        d.wait(0, "lossless_copies", "3");
        assert_eq!([COUNT, "JSON.GET doc"].map(|read| d.ask(5, read)), [":0", "1"]);
    }
}

/// Each acknowledged document is found at once on any server that answers, whatever has failed.
#[test]
fn every_copy_finds_every_acknowledged_document_through_crashes_and_partitions() {
    let (mut d, mut rng) = (Deployment::replica_set(), Rng::new(1));
    assert_eq!(d.ask(0, "FT.CREATE docs ON JSON SCHEMA $.n AS n NUMERIC"), "OK");
    let (mut acknowledged, mut answered) = (Vec::new(), [0; 3]);
    for step in 0..600 {
        let [victim, other, server] = [(); 3].map(|()| rng.below(3) as usize);
        match step % 30 {
            0 => d.crash(victim),
            10 if victim != other => d.world.cut(d.hosts[victim], d.hosts[other]),
            20 => d.world.heal_all(),
            _ => d.world.run_for(Span::millis(rng.below(400))),
        }
        let write = line(&format!(r#"JSON.SET doc:{step} $ {{"n":{step}}}"#));
        if d.try_ask(other, write).is_some_and(|reply| show(&reply) == "OK") {
            acknowledged.push(format!("doc:{step}"));
        }
        let query = line("FT.SEARCH docs @n:[0,999] NOCONTENT LIMIT 0 999 DIALECT 2");
        let Some(reply) = d.try_ask(server, query).as_ref().map(show) else { continue };
        let is_unavailable = ["-MASTERDOWN", "-LOADING"].iter().any(|code| reply.starts_with(code));
        if !is_unavailable {
            let found = Vec::from_iter(reply.split(' '));
            let missing = acknowledged.iter().find(|key| !found.contains(&key.as_str()));
            assert_eq!(missing, None, "server {server} in step {step}: {reply}");
            answered[server] += 1;
        }
    }
    assert!(acknowledged.len() > 100 && answered.iter().all(|count| *count > 100), "{answered:?}");
}
