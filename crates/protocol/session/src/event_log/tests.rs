//! The event history on a disk in memory.

use super::*;
use machine::{Action, FileErrorKind, Now, OpenMode, Span, Stopwatch, UnixMicros};
use wire::reply::Protocol;
use wire::value::{Value, decode};

const PATH: &str = "events-1.log";

/// A process with its history, and the disk that outlives it.
struct Rig {
    log: EventLog,
    now: Now,
    out: Out,
    files: BTreeMap<String, Vec<u8>>,
    open: Option<String>,
    /// An append writes only a part of its data, and a replacement fails.
    is_full: bool,
    replacements: usize,
    warnings: Vec<String>,
}

impl Rig {
    fn new(file: Option<&[u8]>) -> Self {
        let mut rig = Rig {
            log: EventLog::default(),
            now: Now { mono: Instant(1), wall: UnixMicros(5_000_000) },
            out: Out::new(Stopwatch::Virtual(0)),
            files: file.map(|file| (PATH.into(), file.into())).into_iter().collect(),
            open: None,
            is_full: false,
            replacements: 0,
            warnings: Vec::new(),
        };
        rig.restart();
        rig
    }

    fn restart(&mut self) {
        self.log = EventLog::default();
        self.log.open(PATH.into(), FileId(0), |op, out| out.file(op), &mut self.out);
        self.settle();
    }

    fn record(&mut self, event: &str, epoch: usize) {
        self.log.record(Entry::new(event, self.now).with("epoch", epoch));
        self.pass(Span(0));
    }

    fn pass(&mut self, span: Span) {
        self.now.mono = self.now.mono + span;
        self.log.save(self.now.mono, &mut self.out);
        self.settle();
    }

    fn settle(&mut self) {
        while self.out.has_actions() {
            let mut actions = Vec::new();
            self.out.take_actions(&mut actions);
            for action in actions {
                match action {
                    Action::File { ticket, op } => {
                        let error = |kind| FileError { kind, text: format!("{kind:?}") };
                        let result = self.perform(op).map_err(error);
                        self.log.file_done(ticket, &result, self.now.mono, &mut self.out);
                    }
                    Action::Log { text, .. } => self.warnings.push(text),
                    _ => panic!("an unexpected action"),
                }
            }
        }
    }

    fn perform(&mut self, op: FileOp) -> Result<FileOutput, FileErrorKind> {
        let open = self.open.as_ref().and_then(|path| self.files.get_mut(path));
        let open = open.ok_or(FileErrorKind::Other);
        match op {
            FileOp::Open { path, mode, .. } => {
                if mode == OpenMode::Append {
                    self.files.entry(path.clone()).or_default();
                }
                let len = self.files.get(&path).ok_or(FileErrorKind::NotFound)?.len() as u64;
                self.open = Some(path);
                return Ok(FileOutput::Opened { len });
            }
            FileOp::Read { .. } => return Ok(FileOutput::Bytes(open?.clone())),
            FileOp::Append { data, .. } if self.is_full => {
                open?.extend_from_slice(&data[..data.len() - 2]);
                return Err(FileErrorKind::Full);
            }
            FileOp::Append { data, .. } => open?.extend_from_slice(&data),
            FileOp::Replace { .. } if self.is_full => return Err(FileErrorKind::Full),
            FileOp::Replace { path, data } => {
                self.replacements += 1;
                self.files.insert(path, data);
            }
            FileOp::Remove { path } => drop(self.files.remove(&path)),
            FileOp::Close { .. } => self.open = None,
            other => panic!("unexpected: {other:?}"),
        }
        Ok(FileOutput::Done)
    }

    fn file(&self) -> String {
        String::from_utf8(self.files[PATH].clone()).expect("text")
    }

    /// The reply to EVENTLOG GET, one string for each event. Integers begin with a colon.
    fn get(&self, words: &[&[u8]]) -> Vec<String> {
        let mut bytes = Vec::new();
        self.log.get(words, &mut Reply::new(&mut bytes, Protocol::Resp2));
        match decode(&bytes).expect("RESP").expect("a reply").0 {
            Value::Array(events) => events.iter().map(show).collect(),
            error => vec![show(&error)],
        }
    }
}

fn show(value: &Value) -> String {
    match value {
        Value::Array(items) => items.iter().map(show).collect::<Vec<_>>().join(" "),
        Value::Integer(number) => format!(":{number}"),
        Value::Bulk(text) | Value::Error(text) => String::from_utf8_lossy(text).into(),
        other => panic!("unexpected: {other:?}"),
    }
}

#[test]
fn get_returns_the_newest_events_first() {
    let mut rig = Rig::new(None);
    (1..=3).for_each(|epoch| rig.record("promoted", epoch));
    let all = [3, 2, 1].map(|epoch| format!("time :5000 event promoted epoch :{epoch}"));
    for (count, len) in [(&b"0"[..], 0), (b"2", 2), (b"9999", 3), (b"-1", 3)] {
        assert_eq!(rig.get(&[count]), all[..len]);
    }
    assert_eq!(rig.get(&[b"-2"]), ["ERR count should be greater than or equal to -1"]);
    assert_eq!(rig.get(&[b"1", b"1"]), ["ERR syntax error"]);
    rig.restart();
    assert_eq!((rig.get(&[]), rig.replacements, rig.warnings.len()), (all.into(), 0, 0));
}

