//! Reads of many elements, which run on another thread or are refused for lack of memory.

use crate::deployment::{Deployment, line, replies, say};
use machine::Span;
use std::collections::BTreeSet;
use wire::value::Value;

/// Enough elements for a long read.
const LEN: usize = 25_000;

/// Fills a list, two sets, a sorted set, a hash and a stream, and sets two strings.
pub(crate) fn fill(d: &mut Deployment) {
    let script = format!(
        "for i = 1, {LEN} do
           local text = 'element:' .. i * 7919 % {LEN}
           redis.call('rpush', 'l', text) redis.call('zadd', 'z', 0, text)
           redis.call('sadd', 's', text) redis.call('sadd', 't', 'element:' .. i * 2)
           redis.call('hset', 'h', text, i) redis.call('xadd', 'x', i .. '-1', 'f', text)
         end
         redis.call('mset', 'a', string.rep('ab', 400), 'b', string.rep('ba', 400))"
    );
    assert_eq!(d.ask_words(0, &[b"EVAL", script.as_bytes(), b"0"]), "(null)");
}

fn filled() -> Deployment {
    let mut d = Deployment::new(1, 1);
    fill(&mut d);
    d
}

fn transaction_reply(d: &mut Deployment, command: &str) -> String {
    d.ask_all(0, &["MULTI", command, "EXEC"])
}

#[test]
fn each_long_read_has_the_reply_that_it_has_in_a_transaction() {
    let mut d = filled();
    let commands = "LRANGE l 5 -1; HGETALL h; HKEYS h; HVALS h; SMEMBERS s; DUMP z; \
        ZRANGE z 0 -1 WITHSCORES; ZREVRANGE z 1 -2; ZRANGEBYSCORE z -inf 0; ZRANGEBYLEX z - +; \
        ZREVRANGEBYSCORE z 0 0 LIMIT 1 24000; ZREVRANGEBYLEX z + -; XRANGE x - +; \
        XREVRANGE x + 9 COUNT 24000; SUNION s none t; SINTER s t; SDIFF s t; SINTERCARD 2 s t; \
        ZUNION 2 z t; ZINTER 2 z s; ZDIFF 2 z t; ZINTERCARD 2 z s; SORT l ALPHA DESC; SORT_RO l; \
        LCS a b IDX; SRANDMEMBER s 30000; SUNION s h; XREAD BLOCK 0 STREAMS x none 7 $; \
        HSCAN h 0 COUNT 99999; SSCAN s 0 MATCH *7 COUNT 99999; ZSCAN z 0 COUNT 99999; \
        XINFO STREAM x FULL COUNT 0; XPENDING x none - + 99999; SORT s BY nosort GET #; \
        GEOSEARCH z FROMLONLAT -180 -85 BYRADIUS 99 km; BITCOUNT bits; BITPOS bits 1";
    d.ask(0, "SETBIT bits 170000000 1");
    for (count, command) in (1..).zip(commands.split("; ")) {
        let expected = transaction_reply(&mut d, command);
        assert!(d.ask(0, command) == expected, "{command}");
        assert_eq!(d.count(0, "long_reads"), count, "{command}");
    }
}

#[test]
fn a_scan_with_a_huge_count_returns_all_keys_or_a_small_part() {
    let mut d = with_many_keys();
    d.ask(0, "RPUSH key:list x");
    let words = |reply: String| BTreeSet::from_iter(reply.split(' ').map(String::from));
    for (count, options) in (1..).zip(["MATCH *7", "TYPE LIST", "MATCH *t TYPE string"]) {
        let scan = format!("SCAN 0 COUNT 99999 {options}");
        assert_eq!(words(transaction_reply(&mut d, &scan)), words(d.ask(0, &scan)), "{scan}");
        assert_eq!(d.count(0, "long_reads"), count);
    }
    let (mut cursor, mut parts) = ("0".to_owned(), Vec::new());
    while parts.is_empty() || cursor != "0" {
        let reply = d.ask(0, &format!("SCAN {cursor} COUNT {}", LEN - 1));
        let (next, keys) = reply.split_once(' ').unwrap();
        cursor = next.into();
        parts.push(keys.split(' ').count());
    }
    assert_eq!((parts.len(), parts.iter().sum::<usize>()), (3, LEN + 1));
}

#[test]
fn the_size_of_a_result_decides_whether_sets_may_be_combined() {
    let mut d = Deployment::with(1, 1, |config| config.set_usable_memory(22 << 20));
    let fill = "for i = 1, 5000 do
                  for _, key in ipairs{'a', 'b', 'c'} do
                    redis.call('sadd', key, string.rep(key, 1000) .. i)
                  end
                end";
    assert_eq!(d.ask_words(0, &[b"EVAL", fill.as_bytes(), b"0"]), "(null)");
    for large in ["SINTER a a", "SDIFF a b", "SUNIONSTORE d a b c", "ZINTERSTORE d 2 a a"] {
        assert!(d.ask(0, large).starts_with("-OOM This command needs"), "{large}");
    }
    for small in ["SINTERSTORE d a b", "SDIFFSTORE d a a", "ZINTERSTORE d 2 a b"] {
        assert_eq!(d.ask(0, small), ":0", "{small}");
    }
    assert_eq!(d.ask(0, "SUNIONSTORE d a a a"), ":5000");
}

