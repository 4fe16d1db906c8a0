//! The memory that a snapshot or the AOF holds is bounded: writers wait, and a snapshot whose
//! consumer has stopped is aborted.

use crate::deployment::{Client, Deployment, request};
use machine::Span;

const KEYS: usize = 3_000;
/// Short enough to be copied, so that few commands push much out.
const LEN: usize = 30_000;
const MIB: usize = 1 << 20;

/// Sets all keys in one pipeline.
fn write_all(desk: &Client, fill: u8) {
    let value = vec![fill; LEN];
    let requests = (0..KEYS).map(|n| request(&[b"SET", format!("key:{n}").as_bytes(), &value]));
    desk.borrow_mut().replies.clear();
    desk.borrow_mut().outgoing.extend(requests);
}

fn written(desk: &Client) -> usize {
    desk.borrow().replies.len()
}

#[test]
fn a_stalled_replica_throttles_writers_and_is_then_disconnected() {
    let mut d = Deployment::with(7, 2, |config| {
        config.repl_backlog_size = 1 << 30;
        config.rdb.compression = false;
    });
    let writer = d.client(0);
    write_all(&writer, b'a');
    let filled = d.world.run_until(Span::secs(60), |_| written(&writer) == KEYS);
    assert!(filled, "{} of {KEYS}: {}", written(&writer), d.tail());
    d.follow(1, 0);
    let started = |d: &Deployment| d.logged(0, "Starting snapshot for SYNC") == 1;
    while !started(&d) {
        d.world.run_for(Span::millis(1));
    }
    d.world.pause(d.machines[1]);

    write_all(&writer, b'b');
    d.world.run_for(Span::secs(2));
    let held: usize = d.info(0, "current_cow_size").parse().unwrap();
    assert!((64 * MIB..80 * MIB).contains(&held), "{held} {}", d.tail());
    let slowed = written(&writer);
    assert!((1..KEYS).contains(&slowed), "{slowed}");
    // Readers are not throttled.
    assert_eq!(d.ask(0, "DBSIZE"), format!(":{KEYS}"));
    d.world.run_for(Span::secs(1));
    assert_eq!(written(&writer), slowed, "nothing was taken, so nothing may be written");

    assert!(d.world.run_until(Span::secs(10), |_| written(&writer) == KEYS));
    assert_eq!(d.logged(0, "too slow for the write load"), 1);
    assert_eq!(d.info(0, "current_cow_size"), "0");
    d.world.resume(d.machines[1]);
    d.attach(1, 0);
    assert_eq!(d.ask(1, "DBSIZE"), d.ask(0, "DBSIZE"));
    assert_eq!(d.ask(1, "GET key:77"), "b".repeat(LEN));
}

#[test]
fn the_input_read_from_a_paused_client_is_bounded() {
    let mut d = Deployment::with(8, 1, |_| {});
    let writer = d.client(0);
    d.world.run_for(Span::secs(1));
    assert_eq!(d.ask(0, "CLIENT PAUSE 1000000 WRITE"), "OK");
    write_all(&writer, b'a');
    d.world.run_for(Span::secs(10));
    let read: usize = d.info(0, "total_net_input_bytes").parse().unwrap();
    assert!((64 << 10..MIB).contains(&read), "{read}");
    assert_eq!(d.ask(0, "CLIENT UNPAUSE"), "OK");
    assert!(d.world.run_until(Span::secs(60), |_| written(&writer) == KEYS));
}

