//! Each rule of the merge, on hand-written replication streams.

use super::*;
use crate::encryption::Keys;
use crate::segment::{Header, StoredSegment};

/// The keys `b` and `a` are in the slots 3300 and 15495.
const HALVES: [(u16, u16); 2] = [(0, 8191), (8192, 16383)];
const GIVE: &str = "PING|migration give job,s,t,h,1,0-8191";
const TAKE: &str = "PING|migration take job,s,t,h,1,0-8191";

fn slots(runs: &[(u16, u16)]) -> Slots {
    Slots::from_runs(runs.to_vec()).unwrap()
}

/// Two shards, with one half of the slots each.
struct Bench {
    streams: [Stream; 2],
    received: [u64; 2],
    log: Log,
}

impl Bench {
    fn new() -> Self {
        let stream = |half| {
            Stream::new(Cursor { slots: slots(&[half]), database: Some(0), ..Cursor::default() })
        };
        Bench { streams: HALVES.map(stream), received: [0; 2], log: Log::default() }
    }

    /// A shard sends commands. With `polled`, a poll after them reports these slots.
    fn send(
        &mut self,
        (shard, time): (usize, u64),
        lines: &[&str],
        polled: Option<&[(u16, u16)]>,
    ) -> Result<(), Gap> {
        let mut bytes = Vec::new();
        for line in lines {
            wire::request::encode(&line.split('|').collect::<Vec<_>>(), &mut bytes);
        }
        self.received[shard] += bytes.len() as u64;
        let offset = self.received[shard];
        let poll = polled.map(|runs| Poll { time, offset, slots: slots(runs), ..Poll::default() });
        let poll = poll.unwrap_or_else(|| self.streams[shard].poll.clone());
        self.streams[shard].receive(Chunk { bytes, arrivals: vec![(offset, time)], poll });
        advance(&mut self.streams.each_mut(), &mut self.log)
    }

    fn end(&self) -> u64 {
        end(self.streams.iter(), &self.log)
    }

    fn entries(&self) -> Vec<String> {
        let (file, mut all) =
            (self.log.body.encode(&Header::default(), &Keys::default()).unwrap(), Vec::new());
        let each =
            StoredSegment::read(&file[..], 0).unwrap().decrypt(&Keys::default()).unwrap().for_each(
                |entry| {
                    let words = entry.words.join(&b' ');
                    let database = if entry.database > 0 {
                        format!(" in {}", entry.database)
                    } else {
                        String::new()
                    };
                    all.push(format!("{} {}{database}", entry.time, words.escape_ascii()));
                    Ok::<_, Malformed>(())
                },
            );
        each.map(|()| all).unwrap()
    }
}

#[test]
fn a_write_is_logged_after_a_poll_and_a_transaction_as_a_whole() {
    let mut bench = Bench::new();
    bench.send((0, 1), &["SET|b|1", "PING", "MULTI", "INCR|b"], None).unwrap();
    assert!(bench.entries().is_empty());
    bench.send((0, 2), &["PUBLISH|c|m", "DECR|b", "EXEC"], Some(&HALVES[..1])).unwrap();
    assert_eq!(bench.entries(), ["1 SET b 1", "2 INCR b", "2 DECR b"]);
    assert_eq!(bench.end(), 0);
    bench.send((1, 5), &[], Some(&HALVES[1..])).unwrap();
    assert_eq!(bench.end(), 2);
}

#[test]
fn a_migrated_slot_keeps_the_order_of_its_writes_and_no_copy_is_logged() {
    for last_poll in [Some(&[][..]), None] {
        let mut bench = Bench::new();
        bench.send((1, 5), &["SET|b|copy", TAKE, "SET|b|new"], Some(&[(0, 16383)])).unwrap();
        assert!(bench.entries().is_empty());
        bench.send((0, 7), &["SET|b|old", GIVE, "UNLINK|b"], last_poll).unwrap();
        assert_eq!(bench.entries(), ["7 SET b old", "7 SET b new"]);
        assert_eq!(bench.end(), 5);
    }
}

#[test]
fn a_migration_without_markers_is_never_confirmed() {
    let mut bench = Bench::new();
    for (time, owned, is_gap) in [(1, HALVES[0], false), (2, (0, 99), false), (5003, (0, 99), true)]
    {
        bench.send((1, time), &[], Some(&HALVES[1..])).unwrap();
        let sent = bench.send((0, time), &["DEL|b"], Some(&[owned]));
        assert_eq!((sent.err(), bench.end()), (is_gap.then_some(Gap::Ownership), 1));
    }
    let mut bench = Bench::new();
    assert_eq!(bench.send((1, 1), &["RESTORE-ASKING|b|0|v"], Some(&[])), Err(Gap::KeyByKey));
}