#[test]
fn a_delivery_that_cannot_fit_is_refused_and_a_part_of_it_is_not() {
    let mut d = Deployment::with(1, 1, |config| config.set_usable_memory(5 << 20));
    let fill = format!("for i = 1, {LEN} do redis.call('xadd', 'x', i, 'f', 'v') end");
    d.ask_words(0, &[b"EVAL", fill.as_bytes(), b"0"]);
    d.ask(0, "XGROUP CREATE x g 0");
    assert!(d.ask(0, "XREADGROUP GROUP g c STREAMS x >").starts_with("-OOM This command needs"));
    assert!(d.ask(0, "XREADGROUP GROUP g c COUNT 2000 STREAMS x >").ends_with(" 2000-0 f v"));
    assert!(d.ask(0, "XREADGROUP GROUP g c NOACK STREAMS x >").starts_with("x 2001-0 f v "));
}

#[test]
fn short_reads_of_large_keys_and_reads_of_other_keys_run_at_once() {
    let mut d = filled();
    d.ask(0, "SADD small element:1");
    let commands = "LRANGE l 0 99; LRANGE l x -1; ZRANGE z -10 -1; ZRANGEBYSCORE z 0 0 LIMIT 5 5; \
        ZRANGEBYSCORE z 1 2; XRANGE x - + COUNT 10; XRANGE x 5 90; SINTER s small; SDIFF small s; \
        SRANDMEMBER s; HRANDFIELD h 5; SORT l BY w_* LIMIT 0 1; SORT l ALPHA STORE sorted; \
        XREAD COUNT 10 STREAMS x 0; XREAD STREAMS x 24990; HSCAN h 0 COUNT 100; LPOS l none";
    commands.split("; ").for_each(|command| drop(d.ask(0, command)));
    assert_eq!(d.count(0, "long_reads"), 0);
    assert_eq!(d.ask(0, "LLEN sorted"), format!(":{LEN}"));
}

#[test]
fn a_read_shows_its_key_as_it_was_and_keeps_its_place_in_the_pipeline() {
    let mut d = filled();
    let expected = transaction_reply(&mut d, "LRANGE l 0 -1");
    let clients = [(); 3].map(|()| d.sent(0, "PING"));
    let [reader, skipper, writer] = &clients;
    d.world.pause(d.machines[0]);
    reader.borrow_mut().outgoing.push_back(["LRANGE l 0 -1", "LLEN l"].map(line).concat());
    let skipped = ["CLIENT REPLY SKIP", "LRANGE l 0 -1", "ECHO next"];
    skipper.borrow_mut().outgoing.push_back(skipped.map(line).concat());
    d.world.run_for(Span::millis(10));
    say(writer, "DEL l");
    d.world.run_for(Span::millis(10));
    d.world.resume(d.machines[0]);
    d.world.run_for(Span::secs(1));
    // The writer was served while the reader waited.
    assert!(replies(reader) == ["PONG", &expected, ":0"]);
    assert_eq!(replies(skipper), ["PONG", "next"]);
    assert_eq!(replies(writer), ["PONG", ":1"]);
    assert!(d.info(0, "cmdstat_lrange").starts_with("calls=3,"));
}

#[test]
fn long_elements_keep_their_order_among_the_parts_of_a_reply() {
    let mut d = filled();
    for index in ["0", "12000", "-1"] {
        d.ask_words(0, &[b"LSET", b"l", index.as_bytes(), index.repeat(600_000).as_bytes()]);
    }
    let expected = transaction_reply(&mut d, "LRANGE l 0 -1");
    assert!(d.ask(0, "LRANGE l 0 -1") == expected);
    assert_eq!(d.count(0, "long_reads"), 1);
}

#[test]
fn the_next_client_does_not_get_the_reply_of_one_that_has_left() {
    let mut d = filled();
    let leaving = [(); 3].map(|()| d.sent(0, "PING"));
    let killer = d.sent(0, "PING");
    d.world.pause(d.machines[0]);
    for client in &leaving {
        say(client, "SMEMBERS s");
    }
    d.world.run_for(Span::millis(10));
    say(&killer, "CLIENT KILL TYPE normal");
    d.world.run_for(Span::millis(10));
    d.world.resume(d.machines[0]);
    d.world.run_for(Span::secs(1));
    assert!(leaving.iter().all(|client| replies(client) == ["PONG"]));
    assert_eq!(d.count(0, "long_reads"), 3);
    assert_eq!(d.ask(0, "SINTERCARD 2 s s"), format!(":{LEN}"));
}