#[test]
fn writers_wait_for_a_slow_disk_and_no_key_is_evicted() {
    // The slow disk is the primary's or the replica's; the load is one writer's or ten writers'.
    for (slow, writers) in [(0, 1), (0, 10), (1, 1), (1, 10)] {
        let mut d = Deployment::with(9, 2, |config| {
            config.aof.on = true;
            config.repl_backlog_size = 1 << 30;
        });
        d.world.run_for(Span::secs(1));
        d.attach(1, 0);
        assert_eq!(d.ask(0, "CONFIG SET maxmemory 16mb maxmemory-policy allkeys-lru"), "OK");
        assert_eq!(d.ask(slow, "CONFIG SET auto-aof-rewrite-percentage 0"), "OK");
        // That is 5 MB/s.
        d.world.slow_disk(d.hosts[slow], 400);
        let desks: Vec<_> = (0..writers).map(|_| d.client(0)).collect();
        let (value, each) = (vec![b'v'; LEN], 2000 / writers);
        for desk in &desks {
            let set = |n: usize| request(&[b"SET", format!("key:{}", n % 100).as_bytes(), &value]);
            desk.borrow_mut().outgoing.extend((0..each).map(set));
        }
        let mut largest = 0;
        for _ in 0..200 {
            d.world.run_for(Span::millis(100));
            largest = largest.max(d.count(slow, "aof_buffer_length") as usize);
        }
        assert!((4 * MIB..12 * MIB).contains(&largest), "{largest} bytes, {writers} writers");
        assert!(desks.iter().all(|desk| written(desk) == each));
        assert_eq!(d.count(0, "evicted_keys"), 0);
        assert_eq!(d.count(0, "sync_full"), 1);
        if slow == 0 {
            assert!((1..8).contains(&d.logged(0, "The disk is too slow for the AOF")));
        }
        d.assert_equal(1, 0);
    }
}

#[test]
fn aof_current_size_counts_only_what_is_in_the_files() {
    let mut d = Deployment::with(10, 1, |config| config.aof.on = true);
    d.world.run_for(Span::secs(1));
    assert_eq!(d.ask(0, "CONFIG SET auto-aof-rewrite-percentage 0"), "OK");
    // As in Redis, the base file of a first start is not counted.
    let path = "appendonlydir/appendonly.aof.1.incr.aof";
    let stored = |d: &Deployment| d.world.file(d.hosts[0], path).unwrap().len() as u64;
    d.world.slow_disk(d.hosts[0], 400);
    let writer = d.client(0);
    write_all(&writer, b'a');
    let mut has_buffered = false;
    while written(&writer) < KEYS {
        d.world.run_for(Span::millis(500));
        has_buffered |= d.count(0, "aof_buffer_length") > 0;
        assert!(d.count(0, "aof_current_size") <= stored(&d));
    }
    assert!(has_buffered);
    assert_eq!(d.count(0, "aof_current_size"), stored(&d));
}

#[test]
fn a_primary_that_is_short_of_memory_keeps_little_for_a_stalled_replica() {
    for (resident, disconnections) in [(900 << 20, 0), (990 << 20, 1)] {
        let mut d = Deployment::chain(9, 2);
        d.world.set_memory(d.machines[0], 1000 << 20);
        d.world.set_resident_memory(d.machines[0], resident);
        d.world.run_for(Span::secs(2));
        d.world.pause(d.machines[1]);
        let writer = d.client(0);
        write_all(&writer, b'a');
        assert!(d.world.run_until(Span::secs(30), |_| written(&writer) == KEYS));
        assert_eq!(d.count(0, "client_output_buffer_limit_disconnections"), disconnections);
    }
}

#[test]
fn a_snapshot_of_an_in_sync_replica_slows_the_writers_instead_of_failing() {
    let mut d = Deployment::replica_set();
    let writer = d.client(0);
    write_all(&writer, b'a');
    assert!(d.world.run_until(Span::secs(60), |_| written(&writer) == KEYS));
    d.wait(1, "aof_rewrite_in_progress", "0");
    d.world.set_memory(d.machines[1], 100 << 20);
    d.ask_all(1, &["CONFIG SET rdb-key-save-delay 300", "BGSAVE"]);
    write_all(&writer, b'b');
    assert!(d.world.run_until(Span::secs(60), |_| written(&writer) == KEYS));
    d.wait(1, "rdb_bgsave_in_progress", "0");
    assert_eq!(d.info(1, "rdb_last_bgsave_status"), "ok");
    assert!((5 << 20..10 << 20).contains(&d.count(1, "rdb_last_cow_size")));
    assert_eq!(d.info(0, "lossless_copies"), "3");
}
