//! Files: order, locks, replacing.

use super::Machines;
use super::probe::{Cx, probe};
use crate::{Event, FileErrorKind, FileId, FileOp, FileOutput, OpenMode, Out, Ticket};
use alloc::{string::String, sync::Arc, vec::Vec};
use core::net::IpAddr;

type Expected = Result<FileOutput, FileErrorKind>;

const DONE: Expected = Ok(FileOutput::Done);
const NOT_FOUND: Expected = Err(FileErrorKind::NotFound);

fn open(file: u32, path: &str, mode: OpenMode) -> FileOp {
    FileOp::Open { file: FileId(file), path: path.into(), mode }
}

fn append(file: u32, data: &[u8]) -> FileOp {
    FileOp::Append { file: FileId(file), range: 0..data.len(), data: Arc::from(data) }
}

fn read(file: u32) -> FileOp {
    FileOp::Read { file: FileId(file), len: 100 }
}

fn close(file: u32) -> FileOp {
    FileOp::Close { file: FileId(file) }
}

fn bytes(bytes: &[u8]) -> Expected {
    Ok(FileOutput::Bytes(bytes.into()))
}

fn opened(len: u64) -> Expected {
    Ok(FileOutput::Opened { len })
}

type Wave = Vec<(FileOp, Expected)>;

/// A machine that asks for all of this at once and expects these ends in this order.
fn ends(wave: Wave) -> Machines {
    ends_in_waves(alloc::vec![wave])
}

/// The same, one wave when the one before it has ended.
fn ends_in_waves(waves: Vec<Wave>) -> Machines {
    let mut waiting: Vec<(Ticket, String, Expected)> = Vec::new();
    let mut waves = waves.into_iter();
    let script = move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Started => _ = ask(waves.next(), &mut waiting, out),
        Event::FileDone { ticket, result } => {
            let (asked, name, expected) = waiting.remove(0);
            cx.check(asked == ticket, "ended out of order");
            let result = result.map_err(|e| e.kind);
            let what = alloc::format!("{name}: {result:?} instead of {expected:?}");
            cx.check(result == expected, &what);
            if waiting.is_empty() && !ask(waves.next(), &mut waiting, out) {
                cx.pass();
            }
        }
        _ => {}
    };
    alloc::vec![probe(1, script)]
}

/// Asks for a wave; whether there is one.
fn ask(wave: Option<Wave>, waiting: &mut Vec<(Ticket, String, Expected)>, out: &mut Out) -> bool {
    let Some(wave) = wave else { return false };
    for (op, expected) in wave {
        let name = alloc::format!("{op:?}");
        waiting.push((out.file(op), name, expected));
    }
    true
}

pub(super) fn order(_: &[IpAddr]) -> Machines {
    ends(alloc::vec![
        (open(1, "log", OpenMode::Read), Err(FileErrorKind::NotFound)),
        (open(1, "log", OpenMode::Append), opened(0)),
        (append(1, b"one "), DONE),
        (append(1, b"two "), DONE),
        (FileOp::Sync { file: FileId(1) }, DONE),
        (append(1, b"three"), DONE),
        (FileOp::Truncate { file: FileId(1), len: 8 }, DONE),
        (append(1, b"3"), DONE),
        (close(1), DONE),
        (open(2, "log", OpenMode::Read), opened(9)),
        (FileOp::Read { file: FileId(2), len: 4 }, bytes(b"one ")),
        (read(2), bytes(b"two 3")),
        (read(2), bytes(b"")),
        (close(2), DONE),
        (open(1, "log", OpenMode::Create), opened(0)),
        (append(1, b"new"), DONE),
        (close(1), DONE),
        (open(1, "log", OpenMode::Append), opened(3)),
        (append(1, b"er"), DONE),
        (close(1), DONE),
        (FileOp::Rename { from: "log".into(), to: "old".into() }, DONE),
        (open(1, "log", OpenMode::Read), Err(FileErrorKind::NotFound)),
        (FileOp::WriteAt { path: "log".into(), offset: 0, data: b"n".to_vec() }, NOT_FOUND),
        (FileOp::WriteAt { path: "old".into(), offset: 1, data: b"EW".to_vec() }, DONE),
        (open(1, "old", OpenMode::Read), opened(5)),
        (read(1), bytes(b"nEWer")),
        (close(1), DONE),
        (FileOp::Remove { path: "old".into() }, DONE),
        (FileOp::Stat { path: "old".into() }, Err(FileErrorKind::NotFound)),
        (FileOp::Remove { path: "old".into() }, Err(FileErrorKind::NotFound)),
        (FileOp::CreateDir { path: "listed".into() }, DONE),
        (FileOp::Replace { path: "listed/b".into(), data: Vec::new() }, DONE),
        (FileOp::Replace { path: "listed/a".into(), data: Vec::new() }, DONE),
        (
            FileOp::List { path: "listed".into() },
            Ok(FileOutput::Names(["a".into(), "b".into()].into())),
        ),
    ])
}

pub(super) fn logs(_: &[IpAddr]) -> Machines {
    let before = alloc::vec![
        (FileOp::CreateDir { path: "directory".into() }, DONE),
        (FileOp::CreateDir { path: "directory".into() }, DONE),
        (FileOp::Replace { path: "conf".into(), data: b"text".to_vec() }, DONE),
        (FileOp::Link { from: "conf".into(), to: "directory/log".into() }, DONE),
        (FileOp::Link { from: "none".into(), to: "directory/no".into() }, NOT_FOUND),
        (FileOp::Replace { path: "conf".into(), data: b"another".to_vec() }, DONE),
        (open(1, "directory/log", OpenMode::Log), opened(4)),
    ];
    let writing = alloc::vec![
        (append(1, b" and"), DONE),
        (append(1, b" more"), DONE),
        (FileOp::Truncate { file: FileId(1), len: 8 }, DONE),
        (append(1, b"!"), DONE),
        (close(1), DONE),
    ];
    let after = alloc::vec![
        (open(2, "directory/log", OpenMode::Read), opened(9)),
        (read(2), bytes(b"text and!")),
        (close(2), DONE),
    ];
    ends_in_waves(alloc::vec![before, writing, after])
}

pub(super) fn lock(_: &[IpAddr]) -> Machines {
    let lock = |file| FileOp::Lock { file: FileId(file), path: "lock".into() };
    ends(alloc::vec![
        (lock(1), DONE),
        (lock(2), Err(FileErrorKind::Locked)),
        (close(1), DONE),
        (lock(2), DONE),
        (close(2), DONE),
    ])
}

pub(super) fn replace(_: &[IpAddr]) -> Machines {
    let replace = |data: &[u8]| FileOp::Replace { path: "conf".into(), data: data.into() };
    ends(alloc::vec![
        (replace(b"first"), DONE),
        (open(1, "conf", OpenMode::Read), opened(5)),
        (replace(b"other text"), DONE),
        // The open file is still the old one.
        (read(1), bytes(b"first")),
        (close(1), DONE),
        (open(1, "conf", OpenMode::Read), opened(10)),
        (read(1), bytes(b"other text")),
        (close(1), DONE),
        (FileOp::Overwrite { path: "conf".into(), data: b"short".into() }, DONE),
        (open(1, "conf", OpenMode::Read), opened(5)),
        (read(1), bytes(b"short")),
        (close(1), DONE),
    ])
}