#[test]
fn slots_that_no_known_shard_takes_end_the_log() {
    let mut bench = Bench::new();
    bench.send((0, 3), &[GIVE], Some(&[])).unwrap();
    bench.send((1, 9), &[], Some(&HALVES[1..])).unwrap();
    assert_eq!(bench.end(), 2);
    assert_eq!(bench.send((1, 5004), &[], Some(&HALVES[1..])), Err(Gap::Ownership));
}

#[test]
fn a_new_shard_is_read_from_its_first_take_that_matches_a_give() {
    let mut bench = Bench::new();
    (bench.streams[0].cursor.slots, bench.streams[1].cursor.slots) = (Slots::all(), slots(&[]));
    bench.streams[1].receive(Chunk { bytes: b"e\r\n".into(), ..Chunk::default() });
    bench.received[1] = 3;
    let lines = [&TAKE.replace("job", "old"), "SET|b|stale", TAKE, "SET|b|new"];
    bench.send((1, 5), &lines, Some(&HALVES[..1])).unwrap();
    bench.send((0, 6), &[GIVE], Some(&HALVES[1..])).unwrap();
    assert_eq!((bench.entries(), bench.end()), (vec!["6 SET b new".into()], 5));
}

#[test]
fn a_snapshot_is_located_only_at_its_own_offset() {
    for (offset, expected) in [(0, Some(0)), (21, Some(1)), (22, None)] {
        let (mut bench, (answer, position)) = (Bench::new(), std::sync::mpsc::channel());
        let cursor = Cursor { offset, ..bench.streams[0].cursor.clone() };
        bench.streams[0].locate = Some(Locate { cursor, answer });
        bench.send((0, 1), &["INCR|b", "INCR|b"], Some(&HALVES[..1])).unwrap();
        assert_eq!(position.recv().ok().map(|located| located.position.index), expected);
    }
}

#[test]
fn a_new_shard_writes_to_the_database_that_it_selected_before_its_take() {
    let value = "*2\r\n$6\r\nSELECT\r\n$1\r\n2\r\n";
    let copy = format!("SET|b|{value}");
    for (first, expected) in [("SELECT|3", Ok("6 INCR b in 3")), ("PING", Err(Gap::Database))] {
        let mut bench = Bench::new();
        bench.streams[0].cursor.slots = Slots::all();
        bench.streams[1] = Stream::new(Cursor::default());
        // The backlog begins within a value.
        let bytes = format!("{value}\r\n").into_bytes();
        bench.received[1] = bytes.len() as u64;
        bench.streams[1].receive(Chunk { bytes, ..Chunk::default() });
        bench.send((1, 5), &[first, &copy, TAKE, "INCR|b"], Some(&HALVES[..1])).unwrap();
        let sent = bench.send((0, 6), &[GIVE], Some(&HALVES[1..]));
        assert_eq!(sent.map(|()| bench.entries().concat()), expected.map(String::from));
    }
}

#[test]
fn a_flush_is_later_than_every_earlier_write_of_any_shard() {
    let mut bench = Bench::new();
    let lines = ["FLUSHDB", "SET|b|1", "MULTI", "SET|b|2", "FLUSHALL", "EXEC"];
    bench.send((0, 1), &lines, Some(&HALVES[..1])).unwrap();
    assert!(bench.entries().is_empty());
    bench.send((1, 5), &["SET|a|1", "FLUSHALL"], Some(&HALVES[1..])).unwrap();
    let expected = ["5 SET a 1", "6 FLUSHDB", "6 SET b 1", "7 SET b 2", "7 FLUSHALL", "7 FLUSHALL"];
    assert_eq!(bench.entries(), expected);
}

#[test]
fn no_time_is_confirmed_that_lacks_the_writes_from_a_backlog() {
    let mut bench = Bench::new();
    bench.send((1, 20), &[], Some(&HALVES[1..])).unwrap();
    let poll =
        Poll { time: 5, offset: 21, slots: slots(&HALVES[..1]), is_first: true, ..Poll::default() };
    bench.streams[0].poll = poll;
    bench.send((0, 9), &["INCR|b"], None).unwrap();
    assert_eq!((bench.entries(), bench.end()), (vec!["9 INCR b".into()], 0));
    bench.send((0, 10), &[], Some(&HALVES[..1])).unwrap();
    assert_eq!(bench.end(), 10);
}