#[test]
fn an_invalidation_that_overtakes_a_reply_is_repeated_after_it() {
    for (write, are_pushes) in
        [("SREM s element:1", &[true, false, true][..]), ("SET a 1", &[false])]
    {
        let mut d = filled();
        let [reader, writer] = ["HELLO 3", "PING"].map(|command| d.sent(0, command));
        say(&reader, "CLIENT TRACKING ON");
        d.world.run_for(Span::millis(10));
        replies(&reader);
        d.world.pause(d.machines[0]);
        for (client, command) in [(&reader, "SINTERCARD 2 s s"), (&writer, write)] {
            say(client, command);
            d.world.run_for(Span::millis(10));
        }
        d.world.resume(d.machines[0]);
        d.world.run_for(Span::secs(1));
        let received = &reader.borrow().replies;
        let pushes = received.iter().map(|reply| matches!(reply, Value::Push(_)));
        assert_eq!(Vec::from_iter(pushes), are_pushes);
    }
}

#[test]
fn a_reply_that_cannot_fit_is_refused_before_it_is_built() {
    let mut d = Deployment::with(1, 1, |config| config.set_usable_memory(20 << 20));
    let fill = "for i = 1, 1200 do redis.call('rpush', 'l', string.rep('x', 10000)) end";
    d.ask_words(0, &[b"EVAL", fill.as_bytes(), b"0"]);
    let error = "-OOM This command needs about 11 MB of memory, and the server has 6 MB left.";
    assert!(d.ask(0, "LRANGE l 0 -1").starts_with(error));
    assert!(transaction_reply(&mut d, "LRANGE l 0 -1").starts_with(error));
    assert_eq!(d.ask(0, "LRANGE l 0 499").len(), 500 * 10_001 - 1);
}

/// A server with [`LEN`] keys.
fn with_many_keys() -> Deployment {
    let mut d = Deployment::new(1, 1);
    let script = format!("for i = 1, {LEN} do redis.call('set', 'key:' .. i, i) end");
    assert_eq!(d.ask_words(0, &[b"EVAL", script.as_bytes(), b"0"]), "(null)");
    d
}

#[test]
fn keys_commands_run_in_the_background_one_after_the_other() {
    let mut d = with_many_keys();
    let [first, second, writer] = [(); 3].map(|()| d.sent(0, "PING"));
    let monitor = d.sent(0, "MONITOR");
    d.world.pause(d.machines[0]);
    first.borrow_mut().outgoing.push_back(["KEYS *:?", "EXISTS key:1"].map(line).concat());
    for (client, command) in [(&second, "KEYS *:?"), (&writer, "RENAME key:1 key:x")] {
        d.world.run_for(Span::millis(10));
        say(client, command);
    }
    d.world.run_for(Span::millis(10));
    d.world.resume(d.machines[0]);
    d.world.run_for(Span::secs(1));
    let [first, second] = [first, second].map(|client| replies(&client));
    let last_letters = |keys: &str| {
        let mut letters = Vec::from_iter(keys.split(' ').flat_map(|key| key.chars().last()));
        letters.sort_unstable();
        String::from_iter(letters)
    };
    assert_eq!([last_letters(&first[1]), last_letters(&second[1])], ["123456789", "23456789x"]);
    assert_eq!(first[2], ":0");
    assert_eq!(d.count(0, "long_reads"), 2);
    assert!(d.info(0, "cmdstat_keys").starts_with("calls=2,"));
    assert_eq!(replies(&monitor).iter().filter(|text| text.contains("KEYS")).count(), 2);
}

#[test]
fn the_keys_command_of_a_client_that_has_left_makes_room_for_the_next() {
    let mut d = with_many_keys();
    let [leaving, staying, killer] = [(); 3].map(|()| d.sent(0, "CLIENT ID"));
    d.world.pause(d.machines[0]);
    let kill = format!("CLIENT KILL ID {}", &replies(&leaving)[0][1..]);
    for (client, command) in [(&leaving, "KEYS *"), (&staying, "KEYS k?y:7777"), (&killer, &kill)] {
        say(client, command);
        d.world.run_for(Span::millis(10));
    }
    d.world.resume(d.machines[0]);
    d.world.run_for(Span::secs(1));
    assert!(replies(&leaving).is_empty());
    assert_eq!(replies(&staying)[1], "key:7777");
}

#[test]
fn keys_commands_end_while_long_scripts_follow_each_other() {
    let mut d = with_many_keys();
    let [first, second, one, other] = [(); 4].map(|()| d.sent(0, "PING"));
    let script = b"redis.call('incr', 'key:x') for i = 1, 3000000 do end";
    let scripts = crate::deployment::request(&[b"EVAL", script, b"0"]).repeat(40);
    d.world.pause(d.machines[0]);
    for client in [&first, &second] {
        say(client, "KEYS k?y:7777");
    }
    d.world.run_for(Span::millis(10));
    for client in [&one, &other] {
        client.borrow_mut().outgoing.push_back(scripts.clone());
    }
    d.world.run_for(Span::millis(10));
    d.world.resume(d.machines[0]);
    assert!(d.world.run_until(Span::secs(1), |_| one.borrow().replies.len() > 30));
    assert_eq!([first, second].map(|client| replies(&client).pop().unwrap()), ["key:7777"; 2]);
}
