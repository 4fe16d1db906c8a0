//! Hash field expiry under random commands, compared with a naive model, a replica and copies.

mod model;

use crate::support::field_expiry::HashLines;
use crate::support::harness::{Store, value};
use crate::support::rdb::{ALL, load, save_as, save_with};
use machine::Rng;
use model::Model;
use std::collections::BTreeMap;
use store::command::Expired;
use store::hash::HashRef;
use store::keyspace::{Keyspace, Reclaimed};
use store::rdb::{LoadOptions, Vendor};
use testkit::client::show;

/// Values and expiries by key and field.
type Contents = BTreeMap<(String, String), (String, Option<u64>)>;

/// The fields that have not expired before `cutoff`.
fn contents(keyspace: &Keyspace, cutoff: u64) -> Contents {
    let (mut all, text) = (Contents::new(), |bytes| String::from_utf8(bytes).expect("text"));
    for key in ["a", "b"] {
        let Some(entry) = keyspace.find(0, key.as_bytes()) else { continue };
        HashRef::of(entry.view(), cutoff).expect("a hash").each(|field, value| {
            let name = (key.to_owned(), text(field.to_vec()));
            all.insert(name, (text(value.element.to_vec()), value.expires));
        });
    }
    all
}

fn lines(seed: u64) -> HashLines {
    HashLines {
        rng: Rng::new(seed),
        width: [3, 40, 600][seed as usize % 3],
        unit: 1 + seed % 4 * 9,
    }
}

fn used(seed: u64, commands: usize) -> Store {
    let (mut store, mut lines) = (Store::new(false), lines(seed));
    (0..commands).for_each(|_| drop(store.line(&lines.valid(store.now))));
    store
}

/// Runs active expiry, and returns the commands that a primary propagates for it.
fn reclaim(store: &mut Store, units: u32) -> Vec<String> {
    let mut commands = Vec::new();
    store.keyspace.expire_cycle(store.now, units, |_, key, what| {
        let Reclaimed::Fields { fields, .. } = what else { panic!("no key has an expiry") };
        let words = [key.to_vec()].into_iter().chain(fields).collect::<Vec<_>>().join(&b' ');
        commands.push(format!("HDEL {}", String::from_utf8_lossy(&words)));
    });
    commands
}

#[test]
fn replies_match_a_model_and_a_replica_with_another_clock_has_the_same_fields() {
    for seed in 0..24 {
        let (mut primary, mut replica) = (Store::new(false), Store::new(false));
        (replica.now, replica.expired) = (primary.now + 99_000, Expired::Ignore);
        let (mut lines, mut model) = (lines(seed), Model::default());
        for step in 0..2000 {
            primary.now += step % 3;
            let line = lines.valid(primary.now);
            let expected = model.say(&line, primary.now);
            let outcome = primary.replicate(&line, &mut replica);
            assert_eq!(show(&value(&outcome.reply)), expected, "{seed}: {line}");
            if step % 97 == 0 {
                replica.apply(&reclaim(&mut primary, 1));
            }
            if step % 10 == 9 {
                primary.assert_no_difference(&replica, &line);
                assert_eq!(
                    contents(&primary.keyspace, primary.now),
                    model.fields,
                    "{seed}: {line}"
                );
                assert_eq!(
                    contents(&replica.keyspace, 0),
                    contents(&primary.keyspace, 0),
                    "{line}"
                );
            }
        }
        primary.now += 99_000;
        reclaim(&mut primary, u32::MAX);
        model.fields.retain(|_, (_, expires)| expires.is_none());
        assert_eq!(contents(&primary.keyspace, 0), model.fields, "{seed}");
        assert_eq!(primary.keyspace.extensions(), Default::default(), "{seed}");
    }
}

#[test]
fn expired_fields_are_hidden_from_every_read() {
    for count in [8, 3000] {
        let mut store = Store::new(false);
        (0..count).for_each(|n| drop(store.line(&format!("hsetex a px 10 fields 1 f{n} old"))));
        store.line("hsetex a px 99 fields 2 x 1 y 1");
        store.line("rpush names a");
        store.now += 11;
        assert_eq!(store.show("hlen a"), format!(":{}", count + 2));
        assert_eq!(store.show("hvals a"), "[1 1]");
        assert_eq!(store.show("sort names by nosort get *->f0 get *->x"), "[(null) 1]");
        for line in
            ["hgetall a", "hkeys a", "hscan a 0 count 9999", "hrandfield a 5", "hrandfield a -50"]
        {
            let reply = store.show(line);
            assert!(reply.contains('x') && reply.contains('y') && !reply.contains('f'), "{reply}");
        }
        store.now += 99;
        assert_eq!(store.show("hrandfield a"), "(null)");
        assert_eq!(store.show("hrandfield a -3"), "[]");
    }
}

