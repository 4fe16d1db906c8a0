//! Ends of connections, refusals, deadlines, messages.

use super::Machines;
use super::probe::{
    Cx, Note, client, closing_sender, listen, matches, probe, receiver, say, send, server, word,
};
use crate::{Action, Address, CloseReason, Event, Machine, NetError, Out, Span, TURN_CONNS, Token};
use alloc::{boxed::Box, vec::Vec};
use core::net::IpAddr;

/// A server that lets `len` bytes and the end pile up before it reads.
fn late_reader(ip: IpAddr, len: usize, greet: bool) -> Box<dyn Machine + Send> {
    let (mut at_server, mut got) = (None, 0);
    server(ip, move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Accepted { conn, .. } => {
            at_server = Some(conn);
            out.act(Action::PauseReads { conn });
            if greet {
                // Left unread by the client, so that its end becomes a reset.
                out.queue(conn, b"unread");
            }
        }
        Event::Received { bytes, .. } => {
            cx.check(matches(bytes, got), "bytes out of order");
            got += bytes.len();
            out.consumed(bytes.len());
        }
        Event::Closed { why, .. } => {
            cx.check(got == len, "bytes were lost before the end");
            let expected =
                if greet { CloseReason::Error(NetError::Reset) } else { CloseReason::Remote };
            cx.check(why == expected, "another end than expected");
            cx.pass();
        }
        event if word(&event).is_some() => cx.wake_in(Span::millis(100)),
        Event::Wake => {
            if let Some(conn) = at_server {
                out.act(Action::ResumeReads { conn });
            }
        }
        _ => {}
    })
}

pub(super) fn bytes_before_end(ips: &[IpAddr]) -> Machines {
    const LEN: usize = 150_000;
    let leaver = client(1, move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Connected { conn, .. } => {
            send(conn, 0, LEN, out);
            out.close_after_flush(conn);
        }
        Event::Closed { why, .. } => {
            cx.check(why == CloseReason::Local, "another end than expected");
            say(0, 1, out);
            cx.pass();
        }
        _ => {}
    });
    alloc::vec![late_reader(ips[0], LEN, false), leaver]
}

pub(super) fn bytes_before_reset(ips: &[IpAddr]) -> Machines {
    const LEN: usize = 50_000;
    let mut to = None;
    let leaver = client(1, move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Connected { conn, .. } => {
            out.act(Action::PauseReads { conn });
            send(conn, 0, LEN, out);
            to = Some(conn);
            cx.wake_in(Span::millis(200));
        }
        Event::Wake => {
            if let Some(conn) = to {
                out.close(conn);
            }
        }
        Event::Closed { .. } => {
            say(0, 1, out);
            cx.pass();
        }
        _ => {}
    });
    alloc::vec![late_reader(ips[0], LEN, true), leaver]
}

pub(super) fn half_open(ips: &[IpAddr]) -> Machines {
    const LEN: usize = 100_000;
    let (mut got, mut notified) = (0, 0);
    let host = server(ips[0], move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Accepted { .. } => out.keep_half_open(),
        Event::Received { bytes, .. } => {
            got += bytes.len();
            out.consumed(bytes.len());
        }
        Event::HalfClosed { conn } => {
            cx.check(got == LEN, "bytes were lost before the end of them");
            notified += 1;
            out.queue(conn, b"bye");
            out.close_after_flush(conn);
        }
        Event::Closed { why, .. } => {
            cx.check(notified == 1, "the end of the bytes did not come exactly once");
            let orderly = !matches!(why, CloseReason::Remote);
            cx.check(orderly, "it did not stay until it was closed here");
            cx.pass();
        }
        _ => {}
    });
    alloc::vec![host, closing_sender(LEN)]
}

/// Resumes reads at every distance from the turn in which the driver reads the end of input.
pub(super) fn resume_at_eof(ips: &[IpAddr]) -> Machines {
    const OFFERS: u32 = 40;
    let (mut accepted, mut resumed, mut offers, mut turns) = (None, false, 0, 0);
    let host = server(ips[0], move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Accepted { .. } => out.keep_half_open(),
        Event::Received { conn, .. } => {
            (accepted, resumed, offers, turns) = (Some(conn), false, offers + 1, 0);
        }
        Event::TurnEnd { .. } if offers < OFFERS && !resumed => {
            let Some(conn) = accepted else { return };
            turns += 1;
            if turns > offers % 4 {
                resumed = true;
                out.act(Action::ResumeReads { conn });
            }
            cx.wake_in(Span::millis(1));
        }
        Event::HalfClosed { conn } => {
            cx.check(!resumed, "the end of input overtook the unconsumed bytes");
            if offers >= OFFERS {
                out.close(conn);
            }
        }
        Event::Closed { .. } => cx.pass(),
        _ => {}
    });
    alloc::vec![host, closing_sender(1)]
}

pub(super) fn half_close(ips: &[IpAddr]) -> Machines {
    let host = server(ips[0], move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Accepted { .. } => out.keep_half_open(),
        Event::HalfClosed { conn } => {
            out.queue(conn, b"bye");
            out.close_after_flush(conn);
        }
        Event::Closed { .. } => cx.pass(),
        _ => {}
    });
    alloc::vec![host, receiver(b"bye".len(), true)]
}

