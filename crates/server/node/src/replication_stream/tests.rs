//! What the replication stream appends, and how its replication ID changes.

use super::*;
use store::effects::EffectsSummary;

const ALONE: EffectsSummary =
    EffectsSummary { changes: 1, verbatim: true, commands: 0, independent: false };

fn id(digit: char) -> ReplicationId {
    ReplicationId::parse(String::from(digit).repeat(40).as_bytes()).expect("an id")
}

fn kept() -> ReplicationStream {
    let mut stream = ReplicationStream::new(id('a'));
    assert!(stream.create_backlog(1 << 20));
    stream
}

fn change<'c>(
    db: u32,
    args: &'c [&'c [u8]],
    taken: EffectsSummary,
    effects: &'c [u8],
) -> Change<'c> {
    Change { db, taken, effects, shared: &[], args, raw: b"" }
}

/// What was written from a position on, with the command's names only.
fn names(stream: &ReplicationStream) -> Vec<String> {
    let (mut bytes, mut at) = (Vec::new(), 0);
    while let Some(piece) = stream.backlog().and_then(|backlog| backlog.at(at)) {
        let piece = match &piece {
            replication::BacklogSlice::Fresh(bytes) => bytes.to_vec(),
            replication::BacklogSlice::Shared(chunk, range) => chunk[range.clone()].to_vec(),
        };
        at += piece.len() as u64;
        bytes.extend(piece);
    }
    let text = String::from_utf8(bytes).expect("text");
    text.split('*').skip(1).map(|command| command.split("\r\n").nth(2).unwrap().into()).collect()
}

#[test]
fn select_is_sent_once_per_database_change() {
    let mut stream = kept();
    for db in [0, 0, 3] {
        stream.write(&change(db, &[b"SET", b"a", b"1"], ALONE, b""));
    }
    assert_eq!(names(&stream), ["SELECT", "SET", "SET", "SELECT", "SET"]);
    stream.force_select();
    stream.write(&change(3, &[b"GETDEL", b"a"], ALONE, b""));
    assert_eq!(names(&stream)[5..], ["SELECT", "GETDEL"]);
}

#[test]
fn only_transactions_of_several_commands_get_multi_and_exec() {
    let mut stream = kept();
    stream.begin_transaction();
    assert!(!stream.end_transaction(), "it was empty");
    stream.begin_transaction();
    stream.write(&change(0, &[b"SET", b"a", b"1"], ALONE, b""));
    assert_eq!(stream.end(), 0, "nobody reads half of it");
    assert!(stream.end_transaction());
    stream.begin_transaction();
    for _ in 0..2 {
        stream.write(&change(0, &[b"SET", b"a", b"1"], ALONE, b""));
    }
    assert!(stream.end_transaction());
    assert_eq!(names(&stream), ["SELECT", "SET", "MULTI", "SET", "SET", "EXEC"]);
}

#[test]
fn a_script_that_has_yielded_holds_back_only_its_own_messages() {
    let mut stream = kept();
    stream.queue_message(&[b"PUBLISH", b"a", b"1"]);
    stream.begin_transaction();
    stream.write(&change(0, &[b"SET", b"a", b"1"], ALONE, b""));
    stream.queue_message(&[b"SPUBLISH", b"a", b"2"]);
    stream.emit_messages();
    stream.emit_messages();
    assert_eq!(names(&stream), ["SELECT", "PUBLISH"]);
    stream.end_transaction();
    stream.emit_messages();
    assert_eq!(names(&stream), ["SELECT", "PUBLISH", "SELECT", "SET", "SPUBLISH"]);
}

#[test]
fn a_promoted_replica_keeps_its_old_replication_id_unless_it_diverged() {
    let mut stream = kept();
    stream.adopt(id('b'), 100, 0, 1 << 20);
    stream.append_raw(b"12345");
    stream.branch(id('c'));
    assert!(stream.identity().shares(id('b'), 105) && stream.identity().shares(id('c'), 105));
    stream.adopt(id('b'), 100, 0, 1 << 20);
    stream.diverge();
    stream.append_raw(b"12345");
    assert_eq!((stream.confirmed(), stream.end()), (100, 105));
    stream.branch(id('d'));
    assert!(!stream.identity().shares(id('b'), 105));
    assert_eq!(stream.confirmed(), 105);
}

#[test]
fn heartbeats_are_no_loss() {
    let mut stream = kept();
    stream.adopt(id('b'), 100, 0, 1 << 20);
    for (part, changes, settled) in [("ping", false, 100), ("set", true, 107), ("ping", false, 107)]
    {
        stream.note_change(changes);
        stream.append_raw(part.as_bytes());
        stream.finish_chunk();
        assert_eq!(stream.last_write_offset(), settled);
    }
}

#[test]
fn loaded_data_keeps_its_replication_id_until_the_first_write() {
    let restored = || {
        let mut stream = ReplicationStream::new(id('a'));
        stream.restore(id('s'), Some(id('n')), 50, 0, 1 << 20);
        stream
    };
    let mut stream = restored();
    stream.revert_to_restored_id(true, false);
    assert_eq!(stream.identity().id, id('s'));
    let mut stream = restored();
    stream.write(&change(0, &[b"SET", b"a", b"1"], ALONE, b""));
    stream.revert_to_restored_id(true, false);
    assert_eq!(stream.identity().id, id('n'));
}

#[test]
fn the_loaded_position_outlasts_a_change_of_primary_during_the_startup() {
    for new in [None, Some(id('n'))] {
        let mut stream = ReplicationStream::new(id('a'));
        stream.restore(id('s'), new, 50, 0, 1 << 20);
        stream.revert_to_restored_id(true, true);
        assert_eq!(stream.restored_position(), Some((id('s'), 50)));
    }
}