#[test]
fn a_hash_whose_fields_have_all_expired_is_absent_for_every_command() {
    let lines = "hset a new v|hsetnx a new v|hincrby a new 1|hsetex a xx fields 1 new v|hlen a|\
        hsetex a keepttl fields 1 new v|hscan a 0|httl a fields 1 f0|exists a|type a|ttl a|touch a|\
        keys *|scan 0|randomkey|dump a|object encoding a|memory usage a|del a|unlink a|persist a|\
        expire a 50|rename a c|renamenx b a|copy a c|copy b a|move a 1|get a|set a v nx|\
        set a v keepttl|append a v|incr a|lpush a v|sadd a v|zadd a 1 v|xadd a 1 f v|sort a";
    for (line, count) in lines.split('|').flat_map(|line| [(line, 1), (line, 100)]) {
        for rule in [Expired::Delete, Expired::Hide] {
            let [mut store, mut replica, mut without] = [(); 3].map(|()| Store::new(false));
            for store in [&mut store, &mut replica] {
                (0..count)
                    .for_each(|n| drop(store.line(&format!("hsetex a px 9 fields 1 f{n} v"))));
                store.line("expire a 100");
            }
            for store in [&mut store, &mut replica, &mut without] {
                store.line("set b v");
                store.now += 10;
            }
            (store.expired, replica.expired) = (rule, Expired::Ignore);
            let outcome = store.line(line);
            assert_eq!(outcome.reply, without.line(line).reply, "{line}");
            outcome.effects.iter().for_each(|effect| drop(replica.line(effect)));
            replica.expired = Expired::Hide;
            for check in ["type a", "ttl a"] {
                let expected = without.show(check);
                assert_eq!(store.show(check), expected, "{line}");
                assert_eq!(replica.show(check), expected, "{line}");
            }
        }
    }
}

#[test]
fn files_and_payloads_of_both_vendors_and_aof_commands_keep_expiries() {
    for seed in 0..12 {
        let mut store = used(seed, 1500);
        store.line("hsetex a px 5000 fields 1 f1 v");
        let before = contents(&store.keyspace, 0);
        for (vendor, signature) in [(Vendor::Redis, b"REDIS0012"), (Vendor::Valkey, b"VALKEY080")] {
            let file = save_as(&mut store.keyspace, vendor);
            assert!(file.starts_with(signature));
            assert_eq!(contents(&load(&file, &[1, 7, 300], LoadOptions::default()).0, 0), before);
            store.thresholds.rdb.vendor = vendor;
            let payload = store.dump(b"a");
            store.run(&[b"restore", b"a", b"0", &payload, b"replace"]);
            assert_eq!(contents(&store.keyspace, 0), before);
        }
        let mut replayed = Store::new(false);
        replayed.expired = Expired::Ignore;
        replayed.replay_aof_of(&mut store);
        assert_eq!(contents(&replayed.keyspace, 0), before);
    }
}

#[test]
fn a_snapshot_does_not_see_fields_that_expire_while_it_runs() {
    for seed in 0..6 {
        let mut store = used(seed, 1500);
        store.line("hsetex a px 5000 fields 1 f1 v");
        let (before, later) = (contents(&store.keyspace, 0), store.now + 99_000);
        let file = save_with(&mut store.keyspace, ALL, 1, |keyspace| {
            keyspace.expire_cycle(later, u32::MAX, |_, _, _| {});
        });
        assert_ne!(contents(&store.keyspace, 0), before);
        assert_eq!(contents(&load(&file, &[99], LoadOptions::default()).0, 0), before);
    }
}

#[test]
fn version_10_is_written_as_soon_as_no_field_has_an_expiry() {
    let endings = ["hpersist a fields 1 f", "hset a f 2", "hdel a f", "del a", "set a text"];
    for (line, padding) in endings.into_iter().flat_map(|line| [(line, 1), (line, 600)]) {
        let mut store = Store::new(true);
        (0..padding).for_each(|n| drop(store.line(&format!("hset {{a}}0 {n} v"))));
        store.line("hsetex {a}0 ex 9 fields 1 f 1");
        store.line("rename {a}0 a");
        store.line("expire a 100");
        assert_eq!(store.keyspace.expiring_hashes(0), 1);
        store.line(line);
        assert!(save_as(&mut store.keyspace, Vendor::Valkey).starts_with(b"REDIS0010"), "{line}");
    }
}

#[test]
fn options_may_follow_the_fields_as_in_redis() {
    let mut store = Store::new(false);
    assert_eq!(store.show("hsetex a fields 2 f 1 fields 2 fnx ex 100"), ":1");
    assert_eq!(store.show("hexpire a 50 fields 1 f gt"), "[:0]");
    assert_eq!(store.show("hgetex a fields 1 f persist"), "[1]");
    assert_eq!(store.show("httl a fields 2 f fields"), "[:-1 :100]");
}

#[test]
fn a_small_hash_pays_only_for_the_expiries_themselves() {
    let mut store = Store::new(false);
    store.show("hset a f 1 g 2");
    let usage = |store: &mut Store| store.show("memory usage a")[1..].parse::<u64>().unwrap();
    let plain = usage(&mut store);
    assert_eq!(store.show("hexpire a 50 fields 2 f g"), "[:1 :1]");
    assert!(usage(&mut store) <= plain + 32);
}