pub(super) fn closed_once(ips: &[IpAddr]) -> Machines {
    let (mut gone, mut closing) = (0, false);
    let closer = server(ips[0], move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Accepted { conn, .. } => {
            cx.check(!closing, "a connection came before the end of the only other one");
            out.queue(conn, b"hello");
        }
        Event::Received { conn, bytes } => {
            cx.check(!closing, "bytes after a close");
            closing = true;
            out.consumed(bytes.len());
            out.close(conn);
            out.close(conn);
            out.close_after_flush(conn);
            cx.wake_in(Span::millis(50));
        }
        Event::Closed { conn, why } => {
            gone += 1;
            cx.check(why == CloseReason::Local, "another end than expected");
            out.queue(conn, b"to nobody");
            out.close(conn);
        }
        Event::Wake => {
            cx.check(gone == 1, "the end did not come exactly once");
            cx.pass();
        }
        _ => {}
    });
    let mut ends = 0;
    let caller = client(1, move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Received { conn, bytes } => {
            cx.check(bytes == b"hello", "other bytes than sent");
            out.consumed(bytes.len());
            out.queue(conn, b"x");
        }
        Event::Closed { why, .. } => {
            ends += 1;
            cx.check(ends == 1, "ended twice");
            cx.check(why != CloseReason::Local, "another end than expected");
            cx.pass();
        }
        _ => {}
    });
    alloc::vec![closer, caller]
}

pub(super) fn crowd(ips: &[IpAddr]) -> Machines {
    const CROWD: usize = 8 * TURN_CONNS;
    let (mut conns, mut new, mut over, mut gone) = (Vec::new(), 0, 0, 0);
    let host = move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Accepted { conn, .. } => {
            new += 1;
            cx.check(new <= TURN_CONNS, "too many came in one turn");
            conns.push(conn);
            match conns.len() {
                // The others have time to gather.
                1 => out.act(Action::Stall { span: Span::millis(20) }),
                CROWD => conns.iter().for_each(|conn| out.close(*conn)),
                _ => {}
            }
        }
        Event::Closed { .. } => {
            over += 1;
            gone += 1;
            cx.check(over <= TURN_CONNS, "too many ended in one turn");
            if gone == CROWD {
                cx.pass();
            }
        }
        Event::TurnEnd { .. } => (new, over) = (0, 0),
        _ => {}
    };
    let (mut over, mut gone) = (0, 0);
    let guests = client(CROWD as u64, move |cx: &mut Cx, event: Event<'_>, out: &mut Out| {
        match event {
            // Bytes in flight at the close may be lost.
            Event::Connected { conn, .. } => out.queue(conn, b"here"),
            Event::Closed { .. } => {
                over += 1;
                gone += 1;
                cx.check(over <= TURN_CONNS, "too many ended in one turn");
                if gone == CROWD {
                    cx.pass();
                }
            }
            Event::TurnEnd { .. } => over = 0,
            _ => {}
        }
    });
    alloc::vec![server(ips[0], host), guests]
}

pub(super) fn refused(ips: &[IpAddr]) -> Machines {
    let ip = ips[0];
    let script = move |cx: &mut Cx, event: Event<'_>, out: &mut Out| match event {
        Event::Started => listen(ip, out),
        Event::Listening { address: Some(to), token } => {
            out.act(Action::Unlisten { token });
            out.act(Action::Connect { token: Token(7), to, from: None });
        }
        Event::Connected { .. } => cx.fail("connected without a listener"),
        Event::ConnectFailed { token, why } => {
            cx.check(token == Token(7), "another attempt");
            cx.check(why == NetError::Refused, "another reason");
            cx.pass();
        }
        _ => {}
    };
    alloc::vec![probe(1, script)]
}

pub(super) fn deadlines(_: &[IpAddr]) -> Machines {
    let mut wakes = 0;
    let script = move |cx: &mut Cx, event: Event<'_>, _: &mut Out| match event {
        Event::Started => cx.wake_in(Span::millis(3)),
        Event::Wake => {
            wakes += 1;
            cx.wake_in(Span::micros(700 * wakes));
            if wakes == 20 {
                cx.pass();
            }
        }
        _ => {}
    };
    alloc::vec![probe(1, script)]
}

pub(super) fn messages(_: &[IpAddr]) -> Machines {
    const COUNT: u32 = 500;
    let writer = probe(2, |cx: &mut Cx, event: Event<'_>, out: &mut Out| {
        if let Event::Started = event {
            (0..COUNT).for_each(|n| say(1, n, out));
        }
        if let Event::Message { from, message } = event {
            cx.check(from.0 == 1, "from another sender");
            cx.check(matches!(message.downcast_ref(), Some(Note::Word(COUNT))), "another letter");
            cx.pass();
        }
    });
    let mut next = 0;
    let reader = probe(2, move |cx: &mut Cx, event: Event<'_>, out: &mut Out| {
        if let Some(n) = word(&event) {
            cx.check(n == next, "letters out of order");
            next += 1;
            if next == COUNT {
                say(0, COUNT, out);
                cx.pass();
            }
        }
    });
    alloc::vec![writer, reader]
}

pub(super) fn lazy_message(_: &[IpAddr]) -> Machines {
    let sender = probe(2, |cx: &mut Cx, event: Event<'_>, out: &mut Out| match word(&event) {
        // The receiver is running, so its start does not deliver the message.
        Some(1) => out.send_lazy_message(Address(1), Box::new(Note::Word(2))),
        Some(_) => cx.pass(),
        None => {}
    });
    let receiver = probe(2, |cx: &mut Cx, event: Event<'_>, out: &mut Out| {
        if let Event::Started = event {
            say(0, 1, out);
        }
        if let Event::Started | Event::Wake = event {
            cx.wake_in(Span::millis(5));
        }
        if word(&event) == Some(2) {
            say(0, 3, out);
            cx.pass();
        }
    });
    alloc::vec![sender, receiver]
}
