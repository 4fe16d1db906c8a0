//! The writer, without its threads.

use super::*;
use crate::notifications::{Notifications, notes};
use mio::{Poll, Token, Waker};

const FILE: FileId = FileId(1);

struct Fixture {
    writer: Writer,
    notes: Notifications,
    /// The fsyncs for the other thread.
    delegated: Receiver<(Ticket, Arc<File>)>,
    _poll: Poll,
}

impl Fixture {
    fn new(file: File) -> Self {
        let poll = Poll::new().unwrap();
        let (notifier, notes) = notes(Waker::new(poll.registry(), Token(0)).unwrap());
        let work = Work { open: Open::default(), notifier, _working: channel().0 };
        work.put(FILE, Arc::new(file));
        let (syncer, delegated) = channel();
        let writer = Writer { work, syncer, running_syncs: Arc::default(), buffer: Vec::new() };
        Fixture { writer, notes, delegated, _poll: poll }
    }

    /// Numbers the operations from 0. Returns those that are reported, and whether each succeeded.
    fn perform(&mut self, operations: Vec<FileOp>, wait: LogWait) -> Vec<(u64, bool)> {
        self.writer.perform((0..).map(Ticket).zip(operations).collect(), wait);
        self.notes.collect_pending();
        let describe = |note| match note {
            Notification::FileDone(Ticket(number), result) => (number, result.is_ok()),
            _ => panic!("not the result of an operation"),
        };
        std::iter::from_fn(|| self.notes.take()).map(describe).collect()
    }
}

fn append(bytes: &[u8]) -> FileOp {
    FileOp::Append { file: FILE, range: 0..bytes.len(), data: bytes.into() }
}

#[test]
fn combined_appends_keep_their_order_and_are_each_reported() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let pieces: [&[u8]; 5] = [b"a", b"b", &[b'c'; MAX_COMBINED], b"d", b"e"];
    let reports =
        Fixture::new(file.reopen().unwrap()).perform(pieces.map(append).into(), LogWait::Nothing);
    assert_eq!(reports, [0, 1, 2, 3, 4].map(|number| (number, true)));
    assert!(std::fs::read(&file).unwrap() == pieces.concat());
}

#[test]
fn a_failed_write_fails_all_of_its_appends() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut read_only = Fixture::new(File::open(&file).unwrap());
    let reports = read_only.perform(vec![append(b"a"), append(b"b")], LogWait::Append);
    assert_eq!(reports, [(0, false), (1, false)]);
}

#[test]
fn the_writer_runs_an_fsync_only_if_replies_wait_for_it_and_no_other_is_running() {
    let mut fixture = Fixture::new(tempfile::tempfile().unwrap());
    let batch = || vec![append(b"a"), FileOp::Sync { file: FILE }];
    assert_eq!(fixture.perform(batch(), LogWait::Sync), [(0, true), (1, true)]);
    for wait in [LogWait::Nothing, LogWait::Append, LogWait::Sync] {
        assert_eq!(fixture.perform(batch(), wait), [(0, true)]);
        assert_eq!(fixture.delegated.try_recv().unwrap().0, Ticket(1));
    }
}

#[test]
fn a_delayed_append_needs_no_further_operation_to_be_written() {
    let (mut queue, requests) = queue();
    queue.push(Ticket(0), append(b"a"));
    queue.send(LogWait::Nothing);
    assert_eq!(requests.next().map(|(operations, _)| operations.len()), Some(1));
    drop(queue);
    assert!(requests.next().is_none());
}
