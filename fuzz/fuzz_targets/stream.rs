//! A saved stream, bent: it is refused, or can be read, changed and saved again.
#![no_main]

use arbitrary::Arbitrary;
use libfuzzer_sys::fuzz_target;
use store::keyspace::Keyspace;
use store::rdb::{Limits, Loaded, Settings, payload};
use store::stream::{Group, Id, NodeLimits, Pending, Stream};
use store::thresholds::{RdbSettings, Thresholds};
use store::value::{Large, View};

#[derive(Arbitrary, Debug)]
enum Step {
    Add { later: u8, seq: u64, first: [Vec<u8>; 2], more: Vec<[Vec<u8>; 2]> },
    Delete(u8),
    Trim(u8),
    Deliver { group: u8, consumer: u8, rank: u8 },
    Acknowledge { group: u8, rank: u8 },
    Release { group: u8, rank: u8 },
    Remember { producer: u8, iid: u8, rank: u8 },
}

#[derive(Arbitrary, Debug)]
struct Input {
    steps: Vec<Step>,
    /// Where, how many bytes go, and what comes in their place.
    changes: Vec<(u16, u8, Vec<u8>)>,
}

fn apply(step: &Step, stream: &mut Stream, limits: NodeLimits) {
    let ids: Vec<Id> = stream.log.from(Id::MIN).take(256).map(|entry| entry.id).collect();
    let nth = |rank: &u8| ids.get(usize::from(*rank)).copied().unwrap_or(Id::MAX);
    let (log, default) = (&mut stream.log, Thresholds::default().stream_idmp);
    match step {
        Step::Add { later, seq, first, more } => {
            let id = Id { ms: log.last_id.ms.saturating_add(u64::from(*later)), seq: *seq };
            let words = first.iter().chain(more.iter().flatten()).map(Vec::as_slice);
            if id > log.last_id {
                log.push(id, &words.collect::<Vec<_>>(), limits);
            }
        }
        Step::Delete(rank) => drop(log.delete(nth(rank))),
        Step::Trim(count) => log.trim(usize::from(*count)),
        Step::Deliver { group: name, consumer, rank } => {
            if stream.groups().get(&[*name][..]).is_none() {
                stream.insert_group([*name].as_slice().into(), Group::default());
            }
            stream.edit_group(&[*name], |group, log| {
                let (consumer, _) = group.touch_consumer(&[*consumer], 1);
                group.advance(nth(rank), log);
                group.assign(nth(rank), Pending::new(consumer, 1, 1), None);
            });
        }
        Step::Acknowledge { group, rank } => {
            stream.edit_group(&[*group], |group, _| group.acknowledge(nth(rank)));
        }
        Step::Release { group, rank } => {
            stream.idempotency_mut(default);
            stream.edit_group(&[*group], |group, _| group.release(nth(rank), 1));
        }
        Step::Remember { producer, iid, rank } => {
            stream.idempotency_mut(default).insert([&[*producer], &[*iid]], nth(rank));
        }
    }
}

fn saved(stream: &Stream) -> Vec<u8> {
    payload::encode(View::Large(&Large::Stream(Box::new(stream.clone()))), None).to_vec()
}

/// Its entries, which must be the same from either end.
fn entries(stream: &Stream) -> Vec<(Id, Vec<Vec<u8>>)> {
    let all = stream.log.from(Id::MIN);
    let all =
        all.map(|entry| (entry.id, entry.pairs().flatten().map(|word| word.to_vec()).collect()));
    let all: Vec<_> = all.collect();
    assert!(
        stream
            .log
            .back_from(Id::MAX)
            .map(|entry| entry.id)
            .eq(all.iter().rev().map(|entry| entry.0))
    );
    assert!(
        all.len() == stream.log.len() && all.iter().all(|entry| stream.log.get(entry.0).is_some())
    );
    all
}

fuzz_target!(|input: Input| {
    let rdb = RdbSettings { skip_checksums: true, ..Default::default() };
    let thresholds = Thresholds { stream_entries: 3, rdb, ..Default::default() };
    let settings = Settings::new(&Keyspace::new(1, false, [1; 16]), &thresholds);
    let settings = Settings { limits: Limits { string: 1 << 20 }, ..settings };
    let read = |bytes: &[u8]| match payload::decode(bytes, &settings) {
        Ok(Loaded::Large(Large::Stream(stream))) => Some(*stream),
        _ => None,
    };
    let changed = |mut stream| {
        input.steps.iter().for_each(|step| apply(step, &mut stream, NodeLimits::of(&thresholds)));
        let again = read(&saved(&stream)).expect("what is given is taken");
        assert_eq!(entries(&again), entries(&stream));
        stream
    };
    let mut bytes = saved(&changed(Stream::default()));
    for (at, gone, new) in &input.changes {
        let at = usize::from(*at) % bytes.len().max(1);
        bytes.splice(at..bytes.len().min(at + usize::from(*gone % 10)), new.iter().copied());
    }
    read(&bytes).map(changed);
});