#[test]
fn an_event_before_the_file_is_read_follows_the_earlier_ones() {
    let mut rig = Rig::new(Some(b"1 demoted\n"));
    rig.log = EventLog::default();
    rig.log.open(PATH.into(), FileId(0), |op, out| out.file(op), &mut rig.out);
    rig.record("started", 1);
    rig.pass(Span(0));
    assert_eq!(rig.file(), "1 demoted\n5000 started epoch=1\n");
    assert_eq!(rig.get(&[]), ["time :5000 event started epoch :1", "time :1 event demoted"]);
}

#[test]
fn restart_loops_and_failed_elections_do_not_displace_failovers() {
    let mut rig = Rig::new(None);
    (0..10).for_each(|epoch| rig.record("promoted", epoch));
    for round in 0..300 {
        rig.restart();
        rig.record("started", round);
        rig.record("failover-aborted", round);
        assert!(rig.file().lines().count() <= 2 * CAPACITY + 2);
    }
    let events = rig.get(&[]);
    let count = |event| events.iter().filter(|line| line.contains(event)).count();
    assert_eq!(["promoted", "started", "aborted"].map(count), [10, 59, 59]);
    assert_eq!(events[0], "time :5000 event failover-aborted epoch :299");
}

#[test]
fn a_burst_of_events_is_bounded_and_compacted_only_after_a_delay() {
    let mut rig = Rig::new(None);
    (0..1100).for_each(|epoch| rig.record("promoted", epoch));
    assert_eq!((rig.file().lines().count(), rig.replacements), (1024, 0));
    rig.pass(Span::secs(10));
    assert_eq!(rig.file().lines().count(), CAPACITY);
    assert!(rig.file().ends_with("epoch=1099\n"));
}

#[test]
fn a_full_disk_is_logged_once_and_the_file_catches_up_later() {
    let mut rig = Rig::new(Some(b"1 started\n"));
    rig.is_full = true;
    for epoch in [11, 12] {
        rig.record("promoted", epoch);
        rig.pass(Span::secs(10));
    }
    assert_eq!((rig.get(&[]).len(), rig.warnings.len()), (3, 1));
    rig.is_full = false;
    rig.pass(Span::secs(10));
    assert_eq!(rig.file(), "1 started\n5000 promoted epoch=11\n5000 promoted epoch=12\n");
}

#[test]
fn a_deleted_file_is_restored_and_a_new_port_moves_it() {
    let mut rig = Rig::new(Some(b"1 started\n"));
    rig.files.clear();
    rig.record("promoted", 1);
    rig.pass(Span::secs(10));
    let text = "1 started\n5000 promoted epoch=1\n";
    assert_eq!(rig.file(), text);
    rig.log.set_path(file_name(2));
    rig.pass(Span(0));
    assert_eq!(rig.files, BTreeMap::from([("events-2.log".into(), text.into())]));
}

#[test]
fn damaged_lines_are_dropped_and_unknown_events_and_fields_are_kept() {
    let text = b"1 future size=7 note=\"a b\"\r\n\r\nx y\n2 a b\n3 a b=\"\n4 a\0\n\
                 5 promoted epoch=x new=\r\n6 promoted epoch=12";
    let mut rig = Rig::new(Some(text));
    rig.record("started", 1);
    let kept = "1 future size=7 note=\"a b\"\n5 promoted epoch=x new=\"\"\n5000 started epoch=1\n";
    assert_eq!(rig.file(), kept);
    assert_eq!(rig.get(&[])[2], "time :1 event future size 7 note a b");
    assert_eq!(rig.warnings, ["Dropping the damaged lines of event history 'events-1.log' (5)"]);
}

#[test]
fn text_from_peers_stays_text() {
    for name in ["123", "a\n9 promoted epoch=1", "\"'\\ =\0\r", "K\u{e4}se", ""] {
        let mut rig = Rig::new(None);
        rig.log.record(Entry::new("failover", rig.now).with("name", name));
        rig.pass(Span(0));
        rig.restart();
        assert_eq!(rig.get(&[]), [format!("time :5000 event failover name {name}")]);
    }
    let entry = Entry::new("failover", Now::default());
    let long = entry.clone().with("name", "\u{e4}".repeat(9000));
    assert_eq!(long, entry.with("name", "\u{e4}".repeat(150)));
}

/// The fixture has lines of two cluster nodes and a Sentinel, as commit `3ccb919e` wrote them.
#[test]
fn the_first_format_is_read_and_written_back_unchanged() {
    let text = include_str!("fixtures/3ccb919e.txt");
    let mut rig = Rig::new(Some(text.as_bytes()));
    let events = rig.get(&[]);
    assert_eq!((events.len(), rig.warnings.len()), (text.lines().count(), 0));
    let promoted = "time :1798310158967 event promoted old-primary 127.0.0.1:22001 cause timeout \
                    replid aefab55c0954637e0282e7f34e32389a8bd8d0a0 offset :81 \
                    last-contact :1798310154763 epoch :4 votes :2 quorum :2";
    assert_eq!(events[7], promoted);
    assert!(events[0].ends_with("reason no replica was eligible"));
    rig.log.set_path(file_name(2));
    rig.pass(Span(0));
    assert_eq!(rig.files["events-2.log"], text.as_bytes());
}
