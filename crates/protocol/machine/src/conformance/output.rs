//! Output: order among connections, gates, drained queues.

use super::Machines;
use super::probe::{Cx, client, receiver, say, server, word};
use crate::{CloseReason, Event, FileOp, Machine, Out, OutputBarrier, Span};
use alloc::{boxed::Box, vec::Vec};
use core::net::IpAddr;

/// The server greets both connections, and then answers each request on both. The one that carries
/// the requests is the unmarked one.
pub(super) fn first(ips: &[IpAddr]) -> Machines {
    let mut conns = Vec::new();
    let script = move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Started => out.hold_writes(true),
        Event::Accepted { conn, .. } => {
            conns.push(conn);
            out.queue(conn, b"?");
        }
        Event::Received { conn: plain, bytes } => {
            out.consumed(bytes.len());
            out.queue(plain, b"!");
            for marked in conns.iter().filter(|conn| **conn != plain) {
                out.set_first(*marked, true);
                out.queue(*marked, b"!");
            }
        }
        Event::Closed { .. } => cx.pass(),
        _ => {}
    };
    alloc::vec![server(ips[0], script), order_observer()]
}

/// A client that checks which of its two connections receives an answer first.
///
/// The order of its reads is that of the server's writes only if nothing else makes it read the
/// unmarked connection early, or delays the marked one. So each request waits for a message to
/// itself, which consumes earlier readiness events. And it never writes to the marked connection:
/// the kernel holds back input for a socket while a write to it is in progress.
fn order_observer() -> Box<dyn Machine + Send> {
    const ROUNDS: u32 = 20;
    let (mut conns, mut seen, mut round) = (Vec::new(), Vec::new(), 0);
    client(2, move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Connected { conn, .. } => conns.push(conn),
        Event::Received { conn, bytes } => {
            out.consumed(bytes.len());
            seen.push(conn);
            if seen.len() == 2 {
                let is_ordered = bytes == b"?" || seen == [conns[1], conns[0]];
                cx.check(is_ordered, "the unmarked one was written first");
                seen.clear();
                say(1, 0, out);
            }
        }
        event if word(&event).is_some() && round < ROUNDS => {
            round += 1;
            out.queue(conns[0], b".");
        }
        event if word(&event).is_some() => {
            for conn in &conns {
                out.close(*conn);
            }
            cx.pass();
        }
        _ => {}
    })
}

/// A client that answers each byte it gets, and passes at the end if it got `all`.
fn echo_until(all: &'static [u8]) -> Box<dyn Machine + Send> {
    let mut got = Vec::new();
    client(1, move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Received { conn, bytes } => {
            got.extend_from_slice(bytes);
            out.consumed(bytes.len());
            out.queue(conn, bytes);
        }
        Event::Closed { .. } => {
            cx.check(got == all, "other bytes than those behind open gates");
            cx.pass();
        }
        _ => {}
    })
}

pub(super) fn gates(ips: &[IpAddr]) -> Machines {
    let (mut ticket, mut file_done) = (None, false);
    let script = move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Accepted { conn, .. } => {
            let op = FileOp::Replace { path: "gate".into(), data: alloc::vec![1; 100] };
            let asked = out.file(op);
            ticket = Some(asked);
            out.queue(conn, b"a");
            out.gate(conn, OutputBarrier::Ticket(asked));
            out.queue(conn, b"b");
            out.gate(conn, OutputBarrier::Offset(10));
            out.queue(conn, b"c");
        }
        Event::FileDone { ticket: done, result } => {
            cx.check(Some(done) == ticket && result.is_ok(), "the file was not written");
            file_done = true;
        }
        Event::Received { conn, bytes } => {
            out.consumed(bytes.len());
            for answer in bytes {
                match answer {
                    b'a' => {}
                    b'b' => {
                        cx.check(file_done, "a gate opened before its operation was done");
                        cx.check(out.queued(conn) == 1, "a gate opened before its offset");
                        out.acknowledged(9);
                        cx.wake_in(Span::millis(50));
                    }
                    _ => {
                        cx.check(out.opened().offset == 10, "a gate opened by itself");
                        out.close(conn);
                        cx.pass();
                    }
                }
            }
        }
        Event::Wake => out.acknowledged(10),
        _ => {}
    };
    alloc::vec![server(ips[0], script), echo_until(b"abc")]
}

pub(super) fn gate_at_eof(ips: &[IpAddr]) -> Machines {
    let host = server(ips[0], move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Accepted { conn, .. } => {
            out.gate(conn, OutputBarrier::Offset(1));
            out.queue(conn, b"held");
            cx.wake_in(Span::millis(100));
        }
        Event::Wake => out.acknowledged(1),
        Event::Closed { why, .. } => {
            cx.check(why == CloseReason::Remote, "the peer has closed it");
            cx.pass();
        }
        _ => {}
    });
    alloc::vec![host, receiver(b"held".len(), true)]
}

pub(super) fn failed_gate(ips: &[IpAddr]) -> Machines {
    let mut at = None;
    let script = move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Accepted { conn, .. } => {
            let missing = out.file(FileOp::Remove { path: "missing".into() });
            out.queue(conn, b"a");
            out.gate(conn, OutputBarrier::Ticket(missing));
            out.queue(conn, b"b");
            at = Some(conn);
        }
        Event::FileDone { result, .. } => {
            cx.check(result.is_err(), "removed a file that is not there");
            cx.wake_in(Span::millis(50));
        }
        Event::Wake => {
            if let Some(conn) = at {
                cx.check(out.queued(conn) == 1, "the gate opened");
                out.close(conn);
            }
            cx.pass();
        }
        _ => {}
    };
    alloc::vec![server(ips[0], script), echo_until(b"a")]
}

pub(super) fn drained(ips: &[IpAddr]) -> Machines {
    const LEN: usize = 20 << 20;
    let mut notified = 0;
    let script = move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Accepted { conn, .. } => {
            out.queue(conn, &alloc::vec![7; LEN]);
            out.notify_when_drained(conn);
        }
        Event::Drained { conn } => {
            notified += 1;
            cx.check(out.queued(conn) == 0, "drained with bytes left");
            match notified {
                // Nothing is queued: it comes all the same.
                1 => out.notify_when_drained(conn),
                2 => {
                    out.close_after_flush(conn);
                    cx.pass();
                }
                _ => cx.fail("notified too often"),
            }
        }
        _ => {}
    };
    alloc::vec![server(ips[0], script), receiver(LEN, false)]
}
